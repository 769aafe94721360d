# Test the certificates and keys of an encrypted cluster: the root certificate derived from the secret, keeping
# keys away from backups and the replication role, a server certificate installed for applications, and a
# user-managed PKI.

use QuorumTest;
use Cwd ();
use QuorumByCommand qw(:DEFAULT must);
use QuorumStrict admit => ['local replication all peer'];

plan skip_all => 'openssl is not installed' if system('command -v openssl >/dev/null') != 0;

my $work = PostgreSQL::Test::Utils::tempdir();
my $started_in = Cwd::getcwd();

sub key_file { return directory($_[0]) . "/pgsql_tmp.quorum/$_[1]" }
sub write_private { my ($path, $text) = @_; unlink $path; append_to_file($path, $text); chmod 0600, $path; return }
sub reload { ask($_, 'SELECT pg_reload_conf()') for @_; return }
sub start { return must('pg_ctl', '-D', directory($_[0]), '-l', directory($_[0]) . '/server.log', '-w', 'start') }

sub warnings
{
	return ask($_[0],
		q{SELECT string_agg(what, E'\n') FROM quorum.check() WHERE topic = 'encryption' AND severity <> 'ok'})
	  // 'no answer';
}

sub streams
{
	return ask($_[0],
		q{SELECT count(*) FROM pg_stat_replication JOIN pg_stat_ssl USING (pid) WHERE state = 'streaming' AND ssl})
	  // 0;
}

