# Test the promise of quorum.health() (Q12): while it returns "healthy", commits resume within 30 seconds of the loss of
# a voter.  Each fault must degrade the cluster, and a voter is killed as soon as the cluster is healthy again.  Also
# test how the causes of a lag are shown, and that readers avoid a standby that is far behind.

use QuorumTest;
use JSON::PP;
use QuorumHttp;
use QuorumPreload;
use QuorumQuery;
use QuorumStrict admit => ['host postgres reader 127.0.0.1/32 trust'];
use Time::HiRes qw(time);

# Each of the files slow_link, slow_disk and slow_replay limits that stage to about 1 MB per second.
local $ENV{LD_PRELOAD} = QuorumPreload::library('slow_standby', <<'C');
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <time.h>
#include <unistd.h>
extern char InRecovery __attribute__((weak));
extern int MyProcPid __attribute__((weak));
#define NEXT(name, ...) static ssize_t (*next)(__VA_ARGS__); if (!next) next = dlsym(RTLD_NEXT, name)
static int throttle(const char *file, ssize_t bytes)
{
	struct timespec left = {bytes / 1000000, bytes % 1000000 * 1000};
	if (bytes < 4000 || !&MyProcPid || access(file, F_OK) != 0)
		return 0;
	while (nanosleep(&left, &left) != 0);
	return 1;
}
/* As on a slow link, the socket is empty after each piece. */
ssize_t recv(int fd, void *buffer, size_t count, int flags)
{
	static int is_empty;
	NEXT("recv", int, void *, size_t, int);
	if (is_empty)
		return is_empty = 0, errno = EAGAIN, -1;
	ssize_t result = next(fd, buffer, count, flags);
	is_empty = throttle("slow_link", result);
	return result;
}
ssize_t pwrite(int fd, const void *buffer, size_t count, off_t offset)
{
	NEXT("pwrite", int, const void *, size_t, off_t);
	throttle("slow_disk", count);
	return next(fd, buffer, count, offset);
}
ssize_t pread(int fd, void *buffer, size_t count, off_t offset)
{
	NEXT("pread", int, void *, size_t, off_t);
	if (&InRecovery && InRecovery)
		throttle("slow_replay", count);
	return next(fd, buffer, count, offset);
}
C
my $cluster = QuorumCluster->new(
	'promise',
	nodes => 3,
	lease => 3000,
	conf =>
	  "recovery_prefetch = off\nmax_standby_streaming_delay = 10min\nwal_init_zero = off\nquorum.allow_drills = on");
my ($leader, $standby, $other);

$cluster->on_leader('CREATE TABLE t (n int); CREATE ROLE reader LOGIN');
$cluster->on_leader(q{ALTER ROLE reader SET quorum.connect_to = 'standby'});
http_open($cluster, $_) for $cluster->nodes;

