# "pg_quorum check --data" finds outdated pages, zeroed pages and truncated files by comparing the members.  It finds
# nothing in what sound members may differ in, or while relations and databases are created, extended, truncated and
# dropped.  At first the cluster has a witness, so there is no majority.  LOAD_CHECKS=n repeats the check under load n times.

use QuorumTest;
use QuorumStrict admit => ['host all backup 127.0.0.1/32 trust'];

my $cluster = QuorumCluster->new('lost', nodes => 2, conf => "autovacuum = off\nshared_buffers = 2MB");
my ($n1, $n2) = $cluster->nodes;
$cluster->join_witness('w');

$n1->safe_psql(
	'postgres', q{
	CREATE TABLE cold AS SELECT generate_series(1, 5000) AS id;
	CREATE UNLOGGED TABLE scratch AS TABLE cold;
	CREATE TABLE accounts AS TABLE cold;
	CREATE SEQUENCE counter;
	CREATE TABLE hinted AS TABLE cold LIMIT 150;	-- too few for pruning
	CREATE INDEX hinted_index ON hinted (id);
	CREATE INDEX unfinished ON cold (id);
	UPDATE pg_index SET indisvalid = false WHERE indexrelid = 'unfinished'::regclass;
	DELETE FROM hinted WHERE id < 100;
	CREATE TABLE hot (id int, filler text);
	CREATE INDEX ON hot (id);
	CREATE ROLE observer LOGIN IN ROLE pg_monitor;
	CREATE ROLE backup LOGIN REPLICATION IN ROLE pg_monitor;
	GRANT USAGE ON SCHEMA quorum TO observer});
$n1->safe_psql('postgres', 'VACUUM FREEZE cold');

sub path_of { return $n1->safe_psql('postgres', "SELECT pg_relation_filepath('$_[0]')") }
sub file_of { return $_[0]->data_dir . '/' . path_of($_[1]) }
my $cold = path_of('cold');
$cluster->wait_for_followers;

sub check_data
{
	my (@options) = @_;
	my $output;

	IPC::Run::run(
		[ $n1->installed_command('pg_quorum'), 'check', '--data', '--max-rate=1024M', '-D', $n1->data_dir, @options ],
		'<', \undef, '>&', \$output);
	return $output =~ s/\s+/ /gr;
}

sub count_sound { return scalar(() = $_[0] =~ /ok n\d agrees with the other members on every page/g) }
sub damage_of { return $cluster->ask($_[0], "SELECT pg_read_file('pg_quorum/pgsql_tmp.damage.page', 0, 200, true)") }

sub write_buffers
{
	$n1->safe_psql('postgres', 'CHECKPOINT; SELECT quorum.wal_barrier()');
	$cluster->wait_for_replay($n2);
	$n2->safe_psql('postgres', 'CHECKPOINT');
	return;
}

# ---- privileges and arguments ----