# Run $sql as the replication role, with node 1's password and root certificate.  Returns stdout and stderr.
sub as_member
{
	my ($node, $sql, $options) = @_;
	return join '',
	  (run_it(
		'psql',
		'-XAtqw',
		'-c',
		$sql,
		'-d',
		"host=127.0.0.1 port=$port{$node}[0] dbname=postgres user=quorum_replicator sslmode=require"
		  . ' channel_binding=require passfile='
		  . key_file(1, 'pgpass')
		  . ' sslrootcert='
		  . key_file(1, 'root.crt') . ' '
		  . ($options // '')))[ 1, 2 ];
}

# Write server.crt and server.key for 127.0.0.1, issued by the test's own authority.
sub certify
{
	my ($directory, $name) = @_;
	my @key = qw(-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes);

	must('openssl', 'req', '-x509', @key, '-keyout', "$work/ca.key", '-out', "$work/root.crt", '-subj', '/CN=authority')
	  if !-e "$work/ca.key";
	my $request =
	  must('openssl', 'req', @key, '-keyout', "$directory/server.key", '-subj', '/CN=' . ($name // '127.0.0.1'));
	must(
		\$request, 'openssl', 'x509', '-req',
		'-CA', "$work/root.crt", '-CAkey', "$work/ca.key",
		'-set_serial', 1 + int rand 1e9, '-out', "$directory/server.crt");
	chmod 0600, "$directory/server.key";
	return;
}

# ---- the root certificate derived from the secret -------------------------------------------

my $secret = 'pgq2-secret:' . unpack 'H*', pack 'C*', 0 .. 31;
write_private("$work/secret", "$secret\n");
must('pg_quorum', 'init', '--initdb', place(1), @settings, '--allow=127.0.0.1/32', "--token-file=$token",
	"--set=quorum.secret_file=$work/secret");
must('pg_quorum', 'join', place($_), @settings, "\@$token") for 2, 3;
is_eventually(sub { streams(1) }, 2, 'with a secret of the user in format 2, all streams use TLS');
is_eventually(sub { warnings(2) }, '', '... and check has no warning');

# The expected public key was computed independently in Python, following RFC 5869 and FIPS 186-5.
like(
	must('openssl', 'x509', '-in', key_file(2, 'root.crt'), '-noout', '-text') =~ s/[\s:]//gr,
	qr/pub043362c7a1f19be6e5c05e8f960e43173cad59c25cc183708cebfa6f091f621428/,
	'the root has the known public key');
like(
	must('openssl', 'x509', '-in', key_file(2, 'server.pem'), '-noout', '-dates'),
	qr/1970 GMT\n.*9999 GMT/,
	'a certificate is valid from 1970 to 9999');
is(scalar keys %{ { map { slurp_file(key_file($_, 'server.pem')) =~ /(-----BEGIN PRIVATE KEY.*)/s, 1 } 1 .. 3 } },
	3, 'each member has its own key');
is(as_member(2, 'SELECT 1'), "1\n", "one member's root verifies another member");

# ---- the replication role ------------------------------------------------------------------

is(as_member(2, q{SELECT length(pg_read_binary_file('global/pg_control'))}, $_),
	"8192\n", "the replication role reads data files $_")
  for '', 'replication=database';
for my $path ('pgsql_tmp.quorum/secret', key_file(2, 'secret'), 'base/../pgsql_tmp.quorum/secret', 'pg_tblspc/1/secret')
{
	like(as_member(2, "SELECT $_"), qr/permission denied for file/, "... but not $_")
	  for "pg_read_binary_file('$path')", "quorum.read_data_file('$path', 0, 99, true)";
}
like(
	as_member(2, q{SELECT pg_read_binary_file('pgsql_tmp.quorum/secret', 0, 99)}),
	qr/permission denied for function/,
	'... nor with another function');

# ---- the place of the key directory --------------------------------------------------------

# Return the files with the secret, except those in a directory with this exact name.
sub copies_of_secret
{
	my ($number, $skipped) = @_;
	my ($secret) = slurp_file(key_file($number, 'secret')) =~ /([0-9a-f]{64})/;
	return (run_it('grep', '-rlF', $secret, "--exclude-dir=$skipped", directory($number)))[1];
}

like(copies_of_secret(3, 'base'), qr{/secret$}, 'a member has the secret');
is(copies_of_secret($_, 'pgsql_tmp'), '', "n$_ has it only in a directory that WAL-G skips") for 2, 3;
ok(-l directory(1) . '/pgsql_tmp.quorum', '... and init creates that directory too');
is(copies_of_secret(3, 'pgsql_tmp.quorum'), '', '... and that the documented option of tar excludes');

my $keys = directory(3) . '/pgsql_tmp.quorum';
my $moved = directory(3) . '/pgsql_tmp/pgsql_tmp.quorum';
for my $case (
	[ 'the directory of release 1.9', sub { rename $moved, $keys } ],
	[ 'a directory copied from another member', sub { system('cp', '-a', $moved, $keys) == 0 } ],
	[ 'an interrupted move', sub { 1 } ],
	[ 'a broken link', sub { symlink 'pgsql_tmp.quorum', $keys } ])
{
	must('pg_ctl', '-D', directory(3), '-w', 'stop');
	(unlink($keys) && $case->[1]->()) or die "$case->[0]: $!\n";
	start(3);
	ok(-l $keys && -s "$keys/pgpass" && copies_of_secret(3, 'pgsql_tmp') eq '', "a start repairs $case->[0]");
}
must('pg_ctl', '-D', directory(3), '-w', 'stop');
(unlink($keys) && rename($moved, $keys) && mkdir($moved) && mkdir("$moved/obstacle")) or die "obstacle: $!\n";
run_it('pg_ctl', '-D', directory(3), '-l', directory(3) . '/server.log', '-w', 'start');
like(log_of(3), qr/FATAL: .*could not move directory/, 'a member does not start if it cannot move its keys');
my $outside = PostgreSQL::Test::Utils::tempdir() . '/keys';
(system('mv', $keys, $outside) == 0 && symlink($outside, $keys)) or die "link: $!\n";
start(3);
wait_until('n3 streams again', sub { (ask(3, 'SELECT status FROM pg_stat_wal_receiver') // '') eq 'streaming' });

# ---- a base backup -------------------------------------------------------------------------

must('pg_basebackup', '-D', directory(4), '-c', 'fast', '-h', $sockets, '-p', $port{1}[0]);
my ($password) = slurp_file(key_file(1, 'pgpass')) =~ /([^:\n]+)$/;
is((run_it('grep', '-rlF', '-e', substr($secret, 12), '-e', $password, '-e', 'PRIVATE KEY', directory(4)))[1],
	'', 'a base backup has no secret, password or private key');
append_to_file(directory(4) . '/postgresql.auto.conf',
	"port = $port{4}[0]\nquorum.address = '127.0.0.1:$port{4}[1]'\nquorum.secret_file = 'none'\n");
start(4);
like(as_member(4, 'SELECT 1'), qr/certificate verify failed/, 'a server that runs on it cannot pose as a member');
kill_node(4);
append_to_file(directory(4) . '/postgresql.auto.conf', "shared_preload_libraries = ''\n");
must('rm', '-r', glob directory(4) . '/pgsql_tmp*');
start(4);
is(ask(4, 'SHOW ssl'), 'off', 'it also starts without the library');
kill_node(4);

# ---- certificates are regenerated when the secret changes -----------------------------------

my $next = 'pgq2-secret:' . 'ab' x 32;
my $before = slurp_file(key_file(3, 'server.pem'));
for my $lines ([ $secret, $next ], [ $next, $secret ], [$next])
{
	write_private($_, join '', map { "$_\n" } @$lines) for "$work/secret", key_file(2, 'secret'), key_file(3, 'secret');
	reload(1 .. 3);
	wait_until(
		'the roots',
		sub {
			!grep { (() = slurp_file(key_file($_, 'root.crt')) =~ /BEGIN/g) != @$lines } 1 .. 3;
		});
	wait_until(
		'a verified connection',
		sub {
			!grep { as_member($_, 'SELECT 1') ne "1\n" } @$lines == 1 ? 1 .. 3 : 3;
		});
}
isnt(slurp_file(key_file(3, 'server.pem')), $before, 'a new secret signs the certificate again');
is( slurp_file(key_file(3, 'server.pem')) =~ s/.*END CERTIFICATE//sr,
	$before =~ s/.*END CERTIFICATE//sr,
	'... and the key stays');
like(
	(run_it('pg_quorum', 'status', "--token=\@$token"))[2],
	qr/certificate verify failed.*Print a new token/s,
	'... and the old token is useless');

my %saved = map { $_ => slurp_file(key_file(3, $_)) } qw(secret pgpass);
must('rm', '-r', glob directory(3) . '/pgsql_tmp*');
like(
	ask(3, q{SELECT string_agg(c::text, ' ') FROM quorum.check() c WHERE severity = 'error'}),
	qr/secret file cannot be read/,
	'check notices that the key directory was deleted');
ok(wait_until('new certificates', sub { -e key_file(3, 'root.crt') && as_member(3, 'SELECT 1') eq "1\n" }),
	'... and the member writes its certificates again');
kill_node(3);
must('rm', '-r', glob directory(3) . '/pgsql_tmp*');
start(3);
ok( wait_until('the reason', sub { (ask(3, 'SELECT reason FROM quorum.status') // '') =~ /secret/ }),
	'a stopped member starts without the directory, and reports the missing secret');
kill_node(3);
write_private(key_file(3, $_), $saved{$_}) for keys %saved;
start(3);
wait_until('n3 streams', sub { streams(leader()) == 2 && as_member(3, 'SELECT 1') eq "1\n" });
pass('... and works again with a copy of secret and password');

# ---- one member gets its own certificate for applications -----------------------------------

my $old = leader();
my ($own, $third) = grep { $_ != $old } 1 .. 3;
certify(directory($own), 'db.example.com');
reload($own);
wait_until(
	'no member verifies',
	sub {
		!grep { -e key_file($_, 'root.crt') } 1 .. 3;
	});
ok( wait_until(
		'the warning',
		sub { log_of($third) =~ /WARNING:  quorum: the certificates of other members are no longer verified/ }),
	"one member's own certificate turns verification off on all");
like(warnings($third), qr/certificates of other members are not verified/, '... which check reports');
like(
	warnings($own),
	qr/every base backup contains the private key "server.key"/,
	'... as well as the key in the data directory');
must('pg_quorum', 'switchover', "--to=n$own", '-D', directory($old));
wait_until('streams from it', sub { streams($own) == 2 });
pass('the others follow that member');
must('pg_quorum', 'token', '-D', directory($own), "--token-file=$token");
is((run_it('pg_quorum', 'uri', "--token=\@$token"))[0], 0, '... and a new token works');
unlink map { directory($own) . "/server.$_" } qw(crt key);
reload($own);
wait_until(
	'all members verify',
	sub {
		!grep { !-e key_file($_, 'root.crt') } 1 .. 3;
	});
is_eventually(sub { warnings($third) }, '', 'verification returns when the certificate is removed');

# ---- the user's own PKI --------------------------------------------------------------------

for my $node (1 .. 3)
{
	certify(directory($node));
	write_private(directory($node) . '/root.crt', slurp_file("$work/root.crt"));
	ask($node,
		q{ALTER SYSTEM SET quorum.conninfo = 'user=quorum_replicator passfile=pg_quorum.pgpass sslmode=verify-full sslrootcert=root.crt'}
	);
}
reload(1 .. 3);
wait_until('verify-full', sub { (run_it('pg_quorum', 'uri', '-D', directory($own)))[1] =~ /&sslmode=verify-full$/ });
must('pg_quorum', 'token', '-D', directory($own), "--token-file=$token");
my @join = ('pg_quorum', 'join', place(5), @settings, "\@$token");
like(
	(run_it(@join))[2],
	qr/"root.crt" does not exist.*current directory/s,
	'join says where the root certificate has to be');

chdir $work or die "chdir: $!";
my ($rc, $out, $err) = run_it(@join);
like(
	"$rc $err",
	qr/^1 .*"n5" stays a learner, because the other members would reject its certificate/s,
	'without a certificate, the new member stays a learner');
ok(!-e directory(5) . '/server.key', "... and has not the leader's key");

# libpq decides whether a certificate is valid for a host.  It accepts a wildcard only for the whole first label.
sub renew { my ($node, $name) = @_; certify(directory($node), $name); return reload($node) }
renew(5, '12*.0.0.1');
like((run_it(@join))[2], qr/"n5" stays a learner/, '... and so it does with a certificate for another host');
renew(5, '*.0.0.1');
like_eventually(
	sub { (run_it(@join))[1] },
	qr/"n5" is now a voter/,
	'with a certificate, the same command makes it a voter');
renew(5, 'another.host');
like_eventually(
	sub { ask($own, 'SELECT reason FROM quorum.status') },
	qr/could not follow the next leader: n5: .*certificate/,
	"the other members test a voter's new certificate");
renew(5);
is_eventually(sub { ask($own, q{SELECT coalesce(reason, '') FROM quorum.status}) }, '', '... and accept a correct one');

# PostgreSQL cannot reload a key with a passphrase.
sub reload_warning
{
	return ask(5, q{SELECT count(*) FROM quorum.check() WHERE severity = 'warning' AND what ~ 'without a restart'});
}

sub encrypt_key
{
	my $key = directory(5) . '/server.key';
	return write_private($key, must(qw(openssl pkey -aes128 -passout pass:example -in), $key));
}
ask(5, q{ALTER SYSTEM SET ssl_passphrase_command = 'echo example'});
reload(5);
is(reload_warning(), 0, 'a renewed key without a passphrase needs no restart');
certify(directory(5));
encrypt_key();
is_eventually(\&reload_warning, 1, '... but one with a passphrase does');
must('pg_ctl', '-D', directory(5), '-w', 'stop');
start(5);
is_eventually(\&reload_warning, 0, '... which ends the warning');

certify($work);
like(
	must('pg_quorum', 'join', place(6), @settings, "\@$token"),
	qr/using "server.key" from the current directory.*is now a voter/s,
	'join takes the files from the current directory');
chdir $started_in or die "chdir: $!";
kill_node($_) for 1 .. 6;

# ---- init on a running server --------------------------------------------------------------

for my $node (1, 2)
{
	must('rm', '-r', directory($node));
	must('initdb', '-N', '-A', 'trust', '-D', directory($node));
	append_to_file(directory($node) . '/postgresql.conf',
		"port = $port{$node}[0]\nunix_socket_directories = '$sockets'\n");
}
rename("$work/server.$_", "$work/ssl-cert-snakeoil.$_") or die "rename: $!" for qw(crt key);
append_to_file(directory(1) . '/postgresql.conf',
	"ssl = on\nssl_cert_file = '$work/ssl-cert-snakeoil.crt'\nssl_key_file = '$work/ssl-cert-snakeoil.key'\n");
write_private(directory(2) . '/pg_quorum.secret', 'f' x 64 . "\n");
start($_) for 1, 2;
like(
	must('pg_quorum', 'init', place(1), '--yes', '--restart', "--token-file=$token"),
	qr/replaces the configured one, such as Debian's snakeoil/,
	"init announces that it replaces Debian's certificate");
is(ask(1, 'SHOW ssl_cert_file') . warnings(1), 'pgsql_tmp.quorum/server.pem', '... and does');
unlike(ask(1, 'SHOW quorum.conninfo'),
	qr/channel_binding/, 'channel binding is not required where pg_hba.conf trusts the members');
like(
	join('', run_it('pg_quorum', 'init', place(2), '--yes', '--restart')),
	qr/^1.*cannot create a cluster with the secret/s,
	'init refuses a secret that can be guessed');
write_private(directory(2) . '/pg_quorum.secret', "5be0c7319f4d82a6e13b70d9c58f246a\n");
like(
	join('', run_it('pg_quorum', 'init', place(2), '--yes', '--restart', "--token-file=$token")),
	qr/^1.*cannot create an encrypted cluster, because .* has the format of release 1\.3/s,
	'init refuses an existing secret of format 1');
is((run_it('pg_quorum', 'init', place(2), '--yes', '--restart', '--no-encrypt', "--token-file=$token"))[0],
	0, '... unless encryption is declined');
kill_node($_) for 1, 2;

# ---- quorum.bootstrap() creates the same cluster as init -------------------------------------

# Two equal servers.  As on Debian, they have the snakeoil certificate, and pg_hba.conf in another directory.
my ($by_init, $by_sql) = (3, 4);
for my $node ($by_init, $by_sql)
{
	must('rm', '-r', directory($node));
	must('initdb', '-N', '--auth-local=peer', '--auth-host=scram-sha-256', '-D', directory($node));
	rename(directory($node) . '/pg_hba.conf', "$work/n$node.hba") or die "rename: $!";
	chmod 0640, "$work/n$node.hba";
	append_to_file(directory($node) . '/postgresql.conf', <<"END");
port = $port{$node}[0]
unix_socket_directories = '$sockets'
hba_file = '$work/n$node.hba'
shared_preload_libraries = 'plpgsql'
max_replication_slots = 2
full_page_writes = off
ssl = on
ssl_cert_file = '$work/ssl-cert-snakeoil.crt'
ssl_key_file = '$work/ssl-cert-snakeoil.key'
END
	start($node);
}
must('pg_quorum', 'init', place($by_init), '--allow=127.0.0.0/8', '--yes', '--restart', "--token-file=$token");

# Return all that psql prints for these statements.
sub told
{
	my (@statements) = @_;
	my @psql = ('psql', '-XAtq', '-h', $sockets, '-p', $port{$by_sql}[0], '-d', 'postgres');
	return join '', (run_it(@psql, map { ('-c', $_) } @statements))[ 1, 2 ];
}

sub call
{
	my (%with) = (name => "n$by_sql", address => "127.0.0.1:$port{$by_sql}[1]", @_);
	return "SELECT quorum.bootstrap('$with{name}', '$with{address}', '127.0.0.0/8')";
}

sub files
{
	my $data = directory($by_sql);
	return join "\n", glob("$data/pgsql_tmp*"), map { slurp_file($_) } "$data/postgresql.auto.conf",
	  "$work/n$by_sql.hba";
}

my $files = files();
my @advice = told('CREATE EXTENSION pg_quorum', call()) =~ /^(ALTER SYSTEM .*)/mg;
like("@advice", qr/'plpgsql', 'pg_quorum'.*max_replication_slots/, 'one error lists all that needs a restart');
is(files(), $files, '... and nothing is changed');
is(told(@advice), '', '... and its statements work');
must('pg_ctl', '-D', directory($by_sql), '-w', 'stop');
start($by_sql);
wait_until('the quorum worker', sub { ask($by_sql, 'SELECT worker_pid FROM quorum.status') });

$files = files();
told('CREATE ROLE clerk', 'GRANT EXECUTE ON FUNCTION quorum.bootstrap(text, text, cidr, interval) TO clerk');
for my $case (
	[ 'a role that is no superuser', qr/must be superuser/, 'SET ROLE clerk', call() ],
	[ 'a transaction block', qr/cannot run inside a transaction block/, 'BEGIN', call() ],
	[ 'an invalid name', qr/node_name is not valid/, call(name => 'No Name') ],
	[ 'a port in use', qr/already in use/, call(address => "127.0.0.1:$port{$by_init}[1]") ],
	[ 'the address of another host', qr/not an address of this host/, call(address => '192.0.2.1:7432') ],
	[ 'a missing network', qr/must not be null/, call() =~ s/'127.0.0.0.8'/NULL/r ],
	[ 'a call without arguments', qr/HINT: .*bootstrap\('alpha'/, 'SELECT quorum.bootstrap()' ])
{
	my ($what, $error, @statements) = @$case;
	like(told(@statements), $error, "bootstrap() refuses $what");
}
told('DROP OWNED BY clerk', 'DROP ROLE clerk');
write_private(directory($by_sql) . '/pg_quorum.secret', "5be0c7319f4d82a6e13b70d9c58f246a\n");
like(told(call()), qr/has the format of release 1\.3/, 'bootstrap() refuses a secret of format 1');
write_private(directory($by_sql) . '/pg_quorum.secret', 'pgq2-secret:' . '0' x 64 . "\n");
like(told(call()), qr/can be guessed: it is not random/, 'bootstrap() refuses a secret that can be guessed');
unlink directory($by_sql) . '/pg_quorum.secret';
chmod 0440, "$work/n$by_sql.hba";
my @lines = told(call()) =~ /^(host.*\n)/mg;
chmod 0640, "$work/n$by_sql.hba";
is( join('', @lines),
	join('', slurp_file("$work/n$by_init.hba") =~ /^(host.*quorum_.*\n)/mg),
	'for a read-only pg_hba.conf, the error gives the lines that init writes');
is(files(), $files, 'no refusal has changed a file');

# The statement fails after the cluster has been created, so the role is rolled back.
my $started = ask($by_sql, 'SELECT pg_postmaster_start_time()');
like(told(call() . ' / 0'), qr/snakeoil.*division by zero/s, 'a call is interrupted');
is(told(call()), "1\n", '... and its repetition completes it');
like(told(call(name => 'other')), qr/already a member/, '... but not with another name');
is(ask($by_sql, 'SELECT pg_postmaster_start_time()'), $started, 'the server was not restarted');
is(ask($by_sql, 'SELECT count(*) FROM pg_settings WHERE pending_restart'), 0, '... and needs no restart');

my %parts = (
	settings => sub {
		ask($_[0],
			q{SELECT string_agg(name || '=' || setting, E'\n' ORDER BY name) FROM pg_settings WHERE source <> 'default'}
		);
	},
	rules => sub { (stat "$work/n$_[0].hba")[2] . slurp_file("$work/n$_[0].hba") },
	roles => sub {
		must('pg_dumpall', '--roles-only', '--no-role-passwords', '-h', $sockets, '-p', $port{ $_[0] }[0]) =~
		  s/^\\.*//mgr;
	},
	grants => sub {
		ask($_[0],
			q{SELECT string_agg(pg_describe_object(classid, objid, 0), E'\n' ORDER BY pg_describe_object(classid, objid, 0))
			  FROM pg_shdepend WHERE refobjid = 'quorum_replicator'::regrole});
	},
	keys => sub {
		join "\n", (map { "$_ " . (stat)[2] } glob key_file($_[0], '*')),
		  map { slurp_file(key_file($_[0], $_)) =~ tr/0-9a-f/x/r } qw(secret pgpass);
	});
for my $part (sort keys %parts)
{
	my ($expected, $found) =
	  map { ($parts{$part}->($_) // die "no $part\n") =~ s/\bn$_\b|\b(?:$port{$_}[0]|$port{$_}[1])\b/X/gr } $by_init,
	  $by_sql;
	is($found, $expected, "the $part are those of init");
}
my @keys = map { slurp_file(key_file($by_sql, $_)) =~ /([0-9a-f]{48,})/ } qw(secret pgpass);
unlike(log_of($by_sql), qr/$keys[0]|$keys[1]|SCRAM-SHA-256\$/, 'the server log has no secret');
like(must('pg_quorum', 'token', '-D', directory($by_sql)), qr/^pgq1\./, 'the command can use the cluster');

# The extension of the last release lacks this function.
ask($by_init, 'ALTER FUNCTION quorum.bootstrap(text, text, cidr, interval) RENAME TO hidden');
like(
	join('', run_it('pg_quorum', 'init', place($by_init), '--yes')),
	qr/^0.*were not renewed, because the extension is outdated/s,
	'init on a member says when it cannot renew the grants');

done_testing();
