# Test steps of a rewind or clone that only an unusual backup or a lasting error reaches.

use QuorumTest;
use QuorumByCommand;
use QuorumCallFaults;
use QuorumStrict admit => ['local replication all peer'];

plan skip_all => 'the shim needs glibc 2.35' if !QuorumCallFaults::is_supported();

my $base = PostgreSQL::Test::Utils::tempdir();

# Run a trial in which $prepare gets the member before it starts.  Returns what that member has logged since.
sub log_of_trial
{
	my ($scenario, $prepare, $name) = @_;
	my ($member, $offset);
	my ($problem) = QuorumCallFaults::trial(
		$scenario,
		sub {
			($member) = @_;
			$offset = length log_of($member);
			$prepare->($member);
		});

	is($problem, '', $name);
	return log_of($member, $offset);
}

sub configure
{
	my ($member, $name, $value) = @_;
	return append_to_file(directory($member) . '/postgresql.auto.conf', "quorum.$name = '$value'\n");
}

# The fsync after the rename fails, so the next start may find the request.
my $log = log_of_trial('rewind', sub { QuorumCallFaults::arm('fsync journal *') }, 'a rewind with a journal in doubt');
like($log, qr/could not write file "\S+journal".*\n.*must be rewound/, '... begins at once');

# ---- quorum.clone_command ----

QuorumCallFaults::on_leader($_) for 'ALTER TABLE inserted SET TABLESPACE pg_default', 'DROP TABLESPACE space';
QuorumCallFaults::wait_until_healed();
my $table = QuorumCallFaults::on_leader(q{SELECT pg_relation_filepath('updated')});
my $leader = QuorumCallFaults::current_leader();
my $backup = "pg_basebackup -h $sockets -p $port{$leader}[0] -c fast -X none -N -D";

$log = log_of_trial(
	'clone',
	sub { configure($_[0], 'clone_command', "test -s %d/$table && rm -r %d && $backup %d") },
	'a delta restore of a backup without WAL');
unlike($log, qr/falling back/, '... finds the old files, and gets its WAL from the leader');
like($log, qr/restoring a backup with.*this member was cloned/s, '... and completes the clone');

for my $case (
	[ 'false', 'the command failed' ],
	[ 'true', 'no valid pg_control' ],
	[ "$backup %p && rm %p/backup_label", 'no valid backup_label' ],
	[ "$backup %p && rmdir %p/pg_notify", '"pg_notify" in the backup is missing' ],
	[ "$backup %p --no-manifest && printf damage | dd of=%p/$table bs=1 seek=12000 conv=notrunc", 'is damaged' ])
{
	my ($command, $reason) = @$case;

	$log = log_of_trial('clone', sub { configure($_[0], 'clone_command', $command) }, "a clone despite: $reason");
	like($log, qr/falling back to pg_basebackup\n.*\Q$reason\E/, '... which is logged');
}

# ---- a shutdown while quorum.restore_command hangs ----

# The label names a segment that no member has, so the archive is the last source.
sub interrupt_restore_command
{
	my ($member) = @_;
	my $remove_wal = "rm " . directory('?') . '/pg_wal/$(head -n 1 %p/backup_label | grep -oE "[0-9A-F]{24}")';

	configure($member, 'clone_command',
		"$backup %p && until test -e $base/replayed; do touch $base/copied; sleep 0.1; done; $remove_wal");
	configure($member, 'restore_command', "echo \$\$ >$base/pid; exec sleep 600 # %f %p");
	QuorumCallFaults::start($member);
	wait_until('the backup', sub { -e "$base/copied" });
	QuorumCallFaults::write_rows();
	my $lsn = ask($leader, 'SELECT pg_current_wal_lsn()');
	my ($other) = grep { $_ != $member } QuorumCallFaults::standbys();
	wait_until('replay', sub { QuorumCallFaults::holds($other, "pg_last_wal_replay_lsn() >= '$lsn'") });
	append_to_file("$base/replayed", '');
	my $pid = wait_until('the restore command', sub { -s "$base/pid" && int slurp_file("$base/pid") });

	is((run_it('pg_ctl', '-D', directory($member), 'stop'))[0], 0, 'a hung restore command does not delay a shutdown');
	ok(!QuorumProcesses::runs($pid), '... and is killed');
	QuorumCallFaults::crash($member);
	configure($member, $_, '') for qw(clone_command restore_command);
	return;
}

log_of_trial('clone', \&interrupt_restore_command, 'the next start completes the clone');

done_testing();
