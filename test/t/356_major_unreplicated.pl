# Test that an upgrade with a copy loses no data and restores no access, although logical replication omits much:
# templates, new databases, unlogged tables, materialized views, passwords and access rules.

use QuorumTest;
use QuorumByCommand;
use QuorumMajorUpgrade;
use QuorumStrict admit => ['host all leaked,dropped 127.0.0.1/32 scram-sha-256'];

my ($release, $new_port, @upgrade) = QuorumMajorUpgrade::cluster();
my ($old_port, $copy) = ($port{1}[0], directory(2) . ".$release");
my ($rc, $out, $err);
QuorumMajorUpgrade::pass_checks($release);

sub at { return QuorumMajorUpgrade::at(@_) }

sub succeeds
{
	my ($what, @command) = @_;
	($rc, $out, $err) = run_it(@command);
	return is($rc, 0, $what) || diag($out, $err);
}

sub is_refused
{
	my ($what, $reason, @options) = @_;
	($rc, $out, $err) = run_it(@upgrade, '--yes', @options);
	return like("$rc $err", qr/^1 .*$reason/s, $what) || diag($out);
}

# Run SQL in the database "closed", which otherwise allows no connections.
sub in_closed
{
	my ($port, $sql) = @_;
	at($port, 'postgres', 'ALTER DATABASE closed ALLOW_CONNECTIONS true');
	my $result = at($port, 'closed', $sql);
	at($port, 'postgres', 'ALTER DATABASE closed ALLOW_CONNECTIONS false');
	return $result;
}

sub can_log_in
{
	my ($port, $role, $password) = @_;
	my $target = "host=127.0.0.1 port=$port dbname=shop user=$role password=$password";
	return (run_it('psql', '-Xw', '-d', $target, '-c', ''))[0] == 0;
}

# ---- the old cluster and its copy ----------------------------------------------------------------

my $rule = 'host shop contractor 127.0.0.7/32 scram-sha-256';
succeeds('an access rule', qw(pg_quorum hba add -D), directory(1), $rule);
is(at($old_port, 'shop', <<'SQL'), '', 'objects that are not replicated');
CREATE ROLE app; GRANT CREATE ON SCHEMA public TO app;
CREATE ROLE leaked LOGIN SUPERUSER PASSWORD 'first'; CREATE ROLE dropped LOGIN SUPERUSER PASSWORD 'first';
CREATE DATABASE blueprint IS_TEMPLATE true;
CREATE DATABASE closed IS_TEMPLATE true ALLOW_CONNECTIONS false;
SET ROLE app;
CREATE FUNCTION unprivileged(int) RETURNS bool LANGUAGE plpgsql IMMUTABLE AS $$ BEGIN
	IF current_user <> 'app' THEN RAISE WARNING 'run by %', current_user; END IF; RETURN true; END $$;
CREATE DOMAIN checked AS int CHECK (unprivileged(VALUE));
CREATE UNLOGGED TABLE staging (gone int, id checked PRIMARY KEY, note text, at timestamptz, part float8);
ALTER TABLE staging DROP gone; CREATE INDEX ON staging (id) WHERE unprivileged(1);
CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO orders VALUES (1);
CREATE MATERIALIZED VIEW frozen AS TABLE orders; CREATE MATERIALIZED VIEW cleared AS TABLE orders;
CREATE MATERIALIZED VIEW totals AS SELECT count(*) FROM orders; CREATE UNIQUE INDEX ON totals (count);
CREATE MATERIALIZED VIEW nothing AS SELECT 1 WHERE false WITH NO DATA;
INSERT INTO orders VALUES (2);
RESET ROLE;
ALTER DATABASE shop SET extra_float_digits = -10; ALTER DATABASE shop SET DateStyle = 'SQL, DMY';
SQL
is(at($old_port, 'blueprint', <<'SQL') . in_closed($old_port, 'CREATE TABLE kept (i int)'), '', '... and templates');
CREATE TABLE prices (id serial PRIMARY KEY, cents int); INSERT INTO prices (cents) VALUES (100);
CREATE TRIGGER spare BEFORE UPDATE ON prices FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger();
ALTER TABLE prices ENABLE ALWAYS TRIGGER spare;
SQL
succeeds('the copy is ready', @upgrade);

# ---- a table that must be copied again -----------------------------------------------------------

# Run SQL in a transaction that stays open until its session is terminated.
sub hold
{
	my ($port, $sql) = @_;
	my $target = "host=$sockets port=$port dbname=shop application_name=holder options=-cquorum.write_in_standby=on";
	return IPC::Run::start([ 'psql', '-Xq', '-d', $target, '-c', "$sql; SELECT pg_sleep(400)" ],
		'<', \'', '>', \my $output, '2>&1');
}

