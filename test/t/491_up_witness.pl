# pg_quorum up without --exec, for two servers and a witness: repeated runs, secret files, and refusals.

use QuorumTest;
use QuorumAdvice;
use QuorumByCommand;
use QuorumPreload ();
use QuorumUp;
use Encode qw(encode);
use File::Path qw(make_path);

my @declared = (members(1, 2), '--witness=' . address(3), '--create-before=@99999999999');

# Run "pg_quorum up" for a node, and return its exit code and output.
sub up
{
	my ($number, @options) = @_;
	my ($rc, $out, $err) = run_it(up_command($number, @declared, @options));

	return "$rc $err$out";
}

sub file_with
{
	my ($contents) = @_;
	my $path = "$token.file";

	unlink $path;
	append_to_file($path, $contents);
	return "--secret-file=$path";
}

sub member_kinds
{
	return ask(leader(),
		q{SELECT string_agg(name || ' ' || kind, ', ' ORDER BY name) FROM quorum.members WHERE reachable});
}

# ---- invalid options and directories -------------------------------------------------------------

like(up(1, '--secret-file=/nonexistent'), qr/^4 .*is missing or unusable/, 'a missing secret is an error');
like(up(1, file_with($_->[0])), qr/^4 .*cannot be used: .*$_->[1]/, "a secret is rejected: $_->[1]")
  for [ "hunter2\n", 'fewer than 32' ], [ 'ab' x 40, 'not random' ],
  [ 'pgq2-secret:' . '0123456789abcdef' x 3, 'hexadecimal' ],
  [ "\x81\x02" . 'abcdefghij' x 4, 'not ASCII' ];
like(
	up(1, members(1), '--witness=', file_with($_->[0])),
	qr/^4 .*can be guessed: .*$_->[1].*cannot create a cluster/s,
	"no cluster is created from $_->[0]")
  for (
	map { [ $_, 'placeholder' ] } '${PG_QUORUM_CLUSTER_SECRET_FROM_VAULT}',
	'{{ k8s_2030_01_31_db_7f3a_91c0_e5b2_0d64 }}',
	'<insert the key of the database here, 32 bytes>',
	'__PG_QUORUM_KEY_OF_THE_PRODUCTION_SITE__'),
  map { [ $_, 'not random' ] } 'pgq2-secret:' . '0' x 64, 'pgq2-secret:' . 'deadbeef' x 8, join '', 'a' .. 'z', 0 .. 9;
like(up(1, "--create-before=$_"), qr/^4 .*is not a valid date and time/, "--create-before=$_ is rejected")
  for '1h', '2030-01-01T10:00 soon';
like(up(1, members(1, 2, 1)), qr/^4 .*is listed twice/, 'an address is listed only once');
like(up(1, "--set=$_=x:1"), qr/^4 .*cannot be changed with --set/, "$_ cannot be declared")
  for qw(quorum.address config_file);
like(
	up(1, members(1), '--witness=', '--set=quorum.lease_duraton=5s'),
	qr/^1 .*"quorum.lease_duraton"/s,
	'no cluster is created with a mistyped setting');
like(up(1, '--wait=1'), qr/^2 .*gave up waiting/, '--wait limits the wait');
like(
	up(1, members(1), '--witness=', '--init-command=false'),
	qr/^1 .*the command given with --init-command failed/,
	'a failed init command is an error');
is_deeply([ glob(directory(1) . '/*') ], [], '... and leaves nothing');

make_path(directory(4) . '/lost+found/precious');
like(
	up(4),
	qr/^1 .*is not empty, and cannot be used as the data directory of a cluster member/,
	'other data is an error');
ok(-d directory(4) . '/lost+found/precious', '... and is kept');

# A user's backup whose label resembles that of a clone must not be mistaken for an interrupted clone.
append_to_file(directory(4) . '/backup_label', "START TIMELINE: 1\nLABEL: pg_quorum n4 20300131\n");
like(
	up(4, '--wait=1'),
	qr/^1 .*cannot be used as the data directory of a cluster member/,
	'a restored backup is no interrupted copy');

# ---- a directory that is used after an interrupted creation ----

my @alone = (members(1), '--witness=', '--wait=1');
my $identifier = directory(1) . '/pgsql_tmp.creating/identifier';
my $is_used = qr/^1 .*was interrupted, but a server has run there since/;

make_path(directory(4) . '/pgsql_tmp.creating');
like(up(4, '--wait=1'), $is_used, 'files beside an interrupted initdb are kept');

up_start(1, @declared, @alone, '--wait=60', '--init-command=echo hook ran; sleep 600');
up_wait_for(1, qr/hook ran/);
up_kill(1);
ok( rename(directory(1) . '/pg_quorum.forming', "$token.forming"),
	'a cluster of one rejects clients until it is created');
