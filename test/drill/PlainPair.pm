# PlainPair.pm
#	  Baseline without pg_quorum: kill a primary that has many clients, and promote its standby immediately.
package PlainPair;

use strict;
use warnings;
use File::Path ();
use QuorumNodes;
use Time::HiRes qw(time);
use Writers;

# Takes bindir, settings, environment and clients.  "clients" holds the arguments of Writers->start, except
# for servers and output.
sub new
{
	my ($class, %self) = @_;
	my $servers = QuorumNodes->new(
		bindir => $self{bindir},
		settings => $self{settings},
		extension => 0,
		count => 2,
		prefix => 'pair');
	my ($primary, $standby) = $servers->nodes;

	$_->{environment} = $self{environment} for $primary, $standby;
	$servers->init_first;
	$servers->query($primary, $_)
	  for 'CREATE TABLE drill (id bigint PRIMARY KEY)', 'CREATE ROLE app LOGIN', 'GRANT INSERT ON drill TO app';
	return bless { %self, servers => $servers, primary => $primary, standby => $standby }, $class;
}

# Perform one failover.  Returns the milliseconds from the kill to each client's next commit.
sub measure
{
	my ($self) = @_;
	my ($servers, $primary, $standby) = @$self{qw(servers primary standby)};

	$servers->clone($primary, $standby);
	$servers->query($primary, 'TRUNCATE drill');
	$servers->wait_for(
		60,
		'the plain standby streams',
		sub { $servers->query($primary, 'SELECT count(*) FROM pg_stat_replication') == 1 });
	my $writers = Writers->start(
		%{ $self->{clients} },
		output => "$primary->{log}.clients",
		servers => [ map { "$_->{host}:$_->{port}" } $primary, $standby ]);
	$self->wait_for_all($writers, 0, 0);

	my $at = time();
	kill 'KILL', $servers->postmaster_pid($primary);
	QuorumNodes::write_file("$standby->{dir}/promote", '>', '');
	kill 'USR1', $servers->postmaster_pid($standby);
	my @times = $self->wait_for_all($writers, $primary->{port}, $at);
	$writers->stop;

	$servers->wait_for(30, 'the killed primary is gone', sub { !$servers->pids($primary) });
	File::Path::remove_tree($primary->{dir});
	@$self{qw(primary standby)} = ($standby, $primary);
	return @times;
}

sub wait_for_all
{
	my ($self, $writers, $port, $at) = @_;
	my @times;

	$self->{servers}->wait_for(
		120,
		'a plain server serves every client',
		sub {
			$writers->leave($port, $at);
			for my $line (QuorumNodes::read_lines($writers->{output}))
			{
				my ($what, $ms, $on, $id) = split ' ', $line;
				$writers->acknowledged($ms / 1000, $on, $id) if $what eq 'A' && $ms / 1000 > $at;
			}
			return @times = $writers->back;
		});
	return @times;
}

1;
