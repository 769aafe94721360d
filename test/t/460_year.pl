# Run a few weeks of the year test (test/year) with a fixed seed.  It performs routine operations, and compares what
# pg_quorum reports with what happens.  "make year" runs other seeds.

use QuorumTest;
use FindBin ();
use lib "$FindBin::RealBin/../year";
use YearDays;
use YearPlay;

my ($writer) = grep { -x } map { "$FindBin::RealBin/../../$_" } qw(writer build/drill/writer)
  or die "the writer is not built: make writer\n";
my $play = YearPlay->new(
	directory => PostgreSQL::Test::Utils::tempdir(),
	writer => $writer,
	ports => [ map { PostgreSQL::Test::Cluster::get_free_port() } 1 .. 22 ]);

# Regression cases: command lines that once failed in a run of "make year".
my @found = (
	# With a standby down, the leader cannot restart without blocking commits.  The command must time out, not hang.
	'stop n3', 'pg_quorum restart -D n1 -U dba --yes --wait=3 n1', 'start n3',
	# The command must keep its superuser rights even if ALTER ROLE has set a default "role" for its user.
	q{accustomed 'role = report' pg_quorum settings -D n1 -U dba --yes work_mem=5MB});

for my $seed (split ' ', $ENV{SEED} // '1')
{
	my ($cluster, @days) = YearDays::draw($seed, $ENV{DAYS} // 20, split ' ', $ENV{WITH} // '');
	my @lines = ($cluster, splice(@found), @days);
	my $finding = $play->lines(@lines);
	ok(!$finding, "SEED=$seed: what was said is what happened")
	  or diag(
		"$finding->{what}\n$finding->{line}\n$finding->{text}\n",
		YearPlay::script($finding, @lines[ 0 .. $finding->{number} - 1 ]));
}

done_testing();
