# YearLeftovers.pm
#	  Checks a healthy cluster for logged crashes, stale slots and members, loose file permissions and unfinished
#	  operations.
#
#	my $finding = YearLeftovers::after_line($group, @members);    # undef, or [ what is wrong, details ]
#	my $finding = YearLeftovers::in_the_end(@members);            # requires that all writers have stopped
package YearLeftovers;

use strict;
use warnings;

use List::Util qw(uniq);
use QuorumProcesses;
use YearHosts;

my %read;    # inode of a server log => number of bytes already scanned
my $clock = 0;    # the last value read from quorum.clock()

# This query returns one row for each kind of leftover, with NULL if there is none.  Its last row has the member list,
# which must be the same on all members.
my $question = join ' UNION ALL ',
  map { "SELECT $_->[0], $_->[1]" } [
	q{'a slot of no member is left'},
	q{(SELECT string_agg(slot_name, ' ') FROM pg_replication_slots WHERE slot_name ~ '^quorum_\d+$' AND slot_name NOT IN (SELECT 'quorum_' || node_id FROM quorum.members))}
  ],
  [
	q{'a slot that nobody has made is left'},
	q{(SELECT string_agg(slot_name, ' ') FROM pg_replication_slots WHERE slot_name !~ '^(quorum_\d+|pg_quorum_(catalog_xmin|pending_copies)|receiver|consumer|prices|pg_\d+_sync_.*)$')}
  ],
  [
	q{'a restart that does not end is left'},
	q{(SELECT string_agg(member || ' ' || state, ' ') FROM quorum.restarts WHERE state IN ('waiting', 'restarting'))}
  ],
  [
	q{'a change of the members that does not end is left'},
	q{(SELECT member_set::text FROM quorum.status WHERE role = 'leader' AND NOT set_committed)}
  ],
  [
	q{'a session that the product has left is left'},
	q{(SELECT string_agg(usename || ' ' || application_name || ' ' || state || ' ' || left(query, 80), ', ') FROM pg_stat_activity
		WHERE backend_type = 'client backend' AND usename ~ '^quorum' AND state ~ '^idle' AND state_change < now() - interval '60 s')}
  ],
  [
	q{'members'},
	q{(SELECT string_agg(concat_ws(' ', name, kind, zone, site, CASE WHEN preferred THEN 'preferred' END), ', ' ORDER BY name) FROM quorum.members)}
  ];

sub after_line
{
	my ($group, @members) = @_;
	return [ 'a server has crashed by itself', join "\n", crashes() ] if crashes();
	my @processes = processes($group);
	return [ 'it has ended, and its processes run', join "\n", @processes ]
	  if @processes && !within(5, sub { return !processes($group) });
	my ($left, %list);
	within(
		30,
		sub {
			for my $number (@members)
			{
				my %said = map { /^(.*?)\|(.*)/ ? ($1 => $2) : () } split /\n/,
				  ask($number, $question) // 'members|no answer';
				$list{$number} = delete $said{members};
				($left) = map { $said{$_} ne '' ? [ $_, "n$number: $said{$_}" ] : () } sort keys %said;
				return 0 if $left;
			}
			return uniq(values %list) < 2;
		}) or return $left // [ 'members disagree on who is one', join "\n", map { "n$_: $list{$_}" } sort keys %list ];
	my ($before, $time) = ($clock, undef);
	within(10,
		sub { my $leader = serving(); $time = $leader && ask($leader, 'SELECT extract(epoch FROM quorum.clock())') })
	  if has_clock($members[0]);
	$clock = $time if $time;
	return [ 'the clock of the cluster goes back', "from $before to $time" ] if $time && $time <= $before;
	my @open = map { open_to_others("n$_") } @members;
	return @open ? [ 'a file is open to other users', "@open" ] : undef;
}

# quorum.clock() exists only in release 1.3 and later.
my $has_clock;

sub has_clock
{
	my ($number) = @_;
	return $has_clock ||= ask($number, q{SELECT 1 FROM pg_proc WHERE proname = 'clock'});
}

# Server log lines that indicate a crash.  Signal 9 is ignored, because the test itself sends it.
my @crashes;

