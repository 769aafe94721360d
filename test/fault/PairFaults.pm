# PairFaults.pm
#	  Inject permanent faults into real servers, verify that they have taken effect, and remove them.
#
#	down		the host loses power
#	nostream	its connections to every PostgreSQL are reset
#	noserve		the connections of every member to its PostgreSQL are reset
#	sessions	its postmaster cannot fork for a new connection
#	hung		its postmaster is stopped; existing connections work
#	disk		no fsync of its WAL returns; the state file can be written
#	copy		a leader crashes and is rewound, a standby is cloned; both slowly
#	quorum, wal, all	packets to the quorum port, PostgreSQL's port or both are dropped
package PairFaults;

use strict;
use warnings;

use parent 'TortureHosts';

use List::Util qw(all any first max sum0);
use PairOracle;
use QuorumNodes;
use QuorumProcesses;
use QuorumQuery;
use Time::HiRes qw(time);
use TortureLog;

my $copy_kb_per_s = 1000;    # bandwidth limit at which a rewind or clone takes about 25 s
my $slow_copy_s = 10;    # a copy that takes less time was not throttled
my $crashed_s = 10;    # restart a crashed leader after its failover, or after this time
my %port_field = (quorum => 'quorum_port', wal => 'port');

# A script that runs on a host, and prints whether each "address:port" answers, refuses or is silent.
my $probe = <<'EOP';
use Socket;
use Fcntl;
my @sockets = map {
	my ($address, $port) = split /:/;
	socket(my $socket, PF_INET, SOCK_STREAM, 0) or die;
	fcntl($socket, F_SETFL, O_NONBLOCK);
	connect($socket, pack_sockaddr_in($port, inet_aton($address)));
	[ $socket, $!{ECONNREFUSED} ]
} @ARGV;
sleep 2;
print join(' ', map { getpeername($_->[0]) ? 'answers' : $_->[1] || unpack('i', getsockopt($_->[0], SOL_SOCKET, SO_ERROR)) ? 'refuses' : 'silent' } @sockets), "\n";
EOP

# Takes cluster, workspace and shim.  Must be called before the servers start.
sub new
{
	my ($class, %self) = @_;
	my $self = bless { %self, blocked => {} }, $class;
	my $letter = 'A';

	for my $host ($self->hosts)
	{
		@$host{qw(letter has)} = ($letter++, {});
		$self->create_fault_file($host);
		$host->{environment} = [ "LD_PRELOAD=$self->{shim}", "QUORUM_FAULTS=$host->{faults}" ];
	}
	return $self;
}

sub hosts
{
	my ($self) = @_;
	return grep { $_ } $self->{cluster}->nodes, $self->{cluster}{witness};
}

sub host
{
	my ($self, $letter) = @_;
	return first { $_->{letter} eq $letter } $self->hosts;
}

# Return the blocked links.  The key "wal B A" means that B cannot connect to PostgreSQL on A.  Each value is
# "silent" or "refuses".
sub blocked { my ($self) = @_; return $self->{blocked} }

# ---- injecting ------------------------------------------------------------------------------

sub inject
{
	my ($self, $fault) = @_;
	my ($kind, $host) = ($fault->{kind}, $self->host($fault->{on}));
	my @others = grep { $_ != $host } $self->{cluster}->nodes;

	if ($fault->{to})
	{
		for my $port ($kind eq 'all' ? qw(quorum wal) : $kind)
		{
			$self->block($port, $host, $self->host($fault->{to}), 'silent');
			$self->block($port, $self->host($fault->{to}), $host, 'silent') if $fault->{both};
		}
		return;
	}
	my %action = (
		down => sub { QuorumNodes::network()->power_off($host->{number}); $self->crash($host) },
		nostream => sub { $self->block('wal', $host, $_, 'refuses') for @others },
		noserve => sub { $self->block('wal', $_, $host, 'refuses') for @others },
		sessions => sub { $self->set_fault($host, no_sessions => 1) },
		hung => sub { $host->{stopped} = $self->postmaster($host); QuorumProcesses::suspend($host->{stopped}) },
		disk => sub { $self->set_fault($host, places => 1, delay => -1) },
		copy => sub { $self->start_copy($host) });
	$action{$kind}->();
	$host->{has}{$kind} = 1;
	return;
}

# Block one port in one direction.  If it is blocked already, the earlier firewall rule takes precedence.
sub block
{
	my ($self, $port, $from, $to, $how) = @_;
	my @link = ($from->{number}, $to->{number});
	my $number = $to->{ $port_field{$port} };

	$self->{blocked}{"$port $from->{letter} $to->{letter}"} //= $how;
	return $how eq 'silent'
	  ? QuorumNodes::network()->drop(@link, 100, $number)
	  : QuorumNodes::network()->reject(@link, $number);
}

