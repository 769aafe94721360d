# Test the restore of a backup that was taken during a major upgrade with a copy, which release 2.0 had.

use QuorumTest;
use File::Basename qw(dirname);
use QuorumByCommand qw(:DEFAULT command_succeeds);

command_succeeds('a cluster', 'init', '--initdb', place(1), '--allow=127.0.0.1/32', "--token-file=$token", @settings);

# These objects are from ddl_replication.c and replication_access.c of release 2.0.
ask(1, $_) // die $_
  for 'CREATE ROLE quorum_upgrade LOGIN REPLICATION BYPASSRLS', 'CREATE SCHEMA quorum_upgrade',
  q{CREATE FUNCTION quorum_upgrade.note_command() RETURNS event_trigger LANGUAGE c AS '$libdir/pg_quorum', 'pgq_note_command'},
  q{CREATE EVENT TRIGGER "!quorum_note_end" ON ddl_command_end EXECUTE FUNCTION quorum_upgrade.note_command()};

my $archive = PostgreSQL::Test::Utils::tempdir();
my ($password) = slurp_file(directory(1) . '/pgsql_tmp.quorum/pgpass') =~ /:quorum_replicator:(\w+)/;
{
	local $ENV{PGPASSWORD} = $password;
	system_or_bail('pg_basebackup', '-D', directory(2), '-p', $port{1}[0],
		qw(-h 127.0.0.1 -U quorum_replicator -N -c fast));
}
system_or_bail('cp', glob(directory(2) . '/pg_wal/0*'), $archive);

my @restore = ('pg_quorum', 'restore', place(2), "--from=cp $archive/%f %p", '--no-archive', "--token-file=$token.2");
my ($rc, $out, $err) = run_it(@restore);
note "the first restore exits with $rc: $err";
is(ask(2, 'SELECT pg_is_in_recovery()'), 'f', 'the backup is recovered');
is(ask(2, 'CREATE TABLE later ()'), undef, '... but rejects DDL');

my ($steps) = slurp_file(dirname(__FILE__) . '/../../docs/releases.md') =~ /^```sql\n(DROP EVENT TRIGGER .*?)^```/ms;
ask(2, $_) // fail($_) for split(/\n/, $steps // die 'the release notes lack the steps'), 'DROP ROLE quorum_upgrade';
($rc, $out, $err) = run_it(@restore) if $rc != 0;
is($rc, 0, 'the restore completes') or diag($out, $err);
is(ask(2, 'CREATE TABLE later ()'), '', '... and the cluster accepts DDL');

done_testing();
