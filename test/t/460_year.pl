# A few weeks of ordinary days, always the same ones: what the product says is held against what then happens. "make year" draws others.

use QuorumTest;
use FindBin ();
use lib "$FindBin::RealBin/../year";
use YearDays;
use YearPlay;

my ($writer) = grep { -x } map { "$FindBin::RealBin/../../$_" } qw(writer build/drill/writer) or die "the writer is not built: make writer\n";
my $play = YearPlay->new(directory => PostgreSQL::Test::Utils::tempdir(), writer => $writer,
	ports => [ map { PostgreSQL::Test::Cluster::get_free_port() } 1 .. 22 ]);

# What years have found. Each line once ended as it should not.
my @found = (
	# It hung: a leader restarts only while its successor could commit, and the command ends when that takes too long.
	'stop n3', 'pg_quorum restart -D n1 -U dba --yes --wait=3 n1', 'start n3',
	# It had the rights of the role that this one has by default.
	q{accustomed 'role = report' pg_quorum settings -D n1 -U dba --yes work_mem=5MB});

for my $seed (split ' ', $ENV{SEED} // '1')
{
	my ($cluster, @days) = YearDays::draw($seed, $ENV{DAYS} // 20, split ' ', $ENV{WITH} // '');
	my @lines = ($cluster, splice(@found), @days);
	my $finding = $play->lines(@lines);
	ok(!$finding, "SEED=$seed: what was said is what happened") or diag("$finding->{what}\n$finding->{line}\n$finding->{text}\n", YearPlay::script($finding, @lines[ 0 .. $finding->{number} - 1 ]));
}

done_testing();
