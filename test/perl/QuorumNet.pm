# QuorumNet.pm
#	  A host for each server on one machine: network namespaces around a hub, so that links
#	  can be cut and healed.
#
# The hub is a network namespace of its own, too: nothing of the machine's network is
# touched, and all of it is gone with the last process.  What needs root is done by a broker
# that is forked before the others give up their rights: it makes the namespaces, starts
# servers in them as the unprivileged user, and sets rules of nftables in the hub, which
# forwards every packet between two nodes.  Clients live in the hub and reach everybody.
# With a relay (test/fault/relay.c) links can be long or slow, too: their packets take its way.
# A node can have a small disk of its own, which goes with the last process as well.
package QuorumNet;

use strict;
use warnings;
use IO::Handle ();
use List::Util ();
use POSIX ();
use QuorumRelay ();
use Time::HiRes ();

# A setting of the environment says that this process is in the hub already.
my $marker = 'QUORUM_NET_HUB';

my @tools = qw(unshare nsenter setpriv ip nft);

# Why there can be no network of namespaces here; undef when there can.
sub missing
{
	$ENV{PATH} .= ':/usr/sbin:/sbin';
	return undef if $ENV{$marker};
	return 'it needs root' if $> != 0;
	for my $tool (@tools)
	{
		return "$tool is missing" if !grep { -x "$_/$tool" } split /:/, $ENV{PATH};
	}
	return 'no network namespace can be made here' if system('unshare --net true 2>/dev/null') != 0;
	return 'no mount namespace can be made here (in a chroot, / has to be a mount point)' if system('unshare --mount true 2>/dev/null') != 0;
	return 'no rule of nftables can be made here'
	  if system("unshare --net nft 'add table inet probe; add chain inet probe f { type filter hook forward priority 0; }' 2>/dev/null") != 0;
	return undef;
}

# Run this program again, in the hub; returns when it is there.
sub enter
{
	my (@arguments) = @_;
	return if delete $ENV{$marker};
	$ENV{$marker} = 1;
	exec('unshare', '--net', '--mount', $^X, $0, @arguments) or die "unshare: $!\n";
}

sub address { return "10.99.$_[1].2" }
sub address6 { return "fd99:0:0:$_[1]::2" }

# It stands for both addresses, where there is a relay: IPv6 comes first.
sub name { return "host$_[1]" }

