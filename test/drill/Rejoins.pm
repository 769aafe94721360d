# Rejoins.pm
#	  Measure the time from the kill of a leader until the cluster survives another failure, and until it is healthy.
#
# Whether the killed server needs a rewind is a matter of chance, so each measurement is classified
# afterwards.  complete() provokes the outcome that has been too rare.
package Rejoins;

use strict;
use warnings;
use QuorumNodes;
use QuorumProcesses;
use Time::HiRes qw(time sleep);

my $limit_s = 900;

# Takes name, servers, workload, and four functions of a node: "prepare" the leader for a fault,
# "restart" a killed server, and whether the cluster of a leader "survives" a failure and is "healthy".
sub new
{
	my ($class, %self) = @_;
	return bless { %self, times => { with => [], without => [] } }, $class;
}

# Kill the postmaster.  It is reaped at once, because Patroni would take a zombie for a running server.
sub kill_leader
{
	my ($self, $leader) = @_;
	my $postmaster = $self->{servers}->postmaster_pid($leader);

	unlink "$leader->{dir}/backup_label.old";    # recovery leaves this file after a rewind
	QuorumNodes::note_segments($postmaster);
	$self->{killed_at} = time();
	kill 'KILL', $postmaster;
	waitpid $postmaster, 0;
	return;
}

# After kill_leader() and the failover, let the killed server rejoin while pgbench runs on the new leader.
sub measure
{
	my ($self, $killed) = @_;
	my $leader = $self->{workload}->leader;
	my %seconds;

	$self->{workload}->start_pgbench($leader);
	$self->{restart}->($killed);
	for my $state (qw(survives healthy))
	{
		$self->{servers}->wait_for(
			$limit_s,
			"state \"$state\"",
			sub { $self->{$state}->($leader) },
			sub { QuorumNodes::reap(); sleep 0.1 });
		$seconds{$state} = time() - $self->{killed_at};
	}
	$self->{workload}->stop_pgbench;
	my $outcome = -e "$killed->{dir}/backup_label.old" ? 'with' : 'without';
	push @{ $self->{times}{$outcome} }, \%seconds;
	printf "  rejoin %s a rewind: survives a failure after %.1f s, healthy after %.1f s\n", $outcome,
	  @seconds{qw(survives healthy)};
	return;
}

# Kill a leader that has flushed WAL which no standby has received.
sub kill_diverged
{
	my ($self, $leader) = @_;
	my $servers = $self->{servers};
	my @walsenders = split /\n/, $servers->query($leader, 'SELECT pid FROM pg_stat_replication');

	QuorumProcesses::suspend(@walsenders);
	QuorumNodes::run_server(
		{ log => "$leader->{log}.diverge" },
		$servers->bin('psql'),
		'-X', '-h', $leader->{host}, '-p', $leader->{port},
		'-U', 'postgres', '-c', q{INSERT INTO bulk SELECT repeat('x', 960) FROM generate_series(1, 1000)});
	sleep 0.5;    # a query for the flush position could wait for the standbys
	$self->kill_leader($leader);
	kill 'KILL', @walsenders;
	return;
}

# Kill a leader whose WAL both standbys have flushed.
sub kill_replicated
{
	my ($self, $leader) = @_;
	my $servers = $self->{servers};

	$self->{workload}->stop_pgbench;
	$self->{workload}->signal_writer('STOP');
	$servers->wait_for(
		120,
		'the standbys have all WAL',
		sub {
			$servers->query($leader, 'SELECT count(*) FROM pg_stat_replication WHERE flush_lsn >= pg_current_wal_lsn()')
			  == 2;
		});
	$self->kill_leader($leader);
	$self->{workload}->signal_writer('CONT');
	return;
}

# Try to get $count measurements of each outcome.  The gaps of these kills are not representative, and are dropped.
sub complete
{
	my ($self, $count) = @_;

	for my $outcome ((qw(with without)) x ($count + 1))
	{
		my $leader = $self->{workload}->leader;

		next if @{ $self->{times}{$outcome} } >= $count;
		$self->{prepare}->($leader);
		$self->{workload}->gap_after($leader,
			sub { $outcome eq 'with' ? $self->kill_diverged($leader) : $self->kill_replicated($leader) });
		$self->measure($leader);
	}
	return;
}

# Return a label and a list of seconds for each result.
sub results
{
	my ($self) = @_;
	my %words = (survives => 'survives another failure', healthy => 'has three working members');
	my @results;

	for my $state (qw(survives healthy))
	{
		push @results, [ "$self->{name} $words{$state}, $_ a rewind", [ map { $_->{$state} } @{ $self->{times}{$_} } ] ]
		  for qw(without with);
	}
	return @results;
}

1;
