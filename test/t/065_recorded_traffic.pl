# Test that the traffic between members reveals no rows, names or secrets.
#
# An LD_PRELOAD library records everything that the servers, pg_quorum and their child programs write to TCP
# sockets during a join, streaming, a forwarded session, a cancel request, a failover and a rewind.  The test's
# own sessions use Unix sockets.  A cluster created with --no-encrypt is the control.

use QuorumTest;
use QuorumByCommand qw(:DEFAULT must);
use QuorumPreload;
use QuorumStrict admit =>
  [ 'local all app trust', 'host all app 127.0.0.1/32 trust', 'host all fresh 127.0.0.1/32 scram-sha-256' ];

my $recordings = PostgreSQL::Test::Utils::tempdir();
my $recorder = QuorumPreload::library('recorder', <<'C', qq{-DRECORDING="$recordings/traffic"});
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>
#define NEXT(name) ((__typeof__(&name)) dlsym(RTLD_NEXT, #name))
static void record(int fd, const struct iovec *parts, int count)
{
	struct sockaddr_storage address;
	socklen_t length = sizeof(address);
	int saved = errno, file;

	if (getsockname(fd, (struct sockaddr *) &address, &length) == 0 &&
		(address.ss_family == AF_INET || address.ss_family == AF_INET6) &&
		(file = open(RECORDING, O_WRONLY | O_APPEND | O_CREAT, 0600)) >= 0)
	{
		syscall(SYS_writev, file, parts, count);
		close(file);
	}
	errno = saved;
}
#define RECORD(fd, data, size) record(fd, &(struct iovec) {(void *) data, size}, 1)
ssize_t write(int fd, const void *data, size_t size) { RECORD(fd, data, size); return NEXT(write)(fd, data, size); }
ssize_t send(int fd, const void *data, size_t size, int flags) { RECORD(fd, data, size); return NEXT(send)(fd, data, size, flags); }
ssize_t writev(int fd, const struct iovec *parts, int count) { record(fd, parts, count); return NEXT(writev)(fd, parts, count); }
ssize_t sendmsg(int fd, const struct msghdr *message, int flags)
{
	record(fd, message->msg_iov, message->msg_iovlen);
	return NEXT(sendmsg)(fd, message, flags);
}
C