# Return the postmaster's PID.  Wait for it, because postmaster.pid is briefly absent during a restart.
sub postmaster
{
	my ($self, $node) = @_;
	my $pid;

	$self->{cluster}
	  ->wait_for(30, "$node->{name} has a postmaster", sub { $pid = $self->{cluster}->postmaster_pid($node) });
	return $pid;
}

sub crash
{
	my ($self, $host) = @_;
	my $cluster = $self->{cluster};

	QuorumNodes::note_segments($cluster->pids($host));
	$cluster->signal_all($host, $_) for qw(STOP KILL);
	$cluster->wait_for(30, "all processes of $host->{name} end", sub { !$cluster->pids($host) });
	return;
}

sub restart
{
	my ($self, $host) = @_;

	delete $host->{crashed};
	return $self->{cluster}->start_witness if !$host->{port};
	unlink "$host->{dir}/postmaster.pid";
	return QuorumNodes::run_server($host, $self->{cluster}->bin('postgres', $host), '-D', $host->{dir});
}

sub start_copy
{
	my ($self, $node) = @_;
	my $cluster = $self->{cluster};

	QuorumNodes::network()->throttle($node->{number}, $copy_kb_per_s, map { $_->{port} } $cluster->nodes);
	$node->{copied_s} = 0;
	if (my $timeline = $self->write_alone($node))
	{
		$self->crash($node);
		$node->{crashed} = { at => time(), timeline => $timeline };
		return;
	}

	# Request a clone as "pg_quorum rejoin --clone --yes" does, but without needing a session.
	QuorumNodes::write_file("$node->{dir}/pg_quorum/pgsql_tmp.clone_request", '>', "running\n");
	kill 'HUP', $self->postmaster($node);
	return;
}

# Give a primary WAL that no other member has, and return its timeline.  Returns 0 for a standby.
sub write_alone
{
	my ($self, $node) = @_;
	my $cluster = $self->{cluster};
	my $timeline = 0;

	$cluster->wait_for(
		60,
		"$node->{name} has WAL of its own",
		sub {
			return 1 if !PairOracle::is_primary($cluster, $node);
			my @senders = grep { QuorumProcesses::title($_) =~ /walsender/ } $cluster->pids($node);
			QuorumProcesses::suspend(@senders);
			QuorumQuery::ask($self->{workspace}, $node->{port}, 'postgres', 'INSERT INTO written VALUES (0)', 0.5);
			my ($own, @others) = map { PairOracle::read_wal($cluster, $_)->{end} } $node,
			  grep { $_ != $node } $cluster->nodes;
			return $timeline = $own->[0] if all { $_->[0] != $own->[0] || $_->[1] < $own->[1] } @others;
			kill 'CONT', @senders;
			return 0;
		});
	return $timeline;
}

