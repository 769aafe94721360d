# Test that a postmaster that is busy with new walsenders is not reported as hung (G4).
#
# The quorum worker checks the postmaster by sending it a signal that every new walsender also sends.  Finding
# that signal pending therefore does not prove that the worker's own signal was ignored.

use QuorumTest;
use QuorumQuery;
use Time::HiRes qw(time usleep);

my $cluster =
  QuorumCluster->new('busy_postmaster', nodes => 2, lease => 2000, conf => 'quorum.heartbeat_interval = 50ms');
my ($standby) = $cluster->followers;
my $postmaster = $cluster->postmaster_pid($standby);
my $observer = $cluster->session($standby);

sub reason { return $observer->ask('SELECT reason FROM quorum.status') // 'no answer' }

# Start a walsender, and keep the postmaster from answering its signal for a moment.
sub start_walsender
{
	my $until = time() + 30;
	my $session = QuorumQuery::begin($standby->host, $standby->port, $until) // die "could not connect: $!";
	my $options = join "\0", user => scalar getpwuid($<), replication => 'true', "\0";

	# The answer to a request for TLS shows that the postmaster has started the process.
	$session->{socket}->syswrite(pack 'NN', 8, 80877103);
	$session->{socket}->sysread(my $refusal, 1) or die "no answer: $!";
	kill 'STOP', $postmaster;
	my (undef, $error, $last) = $session->answer($until, pack('NN', 8 + length $options, 196608) . $options);
	usleep(100_000);
	kill 'CONT', $postmaster;
	die "the walsender has not started: $error" if $last ne 'Z';
	return;
}

# The loop keeps a signal pending about half of the time.  The worker evaluates its check once per lease
# duration.
is_eventually(\&reason, '', 'the standby has no problem');
is($cluster->seen_within(20, sub { start_walsender(); usleep(60_000); reason() }),
	undef, 'signals of new walsenders are not taken for a hang');

kill 'STOP', $postmaster;
like_eventually(\&reason, qr/new sessions hang/, 'a postmaster that does not answer is reported');
kill 'CONT', $postmaster;
is_eventually(\&reason, '', '... until it answers again');

done_testing();
