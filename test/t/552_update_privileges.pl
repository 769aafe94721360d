# Test that the privileges which users have granted or revoked survive an update from each release, followed by a
# dump and restore, and that a role which had privileges can be dropped in between.

use QuorumTest;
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

done_testing();
