# Test the examples of docs/leases.md: a load balancer with a virtual IP address, and storage with fencing tokens.

use QuorumTest;
use FindBin;

my $scripts = "$FindBin::RealBin/../../docs/examples/leases";
my $dir = PostgreSQL::Test::Utils::tempdir();

# ---- a writer that is fenced by its token --------------------------------------------------------

sub store
{
	my ($token, $text) = @_;
	my $err;
	IPC::Run::run([ "$scripts/store.sh", "$dir/feed", $token ], '<', \$text, '2>', \$err);
	return $? == 0 ? slurp_file("$dir/feed") : $err;
}

is(store(17, 'first'), 'first', 'storage takes what the first writer has');
is(store(23, 'second'), 'second', '... and what its successor has');
is(store(17, 'late'), "token 17 is older than 23\n", '... but nothing late');
is(slurp_file("$dir/feed"), 'second', '... which changes nothing');
is(store(23, 'third'), 'third', 'the holder goes on');

# ---- an active load balancer ----------------------------------------------------------------------

SKIP:
{
	my @missing = grep { system("command -v $_ >/dev/null") != 0 } qw(haproxy arping ip unshare nsenter);
	skip "missing: @missing (BACKUP_TOOLS=1 test/install-deps.sh installs them)", 1 if @missing;
	skip 'no network namespaces for an ordinary user', 1 if system('unshare -Urn true 2>/dev/null') != 0;

	my $cluster = QuorumCluster->new('examples', nodes => 1);
	my $connection = $cluster->leader->connstr('postgres') . ' user=' . getpwuid($<);    # a Unix socket works from any network namespace
	my (%pid, @runs);

	# Simulate two hosts and a client with network namespaces that are connected by a bridge.
	my $inside = sub {
		my ($host, @command) = @_;
		return ('nsenter', '-t', $pid{$host}, '-U', '-n', '--preserve-credentials', @command);
	};
	my $start = sub {
		my ($host, @command) = @_;
		my $run = IPC::Run::start([@command], '<', \'', '>>', "$dir/$host.log", '2>>', "$dir/$host.log");
		push @runs, $run;
		return $run;
	};
	$pid{client} = $start->('client', 'unshare', '-Urn', 'sleep', 1000)->{KIDS}[0]{PID};
	$cluster->wait_until('the namespace of the client',
		sub { return readlink("/proc/$pid{client}/ns/net") ne readlink('/proc/self/ns/net') });
	my $run = sub { my ($rc, $out) = IPC::Run::run([@_], '>&', \my $text) ? 1 : 0; return $text };
	$run->($inside->(
		'client', 'sh', '-c', 'ip link add br0 type bridge && ip link set br0 up && ip address add 10.9.0.1/24 dev br0'
	));
	for my $host (qw(web1 web2))
	{
		my $holder = $start->($host, $inside->('client', 'unshare', '-n', 'sleep', 1000));
		$pid{$host} = $holder->{KIDS}[0]{PID};
		$cluster->wait_until(
			"the namespace of $host",
			sub {
				my $own = readlink("/proc/$pid{$host}/ns/net");
				return $own ne readlink('/proc/self/ns/net') && $own ne readlink("/proc/$pid{client}/ns/net");
			});
		$run->($inside->(
			'client', 'sh', '-c',
			"ip link add $host type veth peer name eth0 netns $pid{$host} && ip link set $host master br0 up"));
		$run->($inside->($host, 'sh', '-c', 'ip link set lo up && ip link set eth0 up'));
		append_to_file("$dir/$host.cfg", <<"END");
defaults
	mode http
	timeout client 5s
	timeout connect 5s
	timeout server 5s
frontend web
	bind :8080
	http-request return status 200 content-type text/plain string $host
END
	}

	# Return the name of the host that responds at the virtual IP address.
	my $answer = sub {
		return $run->($inside->(
			'client', 'perl', '-MHTTP::Tiny', '-e',
			'print HTTP::Tiny->new(timeout => 1)->get("http://10.9.0.100:8080/")->{content}'));
	};
	my $balancer = sub {
		my ($host) = @_;
		return $start->(
			$host,
			$inside->(
				$host, 'pg_quorum', 'hold', '--ttl=4', '-d', $connection, 'balancer', '--',
				"$scripts/active.sh", '10.9.0.100/24', 'eth0', "$dir/$host.cfg"));
	};

	my $first = $balancer->('web1');
	$cluster->wait_until('an answer of the first host', sub { return $answer->() eq 'web1' });
	pass('the first host has the address');
	$balancer->('web2');
	kill 'KILL', $first->{KIDS}[0]{PID};
	$cluster->wait_until('an answer of the second host', sub { return $answer->() eq 'web2' });
	unlike($run->($inside->('web1', 'ip', 'address')),
		qr/10\.9\.0\.100/, 'the second one has it when the first has lost it');

	kill 'TERM', map { $_->{KIDS}[0]{PID} } reverse @runs;
	$_->finish for reverse @runs;
}

done_testing();
