# ToolsBackups.pm
#	  Take base backups from the leader, incremental ones on PostgreSQL 17 and later, and restore each of
#	  them.
#
# After each backup, a commit sets a mark in the WAL.  The previous backup is restored up to that mark, and must then have all rows
# that were acknowledged before it.  That backup and its WAL are removed afterwards, so the whole WAL is replayed once, and the
# disk space does not grow with the duration of the test.  The restored server does not load pg_quorum.
#
# pg_receivewal and the archive must both deliver every segment, with identical contents.
package ToolsBackups;

use strict;
use warnings;

use Cwd ();
use File::Compare ();
use File::Path ();
use JSON::PP ();
use List::Util qw(any);
use POSIX ();
use QuorumNodes;
use Time::HiRes qw(sleep time);
use ToolsCheck;

my $program_limit = 300;    # seconds for one backup or restore
my $finish_limit = 90;    # seconds for each wait once the faults have ended
my $repair_limit = 75;    # seconds for a leader to fill a gap in the archive
my $clone_time = 30;    # seconds between the start of a clone and the log line that reports it

sub new { my ($class, $cluster) = @_; return bless { cluster => $cluster, number => 0 }, $class }

# Call $code until it returns true, and return that result.  The time limit starts only when the faults have
# ended.
sub persist
{
	my ($self, $code) = @_;
	for (my $until; !$until || time() < $until; sleep(-e 'finish' ? 0.1 : 0.5))
	{
		$self->{cluster}->read_logs;
		my $result = $code->();
		return $result if $result;
		$until //= time() + $finish_limit if -e 'finish';
	}
	return;
}

sub attach
{
	my ($self) = @_;
	($self->{previous}) = $self->take or die "the first backup has failed\n";
	return;
}

