# QuorumDelayed.pm
#	  A late member of a test cluster, and "pg_quorum undo" on it.
package QuorumDelayed;

use strict;
use warnings;

use IPC::Run ();

# The cluster, its numbers there, and the delay: one hour when none is given.
sub new
{
	my ($class, $cluster, $numbers, $delay) = @_;
	my $leader = $cluster->leader;
	my @nodes;

	# one after the other: a copy has no slot yet, and the checkpoint of the next one may remove the WAL that it needs
	for my $number (@{$numbers})
	{
		my $node = $cluster->copy_of_leader($number);
		push @nodes, $node;
		$node->append_conf('postgresql.conf', "quorum.replay_delay = '" . ($delay // '1h') . "'");
		$node->start;
		$leader->safe_psql('postgres', "SELECT quorum.add_member('$node->{quorum_name}', '127.0.0.1:$node->{quorum_port}', kind => 'learner')");
	}
	for my $node (@nodes)
	{
		$cluster->wait_until('the late member follows', sub { ($cluster->ask($node, 'SELECT reason FROM quorum.status') // '') =~ /late/ });
	}
	return bless { cluster => $cluster, leader => $leader, nodes => \@nodes }, $class;
}

sub nodes { my ($self) = @_; return @{ $self->{nodes} } }

# The time of the delay passes: each of them, or this one, replays what there is by now.
sub hours_later
{
	my ($self, @nodes) = @_;

	for my $node (@nodes ? @nodes : $self->nodes)
	{
		my $lsn = $self->{leader}->safe_psql('postgres', 'SELECT pg_current_wal_lsn()');

		# The last record is replayed when the next one is there.
		$self->{leader}->safe_psql('postgres', 'SELECT pg_logical_emit_message(true, $$test$$, $$later$$)');
		my $session = $self->{cluster}->session($node);
		$self->{cluster}->wait_until('the late member has replayed', sub { ($session->ask("SELECT quorum.stop_replay('$lsn')") // '') eq 't' }, 600);
	}
	return;
}

# Wait until each of them has received all WAL that the leader has flushed.  No commit waits for that.
sub wait_for_wal
{
	my ($self) = @_;
	my $cluster = $self->{cluster};
	my $lsn = $self->{leader}->safe_psql('postgres', 'SELECT pg_current_wal_flush_lsn()');

	for my $node ($self->nodes)
	{
		$cluster->wait_until('the late member has the WAL', sub { ($cluster->ask($node, "SELECT pg_last_wal_receive_lsn() >= '$lsn'") // '') eq 't' });
	}
	return;
}

# Wait until no session holds replay.  A backend releases it shortly after its client has exited.
sub wait_for_release
{
	my ($self) = @_;
	my $cluster = $self->{cluster};

	for my $node ($self->nodes)
	{
		$cluster->wait_until('no session holds replay', sub { ($cluster->ask($node, 'SELECT stopped_by IS NULL FROM quorum.get_late()') // '') ne 'f' });
	}
	return;
}

# The exit code, and what the command says on either stream.
sub undo
{
	my ($self, @arguments) = @_;
	my @all = ($self->{leader}, $self->nodes);
	my ($out, $err) = ('', '');

	$self->wait_for_release;
	IPC::Run::run([ 'pg_quorum', 'undo', @arguments, '-h', join(',', map { $_->host } @all), '-p', join(',', map { $_->port } @all) ],
		'<', \'', '>', \$out, '2>', \$err, IPC::Run::timeout(900));
	return ($? >> 8, $out, $err);
}

# All of that in one text, which ends with the exit code.
sub said
{
	my ($self, @arguments) = @_;
	my ($rc, $out, $err) = $self->undo(@arguments);

	return $out . $err . $rc;
}

1;
