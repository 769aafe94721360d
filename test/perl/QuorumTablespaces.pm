# QuorumTablespaces.pm
#	  Create a three-member cluster with a tablespace that has a different external location on each member.
#
#   my ($cluster, $places) = QuorumTablespaces::three('name');
#   # On n2, the tablespace "side" is in "$places/n2".  It contains the table s (id, changed).
package QuorumTablespaces;

use strict;
use warnings;

use PostgreSQL::Test::Cluster;
use PostgreSQL::Test::Utils;
use QuorumCluster;

sub three
{
	my ($name) = @_;
	my $places = PostgreSQL::Test::Utils::tempdir();
	my $cluster = QuorumCluster->new($name, nodes => 1, conf => 'autovacuum = off');
	my $first = $cluster->leader;

	mkdir "$places/n$_" for 1 .. 3;
	$first->safe_psql('postgres', "CREATE TABLESPACE side LOCATION '$places/n1'");
	$first->safe_psql('postgres',
		'CREATE TABLE s TABLESPACE side AS SELECT id, 0 AS changed FROM generate_series(1, 5000) AS id');
	for my $number (2, 3)
	{
		my $node = PostgreSQL::Test::Cluster->new("${name}_n$number");

		PostgreSQL::Test::Utils::system_or_bail(
			$first->installed_command('pg_basebackup'),
			'-D', $node->data_dir, '-R', '-N', '--checkpoint=fast', '-d',
			$first->connstr('postgres'),
			"--tablespace-mapping=$places/n1=$places/n$number");
		$cluster->_configure($node, $number);
		push @{ $cluster->{nodes} }, $node;
		$cluster->start($node);
		$first->safe_psql('postgres', "SELECT quorum.add_member('n$number', '127.0.0.1:$node->{quorum_port}')");
	}
	$cluster->wait_for_followers;
	return ($cluster, $places);
}

1;
