# Test cutovers of "pg_quorum upgrade" in both directions while clients write.  No row may be lost or duplicated, even
# if the command is killed.  Objects that logical replication omits must be copied or reported: roles, large objects,
# users' subscriptions and materialized views.

use QuorumTest;
use QuorumByCommand;
use QuorumMajorUpgrade;
use QuorumStrict admit => ['host all app 127.0.0.1/32 scram-sha-256'];
use Time::HiRes qw(usleep);

QuorumMajorUpgrade::speak_german();
push @settings, '--set=autovacuum_max_workers=20';
my $old = QuorumMajorUpgrade::major();
my ($release, $new_port, @upgrade) = QuorumMajorUpgrade::cluster();

# Every login needs a password.
$ENV{PGPASSWORD} = 'known';
for my $node (1, 2)
{
	my $hba = directory($node) . '/pg_hba.conf';
	my $rules = slurp_file($hba) =~ s/^(local\s.*\s)\w[\w-]*$/$1password/mgr;
	unlink $hba;
	append_to_file($hba, $rules);
	ask($node, 'SELECT pg_reload_conf()');
}

ask(1, q{CREATE ROLE app LOGIN PASSWORD 'known'; CREATE ROLE writer LOGIN PASSWORD 'known' IN ROLE app});
QuorumMajorUpgrade::let_writers_in(1, 2);
QuorumMajorUpgrade::pass_checks($release);
ask(1, 'CREATE TABLE orders (id bigserial PRIMARY KEY, writer int, number int, place text)');
ask(1, 'CREATE TABLE keyless (writer int, number int)');
ask(1, 'GRANT ALL ON ALL TABLES IN SCHEMA public TO app; GRANT ALL ON ALL SEQUENCES IN SCHEMA public TO app');

ask(1, q{CREATE TABLE audit (id bigserial PRIMARY KEY, number int)});
ask(1,
	q{CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS 'BEGIN INSERT INTO public.audit (number) VALUES (NEW.number); RETURN NEW; END'}
);
ask(1,
	q{CREATE TRIGGER note AFTER INSERT ON keyless FOR EACH ROW EXECUTE FUNCTION note(); ALTER TABLE keyless ENABLE ALWAYS TRIGGER note}
);

ask(1,
	q{CREATE ROLE bob LOGIN; CREATE ROLE carol SUPERUSER IN ROLE app; CREATE ROLE dave; CREATE ROLE one; CREATE ROLE two; GRANT CONNECT ON DATABASE shop TO app; CREATE SEQUENCE numbers}
);
ask(1,
	q{CREATE ROLE erin; CREATE TABLE hers (id int PRIMARY KEY); ALTER TABLE hers OWNER TO erin; GRANT SELECT ON orders TO erin; CREATE ROLE frank LOGIN}
);

sub at { my ($port, $sql) = @_; return QuorumMajorUpgrade::at($port, 'shop', $sql) }
my $objects =
  q{SELECT m.oid, lomowner::regrole, lomacl, obj_description(m.oid, 'pg_largeobject'), encode(lo_get(m.oid), 'escape') FROM pg_largeobject_metadata m ORDER BY 1};

