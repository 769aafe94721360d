# QuorumSites.pm
#	  Simulate sites as network namespaces, with links between them that can be long, cut or throttled.
#
# The test and any witness run in another namespace, which routes between the sites and reaches each without a delay,
# even when the links are cut.  A user namespace makes this possible without root.
#
# "use QuorumSites" re-executes the test in that namespace, or skips it if namespaces are unavailable.  It
# must precede the PostgreSQL::Test modules, which redirect the output.
package QuorumSites;

use strict;
use warnings;

use File::Basename qw(dirname);
use IPC::Run ();
use POSIX ();
use QuorumRelay ();
use Test::More ();
use Time::HiRes qw(time usleep);

my @network = qw(unshare --user --map-current-user --keep-caps --net);
my @tools = qw(ip nsenter tc unshare);
my %number = (east => 1, west => 2, north => 3, south => 4);

# Return the reason why the namespaces cannot be created on this machine, or undef if they can.
sub missing
{
	$ENV{PATH} .= ':/usr/sbin:/sbin';
	for my $tool (@tools)
	{
		return "$tool is missing" if !grep { -x "$_/$tool" } split /:/, $ENV{PATH};
	}
	return 'no network for an ordinary user'
	  if system("@network ip link add east type veth peer name wire 2>/dev/null") != 0;
	return undef;
}

# Re-execute this program in a new network namespace, unless that has already been done.
sub import
{
	return if delete $ENV{QUORUM_SITES};
	my $why = missing();
	Test::More::plan(skip_all => $why) if defined $why;
	$ENV{QUORUM_SITES} = 1;
	exec(@network, $^X, $0) or die "unshare: $!\n";
}

sub _run { my (@command) = @_; system(@command) == 0 or die "failed: @command\n"; return }

# Create the first $count of the sites east, west, north and south; two by default.
sub new
{
	my ($class, $count) = @_;
	my $self = bless { sites => [ (sort { $number{$a} <=> $number{$b} } keys %number)[ 0 .. ($count // 2) - 1 ] ] },
	  $class;
	my $own = readlink '/proc/self/ns/net';

	_run(qw(ip link set lo up));
	for my $site ($self->sites)
	{
		pipe(my $read, $self->{alive}{$site}) or die "pipe: $!\n";
		defined(my $pid = fork()) or die "fork: $!\n";
		if ($pid == 0)
		{
			open(STDIN, '<&', $read);
			close $_ for values %{ $self->{alive} };
			{ no warnings 'exec'; exec qw(unshare --net cat) }
			POSIX::_exit(127);
		}
		$self->{pid}{$site} = $pid;
		my $until = time() + 10;
		while ((readlink("/proc/$pid/ns/net") // $own) eq $own)
		{
			die "no network for $site\n" if time() > $until;
			usleep(5_000);
		}
		my ($here, $there) = map { "10.97.$number{$site}.$_" } 1, 2;
		my @inside = ($self->inside($site), 'ip');
		_run(qw(ip link add), $site, qw(type veth peer name e0 netns), $pid);
		_run(qw(ip address add), "$here/24", 'dev', $site);
		_run(qw(ip link set), $site, 'up');
		_run(@inside, qw(link set lo up));
		_run(@inside, qw(address add), "$there/24", qw(dev e0));
		_run(@inside, qw(link set e0 up));
		_run(@inside, qw(route add default via), $here);
	}
	$self->heal;
	return $self;
}

sub sites { my ($self) = @_; return @{ $self->{sites} } }
sub address { my ($self, $site) = @_; return defined $site ? "10.97.$number{$site}.2" : '10.97.1.1' }

# Return the command prefix that runs a program in a site's network namespace.
sub inside { my ($self, $site) = @_; return ('nsenter', "--net=/proc/$self->{pid}{$site}/ns/net") }

# Return options for QuorumCluster->new that put members at the site "east" and allow connections from all
# sites.
sub options
{
	my ($self, $conf) = @_;

	return (
		host => $self->address('east'),
		inside => [ $self->inside('east') ],
		network => '10.97.0.0/16',
		conf => "listen_addresses = '*'\n" . ($conf // ''));
}

# Run "pg_quorum takeover" in the node's network namespace.  Returns both outputs as one text, and the exit code.
sub takeover
{
	my ($node, $site, @options) = @_;
	my @command =
	  (@{ $node->{inside} }, 'pg_quorum', 'takeover', "--site=$site", @options, '-d', $node->connstr('postgres'));

	IPC::Run::run(\@command, '<', \'', '>&', \my $said, IPC::Run::timeout(120));
	return ($said, $? >> 8);
}

# Put the members that are added to the cluster from now on at $site.
sub settle
{
	my ($self, $cluster, $site) = @_;

	$cluster->{host} = $self->address($site);
	$cluster->{inside} = [ $self->inside($site) ];
	return;
}

# Return a QuorumCluster with n1 at the first site, n2 at the second, and so on.  Takes the options of QuorumCluster->new.
sub cluster
{
	my ($self, $name, %options) = @_;
	my $cluster = QuorumCluster->new($name, %options, nodes => 1, $self->options($options{conf}));

	for my $site (($self->sites)[ 1 .. ($options{nodes} // $self->sites) - 1 ])
	{
		$self->settle($cluster, $site);
		$cluster->join_node;
	}
	return $cluster;
}

# Set the round trip, and optionally the jitter and the loss, between two sites.  See QuorumRelay::distance().
sub distance
{
	my ($self, $one, $other, @link) = @_;

	if (!$self->{relay})
	{
		my $program = PostgreSQL::Test::Utils::tempdir() . '/relay';

		_run(qw(cc -O -D_GNU_SOURCE -o), $program, dirname(__FILE__) . '/../fault/relay.c');
		$self->{relay} = QuorumRelay->new($program, $ENV{SEED} // 1);
	}
	my @hosts = map { { number => $number{$_}, interface => $_, addresses => [ $self->address($_) ] } } $one, $other;
	return $self->{relay}->distance(@hosts, @link);
}

# The same for every pair of sites.
sub distances
{
	my ($self, @link) = @_;
	my @sites = $self->sites;

	while (my $one = shift @sites) { $self->distance($one, $_, @link) for @sites }
	return;
}

# Enable or disable IP forwarding between the sites.
sub _forward
{
	my ($on) = @_;
	open(my $out, '>', '/proc/sys/net/ipv4/ip_forward') or die "ip_forward: $!\n";
	print $out "$on\n";
	return close $out;
}

sub cut { return _forward(0) }
sub heal { return _forward(1) }

# Return the number of bytes that a site has received, as counted by the routing namespace.
sub received
{
	my ($self, $site) = @_;

	open(my $in, '<', '/proc/self/net/dev') or die "/proc/self/net/dev: $!\n";
	my ($line) = grep { /^\s*$site:/ } <$in>;
	my (undef, @numbers) = split ' ', $line =~ s/:/: /r;
	return $numbers[8];    # bytes transmitted on the interface to the site
}

# Limit a site's incoming traffic to $kbits kbit/s.  0 removes the limit.
sub slow
{
	my ($self, $site, $kbits) = @_;

	system("tc qdisc del dev $site root 2>/dev/null");
	_run(qw(tc qdisc add dev), $site, qw(root tbf rate), "${kbits}kbit", qw(burst 16k latency 200ms)) if $kbits;
	return;
}

1;
