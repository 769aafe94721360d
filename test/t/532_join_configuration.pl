# Test which configuration a copy keeps in "pg_quorum join", who may read the leader's, and what "check" reports.

use QuorumTest;
use FindBin;
use QuorumByCommand qw(:DEFAULT command_output command_or_bail file_of pg_ctl);
use QuorumStrict admit => [ 'host all all 127.0.0.1/32 scram-sha-256', 'host all all ::1/128 scram-sha-256' ];

my $etc = PostgreSQL::Test::Utils::tempdir();

sub add { my ($number, $name, $text) = @_; return append_to_file(directory($number) . "/$name", $text) }
sub join_as { my ($number, @more) = @_; return command_or_bail('join', place($number), @settings, "\@$token", @more) }
sub findings { return (command_output('check', '-D', directory(1)))[1] }

sub rules_of
{
	my ($number) = @_;
	return ask($number, q{SELECT string_agg(user_name[1], ' ') FROM pg_hba_file_rules WHERE database = '{shop}'});
}

command_or_bail('init', '--initdb', place(1), @settings, '--set=cluster_name=first', '--allow=127.0.0.1/32',
	'--set=hot_standby=off', "--token-file=$token");
is(ask(1, 'SHOW hot_standby'), 'off', 'init keeps a value of hot_standby that the user specifies');
command_or_bail('hba', 'add', '-D', directory(1), 'host shop former 192.0.2.0/24 reject');
append_to_file("$etc/roles", "anna\n");
append_to_file("$etc/import.conf", "work_mem = 9MB\napp.text = 'a\\nb'\n");
add(1, 'pg_hba.conf', "host shop \@$etc/roles all scram-sha-256\n");
add(1, 'postgresql.conf', "work_mem = 7MB\ninclude '$etc/import.conf'\n");

add(1, 'postgresql.conf', "hot_standby = off\nssl = on\njit = off\n");
pg_ctl(1, 'restart');
leader();
like(
	command_or_bail('init', '-D', directory(1), '--yes', '--restart', "--token-file=$token"),
	qr/ALTER SYSTEM SET hot_standby = 'on'/,
	'init turns hot_standby on');

# ---- a copy whose included files exist ----

like(
	join_as(2, "--address=127.0.0.2:$port{2}[1]", '--set=ssl=true', '--set=jit=False'),
	qr/^differs from the leader: cluster_name$/m,
	'join prints what differs, but no derived listen address, and no other spelling of a value');
is(ask(2, 'SHOW hot_standby'), 'on', '... and keeps the correction of init');
is(file_of(2, 'postgresql.conf'), file_of(1, 'postgresql.conf'), 'a copy keeps its overridden lines and includes');
like(file_of(2, 'pg_hba.conf'), qr/^host shop \@/m, '... and its reference to a file');
is_eventually(sub { rules_of(2) }, 'former anna', '... and the place of the cluster-wide rules');

# ---- a copy of a standby that lacks them, because a base backup skips symbolic links ----

symlink "$etc/$_", directory(2) . "/$_" for 'roles', 'import.conf';
add(2, 'postgresql.conf', "include 'import.conf'\n");
add(2, 'pg_hba.conf', "host other \@roles all reject\n");
ask(2, 'ALTER SYSTEM SET temp_buffers = 2000');
symlink "$etc/roles", directory(1) . '/roles';
add(1, 'pg_hba.conf', "host shop \@roles all reject\n");
wait_until('n2 streams', sub { (command_output('status', '-D', directory(1)))[1] =~ / streams / });
like(join_as(3), qr/^copying n2.*^the copied postgresql.conf is not used/ms, 'an incomplete copy is not used');
is(ask(3, 'SHOW work_mem'), '9MB', '... and the member has the settings of the leader');
is(ask(3, 'SHOW app.text'), "a\nb", '... also one with a line break');
is(ask(3, 'SHOW temp_buffers'), '8MB', '... and none that ALTER SYSTEM has set on the standby');
is_eventually(sub { rules_of(3) }, 'former anna anna', '... and the rules of the leader, in their order');

# ---- postmaster.pid names another user's process, one that is no server, or a zombie ----

pg_ctl(3, 'stop');
my $zombie = open(my $pipe, '-|', qw(postgres --version)) or die "postgres: $!\n";
wait_until('a zombie', sub { slurp_file("/proc/$zombie/stat") =~ /\) Z / });
for my $pid (1, $$, $zombie)
{
	add(3, 'postmaster.pid', "$pid\n" . directory(3) . "\n0\n$port{3}[0]\n$sockets\n127.0.0.1\n");
	like(
		(command_output('uninstall', '--dry-run', '-D', directory(3)))[1],
		qr/no server is running/,
		'a stale process ID is no running server');
	unlink directory(3) . '/postmaster.pid';
}
close $pipe;
command_or_bail('rejoin', '--clone', '--yes', '-D', directory(3));
is_eventually(sub { ask(3, 'SHOW work_mem') }, '9MB', 'the inherited settings survive a clone');

# ---- a directory that this user cannot enter ----

mkdir "$etc/closed", 0;
like(
	(command_output('join', '-D', "$etc/closed", '--restored', "\@$token"))[1],
	qr/the address of this member is not known/,
	'the search for the default port does not preempt the checks of join');
rmdir "$etc/closed";

# ---- secrets ----

