#!/usr/bin/perl
# round_trips.pl
#	  Measure how many round trips in series the subcommands need, with members that are far apart.
#
# docs/internals/measuring.md describes the method.
#
# usage: round_trips.pl --bindir DIR [--root DIR] --relay PROGRAM [--rtt MS] [--loss PERCENT] [--nodes N] [--rounds N]
#	[OPERATION]...
use strict;
use warnings;
use FindBin ();
use lib "$FindBin::RealBin/../perl";
use File::Path qw(remove_tree);
use File::Spec ();
use Getopt::Long ();
use List::Util qw(first);
use QuorumMedian;
use QuorumNet;
use QuorumNodes;
use Time::HiRes qw(sleep time);

my @arguments = @ARGV;
my %option = (rtt => 150, loss => 0, nodes => 3, rounds => 1);
my $changes = 0;

# Each operation is given the leader and a standby, and returns its duration in seconds.
my @operations = (
	status => sub { command($_[1], 'status') },
	settings_on_leader => sub { change_setting($_[0]) },
	settings => sub { change_setting($_[1]) },
	hba_on_leader => sub { add_rule($_[0]) },
	hba => sub { add_rule($_[1]) },
	check => sub { command($_[1], 'check') },
	rotate => sub { command($_[1], 'rotate', '--yes') },
	switchover => sub { command($_[1], 'switchover') },
	rewind => \&rewind,
	join => \&join_and_leave,
	pg_basebackup => \&take_base_backup);
my %operation = @operations;
Getopt::Long::GetOptions(\%option, qw(bindir=s root=s relay=s rtt=i loss=f nodes=i rounds=i))
  and $option{rounds} > 0
  and not grep { !$operation{$_} } @ARGV
  or die "usage: round_trips.pl --bindir DIR [--root DIR] --relay PROGRAM [--rtt MS] [--loss PERCENT] [--nodes N]\n"
  . "\t[--rounds N] [OPERATION]...\n";
my @chosen = @ARGV ? @ARGV : grep { !ref } @operations;

