# QuorumDelayed.pm
#	  Add delayed standbys to a test cluster, and run "pg_quorum undo" against them.
package QuorumDelayed;

use strict;
use warnings;

use QuorumTest ();

# Add a delayed standby for each node number in @$numbers.  The default delay is one hour.
sub new
{
	my ($class, $cluster, $numbers, $delay) = @_;
	my $leader = $cluster->leader;
	my @nodes;

	# Add the standbys one at a time.  A new copy has no slot yet, so the checkpoint of the next base backup
	# could remove WAL that it needs.
	for my $number (@{$numbers})
	{
		my $node = $cluster->copy_of_leader($number);
		push @nodes, $node;
		$node->append_conf('postgresql.conf', "quorum.replay_delay = '" . ($delay // '1h') . "'");
		$node->start;
		$leader->safe_psql('postgres',
			"SELECT quorum.add_member('$node->{quorum_name}', '127.0.0.1:$node->{quorum_port}', kind => 'learner')");
	}
	for my $node (@nodes)
	{
		$cluster->wait_until('the late member follows',
			sub { ($cluster->ask($node, 'SELECT reason FROM quorum.status') // '') =~ /late/ });
	}
	return bless { cluster => $cluster, leader => $leader, nodes => \@nodes }, $class;
}

sub nodes { my ($self) = @_; return @{ $self->{nodes} } }

# Simulate the end of the delay: make the given delayed standbys (default: all) replay the WAL written so far.
sub hours_later
{
	my ($self, @nodes) = @_;

	for my $node (@nodes ? @nodes : $self->nodes)
	{
		my $lsn = $self->{leader}->safe_psql('postgres', 'SELECT pg_current_wal_lsn()');

		# A delayed standby replays its last record only after another one has arrived.
		$self->{leader}->safe_psql('postgres', 'SELECT pg_logical_emit_message(true, $$test$$, $$later$$)');
		my $session = $self->{cluster}->session($node);
		$self->{cluster}->wait_until('the late member has replayed',
			sub { ($session->ask("SELECT quorum.stop_replay('$lsn')") // '') eq 't' }, 600);
	}
	return;
}

# Wait until all delayed standbys have received the leader's flushed WAL.  Commits do not wait for them.
sub wait_for_wal
{
	my ($self) = @_;
	my $cluster = $self->{cluster};
	my $lsn = $self->{leader}->safe_psql('postgres', 'SELECT pg_current_wal_flush_lsn()');

	for my $node ($self->nodes)
	{
		$cluster->wait_until('the late member has the WAL',
			sub { ($cluster->ask($node, "SELECT pg_last_wal_receive_lsn() >= '$lsn'") // '') eq 't' });
	}
	return;
}

# Wait until no session is blocking replay with quorum.stop_replay().  A backend releases replay shortly after
# its client has exited.
sub wait_for_release
{
	my ($self) = @_;
	my $cluster = $self->{cluster};

	for my $node ($self->nodes)
	{
		$cluster->wait_until('no session holds replay',
			sub { ($cluster->ask($node, 'SELECT stopped_by IS NULL FROM quorum.get_late()') // '') ne 'f' });
	}
	return;
}

# Run "pg_quorum undo", and return its exit code, stdout and stderr.
sub undo
{
	my ($self, @arguments) = @_;

	$self->wait_for_release;
	return QuorumTest::run_within(900, 'pg_quorum', 'undo', @arguments, hosts($self->{leader}, $self->nodes));
}

# Return the options with which the command tries these nodes.
sub hosts
{
	my (@nodes) = @_;
	return ('-h', join(',', map { $_->host } @nodes), '-p', join(',', map { $_->port } @nodes));
}

# Run "pg_quorum undo", and return stdout, stderr and the exit code as one string.
sub said
{
	my ($self, @arguments) = @_;
	my ($rc, $out, $err) = $self->undo(@arguments);

	return $out . $err . $rc;
}

1;
