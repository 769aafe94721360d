# pg_quorum encrypt in clusters that have certificates already: it replaces Debian's snakeoil
# certificate, and keeps a certificate for applications and the user's own PKI.

use QuorumTest;
use QuorumByCommand;
use QuorumRotation qw(succeeds secret_of);

plan skip_all => 'openssl is not installed' if system('command -v openssl >/dev/null') != 0;

my $work = PostgreSQL::Test::Utils::tempdir();
my $cluster_certificate = 'pgsql_tmp.quorum/server.pem';

# A self-signed certificate for 127.0.0.1 is its own root.
for my $name ('ssl-cert-snakeoil', 'own')
{
	my ($rc, $out, $err) =
	  run_it(qw(openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=127.0.0.1),
		'-keyout', "$work/$name.key", '-out', "$work/$name.crt");
	$rc == 0 or die $err;
}

sub streams
{
	return ask($_[0],
		q{SELECT string_agg(ssl::text, ' ') FROM pg_stat_replication JOIN pg_stat_ssl USING (pid) WHERE state = 'streaming'}
	) // '';
}

sub warnings
{
	return ask($_[0],
		q{SELECT string_agg(what, E'\n') FROM quorum.check() WHERE topic = 'encryption' AND severity <> 'ok'});
}

sub certificates
{
	return [ map { ask($_, 'SHOW ssl_cert_file') } 1, 2 ];
}

# Create two members without encryption that use the named certificates, and encrypt them.
sub encrypt_cluster
{
	my ($conninfo, @names) = @_;

	kill_node($_) for 1, 2;
	run_it('rm', '-rf', $token, directory(1), directory(2));
	succeeds('init', '--initdb', '--allow=127.0.0.1/32', '--no-encrypt', place(1), @settings, "--token-file=$token");
	succeeds('join', place(2), @settings, "\@$token");
	for my $node (1, 2)
	{
		my $name = $names[ $node - 1 ];

		append_to_file(
			directory($node) . '/postgresql.auto.conf',
			"ssl = on\nssl_cert_file = '$work/$name.crt'\nssl_key_file = '$work/$name.key'\n"
			  . "quorum.conninfo = 'user=quorum_replicator passfile=pg_quorum.pgpass $conninfo'\n");
		ask($node, 'SELECT pg_reload_conf()');
		wait_until('the certificate', sub { ask($node, 'SHOW ssl') eq 'on' });
	}
	succeeds('encrypt', '-D', directory(1), '--yes', '--wait=60');
	like(secret_of(2), qr/^pgq2-secret:\w+\n\z/, "encrypt succeeds with the certificates @names");
	is_eventually(sub { streams(1) }, 'true', '... and the stream uses TLS');
	succeeds('switchover', '--to=n2', '-D', directory(1));
	ok(wait_until('a stream from n2', sub { streams(2) eq 'true' }), '... also after a switchover');
	return;
}

encrypt_cluster('', 'ssl-cert-snakeoil', 'own');
is_deeply(certificates(), [ $cluster_certificate, "$work/own.crt" ], 'only the snakeoil certificate is replaced');
like(
	warnings(1),
	qr/certificates of other members are not verified/,
	'... and check reports that the other prevents verification');

my $verify = "sslmode=verify-full sslrootcert=$work/own.crt";
encrypt_cluster($verify, 'own', 'own');
is_deeply(certificates(), [ ("$work/own.crt") x 2 ], 'the certificates of an own PKI are kept');
is( ask(1, 'SHOW quorum.conninfo'),
	"user=quorum_replicator passfile=pgsql_tmp.quorum/pgpass $verify",
	'... and so is their verification');
is(warnings(1), '', '... and check has no warning');

done_testing();
