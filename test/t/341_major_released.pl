# Test this release on what the major upgrades of the last release leave: an unfinished copy must lose nothing, and the
# result of a finished upgrade, with a copy or in place, must take the update.

use QuorumTest;
use QuorumByCommand;
use QuorumMajorUpgrade;
use QuorumStrict without => ['final_reject'];    # it would hide the cluster-wide rules that the copy needs
use QuorumUpgrade qw(%dir $old_path installation install_package last_release version_of);

my ($released, $version) = last_release();
plan skip_all => 'the last release has no upgrade with a copy' if $version ne '2.0';
plan skip_all => 'PostgreSQL 16 cannot pose as the next release' if QuorumMajorUpgrade::major() == 16;
my ($this_version) = version_of("$dir{sharedir}/extension");
my $root = installation('major', "$released/pg_quorum.so");
install_package($root, $released);
$ENV{PATH} = "$root$old_path/bin:$ENV{PATH}";

# Return a command's exit code and all that it prints.
sub command
{
	my @arguments = @_;
	return join ' ', run_it('pg_quorum', @arguments);
}

# Node 1 is upgraded with a copy, which is node 2.  Node 3 is upgraded in place, and becomes node 4.
$port{4} = $port{3};
push @settings, '--set=wal_level=logical', '--set=wal_retrieve_retry_interval=500ms';
for my $node (1, 3)
{
	like(command('init', '--initdb', place($node), '--allow=127.0.0.1/32', "--token-file=$token.$node", @settings),
		qr/^0 /, 'a cluster of the last release');
	ask($node, $_) // fail($_)
	  for 'CREATE TABLE t AS SELECT 0 AS id', 'CREATE ROLE watcher',
	  'CREATE VIEW turns AS SELECT * FROM quorum.get_turn()',
	  'GRANT EXECUTE ON FUNCTION quorum.get_turn() TO watcher';
}
ask(3, 'CREATE VIEW expecting AS SELECT quorum.expect_clients()::text') // fail('a view on a removed function');
my $programs = PostgreSQL::Test::Utils::tempdir();
my $next = QuorumMajorUpgrade::stand_in($programs, split /\|/,
	ask(1, q{SELECT pg_encoding_to_char(encoding), datcollate FROM pg_database WHERE datname = 'template0'}));
my @to = ("--to=$next", "--new-bindir=$programs");
my @copy = (
	'upgrade', '-D', directory(1), @to, '--new-pgdata=' . directory(2),
	"--new-port=$port{2}[0]", "--address=127.0.0.1:$port{2}[1]",
	'--trust-table-owners');

sub restart_both
{
	for my $node (1, 2)
	{
		is((run_it('pg_ctl', 'restart', '-w', '-D', directory($node), '-l', directory($node) . '/server.log'))[0],
			0, "node $node restarts");
		wait_until('it leads', sub { (ask($node, 'SELECT gate FROM quorum.status') // '') eq 'open' });
	}
	return;
}

# Install this release while the copy exists, write the row $id to the node $writable, and return to the last release.
sub install_too_early
{
	my ($writable, $id) = @_;
	my $step = qr/upgrade with a copy .*pg_quorum 2\.0 .*--finish/s;

	install_package($root);
	like(command(qw(restart --all --yes -D), directory($_)), qr/^1 .*$step/s, 'the rolling update refuses') for 1, 2;
	restart_both();
	like(ask($_, 'SELECT quorum.library_version()'), qr/^\Q$this_version\E\b/, 'it runs this release anyway') for 1, 2;
	like(command('check', '-D', directory($_)), qr/^1 .*FAIL a major $step/s, '... and check fails') for 1, 2;
	like(command('upgrade', '-D', directory(1), @$_), qr/^1 .*$step/s, "upgrade $_->[0] refuses")
	  for ['--lost'], [ '--in-place', '--yes', @to ];
	is(ask($writable, "INSERT INTO t VALUES ($id) RETURNING id"), $id, 'one cluster accepts writes');
	like(
		QuorumMajorUpgrade::at($port{$writable}[0], 'postgres', 'ALTER TABLE t ADD lost int'),
		qr/cannot continue a major upgrade with a copy/,
		'... but no DDL that the other would miss');
	like(
		QuorumMajorUpgrade::at(
			$port{ 3 - $writable }[0],
			'postgres', 'SET default_transaction_read_only = off; BEGIN READ WRITE; INSERT INTO t VALUES (-1); COMMIT'),
		qr/read-only/,
		'the other one stays read-only');
	install_package($root, $released);
	restart_both();
	return wait_until('the last release to replicate the row',
		sub { (ask(3 - $writable, 'SELECT max(id) FROM t') // '') eq $id });
}

like(command(@copy), qr/^0 .*has caught up/s, 'the last release makes a copy');
install_too_early(1, 1);
like(command(@copy, '--yes'), qr/^0 .*accepts writes after/s, 'the last release performs the cutover');
install_too_early(2, 2);
like(command(@copy, '--finish', '--yes'), qr/^0 .*the upgrade is finished/s, '... and finishes the upgrade');
like(command(qw(upgrade --in-place --yes -D), directory(3), @to, '--new-pgdata=' . directory(4)),
	qr/^0 /, 'it upgrades another cluster in place');

install_package($root);
for my $node (2, 4)
{
	like(command(qw(restart --all --yes -D), directory($node)), qr/^0 /, "the upgraded node $node takes the update");
	is(ask($node, q{SELECT extversion FROM pg_extension WHERE extname = 'pg_quorum'}),
		$this_version, '... of its SQL objects');
	unlike(command('check', '-D', directory($node)), qr/with a copy/, '... check finds no copy');
	is( ask($node,
			q{SELECT standby_cluster, has_function_privilege('watcher', 'quorum.get_turn()', 'EXECUTE') FROM turns}),
		'f|t',
		'... a view and a grant survive');
	is(ask($node, 'CREATE TABLE later ()'), '', '... and it accepts DDL');
}
is(ask(2, 'SELECT array_agg(id ORDER BY id) FROM t'), '{0,1,2}', 'the former copy has each row once');
is(ask(2, q{SELECT to_regproc('quorum.expect_clients') IS NULL}), 't', 'the functions of the cutover are gone');
is(ask(4, q{SELECT to_regclass('expecting')}), 'expecting', '... unless a view needs them');

done_testing();