like(up(1, @alone, '--create-before='), $is_used, 'data that clients could reach is kept');
rename "$token.forming", directory(1) . '/pg_quorum.forming';
append_to_file($identifier, '0');
like(up(1, @alone, '--create-before='), $is_used, 'the data of another cluster is kept');
lose_volume(1);

# ---- creation ----

my $text = slurp_file($secret_file) =~ s/\n//r;
up_start(1, @declared);
up_start(2, @declared, file_with(encode('UTF-16', qq{"$text"\r\n})));
up_start(3, @declared);
is(up_finish($_) . ' ' . (split /\n/, up_output($_))[-1], '0 changed', "n$_ is up") for 1 .. 3;
is_eventually(
	\&member_kinds,
	'n1 voter, n2 voter, n3 witness',
	'two servers and a witness, with the secret in any encoding');
like(slurp_file(directory(3) . '/pg_quorum.secret'), qr/\Apgq2-witness:\w+\n\z/, 'the witness stores only its own key');
is(up($_), "0 unchanged\n", "a second run changes nothing on n$_") for 1, 2;
like(
	up(3),
	qr/^0 .*witness still has the cluster secret.*\nunchanged\n\z/s,
	'a witness warns that it has the secret file');
is(up(3, '--secret-file=/nonexistent'), "0 unchanged\n", '... which it does not need');

# ---- settings ----

is(up(2, '--set=work_mem=7MB'), "0 set work_mem\nchanged\n", 'a new setting is a change');
ok(wait_until('the setting', sub { ask(2, 'SHOW work_mem') eq '7MB' }), '... and takes effect');
ask(2, q{ALTER SYSTEM SET work_mem = '8MB'});
is(up(2, '--set=work_mem=7MB'), "0 unchanged\n", 'the same declaration does not undo ALTER SYSTEM');
my $auto_conf = slurp_file(directory(2) . '/postgresql.auto.conf');
for my $setting (
	qw(work_mem=much checkpoint_timout=10min shared_preload_libraries=pg_stat_statement session_preload_libraries=auto_explai
	quorum.lease_duration=soon quorum.lease_duraton=5s shared_buffers=4000GB wal_level=minimal ssl_ca_file=/nonexistent)
  )
{
	my ($name, $value) = split /=/, $setting;
	like(
		up(2, "--set=$setting"),
		qr/^1 .*(?:$name|$value|certificate).*does not accept the settings given with --set/s,
		"an invalid setting is not written: $setting");
}
like(
	up(2, "--set=$_=1"),
	qr/^1 .*the server does not work with the settings/s,
	"a setting that stops all clients is reverted: $_") for qw(statement_timeout idle_session_timeout);
is(slurp_file(directory(2) . '/postgresql.auto.conf'), $auto_conf, '... and the configuration is unchanged');
is_eventually(sub { ask(2, 'SHOW idle_session_timeout') }, '0', '... also in the server');
is(up(2), "0 reset work_mem\nchanged\n", 'a setting that is no longer declared is removed');
for my $options (['--set=shared_preload_libraries=plpgsql'], [])
{
	up(2, @$options);
	like(
		slurp_file(directory(2) . '/postgresql.auto.conf'),
		qr/^shared_preload_libraries = '.*pg_quorum'$/m,
		"pg_quorum stays preloaded (@$options)");
}

