# YearJudge.pm
#	  Checks the cluster after each command line of the year test, and compares what pg_quorum reported with what
#	  happened.
#
#	my $before = YearJudge::look($line);
#	…run the line; $done has its exit status, output and duration…
#	my $finding = YearJudge::judge($line, $before, $done);    # undef, or [ what is wrong, details ]
package YearJudge;

use strict;
use warnings;

use List::Util qw(max);
use Time::HiRes qw(time);
use YearHosts;
use YearLeftovers;
use YearPromises;
use YearTenant;

our $patience = 60;    # seconds allowed for the cluster to become healthy again
our $silence = 15;    # seconds allowed without an acknowledged write
my $longest_pause = 8;    # seconds for which a planned change may block writes, on a busy machine
my @writers = ('writer', 'writer.pool');    # output files of test/drill/writer.c: direct, and through the pooler
my $excuse = qr/other standbys? in sync, \d+ needed/;    # an error that is expected while a member is down
my $healthy = 1;    # whether the cluster was healthy after the previous line

# ---- checks before and after each command line ---------------------------------------------------

sub look
{
	my ($line) = @_;
	my $command = YearPromises::parse($line);
	my %seen = (
		at => time(),
		healthy => $healthy,
		command => $command,
		written => -s 'writer',
		up => [ up() ],
		tenant => scalar YearTenant::snapshot($line));

	($seen{next}) = said('status', (up())[0]) =~ /^ Next leader: (n\d)$/m
	  if $healthy && $line =~ /^crash "\$\(leader\)"$/;
	return \%seen if !$command;
	$seen{started} = { map { $_ => YearPromises::started($_) } up() } if $command->{name} eq 'restart';
	$seen{secret} = { map { $_ => YearPromises::secrets($_) } up() } if $command->{name} eq 'rotate';
	$seen{state} = { map { $_ => state_of($_) } up() } if $command->{wrong} || $command->{name} =~ /^(?:settings|hba)$/;
	return \%seen;
}

sub judge
{
	my ($line, $before, $done) = @_;

	return [ 'it hangs', "$line\nhas not ended after $done->{seconds} s" ] if $done->{hangs};
	return after_tenant($line, $before, $done) if $before->{tenant};
	call_operator() if -e 'manual';
	YearPromises::remember($line, $before->{command}, $done->{code});
	my @ended = $line =~ /\b(?:stop|crash) \S+$/ ? () : ended(@{ $before->{up} });
	return [ 'a server has ended by itself', "@ended\n$done->{said}" ] if @ended;
	compare_next($before->{next}) if $before->{next};
	return promised($line, $before, $done) // serves() // whole() if $line =~ /^quiet\b/;    # idle days are frequent, so check less
	return promised($line, $before, $done) // serves() // paused($before, $done) // whole() // pages()
	  // smooth($before, $done) // kept() // left($done)
	  // (rand() < 0.2 && !leaves_restart($line) ? checked() : undef);
}

# With manual failover, act as the operator: run a failover if there is no leader for three seconds and "pg_quorum
# status" suggests one.
sub call_operator
{
	return if within(3, \&serving);
	print "         $_\n" for split /\n/, type('fail_over_if_asked; leader >/dev/null')->{said};
	return;
}

# Check the cluster after a tenant's action, and on the idle days that follow.  A leader change, restart or lost slot
# explains other failures, so it is reported first.  It is checked again at the end, in case it happened while the
# cluster was recovering.
sub after_tenant
{
	my ($line, $before, $done) = @_;
	my $finding = YearTenant::disturbance($before->{tenant});
	if (!$finding)
	{
		my $other = promised($line, $before, $done) // serves() // whole();
		$finding = YearTenant::disturbance($before->{tenant}) // $other;
	}
	YearTenant::drop_slot();
	my @crashes = YearLeftovers::crashes();
	return $finding // (@crashes ? [ 'a server has crashed by itself', join "\n", @crashes ] : undef);
}

# Return true if the line crashes the leader during a settings change, which may leave a restart pending until the next
# line.
sub leaves_restart { my ($line) = @_; return $line =~ /outage .* & pg_quorum settings / }

# If the cluster is healthy, check that the command left no stray processes, slots or sessions.
sub left
{
	my ($done) = @_;
	return if !$healthy;
	my %members = members();
	return YearLeftovers::after_line($done->{group}, grep { $members{$_} } up());
}