# Restart a crashed leader when that is due, and track the duration of rewinds and clones.  Call this about
# twice a second.
sub tick
{
	my ($self) = @_;
	my @nodes = $self->{cluster}->nodes;
	my $elapsed = time() - ($self->{ticked_at} // time());

	$self->{ticked_at} = time();
	for my $node (grep { $_->{has}{copy} } @nodes)
	{
		if (my $program = $self->copy_program($node))
		{
			$node->{copied_s} += $elapsed;
			$node->{attempts}{$program} += $elapsed;
		}
		my $crashed = $node->{crashed} or next;
		my $replaced =
		  any { m{/(\w+)\.history$} && hex $1 > $crashed->{timeline} } map { glob "$_->{dir}/pg_wal/*.history" } @nodes;
		$self->restart($node) if $replaced || time() > $crashed->{at} + $crashed_s;
	}
	return;
}

# Return the total time of rewinds and clones, counting only the longest attempt of each member.
sub copy_seconds
{
	my ($self) = @_;
	return sum0 map { max 0, values %{ $_->{attempts} // {} } } $self->{cluster}->nodes;
}

sub copy_program
{
	my ($self, $node) = @_;
	return -e "$node->{dir}/pg_quorum/pgsql_tmp.rewind/journal"
	  && first { QuorumProcesses::title($_) =~ m{/pg_(?:rewind|basebackup)\0} } $self->{cluster}->pids($node);
}

# ---- verifying ------------------------------------------------------------------------------

# Return true if a member with the "copy" fault can reach the leader, but has not yet spent $slow_copy_s on
# its rewind or clone.  A member whose clone request has failed does not count.
sub awaits_copy
{
	my ($self, $leader) = @_;

	return any {
		my $letter = $_->{letter};
			 $_->{has}{copy}
		  && $_->{copied_s} < $slow_copy_s
		  && $letter ne $leader
		  && !(any { $self->{blocked}{$_} } "wal $letter $leader", "quorum $letter $leader", "quorum $leader $letter")
		  && !any { $_ eq 'failed' }
		  QuorumNodes::read_lines("$_->{dir}/pg_quorum/pgsql_tmp.clone_request")
	} $self->{cluster}->nodes;
}

# Return a message for each fault that has no effect, and for each link that is not in its expected state.
sub without_effect
{
	my ($self) = @_;
	my $cluster = $self->{cluster};
	my %is_effective = (
		down => sub { !$cluster->pids($_[0]) },
		sessions => sub {
			$self->has_shim($_[0])
			  && !(QuorumQuery::ask($self->{workspace}, $_[0]{port}, 'postgres', 'SELECT 1', 3))[0];
		},
		hung => sub { QuorumProcesses::file($_[0]{stopped}, 'stat') =~ /\) T / },
		disk => sub {
			$self->has_shim($_[0])
			  && (QuorumNodes::run('env', @{ $_[0]{environment} }, qw(timeout -s KILL 1 sync), "$_[0]{dir}/pg_wal/."))
			  [0] == 9;
		},
		copy => sub { $_[0]{copied_s} >= $slow_copy_s || !has_finished_copy($_[0]) });
	my @found;

	for my $host ($self->hosts)
	{
		push @found, map { "$_:$host->{letter} has no effect" }
		  grep { $host->{has}{$_} && !$is_effective{$_}->($host) } sort keys %is_effective;
	}
	return (@found, $self->unexpected_links);
}

sub has_shim
{
	my ($self, $node) = @_;
	return index(QuorumProcesses::file($self->postmaster($node), 'maps'), $node->{faults}) >= 0;
}

sub has_finished_copy
{
	my ($node) = @_;
	return any { $_->{event} =~ /^(?:rewound|cloned)$/ }
	  map { TortureLog::parse_course($_) } QuorumNodes::read_lines($node->{log});
}

# Probe all ports between all hosts, and return a message for each unexpected result.  An unblocked port may
# refuse the connection, because its server may be restarting.
sub unexpected_links
{
	my ($self) = @_;
	my @running = grep { !$_->{has}{down} } $self->hosts;
	my (%targets, @found);

	QuorumNodes::write_file("$self->{workspace}/probe.pl", '>', $probe);
	for my $from (@running)
	{
		for my $to (grep { $_ != $from } $self->hosts)
		{
			push @{ $targets{$from} }, map { [ $_, $to ] } grep { $to->{ $port_field{$_} } } sort keys %port_field;
		}
		QuorumNodes::write_file("$from->{log}.links", '>', '');
		QuorumNodes::network()
		  ->start($from->{number}, "$from->{log}.links", $^X, "$self->{workspace}/probe.pl",
			map { "$_->[1]{host}:$_->[1]{ $port_field{ $_->[0] } }" } @{ $targets{$from} });
	}
	for my $from (@running)
	{
		$self->{cluster}->wait_for(60, "the links of $from->{name} are probed", sub { -s "$from->{log}.links" });
		my @answers = split ' ', (QuorumNodes::read_lines("$from->{log}.links"))[0];
		for my $target (@{ $targets{$from} })
		{
			my ($port, $to) = @$target;
			my ($link, $answer) = ("$port $from->{letter} $to->{letter}", shift @answers);
			my $expected = $self->{blocked}{$link} // ($to->{has}{down} ? 'silent' : 'answers|refuses');

			# The bandwidth limit for a slow copy may drop the probe's reply.
			next if $answer eq 'silent' && $port eq 'wal' && $from->{has}{copy};
			push @found, "the link \"$link\" is not as expected: $answer" if $answer !~ /^(?:$expected)$/;
		}
	}
	return @found;
}

# ---- removing -------------------------------------------------------------------------------

sub heal
{
	my ($self) = @_;

	QuorumNodes::network()->heal;
	for my $host ($self->hosts)
	{
		$self->set_fault($host, places => 0, delay => 0, no_sessions => 0);
		kill 'CONT', $host->{stopped} if $host->{stopped};
		$self->restart($host) if $host->{has}{down} || $host->{crashed};
	}
	return;
}

1;
