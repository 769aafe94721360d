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
	my $lsn = $self->{servers}->query($leader, 'SELECT pg_current_wal_flush_lsn()');
	my $restarted_at = time();
	my %is_reached = (
		%$self{qw(survives healthy)},

		# Before its rewind, a plain standby reports the end of its diverged WAL, but does not stream.
		acknowledges => sub {
			$self->{servers}->query($leader,
				"SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming' AND flush_lsn >= '$lsn'") == 2;
		});
	$self->{restart}->($killed);
	$self->{servers}->wait_for(
		$limit_s,
		'the killed server has rejoined',
		sub {
			# The last test starts several programs, which would slow down the rejoin.
			for my $state (grep { !$seconds{$_} } qw(acknowledges survives), $seconds{acknowledges} ? 'healthy' : ())
			{
				next if !$is_reached{$state}->($leader);
				$seconds{$state} = time() - ($state eq 'acknowledges' ? $restarted_at : $self->{killed_at});
			}
			return keys %seconds == 3;
		},
		sub { QuorumNodes::reap(); sleep 0.1 });
	$self->{workload}->stop_pgbench;
	my $outcome = -e "$killed->{dir}/backup_label.old" ? 'with' : 'without';
	push @{ $self->{times}{$outcome} }, \%seconds;
	printf "  rejoin %s a rewind: acknowledges %.1f s after its restart; survives a failure after %.1f s, "
	  . "healthy after %.1f s\n", $outcome, @seconds{qw(acknowledges survives healthy)};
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

# Update pgbench's accounts until that has written $megabytes of WAL, and let the standbys replay it.
sub write_wal
{
	my ($self, $leader, $megabytes) = @_;
	my $servers = $self->{servers};
	my $begin = $servers->query($leader, 'SELECT pg_current_wal_lsn()');
	my $accounts = $servers->query($leader, 'SELECT max(aid) FROM pgbench_accounts');
	my $first = 0;

	while ($servers->query($leader, "SELECT pg_current_wal_lsn() - '$begin'") < $megabytes * 2**20)
	{
		$servers->query($leader,
			"UPDATE pgbench_accounts SET abalance = abalance + 1 WHERE aid > $first AND aid <= $first + 20000");
		$first = ($first + 20_000) % $accounts;
	}
	my $end = $servers->query($leader, 'SELECT pg_current_wal_flush_lsn()');
	$servers->wait_for(
		$limit_s,
		'the standbys have replayed that WAL',
		sub { $servers->query($leader, "SELECT count(*) FROM pg_stat_replication WHERE replay_lsn >= '$end'") == 2 });
	QuorumNodes::run_or_die('sync', '-f', $leader->{dir});
	return;
}

# Measure a rewind with $megabytes of WAL since the last checkpoint.
sub measure_rewind
{
	my ($self, $leader, $megabytes) = @_;

	$self->{prepare}->($leader);
	$self->write_wal($leader, $megabytes);
	$self->{workload}->gap_after($leader, sub { $self->kill_diverged($leader) });
	$self->measure($leader);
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
	my %words = (
		survives => 'survives another failure',
		healthy => 'has three working members',
		acknowledges => 'acknowledges on the killed server (since its restart)');
	my @results;

	for my $state (qw(survives healthy acknowledges))
	{
		push @results, [ "$self->{name} $words{$state}, $_ a rewind", [ map { $_->{$state} } @{ $self->{times}{$_} } ] ]
		  for qw(without with);
	}
	return @results;
}

1;
