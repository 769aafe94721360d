# QuorumLease.pm
#	  The lease of the clusters that a test program creates.
#
# It is the product's default, so that a test tolerates the same pauses as a user's cluster.  A program asks for another
# with "use QuorumLease ms => 1000", or for one cluster with the option "lease" of QuorumCluster.
package QuorumLease;

use strict;
use warnings;

my $lease_ms = 2000;

sub import
{
	my ($class, %options) = @_;

	$lease_ms = $options{ms} // $lease_ms;
	return;
}

sub ms { return $lease_ms }

1;
