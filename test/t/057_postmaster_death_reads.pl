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
CREATE TABLE copied (word text);
SELECT lo_create(7777);
CREATE FUNCTION read_later() RETURNS text LANGUAGE plpgsql AS $$
BEGIN
	RAISE DEBUG '%', pause();
	RETURN (SELECT word FROM t);
END $$;
CREATE FUNCTION announce(word text) RETURNS text LANGUAGE plpgsql AS $$ BEGIN RAISE NOTICE '%', word; RETURN word; END $$;
CREATE FUNCTION pause() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
	WHILE pg_stat_file('read_now', true) IS NULL AND clock_timestamp() < now() + '2 min' LOOP END LOOP;
END $$
SQL

# A plan depends on each constant OID as on a table, so that of the large object is computed.
my %reads = (
	'a query' => 'SELECT read_later()',
	'an error' => 'SELECT read_later()::int',
	'a DO block' => 'DO $$ BEGIN PERFORM read_later(); END $$',
	'a notice' => q{DO $$ BEGIN RAISE NOTICE '%', read_later(); END $$},
	'a notice of a running query' => 'DO $$ BEGIN RAISE DEBUG $x$%$x$, pause(); PERFORM announce(word) FROM t; END $$',
	'a nested query without a table' => q{DO $$ DECLARE w text := pause(); BEGIN
		SELECT encode(lo_get(7777 + 0 * pg_backend_pid()), 'escape') || '' INTO w; RAISE NOTICE '%', w; END $$},
	'a nested write' => q{DO $$ DECLARE w text := pause(); BEGIN
		INSERT INTO copied SELECT word FROM t RETURNING word INTO w; RAISE NOTICE '%', w; END $$});

append_to_file($leader->data_dir . '/no_signal', '');
my %sessions = map { $_ => $cluster->session($leader) } keys %reads;
$_->ask('SELECT 1') for values %sessions;
unlink $leader->data_dir . '/no_signal';

# A session that waits for another one to read a catalog page would also notice the pipe, and exit without a message.
$_->ask('SELECT lo_get(7777); SELECT announce(word) FROM t, LATERAL (SELECT FROM copied) c') for values %sessions;

my $worker = $cluster->ask($leader, 'SELECT worker_pid FROM quorum.status');
$sessions{$_}->send($reads{$_}) for keys %reads;
my $running = q{SELECT count(*) FROM pg_stat_activity WHERE state = 'active' AND query ~ 'read_[l]ater|[p]ause'};
$cluster->wait_until('the readers run', sub { $cluster->ask($leader, $running) == keys %reads });
my ($writer) =
  $cluster->write_alone($leader, q{INSERT INTO t SELECT 'unconfirmed' FROM lo_put(7777, 0, 'unconfirmed')});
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
	like($sessions{$kind}->error, qr/(?:read|write) refused/, "the read is refused: $kind");
	unlike($sessions{$kind}->error, qr/unconfirmed/, "the client does not get the row: $kind");
}

kill 'CONT', @processes;
$cluster->wait_until(
	'all processes have exited',
	sub {
		return !grep { QuorumProcesses::runs($_) } @processes;
	});

done_testing();