sub health { my ($node) = @_; return $cluster->on($node // $leader, 'SELECT quorum.health()') }

sub output_of
{
	my (@words) = @_;
	return (run_command([ 'pg_quorum', @words, '-d', $leader->connstr('postgres') ]))[0];
}

sub column_of
{
	my ($node, $column, $asked) = @_;
	return $cluster->on($asked // $leader, "SELECT $column FROM quorum.members WHERE name = '$node->{quorum_name}'");
}

sub begin_with
{
	my ($file, $count) = @_;

	unlink glob $_->data_dir . '/slow_*' for $cluster->nodes;
	$cluster->wait_for_health;
	$leader = $cluster->leader;
	($standby, $other) = $cluster->followers;
	$cluster->wait_for_replay($_) for $standby, $other;
	append_to_file($_->data_dir . "/$file", '') for ($standby, $other)[ 0 .. $count - 1 ];
	return;
}

sub write_wal
{
	my ($megabytes) = @_;
	return $leader->safe_psql('postgres',
		"SELECT count(pg_logical_emit_message(true, 'x', repeat('x', 4000))) FROM generate_series(1, $megabytes * 250)"
	);
}

sub degrades
{
	my ($what, $problem, $cause) = @_;

	$cluster->wait_until("$what: degraded", sub { health() eq 'degraded' }, 90);
	like_eventually(
		sub { $cluster->on($leader, q{SELECT severity, topic, what, hint FROM quorum.check() WHERE what ~ 'because'}) },
		qr/^warning\|failover\|n\d: $problem.*\|\w/,
		"$what: quorum.check() has the cause and advice");
	like_eventually(sub { output_of('status') }, qr/^ degraded.*\($cause.*^ ! n\d: $problem/ms,
		'... and so has status');
	is_eventually(
		sub { health($other) . ' ' . column_of($standby, 'lag_cause', $other) },
		"degraded $cause",
		'... and a standby agrees');
	return;
}

# The limit allows for the election, and for a busy machine.
sub survives_loss_when_healthy
{
	my ($what, $victim) = @_;

	$cluster->wait_until("$what: healthy", sub { health() eq 'healthy' }, 180);
	my $lag = column_of($standby, 'lag_bytes');
	my $killed_at = time();
	$cluster->kill_all($victim);
	my $commits = sub {
		grep { $_ != $victim && defined $cluster->ask($_, 'INSERT INTO t VALUES (1)') } $cluster->nodes;
	};
	ok($cluster->seen_within(35, $commits), "$what: commits resume in time after the loss of a voter");
	note(sprintf '%s: %d bytes behind, commits resumed after %.1f s', $what, $lag, time() - $killed_at);
	unlink glob $_->data_dir . '/slow_*' for $cluster->nodes;
	$cluster->start($victim);
	return;
}

sub place_of_reader
{
	my ($node) = @_;
	local $ENV{PGUSER} = 'reader';
	my ($name, $error) = QuorumQuery::ask($node->host, $node->port, 'postgres', 'SHOW quorum.node_name', 60);
	return $name // $error;
}

# ---- one standby receives slowly ----

my $must_receive = qr/the loss of a voter would stop commits for about \d+ s, because n\d must first receive \d+ MB/;

begin_with('slow_link', 1);
write_wal(70);
degrades('slow link', $must_receive, 'receiving');
is_eventually(sub { column_of($standby, q{catch_up_time > '10 s'}) }, 't', 'the catch-up time is known');
like(
	(http_get($leader, '/metrics'))[1],
	qr/^pg_quorum_member_catch_up_seconds\{member="$standby->{quorum_name}"\} [1-9]/m,
	'... also as a metric');
like((http_get($leader, '/status'))[1], qr/>receiving, [^<]+ left</, '... on the page');
my ($row) = grep { $_->{name} eq $standby->{quorum_name} } @{ decode_json(output_of('status', '--json'))->{members} };
ok($row->{lag_cause} eq 'receiving' && $row->{catch_up_seconds} > 0, '... and in JSON');
like($cluster->on_leader(q{SELECT quorum.drill('kill')}), qr/cannot run the drill: $must_receive/,
	'a drill is refused');
$cluster->wait_until('far behind', sub { column_of($standby, q{lag_interval > '32 s'}, $standby) eq 't' });
is(place_of_reader($_), $other->{quorum_name}, "a reader on $_->{quorum_name} gets the current standby")
  for $cluster->nodes;
{
	my $rules = $other->data_dir . '/pg_hba.conf';
	my $before = slurp_file($rules);
	my $set_rules = sub { unlink $rules; append_to_file($rules, $_[0]); $other->reload };

	$set_rules->("local all reader reject\nhost all reader all reject\n$before");
	is_eventually(
		sub { place_of_reader($standby) },
		$standby->{quorum_name},
		'a reader stays if the current standby rejects it');
	$set_rules->($before);
}
is(http_status($standby, '/replica'), 200, 'the HTTP check accepts a standby that is far behind');
survives_loss_when_healthy('slow link', $leader);

begin_with('slow_disk', 1);
write_wal(70);
degrades('slow disk', $must_receive, 'receiving');
$cluster->wait_until('slow disk: healthy', sub { health() eq 'healthy' }, 180);
unlike(slurp_file($leader->logfile), qr/replication timeout/, 'slow disk: the standby keeps its stream');
survives_loss_when_healthy('slow disk', $other);

# ---- both standbys have to replay ----

begin_with('slow_replay', 2);
write_wal(60);
degrades('slow replay', qr/a failover would take about \d+ s/, 'replaying');
$cluster->wait_until('far behind', sub { column_of($other, q{lag_interval > '32 s'}, $standby) eq 't' });
is(place_of_reader($standby), $standby->{quorum_name}, 'a reader stays if all standbys are far behind');
survives_loss_when_healthy('slow replay', $leader);

my @sessions;

sub continue_replay
{
	$cluster->ask($_, 'SELECT pg_wal_replay_resume() WHERE pg_is_in_recovery()') for $standby, $other;
	@sessions = ();
	return;
}

my %stop_replay = (
	paused => sub { $_->safe_psql('postgres', 'SELECT pg_wal_replay_pause()') for $standby, $other },
	blocked => sub {
		@sessions = map { $cluster->session($_) } $standby, $other;
		$_->ask('BEGIN; SELECT count(*) FROM t') for @sessions;
		$leader->safe_psql('postgres', 'BEGIN; LOCK t; COMMIT');
	});
for my $cause (qw(paused blocked))
{
	begin_with('slow_replay', 2);
	$stop_replay{$cause}->();
	write_wal(10);
	is($cluster->seen_within(35, sub { health() ne 'healthy' }), undef, "$cause replay: a small backlog is harmless");
	survives_loss_when_healthy("$cause replay", $leader);
	continue_replay();

	begin_with('slow_replay', 2);
	$stop_replay{$cause}->();
	write_wal(60);
	degrades("$cause replay", qr/a failover could take a long time, .* its replay is $cause/, $cause);
	continue_replay();
}

done_testing();
