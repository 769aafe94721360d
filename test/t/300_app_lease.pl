# Test application locks: a lock has one holder at a time, its tokens increase, and it survives a failover.

use QuorumTest;
use Time::HiRes qw(time);

my $cluster = QuorumCluster->new('leases', nodes => 3, conf => 'max_locks_per_transaction = 500');    # one statement acquires thousands of locks
my $leader = $cluster->leader;
my ($follower) = $cluster->followers;

sub ask { my ($sql) = @_; return $cluster->ask($leader, $sql, timeout => 30) // die $cluster->{last_error} }

# ---- acquiring a lock waits for the quorum, even with asynchronous commit ------------------------

my $lazy = $cluster->session($leader);
$lazy->ask('SET quorum.commit = async; CREATE TABLE clicks (i int)');
my @streams = split /\n/, ask('SELECT pid FROM pg_stat_replication');
QuorumProcesses::suspend(@streams);
ok(defined $lazy->ask('INSERT INTO clicks VALUES (1)'), 'an asynchronous commit waits for nobody');
$lazy->send(q{SELECT quorum.acquire('lazy', ttl => '1 hour')});
ok(!$lazy->finished(0.5), 'a lease of the same session waits for the quorum');
kill 'CONT', @streams;
ok($lazy->finished(10), '... and is there when the quorum has it');

# ---- a lock remains held if the statement that releases it fails ---------------------------------

my $kept = ask(q{SELECT quorum.acquire('kept', ttl => '1 hour')});
my $until = q{SELECT extract(epoch FROM until) FROM quorum.leases WHERE name = 'kept'};
my $before = ask($until);
ok(!defined $cluster->ask($leader, "SELECT quorum.release('kept', $kept), quorum.release('other', NULL)"),
	'a statement that gives a name back fails');
cmp_ok(ask($until), '>', $before - 0.5, '... and its lease lasts as long as before');

# ---- a long-running statement that acquired a lock does not block other callers ------------------

my $slow = $cluster->session($leader);
$slow->send(q{SELECT quorum.acquire('slow', ttl => '2s'), pg_sleep(60)});
$cluster->wait_until('the name is locked',
	sub { ask(q{SELECT count(*) FROM pg_locks WHERE locktype = 'object' AND mode = 'ExclusiveLock'}) > 0 });
my $asked = time();
is(ask(q{SELECT quorum.acquire('slow')}), '', 'who does not want to wait is told at once');
is(ask(q{SELECT quorum.acquire('slow', wait => '1s')}), '', '... and who does, when that is over');
cmp_ok(time() - $asked, '<', 20, '... not when the statement is');
ask(q{SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE query LIKE '%pg_sleep(60)%' AND pid <> pg_backend_pid()}
);
ok($slow->finished(10), 'it is cancelled');
ok(ask(q{SELECT quorum.acquire('slow', ttl => '1 hour', wait => '10s')}) > 0, '... and the name is free');

# ---- acquire one lock less than the maximum ------------------------------------------------------

my $rest = 'generate_series(1, 16383 - (SELECT count(*) FROM quorum.leases)) n';
ok( !defined $cluster->ask(
		$leader,
		"SELECT count(quorum.acquire('failed' || n, ttl => '1 hour')) / 0 FROM $rest",
		timeout => 30),
	'a statement that acquires many names fails');
ok( defined $cluster->ask($leader, "SELECT count(quorum.acquire('many' || n, ttl => '1 hour')) FROM $rest",
		timeout => 30),
	'... and takes no place') or diag($cluster->{last_error});

# ---- one holder at a time ---------------------------------------------------------------------

$cluster->wait_for_replay($follower);    # catch up now, because the next lock expires after 5 s
my $first = ask(q{SELECT quorum.acquire('feed', ttl => '5s', holder => 'a')});
ok($first > 0, 'a name that nobody holds is given');
is(ask(q{SELECT quorum.acquire('feed', holder => 'b')}), '', '... to nobody else');
is(ask("SELECT quorum.renew('feed', $first)"), 't', 'its holder can renew it');
is(ask(q{SELECT name, holder, token FROM quorum.leases WHERE name = 'feed'}), "feed|a|$first",
	'quorum.leases shows it');

$cluster->wait_for_replay($follower);
is($cluster->ask($follower, q{SELECT name, holder, until IS NULL FROM quorum.leases WHERE name = 'feed'}),
	'feed|a|t', '... also on a standby, without its end');
is($cluster->ask($follower, "SELECT quorum.renew('feed', $first)"), undef, 'a standby renews nothing');
like($cluster->{last_error}, qr/not the leader|does not lead/, '... and says so');

# ---- a failover -------------------------------------------------------------------------------

ok(!defined $cluster->ask($leader, q{SELECT quorum.acquire('one more')}), 'there are no more than that');
like($cluster->{last_error}, qr/the maximum of 16384 is reached/, '... it says so');
is(ask(q{SELECT count(*) FROM quorum.check() WHERE topic = 'leases'}), 1, '... and quorum.check() does');

is(ask("SELECT quorum.renew('feed', $first)"), 't', 'renewed right before the leader dies');
$cluster->kill_postmaster($leader);
my $old = $leader;
$leader = $cluster->wait_for_leader(not => $old);
# The new leader must know that the lock is held.  Otherwise this call would fail, because no further lock fits.
is($cluster->ask($leader, q{SELECT quorum.acquire('feed', holder => 'b')}, timeout => 30) // $cluster->{last_error},
	'', 'the next leader knows who holds it');
is(ask("SELECT quorum.renew('feed', $first)"), 't', '... and renews it for its holder');

ok(!defined $cluster->ask($leader, q{SELECT quorum.acquire('one more')}),
	'it counts what its predecessor has given out');

# Keep renewing "feed" in the background, because the following statements can take longer than its TTL of 5 s.
my $renewer = $cluster->session($leader);
my $renewer_pid = $renewer->ask('SELECT pg_backend_pid()');
$renewer->send("SELECT quorum.renew('feed', $first), pg_sleep(0.2) FROM generate_series(1, 1000)");
is(ask(q{SELECT count(*) FROM quorum.lease_tokens WHERE name LIKE 'many%' AND NOT quorum.renew(name, token)}),
	0, '... and each holder can renew');
ask(q{SELECT count(quorum.release(name, token)) FROM quorum.lease_tokens WHERE name LIKE 'many%'});
ask("SELECT pg_terminate_backend($renewer_pid, 20000)");

my $last = time();
is(ask("SELECT quorum.renew('feed', $first)"), 't', 'renewed for the last time');
my $second = ask(q{SELECT quorum.acquire('feed', ttl => '3s', holder => 'b', wait => '1min')});
cmp_ok(time() - $last, '>=', 5, 'who waits gets it when its time is over, not before');
cmp_ok(time() - $last, '<', 12, '... and soon after');
cmp_ok($second, '>', $first, '... with a larger token');
is(ask("SELECT quorum.renew('feed', $first)"), 'f', 'the old holder is told');
is(ask("SELECT quorum.release('feed', $first)"), 'f', '... and gives back nothing');
is(ask("SELECT quorum.release('feed', $second)"), 't', 'the new one gives it back');
ok(ask(q{SELECT quorum.acquire('feed')}) > $second, '... and it is free at once');

# ---- a transaction that stays open after its lock has expired ------------------------------------

ask('CREATE TABLE written (token int8)');
my $session = $cluster->session($leader);
my $third = $session->ask(q{SELECT quorum.acquire('writer', ttl => '2s')});
$session->ask("BEGIN; INSERT INTO written VALUES ($third); SELECT quorum.assert_lease('writer', $third)");
my $fourth = ask(q{SELECT quorum.acquire('writer', ttl => '1min', wait => '1min')});
ok($fourth > $third, 'a successor does not wait for an open transaction');
is($session->ask('COMMIT'), undef, '... which can commit no more');
like($session->error, qr/application lock "writer" with token $third is no longer held/, '... and says why');
$session->ask("BEGIN; INSERT INTO written VALUES ($fourth); SELECT quorum.assert_lease('writer', $fourth); COMMIT");
is(ask('SELECT * FROM written'), $fourth, 'only the holder has written');

# ---- tokens increase regardless of the clock, and pg_dump includes them --------------------------

ask(q{UPDATE quorum.lease_tokens SET token = 8000000000000000000, holder = NULL WHERE name = 'writer'});
is(ask(q{SELECT quorum.acquire('writer')}), '8000000000000000001', 'a token grows whatever the clock says');
ask('CREATE DATABASE copy');
my $connection = $leader->connstr('postgres');
system_or_bail('sh', '-c',
	"pg_dump -d \"$connection\" | psql -qX -v ON_ERROR_STOP=1 -d \"" . $leader->connstr('copy') . '" >/dev/null');
is($leader->safe_psql('copy', q{SELECT token FROM quorum.lease_tokens WHERE name = 'writer'}),
	'8000000000000000001', 'a dump has the tokens');
$leader->safe_psql('copy', 'DROP TABLE clicks, written; CREATE ROLE shop LOGIN; ALTER DATABASE copy OWNER TO shop');
my ($dump, $complaints) =
  PostgreSQL::Test::Utils::run_command([ 'pg_dump', '-d', $leader->connstr('copy') . ' user=shop' ]);
is($complaints, '', 'whoever owns a database can dump it');
like($dump, qr/^writer\t8000000000000000001\t/m, '... with the tokens');

$cluster->start($old);
$cluster->wait_for_followers;
done_testing();