# Create an external publisher to which the cluster subscribes.
is((run_it('initdb', '-D', directory(4), '-A', 'trust', '--no-sync'))[0], 0, 'another server');
append_to_file(
	directory(4) . '/postgresql.conf',
	"port = $port{4}[0]\nunix_socket_directories = '$sockets'\nlisten_addresses = ''\nwal_level = logical\nshared_buffers = 16MB\n"
);
is((run_it('pg_ctl', '-D', directory(4), '-l', directory(4) . '/server.log', '-w', 'start'))[0], 0, '... runs');
sub theirs { return QuorumMajorUpgrade::at($port{4}[0], 'postgres', $_[0]) }
my $from = "CONNECTION 'host=$sockets port=$port{4}[0] dbname=postgres' PUBLICATION news";
theirs('CREATE TABLE news (id int PRIMARY KEY); CREATE PUBLICATION news FOR TABLE news; INSERT INTO news VALUES (1)');
is(at($port{1}[0], <<"SQL"), '', 'what replication leaves out');
SELECT lo_from_bytea(n, 'as it was') FROM generate_series(4711, 4713) n \\g /dev/null
CREATE TABLE news (id int PRIMARY KEY);
CREATE FUNCTION here(id int) RETURNS int LANGUAGE plpgsql IMMUTABLE AS 'BEGIN IF current_setting(''port'') <> ''$port{1}[0]'' THEN RAISE ''not here''; END IF; RETURN id; END';
CREATE MATERIALIZED VIEW built AS SELECT here(1);
CREATE TABLE built_on AS SELECT 1 AS id;
CREATE INDEX ON built_on (here(id));
CREATE MATERIALIZED VIEW counted AS SELECT count(*) FROM news;
CREATE SUBSCRIPTION news $from;
SQL
wait_until('its row', sub { ask(1, 'SELECT count(*) FROM news') eq '1' });

# The data directory's path is too long for a socket, so the command puts its sockets in /tmp.  It must remove them.
my %earlier = map { $_ => 1 } glob '/tmp/pg_quorum-*';
my ($rc, $out, $err) = run_it('sh', '-c', 'echo "process $$"; exec "$@"', 'sh', @upgrade);
is($rc, 0, 'the copy is ready') or diag($out, $err);
my ($process) = $out =~ /^process (\d+)$/m;
is_deeply([ grep { !$earlier{$_} } glob "/tmp/pg_quorum-$process-* /tmp/pg_quorum-*-$process" ],
	[], '... and leaves no sockets behind');
like(
	$out,
	qr/^to switch clients to PostgreSQL $release, run the command again with --yes$/m,
	'... and says how to change') or diag($out);
like(
	$err,
	qr/warning: shop: table public\.built_on has no statistics, so queries on it may be slow$/m,
	'... and which table could not be analyzed');

like(
	$out,
	qr/^adding cluster-wide pg_hba.conf rules for role "quorum_upgrade"/m,
	'... after the role was let in, whatever language the servers speak');

# pg_upgrade 18 and later preserves planner statistics, but not autovacuum's counters, so ANALYZE is still needed.
is( at( $new_port,
		'SELECT count(*) FROM pg_stat_user_tables WHERE last_analyze IS NULL AND pg_relation_size(relid) > 0 AND relname <> $$built_on$$'
	),
	'0',
	'... where autovacuum knows each table');