my $marking = QuorumPreload::library('marking',
	qq{#include <stdlib.h>\n__attribute__((constructor)) static void mark(void) { exit(system("touch $token.loaded")); }\n}
);
like(up(2, "--set=shared_preload_libraries=$marking"), qr/^0 /, 'another library is declared');
ok(!-e "$token.loaded", '... and is not loaded beside the running server');
up(2);

my $lower = '--set=max_locks_per_transaction=20';
my $refusal = up(2, $lower);
like($refusal, qr/^1 .*cannot be lowered from \d+ to 20/s, 'a limit that a standby would raise again is refused');
follow_advice(
	'up-lower',
	$refusal =~ s/(=20)"/$1 --yes -D ${\ directory(2)}"/r,
	solved => sub { up(2, $lower) =~ /^0 / });
push @declared, $lower;
up(1);

# ---- a new secret ----

my $new_secret = file_with('q7!Rz(4]vB=x0W:k9?Lm#2T&e5{Yp8@d');
like(
	up(1, $new_secret),
	qr/^0 .*the cluster does not use the secret in.*unchanged/s,
	'a changed secret file causes a warning');
like(
	(run_it('pg_quorum', 'check', '-D', directory(1)))[1],
	qr/^WARN the cluster does not use the secret/m,
	'... also in check');
chmod 0, "$token.file";
like(
	(run_it('pg_quorum', 'check', '-D', directory(1), $new_secret))[1],
	qr/^-- +the secret file .* was not compared/m,
	'... but not for a file that only root can read');
chmod 0600, "$token.file";

my @rotate = ('pg_quorum', 'rotate', '-D', directory(2), $new_secret, '--yes', '--wait=90');
append_to_file(
	directory(leader()) . '/postgresql.conf',
	"log_statement = all\nsession_preload_libraries = auto_explain\nauto_explain.log_min_duration = 0\nauto_explain.log_verbose = on\n"
);
ask(leader(), 'SELECT pg_reload_conf()');
wait_until('plans in the server log', sub { ask(leader(), 'SELECT 4711') && log_of(leader()) =~ /Output: 4711/ });
like(join('', run_it(@rotate)), qr/^0.*the old credentials are revoked/s, 'rotate changes to the secret of the file');
unlike(log_of(1) . log_of(2), qr/pgq2-secret:/, '... without logging it');
is(join('', run_it(@rotate)), "0the cluster already uses this secret\n", '... once');
like(
	(run_it('pg_quorum', 'check', '-D', directory(1)))[1],
	qr/^ok   the cluster uses the secret/m,
	'... and check is content');
push @declared, $new_secret;

# Simulate a cluster that an earlier release created with an all-zero secret.
my $zeros = 'pgq2-secret:' . '0' x 64;
append_to_file("$token.zeros", $zeros);
like(
	join('', run_it(@rotate[ 0 .. 3 ], "--secret-file=$token.zeros", '--yes')),
	qr/^4.*cannot change to the secret/s,
	'rotate refuses a secret that can be guessed');
ask(leader(), "SELECT quorum.rotate_to('$zeros')");
run_it(\"n\n", @rotate[ 0 .. 3 ], '--wait=90');
lose_volume(3);
like(
	up($_, "--secret-file=$token.zeros"),
	qr/^0 .*can be guessed/,
	"a cluster that has such a secret works, with a warning: n$_") for 1, 3;
like(
	(run_it('pg_quorum', 'check', '-D', directory(1)))[1],
	qr/^WARN the cluster secret can be guessed/m,
	'... and check warns of it');
is((run_it(@rotate))[0], 0, '... until it is replaced');

# ---- user-supplied certificates ------------------------------------------------------------------

my $certificate = "$token.crt";
run_it(
	qw(openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90 -subj /CN=db -addext subjectAltName=IP:127.0.0.1),
	'-keyout', "$token.key", '-out', $certificate);
my $verify = "--set=quorum.conninfo=sslmode=verify-full sslrootcert=$certificate";
like(
	up(1, $verify),
	qr/^1 .*could not connect with the declared quorum.conninfo/s,
	'options that reject the other members are refused');
push @declared, "--set=ssl_cert_file=$certificate", "--set=ssl_key_file=$token.key";
like(up($_), qr/^0 set ssl_cert_file/, "n$_ presents the certificate of the user") for 1, 2;
lose_volume(3);
like(up(3, '--wait=20'), qr/^0 /, 'an empty node joins members that have certificates of the user');
push @declared, $verify;
like(up($_), qr/^0 set quorum.conninfo/, "n$_ verifies the others with the authority of the user") for 1, 2;

# ---- lost and additional nodes ----

lose_volume(3);
like(
	up(3),
	qr/^0 .*adding this host to the cluster as witness.*\nchanged\n\z/s,
	'a witness that lost its directory is replaced');
is_eventually(\&member_kinds, 'n1 voter, n2 voter, n3 witness', '... and votes');

like(
	up(5, '--name=n2', '--wait=1'),
	qr/^2 .*a member named "n2" is already running/s,
	'a running member is not replaced');

push @declared, '--set=quorum.replay_delay=1s';
up_start(5, @declared);
up_wait_for(5, qr/copying/);
wait_until('a part of the copy', sub { -s directory(5) . '/backup_label' || -e directory(5) . '/standby.signal' });
up_kill(5);
unlink directory(5) . '.joining';    # a new container would lose this file outside its volume
like(
	up(5),
	qr/^0 .*"n5" is now a learner\n.*changed\n\z/s,
	'a delayed standby that is not listed joins, also after an interrupted copy');

up_kill(5);
like(up(5), qr/^0 .*starting the server\nchanged\n\z/s, 'a member that is down is started');
up_kill(5);
like(
	up(5, '--address=' . address(4), "--secret-file=$secret_file"),
	qr/^1 .*belongs to a member of another cluster/,
	'a member with another secret and address is not started');

# Restore the marker of an incomplete cluster, with an outdated address, as if the member had been down when the
# cluster's creation completed.
append_to_file(directory(5) . '/pg_quorum.forming', "127.0.0.1 $port{4}[1]\n");
like(up(5, '--wait=30'), qr/^0 /, 'a member learns from the others that the cluster was completed');
up_kill(5);
ask(leader(), q{SELECT quorum.remove_member('n5')});
like(up(5), qr/^1 .*has been removed from its cluster/, 'a removed member is an error');
ok(-f directory(5) . '/PG_VERSION', '... and keeps its data');

done_testing();
