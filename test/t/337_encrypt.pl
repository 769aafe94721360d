# pg_quorum encrypt moves a cluster with the files and protocol of release 1.3 to encryption while it
# serves.  The cluster has a witness and a delayed standby, and its leader is killed in each step.

use QuorumTest;
use QuorumByCommand;
use QuorumRotation;

make_cluster('--no-encrypt');

sub encrypt { return run_it('pg_quorum', 'encrypt', '-D', directory(leader()), '--yes') }
sub confirmed { return wait_until('all nodes confirm the step', sub { (ask(leader(), 'SELECT quorum.deliver_secret() IS NULL') // '') eq 't' }) }
sub streams { return ask(leader(), q{SELECT string_agg(ssl::text, ' ') FROM pg_stat_replication JOIN pg_stat_ssl USING (pid)}) }

sub reads_any_file
{
	return ask(leader(), q{SELECT has_function_privilege('quorum_replicator', 'pg_read_binary_file(text)', 'execute')});
}

sub set_access
{
	my ($number, $text) = @_;
	my $path = directory($number) . '/pg_hba.conf';
	unlink $path;
	append_to_file($path, $text);
	return ask($number, 'SELECT pg_reload_conf()');
}

is(streams() . ' ' . reads_any_file(), 'false false t', 'streams are in clear text, and the role of the members can read any file');

$witness->stop;
wait_until('the witness is missed', sub { ask(1, q{SELECT reachable FROM quorum.members WHERE name = 'w'}) eq 'f' });
like((encrypt())[2], qr/node "w" is unreachable/, 'encrypt refuses while a node is down');
is(ask(1, 'SELECT quorum.encrypt()'), undef, '... and so does the SQL function');
$witness->start;
healthy();

# ---- step 1, and a member that refuses TLS ---------------------------------------------------

my $rules = slurp_file(directory(2) . '/pg_hba.conf');
set_access(2, "hostssl all all all reject\n$rules");
without_failed_commit('step 1', sub {
	like((encrypt())[2], qr/member "n2" does not accept connections of other members with TLS/, 'TLS is tested before it is required');
});
unlike(ask(1, 'SHOW quorum.conninfo'), qr/sslmode/, '... and is not required yet');
is(reads_any_file(), 'f', 'the role has lost its right to read any file');
set_access(2, $rules);

# ---- the leader is killed in each step -------------------------------------------------------

for my $step (2, 3)
{
	kill_and_restart_leader();
	without_failed_commit("step $step", sub {
		confirmed();
		is(ask(leader(), "SELECT quorum.rotate($step)"), '', "the next leader takes step $step");
		confirmed();
	});
}
kill_and_restart_leader();
my ($rc, $out, $err) = encrypt();
like("$rc $out", qr/^0 .*The cluster is encrypted/s, 'the command completes the migration') or diag($err);
like($err, qr/delayed standby "n$delayed" accepts the old password until its delay has passed/, '... and warns about the delayed standby');

all_use_only('after encrypt');
is(leaks_of(leader()), '', '... also not in the WAL, a log or any file that a backup copies');
is_deeply([ grep { -e } map { (directory($_) . '/pg_quorum.secret', directory($_) . '/pg_quorum.pgpass') } 1, 2, $delayed ], [],
	'the old files are gone');
like(ask($_, 'SHOW quorum.conninfo'), qr{passfile=pgsql_tmp.quorum/pgpass sslmode=require .*sslrootcert=.* channel_binding=require},
	"n$_ requires TLS and verifies the other members") for 1, 2, $delayed;
is(ask(leader(), q{SELECT string_agg(DISTINCT severity, ' ') FROM quorum.check() WHERE topic = 'encryption'}), 'ok', 'check finds no clear text');

my $secret = secret_of(1);
like((encrypt())[1], qr/already encrypted/, 'another run finds nothing to do');
is(secret_of(1), $secret, '... and changes nothing');

# ---- without an interruption -----------------------------------------------------------------

$witness->kill_all;
kill_node($_) for 1, 2, $delayed;
run_it('rm', '-rf', $token, map { directory($_) } 1, 2, $delayed, 5);
make_cluster('--no-encrypt');
without_failed_commit('the whole command', sub { succeeds('encrypt', '-D', directory(2), '--yes') });
is(streams(), 'true true', '... and the streams have been restarted with TLS');
all_use_only('after one run');

done_testing();