# Take a backup, restore the previous one, and remove obsolete WAL.  Returns the new mark (see set_mark).
sub rotate
{
	my ($self) = @_;
	my $cluster = $self->{cluster};
	my ($backup, $mark) = $self->take or return;

	$self->restore($self->{previous}, $mark);
	$self->{previous} = $backup;
	for my $directory ('received', $cluster->{prune} ? $cluster->{archive} // () : ())
	{
		unlink map { "$directory/$_" } grep {
			my (undef, $lsn) = ToolsCheck::parse_segment_name(s/\.\d+$//r, $cluster->{segment_size});
			defined $lsn && $lsn + 2 * $cluster->{segment_size} <= $backup->{start};
		} $cluster->files_in($directory);
	}
	return $mark;
}

sub finish
{
	my ($self) = @_;
	my $mark = $self->rotate // return;
	$self->restore($self->{previous}, $mark);
	$self->check_summarizers if $self->has_summarizer;
	return;
}

sub has_summarizer { my ($self) = @_; return $self->{cluster}{version} >= 170000 }

# ---- backups ----

# Take and verify a backup, repeating it if a failover discards its end.  An incremental backup is combined
# with its predecessor.  Returns the backup and a recovery target after it.
sub take
{
	my ($self) = @_;
	my $cluster = $self->{cluster};
	my $directory = 'backup.' . ++$self->{number};
	my ($backup, $mark);

	$self->{base} = $self->has_summarizer ? $self->{previous} : undef;
	$self->{error} = 'there is no leader';
	my $taken = $self->persist(sub {
		$backup = $self->run_basebackup($directory) // return 0;
		$mark = $self->persist(sub { $self->set_mark }) // return 0;
		return 1 if ToolsCheck::is_in_history($mark->{history}, @$backup{qw(timeline end)});
		$cluster->needs_operator(
			1, 'backup',
			'a failover discards the end of a backup',
			ToolsCheck::format_lsn($backup->{end}));
		return 0;
	});
	return $cluster->find('backup', "no backup succeeds: $self->{error}") if !$taken;
	$cluster->count($self->{base} ? 'incremental backups' : 'full backups');

	if ($self->{base})
	{
		rename $directory, 'increment' or die "$directory: $!\n";
		my ($combined, $output) =
		  $cluster->run($program_limit, 'pg_combinebackup', '--no-sync', '-o', $directory, $self->{base}{directory},
			'increment');
		File::Path::remove_tree('increment');
		return $cluster->find('backup', $output) if !$combined;
	}
	my ($verified, $output) = $cluster->run($program_limit, 'pg_verifybackup', '--no-parse-wal', $directory);
	$cluster->find('backup', $output) if !$verified;
	return ($backup, $mark);
}

# Run pg_basebackup once, and return the backup or nothing.  Faults may interrupt it.  Missing WAL summaries
# are a finding, unless a member was cloned or a timeline ended at a segment boundary.
sub run_basebackup
{
	my ($self, $directory) = @_;
	my $cluster = $self->{cluster};
	my $leader = $cluster->leader // return;
	my ($base, $begun, $timeline) = ($self->{base}, time(), $cluster->{timeline});

	File::Path::remove_tree($directory);
	my ($succeeded, $output) =
	  $cluster->run($program_limit, 'pg_basebackup', '-D', $directory, '-d', $cluster->{conninfo}, '--checkpoint=fast',
		'--wal-method=none', '--no-sync', $base ? "--incremental=$base->{directory}/backup_manifest" : ());
	if ($succeeded)
	{
		my ($ranges) = join('', QuorumNodes::read_lines("$directory/backup_manifest")) =~ /"WAL-Ranges": (\[.*?\])/;
		my ($range) = @{ JSON::PP::decode_json($ranges) };
		return {
			directory => $directory,
			begun => $begun,
			timeline => $range->{Timeline},
			start => ToolsCheck::parse_lsn($range->{'Start-LSN'}),
			end => ToolsCheck::parse_lsn($range->{'End-LSN'})
		};
	}
	$cluster->note($self->{error} = $output);
	return if $output !~ /ERROR: +WAL summar/ || !$cluster->leader || $cluster->{timeline} != $timeline;

	my @at_boundary =
	  grep { $_->{timeline} >= $base->{timeline} && $_->{end} && $_->{end} % $cluster->{segment_size} == 0 }
	  @{ $cluster->{history} };
	my $is_documented = $output =~ /WAL summaries are required/
	  && (ToolsCheck::may_lack_summaries($cluster->read_logs, $leader->{name}, $base->{begun} - $clone_time)
		|| any { $cluster->boundary_is_chance($_->{timeline}) } @at_boundary);
	$cluster->needs_operator(
		$is_documented,
		'incremental backup',
		'a full backup is required',
		"on $leader->{name}: $output");
	undef $self->{base};
	return;
}

# Write a WAL record as a recovery target ("mark"), and switch to a new segment.  The transaction commits
# after the switch, so no failover can discard the mark's segment.
sub set_mark
{
	my ($self) = @_;
	my $cluster = $self->{cluster};
	my $leader = $cluster->leader // return;
	my $at = time();
	my ($lsn) =
	  ($cluster->ask($leader, q{SELECT pg_logical_emit_message(true, 'tools', 'mark'), pg_switch_wal()}, 10) // '') =~
	  /^(\S+)\|/
	  or return;

	$cluster->leader // return;
	return { at => $at, lsn => ToolsCheck::parse_lsn($lsn), history => $cluster->{history} };
}

# Check that the WAL summarizer of every member reaches the checkpoint at which the last backup started.
sub check_summarizers
{
	my ($self) = @_;
	my $cluster = $self->{cluster};
	my $start = ToolsCheck::format_lsn($self->{previous}{start});
	my @behind = ($cluster->{leader}, $cluster->current_standbys);

	$self->persist(sub {
		@behind = grep {
			($cluster->ask($_, "SELECT summarized_lsn >= '$start' FROM pg_get_wal_summarizer_state()") // '') ne 't'
		} @behind;
		return !@behind;
	});
	$cluster->find('WAL summarizer', "$_->{name} has not reached $start") for @behind;
	return;
}

# ---- restores ----

# Link the WAL files that a restore needs from $store into a new directory, waiting for them to arrive.
# Returns false if some never do.  The archive must have all history files since the backup, and pg_receivewal
# only the last.
sub collect_wal
{
	my ($self, $store, $into, $backup, $mark) = @_;
	my $cluster = $self->{cluster};
	my $is_archive = $store ne 'received';
	my $last = $mark->{history}[-1]{timeline};
	my @missing = (
		ToolsCheck::segments_between($mark->{history}, $backup->{start}, $mark->{lsn}, $cluster->{segment_size}),
		map { sprintf '%08X.history', $_ } grep { $_ > 1 } $is_archive ? ($backup->{timeline} .. $last) : $last);
	my ($is_documented, $gap_since);

	mkdir $into or die "$into: $!\n";
	$self->persist(sub {
		@missing = grep { !link "$store/$_", "$into/$_" } @missing;
		return 1 if !@missing;
		return $is_documented = 1
		  if !$is_archive && ((QuorumNodes::read_lines('received.gap'))[0] // 0) > $backup->{begun};
		$gap_since //= time()
		  if $is_archive
		  && -d $store
		  && ToolsCheck::archive_may_have_gap($cluster->read_logs, $backup->{begun} - $clone_time);
		return $is_documented = $gap_since && time() > $gap_since + $repair_limit;
	});
	return 1 if !@missing;
	$cluster->needs_operator(
		$is_documented,
		$is_archive ? 'archive' : 'pg_receivewal',
		$is_archive ? 'the archive has a gap' : 'pg_receivewal has a gap',
		@missing . " files are missing, the first is $missing[0]");
	return 0;
}

sub restore
{
	my ($self, $backup, $mark) = @_;
	my $cluster = $self->{cluster};
	my $has_received = $self->collect_wal('received', 'wal.received', $backup, $mark);
	my $has_archive = $cluster->{archive} && $self->collect_wal($cluster->{archive}, 'wal.archive', $backup, $mark);

	for my $name ($has_received && $has_archive ? grep { !/\.history$/ } $cluster->files_in('wal.received') : ())
	{
		$cluster->find('archive', "segment $name differs from that of pg_receivewal")
		  if File::Compare::compare("wal.received/$name", "wal.archive/$name", 1 << 20) != 0;
	}
	if ($has_received || $has_archive)
	{
		my @problems = $self->recover($backup, $mark,
			$has_archive ? ('wal.archive', 'latest') : ('wal.received', $mark->{history}[-1]{timeline}));
		$cluster->find('restore', "$backup->{directory}: $_") for @problems;
		$cluster->count('restores');
		if (@problems)
		{
			rename "wal.$_", "$backup->{directory}.$_" for qw(received archive);
			return;
		}
	}
	File::Path::remove_tree($backup->{directory}, 'wal.received', 'wal.archive');
	return;
}

# Recover the backup up to the mark, check its rows, and return a list of problems.
sub recover
{
	my ($self, $backup, $mark, $wal, $timeline) = @_;
	my $cluster = $self->{cluster};
	my $directory = $backup->{directory};
	my $server = { sockets => Cwd::getcwd(), port => 5432 };
	my $target = ToolsCheck::format_lsn($mark->{lsn});

	unlink map { "$directory/$_" } qw(postgresql.auto.conf standby.signal);
	QuorumNodes::write_file("$directory/recovery.signal", '>', '');
	QuorumNodes::write_file("$directory/pg_hba.conf", '>', "local all all trust\n");
	QuorumNodes::write_file("$directory/postgresql.conf", '>', <<"EOC");
listen_addresses = ''
unix_socket_directories = '$server->{sockets}'
port = $server->{port}
shared_buffers = 32MB
fsync = off
autovacuum = off
hot_standby = off
max_prepared_transactions = 50
max_logical_replication_workers = 0
restore_command = 'cp ../$wal/%f %p'
recovery_target_lsn = '$target'
recovery_target_timeline = '$timeline'
recovery_target_action = promote
EOC
	my $pid = $cluster->spawn("$directory/restore.log", 'postgres', '-D', $directory);
	my ($ids, $has_exited);
	$cluster->retry(
		$program_limit,
		sub {
			$cluster->read_logs;
			return $has_exited = 1 if waitpid($pid, POSIX::WNOHANG) != 0;
			return 0 if !any { /^ready/ } QuorumNodes::read_lines("$directory/postmaster.pid");
			return defined($ids = $cluster->ask($server, 'SELECT id FROM public.drill', 60));
		});
	my $wrong_batches = $cluster->ask($server, 'SELECT tools.wrong_batches()', 60);
	waitpid($pid, 0) if !$has_exited && kill 'QUIT', $pid;

	return 'recovery fails: ' . join ' ',
	  grep { /FATAL|PANIC/ && !/not (?:yet )?accepting|starting up/ } QuorumNodes::read_lines("$directory/restore.log")
	  if !defined $ids;
	return (ToolsCheck::compare_rows($cluster->writes, [ split /\n/, $ids ], [ $mark->{at} ]),
		split /\n/, $wrong_batches // 'the batches cannot be read');
}

1;