sub crashes
{
	for my $log (glob('n[1-6]/server.log*'))
	{
		open(my $in, '<', $log) or next;
		my $inode = (stat $in)[1];
		my $from = $read{$inode} // 0;
		seek $in, $from, 0 if -s $in >= $from;
		push @crashes, map { "$log: $_" }
		  grep { /PANIC:  |TRAP: |by signal (?:4|6|7|8|11)\b|stack smashing|free\(\): |malloc\(\): |munmap_chunk/ }
		  <$in>;
		$read{$inode} = tell $in;
	}
	return @crashes;
}

# Return the remaining processes of a command's process group, except servers and poolers, which should keep running.
sub processes
{
	my ($group) = @_;
	return map {
		my ($pid, $name, $state, $its) =
		  QuorumProcesses::file($_ =~ m{(\d+)}, 'stat') =~ /^(\d+) \((.*)\) (\S) \d+ (\d+)/s;
		defined $its && $its == $group && $state ne 'Z' && $name !~ /^(?:postgres|haproxy|pgbouncer)$/
		  ? "$pid " . QuorumProcesses::title($pid) =~ tr/\0/ /r
		  : ()
	} glob('/proc/[0-9]*');
}

# Return the files of a data directory that other users can access.  Certificates are public, so they are exempt.
sub open_to_others
{
	my ($directory) = @_;
	return grep { !/\.crt$/ && !-l && -e && (stat _)[2] & 077 } $directory, glob("$directory/* $directory/pg_quorum/*");
}

# ---- checks at the end of the year ---------------------------------------------------------------

my $known =
  qr/^(?:base|global|pg_(?:commit_ts|dynshmem|logical|multixact|notify|replslot|serial|snapshots|stat|stat_tmp|subtrans|tblspc|twophase|wal|xact)|PG_VERSION|postgresql(?:\.auto)?\.conf|pg_hba\.conf|pg_ident\.conf
	|postmaster\.(?:opts|pid)|standby\.signal|backup_label\.old|backup_manifest|current_logfiles|server\.log(?:\.1)?|pg_quorum|pgsql_tmp(?:\.quorum)?|root\.crt|server\.(?:crt|key))$/x;

# Files that only newer releases of PostgreSQL have, and the first such release.
my %known_since = ('pg_quorum.hba' => 16, 'pg_hosts.conf' => 19);

sub unknown_files
{
	my ($server) = @_;
	open(my $in, '<', "$server/PG_VERSION") or return "$server/PG_VERSION: $!";
	chomp(my $release = <$in>);
	close $in;
	my @files = glob("$server/*");

	# Only an unencrypted cluster keeps its secret and password outside the key directory.
	@files = grep { !m{/pg_quorum\.(?:secret|pgpass)$} } @files if !-d "$server/pgsql_tmp.quorum";
	return
	  grep { my ($name) = m{([^/]*)$}; $name !~ $known && !($known_since{$name} && $release >= $known_since{$name}) }
	  @files;
}

sub in_the_end
{
	my (@members) = @_;
	my @files = ((grep { !/^n\d$/ } glob('n[0-9]*')), map { unknown_files("n$_") } @members);
	return [ 'files are left', "@files" ] if @files;
	my $names = ask($members[0],
		q{SELECT string_agg(nspname, ' ') FROM pg_namespace WHERE nspname ~ '^(quorum_|pg_temp_.*quorum)'}) // '';
	return [ 'a schema is left', $names ] if $names ne '';

	my %rows;
	within(
		30,
		sub {
			%rows = map { $_ => type("rows_of n$_")->{said} } @members;
			return uniq(values %rows) == 1;
		}) or return [ 'members have other rows', differences(%rows) ];
	return;
}

sub differences
{
	my (%rows) = @_;
	my %with;
	for my $number (sort keys %rows) { push @{ $with{$_} }, $number for split /\n/, $rows{$number} }
	return join "\n",
	  map { "on n" . join(', n', @{ $with{$_} }) . ": $_" } sort grep { @{ $with{$_} } < keys %rows } keys %with;
}

1;
