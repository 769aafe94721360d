# QuorumRelay.pm
#	  Delay or lose the packets that a routing namespace forwards, with test/fault/relay.c.
#
# QuorumNet and QuorumSites use this module.  It needs CAP_NET_ADMIN and CAP_NET_RAW in the current network namespace,
# but not root.  A host is a hash with its "number", the router's "interface" to it, and its "addresses".
package QuorumRelay;

use strict;
use warnings;

use IO::Handle ();
use IPC::Open2 qw(open2);

our $device = 'relay0';    # packets are routed into it, and return from it
my $far_end = 'relay1';
my $table = 1000;
my %preference = (fault => 1000, distance => 1001);    # of the routing rules

sub _run { my (@command) = @_; system(@command) == 0 or die "failed: @command\n"; return }

# Start the relay.  It exits together with the calling process.
sub new
{
	my ($class, $program, $seed) = @_;
	my $self = bless {}, $class;

	# Without ARP, a frame is addressed to the device that sends it, so the relay can return it unchanged.
	_run(qw(ip link add name), $device, qw(arp off gso_max_segs 1 type veth peer name), $far_end);
	_run(qw(ip link set), $_, 'up') for $device, $far_end;
	_run('ip', $_, qw(route add default dev), $device, 'table', $table) for '-4', -d '/proc/sys/net/ipv6' ? '-6' : ();

	# The sender of a returned packet is not behind the device.
	_run("echo 0 >/proc/sys/net/ipv4/conf/$_/rp_filter") for 'all', $device;
	$self->{pid} = open2($self->{answers}, $self->{commands}, $program, $far_end, $seed);
	die "the relay does not start\n" if (readline($self->{answers}) // '') ne "ready\n";
	return $self;
}

sub _route
{
	my ($self, $reason, $from, $to) = @_;

	return if $self->{routed}{$reason}{"$from->{number} $to->{number}"}++;
	_run(
		'ip',
		/:/ ? '-6' : '-4',
		qw(rule add pref),
		$preference{$reason}, 'iif', $from->{interface}, 'to', $_, 'lookup', $table) for @{ $to->{addresses} };
	return;
}

# Set the lasting properties of the link between two hosts: the round trip and the greatest extra delay of a packet in
# milliseconds, and the percentage of packets that are lost in each direction.
sub distance
{
	my ($self, $one, $other, @link) = @_;

	printf { $self->{commands} } "distance %d %d %d %d %f\n", $one->{number}, $other->{number},
	  map { $_ // 0 } @link[ 0 .. 2 ];
	$self->_route('distance', @$_) for [ $one, $other ], [ $other, $one ];
	return;
}

# Until clear(), add a delay and a reordering jitter in milliseconds to one direction, and limit its kbit/s unless that is 0.
sub slow
{
	my ($self, $from, $to, @fault) = @_;

	print { $self->{commands} } "$from->{number} $to->{number} @fault\n";
	return $self->_route('fault', $from, $to);
}

sub clear
{
	my ($self) = @_;

	print { $self->{commands} } "clear\n";
	return if !delete $self->{routed}{fault};
	_run("while ip $_ rule del pref $preference{fault} 2>/dev/null; do :; done") for qw(-4 -6);
	return;
}

1;
