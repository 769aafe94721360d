#!/usr/bin/perl
# archive_random.pl
#	  Inject random faults into a cluster that archives WAL, and verify point-in-time recovery to three random
#	  times and to the end of the archive.
#
# Each round ("draw") takes a base backup of a random member.  It then kills, freezes or partitions members,
# or switches over, while a client writes and archiving may fail.  Finally the archive catches up.  A recovery
# to a point in time must contain every row acknowledged before it, and none sent after it.  A complete
# recovery must contain all acknowledged rows, and none that the cluster lacks.
#
# All rounds use the same cluster.  A child process restores each backup from a snapshot of the archive while
# the next round runs.  It visits the recovery targets in ascending order, in one data directory.
#
# The printed seed determines the faults of a round, but not their exact timing.
#
# usage: archive_random.pl --bindir DIR --writer FILE [--draws N] [--seed N]
# exit status: 0 if every restore is correct, otherwise 1.
use strict;
use warnings;
use FindBin ();
use lib "$FindBin::RealBin/../perl";
use QuorumNet;
use QuorumNodes;
use Getopt::Long ();
use List::Util qw(first max min shuffle);
use POSIX ();
use Time::HiRes qw(time sleep);

my @arguments = @ARGV;
my %option = (draws => 2, seed => time() * 1000 % 1_000_000);
Getopt::Long::GetOptions(\%option, 'bindir=s', 'writer=s', 'draws=i', 'seed=i')
  or die "usage: archive_random.pl --bindir DIR --writer FILE [--draws N] [--seed N]\n";
my @faults = qw(kill killall freeze switchover);
if (defined(my $why = QuorumNet::missing())) { print "nobody is cut off: $why\n" }
else
{
	QuorumNet::enter(@arguments);
	QuorumNodes::use_network(3);
	push @faults, 'partition';
}
$| = 1;
my $moments = 3;
my ($workspace, $writer_program) = QuorumNodes::open_workspace('archive', $option{writer});
$SIG{$_} = sub { print "\ninterrupted\n"; exit 130 }
  for qw(INT TERM HUP);
my ($archive, $shut) = ("$workspace/archive", "$workspace/shut");
my $parent = getppid();

# The archive command refuses to overwrite a file with different contents, as PostgreSQL's manual recommends.
mkdir $archive or die "$archive: $!\n";
QuorumNodes::write_file("$workspace/archive.sh", '>', <<"EOS");
test ! -e $shut || exit 1
if test -e "$archive/\$2"; then cmp -s "\$1" "$archive/\$2" && exit 0; echo "\$2" >>$workspace/refused; exit 1; fi
cp "\$1" "$archive/tmp.\$\$" && mv "$archive/tmp.\$\$" "$archive/\$2"
EOS
my $cluster = QuorumNodes->new(
	bindir => $option{bindir},
	extension => 1,
	count => 3,
	initdb => ['--wal-segsize=1'],
	settings => <<"EOC");
shared_buffers = 16MB
min_wal_size = 2MB
max_wal_size = 4MB
autovacuum = off
quorum.lease_duration = 1000
archive_mode = on
archive_command = 'sh $workspace/archive.sh "%p" "%f"'
EOC

# ---- the writer ----------------------------------------------------------------------------

my ($writer_pid, $writer_input, $writer_output);
my $next_id = 1;
my $unfinished = '';
my $last_event = 0;
my %sent_after;    # row ID => earliest possible send time, in Unix milliseconds
my %acked_at;    # row ID => time of the acknowledgement, in Unix milliseconds

sub start_writer
{
	unlink "$workspace/writer.out";
	undef $writer_output;
	pipe(my $read, $writer_input) or die "pipe: $!\n";
	defined($writer_pid = fork()) or die "fork: $!\n";
	if ($writer_pid == 0)
	{
		close $writer_input;
		open(STDIN, '<&', $read) or die "writer: $!\n";
		open(STDOUT, '>', "$workspace/writer.out") or die "writer: $!\n";
		{
			no warnings 'exec';
			exec $writer_program, join(',', map { "$_->{host}:$_->{port}" } $cluster->nodes), 'postgres', 100, $next_id
		}
		die "$writer_program: $!\n";
	}
	close $read;
	return;
}