my $leader = leader();
my $read = 'SELECT count(*) > 0 FROM quorum.get_configuration()';
ask($leader, 'CREATE ROLE backup REPLICATION IN ROLE pg_monitor');
is(ask($leader, "SET ROLE backup; $read"), undef, 'a backup role cannot read the configuration');
is(ask($leader, "SET ROLE quorum_replicator; $read"), 't', "... but the members' role can");
ask($leader,
	'GRANT EXECUTE ON FUNCTION pg_show_all_file_settings, pg_hba_file_rules, pg_ident_file_mappings TO backup');
is(ask($leader, "SET ROLE backup; $read"), 't', '... and so can a role to which PostgreSQL shows the files');

# ---- check ----

unlike(findings(), qr/without TLS|clients that verify|error:/, 'check has no finding about TLS');

# The first four roles are as default privileges left them before release 1.9.  The others have only a user's grants.
my $exposed = 'by_function by_schema by_table by_former_default';
ask($leader, join('', map { "CREATE ROLE $_;" } split(' ', $exposed), 'operator', 'holder') . <<'SQL');
ALTER DEFAULT PRIVILEGES GRANT ALL ON FUNCTIONS TO by_function, holder;
ALTER DEFAULT PRIVILEGES GRANT ALL ON SCHEMAS TO by_schema, holder;
ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO by_table;
GRANT ALL ON FUNCTION quorum.force TO by_function, operator;
GRANT ALL ON SCHEMA quorum TO by_schema;
GRANT SELECT ON ALL TABLES IN SCHEMA quorum TO by_table, operator;
GRANT ALL ON ALL FUNCTIONS IN SCHEMA quorum TO by_former_default;
GRANT USAGE ON SCHEMA quorum TO holder;
GRANT EXECUTE ON FUNCTION quorum.acquire TO holder;
SQL
sub exposed_roles { return join ' ', sort(findings() =~ /^WARN +role (\S+) has administrative privileges/mg) }
is(exposed_roles(), join(' ', sort split ' ', $exposed), 'check names the roles that default privileges have reached');
my ($revokes) =
  slurp_file("$FindBin::RealBin/../../docs/releases.md") =~ /^### Check default privileges.*?```sql\n(.*?)```/ms;
ask($leader, ask($leader, $revokes));
is(exposed_roles(), '', '... and none after its advice');
ask($leader, 'REVOKE SELECT ON pg_default_acl FROM PUBLIC');
like(
	findings(),
	qr/privileges in schema quorum were not checked: permission denied for table pg_default_acl/,
	'check names the error that prevented the test of privileges');
ask($leader, 'GRANT SELECT ON pg_default_acl TO PUBLIC');

my $anywhere = "host all all all scram-sha-256\n";
my $rules = file_of(2, 'pg_hba.conf') =~ s/^hostnossl .*\n//mgr;
for (
	[ '', 1 ],
	[ "hostnossl all,replication all 0.0.0.0/0 reject\n", 1 ],
	[ "hostnossl all,replication all 0.0.0.0/0 reject\nhostnossl all,replication all ::/0 reject\n", 0 ],
	[ "hostnossl all,replication all 0.0.0.0/0 reject\nhostnossl all all ::1/128 reject\n$anywhere", 1 ],
	[ "hostnossl all,replication all 0.0.0.0/0 reject\nhostnossl all all ::/0 reject\n$anywhere", 0 ],
	[ "hostnossl all,replication quorum_replicator all reject\n", 0 ])
{
	my ($first, $expected) = @$_;
	truncate directory(2) . '/pg_hba.conf', 0;
	add(2, 'pg_hba.conf', $first . $rules);
	is(0 + (findings() =~ /role quorum_replicator can log in to n2 without TLS/),
		$expected, $expected ? 'check reports a login without TLS' : '... unless earlier rules reject it');
}
add($leader, 'own.pem', file_of($leader, 'pgsql_tmp.quorum/server.pem'));
chmod 0600, directory($leader) . '/own.pem';
add($leader, 'postgresql.conf', "ssl_cert_file = 'own.pem'\nssl_key_file = 'own.pem'\n");
pg_ctl($leader, 'reload');
like_eventually(
	\&findings,
	qr/clients that verify the certificate of n$leader will reject n\d, n\d/,
	'check reports voters without a certificate');
like(
	join_as(4, '--kind=learner', '--set=hot_standby=off'),
	qr/warning: clients that verify the leader's certificate will reject this member/,
	'... and so does join');
like(
	(command_output('uninstall', '--dry-run', '-D', directory(4)))[1],
	qr/hot_standby is off.*hint: Set hot_standby = on/s,
	'uninstall names the reason why a standby accepts no connections');

# ---- a read-only pg_hba.conf ----

$rules = file_of($leader, 'pg_hba.conf');
chmod 0400, directory($leader) . '/pg_hba.conf';
like(
	command_or_bail('init', '-D', directory($leader), '--allow=127.0.8.0/24', '--yes'),
	qr/the members need rules in \S+ which is read-only.*^hostssl replication quorum_replicator 127.0.8.0\/24 /ms,
	'init prints the rules for a read-only file');
is(file_of($leader, 'pg_hba.conf'), $rules, '... and leaves it alone');

# ---- timeouts of sessions ----

ask($leader, 'ALTER ROLE CURRENT_USER SET idle_session_timeout = 1');
is((command_output('uninstall', '--dry-run', '-D', directory($leader)))[0],
	0, 'an idle session of the command stays open');

done_testing();
