# pg_quorum rotate in an encrypted cluster with a witness and a delayed standby.  The new secret
# travels over the quorum port, and any later leader can continue the rotation.

use QuorumTest;
use QuorumByCommand;
use QuorumRotation;

make_cluster();

sub rotate { return run_it('pg_quorum', 'rotate', '-D', directory(leader()), '--yes', @_) }

sub confirmed
{
	return wait_until('all nodes confirm the step',
		sub { (ask(leader(), 'SELECT quorum.deliver_secret() IS NULL') // '') eq 't' });
}

my ($secret, $password) = (secret_of(1), password_of(1));
without_failed_commit('rotate',
	sub { unlike(succeeds('rotate', '-D', directory(leader()), '--yes'), qr/warning/, 'a witness is no obstacle') });
ok(secret_of(1) ne $secret && password_of(1) ne $password, 'secret and password are new');
all_use_only('after rotate');
is(leaks_of(leader()), '', '... also not in the WAL, a log or any file that a backup copies');

# ---- nodes that are down ---------------------------------------------------------------------

$secret = secret_of(1);
$witness->stop;
run_it('pg_ctl', '-D', directory($delayed), '-w', 'stop');
my ($rc, $out, $err) = rotate('--wait=1');
like(
	"$rc $err",
	qr/^1 .*the rotation is still waiting for: n$delayed, w$/ms,
	'a rotation waits for a member and a witness that are down');
like(secret_of(1), qr/^\Q$secret\E./, '... and the old secret stays in use');
like(
	ask(leader(), 'SELECT value FROM quorum.rotation'),
	qr/^1 key=[0-9a-f]{16} password$/,
	'the WAL only names the new one');

my $size = length log_of($delayed);
run_it('pg_ctl', '-D', directory($delayed), '-l', directory($delayed) . '/server.log', '-w', 'start');
wait_until('the step arrives before the secret',
	sub { log_of($delayed, $size) =~ /has not received the new cluster secret yet/ });

# Make the witness's key directory read-only.  The rotation must then wait, or it would lock the witness out.
my $read_only = "$witness->{directory}.etc";
mkdir($read_only)
  && rename($witness->{secret_file}, "$read_only/key")
  && symlink("$read_only/key", $witness->{secret_file})
  && chmod(0500, $read_only)
  || die $!;
$witness->start;
wait_until('only the witness is missing', sub { (ask(leader(), 'SELECT quorum.deliver_secret()') // '') eq 'w' });
pass('a member that returns gets the secret, and applies the step');
healthy();
is(ask(leader(), 'SELECT quorum.rotate(2)'), undef, 'no step follows while a reachable node lacks the previous one');
like($witness->log_since, qr/could not write the new key to file .*Permission denied/, '... and the witness logs why');
chmod(0700, $read_only) or die $!;

# ---- the leader is killed in each step -------------------------------------------------------

for my $step (1 .. 3)
{
	# The last step restarts the stream.  If that takes long, the only standby cannot lead until it has caught up.
	confirmed() && healthy() if $step == 3;
	kill_and_restart_leader();
	confirmed();
	is(ask(leader(), "SELECT quorum.rotate($step + 1)"), '', "the next leader continues after step $step");
}
isnt(secret_of(1), $secret, 'the secret is new');
all_use_only('after three failovers');
is(leaks_of(leader()), '', '... also not in the WAL, a log or any file that a backup copies');

done_testing();
