# Test quorum.stream_compression on a slow link: join, clone, catch-up and new WAL, the advice of check, a damaged frame,
# and that a member of the last release and pg_receivewal receive the same WAL.

use QuorumTest;
use QuorumSites;
use QuorumAdvice;
use QuorumByCommand qw(:DEFAULT must wait_for_answer);
use QuorumPreload;
use QuorumUpgrade qw(installation last_release $old_path);
use File::Compare qw(compare);

plan skip_all => 'PostgreSQL was built without zstd' if !check_pg_config('#define USE_ZSTD 1');

my ($released) = last_release();
my $old_root = installation('released', "$released/pg_quorum.so");
my $sites = QuorumSites->new;
my $mb = 1024 * 1024;

# A server with this library damages the next compressed message once the file "damage" is in its data directory.
my $damage = QuorumPreload::library('damage', <<'C');
#define _GNU_SOURCE
#include <dlfcn.h>
#include <unistd.h>
size_t ZSTD_decompress(void *to, size_t capacity, char *from, size_t size)
{
	if (unlink("damage") == 0)
		from[size - 1] ^= 1;
	return ((size_t (*)(void *, size_t, char *, size_t)) dlsym(RTLD_NEXT, "ZSTD_decompress"))(to, capacity, from, size);
}
C

sub create_member
{
	my ($number, $site, @words) = @_;
	my @place = map { s/127\.0\.0\.1/$sites->address($site)/er } place($number);

	return must($sites->inside($site), 'pg_quorum', @words, @place, @settings);
}

sub stop { my ($number) = @_; return must('pg_ctl', 'stop', '-D', directory($number)) }

sub start_in
{
	my ($site, $number, @pg_ctl) = @_;

	must(
		$sites->inside($site),
		@pg_ctl ? @pg_ctl : 'pg_ctl',
		'start', '-D', directory($number), '-l', directory($number) . '/server.log');
	return wait_for_answer("n$number streams", 1, "SELECT counted FROM quorum.replication WHERE node = 'n$number'",
		't');
}

sub insert
{
	my ($megabytes) = @_;
	return ask(1, "INSERT INTO t SELECT repeat(md5(random()::text), 30) FROM generate_series(1, $megabytes * 1024)")
	  // die "the insert has failed\n";
}

sub await_replay
{
	my (@numbers) = @_;
	my $lsn = ask(1, 'SELECT pg_current_wal_flush_lsn()');

	wait_for_answer("n$_ replays", $_, "SELECT pg_last_wal_replay_lsn() >= '$lsn'", 't') for @numbers;
	return;
}

sub ratio
{
	my ($number) = @_;

	await_replay($number);
	return ask(1, "SELECT compression_ratio FROM quorum.replication WHERE node = 'n$number'");
}

