# Unarchived WAL survives if every member has been the leader while the archive was failing.

use QuorumTest;
use QuorumArchive;

my $archive = QuorumArchive->new;
my $cluster = QuorumCluster->new('former', nodes => 3, lease => 3000, initdb => $archive->initdb, conf => $archive->conf . 'max_wal_size = 1GB');

# Completes a segment and lets every member remove old WAL.  Returns the name of the segment and a position in it.
sub write_segment
{
	my $leader = $cluster->wait_for_leader;
	my $written = $leader->safe_psql('postgres', 'INSERT INTO t SELECT 0; SELECT pg_walfile_name(lsn), lsn FROM pg_switch_wal() lsn; CHECKPOINT');

	for my $standby ($cluster->followers)
	{
		$cluster->wait_for_replay($standby);
		$standby->safe_psql('postgres', 'CHECKPOINT');
	}
	return split /\|/, $written;
}

$cluster->leader->safe_psql('postgres', 'CREATE TABLE t (id int)');
$cluster->wait_for_followers;
my ($archived) = write_segment();
$cluster->wait_until('the archive works', sub { $archive->has($archived) });
$archive->shut;
my ($segment, $lsn) = write_segment();
write_segment() for 1 .. 2;

for my $next (map { $cluster->node($_) } 2, 3, 1)
{
	my $former = $cluster->leader;

	$cluster->let_lead($next);
	$cluster->wait_for_followers;
	is_eventually(sub { $cluster->ask($former, "SELECT bool_or(restart_lsn <= '$lsn') FROM pg_replication_slots") }, 't',
		'a former leader reserves the unarchived WAL');
	write_segment() for 1 .. 2;
	ok(-e $former->data_dir . "/pg_wal/$segment", '... and its restartpoints keep it');
}

$archive->open_again;
ok($cluster->seen_within(60, sub { write_segment(); return $archive->has($segment) }), 'the segment reaches the archive');
ok($cluster->seen_within(60, sub { write_segment(); return !grep { -e $_->data_dir . "/pg_wal/$segment" } $cluster->nodes }),
	'... and then every member removes it');

done_testing();
