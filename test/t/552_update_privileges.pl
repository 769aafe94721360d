# Test that the privileges which users have granted or revoked survive an update from each release, followed by a
# dump and restore, and that a role which had privileges can be dropped in between.  Also test that default privileges
# reach no object that an installation or an update creates.

use QuorumTest;
use FindBin;
use PostgreSQL::Test::Cluster;

my $node = PostgreSQL::Test::Cluster->new('plain');
$node->init;
$node->append_conf('postgresql.conf', 'jit = off');
$node->start;
$node->safe_psql('postgres', 'CREATE DATABASE copy; CREATE ROLE kept');

my $dump = PostgreSQL::Test::Utils::tempdir() . '/dump';
my $privileges = <<'SQL';
SELECT name, unnest(acl)::text FROM (
	SELECT oid::regprocedure::text, proacl FROM pg_proc WHERE pronamespace = 'quorum'::regnamespace
	UNION ALL SELECT relname, relacl FROM pg_class WHERE relnamespace = 'quorum'::regnamespace
	UNION ALL SELECT nspname, nspacl FROM pg_namespace WHERE nspname = 'quorum') o(name, acl)
ORDER BY 1, 2
SQL

for my $version (map { "1.$_" } 0 .. 7)
{
	my $before = $node->safe_psql('postgres', <<"SQL");
CREATE EXTENSION pg_quorum VERSION '$version';
CREATE ROLE dropped;
GRANT USAGE ON SCHEMA quorum TO kept, dropped;
GRANT SELECT ON ALL TABLES IN SCHEMA quorum TO kept, dropped;
GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA quorum TO kept, dropped WITH GRANT OPTION;
GRANT EXECUTE ON FUNCTION quorum.resume TO pg_monitor;
REVOKE EXECUTE ON FUNCTION quorum.lag, quorum.lag_interval FROM pg_monitor;
ALTER DEFAULT PRIVILEGES GRANT EXECUTE ON FUNCTIONS TO dropped;
ALTER EXTENSION pg_quorum UPDATE TO '1.7';
$privileges
SQL
	my $after = $node->safe_psql('postgres', "ALTER EXTENSION pg_quorum UPDATE TO '1.8'; $privileges");
	is($after =~ s/^quorum\.health\(.*\n//mgr, $before, "$version: the repair changes no privilege");

	$after = $node->safe_psql('postgres',
		"ALTER EXTENSION pg_quorum UPDATE; DROP OWNED BY dropped; DROP ROLE dropped; $privileges");
	$node->command_ok([ 'pg_dump', '--no-sync', '-Fc', '-f', $dump, 'postgres' ], "$version: dump");
	$node->command_ok([ 'pg_restore', '-d', 'copy', $dump ], "$version: restore");
	is($node->safe_psql('copy', $privileges), $after, "$version: the copy has the same privileges");
	$node->safe_psql($_, 'DROP EXTENSION pg_quorum') for qw(postgres copy);
}

# ---- the functions behind the views ----

$node->safe_psql('postgres', <<'SQL');
CREATE EXTENSION pg_quorum VERSION '2.0';
CREATE VIEW survival AS SELECT * FROM quorum.get_survival();
REVOKE EXECUTE ON FUNCTION quorum.get_members FROM pg_monitor;
ALTER EXTENSION pg_quorum UPDATE;
SQL
is($node->safe_psql('postgres', q{SELECT has_function_privilege('pg_monitor', 'quorum.get_members()', 'EXECUTE')}),
	'f', 'the update of a function keeps what a user has revoked');
like(
	($node->psql('postgres', "SET ROLE kept; SELECT * FROM quorum.$_"))[2],
	qr/permission denied for function get_status/,
	"a role without a grant reads no column through $_") for 'get_survival()', 'get_status_columns() AS s (phase text)';
$node->command_ok([ 'pg_dump', '--no-sync', '-Fc', '-f', $dump, 'postgres' ], 'a view on a removed function: dump');
$node->command_ok([ 'pg_restore', '-d', 'copy', $dump ], '... and restore');
is($node->safe_psql('copy', 'SELECT count(*) FROM survival'), 1, '... and the view works');
$node->safe_psql($_, 'DROP EXTENSION pg_quorum CASCADE') for qw(postgres copy);

# ---- default privileges ----

my $defaults = join '', map {
	"ALTER DEFAULT PRIVILEGES GRANT ALL ON $_ TO PUBLIC;
	ALTER DEFAULT PRIVILEGES GRANT ALL ON $_ TO \"An app\", pg_monitor WITH GRANT OPTION;"
} qw(FUNCTIONS TABLES SEQUENCES TYPES SCHEMAS);
my $effective = <<'SQL';
SELECT kind, pg_describe_object(classid, objid, 0), unnest(acl)::text FROM (
	SELECT 'now', tableoid, oid, coalesce(proacl, acldefault('f', proowner)) FROM pg_proc
	UNION ALL SELECT 'now', tableoid, oid, coalesce(relacl, acldefault(translate(relkind::text, 'Sv', 'sr')::"char", relowner))
	FROM pg_class WHERE relkind IN ('r', 'v', 'S')
	UNION ALL SELECT 'now', tableoid, oid, typacl FROM pg_type
	UNION ALL SELECT 'now', tableoid, oid, nspacl FROM pg_namespace
	UNION ALL SELECT 'initially', classoid, objoid, initprivs FROM pg_init_privs
	WHERE initprivs::text <> acldefault('s', 10)::text) o(kind, classid, objid, acl)
	JOIN pg_depend USING (classid, objid) JOIN pg_extension e ON e.oid = refobjid AND extname = 'pg_quorum' AND deptype = 'e'
ORDER BY 1, 2, 3
SQL
my $reset = 'DROP EXTENSION pg_quorum; DROP OWNED BY "An app"; DELETE FROM pg_default_acl';
my $named = $node->safe_psql('postgres', qq{CREATE ROLE "An app"; CREATE EXTENSION pg_quorum; $effective; $reset});

$node->safe_psql('postgres', 'CREATE ROLE "An admin" SUPERUSER');
my $stored = $node->safe_psql('postgres', "$defaults SELECT * FROM pg_default_acl ORDER BY oid");
is($node->safe_psql('postgres', "CREATE EXTENSION pg_quorum; $effective"),
	$named, 'an installation ignores default privileges');
is($node->safe_psql('postgres', 'SELECT * FROM pg_default_acl ORDER BY oid'), $stored, '... and preserves them');
is( $node->safe_psql(
		'postgres', qq{DROP EXTENSION pg_quorum; BEGIN; SET ROLE "An admin"; $defaults CREATE EXTENSION pg_quorum;
		CREATE TABLE later (); SELECT has_table_privilege('An app', 'later', 'SELECT'),
		has_function_privilege('An app', 'quorum.resume()', 'EXECUTE'); ROLLBACK; CREATE EXTENSION pg_quorum; $reset}),
	't|f',
	'... also those of another superuser, for the rest of the transaction');

for my $version (map { "1.$_" } 0 .. 9)
{
	my $after = $node->safe_psql('postgres', <<"SQL");
CREATE EXTENSION pg_quorum VERSION '$version';
GRANT EXECUTE ON FUNCTION quorum.resume TO "An app";
$defaults
ALTER DEFAULT PRIVILEGES IN SCHEMA quorum GRANT EXECUTE ON FUNCTIONS TO kept;
ALTER EXTENSION pg_quorum UPDATE;
$effective; DROP OWNED BY kept; $reset
SQL
	is( join(' ', $after =~ /quorum\.(\w+).*"An app"=X\//g),
		$version lt '1.4' ? 'failover resume' : 'resume',
		"$version: a user's own grant stays");
	is($after =~ s/^now.*"An app"=X\/.*\n//mgr, $named, "$version: an update ignores default privileges");
}

# An installation of 1.8 has granted them.  The update finds them also if the default privileges are gone, or if a
# dump has changed the order of the grants.
my %traces = (
	'are unchanged' => '',
	'were revoked' =>
	  join('', map { qq{ALTER DEFAULT PRIVILEGES REVOKE ALL ON $_ FROM "An app";} } qw(FUNCTIONS TABLES SCHEMAS)),
	'were restored' => q{UPDATE pg_proc SET proacl = ARRAY(SELECT a FROM unnest(proacl) a ORDER BY a::text ~ 'An app')
		WHERE pronamespace = 'quorum'::regnamespace});
for my $case (sort keys %traces)
{
	my $after = $node->safe_psql('postgres', ($defaults =~ s/, pg_monitor//gr) . <<"SQL");
SET client_min_messages = error;
CREATE EXTENSION pg_quorum VERSION '1.8';
GRANT EXECUTE ON FUNCTION quorum.switchover, quorum.read_data_file(text) TO kept;
$traces{$case};
ALTER EXTENSION pg_quorum UPDATE;
$effective
SQL
	is( join(' ', $after =~ /^now\|\w+ (?:quorum\.)?(\w+).*\|"An app"=/mg),
		'acquire assert_lease config_set get_lease release renew quorum config leases',
		"the update revokes default privileges that $case");
	is(join(' ', $after =~ /quorum\.(\w+).*\|kept=/g), 'read_data_file switchover', '... and no deliberate grant');
	like(
		($node->psql('postgres', q{SET ROLE kept; SELECT quorum.read_data_file('PG_VERSION')}))[2],
		qr/must be superuser or have the REPLICATION attribute/,
		'a grant alone does not allow reading data files');
	$node->safe_psql('postgres', $reset);
}

is($node->safe_psql('postgres', <<"SQL"), 't', 'default privileges in another schema are no reason to revoke a grant');
CREATE EXTENSION pg_quorum VERSION '1.9';
ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT SELECT ON TABLES TO "An app";
GRANT SELECT ON ALL TABLES IN SCHEMA quorum TO "An app";
ALTER EXTENSION pg_quorum UPDATE;
SELECT has_table_privilege('An app', 'quorum.status', 'SELECT');
$reset
SQL

# The query in the release notes revokes the rest.
my ($revokes) =
  slurp_file("$FindBin::RealBin/../../docs/releases.md") =~ /^### Check default privileges.*?```sql\n(.*?)```/ms;
$node->safe_psql('postgres', $defaults =~ s/ WITH GRANT OPTION//gr . <<'SQL');
CREATE EXTENSION pg_quorum VERSION '1.8';
UPDATE pg_init_privs SET initprivs = proacl FROM pg_proc p WHERE objoid = p.oid AND pronamespace = 'quorum'::regnamespace;
SQL
$node->safe_psql('postgres', 'ALTER EXTENSION pg_quorum UPDATE');
$node->safe_psql('postgres', $node->safe_psql('postgres', $revokes));
is($node->safe_psql('postgres', $effective),
	$named, 'the statements from the manual revoke them from an existing installation');
$node->safe_psql('postgres', qq{ALTER DEFAULT PRIVILEGES REVOKE ALL ON $_ FROM "An app"})
  for qw(FUNCTIONS TABLES SEQUENCES TYPES SCHEMAS);
is($node->psql('postgres', 'DROP ROLE "An app"'), 0, '... and the role can be dropped');

done_testing();
