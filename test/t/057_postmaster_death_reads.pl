# When the postmaster dies, a waiting commit becomes visible without a quorum.  No client may read it (S7), although
# the kernel signals the death to a reader later than it closes the pipe that the commit watches.

use QuorumTest;
use QuorumPreload;
use QuorumProcesses;

# A process that starts while the file "no_signal" exists never gets that signal.
local $ENV{LD_PRELOAD} = QuorumPreload::library('no_signal', <<'C');
#include <linux/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>
int prctl(int option, long a, long b, long c, long d)
{
	if (option == PR_SET_PDEATHSIG && access("no_signal", F_OK) == 0)
		return 0;
	return syscall(SYS_prctl, option, a, b, c, d);
}
C
my $cluster = QuorumCluster->new('death', nodes => 3, lease => 10_000);
my $leader = $cluster->leader;

# A session that sleeps would notice the pipe.
$leader->safe_psql('postgres', <<'SQL');
CREATE TABLE t (word text);
CREATE FUNCTION read_later() RETURNS text LANGUAGE plpgsql AS $$
BEGIN
	WHILE pg_stat_file('read_now', true) IS NULL AND clock_timestamp() < now() + '2 min' LOOP END LOOP;
	RETURN (SELECT word FROM t);
END $$
SQL
my %reads = (
	'a query' => 'SELECT read_later()',
	'an error' => 'SELECT read_later()::int',
	'a DO block' => 'DO $$ BEGIN PERFORM read_later(); END $$',
	'a notice' => q{DO $$ BEGIN RAISE NOTICE '%', read_later(); END $$});

# A notice leaves before its statement ends, so only the check of the nested query can stop it.
my %sessions = ('a notice' => $cluster->session($leader));
$sessions{'a notice'}->ask('SELECT 1');
append_to_file($leader->data_dir . '/no_signal', '');
($sessions{$_} //= $cluster->session($leader))->ask('SELECT 1') for keys %reads;
unlink $leader->data_dir . '/no_signal';

# A session that waits for another one to read a catalog page would also notice the pipe, and exit without a message.
$_->ask('SELECT word FROM t') for values %sessions;

my $worker = $cluster->ask($leader, 'SELECT worker_pid FROM quorum.status');
$sessions{$_}->send($reads{$_}) for keys %reads;
my $running = q{SELECT count(*) FROM pg_stat_activity WHERE state = 'active' AND query ~ 'read_[l]ater'};
$cluster->wait_until('the readers run', sub { $cluster->ask($leader, $running) == keys %reads });
my ($writer) = $cluster->write_alone($leader, q{INSERT INTO t VALUES ('unconfirmed')});
my @processes = $cluster->processes($leader);
my $postmaster = $cluster->postmaster_pid($leader);

# The quorum worker would close the gate.
QuorumProcesses::suspend($worker);
kill 'KILL', $postmaster;
$leader->{_pid} = undef;
ok($writer->finished(30), 'the commit stops waiting');
$cluster->wait_until('the postmaster has exited', sub { !QuorumProcesses::runs($postmaster) });
append_to_file($leader->data_dir . '/read_now', '');
for my $kind (sort keys %reads)
{
	$sessions{$kind}->finished(30);
	like($sessions{$kind}->error, qr/read refused/, "the read is refused: $kind");
}
unlike($sessions{'a notice'}->error, qr/unconfirmed/, 'no notice has the row');

kill 'CONT', @processes;
$cluster->wait_until(
	'all processes have exited',
	sub {
		return !grep { QuorumProcesses::runs($_) } @processes;
	});

done_testing();
