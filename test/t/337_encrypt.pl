# Test that "pg_quorum encrypt" migrates a running cluster from the unencrypted files and protocol of release 1.3.  The
# cluster has a witness and a delayed standby, and its leader is killed in each step.

use QuorumTest;
use QuorumByCommand;
use QuorumRotation;

make_cluster('--no-encrypt');
my ($old_password) = slurp_file(directory(1) . '/pg_quorum.pgpass') =~ /([^:\n]+)$/;

sub encrypt { return run_it('pg_quorum', 'encrypt', '-D', directory(leader()), '--yes') }

sub confirmed
{
	return wait_until('all nodes confirm the step',
		sub { (ask(leader(), 'SELECT quorum.deliver_secret() IS NULL') // '') eq 't' });
}

sub streams
{
	return ask(leader(),
		q{SELECT string_agg(ssl::text, ' ') FROM pg_stat_replication JOIN pg_stat_ssl USING (pid) WHERE state <> 'startup'}
	);
}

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

# Put a member in the state that follows a reverted test of step 2, until the next reload: its processes have the new
# quorum.conninfo, but its files have the old one.
sub imitate_reverted_trial
{
	my ($number) = @_;
	my $tried =
	  'user=quorum_replicator passfile=pgsql_tmp.quorum/pgpass sslmode=require gssencmode=disable sslrootcert=pgsql_tmp.quorum/root.crt channel_binding=require';
	my $old = ask($number, 'SHOW quorum.conninfo');

	ask($number, $_) // die $_ for "ALTER SYSTEM SET quorum.conninfo = '$tried'", 'SELECT pg_reload_conf()';
	wait_until('the tried value', sub { ask($number, 'SHOW quorum.conninfo') eq $tried });
	ask($number, "ALTER SYSTEM SET quorum.conninfo = '$old'") // die;
	return;
}

is( streams() . ' ' . reads_any_file(),
	'false false t',
	'streams are in clear text, and the role of the members can read any file');

$witness->stop;
wait_until('the witness is missed', sub { ask(1, q{SELECT reachable FROM quorum.members WHERE name = 'w'}) eq 'f' });
like((encrypt())[2], qr/member "w" is unreachable/, 'encrypt refuses while a node is down');
is(ask(1, 'SELECT quorum.encrypt()'), undef, '... and so does the SQL function');
$witness->start;
healthy();

# ---- step 1, and a member that refuses TLS ---------------------------------------------------

my $rules = slurp_file(directory(2) . '/pg_hba.conf');
set_access(2, "hostssl replication +quorum_replicator all reject\n$rules");
without_failed_commit(
	'step 1',
	sub {
		like(
			(encrypt())[2],
			qr/member "n2" does not accept TLS connections from other members/,
			'TLS is tested before it is required');
	});
set_access(2, $rules =~ s/^host(?=\s+postgres\s)/hostnossl/mgr);
like(
	(encrypt())[2],
	qr/member "n2" does not accept TLS connections from other members/,
	'... also for ordinary sessions');
unlike(ask(1, 'SHOW quorum.conninfo'), qr/sslmode/, '... and is not required yet');
is(reads_any_file(), 'f', 'the role has lost its right to read any file');
set_access(2, $rules);

# ---- the leader is killed in each step -------------------------------------------------------

for my $step (2, 3)
{
	kill_and_restart_leader();
	without_failed_commit(
		"step $step",
		sub {
			confirmed();
			imitate_reverted_trial($delayed) if $step == 2;
			is(ask(leader(), "SELECT quorum.rotate($step)"), '', "the next leader takes step $step");
			confirmed();
			like(slurp_file(directory($delayed) . '/postgresql.auto.conf'),
				qr/sslmode=require/, '... which a member writes even just after its trial')
			  if $step == 2;
		});
}
healthy();    # the last step has restarted the stream
kill_and_restart_leader();
my ($rc, $out, $err) = encrypt();
like("$rc $out", qr/^0 .*The cluster is encrypted/s, 'the command completes the migration') or diag($err);

all_use_only('after encrypt');
is(leaks_of(leader()), '', '... also not in the WAL, a log or any file that a backup copies');
is_deeply(
	[ grep { -e } map { (directory($_) . '/pg_quorum.secret', directory($_) . '/pg_quorum.pgpass') } 1, 2, $delayed ],
	[], 'the old files are gone');
like(
	ask($_, 'SHOW quorum.conninfo'),
	qr{passfile=pgsql_tmp.quorum/pgpass sslmode=require .*sslrootcert=.* channel_binding=require},
	"n$_ requires TLS and verifies the other members") for 1, 2, $delayed;
is(ask(leader(), q{SELECT string_agg(DISTINCT severity, ' ') FROM quorum.check() WHERE topic = 'encryption'}),
	'ok', 'check finds no clear text');

my $standby = 3 - leader();
my $access_errors = q{SELECT count(*) FROM quorum.check() WHERE topic = 'ways' AND severity = 'error'};
$rules = slurp_file(directory($standby) . '/pg_hba.conf');
is_eventually(sub { ask(leader(), $access_errors) }, 0, 'check accepts the access rules');
set_access($standby, $rules =~ s/^host(?=\s+replication\s)/hostnossl/mgr);
is_eventually(sub { ask(leader(), $access_errors) }, 1, '... but not hostnossl, now that TLS is required');
set_access($standby, $rules);

my $secret = secret_of(1);
like((encrypt())[1], qr/already encrypted/, 'another run finds nothing to do');
is(secret_of(1), $secret, '... and changes nothing');

# The catalogs of the delayed standby still have the old password, and the right to read any file.
for my $when ('after encrypt', 'during the next rotation')
{
	local $ENV{PGPASSWORD} = $old_password;
	like(
		(run_it(
			'psql', '-XAtqw', '-c', 'SELECT 1', '-d',
			"host=127.0.0.1 port=$port{$delayed}[0] user=quorum_replicator dbname=postgres"))[2],
		qr/use a different password for role/,
		"the delayed standby rejects the old password $when");
	next if $when ne 'after encrypt';
	ask(leader(), 'SELECT quorum.rotate(1)') // die;
	confirmed();
}

# ---- without an interruption -----------------------------------------------------------------

$witness->kill_all;
kill_node($_) for 1, 2, $delayed;
run_it('rm', '-rf', $token, map { directory($_) } 1, 2, $delayed, 5);
make_cluster('--no-encrypt');
without_failed_commit('the whole command', sub { succeeds('encrypt', '-D', directory(2), '--yes') });
is_eventually(\&streams, 'true true', '... and the streams have been restarted with TLS');
all_use_only('after one run');

# ---- a standby that no longer requires TLS ---------------------------------------------------

my $weakened = leader() == 1 ? 2 : 1;

sub append_to_conninfo
{
	my ($options) = @_;
	my $value = ask($weakened, 'SHOW quorum.conninfo') . " $options";

	ask($weakened, $_) // die $_ for "ALTER SYSTEM SET quorum.conninfo = '$value'", 'SELECT pg_reload_conf()';
	return wait_until('the new value', sub { ask($weakened, 'SHOW quorum.conninfo') eq $value });
}

append_to_conninfo('sslmode=prefer');
my ($rc, undef, $err) = encrypt();
like(
	"$rc $err",
	qr/^1 .*quorum\.conninfo of member "n$weakened" does not require TLS/,
	'encrypt fails if a standby permits clear text');
my ($advised) = $err =~ /append "(.*?)"/;
like(
	ask($weakened, q{SELECT hint FROM quorum.check() WHERE topic = 'encryption'}),
	qr/append "\Q$advised\E"/,
	'... with the same advice as the check');
append_to_conninfo($advised);
like((encrypt())[1], qr/already encrypted/, '... which solves the problem');

done_testing();
