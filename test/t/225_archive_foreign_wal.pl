# Test that a member is cloned if neither the leader nor the archive can supply the WAL that it needs.  Either a
# segment is missing from the archive, or a restored copy of the cluster has archived a conflicting timeline.

use QuorumTest;
use QuorumArchive;

my $archive = QuorumArchive->new;
my $cluster =
  QuorumCluster->new('others', nodes => 3, initdb => $archive->initdb, conf => $archive->conf . $archive->reading);
my $leader = $cluster->leader;
my ($late) = $cluster->followers;

$leader->safe_psql('postgres', 'CREATE TABLE t (id int)');
$cluster->wait_for_followers;

# Stop the standby until the leader has removed its WAL.  Returns the archived segments that the standby needs.
sub goes_away
{
	my @since = $archive->misses($cluster, $leader, $late);

	cmp_ok(scalar @since, '>', 1, 'it needs WAL that nobody has but the archive');
	return @since;
}

sub returns
{
	my $size = $cluster->log_size($late);

	$cluster->start_without_waiting($late);
	$cluster->wait_until('a clone',
		sub { return $cluster->log_since($late, $size) =~ /quorum: this member was cloned/ });
	$cluster->wait_for_followers($late);
	$cluster->wait_for_replay($late);
	is( $cluster->ask($late, 'SELECT count(*) FROM t'),
		$cluster->ask($leader, 'SELECT count(*) FROM t'),
		'it has every row');
	return $cluster->log_since($late, $size);
}

# ---- a segment is missing ----------------------------------------------------------------------------

my @since = goes_away();
unlink "$archive->{files}/$since[0]" or die "unlink: $!";
like(
	returns(),
	qr/quorum: the leader has removed WAL from \S+ on: fetching it from the archive/,
	'a member that the archive cannot help is copied anew');

# ---- a restored copy has used the same timeline ID as the leader ----------------------------

$cluster->ask($leader, 'SELECT quorum.switchover()', timeout => 30) // die $cluster->{last_error};
$leader = $cluster->wait_for_leader(not => $leader);
$cluster->wait_for_followers;
($late) = $cluster->followers;
@since = goes_away();
my $history = "$archive->{files}/" . substr($since[0], 0, 8) . '.history';
my $text = PostgreSQL::Test::Utils::slurp_file($history);
unlink $history;
PostgreSQL::Test::Utils::append_to_file($history,
	$text =~ s{\t0/\K([0-9A-F]+)(?=\t[^\n]*\n\z)}{sprintf '%X', hex($1) - 8}er);
like(
	returns(),
	qr/quorum: ignoring WAL segment "\w+" from the archive, because the archived file "\w+\.history" differs from the leader's/,
	'the timeline of a restored copy is not followed');

done_testing();
