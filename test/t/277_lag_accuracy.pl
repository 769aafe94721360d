# Measure the lag that is reported for sound standbys at 200 commits a second, with two leases.
# The true lag is not negative, so each figure is an upper bound of the error.  TIMING=1 enforces the limits.

use QuorumTest;

my $seconds = 15;    # of sampling, for each lease
my $cluster = QuorumCluster->new('accuracy', nodes => 3);
my $leader = $cluster->leader;
my ($standby, $other) = $cluster->followers;
my $script = PostgreSQL::Test::Utils::tempdir() . '/insert.sql';
my @reports = (
	{ what => 'the leader about a standby', asked => $leader, about => $standby, limit_ms => 50 },
	{ what => 'a standby about itself', asked => $standby, about => $standby, limit_ms => 250 },
	{ what => 'a standby about another', asked => $standby, about => $other, limit_ms => 250 });

sub set_lease
{
	my ($lease) = @_;

	$_->safe_psql('postgres', "ALTER SYSTEM SET quorum.lease_duration = '$lease'; SELECT pg_reload_conf()")
	  for $cluster->nodes;
	$cluster->wait_until('the lease', sub { $cluster->on_leader('SHOW quorum.lease_duration') eq $lease });
	return;
}

# Start a session that stores its samples in $report->{samples}, in milliseconds, one on each line.
sub start_sampling
{
	my ($report) = @_;
	my $sql = "SELECT extract(epoch FROM quorum.lag_interval('$report->{about}{quorum_name}')) * 1000"
	  . " FROM generate_series(1, $seconds * 50) WHERE pg_sleep(random() / 25) IS NOT NULL";

	return IPC::Run::start([ 'psql', '-XAt', '-d', $report->{asked}->connstr('postgres'), '-c', $sql ],
		'>', \$report->{samples});
}

$leader->safe_psql('postgres', 'CREATE TABLE t (n int)');
append_to_file($script, 'INSERT INTO t VALUES (1)');
my $load = IPC::Run::start([ qw(pgbench -n -c 4 -R 200 -T 600 -f), $script, $leader->connstr('postgres') ],
	'>&', \my $load_output);

for my $lease (qw(2s 10s))
{
	set_lease($lease);
	my $rows = $cluster->on_leader('SELECT count(*) FROM t');
	$_->finish for map { start_sampling($_) } @reports;
	$rows = $cluster->on_leader('SELECT count(*) FROM t') - $rows;
	note("figure: lease $lease: $rows commits, load average " . (split ' ', slurp_file('/proc/loadavg'))[0]);
	cmp_ok($rows, '>', $ENV{TIMING} ? 180 * $seconds : 0, "lease $lease: the leader was busy");
	for my $report (@reports)
	{
		my @lags = sort { $a <=> $b } split ' ', $report->{samples};
		my @nonzero = grep { $_ > 0 } @lags;

		note(
			sprintf 'figure: %s: median %.0f ms, 95th percentile %.0f ms, median of the %d values above 0: %.0f ms',
			$report->{what},
			$lags[ @lags / 2 ],
			$lags[ @lags * 0.95 ],
			scalar @nonzero,
			$nonzero[ @nonzero / 2 ] // 0);
		is(scalar @lags, 50 * $seconds, "$report->{what}: the lag is always known");
		cmp_ok($lags[ @lags / 2 ], '<=', $report->{limit_ms}, '... and accurate') if $ENV{TIMING};
	}
}
$load->kill_kill;

done_testing();