# An open transaction delays the table's copy, and a lock then fails the query that waits for that copy.
at($old_port, 'shop', 'CREATE TABLE drawn (id int PRIMARY KEY); INSERT INTO drawn VALUES (1)');
at($old_port, 'shop', 'ALTER TABLE drawn ADD chance float8 DEFAULT random()');
my @holders = (hold($old_port, 'SELECT pg_current_xact_id()'), hold($new_port, <<'SQL'));
DO $$ BEGIN WHILE NOT EXISTS (SELECT FROM pg_subscription_rel WHERE srsubstate <> 'r') LOOP
	PERFORM pg_sleep(0.1); END LOOP; END $$;
LOCK pg_subscription_rel
SQL
my $of_holder = q{FROM pg_stat_activity WHERE application_name = 'holder'};
wait_until('the transaction', sub { at($old_port, 'postgres', "SELECT backend_xid IS NOT NULL $of_holder") eq 't' });
like(join(' ', run_it(@upgrade)), qr/^1 .*lock timeout/s, 'a failed query is not the end of the copy of a table');
at($_, 'postgres', "SELECT pg_terminate_backend(pid) $of_holder") for $old_port, $new_port;
$_->finish for @holders;

# ---- logins that end in one cluster end in the other ---------------------------------------------

ok(can_log_in($new_port, $_, 'first'), "the superuser $_ can log in to the copy") for qw(leaked dropped);
at($old_port, 'shop', q{BEGIN; ALTER ROLE leaked PASSWORD 'second'; DROP ROLE dropped; COMMIT});
wait_until('the new password', sub { can_log_in($new_port, 'leaked', 'second') });
ok(!can_log_in($new_port, $_, 'first'), "... but not after the role is $_") for qw(leaked dropped);
like(
	at($old_port, 'blueprint', $_),
	qr/cannot change roles or revoke privileges in this database/,
	"a template, whose DDL is not replicated, refuses $_"
) for q{ALTER ROLE leaked PASSWORD 'third'}, 'DROP ROLE leaked', 'REVOKE CONNECT ON DATABASE shop FROM PUBLIC';

my $rules =
  q{SELECT string_agg(rule, '; ' ORDER BY place) FROM quorum.hba WHERE state = 'applied' AND rule !~ 'quorum_'};
my $first = q{host shop "o'hara" 192.0.2.0/24 reject};
succeeds('a rule is put first', qw(pg_quorum hba add --first -D), directory(1), $first);
wait_until('the copy has that order', sub { at($new_port, 'postgres', $rules) eq "$first; $rule" });
succeeds('... and removed', qw(pg_quorum hba remove -D), directory(1), $first);
wait_until('the copy has removed it', sub { at($new_port, 'postgres', $rules) eq $rule });
succeeds('... where that can be repeated', QuorumMajorUpgrade::program('pg_quorum'), qw(hba remove -D), $copy, $first);

like(
	join(' ', run_it(QuorumMajorUpgrade::program('pg_quorum'), qw(rotate --yes -D), $copy)),
	qr/^1 .*cannot rotate the secret in the read-only cluster/s,
	'the copy refuses a rotation, which would stop its replication');

# ---- refusals, and the ways out ------------------------------------------------------------------

at($old_port, 'postgres', 'CREATE DATABASE tenant');
my $family = 'CREATE TABLE parent (a int); CREATE TABLE child (c int) INHERITS (parent); ALTER TABLE parent ADD b int';
at($old_port, 'tenant', "CREATE TABLE rows (i int); $family; INSERT INTO child (a, b, c) VALUES (1, 2, 3)");
is_refused('a new database stops the cutover', qr/databases differ.* lacks: tenant$/ms);
{
	local $ENV{PGOPTIONS} = '-c quorum.write_in_standby=on';
	my $dump = (run_it('pg_dump', '--create', '-d', "host=$sockets port=$old_port dbname=tenant"))[1];
	succeeds('... until it is created there',
		\$dump, 'psql', '-Xq', '-v', 'ON_ERROR_STOP=1', '-d', "host=$sockets port=$new_port dbname=postgres");
}
my $extra = 'host shop tester 127.0.0.8/32 scram-sha-256';
succeeds('a rule only for the copy', QuorumMajorUpgrade::program('pg_quorum'), qw(hba add -D), $copy, $extra);
is_refused('... stops the cutover', qr/access rules differ.* has: host shop tester 127\.0\.0\.8 /s);
succeeds('... until it is removed', QuorumMajorUpgrade::program('pg_quorum'), qw(hba remove -D), $copy, $extra);
is_refused('a copy without a standby gets no clients', qr/no standby of the PostgreSQL $release cluster/);
QuorumMajorUpgrade::add_standby($release);