# Return the servers that were running before, still have a data directory, and are now down.  Allows 15 s for a
# restart.
sub ended
{
	my (@before) = @_;
	my @ended;
	within(
		15,
		sub {
			my %up = map { $_ => 1 } up();
			@ended = map { !$up{$_} && -s "n$_/PG_VERSION" ? "n$_" : () } @before;
			return !@ended;
		});
	return @ended;
}

sub promised
{
	my ($line, $before, $done) = @_;
	my $command = $before->{command};
	my $said = "exit code $done->{code}: $done->{said}";
	my $wrong = $command && $command->{wrong};

	return [ 'a mistake is taken', $said ] if $wrong && $done->{code} == 0;
	return [ 'a refused command has changed something', $said . changes($before) ]
	  if $before->{state} && $done->{code} != 0 && !within(10, sub { changes($before) eq '' });
	return if $wrong;
	return ends_early($line)
	  || !$before->{healthy} && is_excused($done->{said})
	  ? undef
	  : [ $before->{healthy} ? 'a healthy cluster refuses it' : 'it is refused while one is away', $said ]
	  if $done->{code} != 0;

	my @without;
	my %members = members();
	my @there = grep { $members{$_} } up();
	return if within(5, sub { @without = YearPromises::without($command, $before, @there); return !@without });
	return [ 'it says done, and is not', "$said\n" . join "\n", @without ];
}

# Return true if a member that is down explains the error message.  In a cluster with a witness, that member may be the
# only standby.  "pg_quorum history" exits with 1 if a member's history is missing (docs/command.md).
sub is_excused
{
	my ($said) = @_;
	my %up = map { $_ => 1 } up();
	my @missing = $said =~ /the history of "n(\d)" is missing/g;
	push @missing, $said =~ /member "n(\d)" (?:is unreachable|does not answer), so it cannot / if file('w.pid') ne ''; # down for less than one lease duration
	return
		 $said =~ $excuse
	  || file('w.pid') ne '' && $said =~ /no other voter is ready to (?:become the leader|lead)/
	  || @missing && !grep { $up{$_} } @missing;
}

# Return true if the line crashes a server, in which case its command is allowed to fail.
sub ends_early { my ($line) = @_; return $line =~ /crash|outage/ }

# Return the contents of the configuration files that a rejected command must leave unchanged.
sub state_of
{
	my ($number) = @_;
	return join '', sort(split /^/, file("n$number/postgresql.auto.conf")), file("n$number/pg_hba.conf");
}