for my $call ('relation_files()', "report_damaged_page('$cold', 0)", "file_relation('$cold')", 'wal_barrier()')
{
	like(
		($n1->psql('postgres', "SET ROLE observer; SELECT quorum.$call"))[2],
		qr/permission denied to verify the data/,
		"pg_monitor is not enough for $call" =~ s/\(.*//r);
}
like(
	($n1->psql('postgres', "SELECT quorum.page_digests('$cold/../../../PG_VERSION', 0, 1)"))[2],
	qr/invalid range of pages/,
	'only relation files can be read');
is($cluster->ask($n1, "SELECT count(*) FROM quorum.relation_files() WHERE path = pg_relation_filepath('scratch')"),
	0, 'unlogged relations are not compared');

# ---- no false alarm ----

$n2->safe_psql('postgres', "SET ROLE backup; SELECT quorum.report_damaged_page('$cold', 0)");
is(damage_of($n2), '', 'a role for backups cannot mark a member as damaged');

# Report positions at which no WAL record starts: inside a long record, in the unused rest of a segment, and in a
# segment that holds only the end of a switch record.  None may count as damage.
my $start = $n1->safe_psql('postgres', 'SELECT pg_current_wal_insert_lsn()');
$n1->safe_psql(
	'postgres', q{
	SELECT pg_logical_emit_message(true, 'x', repeat('x', 30000));
	SELECT pg_switch_wal();
	DO $$
	DECLARE
		size int := pg_size_bytes(current_setting('wal_segment_size'));
		rest int;
	BEGIN
		LOOP
			rest := size - (pg_current_wal_insert_lsn() - '0/0') % size;
			EXIT WHEN rest <= 16;
			PERFORM pg_logical_emit_message(false, '', repeat('x', CASE WHEN rest > 8000 THEN rest / 2 WHEN rest > 200 THEN 50 ELSE greatest(rest - 67, 0) END));
		END LOOP;
		PERFORM pg_switch_wal();
	END $$;
	SELECT pg_logical_emit_message(true, 'x', 'x')});
is( $n1->safe_psql(
		'postgres', qq{
		SET ROLE backup;
		SELECT count(*) FILTER (WHERE quorum.report_invalid_wal('$start'::pg_lsn + i))
		FROM (SELECT generate_series(0, 30000, 5000) UNION SELECT generate_series(0, (pg_current_wal_lsn() - '$start')::int, 4000000)) s (i)}
	),
	0,
	'a position at which no record begins is no evidence of invalid WAL');

$n1->safe_psql('postgres', 'CHECKPOINT');

# Append all-zero pages, as PostgreSQL does when it extends a relation by several pages.  They are not damage.
write_at($n1->data_dir . "/$cold", -s $n1->data_dir . "/$cold", "\0" x 16384);

my $locker = $cluster->session($n1);
$locker->ask('BEGIN; LOCK cold');
like(
	($n1->psql('postgres', "SET statement_timeout = '1s'; SELECT quorum.file_relation('$cold')"))[2],
	qr/statement timeout/,
	'the lookup of a relation waits for the lock that a truncation holds');
$locker->ask('ROLLBACK');

# Give n2 other hints and LSNs, and files that no valid relation has.  A sequence differs by itself.
write_buffers();
my %before = map { $_ => slurp_file(file_of($n2, $_)) } qw(hinted hinted_index accounts);
$n1->safe_psql(
	'postgres', q{
	SET enable_seqscan = off;
	SET enable_bitmapscan = off;
	SELECT count(*) FROM hinted WHERE id > 0;
	DELETE FROM accounts WHERE id <= 50});
write_buffers();
for my $name (qw(hinted hinted_index))
{
	ok(slurp_file(file_of($n2, $name)) ne $before{$name}, "$name has new hints");
	write_at(file_of($n2, $name), 0, $before{$name});
}
write_at(file_of($n2, 'unfinished'), 8192, "\0" x 8192);
append_to_file($n1->data_dir . '/base/5/999999', $before{accounts});
append_to_file($n2->data_dir . '/base/5/999999', "\0" x 8192);
$n1->safe_psql('postgres', "SELECT nextval('counter')");
my $sound = check_data();
is(count_sound($sound), 2, 'hints, a sequence, an invalid index and an orphaned file are no damage') or diag($sound);

my $script = PostgreSQL::Test::Utils::tempdir() . '/load.sql';
append_to_file($script, <<'SQL');
INSERT INTO hot SELECT i, repeat('x', 500) FROM generate_series(1, 1000) i;
CREATE TABLE t:client_id AS SELECT ARRAY[i] AS a FROM generate_series(1, 3000) i;
CREATE INDEX ON t:client_id USING gin (a);
CREATE INDEX ON t:client_id USING hash (a);
DELETE FROM t:client_id WHERE a[1] > 500;
VACUUM t:client_id;
BEGIN; CREATE TABLE aborted:client_id AS TABLE cold; ROLLBACK;
\if random(1, 3) = 1
VACUUM FULL t:client_id;
CHECKPOINT;
\elif random(1, 8) = 1
CREATE DATABASE d:client_id STRATEGY file_copy TEMPLATE template0;
DROP DATABASE d:client_id WITH (FORCE);
\endif
TRUNCATE t:client_id;
DROP TABLE t:client_id;
DELETE FROM hot WHERE :client_id = 0;
VACUUM hot;
SQL
my $load = IPC::Run::start(
	[ $n1->installed_command('pgbench'), '-n', '-c', 2, '-T', 3600, '-f', $script, $n1->connstr('postgres') ],
	'<', \undef, '>&', \my $load_output);
$cluster->wait_until('the load', sub { $cluster->ask($n1, 'SELECT count(*) FROM hot') });
for (1 .. $ENV{LOAD_CHECKS} // 2)
{
	my $output = check_data();
	is(count_sound($output), 2, 'no page is reported as lost under load') or diag($output);
}
$load->kill_kill;
unlike($load_output, qr/error/i, 'the load has run without errors');
$cluster->wait_until('the end of the load',
	sub { !$cluster->ask($n1, "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'pgbench'") });

# ---- damage ----

my $contents = slurp_file($n2->data_dir . "/$cold");
for my $damage (
	[ 'a zeroed page', 3, sub { write_at($n2->data_dir . "/$cold", 3 * 8192, "\0" x 8192) } ],
	[ 'a truncated file', 5, sub { truncate($n2->data_dir . "/$cold", 5 * 8192 + 100) or die "truncate: $!" } ])
{
	my ($what, $block, $inflict) = @$damage;

	$n2->safe_psql('postgres', 'SELECT quorum.clear_damage()');
	$inflict->();
	like(
		check_data('-U', 'backup'),
		qr/this member was not marked as damaged.*FAIL n2 is damaged, but could not be marked: block $block /,
		"a role for backups finds $what");
	like(
		check_data(),
		qr/FAIL n2 is damaged: block $block of public.cold in database "postgres" \(file $cold\) is empty/,
		"$what is found");
	is(damage_of($n2), "block $block of relation $cold is invalid", '... and the standby is damaged');
	write_at($n2->data_dir . "/$cold", 0, $contents);
}
is(damage_of($n1), '', 'the leader is not damaged');
$n2->safe_psql('postgres', 'SELECT quorum.clear_damage()');

my $index = 'pg_class_tblspc_relfilenode_index';
my $intact = slurp_file(file_of($n1, $index));
write_at(file_of($n1, $index), 0, "\0" x 8192);
like(
	check_data('-U', 'backup'),
	qr/FAIL n1 is damaged, but could not be marked: block 0 of pg_catalog.$index /,
	'a standby names the relation if the leader cannot read its catalog');
write_at(file_of($n1, $index), 0, substr($intact, 0, 8192));

my $current = slurp_file(file_of($n2, 'accounts'));
write_at(file_of($n2, 'accounts'), 0, $before{accounts});
like(
	check_data(),
	qr/FAIL n2 and n1 differ in block 0 of public.accounts .* no majority/,
	'a lost write is found by two members');
is(damage_of($n1) . damage_of($n2), '', '... and neither is marked');

my $n3 = $cluster->join_node;
$cluster->wait_for_followers;
like(
	check_data(),
	qr/FAIL n2 is damaged: block 0 of public.accounts .* differs from a majority.*pg_quorum rejoin --clone/,
	'a third member shows who has lost the write');
is(join('|', map { damage_of($_) =~ s/ of.*//r } $n1, $n2, $n3), '|block 0|', '... and only that member is marked');
write_at(file_of($n2, 'accounts'), 0, $current);
$n2->safe_psql('postgres', 'SELECT quorum.clear_damage()');

truncate(file_of($_, 'cold'), 5 * 8192) or die "truncate: $!" for $n2, $n3;
like(check_data(), qr/FAIL n2 and n1 differ in block 5 of public.cold/, 'a page that two members lack is found');
is(damage_of($n1), '', '... and its only copy is not marked');
write_at(file_of($_, 'cold'), 0, $contents) for $n2, $n3;

# initdb writes this index without WAL.
write_at(file_of($n1, 'pg_ts_parser_oid_index'), 0, "\0" x 8192);
like(
	check_data(),
	qr/FAIL n1 is damaged: block 0 of pg_catalog.pg_ts_parser_oid_index /,
	'a zeroed page of a catalog is found on the leader');
isnt($cluster->wait_for_leader(not => $n1), $n1, '... which hands over');

done_testing();