is_refused('so do columns that the dump has reordered', qr/public\.child has the columns \{a,c,b\} in one cluster/);
{
	local $ENV{PGOPTIONS} = '-c quorum.write_in_standby=on';
	succeeds(
		'... until the tables are created as before', 'psql', '-Xq', '-d',
		"host=$sockets port=$new_port dbname=tenant", '-c', "DROP TABLE parent, child; $family");
}

at($old_port, 'blueprint', 'CREATE VIEW later AS SELECT 1');
is_refused('DDL in a template stops the cutover', qr/schema of database "blueprint" differs/);
at($old_port, 'blueprint', 'DROP VIEW later');

at($old_port, 'shop', 'CREATE UNLOGGED TABLE large (t text); ALTER TABLE large ALTER t SET STORAGE EXTERNAL');
at($old_port, 'shop', q{INSERT INTO large SELECT repeat('x', 1000000) FROM generate_series(1, 105)});
is_refused('so does a large unlogged table',
	qr/too many rows that are not replicated: \d+ MB, the most in public\.large/);
at($old_port, 'shop',
	q{TRUNCATE large; INSERT INTO large SELECT repeat(n::text, 1000000) FROM generate_series(1, 9) n});

# ---- the cutover carries all rows over -----------------------------------------------------------

is(at($old_port, 'shop', <<'SQL'), '', 'rows change in relations that are not replicated');
SET ROLE app;
INSERT INTO staging SELECT n, E'a "b",\\\n' || n, '2020-03-04 05:06+00', n / 3.0 FROM generate_series(1, 500) n;
INSERT INTO staging (id, note) VALUES (0, '');
REFRESH MATERIALIZED VIEW totals; REFRESH MATERIALIZED VIEW nothing; REFRESH MATERIALIZED VIEW cleared WITH NO DATA;
INSERT INTO orders VALUES (3);
RESET ROLE;
SQL
at($old_port, 'blueprint', 'UPDATE prices SET cents = 250; INSERT INTO prices (cents) VALUES (300)');
at($old_port, 'tenant', 'INSERT INTO rows VALUES (7)');
in_closed($old_port, 'INSERT INTO kept VALUES (8)');

# Return an option that runs shell commands between the two copies: the schema of "tenant" is the last to be compared.
sub after_first_copy
{
	my ($commands) = @_;
	my ($programs) = grep { /^--new-bindir/ } @upgrade;
	return QuorumMajorUpgrade::replaced($release, $programs, 'pg_dump',
		qq{case "\$*" in *tenant*) $commands\nesac\nexec "\$BIN/pg_dump" "\$@"});
}

my $psql = "env -u PGOPTIONS psql -Xq -h $sockets -p $old_port";
is(at($old_port, 'shop', <<'SQL'), '', 'a materialized view that will be large');
CREATE MATERIALIZED VIEW bulky AS SELECT repeat('x', 1000000) AS t FROM generate_series(1, 105) WITH NO DATA;
ALTER MATERIALIZED VIEW bulky ALTER t SET STORAGE EXTERNAL;
SQL
is_refused(
	'a large view that is refreshed after the first copy stops the cutover',
	qr/not replicated: \d+ MB, the most in public\.bulky.*accepts writes again/s,
	after_first_copy("$psql shop -c 'SELECT FROM bulky' || $psql shop -c 'REFRESH MATERIALIZED VIEW bulky'"));

succeeds('the cutover', @upgrade, '--yes', after_first_copy(<<"END"));
$psql shop -c 'REFRESH MATERIALIZED VIEW CONCURRENTLY totals'
$psql blueprint -c 'UPDATE prices SET cents = 350 WHERE id = 2'
END
unlike($err, qr/run by/, '... runs no function of an owner as a superuser');
diag($1) if $out =~ /(accepts writes after a pause of \S+ s)/;

my $digest = q{SELECT count(*), sum(hashtext(concat(id, note, extract(epoch FROM at), float8send(part)))),
	count(note), (SELECT sum(hashtext(t)) FROM large) FROM staging};