# Root's part: fork the broker.  It ends when the pipe to it does.
sub new
{
	my ($class, $count, $uid, $gid, $directory, @relay) = @_;
	my $self = bless { count => $count, uid => $uid, gid => $gid, directory => $directory, relay => \@relay }, $class;

	pipe(my $in, $self->{out}) or die "pipe: $!\n";
	pipe($self->{in}, my $out) or die "pipe: $!\n";
	defined(my $pid = fork()) or die "fork: $!\n";
	if ($pid == 0)
	{
		close $self->{$_} for qw(in out);
		POSIX::setsid();
		$SIG{$_} = 'IGNORE' for qw(INT TERM HUP PIPE);
		$out->autoflush(1);
		my $made = eval { $self->_make; 1 };
		print $out $made ? "ok\n" : 'failed: ' . ($@ =~ tr/\n/ /r) . "\n";
		$self->_serve($in, $out) if $made;
		kill 'KILL', grep { defined } $self->{relayed}{pid}, @{ $self->{holders} // [] };
		POSIX::_exit(0);
	}
	close $in;
	close $out;
	$self->{out}->autoflush(1);
	$self->_answer;
	return $self;
}

sub _answer
{
	my ($self) = @_;
	my $line = readline $self->{in};
	die "the network's broker is gone\n" if !defined $line;
	chomp $line;
	die "network: $1\n" if $line =~ /^failed: (.*)/;
	return $line;
}

sub _ask
{
	my ($self, @words) = @_;
	print { $self->{out} } join("\t", @words), "\n";
	return $self->_answer;
}

# ---- what the others ask for ---------------------------------------------------------------

# Start a server in the namespace of a node: its pid.
sub start { my ($self, $number, $log, @command) = @_; return $self->_ask('start', $number, $log, @command) }

# From now on no packet passes between this node and another one.
sub cut
{
	my ($self, $number) = @_;
	for (grep { $_ != $number } 1 .. $self->{count}) { $self->_note_bad($number, $_) }
	return $self->_ask('cut', $number);
}

# Packets from one node to another are dropped: all of them, those of some ports (either
# end), or one in so many per cent.
sub drop
{
	my ($self, $from, $to, $percent, @ports) = @_;
	$self->_note_bad($from, $to);
	return $self->_ask('drop', $from, $to, $percent, @ports);
}

# Connections from one node to a port of another are reset, including those that exist.
sub reject
{
	my ($self, $from, $to, $port) = @_;
	$self->_note_bad($from, $to);
	return $self->_ask('reject', $from, $to, $port);
}

# The firewall on the host of a node answers with TCP resets: to packets from the other nodes ("input"), or to
# those that the host itself sends to them ("output").  Clients are not affected.
sub firewall
{
	my ($self, $number, $hook, @others) = @_;
	$self->_note_bad($number, $_) for @others;
	return $self->_ask('firewall', $number, $hook, @others);
}

# A node receives at most so many kB a second from these ports of the others.
sub throttle { my ($self, $to, $kilobytes, @ports) = @_; return $self->_ask('throttle', $to, $kilobytes, @ports) }

# Packets from one node to another take so many milliseconds, and some more by chance, so
# that they pass each other; no more than so many kbit a second (0 = no limit).
sub slow
{
	my ($self, @link) = @_;
	$self->_note_bad(@link[ 0, 1 ]);
	return $self->_ask('slow', @link);
}

# Until heal(), a node sends ("out") or receives ("in") at most so many Mbit/s.  The queue holds 20 ms.
sub limit { my ($self, $number, $direction, $mbit) = @_; return $self->_ask('limit', $number, $direction, $mbit) }

# New IPv4 connections of the nodes use this algorithm of TCP, such as "cubic" or "bbr".
sub congestion_control { my ($self, $name) = @_; return $self->_ask('congestion_control', $name) }

# Put hosts far apart, for good: heal() does not end it.  $round_trips has the milliseconds between the first host and
# the second, the first and the third, the second and the third, the first and the fourth, and so on.  Its last number
# also stands for the remaining pairs, and a pair with 0 is left as it is.  See QuorumRelay::distance() for the rest.
sub spread
{
	my ($self, $round_trips, $jitter, $loss, @numbers) = @_;
	my @left = split ' ', $round_trips;
	@numbers = 1 .. $self->{count} if !@numbers;
	for my $second (1 .. $#numbers)
	{
		for my $first (0 .. $second - 1)
		{
			my $round_trip = @left > 1 ? shift @left : $left[0];
			$self->_ask('distance', @numbers[ $first, $second ], $round_trip, $jitter // 0, $loss // 0) if $round_trip;
		}
	}
	return;
}

# The milliseconds that a client has to allow for a commit on the links of spread(): it may wait for an earlier one, and
# for a retransmission.
sub commit_ms
{
	my ($round_trips, $jitter, $loss) = @_;
	my $longest = longest_round_trip($round_trips, $jitter);
	return 2 * $longest + ($loss ? 2 * ($longest + 200) : 0);
}

sub longest_round_trip { my ($round_trips, $jitter) = @_; return List::Util::max(0, split ' ', $round_trips // '') + 2 * ($jitter // 0) }

# The host of a node has no power: nobody hears anything of it, not even that a connection ends.
sub power_off
{
	my ($self, $number) = @_;
	for (grep { $_ != $number } 1 .. $self->{count}) { $self->_note_bad($number, $_) }
	return $self->_ask('power_off', $number);
}

# Packets from one node to another that are larger than so many bytes are dropped.
sub drop_large
{
	my ($self, @link) = @_;
	$self->_note_bad(@link[ 0, 1 ]);
	return $self->_ask('drop_large', @link);
}

# Nodes reach each other by IPv4 (4) or IPv6 (6) only.  No link is bad for that.
sub only_family { my ($self, $family) = @_; return $self->_ask('only_family', $family) }

# Packets to and from these ports are dropped at random on all links, also those of the hub's clients.
sub drop_everywhere { my ($self, $percent, @ports) = @_; return $self->_ask('drop_everywhere', $percent, @ports) }

# Give every node a second interface, e1, on one Ethernet segment with the hub: 10.99.100.0/24.
# An address can move between the nodes there.
sub add_segment { my ($self) = @_; return $self->_ask('add_segment') }

sub heal
{
	my ($self) = @_;
	delete $self->{bad};
	return $self->_ask('heal');
}

# Links to which something was done since they were healed: "number number", both ways.
sub bad_links { return keys %{ $_[0]{bad} // {} } }
sub _note_bad { my ($self, @ends) = @_; $self->{bad}{"@ends"} = $self->{bad}{ join ' ', reverse @ends } = 1; return }

# A file system of so many megabytes at this directory.
sub mount { my ($self, $path, $megabytes) = @_; return $self->_ask('mount', $path, $megabytes) }
sub unmount { return $_[0]->_ask('unmount') }

# ---- the broker ----------------------------------------------------------------------------

sub _run
{
	my ($self, @command) = @_;
	local $SIG{CHLD} = 'DEFAULT';
	my $status = system(@command);
	1 while waitpid(-1, POSIX::WNOHANG) > 0;    # servers that ended meanwhile
	die "failed: @command\n" if $status != 0;
	return;
}

sub _make
{
	my ($self) = @_;
	my $own = readlink '/proc/self/ns/net';

	chdir '/';
	$self->_run(qw(ip link set lo up));
	set_kernel('ipv4/ip_forward', 1);
	set_kernel('ipv6/conf/all/forwarding', 1);
	$self->_name_hosts if @{ $self->{relay} };
	$self->_run('nft', 'add table inet drill; add chain inet drill cut { type filter hook forward priority 0; }');
	$self->{relayed} = QuorumRelay->new(@{ $self->{relay} }) if @{ $self->{relay} };
	$self->_heal;
	for my $number (1 .. $self->{count})
	{
		pipe(my $read, my $write) or die "pipe: $!\n";
		defined(my $pid = fork()) or die "fork: $!\n";
		if ($pid == 0)
		{
			open(STDIN, '<&', $read);
			{ no warnings 'exec'; exec 'unshare', '--net', 'cat' }
			POSIX::_exit(127);
		}
		push @{ $self->{holders} }, $pid;
		push @{ $self->{pipes} }, $write;
		my $limit = Time::HiRes::time() + 10;
		while ((readlink("/proc/$pid/ns/net") // $own) eq $own)
		{
			die "no namespace for node $number\n" if Time::HiRes::time() > $limit;
			Time::HiRes::sleep(0.005);
		}
		my @inside = ('nsenter', "--net=/proc/$pid/ns/net", 'ip');
		$self->_run('ip', 'link', 'add', "v$number", 'type', 'veth', 'peer', 'name', 'e0', 'netns', $pid);
		$self->_run('ip', 'address', 'add', "10.99.$number.1/24", 'dev', "v$number");
		$self->_run('ip', 'address', 'add', "fd99:0:0:${number}::1/64", 'dev', "v$number", 'nodad');
		$self->_run('ip', 'link', 'set', "v$number", 'up');
		$self->_run(@inside, qw(link set lo up));
		$self->_run(@inside, 'address', 'add', $self->address($number) . '/24', 'dev', 'e0');
		$self->_run(@inside, qw(link set e0 up));
		$self->_run(@inside, 'route', 'add', 'default', 'via', "10.99.$number.1");
		$self->_run(@inside, 'address', 'add', $self->address6($number) . '/64', 'dev', 'e0', 'nodad');
		$self->_run(@inside, '-6', 'route', 'add', 'default', 'via', "fd99:0:0:${number}::1");
	}
}

sub set_kernel
{
	my ($name, $value) = @_;
	open(my $out, '>', "/proc/sys/net/$name") or die "$name: $!\n";
	print $out "$value\n";
	close $out or die "$name: $!\n";
}

# For all that belongs to this run: the file lies over that of the machine, in a mount namespace.
sub _name_hosts
{
	my ($self) = @_;
	my $file = "$self->{directory}/hosts";
	open(my $out, '>', $file) or die "$file: $!\n";
	print $out "127.0.0.1 localhost\n::1 localhost\n";
	for my $number (1 .. $self->{count}) { print $out map { "$_ " . $self->name($number) . "\n" } $self->address6($number), $self->address($number) }
	close $out or die "$file: $!\n";
	chmod 0644, $file or die "$file: $!\n";    # the servers run as another user
	$self->_run('mount', '--bind', $file, '/etc/hosts');
	return;
}

sub _serve
{
	my ($self, $in, $out) = @_;

	# A killed server is reaped at once, and not taken for a running one by its lock file.
	$SIG{CHLD} = 'IGNORE';
	while (defined(my $line = readline $in))
	{
		chomp $line;
		my ($what, @words) = split /\t/, $line;
		my $order = $what =~ /^(?:start|cut|power_off|drop|reject|firewall|throttle|limit|congestion_control|drop_large|drop_everywhere|add_segment|only_family|slow|distance|heal|mount|unmount)$/ ? $self->can("_$what") : undef;
		my $answer = eval { $order ? $order->($self, @words) : die "no such order: $what\n" };
		print $out defined $answer ? "$answer\n" : 'failed: ' . ($@ =~ tr/\n/ /r) . "\n";
	}
}

sub _start
{
	my ($self, $number, $log, @command) = @_;
	defined(my $pid = fork()) or die "fork: $!\n";
	return $pid if $pid;
	POSIX::setsid();
	$SIG{$_} = 'DEFAULT' for qw(INT TERM HUP PIPE CHLD);
	chdir $self->{directory};
	open(STDIN, '<', '/dev/null');
	open(STDOUT, '>>', $log);
	open(STDERR, '>&', \*STDOUT);
	{
		no warnings 'exec';
		exec 'nsenter', "--net=/proc/$self->{holders}[$number - 1]/ns/net", 'setpriv', "--reuid=$self->{uid}",
		  "--regid=$self->{gid}", '--clear-groups', @command;
	}
	POSIX::_exit(127);
}

sub _cut
{
	my ($self, $number) = @_;
	my @addresses = ('ip saddr ', 'ip daddr ', 'ip6 saddr ', 'ip6 daddr ');
	$self->_run('nft', join '; ', map { "add rule inet drill cut $_" . (/6/ ? $self->address6($number) : $self->address($number)) . ' drop' } @addresses);
	return 'ok';
}

sub _power_off
{
	my ($self, $number) = @_;
	$self->_run('nsenter', "--net=/proc/$self->{holders}[$number - 1]/ns/net", 'nft', 'add table inet power;'
		  . join ';', map { "add chain inet power $_ { type filter hook $_ priority -300; policy drop; }" } qw(prerouting output));
	push @{ $self->{powerless} }, $number;
	return 'ok';
}

# The receiver drops the packets, because a sender's kernel notices a drop of its own.
sub _drop_everywhere
{
	my ($self, $percent, @ports) = @_;
	my $rules = join '; ', 'add table inet loss', 'add chain inet loss in { type filter hook input priority 0; }',
	  map { "add rule inet loss in iifname != lo tcp $_ { @{[ join ', ', @ports ]} } numgen random mod 100 < $percent drop" } qw(dport sport);
	$self->_run('nsenter', "--net=/proc/$_/ns/net", 'nft', $rules) for @{ $self->{lossy} = [ $$, @{ $self->{holders} } ] };
	return 'ok';
}

sub _add_segment
{
	my ($self) = @_;
	$self->_run('ip link add segment address 02:99:00:00:00:fe up type bridge && ip address add 10.99.100.254/24 dev segment');
	for my $number (1 .. $self->{count})
	{
		my $pid = $self->{holders}[ $number - 1 ];
		$self->_run("ip link add s$number master segment up type veth peer name e1 netns $pid");
		$self->_run('nsenter', "--net=/proc/$pid/ns/net", 'sh', '-c', "ip address add 10.99.100.$number/24 dev e1 && ip link set e1 up");
	}
	return 'ok';
}

sub _drop
{
	my ($self, $from, $to, $percent, @ports) = @_;
	my $how = ($percent < 100 ? "numgen random mod 100 < $percent " : '') . 'drop';
	my $ports = join ', ', @ports;
	$self->_run('nft', join '; ', map { my $rule = $_; @ports ? map { "$rule tcp $_ { $ports } $how" } qw(dport sport) : "$rule $how" } $self->_rules($from, $to));
	return 'ok';
}

# The beginning of a rule for packets from one node to another, for each family.
sub _rules
{
	my ($self, $from, $to) = @_;
	return ('add rule inet drill cut ip saddr ' . $self->address($from) . ' ip daddr ' . $self->address($to),
		'add rule inet drill cut ip6 saddr ' . $self->address6($from) . ' ip6 daddr ' . $self->address6($to));
}

sub _reject
{
	my ($self, $from, $to, $port) = @_;
	$self->_run('nft', join '; ', map { "$_ tcp dport $port reject with tcp reset" } $self->_rules($from, $to));
	return 'ok';
}

sub _firewall
{
	my ($self, $number, $hook, @others) = @_;
	my $end = $hook eq 'input' ? 'saddr' : 'daddr';
	my @matches = map { ("ip $end " . $self->address($_), "ip6 $end " . $self->address6($_)) } @others;
	$self->_run('nsenter', "--net=/proc/$self->{holders}[$number - 1]/ns/net", 'nft', join '; ', 'add table inet firewall',
		"add chain inet firewall $hook { type filter hook $hook priority 0; }",
		map { "add rule inet firewall $hook $_ meta l4proto tcp reject with tcp reset" } @matches);
	$self->{firewalls}{$number} = 1;
	return 'ok';
}

sub _throttle
{
	my ($self, $to, $kilobytes, @ports) = @_;
	$self->_run('nft', "add rule inet drill cut oifname v$to tcp sport { @{[ join ', ', @ports ]} } limit rate over $kilobytes kbytes/second drop");
	return 'ok';
}

sub _limit
{
	my ($self, $number, $direction, $mbit) = @_;
	my @tc = $direction eq 'in' ? 'tc' : ('nsenter', "--net=/proc/$self->{holders}[$number - 1]/ns/net", 'tc');
	my @place = ('dev', $direction eq 'in' ? "v$number" : 'e0', 'root');
	$self->_run(@tc, qw(qdisc add), @place, qw(tbf latency 20ms rate), "${mbit}mbit", 'burst', List::Util::max(16, $mbit / 4) . 'k');
	push @{ $self->{limits} }, [ @tc, qw(qdisc del), @place ];
	return 'ok';
}

sub _congestion_control
{
	my ($self, $name) = @_;
	$self->_run('nsenter', "--net=/proc/$self->{holders}[$_ - 1]/ns/net", qw(ip route change default via), "10.99.$_.1", 'congctl', $name)
	  for 1 .. $self->{count};
	return 'ok';
}

sub _drop_large
{
	my ($self, $from, $to, $bytes) = @_;
	$self->_run('nft', join '; ', map { "$_ meta length > $bytes drop" } $self->_rules($from, $to));
	return 'ok';
}

sub _only_family
{
	my ($self, $family) = @_;
	$self->_run('nft', 'add rule inet drill cut meta nfproto ' . ($family == 4 ? 'ipv6' : 'ipv4') . ' drop');
	return 'ok';
}

sub _slow { my ($self, @link) = @_; return $self->_tell_relay('slow', @link) }
sub _distance { my ($self, @link) = @_; return $self->_tell_relay('distance', @link) }

sub _tell_relay
{
	my ($self, $what, $from, $to, @values) = @_;
	my @hosts = map { { number => $_, interface => "v$_", addresses => [ $self->address($_), $self->address6($_) ] } } $from, $to;
	local $SIG{CHLD} = 'DEFAULT';
	($self->{relayed} // die "there is no relay\n")->$what(@hosts, @values);
	1 while waitpid(-1, POSIX::WNOHANG) > 0;
	return 'ok';
}

# What the relay sends on has passed the rules before.
sub _heal
{
	my ($self) = @_;
	$self->_run('nsenter', "--net=/proc/$self->{holders}[$_ - 1]/ns/net", qw(nft delete table inet power)) for splice @{ $self->{powerless} // [] };
	$self->_run('nsenter', "--net=/proc/$_/ns/net", qw(nft delete table inet loss)) for splice @{ $self->{lossy} // [] };
	$self->_run('nsenter', "--net=/proc/$self->{holders}[$_ - 1]/ns/net", qw(nft delete table inet firewall)) for keys %{ delete $self->{firewalls} // {} };
	$self->_run(@$_) for splice @{ $self->{limits} // [] };
	local $SIG{CHLD} = 'DEFAULT';
	$self->{relayed}->clear if $self->{relayed};
	$self->_run('nft', "flush chain inet drill cut; add rule inet drill cut iifname $QuorumRelay::device accept");
	return 'ok';
}

sub _mount
{
	my ($self, $path, $megabytes) = @_;
	mkdir $path or die "$path: $!\n";
	chown $self->{uid}, $self->{gid}, $path;    # to be removed when it is empty again
	$self->_run('mount', '-t', 'tmpfs', '-o', "size=${megabytes}m,uid=$self->{uid},gid=$self->{gid},mode=0700", 'quorum', $path);
	push @{ $self->{mounts} }, $path;
	return 'ok';
}

sub _unmount
{
	my ($self) = @_;
	$self->_run('umount', '-l', $_) for splice @{ $self->{mounts} // [] };
	return 'ok';
}

1;
