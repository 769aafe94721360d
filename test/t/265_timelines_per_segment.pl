# Test that the leader switches to a new WAL segment once many timelines begin in the current one.  Each
# timeline has its own copy of that segment, and none can be removed until WAL has moved past it.

use QuorumTest;

my $cluster = QuorumCluster->new(
	'crowded',
	nodes => 1,
	initdb => ['--wal-segsize=1'],
	conf => "min_wal_size = 2MB\nmax_wal_size = 4MB\nautovacuum = off");
my $leader = $cluster->leader;

# Each restart of the only member begins a new term and timeline.
$leader->safe_psql('postgres', 'SELECT pg_switch_wal()');
for my $count (1 .. 8)
{
	$leader->stop('fast');
	$cluster->start($leader);
	$cluster->wait_for_leader;
}
my $shared = substr $leader->safe_psql('postgres', 'SELECT pg_walfile_name(pg_current_wal_insert_lsn())'), 8;
cmp_ok(scalar(() = glob $leader->data_dir . "/pg_wal/*$shared"), '>=', 8, 'each has a file of its own for it');
$cluster->wait_until(
	'the next segment',
	sub {
		return
		  substr($leader->safe_psql('postgres', 'SELECT pg_walfile_name(pg_current_wal_insert_lsn() + 1)'), 8)
		  gt $shared;
	});
like(
	$cluster->log_since($leader),
	qr/quorum: 8 timelines begin in the current WAL segment/,
	'a leader leaves a segment that eight share');
$cluster->wait_until(
	'their files are gone',
	sub {
		$leader->safe_psql('postgres', 'CREATE TABLE IF NOT EXISTS t (); SELECT pg_switch_wal(); CHECKPOINT');
		return !(() = glob $leader->data_dir . "/pg_wal/*$shared");
	});
pass('... and their files are removed');

done_testing();
