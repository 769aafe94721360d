# Test servers that start before their network is up, as after a power failure.  They must wait for the addresses in
# listen_addresses, and the cluster must work as soon as those exist (H258).
#
# PostgreSQL alone would exit if it cannot bind any address, and would never retry the others if it can bind localhost.
# One member uses a host name.  A preloaded library makes bind() and getaddrinfo() fail on demand.

use QuorumTest;
use QuorumPreload;

my $name = join '.', 'pg-0', ('a-name-of-a-pod-may-be-longer-than-that-of-a-table') x 2, 'example';
my $away = PostgreSQL::Test::Utils::tempdir() . '/away';
my $forbidden = "$away.port";
my $network = QuorumPreload::library('network', <<"C");
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <dlfcn.h>
#include <errno.h>
#include <netdb.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>
int bind(int fd, const struct sockaddr *address, socklen_t length)
{
	if (address->sa_family == AF_INET && access("$away", F_OK) == 0 &&
		((const struct sockaddr_in *) address)->sin_addr.s_addr == inet_addr("127.0.0.1"))
	{
		errno = EADDRNOTAVAIL;
		return -1;
	}
	if (address->sa_family == AF_INET && access("$forbidden", F_OK) == 0)
	{
		FILE *file = fopen("$forbidden", "r");
		int port = 0;
		int known = fscanf(file, "%d", &port);
		fclose(file);
		if (known == 1 && ((const struct sockaddr_in *) address)->sin_port == htons(port))
		{
			errno = EACCES;
			return -1;
		}
	}
	return ((int (*)(int, const struct sockaddr *, socklen_t)) dlsym(RTLD_NEXT, "bind"))(fd, address, length);
}
int getaddrinfo(const char *node, const char *service, const struct addrinfo *hints, struct addrinfo **found)
{
	if (node != NULL && strcmp(node, "$name") == 0 && (hints->ai_flags & AI_NUMERICHOST) == 0)
	{
		if (access("$away", F_OK) == 0)
			return EAI_AGAIN;
		node = "127.0.0.1";
	}
	return ((int (*)(const char *, const char *, const struct addrinfo *, struct addrinfo **))
			dlsym(RTLD_NEXT, "getaddrinfo"))(node, service, hints, found);
}
C

my $cluster = QuorumCluster->new('address', nodes => 3);
my ($alone, $other, $named) = $cluster->nodes;
my $waits = qr/LOG: +quorum: waiting for an address: "127\.0\.0\.1" in listen_addresses is not available/;

$cluster->leader->safe_psql('postgres', q{SELECT quorum.settings_set('max_locks_per_transaction', '160')});
$cluster->wait_until(
	'a setting waits for the next start everywhere',
	sub {
		3 == grep {
			$cluster->ask($_,
				q{SELECT count(*) FROM pg_settings WHERE name = 'max_locks_per_transaction' AND pending_restart})
		} $cluster->nodes;
	});
$other->append_conf('postgresql.conf', "listen_addresses = '127.0.0.2, 127.0.0.1'");
$named->append_conf('postgresql.conf', "listen_addresses = '$name'");
$_->stop('fast') for $cluster->followers, $cluster->leader;
append_to_file($away, '');

my %from = map { $_->{quorum_name} => $cluster->log_size($_) } $cluster->nodes;
{
	local $ENV{LD_PRELOAD} = $network;
	$cluster->start_without_waiting($_) for $cluster->nodes;
	ok( $cluster->wait_for_log($alone, $waits, $from{ $alone->{quorum_name} }),
		'a member that can listen nowhere waits, and says for what');
	ok( $cluster->wait_for_log($other, $waits, $from{ $other->{quorum_name} }),
		'... as does one that nobody but its own host could reach');
	ok( $cluster->wait_for_log(
			$named,
			qr/"\Q$name\E" in listen_addresses is not available/,
			$from{ $named->{quorum_name} }),
		'... and one whose name nobody knows yet');
	unlike(
		$cluster->log_since($named, $from{ $named->{quorum_name} }),
		qr{could not create any TCP/IP sockets},
		'... without a failed start before');
	$alone->stop('fast');
	pass('... it can be stopped meanwhile');
	$cluster->start_without_waiting($alone);
}
unlink $away;
$cluster->wait_for_followers;
pass('when the network is there the cluster serves, and everybody follows');
$cluster->wait_for_replay($_) for $cluster->followers;
is_deeply(
	[ map { $cluster->ask($_, 'SHOW max_locks_per_transaction') } $cluster->nodes ],
	[ (160) x 3 ],
	'... with the setting that waited for a start');

# ---- a port that SELinux forbids ----------------------------------------------------------------

($alone) = $cluster->followers;
$alone->stop('fast');
append_to_file($forbidden, $alone->{quorum_port});
my $from = $cluster->log_size($alone);
{
	local $ENV{LD_PRELOAD} = $network;
	$cluster->start_without_waiting($alone);
}
ok( $cluster->wait_for_log(
		$alone, qr/Permission denied\n.*HINT: .*semanage port -a -t postgresql_port_t -p tcp $alone->{quorum_port}\n/,
		$from),
	'who may not open the port is told how to allow it');
unlink $forbidden;
$cluster->wait_for_followers;
pass('... and takes part when it is allowed');

done_testing();