# Return the megabytes that a site, by default the west, receives while $action runs.
sub traffic
{
	my ($action, $site) = @_;
	my $before = $sites->received($site //= 'west');

	$action->();
	return ($sites->received($site) - $before) / $mb;
}

sub await_mode
{
	my ($value) = @_;

	wait_for_answer("the setting on n$_", $_, 'SHOW quorum.stream_compression', $value) for 1, 2;
	return 1;
}

sub set_mode
{
	my ($value) = @_;

	must($sites->inside('east'),
		'pg_quorum', 'settings', '--yes', '-D', directory(1), "quorum.stream_compression=$value");
	return await_mode($value);
}

sub clone { must($sites->inside('west'), 'pg_quorum', 'rejoin', '--clone', '-D', directory(3)); return await_replay(3) }

sub advice { return ask(1, q{SELECT hint FROM quorum.check() WHERE what LIKE '%bandwidth of the link%'}) }

# Let n3 miss so many megabytes, and return the ratio of its new stream.
sub catch_up
{
	my ($megabytes) = @_;

	stop(3);
	insert($megabytes);
	await_replay(2);
	start_in('west', 3);
	return ratio(3);
}

# ---- copies ----

create_member(1, 'east', 'init', '--initdb', '--wal-segsize=1', '--allow=10.97.0.0/16', '--set=wal_keep_size=200MB',
	"--token-file=$token");
ask(1, 'CREATE TABLE t (filler text)');
insert(2);
my $data_mb = ask(1, 'SELECT sum(pg_database_size(oid)) FROM pg_database') / $mb;

# The link must be the limit even on a busy host.
$sites->slow('west', 16_000);
$sites->slow('east', 100_000);
cmp_ok(traffic(sub { create_member(3, 'west', 'join', "\@$token") }), '<', $data_mb / 2, 'join compresses its copy');
cmp_ok(traffic(sub { create_member(2, 'east', 'join', '--compress=none', "\@$token") }, 'east'),
	'>', $data_mb, '... unless --compress says otherwise');
$sites->slow('east', 0);
cmp_ok(traffic(\&clone), '<', $data_mb / 2, 'a clone is compressed too');

# ---- the default ----

is(catch_up(1), 1, 'a short backlog is not compressed');
cmp_ok(catch_up(20), '>', 2, 'a long one is');
cmp_ok(traffic(sub { insert(4); await_replay(3) }), '>', 4, '... but the WAL after it is not');

$sites->slow('west', 8000);
insert(7);
await_replay(3);
is(advice(), '', 'check suggests nothing while commits do not need the slow link');
stop(2);
my $hint = advice();
like($hint, qr/stream_compression=on/, '... but otherwise suggests "on"');
start_in('east', 2);
set_mode('catch_up');
stop(2);
is(advice(), '', '... unless the user has chosen a value');
start_in('east', 2);
follow_advice('slow-link', $hint, with => { settings => 'settings --yes' }, solved => sub { await_mode('on') });

# ---- on ----

$sites->slow('west', 16_000);
cmp_ok(traffic(sub { insert(20); await_replay(3) }), '<', 10, '"on" compresses new WAL');
is(ask(3, 'SELECT compression_ratio IS NULL FROM quorum.replication'), 't', 'the incoming stream has no ratio');

ask(1, 'CHECKPOINT');
ask(1, q{SELECT pg_create_physical_replication_slot('outside', true)});
stop(3);
start_in('west', 3, 'env', "LD_PRELOAD=$damage", 'pg_ctl');
my $log_size = length log_of(3);
append_to_file(directory(3) . '/damage', '');
insert(10);
await_replay(3);
like(log_of(3, $log_size), qr/could not decompress the received WAL/, 'a damaged frame ends the stream');

# ---- all receivers get the same WAL ----

my $outside = PostgreSQL::Test::Utils::tempdir();
stop(2);
start_in('east', 2, "$old_root$old_path/bin/pg_ctl");
await_replay(2);

# The members in the east reach each other, and pg_receivewal reaches the leader, through the loopback device.
must($sites->inside('east'), qw(tc qdisc add dev lo root tbf rate 200mbit burst 128k latency 50ms));
insert(10);
my $end = ask(1, 'SELECT pg_switch_wal()');
insert(1);
must($sites->inside('east'), 'pg_receivewal', '-D', $outside, '--slot=outside', "--endpos=$end", '-w', '-d',
		'host='
	  . $sites->address('east')
	  . " port=$port{1}[0] user=quorum_replicator sslmode=require passfile="
	  . directory(1)
	  . '/pgsql_tmp.quorum/pgpass');
is(ratio(2), '', 'a member of the last release gets the plain protocol');
await_replay(3);
my @segments = map { m{/([0-9A-F]{24})$} } glob "$outside/*";
cmp_ok(scalar @segments, '>=', 20, 'pg_receivewal has the segments since before the damaged frame');

for my $copy ($outside, map { directory($_) . '/pg_wal' } 2, 3)
{
	is_deeply([ grep { compare(directory(1) . "/pg_wal/$_", "$copy/$_") != 0 } @segments ],
		[], "$copy has the same WAL");
}

# ---- off ----

must($sites->inside('east'), qw(tc qdisc del dev lo root));
stop(2);
start_in('east', 2);
$sites->slow('west', 100_000);
set_mode('off');
is(catch_up(5), 1, '"off" compresses no backlog');
ask(1, 'TRUNCATE t');
must(
	$sites->inside('east'),
	qw(pg_quorum settings --yes -D),
	directory(1), 'quorum.clone_max_rate=500MB', 'log_replication_commands=on');
wait_for_answer("the limit on n$_", $_, 'SHOW quorum.clone_max_rate', '500MB') for 1 .. 3;
cmp_ok(traffic(\&clone), '>', $data_mb, '... and no copy');
like(
	log_of(1) . log_of(2),
	qr/BASE_BACKUP .*'pg_quorum clone'.* MAX_RATE 512000/,
	'a clone obeys quorum.clone_max_rate');

done_testing();