sub watch_writer
{
	exit 130 if getppid() != $parent;
	if (!$writer_output)
	{
		open(my $in, '<', "$workspace/writer.out") or return;
		$writer_output = $in;
	}
	while (sysread($writer_output, my $chunk, 65536))
	{
		$unfinished .= $chunk;
		while ($unfinished =~ s/^(.*)\n//)
		{
			my ($what, $ms, undef, $id) = split ' ', $1;
			if ($what =~ /^[ARU]$/)
			{
				$sent_after{$id} = $last_event;
				$acked_at{$id} = $ms if $what eq 'A';
				$next_id = $id + 1;
			}
			$last_event = $ms;
		}
	}
	return;
}

sub stop_writer
{
	return if !defined $writer_pid;
	close $writer_input;
	waitpid($writer_pid, 0);
	undef $writer_pid;
	watch_writer();
	return;
}

# The name and start time of each phase of the current round, for the timing summary.
my @phases;
sub phase { push @phases, [ $_[0], time() ]; return }

sub phases
{
	return join ', ',
	  map { sprintf '%s %.1f s', $phases[$_][0], $phases[ $_ + 1 ][1] - $phases[$_][1] } 0 .. $#phases - 1;
}

# ---- Fault injection -----------------------------------------------------------------------

sub idle { watch_writer(); sleep 0.02 }

sub wait_some
{
	my $until = time() + rand $_[0];
	idle() while time() < $until;
	return;
}

# Wait until a leader accepts writes, and return it.
sub leader
{
	my $leader;
	$cluster->wait_for(
		60,
		'somebody leads',
		sub {
			$leader = first {
				my ($status, $text) = $_->{away} ? (1) : $cluster->psql($_, 'SELECT quorum.is_leader()');
				$status == 0 && $text =~ /^t$/m
			} $cluster->nodes;
			return $leader;
		},
		\&idle);
	return $leader;
}

sub strike
{
	my ($fault, $node) = @_;
	my @pids = $cluster->pids($node);

	QuorumNodes::note_segments(@pids);
	return $cluster->psql($node, 'SELECT quorum.switchover()') if $fault eq 'switchover';
	$node->{away} = $fault;
	if ($fault eq 'kill') { kill 'KILL', $cluster->postmaster_pid($node) }
	elsif ($fault eq 'partition') { QuorumNodes::network()->cut($node->{number}) }
	else
	{
		$cluster->signal_all($node, 'STOP');
		$cluster->signal_all($node, 'KILL') if $fault eq 'killall';
	}
	return;
}

sub bring_back
{
	my ($node) = @_;
	my $fault = delete $node->{away} // return;

	if ($fault eq 'freeze') { $cluster->signal_all($node, 'CONT') }
	elsif ($fault eq 'partition') { QuorumNodes::network()->heal }
	else
	{
		$cluster->wait_for(10, "the last processes of $node->{name} end", sub { !$cluster->pids($node) }, \&idle);
		$cluster->start($node, \&idle);
	}
	return;
}

# Generate $count WAL segments on the leader, and request restartpoints on the standbys.  Errors are ignored.
sub fill
{
	my ($count) = @_;
	my $leader = leader();
	$cluster->psql($leader,
		"SELECT pg_logical_emit_message(false, 'filler', repeat('x', 100000)), pg_switch_wal(); CHECKPOINT")
	  for 1 .. $count;
	$cluster->psql($_, 'CHECKPOINT') for grep { !$_->{away} && $_ != $leader } $cluster->nodes;
	return;
}

# Inject one or two random faults, which may overlap, and then bring all members back.
sub play
{
	my @story;
	for my $number (1 .. 1 + int rand 2)
	{
		my $leader = leader();
		my $fault = $faults[ rand @faults ];
		my @others = grep { $_ != $leader && !$_->{away} } $cluster->nodes;
		my $victim = $fault ne 'switchover' && rand() < 0.3 && @others ? $others[ rand @others ] : $leader;

		if (rand() < 0.5) { QuorumNodes::write_file($shut, '>', '') }
		elsif (rand() < 0.5) { unlink $shut }
		fill(1 + int rand 3);
		push @story,
		  "$fault $victim->{name}" . ($victim == $leader ? ', which led' : '') . (-e $shut ? ', archive shut' : '');
		strike($fault, $victim);
		wait_some(0.5) if rand() < 0.5;
		bring_back($_) for grep { $_ != $victim || rand() < 0.7 } shuffle $cluster->nodes;
		wait_some(0.7);
	}
	bring_back($_) for $cluster->nodes;
	print "  $_\n" for @story;
	return;
}

# Let archiving succeed again, and wait until the archive has all WAL from segment $from up to a new commit.
sub archive_catches_up
{
	my ($from) = @_;
	my ($asked, $last);
	my $woken = 0;

	unlink $shut;
	$cluster->wait_for(
		60,
		'the archive gets everything',
		sub {
			my $leader = leader();
			if (!$asked || $asked != $leader)
			{
				my ($status, $text) = $cluster->psql($leader, 'INSERT INTO later VALUES (1)');
				($status, $text) =
				  $cluster->psql($leader, 'SELECT pg_walfile_name(pg_current_wal_lsn()), pg_switch_wal()')
				  if $status == 0;
				return 0 if $status != 0 || $text !~ /^([0-9A-F]{24})\|/m;
				($asked, $last) = ($leader, $1);
			}
			return 1 if -e "$archive/$last" && is_whole($from, $last);
			return 0 if time() < $woken + 1;
			$cluster->psql($leader, 'SELECT pg_switch_wal()');    # wake the archiver, which sleeps after failures
			$woken = time();
			return 0;
		},
		sub { idle() for 1 .. 5 });
	return;
}

# Snapshot the archive with hard links.  Skip temporary files, which an archiver may still be writing.
sub link_whole_files
{
	my ($from, $to) = @_;

	mkdir $to or die "$to: $!\n";
	for my $file (grep { !m{/tmp\.} } glob("$from/*"))
	{
		link($file, $to . substr($file, length $from)) or die "$file: $!\n";
	}
	return;
}

# Return true if the archive has all segments from $from to $last, and all timeline history files.
sub is_whole
{
	my ($from, $last) = @_;
	my $number = sub { return hex(substr $_[0], 8, 8) * 4096 + hex substr $_[0], 16 };
	my %has = map { m{/([0-9A-F]{24})$} ? ($number->($1) => 1) : () } glob "$archive/*";

	return !grep({ !$has{$_} } $number->($from) .. $number->($last))
	  && !grep { !-e sprintf '%s/%08X.history', $archive, $_ } 2 .. hex substr $last, 0, 8;
}

# ---- restores ------------------------------------------------------------------------------

sub when
{
	my ($ms) = @_;
	my @time = gmtime int $ms / 1000;
	return sprintf '%04d-%02d-%02d %02d:%02d:%02d.%03d+00', 1900 + $time[5], 1 + $time[4], @time[ 3, 2, 1, 0 ],
	  $ms % 1000;
}

# Recover the backup without pg_quorum to the target time, or completely if there is none.  Returns the row
# IDs.
sub rows_at
{
	my ($copy, $target) = @_;
	my $wanted = defined $target ? 'paused' : 'primary';

	QuorumNodes::write_file("$copy->{dir}/servers.conf", '>', <<"EOC");
listen_addresses = ''
port = $copy->{port}
unix_socket_directories = '$workspace'
max_wal_senders = 20
shared_buffers = 16MB
fsync = off
restore_command = 'cp $copy->{archive}/%f "%p" 2>/dev/null'
recovery_target_action = @{[ defined $target ? 'pause' : 'promote' ]}
@{[ defined $target ? sprintf(q{recovery_target_time = '%s'}, when($target)) : '' ]}
EOC
	my ($status, $text) =
	  QuorumNodes::run($cluster->bin('pg_ctl'), '-D', $copy->{dir}, '-l', $copy->{log}, '-s', '-w', 'start');
	$cluster->wait_for(
		60,
		"$copy->{dir} is restored",
		sub {
			die 'a restore failed', defined $target ? ' to ' . when ($target) : '', "\n", $cluster->log_tail($copy)
			  if $status != 0 || !-e "$copy->{dir}/postmaster.pid";
			(undef, $text) = $cluster->psql($copy,
				q{SELECT CASE WHEN pg_is_in_recovery() THEN pg_get_wal_replay_pause_state() ELSE 'primary' END});
			return $text =~ /^$wanted$/m;
		});
	$text = $cluster->query($copy, 'SELECT id FROM drill ORDER BY id');
	QuorumNodes::run_or_die($cluster->bin('pg_ctl'), '-D', $copy->{dir}, '-s', '-m', 'immediate', 'stop');
	return split /\n/, $text;
}

sub complaint
{
	my ($target, $end, @rows) = @_;
	my %has = map { $_ => 1 } @rows;
	my @missing = grep { $acked_at{$_} <= ($target // $end) && !$has{$_} } keys %acked_at;
	my @extra = defined $target ? grep { ($sent_after{$_} // $end) > $target } @rows : ();

	return if !@missing && !@extra;
	return sprintf "restored to %s: %d rows, %d missing%s, %d that should not be there%s\n",
	  defined $target ? when ($target) : 'the latest state', scalar @rows,
	  scalar @missing, @missing ? ' (' . min(@missing) . ' to ' . max(@missing) . ')' : '', scalar @extra,
	  @extra ? ' (' . min(@extra) . ' to ' . max(@extra) . ')' : '';
}

# In a child process, check all recovery targets and exit.  Writes problems to DIR.checked, and the rows of
# the complete recovery to DIR.rows.
sub check_restores
{
	my ($copy, $end, @moments) = @_;
	my @complaints;

	chdir $workspace;    # the cleanup finds processes by their working directory
	close $writer_input;
	$SIG{$_} = 'DEFAULT' for qw(INT TERM HUP);
	my $fine = eval {
		QuorumNodes::run_or_die('rm', '-rf', map { "$copy->{dir}/$_" } qw(pg_quorum standby.signal));
		QuorumNodes::write_file("$copy->{dir}/$_", '>', '') for qw(recovery.signal postgresql.auto.conf);
		push @complaints, complaint($_, $end, rows_at($copy, $_)) for sort { $a <=> $b } @moments;
		my @rows = rows_at($copy);
		push @complaints, complaint(undef, $end, @rows);
		QuorumNodes::write_file("$copy->{dir}.rows", '>', join "\n", @rows);
		1;
	};
	push @complaints, $@ if !$fine;
	QuorumNodes::run('rm', '-rf', $copy->{dir}, $copy->{archive}) if !@complaints;
	QuorumNodes::write_file("$copy->{dir}.tmp", '>', join '', @complaints);
	rename "$copy->{dir}.tmp", "$copy->{dir}.checked";
	POSIX::_exit(0);
}

# ---- Rounds --------------------------------------------------------------------------------

my @restoring;

# Wait until at most $left restores are still running.  Dies if a restore was incorrect.
sub wait_for_restores
{
	my ($left) = @_;

	$cluster->wait_for(
		300,
		'the restores end',
		sub {
			for my $copy (grep { -e "$_->{dir}.checked" } @restoring)
			{
				my @complaints = QuorumNodes::read_lines("$copy->{dir}.checked");
				die map { "$_\n" } "draw $copy->{draw}:", @complaints if @complaints;
				$copy->{done} = 1;
			}
			@restoring = grep { !$_->{done} } @restoring;
			return @restoring <= $left;
		},
		\&idle);
	return;
}

# Take a base backup of a random member, retrying if a restart or promotion interrupts it.  Returns the member
# and the first WAL segment of the backup.
sub backup
{
	my ($dir) = @_;
	my $from;

	$cluster->wait_for(
		60,
		'a base backup',
		sub {
			$from = ($cluster->nodes)[ rand 3 ];
			my ($status) = QuorumNodes::run($cluster->bin('pg_basebackup'),
				'-D', $dir, '-h', $from->{host}, '-p', $from->{port}, '-U', 'postgres', '-X', 'none',
				'--checkpoint=fast', '--no-sync');
			return $status == 0;
		},
		\&idle);
	my ($wal) =
	  map { /^START WAL LOCATION: .*\(file ([0-9A-F]{24})\)/ ? $1 : () } QuorumNodes::read_lines("$dir/backup_label");
	return ($from, $wal);
}

sub draw
{
	my ($number) = @_;
	my $seed = $option{seed} + $number - 1;
	my $copy = {
		name => "restored$number",
		dir => "$workspace/restored$number",
		archive => "$workspace/archive$number",
		port => 40000 + $number,
		draw => $number
	};

	srand($seed);
	@phases = ();
	phase('backup');
	$copy->{log} = "$copy->{dir}.log";
	my ($from, $wal) = backup($copy->{dir});
	printf "draw %d of %d, seed %d: a base backup of %s\n", $number, $option{draws}, $seed, $from->{name};
	phase('faults');
	my $begin = time() * 1000 + 200;
	play();
	$cluster->wait_for(60, 'writes go on', sub { $last_event > $begin + 500 && $acked_at{ $next_id - 1 } }, \&idle);
	my $end = time() * 1000;
	my @moments = map { int $begin + rand $end - $begin } 1 .. $moments;
	phase('archive');

	# Read the writer's output beyond $end before forking, because the child sees no later acknowledgements.
	$cluster->wait_for(60, 'a row behind the last moment', sub { $last_event > $end }, \&idle);
	archive_catches_up($wal);
	link_whole_files($archive, $copy->{archive});
	phase('restores before');
	wait_for_restores(1);
	push @restoring, $copy;
	check_restores($copy, $end, @moments) if (fork() // die "fork: $!\n") == 0;
	phase('end');
	printf "  %s\n", phases();
	return;
}

# Check that the cluster has every acknowledged row, and every row that any complete recovery has produced.
sub compare_with_cluster
{
	$cluster->wait_for(60, 'every member streams', sub { $cluster->all_stream(leader()) }, \&idle);
	stop_writer();
	my %has = map { $_ => 1 } split /\n/, $cluster->query(leader(), 'SELECT id FROM drill');
	my @lost = grep { !$has{$_} } keys %acked_at;
	die 'the cluster has lost ' . @lost . " rows\n" if @lost;
	for my $number (1 .. $option{draws})
	{
		my @extra = grep { !$has{$_} } QuorumNodes::read_lines("$workspace/restored$number.rows");
		die "draw $number: restored to the latest state: " . @extra . " rows that the cluster does not have\n"
		  if @extra;
	}
	return;
}

my $passed = 0;
my $fine = eval {
	my $first = $cluster->create;
	$cluster->query($first, 'CREATE TABLE drill (id bigint PRIMARY KEY)');
	$cluster->query($first, 'CREATE TABLE later (id int)');
	start_writer();
	$cluster->wait_for(30, 'the writer writes', sub { $acked_at{ $next_id - 1 } }, \&idle);
	for my $number (1 .. $option{draws}) { draw($number); $passed = $number - 1 }
	wait_for_restores(0);
	compare_with_cluster();
	$passed = $option{draws};
	1;
};
my $error = $@;
my @refused = QuorumNodes::read_lines("$workspace/refused");
if (!$fine)
{
	print "\n$error";
	print map { $cluster->log_tail($_, 60) } grep { -e $_->{log} } $cluster->nodes;
}
stop_writer();
print "the archive refused: @refused\n" if @refused;
$fine &&= !@refused;
QuorumNodes::close_workspace($fine);
print "the servers' directories and logs are in $workspace\n" if !$fine;
printf "\narchive-random: seed=%d draws=%d passed=%d failed=%d rows=%d\n", $option{seed}, $option{draws}, $passed,
  $fine ? 0 : 1, scalar keys %acked_at;
exit($fine ? 0 : 1);

END
{
	my $status = $?;
	QuorumNodes::close_workspace(0) if defined $workspace;
	$? = $status;
}
