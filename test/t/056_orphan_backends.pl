# Test that all backends exit when the postmaster is killed, so that the server can be restarted (H84).
#
# When the leader's postmaster is killed, one backend is in an endless loop, one is waiting for the quorum to
# acknowledge a commit, and one has not received a startup packet.

use QuorumTest;
use IO::Socket::INET;
use QuorumProcesses;

my $cluster = QuorumCluster->new('survivors', nodes => 3);
my $leader = $cluster->leader;

$leader->safe_psql('postgres', 'CREATE TABLE t (id int)');
$cluster->wait_for_followers;

my $busy = $cluster->session($leader);
my $pid = $busy->ask('SELECT pg_backend_pid()');
$busy->send('DO $$ BEGIN LOOP END LOOP; END $$');
$cluster->wait_for_answer('the loop', $leader, "SELECT state FROM pg_stat_activity WHERE pid = $pid", 'active');
my $silent = IO::Socket::INET->new(PeerAddr => '127.0.0.1', PeerPort => $leader->port) or die "connect: $!";
my ($writer) = $cluster->write_alone($leader, 'INSERT INTO t VALUES (1)');

my $postmaster = $cluster->postmaster_pid($leader);
my @all = $cluster->processes($leader);
my $size = $cluster->log_size($leader);
kill 'KILL', $postmaster;
$cluster->wait_until(
	'the end of all processes',
	sub {
		return !grep { QuorumProcesses::runs($_) } @all;
	},
	20);
pass('a server whose postmaster was killed ends, also when a statement does not');
ok($writer->finished(10), 'so does a commit that waits for the quorum');
is($writer->{answer}, undef, '... without an acknowledgement (R23)');
unlike($cluster->log_since($leader, $size), qr/have not exited/, 'nobody was left');

$leader->{_pid} = undef;
$cluster->start($leader);
pass('it starts at the first attempt');
$cluster->wait_for_followers;
pass('and follows');

done_testing();
