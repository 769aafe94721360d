# Test the upgrade with logical replication as upgrade.md describes it, while clients write and each cluster loses its
# leader.  The new cluster (n4 to n6) runs a newer major version if one is installed, and otherwise this one.

use QuorumTest;
use QuorumByCommand qw(:DEFAULT must wait_for_answer);
use QuorumDumps;
use QuorumMajorUpgrade;
use QuorumPage;
use QuorumRows;
use QuorumStrict admit => ['host all dba,app 127.0.0.1/32 scram-sha-256'];

my $page = QuorumPage->new('upgrade.md') or plan skip_all => 'the manual is not here';
my @old = (1 .. 3);
my @new = (4 .. 6);

sub hosts
{
	my @nodes = @_;
	return 'host=' . join(',', ('127.0.0.1') x @nodes) . ' port=' . join(',', map { $port{$_}[0] } @nodes);
}

sub create_cluster
{
	my ($command, $first, @others) = @_;
	my @options = (@settings, '--set=wal_level=logical', '--set=wal_retrieve_retry_interval=500ms');

	must($command, 'init', '--initdb', place($first), '--allow=127.0.0.1/32', "--token-file=$token.$first", @options);
	must($command, 'join', place($_), @options, "\@$token.$first") for @others;
	ask($first, q{CREATE ROLE dba SUPERUSER LOGIN PASSWORD 'secret'});
	return;
}

# Kill the leader, which is the first of these nodes, and return its successor.
sub fail_over
{
	my ($leader, @standbys) = @_;

	kill_node($leader);
	return wait_until(
		'a new leader',
		sub {
			(grep { (ask($_, 'SELECT quorum.is_leader()') // '') eq 't' } @standbys)[0];
		});
}

create_cluster('pg_quorum', @old);
my $release = QuorumMajorUpgrade::release();
my $new_command = QuorumMajorUpgrade::program('pg_quorum');
$ENV{PATH} = QuorumMajorUpgrade::bindir($release) . ":$ENV{PATH}" if $release;
mkdir directory(4), 0700;    # otherwise QuorumStrict would run the old version's initdb
create_cluster($new_command, @new);
is(int(ask(4, 'SHOW server_version_num') / 10000), $release // QuorumMajorUpgrade::major(), 'a second cluster');

ask(1, q{CREATE ROLE app LOGIN PASSWORD 'known'});
ask(1, 'CREATE DATABASE shop OWNER app');
my $application = 'user=app password=known dbname=shop target_session_attrs=read-write';
must('psql', '-X', hosts(@old) . " $application", '-c', <<'END');
CREATE TABLE orders (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, number int, twice int GENERATED ALWAYS AS (2 * number) STORED);
CREATE TABLE stock (id serial PRIMARY KEY, amount int) PARTITION BY HASH (id);
CREATE TABLE stock_0 PARTITION OF stock FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE stock_1 PARTITION OF stock FOR VALUES WITH (MODULUS 2, REMAINDER 1);
INSERT INTO stock (amount) SELECT generate_series(1, 5000);
CREATE SCHEMA "it's"; CREATE SEQUENCE "it's"."Not used"; SELECT setval('"it''s"."Not used"', 500, false)
END

$QuorumRows::pause = 50;
my $clients = QuorumRows->new(
	hosts(@old) . " $application",
	'INSERT INTO orders (number) VALUES ($n)',
	'UPDATE stock SET amount = amount + 1 WHERE id % 100 = $n % 100; DELETE FROM stock WHERE id = $n');

sub wait_for_writes
{
	my $goal = $clients->done + 20;
	return wait_until('more writes', sub { $clients->done >= $goal });
}

my @first_step = $page->block(
	'CREATE SUBSCRIPTION',
	'user=postgres' => 'user=dba',
	'host=alpha,beta,gamma port=5432' => hosts(@old),
	'host=alpha,beta,gamma port=5433' => hosts(@new));
my @variables = grep { /^\w+=/ } @first_step;

# Run commands in one shell.  The only expected errors are those for the roles that both clusters already have.
sub follow_step
{
	my ($name, @commands) = @_;
	my ($rc, $out, $err) = run_it('bash', '-eo', 'pipefail', '-c', join "\n", @commands);

	$err =~ s/^(?:NOTICE: .*|ERROR: +role "(?:dba|$QuorumStrict::superuser)" already exists)\n//mg;
	return is("$rc $err", '0 ', $name) || BAIL_OUT($out);
}

wait_for_writes();
follow_step('the new cluster subscribes', @first_step);

wait_for_answer("the slot's copy on n$_",
	$_, q{SELECT wal_status FROM pg_replication_slots WHERE slot_name = 'upgrade'}, 'reserved')
  for 2, 3;
my $old_leader = fail_over(@old);
wait_for_writes();
wait_for_answer('the subscription to resume',
	$old_leader, q{SELECT active FROM pg_replication_slots WHERE slot_name = 'upgrade'}, 't');
my $new_leader = fail_over(@new);
wait_for_writes();

$clients->stop;
follow_step('the last changes arrive', @variables, $page->block('DROP SUBSCRIPTION'));
like(
	(run_it('psql', '-X', hosts($old_leader) . " $application", '-c', ''))[2],
	qr/too many connections for database/,
	'the old cluster rejects the application');

# Undo what the commands have changed in the old cluster.
$database = 'shop';
ask($old_leader, 'ALTER DATABASE shop CONNECTION LIMIT -1; DROP PUBLICATION upgrade');
QuorumDumps::same(map({ QuorumMajorUpgrade::dump_of($port{$_}[0], 'shop') } $old_leader, $new_leader),
	'the dumps are equal');
my %is_stored = map { $_ => 1 } split /\n/, ask($new_leader, 'SELECT number FROM orders');
is_deeply([ grep { $_->[3] == 0 && !$is_stored{ $_->[0] } } $clients->done ], [], 'no acknowledged row is missing');
is((run_it('psql', '-X', hosts(@new) . " $application", '-c', 'INSERT INTO orders DEFAULT VALUES'))[0],
	0, 'the application writes to the new cluster, with its password');

done_testing();
