# Unarchived WAL survives if every member has been the leader while the archive was failing.

use QuorumTest;
use QuorumArchive;

my $archive = QuorumArchive->new;
my $cluster = QuorumCluster->new(
	'former',
	nodes => 3,
	lease => 3000,
	initdb => $archive->initdb,
	conf => $archive->conf . 'max_wal_size = 1GB');

# Completes a segment and lets every member remove old WAL.  Returns the name of the segment and a position in it.
sub write_segment
{
	my $leader = $cluster->wait_for_leader;
	my $written = $leader->safe_psql('postgres',
		'INSERT INTO t SELECT 0; SELECT pg_walfile_name(lsn), lsn FROM pg_switch_wal() lsn; CHECKPOINT');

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

sub reserves_wal
{
	my ($node) = @_;
	return $cluster->ask($node, "SELECT bool_or(restart_lsn <= '$lsn') FROM pg_replication_slots");
}

for my $next (map { $cluster->node($_) } 2, 3, 1)
{
	my $former = $cluster->leader;

	$cluster->let_lead($next);
	$cluster->wait_for_followers;
	is_eventually(sub { reserves_wal($former) }, 't', 'a former leader reserves the unarchived WAL');
	write_segment() for 1 .. 2;
	ok(-e $former->data_dir . "/pg_wal/$segment", '... and its restartpoints keep it');
}

# A restartpoint can begin before the server has heard from any other member.
my $former = $cluster->leader;
is(reserves_wal($former), 'f', 'the slots of a leader are past the unarchived WAL');
$cluster->kill_all($cluster->followers, $former);
$cluster->start_without_waiting($former);
is_eventually(sub { reserves_wal($former) }, 't', 'a former leader reserves that WAL as soon as it replays');
$cluster->start($_) for grep { $_ != $former } $cluster->nodes;
$cluster->wait_for_leader;
$cluster->wait_for_followers;

$former = $cluster->leader;
my $size = $cluster->log_size($former);
my @writers = $cluster->write_alone($former, 'INSERT INTO t SELECT generate_series(1, 2000)');
$cluster->kill_all($former);
$cluster->wait_for_leader(not => $former);
$cluster->start($former);
$cluster->wait_for_log($former, qr/this member was rewound and is following/, $size);
is_eventually(sub { reserves_wal($former) }, 't', 'a rewound member reserves it with its new slots');

$archive->open_again;
ok($cluster->seen_within(60, sub { write_segment(); return $archive->has($segment) }),
	'the segment reaches the archive');
ok( $cluster->seen_within(
		60,
		sub {
			write_segment();
			return !grep { -e $_->data_dir . "/pg_wal/$segment" } $cluster->nodes;
		}),
	'... and then every member removes it');

done_testing();
