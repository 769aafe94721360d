# Upgrade the database that PostgreSQL's regression tests leave behind.  It contains nearly every kind of object.
# Set REGRESSION to the src/test/regress directory of the PostgreSQL version under test.

use QuorumTest;
use QuorumByCommand;
use QuorumMajorUpgrade;

plan skip_all => 'REGRESSION names no sources of PostgreSQL' unless $ENV{REGRESSION} && -d "$ENV{REGRESSION}/sql";

push @settings, '--set=max_prepared_transactions=0', '--set=synchronous_commit=off';
my ($release, @upgrade) = QuorumMajorUpgrade::cluster();
$database = 'postgres';

# ---- the database --------------------------------------------------------------------------------------

my $work = PostgreSQL::Test::Utils::tempdir();
my ($include, $libdir) = map { my $value = `pg_config --$_`; chomp $value; $value } qw(includedir-server pkglibdir);
is( (run_it('gcc', '-shared', '-fPIC', '-w', "-I$include", '-o', "$work/regress.so", "$ENV{REGRESSION}/regress.c"))[0],
	0,
	'the library of the tests');
my ($rc, $out, $err) = run_it(
	"$libdir/pgxs/src/test/regress/pg_regress", "--inputdir=$ENV{REGRESSION}",
	"--outputdir=$work", "--bindir=",
	"--dlpath=$work", "--host=$sockets",
	"--port=$port{1}[0]", '--max-concurrent-tests=20',
	"--schedule=$ENV{REGRESSION}/parallel_schedule");
like($out, qr/\d{3} tests (?:passed|failed)/, 'the tests have run') or diag($out, $err);
diag($1) if $out =~ /(\d+ of \d+ tests \w+)/;

# Drop what no upgrade can carry over: functions from the version-specific regress.so, and the objects that
# PostgreSQL::Test::AdjustUpgrade removes.
$database = 'regression';
while (my $function = ask(1, q{SELECT oid::regprocedure FROM pg_proc WHERE probin ~ 'regress' LIMIT 1}))
{
	last if !defined ask(1, "DROP FUNCTION $function CASCADE");
}
ask(1, $_) for 'ALTER TABLE tab_core_types DROP COLUMN aclitem', 'DROP TABLE gtest_normal_child, gtest_normal_child2';
# PostgreSQL 19 prints LSNs in a different format, which would make the dumps differ.
my @positions = $release < 19 ? () : map { "UPDATE $_ = NULL" } 'tab_core_types SET pg_lsn',
  map { "brintest$_ SET lsncol" } '', '_multi', '_bloom';
ask(1, $_) for @positions;
cmp_ok(ask(1, 'SELECT count(*) FROM pg_class WHERE oid > 16384'), '>', 1000, 'a database with everything');
QuorumMajorUpgrade::make_unusual('regression');

QuorumMajorUpgrade::in_place(\@upgrade, 'regression');

done_testing();
