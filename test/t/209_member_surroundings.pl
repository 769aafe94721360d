# Test faults in a member's environment, such as unreachable addresses and missing key files.  Either failover
# and rejoin still work, or "pg_quorum status" must report the fault in advance.
#
# The cluster is created from an existing server with trust authentication and the extension in an application
# database.  An LD_PRELOAD library can make its host name resolve first to an address that drops all packets.

use QuorumTest;
use IO::Socket::INET;
use QuorumByCommand;
use QuorumLostLeader;
use QuorumPreload;

my $files = PostgreSQL::Test::Utils::tempdir();

# The kernel drops further connection requests to a socket whose queue is full.
my $black_hole = IO::Socket::INET->new(LocalAddr => '127.0.0.1', Listen => 1) or die "listen: $!";
my $hole_port = $black_hole->sockport;
my @queued = map { IO::Socket::INET->new(PeerAddr => "127.0.0.1:$hole_port", Blocking => 0) } 1 .. 4;

local $ENV{LD_PRELOAD} = QuorumPreload::library('network', <<"C");
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <dlfcn.h>
#include <errno.h>
#include <netdb.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
int getaddrinfo(const char *node, const char *service, const struct addrinfo *hints, struct addrinfo **found)
{
	__typeof__(getaddrinfo) *real = dlsym(RTLD_NEXT, "getaddrinfo");
	struct addrinfo *last;

	if (node == NULL || strcmp(node, "db.test") != 0 || hints == NULL || (hints->ai_flags & AI_NUMERICHOST))
		return real(node, service, hints, found);
	if ((hints->ai_flags & AI_PASSIVE) || access("$files/dead_address", F_OK) != 0)
		return real("127.0.0.1", service, hints, found);
	if (real("127.0.0.9", service, hints, found) != 0)
		return EAI_FAIL;
	for (last = *found; last->ai_next != NULL; last = last->ai_next)
		;
	return real("127.0.0.1", service, hints, &last->ai_next);
}
int connect(int fd, const struct sockaddr *to, socklen_t length)
{
	int (*real)(int, const struct sockaddr *, socklen_t) = dlsym(RTLD_NEXT, "connect");
	struct sockaddr_in address;
	char text[1024];
	FILE *file;

	if (to->sa_family != AF_INET)
		return real(fd, to, length);
	memcpy(&address, to, sizeof(address));
	snprintf(text, sizeof(text), "closed_%d", ntohs(address.sin_port));
	if (access(text, F_OK) == 0)
	{
		errno = ENETUNREACH;
		return -1;
	}
	if (address.sin_addr.s_addr == inet_addr("127.0.0.9") && (file = fopen("$files/waited", "a")) != NULL)
	{
		fprintf(file, "%s in %s\\n", program_invocation_short_name, getcwd(text, sizeof(text)));
		fclose(file);
		address.sin_addr.s_addr = inet_addr("127.0.0.1");
		address.sin_port = htons($hole_port);
	}
	return real(fd, (struct sockaddr *) &address, sizeof(address));
}
C

sub succeeds
{
	my ($what, @command) = @_;
	my ($rc, $out, $err) = run_it(@command);
	return is($rc, 0, $what) || BAIL_OUT($out . $err);
}

sub by_name
{
	my ($number) = @_;
	return (map({ s/127\.0\.0\.1/db.test/r } place($number)), @settings, '--allow=127.0.0.1/32');
}

sub status
{
	my ($rc, $out, $err) = run_it('pg_quorum', 'status', '-D', directory(leader()));
	return "exit $rc\n$out$err";
}

sub overwrite
{
	my ($path, $text) = @_;
	truncate($path, 0) or die "$path: $!";
	return append_to_file($path, $text);
}

succeeds('initdb', 'initdb', '-D', directory(1), '-k', '-A', 'trust', '--no-sync');
append_to_file(directory(1) . '/postgresql.conf', "port = $port{1}[0]\nunix_socket_directories = '$sockets'\n");
start(1);
ask(1, 'CREATE DATABASE "Shop"');
$database = 'Shop';
succeeds('init', 'pg_quorum', 'init', by_name(1), '-h', $sockets, '-d', $database, "--token-file=$token", '--yes',
	'--restart');