sub changes
{
	my ($before) = @_;
	return join '', map { state_of($_) eq ($before->{state}{$_} // '') ? '' : "\nn$_ has other files" }
	  grep { $before->{state}{$_} } up();
}

# Check that a new write is acknowledged, both on a direct connection and through the pooler, if there is one.
sub serves
{
	my $now = time();

	for my $writer (grep { $_ eq 'writer' || file('pgbouncer.pid') ne '' } @writers)
	{
		next if within($silence, sub { last_acknowledged($writer) > $now });
		my $number = (up())[0];
		return [
			$writer eq 'writer' ? 'nobody can write' : 'nobody can write through the pool',
			"for $silence s\n" . ($number ? said('status', $number) : 'no server runs')
		];
	}
	return;
}

# Record the longest interval between two acknowledged writes, and fail if a planned change exceeded $longest_pause.
sub paused
{
	my ($before, $done) = @_;
	my ($last, $longest) = (1000 * $before->{at}, 0);

	open(my $in, '<', 'writer') or return;
	seek $in, $before->{written} // 0, 0;
	for my $at (map { /^A (\d+\.\d+) / ? $1 : () } <$in>)
	{
		$longest = max($longest, $at - $last);
		$last = $at;
	}
	$done->{pause} = $longest / 1000;
	return if !$before->{healthy} || !$before->{command} || $done->{pause} < $longest_pause;
	return [ 'writes stand still in a planned change', sprintf "for %.1f s\n%s", $done->{pause}, $done->{said} ];
}

# Log if the new leader is not the one that status predicted.  This is not a failure, because two equally good standbys
# may become candidates at the same time.
sub compare_next
{
	my ($next) = @_;
	my $leader = 'n' . (serving() // return);
	print "         $leader leads, and status has named $next\n" if $leader ne $next;
	return;
}

sub last_acknowledged
{
	my ($writer) = @_;
	open(my $in, '<', $writer) or return 0;
	seek $in, max(0, (-s $in) - 4096), 0;
	my $last = 0;
	while (<$in>) { $last = $1 / 1000 if /^A (\d+\.\d+) / }
	close $in;
	return $last;
}

# Check that clients of the pooler got no error during a switchover, restart or settings change.
sub smooth
{
	my ($before, $done) = @_;
	return
		 if !$before->{healthy}
	  || $done->{code} != 0
	  || !$before->{command}
	  || $before->{command}{name} !~ /^(?:switchover|restart|settings)$/;
	my @errors = map { /^([RUD]) (\d+)\.\d+ (.*)/ && $2 / 1000 > $before->{at} ? "$1 $3" : () } split /\n/,
	  file('writer.pool');
	return @errors ? [ 'a client of the pool sees an error in a planned change', join "\n", @errors ] : undef;
}

# If status reports a healthy cluster, check that the metrics and HTTP health checks of every member agree.
sub pages
{
	my @others;
	return if !$healthy;
	within(
		10,
		sub {
			@others = grep { YearHosts::page($_, '/metrics') =~ /^pg_quorum_cluster_health [12]/m } up();
			return !@others;
		});
	return answers() // wrong_pages(@others);
}

sub wrong_pages
{
	my (@others) = @_;
	return if !@others;
	return [
		'status is healthy, and a page says otherwise',
		join "\n",
		map {
			"n$_: "
			  . (YearHosts::page($_, '/status') =~ s/.*<body[^>]*>//sr =~ s/<[^>]*>|\s+/ /gr =~ s/ +/ /gr =~
				  s/^(.{600}).*/$1/sr)
		} @others
	];
}

# Check that each member's HTTP endpoints for load balancers and probes match its current role.
sub answers
{
	my (%members, %wrong);
	my $leader = serving() // return;
	within(
		15,
		sub {
			%members = members();
			%wrong = ();
			for my $number (grep { $members{$_} } up())
			{
				my $late = (ask($number, 'SHOW quorum.replay_delay') // 0) ne '0';
				my %wanted = (
					'/primary' => $number == $leader,
					'/liveness' => 1,
					'/read-only' => !$late,
					'/replica' => !$late && $number != $leader,
					$late ? () : ('/readiness' => 1));
				for my $path (sort keys %wanted)
				{
					my ($answer) = YearHosts::page($number, $path) =~ m{^(HTTP/1\.\d \d+) };
					$wrong{"n$number$path"} = $answer // 'no answer'
					  if $wanted{$path} != (($answer // '') =~ / 200$/ ? 1 : 0);
				}
			}
			return !%wrong;
		});
	return %wrong
	  ? [ "n$leader leads, and HTTP says otherwise", join "\n", map { "$_: $wrong{$_}" } sort keys %wrong ]
	  : undef;
}

# Check that earlier changes are still in effect on all members, including those that were down or joined later.
sub kept
{
	return if !$healthy;
	my %members = members();
	my (@broken, $list);
	within(
		20,
		sub {
			@broken = YearPromises::broken(grep { $members{$_} } up());
			return !@broken;
		}) or return [ 'it was done, and is no more', join "\n", @broken ];
	return if !YearPromises::lost() || rand() < 0.6;
	within(
		10,
		sub {
			$list = said('undo --list', (grep { $members{$_} } up())[0]);
			@broken = grep { $list !~ /\.$_$/m } YearPromises::lost();
			return !@broken;
		}) or return [ 'a lost table is not in the list', "@broken\n$list" ];
	return;
}

# Return options to connect by host and port.  This is much faster than -D, which runs "postgres -C" to find the server.
sub by_port { my ($number) = @_; return ('-h', '127.0.0.1', '-p', port($number), '-d', 'postgres') }

sub said
{
	my ($what, $number, @where) = @_;
	my $done = type([ 'pg_quorum', split(' ', $what), @where ? @where : ('-D', "n$number"), '-U', 'dba' ], 30);
	return "pg_quorum $what on n$number, exit code " . ($done->{hangs} ? 'none' : $done->{code}) . ":\n$done->{said}";
}

# Check "pg_quorum status".  If a member is down, it must name that member.  Otherwise it must soon report a healthy
# cluster, at the latest after the commands that it suggests have been run.
sub whole
{
	my ($typed) = @_;
	my (%members, @away, $status);

	# Skip the check while the archive is unreachable, because status reports that only after an unpredictable delay.
	if (-d 'archive.away' || -d 'repo.away') { $healthy = 0; return }
	my $told = within(
		$typed ? 30 : $patience,
		sub {
			%members = members() or return 0;
			my %up = map { $_ => 1 } up();
			@away = grep { !$up{$_} } sort keys %members;
			my ($asked) = grep { $members{$_} } sort keys %up;
			$status = said('status', $asked, by_port($asked));
			return $healthy = $status =~ /exit code 0:/ if !@away;
			return !grep { $status !~ /^ ! .*\bn$_\b/m } @away;
		});
	$healthy = 0 if !$told || @away;
	my @strangers = grep { !$members{$_} } ($status // '') =~ /\bn(\d)\b/g;
	return [ 'status names who is no member', $status ] if $told && @strangers;
	return if $told;
	return [ 'status does not name who is away', $status ] if @away;
	my $all = up() ? join "\n", map { said($_, (up())[0]) } qw(status check) : $status // 'nobody leads';
	my @commands = $typed ? () : advice($all);
	return [ 'not healthy again' . ($typed ? ', also after what it says to type' : ''), $all ] if !@commands;
	print "         it says to type: $_\n" for @commands;
	type($_) for @commands;
	return whole(1);
}

# Extract the commands that status and check suggest, and add the options to run them on the first running server.
sub advice
{
	my ($text) = @_;
	my ($number) = up();
	return
	  map { "$_ -D n$number -U dba" . (/ (?:restart|settings|rotate|remove) / ? ' --yes' : '') }
	  $text =~ /"(pg_quorum (?:resume|restart|rotate|settings|remove)[^"]*)"/g;
}

# The warnings that "pg_quorum check" may print for a healthy cluster, as [ pattern, condition that justifies it ].
my @reasons = (
	[ qr/^WARN .*(?:slot "|subscri|logical)/, sub { return -d 'feed' } ],
	[ qr/^WARN \w+: the cluster knows of no base backup/, sub { return 1 } ],    # archiving may begin days before a backup
	[ qr/^WARN .*hostssl record cannot match/, sub { return !-e 'root.crt' } ],
	[ qr/^WARN (\w+): .*(?:is not encrypted|unencrypted) - /, sub { return -e "$_[0]/pg_quorum.secret" } ],    # the cluster was created without encryption
	[
		qr/^WARN pg_hba\.conf of /,
		sub {
			return grep { file("n$_/pg_hba.conf") =~ /# typed/ } up();
		}
	],
	[ qr/^WARN .* (?:has little room|is low on free space) - /, sub { return 1 } ],    # the test machine may really be low on disk space
	[
		qr/^WARN .* (?:its SQL objects are those of|but the extension is still at version|release than that of this command) /,
		sub { return -d 'programs' }
	],    # expected during an update of pg_quorum
	[ qr/^WARN (\w+) differs: /, sub { return YearPromises::is_by_hand($_[0]) } ]);

sub checked
{
	return if !$healthy;
	my ($said, @wrong);
	within(
		25,
		sub {
			$said = said('check', (up())[ int(rand(up())) ]);
			@wrong = grep {
				my $line = $_;
				!grep { $line =~ $_->[0] && $_->[1]->($1) } @reasons
			} $said =~ /^((?:WARN|FAIL) .*)$/mg;
			return !@wrong;
		});
	print "         $_\n" for $said =~ /^((?:WARN|FAIL) .*)$/mg;
	return @wrong ? [ 'healthy, and check complains', join "\n", @wrong ] : undef;
}

# ---- checks at the end of the year ---------------------------------------------------------------

# Check that every member has all acknowledged rows, and none of the rejected ones.
sub rows
{
	my (%fate);
	for (map { split /\n/, file($_) } @writers)
	{
		$fate{$2} = $1 if /^([AR]) \S+ \d+ (\d+)/;
	}
	my $leader = serving() // return [ 'nobody leads', '' ];
	my $end = ask($leader, 'SELECT pg_current_wal_flush_lsn()');
	my %members = members();

	my @there = grep { $members{$_} && (ask($_, 'SHOW quorum.replay_delay') // '') eq '0' } up();    # exclude the delayed standby
	for my $number (@there)
	{
		within($patience,
			sub { $number == $leader || (ask($number, "SELECT pg_last_wal_replay_lsn() >= '$end'") // '') eq 't' })
		  or return [ 'it does not replay', "n$number" ];
		my %there = map { $_ => 1 } split /\n/, ask($number, 'SELECT id FROM drill') // '';
		my @lost = grep { $fate{$_} eq 'A' && !$there{$_} } sort { $a <=> $b } keys %fate;
		my @false = grep { $fate{$_} eq 'R' && $there{$_} } sort { $a <=> $b } keys %fate;
		return [ 'acknowledged rows are lost', "on n$number: @lost[0 .. ($#lost < 20 ? $#lost : 20)]" ] if @lost;
		return [ 'refused rows are there', "on n$number: @false" ] if @false;
	}
	return YearLeftovers::in_the_end(@there);
}

1;