if (defined(my $why = QuorumNet::missing())) { die "cannot make network namespaces: $why\n" }
QuorumNet::enter(@arguments);
QuorumNodes::use_network($option{nodes} + 1, File::Spec->rel2abs($option{relay}), 1);
STDOUT->autoflush(1);
my ($workspace, $root) = QuorumNodes::open_workspace('round-trips', $option{root} // ());
local @SIG{qw(INT TERM HUP)} = (sub { print "\ninterrupted\n"; QuorumNodes::close_workspace(1); exit 130 }) x 3;
END { my $status = $?; QuorumNodes::close_workspace($status == 0); $? = $status }

my $cluster = QuorumNodes->new(bindir => ($root // '') . $option{bindir}, count => $option{nodes} + 1);
my $spare = pop @{ $cluster->{nodes} };
my $token = "$workspace/token";

# Run a program on the host of a node, and return its duration.  Dies if it fails.
sub run_on
{
	my ($node, $program, @words) = @_;
	my ($log, $exit) = map { "$workspace/command.$_" } qw(log exit);
	my @shell = ('env', "HOME=$workspace", 'sh', '-c', '"$@"; echo $? >"$0"', $exit);

	unlink $log, $exit;
	my $began = time();
	QuorumNodes::run_server({ number => $node->{number}, log => $log }, @shell, $cluster->bin($program), @words);
	$cluster->wait_for(300, "$program @words", sub { -s $exit }, sub { sleep 0.002 });
	my $seconds = time() - $began;
	return $seconds if (QuorumNodes::read_lines($exit))[0] == 0;
	die join("\n", "failed: $program @words", QuorumNodes::read_lines($log)), "\n";
}

sub command { my ($node, @words) = @_; return run_on($node, 'pg_quorum', @words, '-D', $node->{dir}) }
sub change_setting { return command($_[0], 'settings', '--yes', 'work_mem=' . (5000 + $changes++) . 'kB') }
sub add_rule { return command($_[0], 'hba', 'add', 'host all app' . $changes++ . ' 10.98.0.0/24 scram-sha-256') }
sub is_true_on { my ($node, $sql) = @_; return ($cluster->psql($node, $sql))[1] eq "t\n" }

sub create_member
{
	my ($node, @words) = @_;
	return command($node, @words, "--name=$node->{name}", "--address=$node->{host}:$node->{quorum_port}",
		"--port=$node->{port}", "--set=unix_socket_directories=$workspace");
}

# Return the leader, once it is a node other than $former.
sub await_leader
{
	my ($former) = @_;
	my @nodes = grep { $_ != ($former // 0) } $cluster->nodes;
	my $leader;

	$cluster->wait_for(
		60,
		'a leader',
		sub {
			$leader = first { is_true_on($_, 'SELECT quorum.is_leader()') } @nodes;
		});
	return $leader;
}

# Kill a leader that has WAL of its own, and measure from its start until it counts for commits again.
sub rewind
{
	my ($old) = @_;
	my $senders = $cluster->query($old, 'SELECT pid FROM pg_stat_replication');

	$cluster->query($old, 'CHECKPOINT; SELECT pg_current_xact_id()');    # the last common one
	kill 'STOP', split /\n/, $senders;
	$cluster->query($old, 'CHECKPOINT');
	$cluster->signal_all($old, $_) for qw(STOP KILL);
	my $new = await_leader($old);
	my $counts = "SELECT counted FROM quorum.replication WHERE direction = 'to' AND node = '$old->{name}'";

	unlink $old->{log}, "$old->{dir}/postmaster.pid", "$workspace/.s.PGSQL.$old->{port}.lock";
	my $began = time();
	QuorumNodes::run_server($old, $cluster->bin('postgres'), '-D', $old->{dir});
	$cluster->wait_for(300, 'the rewind', sub { is_true_on($new, $counts) });
	my $seconds = time() - $began;
	grep { /pg_rewind: Done/ } QuorumNodes::read_lines($old->{log}) or die "$old->{name} was not rewound\n";
	return $seconds;
}

sub join_and_leave
{
	my ($leader) = @_;

	unlink $token;
	command($leader, 'token', "--token-file=$token");
	my $seconds = create_member($spare, 'join', "\@$token");
	$cluster->query($leader, "SELECT quorum.remove_member('$spare->{name}')");
	run_on($spare, 'pg_ctl', '-D', $spare->{dir}, '-m', 'immediate', 'stop');
	remove_tree($spare->{dir});
	return $seconds;
}

# The part of a join that is PostgreSQL's.
sub take_base_backup
{
	my ($leader) = @_;
	my $source = "host=$leader->{host} port=$leader->{port} " . $cluster->query($leader, 'SHOW quorum.conninfo');

	$source =~ s{passfile='?(?!/)}{$&$leader->{dir}/};
	my $seconds = run_on($spare, 'pg_basebackup', '--checkpoint=fast', '--no-sync', '-D', $spare->{dir}, '-d', $source);
	remove_tree($spare->{dir});
	return $seconds;
}

# Run an operation when the cluster is healthy and runs no readiness test.
sub measure
{
	my ($name) = @_;
	my $leader = await_leader();
	my $is_busy = "SELECT count(*) > 0 FROM pg_stat_activity WHERE backend_type = 'pg_quorum errand'";

	$cluster->wait_for(
		120,
		'a calm cluster',
		sub {
			!$cluster->complaints($leader) && !grep { is_true_on($_, $is_busy) } $cluster->nodes;
		});
	return 1000 * $operation{$name}->($leader, first { $_ != $leader } $cluster->nodes);
}

my ($first, @others) = $cluster->nodes;
my @sizes = map { "--set=$_" } qw(shared_buffers=16MB max_wal_senders=30 max_replication_slots=30);
create_member($first, 'init', '--initdb', '--allow=10.99.0.0/16', @sizes, "--token-file=$token");
create_member($_, 'join', "\@$token") for @others;

sub median_ms
{
	my ($name) = @_;
	return median(map { measure($name) } 1 .. $option{rounds});
}

my %near_ms = map { $_ => median_ms($_) } @chosen;
QuorumNodes::network()->spread($option{rtt}, 0, $option{loss});
printf "%-20s %12s %12s %12s %14s %6s\n", 'operation', 'ms, no delay', "ms at $option{rtt}", 'round trips',
  'without local', 'load';
for my $name (@chosen)
{
	my $ms = $option{rtt} ? median_ms($name) : $near_ms{$name};

	printf "%-20s %12.0f %12.0f %12.1f %14.1f %6.1f\n", $name, $near_ms{$name}, $ms,
	  (map { $option{rtt} && $_ / $option{rtt} } $ms, $ms - $near_ms{$name}),
	  (split ' ', (QuorumNodes::read_lines('/proc/loadavg'))[0])[0];
}