succeeds('n2 joins', 'pg_quorum', 'join', by_name(2), "\@$token");

# ---- an address that drops packets, and trust authentication --------------------------------

append_to_file("$files/dead_address", '');
succeeds('n3 joins although the first address of its source drops packets', 'pg_quorum', 'join', by_name(3),
	"\@$token");
like(slurp_file("$files/waited"), qr/^pg_quorum in/m, 'join has tried that address');
unlike(slurp_file("$files/waited"), qr/^pg_basebackup in/m, 'pg_basebackup has not waited for it');
like(
	slurp_file(directory(3) . '/postgresql.auto.conf'),
	qr/^primary_conninfo = .*connect_timeout=10 keepalives_idle=5/m,
	'the connections of join have a timeout and keepalives');
like(slurp_file(directory(1) . '/pg_quorum/databases'),
	qr/\AShop\npostgres\n/, 'the database that init has opened to the members comes first');

# Older releases list "postgres" first in pg_quorum/databases.  libpq rejects the trust authentication of that
# database, so the rewind must try the next one.
is(lose_leader(), 1, 'the leader is lost');
overwrite(directory(1) . '/pg_quorum/databases', "postgres\nShop\n");
start(1);
streams(1);
like(log_of(1), qr/pg_rewind: Done/, 'it is rewound through the second database');
unlike(
	slurp_file("$files/waited"),
	qr{^(psql|pg_rewind) in .*/n1$}m,
	'no program of the rewind has waited for the dead address');
unlink "$files/dead_address";
like_eventually(\&status, qr/^exit 0/, 'the cluster is healthy');

# ---- standbys that cannot reach each other ------------------------------------------------------------

my $leader = leader();
my $other = 5 - $leader;
my $firewall = directory(1) . "/closed_$port{$other}[1]";
append_to_file($firewall, '');
kill_node(1);
start(1);
like_eventually(
	\&status,
	qr/^exit 1.*n1: .*no connection with n$other on the quorum port/s,
	'status reports a quorum port that one standby cannot reach');
like(
	ask($leader, q{SELECT what FROM quorum.check() WHERE topic = 'failover' AND severity = 'error'}),
	qr/^a failover would not work now/,
	'the leader does not count on that vote');
unlink $firewall;
like_eventually(\&status, qr/^exit 0/, 'the cluster is healthy when the port is open again');

# ---- files that change while the member runs ----------------------------------------------------------

my $keys = directory($other) . '/pgsql_tmp.quorum';
my $secret = slurp_file("$keys/secret");
overwrite("$keys/secret", $secret =~ s/[0-9a-f]{8}$/0a1b2c30/mr);
like_eventually(
	\&status,
	qr/^exit 1.*n$other: .*secret.* differs from the one in use/s,
	'status reports an overwritten secret without a reload');
overwrite("$keys/secret", $secret);
like_eventually(\&status, qr/^exit 0/, 'the cluster is healthy when the secret is back');

for my $case ([ 'secret', qr/secret/ ], [ 'pgpass', qr/no password supplied/ ])
{
	my ($name, $cause) = @$case;

	rename("$keys/$name", "$files/$name") or die "$name: $!";
	like_eventually(\&status, qr/^exit 1.*n$other: .*$cause/s, "status reports that $name has vanished");
	rename("$files/$name", "$keys/$name") or die "$name: $!";
	like_eventually(\&status, qr/^exit 0/, "the cluster is healthy when $name is back");
}
unlink "$keys/root.crt", "$keys/server.pem";
like_eventually(
	sub {
		join ' ', grep { -s "$keys/$_" } qw(root.crt server.pem);
	},
	qr/^root.crt server.pem$/,
	'the certificates of the cluster are written again');

done_testing();