my $by_index = 'SET enable_seqscan = off; SELECT count(*) FROM staging WHERE id IN (7, 500)';
is(at($new_port, 'shop', $digest), at($old_port, 'shop', $digest), 'unlogged tables have their rows');
is(at($new_port, 'shop', "SET ROLE app; $by_index; RESET ALL; RESET ROLE"), '2', '... and indexes');
is(at($new_port, 'shop', 'TABLE totals'), '3', 'a materialized view has the rows of its last refresh');
is(at($new_port, 'shop', 'TABLE frozen'), '1', '... also if that is older than the copy');
is(at($new_port, 'shop', 'SELECT count(*) FROM bulky; DROP MATERIALIZED VIEW bulky'), '105', '... or is large');
is(at($new_port, 'shop', 'SELECT count(*) FROM nothing'), '0', '... or found no rows');
like(at($new_port, 'shop', 'TABLE cleared'), qr/has not been populated/, '... or was WITH NO DATA');
is(at($new_port, 'blueprint', 'INSERT INTO prices (cents) VALUES (400); TABLE prices ORDER BY 1'),
	"1|250\n2|350\n3|400", 'a template has its rows and sequences');
is(at($new_port, 'blueprint', q{SELECT tgenabled FROM pg_trigger WHERE tgname = 'spare'}), 'A', '... and triggers');
is(at($new_port, 'tenant', 'SELECT i, b, c FROM rows, child'), '7|2|3', 'the new database has its rows');
is(at($_, 'postgres', q{SELECT datallowconn FROM pg_database WHERE datname = 'closed'}), 'f', 'a database stays closed')
  for $old_port, $new_port;
is(in_closed($new_port, 'TABLE kept'), '8', '... and has its rows');

# ---- no backup has the password of the subscriptions ---------------------------------------------

is(at($old_port, 'postgres', q{SELECT bool_or(subconninfo ~ 'pass') FROM pg_subscription}),
	'f', 'the subscriptions name no password');
is_deeply([ glob "$copy/*pgpass* " . directory(5) . '/*pgpass*' ], [], '... and no file has one');
is(at($old_port, 'postgres', q{SELECT rolpassword IS NULL FROM pg_authid WHERE rolname = 'quorum_upgrade'}),
	't', 'the password for the previous direction is void');
succeeds(
	'a rule is removed after the cutover',
	QuorumMajorUpgrade::program('pg_quorum'),
	qw(hba remove -D),
	$copy, $rule);
wait_until('the old cluster has removed it', sub { at($old_port, 'postgres', $rules) eq '' });

# ---- the way back --------------------------------------------------------------------------------

at($new_port, 'postgres', 'CREATE DATABASE newer');
is_refused('a new database stops the way back', qr/databases differ.* lacks: newer$/ms, '--back');
at($new_port, 'postgres', 'DROP DATABASE newer');
if (QuorumMajorUpgrade::release() || QuorumMajorUpgrade::major() >= 16)
{
	at($new_port, 'shop', 'REVOKE TRUNCATE ON orders FROM app');
	is_refused('so does a table whose owner lacks a privilege', qr/owner of table public\.orders may not/, '--back');
	at($new_port, 'shop', 'GRANT TRUNCATE ON orders TO app');
}
at($new_port, 'shop', 'DELETE FROM staging WHERE id > 9; DELETE FROM orders; REFRESH MATERIALIZED VIEW frozen');

# Interrupt the way back after its first step.  The clients then stay with the new cluster, whose rows are the newer.
at($new_port, 'postgres', 'SELECT quorum.demote_cluster(turn + 1) FROM quorum.get_turn()');
succeeds('an interrupted way back is abandoned', @upgrade, '--yes');
my $left = 'SELECT (SELECT count(*) FROM staging), count(*) FROM frozen';
is(at($new_port, 'shop', $left), '10|0', '... without a change of the rows');

# The new cluster's password for the old one changes with its secret.
succeeds('a rotation', QuorumMajorUpgrade::program('pg_quorum'), qw(rotate --yes -D), $copy);
succeeds('the way back', @upgrade, '--yes', '--back');
is(at($old_port, 'shop', $left) . ' ' . at($old_port, 'blueprint', 'SELECT max(id) FROM prices'),
	'10|0 3', '... carries the rows back');

# ---- finishing the upgrade -----------------------------------------------------------------------

succeeds('the second cutover', @upgrade, '--yes');
at($new_port, 'postgres', 'CREATE DATABASE newer');
local $ENV{PGOPTIONS} = '-c quorum.write_in_standby=on';
my @old = ('psql', '-Xq', '-d', "host=$sockets port=$old_port dbname=postgres", '-c');
run_it(@old, 'CREATE DATABASE behind');
is_refused('a database that only the old cluster has stops --finish',
	qr/databases differ.* lacks: behind$/ms, '--finish');
run_it(@old, 'DROP DATABASE behind');
succeeds('one that only the new cluster has does not', @upgrade, '--yes', '--finish');

done_testing();
