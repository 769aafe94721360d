# Workload.pm
#	  The clients of in_use.pl: pgbench generates load, and writer.c measures the write downtime ("gap").
#
# The same clients are used for pg_quorum and for Patroni.  pgbench exits when it loses its connections.
package Workload;

use strict;
use warnings;
use List::Util qw(max);
use POSIX ();
use QuorumNodes;
use Time::HiRes qw(time sleep);
use Writers;

my $rows_per_second = 200;
my $answer_limit_ms = 30_000;
my $pgbench_clients = 8;
my $jitter_seconds = 0.5;    # a random time of up to this is added to the load before a fault
my $watch_seconds = 0.3;    # keep measuring for this long after the new leader's first commit
my $segment_size = 16 * 1024 * 1024;

# $servers is a QuorumNodes, $writer the path of the program.  pgbench runs for $load_seconds before a fault.
sub new
{
	my ($class, $servers, $writer, $load_seconds) = @_;
	return
	  bless { servers => $servers, writer => $writer, load_seconds => $load_seconds, next_id => 1, acknowledged => [] },
	  $class;
}

# Write a random amount of WAL, so that the current segment is filled to a random point.
sub fill_segment
{
	my ($servers, $node) = @_;
	$servers->query(
		$node,
		sprintf q{SELECT pg_logical_emit_message(true, 'drill', repeat('x', %d))},
		rand $segment_size);
	return;
}

# Start the clients, call $fault, and return the longest time in milliseconds between two acknowledged writes.
sub gap_after
{
	my ($self, $leader, $fault) = @_;
	my $servers = $self->{servers};

	fill_segment($servers, $leader);
	$self->start_clients($leader);
	sleep $self->{load_seconds} + rand $jitter_seconds;
	my $fault_at = 1000 * time();
	$fault->();
	sleep $watch_seconds;    # polling would take processor time from the failover
	$servers->wait_for(
		600,
		'another server accepts writes',
		sub { ($self->writes)[-1]{port} != $leader->{port} },
		sub { sleep 0.1 });
	sleep $watch_seconds;

	my @writes = $self->stop_clients;
	$self->{leader} = $servers->by_port($writes[-1]{port});
	return max map { $writes[$_]{ms} - $writes[ $_ - 1 ]{ms} } grep { $writes[$_]{ms} > $fault_at } 1 .. $#writes;
}

# The server that acknowledged the last write of gap_after().
sub leader { my ($self) = @_; return $self->{leader} }

# Return how many acknowledged rows the leader lacks, and how many there were.
sub lost_rows
{
	my ($self) = @_;
	my %present = map { $_ => 1 } split /\n/, $self->{servers}->query($self->{leader}, 'SELECT id FROM drill');
	return (scalar(grep { !$present{$_} } @{ $self->{acknowledged} }), scalar @{ $self->{acknowledged} });
}

sub start_pgbench
{
	my ($self, $leader) = @_;

	$self->{pgbench} = QuorumNodes::run_server(
		{ log => "$leader->{log}.pgbench" },
		$self->{servers}->bin('pgbench'),
		'-n', '-c', $pgbench_clients,
		'-T', 3600, "host=$leader->{host} port=$leader->{port} user=postgres dbname=postgres sslmode=disable");
	return;
}

sub stop_pgbench
{
	my ($self) = @_;

	kill 'KILL', $self->{pgbench} if waitpid($self->{pgbench}, POSIX::WNOHANG) == 0;
	return;
}

sub signal_writer { my ($self, $signal) = @_; $self->{writers}->signal($signal); return }

sub start_clients
{
	my ($self, $leader) = @_;
	my $servers = $self->{servers};

	$self->{writers} = Writers->start(
		program => $self->{writer},
		output => "$leader->{log}.writer",
		rate => $rows_per_second,
		first => $self->{next_id},
		patience => $answer_limit_ms,
		clients => 1,
		servers => [ map { "$_->{host}:$_->{port}" } $servers->nodes ]);
	$self->start_pgbench($leader);
	$servers->wait_for(
		60,
		'the clients write',
		sub {
			$self->writes
			  && $servers->query($leader, q{SELECT count(*) FROM pg_stat_activity WHERE application_name = 'pgbench'})
			  >= $pgbench_clients;
		});
	return;
}

sub stop_clients
{
	my ($self) = @_;

	$self->{writers}->stop;
	my @writes = $self->writes;
	push @{ $self->{acknowledged} }, map { $_->{id} } @writes;
	$self->{next_id} = $writes[-1]{id} + 1_000_000;    # skip any IDs whose commit outcome is unknown
	return @writes;
}

# The writes that were acknowledged since start_clients().
sub writes
{
	my ($self) = @_;
	my @writes = map { /^A (\S+) (\d+) (\d+)$/ ? { ms => $1, port => $2, id => $3 } : () }
	  QuorumNodes::read_lines($self->{writers}{output});
	return @writes;
}

1;