sub streams { return ask($_[0], q{SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'}) // 0 }

# Open a session that the standby forwards to the leader, and cancel a statement in it.  Returns the leading
# bytes of the cancel request, to search for in the recording.
sub forward_session
{
	my ($standby, $leader) = @_;
	my @psql = (
		'psql', '-XAtq', '-d',
		"host=$sockets port=$port{$standby}[0] user=app dbname=postgres options=-cquorum.connect_to=leader");
	my ($out, $err) = ('', '');

	is(must(@psql, '-c', q{SELECT 'forwarded-row', pg_is_in_recovery()}),
		"forwarded-row|f\n", 'a session is forwarded');
	my $session =
	  IPC::Run::start([ @psql, '-c', 'SELECT pg_sleep(170)' ], '>', \$out, '2>', \$err, IPC::Run::timeout(160));
	my $pid = wait_until('the statement',
		sub { ask($leader, q{SELECT pid FROM pg_stat_activity WHERE wait_event = 'PgSleep'}) });
	$session->signal('INT');
	$session->finish;
	like($err, qr/canceling statement due to user request/, '... and so is its cancel request');
	return pack('NN', 80877102, $pid);
}

# Log in to a standby with a password and a database that it has not replayed yet, so that it must query the leader.
sub log_in_during_replay_lag
{
	my ($standby, $leader, $tls) = @_;
	my $where = sub {
		my ($node, $more) = @_;
		local $ENV{HOME} = $recordings;    # libpq looks for certificates in $HOME
		return join '',
		  (run_it(
			'psql', '-XAtqw',
			'-d', "host=127.0.0.1 port=$port{$node}[0] user=fresh password=right dbname=tenant $tls $more",
			'-c', 'SELECT inet_server_port(), ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()'))[ 1, 2 ];
	};
	my $ssl = $tls ? 't' : 'f';

	ask($leader, "CREATE ROLE fresh LOGIN PASSWORD 'first'") // die;
	wait_until('the role on the standby', sub { ask($standby, q{SELECT to_regrole('fresh')}) });
	ask($standby, 'SELECT pg_wal_replay_pause()');
	ask($leader, $_) // die for 'CREATE DATABASE tenant', "ALTER ROLE fresh SET quorum.connect_to = 'leader'";
	is($where->($standby, 'password=first'),
		"$port{$leader}[0]|$ssl\n", 'a role logs in through a standby that has not replayed its database');
	ask($leader, "ALTER ROLE fresh PASSWORD 'right'") // die;
	like($where->($standby, 'password=wrong'), qr/password authentication failed/,
		'a wrong password is rejected there');
	is($where->($standby, 'options=-cquorum.connect_to=leader'),
		"$port{$leader}[0]|$ssl\n", 'the inquiry also works on the connection that carries the session');
	ask($standby, 'SELECT pg_wal_replay_resume()');
	ok( wait_until(
			'a reader on a standby',
			sub { $where->($leader, 'options=-cquorum.connect_to=standby') =~ /^(?!$port{$leader}[0]\|)\d+\|$ssl$/ }),
		'the leader forwards a reader to a standby');
	return;
}

# Kill the leader while it has unreplicated WAL, restart it after the failover, and check that it is rewound.
sub fail_over_and_rewind
{
	my ($old, @others) = @_;

	QuorumProcesses::suspend(split /\n/, ask($old, 'SELECT pid FROM pg_stat_replication'));
	ask($old, q{SELECT pg_logical_emit_message(false, 'lost', repeat('x', 100000)); SELECT pg_switch_wal()});
	kill_node($old);
	my $new = wait_until(
		'a new leader',
		sub {
			(grep { (ask($_, 'SELECT quorum.is_leader()') // '') eq 't' } @others)[0];
		});
	wait_until('a commit', sub { defined ask($new, q{INSERT INTO t VALUES ('row-after-' || 'failover')}) });
	must('pg_ctl', '-D', directory($old), '-l', directory($old) . '/server.log', '-w', 'start');
	wait_until('the former leader streams', sub { streams($new) == 2 });
	like(log_of($old), qr/pg_rewind took/, 'the former leader is rewound');
	unlike(log_of($old), qr/pg_basebackup/, '... and not cloned');
	return;
}

# Run the scenario on a new cluster, and return the kinds of data that appear in clear text in its traffic.
# Compression is off, because it would hide clear text from the search.
sub revealed_by
{
	my ($nodes, $secret_file, $password_file, @options) = @_;
	my ($first, @others) = @$nodes;
	local $ENV{LD_PRELOAD} = $recorder;

	unlink "$recordings/traffic";
	must('pg_quorum', 'init', '--initdb', place($first), @settings, '--allow=127.0.0.1/32', "--token-file=$token",
		'--set=quorum.stream_compression=off', @options);
	ask($first, q{CREATE ROLE app LOGIN; CREATE TABLE t AS SELECT 'row-before-join'::text});
	must('pg_quorum', 'join', place($_), "--name=member_name_$_", @settings, "\@$token") for @others;
	ask($first, q{INSERT INTO t VALUES ('streamed-' || 'row')});
	my $cancel_request = forward_session($others[0], $first);
	log_in_during_replay_lag($others[0], $first, @options ? '' : 'sslmode=require channel_binding=require');
	fail_over_and_rewind($first, @others);
	kill_node($_) for @$nodes;

	my $traffic = slurp_file("$recordings/traffic");
	my %searched = (
		'base backup' => 'row-before-join',
		'cancel key' => $cancel_request,
		'forwarded session' => 'forwarded-row',
		'member name' => 'member_name_',
		'password' => slurp_file(directory($first) . "/$password_file") =~ /([^:\n]+)$/,
		'rewind' => 'pg_read_binary_file(path',
		'role' => 'quorum_replicator',
		'secret' => slurp_file(directory($first) . "/$secret_file") =~ /([0-9a-f]{64})/,
		'stream' => 'streamed-row',
		'stream after failover' => 'row-after-failover',
		'stream proof' => 'quorum.stream_proof=',
		'verifier inquiry' => 'pg_quorum.login_inquiry=',
		'verifier reply' => 'quorum.login_profile');
	cmp_ok(length $traffic, '>', 20_000_000, 'the recording includes two base backups');
	return [ grep { index($traffic, $searched{$_}) >= 0 } sort keys %searched ];
}

# TLS must work even if libpq cannot read the home directory, as can happen after "su".
mkdir "$recordings/home", 0 or die "mkdir: $!";
local $ENV{HOME} = "$recordings/home";

is_deeply(revealed_by([ 1, 2, 3 ], 'pgsql_tmp.quorum/secret', 'pgsql_tmp.quorum/pgpass'),
	[], 'the traffic of a new cluster reveals nothing');
is_deeply(
	revealed_by([ 4, 5, 6 ], 'pg_quorum.secret', 'pg_quorum.pgpass', '--no-encrypt'),
	[
		'base backup',
		'cancel key',
		'forwarded session',
		'member name',
		'password',
		'rewind',
		'role',
		'secret',
		'stream',
		'stream after failover',
		'stream proof',
		'verifier inquiry',
		'verifier reply'
	],
	'with --no-encrypt it reveals everything');
ok(!-e directory($_) . '/pgsql_tmp.quorum', "... and n$_ has no key directory") for 4, 5;

done_testing();