is(at($new_port, q{SELECT current_setting('autovacuum_worker_slots', true)}),
	'20', '... and has a place for each worker')
  if (QuorumMajorUpgrade::release() // 0) >= 18;

QuorumMajorUpgrade::add_standby($release);

# ---- clients ---------------------------------------------------------------------------------------------

my $clients = QuorumMajorUpgrade::clients($port{1}[0], $new_port);
sub more { return QuorumMajorUpgrade::more($clients) }

sub change
{
	my ($what, $says, @options) = @_;

	more();
	($rc, $out, $err) = run_it(@upgrade, '--yes', @options);
	is($rc, 0, $what) or diag($out, $err);
	like($out, $says, '... in time') or diag($out);
	diag("$what: $1") if $out =~ /after (\S+ s)$/m;
	more();
	return;
}

# ---- changes that logical replication does not carry ---------------------------------------------

ask(1, q{CREATE TABLE late (id int PRIMARY KEY, note text)});
ask(1, q{INSERT INTO late SELECT n, 'made meanwhile' FROM generate_series(1, 100) n});
ask(1, q{ALTER ROLE app PASSWORD 'changed'; CREATE ROLE later; COMMENT ON ROLE later IS E'two\nlines'});
ask(1, q{DROP ROLE bob; REVOKE app FROM carol; ALTER ROLE carol NOSUPERUSER; ALTER ROLE dave RENAME TO david});
ask(1,
	q{REVOKE CONNECT ON DATABASE shop FROM PUBLIC; ALTER DATABASE shop SET work_mem = '77MB'; ALTER ROLE later IN DATABASE shop SET search_path = public, "O'Brien, 7"; GRANT SET ON PARAMETER log_statement TO later}
);
ask(1,
	q{ALTER ROLE one RENAME TO three; ALTER ROLE two RENAME TO one; ALTER ROLE three RENAME TO two; GRANT SELECT ON late TO one}
);
ask(1, q{CREATE ROLE "shop-app"});

# DDL is not replicated under session_replication_role = replica, so "pg_quorum upgrade" has to copy the new owner.
ask(1, q{BEGIN; SET LOCAL session_replication_role = replica; ALTER DATABASE shop OWNER TO "shop-app"; COMMIT});
ask(1,
	q{ALTER DATABASE shop SET "app.user" = 'nobody'; REASSIGN OWNED BY erin TO app; DROP OWNED BY erin; DROP ROLE erin; DROP ROLE frank}
);
ask(1, q{SELECT setval('numbers', 1001, false)});
is(at($port{1}[0], <<'SQL'), '', 'large objects that change meanwhile');
SELECT lo_put(4711, 3, 'changed'), lo_unlink(4712), lo_from_bytea(4714, '') \g /dev/null
ALTER LARGE OBJECT 4713 OWNER TO app;
GRANT SELECT ON LARGE OBJECT 4714 TO app, PUBLIC;
COMMENT ON LARGE OBJECT 4714 IS 'it''s new';
SQL
($rc, $out, $err) = run_it(@upgrade, '--yes');
is($rc, 1, 'a subscription of users is in the way');
like($err, qr/cluster has the enabled subscription "news" in database "shop"/, '... and named') or diag($err);

# Break the query that checks for prepared transactions.  The cutover must stop there; if it continued, the next check
# would report the subscription.
my $rename = 'SET session_replication_role = replica; ALTER VIEW pg_catalog.pg_prepared_xacts RENAME COLUMN';
QuorumMajorUpgrade::at($port{1}[0], 'postgres', "$rename prepared TO hidden");
($rc, $out, $err) = run_it(@upgrade, '--yes');
like(
	"$rc $err",
	qr/^1 .*column "prepared" does not exist|^1 .*Spalte .{1,2}prepared/s,
	'the query for prepared transactions fails');
unlike($err, qr/cluster has the enabled subscription/, '... which stops the cutover');
QuorumMajorUpgrade::at($port{1}[0], 'postgres', "$rename hidden TO prepared");

# Disable the subscription and record its position, as docs/upgrade-replication.md describes.
ask(1, 'ALTER SUBSCRIPTION news DISABLE');
theirs('INSERT INTO news VALUES (2)');
wait_until('its worker to end',
	sub { ask(1, q{SELECT count(*) FROM pg_stat_subscription WHERE subname = 'news' AND pid IS NOT NULL}) eq '0' });
my $position = ask(1,
	q{SELECT remote_lsn FROM pg_replication_origin_status JOIN pg_subscription ON external_id = 'pg_' || oid WHERE subname = 'news'}
);

my $shared =
  q{SELECT (SELECT string_agg(concat_ws(' ', rolname, rolsuper, shobj_description(oid, 'pg_authid')), ',' ORDER BY rolname) FROM pg_authid WHERE rolname IN ('bob', 'carol', 'dave', 'david', 'erin', 'later')),
	(SELECT string_agg(member::regrole::text, ',' ORDER BY 1) FROM pg_auth_members WHERE roleid = 'app'::regrole), has_database_privilege('later', 'shop', 'CONNECT'),
	has_parameter_privilege('later', 'log_statement', 'SET'), (SELECT string_agg(one, ',' ORDER BY one COLLATE "C") FROM pg_db_role_setting JOIN pg_database d ON d.oid = setdatabase, unnest(setconfig) s, concat_ws(' ', setrole::regrole, s) one WHERE datname = 'shop'
	AND setrole IN (0, 'later'::regrole)), (SELECT relowner::regrole FROM pg_class WHERE relname = 'hers'), (SELECT datdba::regrole FROM pg_database WHERE datname = 'shop'),
	(SELECT string_agg(rolname, ',' ORDER BY oid) FROM pg_roles WHERE rolname IN ('one', 'two'))};
my $expected =
  qq(carol f,david f,later f two\nlines|writer|f|t|- app.user=nobody,- work_mem=77MB,later search_path=public, "O'Brien, 7"|app|"shop-app"|two,one);
is(ask(1, $shared), $expected, 'rights that were given and taken away');
{
	local $ENV{PGOPTIONS} = '-c quorum.write_in_standby=on';
	is(at($new_port, 'CREATE VIEW there AS SELECT 1 AS one'), '', 'a view that somebody made there');
	ask(1, q{ALTER SYSTEM SET work_mem = '7MB'});
	is(ask(1, 'SELECT pg_reload_conf()'), 't', 'a setting that is new');
	($rc, $out, $err) = run_it(@upgrade, '--yes');
	is($rc, 1, '... is in the way');
	like(
		$out,
		qr/^setting work_mem differs: '7MB' on PostgreSQL \d+, '4MB' on /m,
		'a setting that has changed since is named') or diag($out);
	like(
		$err,
		qr/schema of database "shop" differs between the old and the new cluster.*Name: there; Type: VIEW/s,
		'... and named') or diag($out, $err);
	is(at($new_port, 'DROP VIEW there'), '', 'it goes');
	# Use the extension's schema, because it is not compared.
	is( QuorumMajorUpgrade::at(
			$new_port, 'postgres', 'CREATE VIEW quorum.his AS SELECT; ALTER VIEW quorum.his OWNER TO frank'),
		'',
		'a role that has gone owns something there');
}

change('to the new release', qr/^PostgreSQL $release accepts writes after a pause of \d\.\d s$/m);
is(at($new_port, 'TABLE built'), '1', 'a materialized view that could not be refreshed there has its row');
like(
	$err,
	qr/warning: could not drop role frank in the PostgreSQL \d+ cluster, because it owns objects there\n.*The role was kept, but can no longer log in: .*(?:his|postgres)/m,
	'... and a role that could not be dropped') or diag($err);
is(QuorumMajorUpgrade::at($new_port, 'postgres', 'DROP VIEW quorum.his; DROP ROLE frank'),
	'', '... until nothing is left there');
is(at($new_port, $objects), ask(1, $objects), 'large objects are the same');
like(
	at($new_port, $objects),
	qr/^4711\|.*as changed\n4713\|app\|.*\n4714\|.*=r.*\|it's new\|$/s,
	'... with their rights') or diag(at($new_port, $objects));
is(at($new_port, <<"SQL"), '', 'the subscription is led over');
ALTER SUBSCRIPTION news SET (slot_name = NONE);
DROP SUBSCRIPTION news;
CREATE SUBSCRIPTION news $from WITH (create_slot = false, slot_name = 'news', copy_data = false, enabled = false);
SELECT pg_replication_origin_advance('pg_' || oid, '$position') FROM pg_subscription WHERE subname = 'news';
ALTER SUBSCRIPTION news ENABLE;
SQL
theirs('INSERT INTO news VALUES (3)');
wait_until('the last row', sub { at($new_port, 'SELECT max(id) FROM news') eq '3' });
is(at($new_port, 'SELECT array_agg(id ORDER BY id) FROM news'), '{1,2,3}', '... and brings each row once');
is( at( $new_port,
		'ALTER SUBSCRIPTION news DISABLE; ALTER SUBSCRIPTION news SET (slot_name = NONE); DROP SUBSCRIPTION news'),
	'',
	'... and goes');
at($new_port, q{SELECT lo_put(4713, 0, 'IS'), lo_unlink(4714)});

is(at($new_port, 'SELECT count(*) FROM late'), '100', 'the rows of the late table are there');
like(at($new_port, q{SELECT rolname FROM pg_roles WHERE rolname = 'later'}), qr/later/, '... and the late role');
is(at($new_port, $shared), $expected, '... and all that was given to roles, or taken away from them');
is(at($new_port, q{SELECT nextval('numbers')}), '1001', 'a sequence goes on where setval() has put it');
is( (run_it(
		'psql', '-XAtqw', '-d', "host=127.0.0.1 port=$new_port dbname=shop user=app password=changed",
		'-c', 'SELECT 1'))[1],
	"1\n",
	'... and the new password');

($rc, $out, $err) = run_it(@upgrade, '--remove', '--yes');
is($rc, 1, 'what clients write to is not removed');
like($err, qr/clients have already been switched to the upgraded copy/, '... as it says') or diag($out, $err);
{
	# Break quorum.get_turn() on the old leader, so that the command cannot tell which cluster accepts writes.
	my $function =
	  'SET quorum.write_in_standby = on; SET default_transaction_read_only = off; UPDATE pg_proc SET prosrc = $$%s$$ WHERE prosrc = $$%s$$';
	is(QuorumMajorUpgrade::at($port{1}[0], 'postgres', sprintf $function, 'gone', 'pgq_get_turn'),
		'', 'when it is not known whether they do');
	($rc, $out, $err) = run_it(@upgrade, '--remove', '--yes');
	like($err, qr/could not determine which cluster accepts client writes/, '... it is not removed either')
	  or diag($out, $err);
	is(QuorumMajorUpgrade::at($port{1}[0], 'postgres', sprintf $function, 'pgq_get_turn', 'gone'),
		'', '... and it is known again');
}

# Grant a predefined role that the old PostgreSQL version does not have.
at($new_port, 'GRANT pg_maintain TO later') if $old < 17 && (QuorumMajorUpgrade::release() // 0) >= 17;
change('back', qr/^PostgreSQL $old accepts writes after a pause of \d\.\d s$/m, '--back');
like(
	$err,
	qr/warning: skipped a statement that refers to an object missing in PostgreSQL $old: .*pg_maintain/,
	'... without a role that it does not know') if $old < 17 && (QuorumMajorUpgrade::release() // 0) >= 17;
is(ask(1, q{SELECT nextval('numbers')}), '1002', 'the sequence goes on there, too');
like(ask(1, $objects), qr/\n4713\|app\|.*IS it was$/, 'large objects go back as well') or diag(ask(1, $objects));

# Simulate a systemd unit for the old server.  The command must warn that the new server has none.
my $unit = PostgreSQL::Test::Utils::tempdir();
append_to_file("$unit/group", "0::/system.slice/shop.service\n");
QuorumMajorUpgrade::make_program("$unit/systemctl",
	'echo ' . (split /\n/, slurp_file(directory(2) . '/postmaster.pid'))[0]);
{
	local @ENV{qw(PATH LD_PRELOAD)} = ("$unit:$ENV{PATH}", QuorumMajorUpgrade::group_of_processes("$unit/group") // '');
	change('forth again', qr/^PostgreSQL $release accepts writes after a pause of \d\.\d s$/m);
	like(
		$err,
		qr/warning: systemd unit "shop\.service" starts the old server at boot, but no unit starts the new server yet\n.*Create a systemd unit for each new server/,
		'... and what is left to do for the next start of its host') if $ENV{LD_PRELOAD};
}

# Allow a few errors: a session that connects just before a cutover may start its transaction just after it.
cmp_ok(scalar($clients->failed), '<=', 6, 'hardly a client saw an error') or diag($clients->said);

# ---- kill the command at a random moment ---------------------------------------------------------

srand(my $seed = $ENV{SEED} // 7);
diag("SEED=$seed");
for my $round (1 .. $ENV{ROUNDS} // 2)
{
	my @back = $round % 2 ? ('--back') : ();
	my $run = IPC::Run::start([ @upgrade, '--yes', @back ], '<', \'', '>', \my $begun, '2>&1');
	usleep(int rand 3_000_000);
	$run->kill_kill(grace => 0);
	change("killed, and asked again" . (@back ? ' to go back' : ''), qr/accepts writes/, @back);
}

# ---- Ctrl-C -------------------------------------------------------------------------------------------------

# After SIGINT the command must clean up, so that clients can write without a further command.
for my $round (1 .. 2)
{
	my $run = IPC::Run::start([ @upgrade, '--yes', '--back' ], '<', \'', '>', \my $said, '2>&1');
	usleep(int rand 4_000_000);
	$run->signal('INT');
	$run->finish;
	more();
}
change('the next one', qr/accepts writes/);

# ---- verify the rows -----------------------------------------------------------------------------

$clients->stop;
diag(
	sprintf '%d rows, %d clients saw an error, the longest pause was %.2f s',
	scalar($clients->done),
	scalar($clients->failed),
	$clients->longest_pause);
my $sql =
  'SELECT count(*), count(DISTINCT (writer, number)), (SELECT count(*) FROM keyless), (SELECT count(*) FROM audit) FROM orders';
my ($rows) = (run_it('psql', '-XAtqw', '-d', "host=$sockets port=$new_port dbname=shop", '-c', $sql))[1] =~ /(.*)/;
my $acked = $clients->done;
like($rows, qr/^(\d+)\|\1\|\1\|\1$/, 'each row is there once, in every table, also what a trigger ENABLE ALWAYS writes')
  or diag($rows);
cmp_ok((split /\|/, $rows)[0], '>=', $acked, 'no acknowledged row is missing');
cmp_ok((split /\|/, $rows)[0], '<=', $acked + $clients->failed, '... and there is no other');

# ---- the new server crashes ----------------------------------------------------------------------

is((run_it('pg_ctl', 'stop', '-D', directory(2) . ".$release", '-m', 'immediate'))[0], 0, 'the new server is gone');
($rc, $out, $err) = run_it(@upgrade, '--yes');
is($rc, 0, '... and the same command starts it') or diag($out, $err);
is(at($new_port, 'SELECT count(*) FROM pg_subscription'), '0', '... which follows nobody') or diag($out, $err);
my $either = "host=$sockets,$sockets port=$new_port,$port{5}[0] dbname=shop target_session_attrs=read-write";
is((run_it('psql', '-XAtqw', '-d', $either, '-c', 'INSERT INTO late VALUES (0) RETURNING id'))[1],
	"0\n", '... and its cluster accepts writes');

# ---- finishing the upgrade -----------------------------------------------------------------------

ask(1, q{SELECT pg_create_logical_replication_slot('cdc', 'pgoutput')});
($rc, $out, $err) = run_it(@upgrade, '--finish', '--yes');
is($rc, 1, 'a reader of the old cluster has to go first');
like($err, qr/logical replication slot "cdc" in database "shop" \(pgoutput\), which is inactive/, '... and is named')
  or diag($err);
ask(1, q{SELECT pg_drop_replication_slot('cdc')});
($rc, $out, $err) = run_it(@upgrade, '--finish', '--yes');
is($rc, 0, 'the way back ends') or diag($out, $err);
my $left =
  q{SELECT (SELECT count(*) FROM pg_publication) + (SELECT count(*) FROM pg_subscription) + (SELECT count(*) FROM pg_roles WHERE rolname = 'quorum_upgrade') + (SELECT count(*) FROM pg_replication_slots WHERE plugin IS NOT NULL)};
is((run_it('psql', '-XAtqw', '-d', "host=$sockets port=$new_port dbname=shop", '-c', $left))[1],
	"0\n", 'nothing is left of it');

done_testing();
