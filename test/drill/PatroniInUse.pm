# PatroniInUse.pm
#	  The Patroni cluster of in_use.pl, whose servers all start from the same large data directory.
package PatroniInUse;

use strict;
use warnings;
use parent 'PatroniCluster';
use List::Util qw(first);
use QuorumNodes;

# By default, Patroni restarts a leader that is more than 1 MB ahead of its standbys, instead of failing over.
sub new
{
	my ($class, @arguments) = @_;
	local $PatroniCluster::settings{maximum_lag_on_failover} = 2**30;
	return $class->SUPER::new(@arguments);
}

# Provide a standby's data, because a clone by Patroni would take minutes.
sub start_patroni
{
	my ($self, $node) = @_;
	my ($first) = $self->{servers}->nodes;

	if (!-d $node->{dir})
	{
		$self->{servers}->copy_template_as_standby($first, $node);
		QuorumNodes::run_or_die('cp', '-a', glob("$first->{dir}/server.*"), "$first->{dir}/servers.conf", $node->{dir});
	}
	return $self->SUPER::start_patroni($node);
}

# Return the standby that Patroni would promote if this leader failed, or undef.
sub sync_standby
{
	my ($self, $leader) = @_;
	my (undef, $name) =
	  $self->{servers}->psql($leader, q{SELECT application_name FROM pg_stat_replication WHERE sync_state = 'sync'});
	return first { "$_->{name}\n" eq $name && $self->has_role($_, 'sync') } $self->{servers}->nodes;
}

1;
