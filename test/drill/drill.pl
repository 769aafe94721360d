#!/usr/bin/perl
# drill.pl
#	  Lets a newcomer watch a failover: three servers, a writer, a fault on the leader,
#	  the story of what followed as it happens, and whether anything acknowledged is missing.
#
# Servers and processes are test/perl/QuorumNodes.pm; the client is writer.c.  For a partition
# each server gets a host of its own (test/perl/QuorumNet.pm).
#
# usage: drill.pl --bindir DIR [--root DIR] --writer FILE [--fault kill|killall|freeze|partition|power|switchover|restart|all|behind|hang]
#                 [--rounds N] [--nodes N] [--witness] [--load pgbench|bulk|open] [--fsync-ms N --shim FILE] [--clients N] [--draw SEED] [--keep]
#                 [--rtt 'MS ...' --relay FILE [--jitter MS] [--loss PERCENT]]
# exit status: 0 nothing lost and every member whole after each round, else 1.
use strict;
use warnings;
use FindBin ();
use lib "$FindBin::RealBin/../perl", $FindBin::RealBin;
use PlainPair;
use PlainPromotion;
use QuorumNet;
use QuorumNodes;
use ServerTime;
use Writers;
use File::Spec ();
use Getopt::Long ();
use List::Util qw(max min sum0);
use POSIX ();
use Time::HiRes qw(time sleep);

my $rate = 200;           # rows a second
my $serve_limit = 30;     # seconds until a new leader must have served
my $return_limit = 90;    # seconds until every member must be whole again
my $calm = 1;             # seconds watched after a new leader served
my $cut_for = 5;          # seconds of silence at least: two and a half of the longest leases
my $held = 0.03;          # seconds a line waits for an earlier one of another node
my $stories = 20;         # in a drill of more rounds each is one line
my $bulk = 40;            # megabytes of a bulk load at one time

my @arguments = @ARGV;
my @all = qw(kill killall freeze partition power switchover restart);
my @more = qw(behind hang);    # of the leader only, and not in all
my %option = (fault => 'kill', rounds => 3, nodes => 0, load => '', 'fsync-ms' => 0, clients => 1, encrypt => 1);
my $usage = "usage: drill.pl --bindir DIR [--root DIR] --writer FILE [--fault " . join('|', @all, 'all', @more) .
  "] [--rounds N] [--nodes N] [--witness] [--load pgbench|bulk|open] [--fsync-ms N --shim FILE] [--clients N] [--draw SEED] [--encrypt 0|1] [--keep]" .
  " [--rtt 'MS ...' --relay FILE [--jitter MS] [--loss PERCENT]]\n";
Getopt::Long::GetOptions(\%option, 'bindir=s', 'root=s', 'writer=s', 'fault=s', 'rounds=i', 'nodes=i', 'witness', 'load=s', 'fsync-ms=i', 'shim=s', 'clients=i', 'draw=i', 'encrypt=i', 'keep',
	'rtt=s', 'relay=s', 'jitter=i', 'loss=f')
  or die $usage;
$QuorumNodes::encrypt = $option{encrypt};
grep { $_ eq $option{fault} } @all, 'all', @more or die "FAULT is one of @all, all, @more, not $option{fault}\n";
$option{load} =~ /^(pgbench|bulk|open|)$/ or die "LOAD is pgbench, bulk, open or nothing, not $option{load}\n";
!$option{'fsync-ms'} || $option{shim} or die "FSYNC_MS needs the shim\n";
!defined $option{draw} || $option{fault} =~ /^(kill|killall|freeze|partition|restart)$/
  or die "SEED draws whom FAULT=kill, killall, freeze, partition or restart strikes, not $option{fault}\n";
$option{rounds} >= 1 or die "ROUNDS is at least 1\n";
die "CLIENTS is between 1 and 1000\n" if $option{clients} < 1 || $option{clients} > 1000;
$option{nodes} ||= $option{witness} ? 2 : 3;
$option{nodes} >= ($option{witness} ? 2 : 3) && $option{nodes} <= 15
  or die "NODES is between 3 and 15: two nodes cannot lose one and still have a majority, unless there is a witness (WITNESS=1)\n";

srand $option{draw} if defined $option{draw};

# With a witness the loss of a follower is a fault, too: commits wait for it until it is left out.
my @faults = $option{fault} eq 'all' ? @all : ($option{fault});
@faults = map { $_ =~ /^(switchover|restart|behind|hang)$/ ? ($_) : ("$_ of a follower", $_) } @faults if $option{witness} && !defined $option{draw};
if ($option{rtt} || grep { /^(?:partition|power)/ } @faults)
{
	if (defined(my $why = QuorumNet::missing()))
	{
		die "RTT needs network namespaces: $why\n" if $option{rtt};
		print "skipped: FAULT=partition and power: $why\n";
		exit 0 if $option{fault} =~ /^(?:partition|power)$/;
		@faults = grep { !/^(?:partition|power)/ } @faults;
	}
	else
	{
		QuorumNet::enter(@arguments);
		QuorumNodes::use_network($option{nodes} + ($option{witness} ? 1 : 0), $option{rtt} ? (File::Spec->rel2abs($option{relay}), 1) : ());
	}
}

my %fault_words = (
	kill => 'SIGKILL to the postmaster',
	killall => 'SIGKILL to every process',
	freeze => 'SIGSTOP to every process',
	partition => 'no packet from or to another node, clients still get through,',
	power => 'the host loses its power,',
	switchover => 'quorum.switchover(): a planned change',
	restart => 'pg_ctl restart: a planned stop',
	behind => 'the others are megabytes behind, SIGKILL to every process',
	hang => 'SIGSTOP to the postmaster alone');

$| = 1;
my ($workspace, $writer_program, @copies) = QuorumNodes::open_workspace('drill', grep { defined } @option{qw(writer root)}, $option{'fsync-ms'} ? $option{shim} : ());
$option{bindir} = shift(@copies) . $option{bindir} if defined $option{root};
my ($shim) = @copies;

# How long a client waits for an answer, in milliseconds: slow disks are no outage, nor is a crowd or a long link.
my $patience = 100 + 5 * $option{'fsync-ms'} + ($option{load} =~ /^(?:bulk|open)$/ ? 900 : 0) + ($option{clients} > 1 ? 29_900 : 0);
$patience += QuorumNet::commit_ms(@option{qw(rtt jitter loss)});
my $keep_workspace = 1;
$SIG{$_} = sub { $keep_workspace = 0; print "\ninterrupted\n"; exit 130 } for qw(INT TERM HUP);
my $parent = getppid();
my $tells_time = ServerTime::adopt_orphans();

# ---- what is seen: the writer's lines and the servers' logs --------------------------------

my $cluster;              # of the current cluster: QuorumNodes
my %tail;                 # path => [handle, unfinished line]
my @waiting;              # [time, line], to be printed in order of time
my $fault_at;             # seconds since 1970, undef before the first fault
my ($unknown, $refused, $connected_port);
my $acked = '';           # a bit for each id that was acknowledged
my $acked_count = 0;
my @acks;                 # [time, port] since the last round
my $writers;              # Writers
my $next_id = 1;
my ($load_pid, $bulk_pid);
my $switchover_error = '';
my $story;                # is the story being told now?
my $plain;                # PlainPromotion
my ($pair, @plain_back);  # PlainPair, with more clients than one: milliseconds until each was served again
my ($used_before, $used); # CPU time in milliseconds: before the fault, from it to the first write that the new leader acknowledged

sub read_new_lines
{
	my ($path) = @_;
	if (!$tail{$path})
	{
		open(my $in, '<', $path) or return ();    # not written to yet
		$tail{$path} = [$in, ''];
	}
	my $tail = $tail{$path};
	my @lines;
	while (sysread($tail->[0], my $chunk, 65536))
	{
		$tail->[1] .= $chunk;
		push @lines, $1 while $tail->[1] =~ s/^(.*)\n//;
	}
	return @lines;
}

sub story_line
{
	my ($at, $who, $what) = @_;
	push @waiting, [$at, sprintf('%+8.0f ms  %-6s  %s', 1000 * ($at - $fault_at), $who, $what)] if $story && defined $fault_at;
}

sub print_waiting
{
	my ($until) = @_;
	@waiting = sort { $a->[0] <=> $b->[0] } @waiting;
	print shift(@waiting)->[1], "\n" while @waiting && $waiting[0][0] <= $until;
}

# The servers' words are stable; only those that need it are said differently here.
sub words_for
{
	my ($text) = @_;
	return "detected: $1 is lost: $2" if $text =~ /^leader (\S+) .*lost: (.*)/;
	return "streaming from $1 in term $2" if $text =~ /^following (\S+) \(\d+\) in term (\d+)/;
	return $text;
}

sub watch_servers
{
	for my $node ($cluster->nodes)
	{
		for my $line (read_new_lines($node->{log}))
		{
			$line =~ /^(\d+\.\d+) \w+:  quorum: (.*)/ or next;
			my ($at, $text) = ($1, $2);
			$node->{following_at} = $at if $text =~ /^following /;
			$node->{rewound_at} = $at if $text =~ /^this member was (rewound|cloned) and is following/;
			story_line($at, $node->{name}, words_for($text)) if defined $fault_at && $at >= $fault_at - 0.001;
		}
	}
}

sub watch_writer
{
	for my $line (read_new_lines("$workspace/writer.out"))
	{
		my ($what, $ms, $port, $rest) = split ' ', $line, 4;
		my $at = $ms / 1000;
		$next_id = max($next_id, $rest + 1) if $what =~ /^[ARU]/;
		if ($what eq 'A')
		{
			first_ack_after($at, $port) if @acks && defined $fault_at && $acks[-1][1] != $port;
			push @acks, [$at, $port];
			vec($acked, $rest, 1) = 1;
			$acked_count++;
			$writers->acknowledged($at, $port, $rest) if defined $writers;
		}
		elsif ($what eq 'U') { $unknown++ }
		elsif ($what eq 'R') { $refused++ }
		elsif ($what eq 'C') { $connected_port = $port }
		elsif ($what eq 'D') { story_line($at, 'client', "gives up ${\name_of($port)}: $rest") if $option{clients} == 1 }
	}
}

sub name_of
{
	my $node = $cluster->by_port($_[0]);
	return $node ? $node->{name} : 'nobody';
}

sub first_ack_after
{
	my ($at, $port) = @_;
	$used //= server_time() - $used_before if defined $used_before;
	story_line($at, 'client', sprintf 'first write acknowledged by %s, %.0f ms after the one before', name_of($port), 1000 * ($at - $acks[-1][0]));
}

sub server_time { return ServerTime::used_ms($writers->{pid}, $load_pid, $bulk_pid) }

sub watch
{
	exit 130 if getppid() != $parent;    # make is gone: so is the reader
	watch_servers();
	watch_writer();
	print_waiting(time() - $held);
}

sub watch_for { my $until = time() + $_[0]; do { watch(); sleep 0.005 } while time() < $until }

# ---- the writer ----------------------------------------------------------------------------

sub start_writers
{
	my $output = "$workspace/writer.out";
	delete $tail{$output};
	@acks = ();
	$next_id += -$next_id % $option{clients};
	$writers = Writers->start(writers_of($next_id), output => $output, servers => [ map { "$_->{host}:$_->{port}" } $cluster->nodes ]);
}

sub writers_of { return (program => $writer_program, rate => $rate, first => $_[0], patience => $patience, clients => $option{clients}) }

sub stop_writers
{
	return if !defined $writers;
	$writers->stop;
	undef $writers;
	watch_writer();
}

# ---- one round -----------------------------------------------------------------------------

sub wait_for
{
	my ($seconds, $what, $condition) = @_;
	$cluster->wait_for($seconds, $what, $condition, sub { watch(); sleep 0.005 });
}

# The same with a condition that asks a server, which takes a while: less often.
sub wait_for_answer
{
	my ($seconds, $what, $condition) = @_;
	$cluster->wait_for($seconds, $what, $condition, sub { watch_for(0.2) });
}

# The WAL receivers of the others stand still while the leader writes: they go on when it is gone, with what has arrived.
sub fall_behind
{
	my ($leader) = @_;
	my @receivers = map { $cluster->query($_, q{SELECT pid FROM pg_stat_activity WHERE backend_type = 'walreceiver'}) } grep { $_ != $leader } $cluster->nodes;
	my $before = $cluster->query($leader, 'SELECT pg_current_wal_insert_lsn()');

	undef $fault_at;
	kill 'STOP', @receivers;
	defined(my $pid = fork()) or die "fork: $!\n";
	if ($pid == 0)
	{
		# one transaction: nobody is there to confirm another
		$cluster->psql($leader, "DROP TABLE IF EXISTS behind; CREATE TABLE behind AS SELECT repeat('x', 1000) FROM generate_series(1, 30000)");
		POSIX::_exit(0);
	}
	wait_for_answer(20, 'the others are behind', sub { $cluster->query($leader, "SELECT pg_current_wal_flush_lsn() - '$before' > 20000000") eq 't' });
	return @receivers;
}

sub strike
{
	my ($fault, $node) = @_;
	my @pids = $cluster->pids($node);
	my $postmaster = $cluster->postmaster_pid($node);
	my $what = $fault =~ s/ .*//r;

	QuorumNodes::note_segments(@pids);
	$node->{following_at} = 0;
	my @receivers = $what eq 'behind' ? fall_behind($node) : ();
	($used_before, $used) = ($tells_time ? server_time() : undef, undef);
	if ($what eq 'switchover')
	{
		# The checkpoint before it is no part of the gap, and may take its time: writes go on.
		$fault_at = $node->{back_at} = time();
		my ($status, $text) = $cluster->psql($node, "SELECT quorum.switchover(timeout => '${serve_limit}s')");
		$switchover_error = $status == 0 ? '' : "quorum.switchover() on $node->{name}: $text";
		return story_line($fault_at, $node->{name}, "$fault_words{$what} of $node->{name}");
	}
	$fault_at = time();
	push @acks, [ $fault_at, $node->{port} ] if @receivers;    # writes stood still before, which is no part of the gap
	if ($what eq 'kill') { kill 'KILL', $postmaster }
	elsif ($what eq 'hang') { kill 'STOP', $postmaster }
	elsif ($what eq 'restart') { kill 'INT', $postmaster }
	elsif ($what eq 'partition') { QuorumNodes::network()->cut($node->{number}) }
	else
	{
		# stopped first, none can see another die: so all are killed at once
		QuorumNodes::network()->power_off($node->{number}) if $what eq 'power';
		kill 'STOP', $postmaster, @pids;
		$cluster->signal_all($node, 'STOP');
		$cluster->signal_all($node, 'KILL') if $what ne 'freeze';
		kill 'CONT', @receivers;
	}
	story_line($fault_at, $node->{name}, "fault: $fault_words{$what} of $node->{name}");
}

# Longest time between two acknowledged writes that ended after $since.
sub gap_ms
{
	my ($since) = @_;
	my $gap = 0;
	for my $i (1 .. $#acks)
	{
		$gap = max($gap, $acks[$i][0] - $acks[ $i - 1 ][0]) if $acks[$i][0] > $since;
	}
	return 1000 * $gap;
}

# All nodes share a disk: the sync after a rewind may hold up the leader's commits for so
# long that the client gives it up.  A fault that struck then would be blamed for it.
sub wait_for_writes { wait_for(10, 'writes go on', sub { $acks[-1][0] > time() - $patience / 1000 }) }

sub bring_back
{
	my ($fault, $node) = @_;

	return if $fault eq 'switchover';
	watch_for(max(0, $fault_at + $cut_for - time())) if $fault =~ /^(?:partition|freeze|power)/;
	$node->{following_at} = 0;
	$node->{back_at} = time();
	if ($fault =~ /^(freeze|hang)/)
	{
		story_line(time(), $node->{name}, 'SIGCONT: it may go on');
		$cluster->signal_all($node, 'CONT');
	}
	elsif ($fault =~ /^partition/)
	{
		story_line(time(), $node->{name}, 'the network works again');
		QuorumNodes::network()->heal;
	}
	else
	{
		QuorumNodes::network()->heal if $fault =~ /^power/;
		wait_for(10, "the last processes of $node->{name} end", sub { !$cluster->pids($node) });
		story_line(time(), $node->{name}, 'started again');
		$cluster->start($node, sub { watch(); sleep 0.005 });
	}
}

# Every member streams, counts and could lead, or the drill has failed.
sub wait_until_whole
{
	my ($node) = @_;
	my $limit = time() + $return_limit;

	while (1)
	{
		my @complaints = $cluster->complaints($cluster->by_port($acks[-1][1]));
		push @complaints, "$node->{name} has not followed since it could" if $node->{following_at} < $node->{back_at};
		return if !@complaints;
		die "not every member is healthy $return_limit s after the fault had ended:\n", map { "  $_\n" } @complaints if time() > $limit;
		watch_for(0.2);
	}
}

# Every term begins with a copy of its first segment, and PostgreSQL keeps all copies of the
# segment it writes: so many changes of the leader, with so little written in between, would
# fill pg_wal, and a rewind copies that.
sub tidy_up
{
	my $leader = $cluster->by_port($acks[-1][1]);

	$cluster->query($leader, 'SELECT pg_switch_wal()');
	$cluster->query($leader, 'CHECKPOINT');
	$cluster->psql($_, 'CHECKPOINT') for grep { $_ != $leader } $cluster->nodes;
}

# What the machine needs for a promotion now: the writer stands still, as it does in a failover.
sub promote_plain
{
	$writers->signal('STOP');
	my $taken = $plain->measure;
	push @plain_back, $pair->measure if $pair;
	$writers->signal('CONT');
	my $since = time();
	wait_for(10, 'the writer writes again', sub { $acks[-1][0] > $since });
	return $taken;
}

my %results;              # fault => { gap => [ms], rejoin => [ms], rewound => n, promotion => [ms], used => [ms of CPU] }
my $held_up = 0;          # longest gap, in ms, once the new leader had served for a while

sub round
{
	my ($number) = @_;
	my $fault = $faults[ ($number - 1) % @faults ];
	my $promotion = promote_plain();    # a crowd there can cost a leader here its lease
	my $leader = $cluster->by_port($acks[-1][1]);
	my $victim = defined $option{draw} ? ($cluster->nodes)[ rand $option{nodes} ] : $fault =~ /follower/ ? (grep { $_ != $leader } $cluster->nodes)[0] : $leader;

	wait_for_load($leader);
	@acks = ($acks[-1]);
	printf "\nround %d of %d: %d nodes%s, %s leads, %d rows a second are written%s\n", $number, $option{rounds}, $option{nodes},
	  $option{witness} ? ' and a witness' : '', $leader->{name}, $rate, { pgbench => ' beside pgbench -c 8', bulk => " beside $bulk MB at a time", open => ' beside a transaction that never ends' }->{ $option{load} } // ''
	  if $option{rounds} <= $stories;
	$story = $option{rounds} <= $stories;
	strike($fault, $victim);
	$writers->leave($leader->{port}, $fault_at);
	if ($victim == $leader)
	{
		wait_for($serve_limit, 'a new leader serves', sub {
			die $switchover_error if $switchover_error;
			$acks[-1][1] != $leader->{port};
		});
		wait_for(2 * $serve_limit, 'every client is served', sub { $writers->back });
		push @{ $results{$fault}{back} }, $writers->back;
	}
	else
	{
		wait_for($serve_limit, 'writes go on', sub { $acks[-1][0] > $fault_at + $calm && $acks[-1][0] > time() - $patience / 1000 });
	}
	watch_for($calm);
	my $gap = gap_ms($fault_at);
	my $served_at = time();

	bring_back($fault, $victim);
	watch_for($calm) if $fault =~ /^(freeze|partition|hang)/;
	wait_until_whole($victim);
	$gap = max($gap, gap_ms($fault_at)) if $fault =~ /^(freeze|partition|hang)/;
	watch_for($held);
	print_waiting(time());
	$story = 0;
	watch_for($calm / 2);
	wait_for_writes();
	$held_up = max($held_up, gap_ms($served_at));
	if ($number % 10 == 0)
	{
		tidy_up();
		watch_for($calm / 2);
		wait_for_writes();
	}
	my $rejoin = 1000 * ($victim->{following_at} - $victim->{back_at});
	my $rewound = ($victim->{rewound_at} // 0) >= $fault_at;
	die "$victim->{name} had to be rewound after a planned stop\n" if $rewound && $fault eq 'restart';
	push @{ $results{$fault}{gap} }, $gap;
	push @{ $results{$fault}{rejoin} }, $rejoin;
	push @{ $results{$fault}{promotion} }, $promotion;
	push @{ $results{$fault}{used} }, $used if defined $used && $victim == $leader;
	$results{$fault}{rewound} += $rewound;
	printf "round %d%s: no write was acknowledged for %.0f ms; %s streams again %.0f ms after it could%s; all members are healthy\n", $number,
	  $option{rounds} <= $stories ? '' : " of $option{rounds}, $fault of $victim->{name}" . ($victim == $leader ? ', the leader' : ''), $gap, $victim->{name}, $rejoin,
	  $rewound ? ', rewound' : '';
}

# ---- clusters ------------------------------------------------------------------------------

sub make_cluster
{
	printf "making %d servers%s in %s%s\n", $option{nodes}, $option{witness} ? ' and a witness' : '', $workspace,
	  QuorumNodes::network() ? ', each with a network of its own' : '';
	$cluster = QuorumNodes->new(bindir => $option{bindir}, extension => 1, count => $option{nodes}, witness => $option{witness},
		prefix => 'c', settings => "max_connections = ${\(100 + $option{clients})}\n" . ($option{load} ? "shared_buffers = 64MB\nmax_wal_size = 1GB\n" :
		"shared_buffers = 16MB\nmin_wal_size = 32MB\nmax_wal_size = 128MB\nquorum.rollback_keep_size = 64MB\n"));
	if ($option{'fsync-ms'})
	{
		$_->{environment} = [ "LD_PRELOAD=$shim", "QUORUM_FSYNC_MS=$option{'fsync-ms'}" ] for $cluster->nodes, $cluster->{witness} // ();
	}
	my $first = $cluster->create;
	make_plain();
	$cluster->query($first, 'CREATE TABLE drill (id bigint PRIMARY KEY)');
	$cluster->query($first, 'CREATE ROLE app LOGIN');
	$cluster->query($first, 'GRANT INSERT ON drill TO app');
	start_load($first) if $option{load} =~ /^(?:pgbench|open)$/;
	$bulk_pid = $cluster->start_bulk($bulk) if $option{load} eq 'bulk';
	QuorumNodes::network()->spread(@option{qw(rtt jitter loss)}) if $option{rtt};
	start_writers();
	$writers->leave(0, 0);
	wait_for(60, 'every client writes', sub { @acks >= ($patience > 100 ? 5 : $rate / 2) && $writers->back });
}

# With the settings and the disk of a member, on ports behind those of the members.
sub make_plain
{
	local $ENV{QUORUM_PORTS} = 2 + max(map { $_->{quorum_port} } $cluster->nodes);
	my @same = (bindir => $option{bindir}, settings => $cluster->{settings}, environment => ($cluster->nodes)[0]{environment});
	$plain = PlainPromotion->new(@same);
	$ENV{QUORUM_PORTS} += 3;
	$pair = PlainPair->new(@same, clients => { writers_of(0) }) if $option{clients} > 1;
}

# A client ends when it loses its connections: it is started again until the drill ends.
sub start_load
{
	my ($leader) = @_;
	my $hosts = join ',', map { $_->{host} } $cluster->nodes;
	my $ports = join ',', map { $_->{port} } $cluster->nodes;
	my $target = "host=$hosts port=$ports user=postgres dbname=postgres target_session_attrs=read-write connect_timeout=2 application_name=drill_load";

	my @client = ($cluster->bin('psql'), '-Xq', '-c', 'BEGIN; CREATE TABLE opened ()', '-c', 'SELECT pg_sleep(3600)', '-d', $target);
	if ($option{load} eq 'pgbench')
	{
		QuorumNodes::run_or_die($cluster->bin('pgbench'), '-i', '-q', '-s', 16, '-h', $workspace, '-p', $leader->{port}, '-U', 'postgres', 'postgres');
		@client = ($cluster->bin('pgbench'), '-n', '-c', 8, '-j', 2, '-T', 3600, $target);
	}
	defined($load_pid = fork()) or die "fork: $!\n";
	return if $load_pid;
	chdir $workspace;
	$SIG{$_} = 'DEFAULT' for qw(INT TERM HUP);
	open(STDIN, '<', '/dev/null');
	open(STDOUT, '>', '/dev/null');
	open(STDERR, '>', '/dev/null');
	while (1)
	{
		system @client;
		sleep 0.05;
	}
}

sub wait_for_load
{
	my ($leader) = @_;
	my $sessions = { pgbench => 8, open => 1 }->{ $option{load} };
	wait_for_answer(60, 'the other clients work', sub {
		my ($status, $text) = $cluster->psql($leader, "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'drill_load'");
		$status == 0 && $text =~ /^\d+$/m && $text >= $sessions;
	}) if defined $sessions;
	watch_for($calm) if $option{load};
}

# How many acknowledged rows are missing?
sub verify
{
	stop_writers();
	my $leader = $cluster->by_port($acks[-1][1]);
	vec($acked, $_, 1) = 0 for split /\n/, $cluster->query($leader, 'SELECT id FROM drill');
	my @missing;
	for my $byte (grep { vec($acked, $_, 8) } 0 .. length($acked) - 1)
	{
		push @missing, grep { vec($acked, $_, 1) } 8 * $byte .. 8 * $byte + 7;
	}
	printf "acknowledged rows missing on %s: %d of %d%s\n", $leader->{name}, scalar @missing, $acked_count,
	  @missing ? ' (the first: ' . join(', ', @missing[ 0 .. min(9, $#missing) ]) . ')' : '';
	return scalar @missing;
}

sub median
{
	my @values = sort { $a <=> $b } @_;
	return ($values[ $#values / 2 ] + $values[ @values / 2 ]) / 2;
}

sub of_rounds
{
	my ($what, @values) = @_;
	return sprintf "${what}_ms_min=%.0f ${what}_ms_median=%.0f ${what}_ms_max=%.0f", min(@values), median(@values), max(@values);
}

# Figures that another machine can be held against.
sub print_work
{
	my ($fault) = @_;
	my $result = $results{$fault};
	my $promotion = median(@{ $result->{promotion} });
	printf "work: fault=%s promotion_ms=%.0f gap_per_promotion=%.2f%s\n", $fault =~ tr/ /_/r, $promotion,
	  median(@{ $result->{gap} }) / $promotion, $result->{used} ? sprintf(' cpu_ms_median=%.0f', median(@{ $result->{used} })) : '';
	printf "clients: fault=%s clients=%d %s %s\n", $fault, $option{clients}, of_rounds('back', @{ $result->{back} }), of_rounds('plain_back', @plain_back)
	  if $pair && $result->{back};
}

sub drill
{
	print "SEED=$option{draw} draws whom each fault strikes\n" if defined $option{draw};
	make_cluster();
	round($_) for 1 .. $option{rounds};
	my $lost = verify();
	print "writes refused with an error: ${\($refused // 0)}, without an answer: ${\($unknown // 0)}\n";
	printf "while members came back, and between rounds, no write was acknowledged for %.0f ms at most\n\n", $held_up;
	for my $fault (grep { $results{$_} } @faults)
	{
		my $result = $results{$fault};
		printf "%s: rounds=%d %s %s rewound=%d\n", $fault, scalar @{ $result->{gap} }, of_rounds('gap', @{ $result->{gap} }),
		  of_rounds('rejoin', @{ $result->{rejoin} }), $result->{rewound};
	}
	print_work($_) for grep { $results{$_} } @faults;
	return (sprintf("drill: fault=%s rounds=%d %s acked=%d lost=%d", $option{fault}, $option{rounds},
			of_rounds('gap', map { @{ $_->{gap} } } values %results), $acked_count, $lost), $lost);
}

# For people.
sub in_short
{
	my ($lost) = @_;
	my $pause = max(map { @{ $_->{gap} } } values %results) / 1000;

	return sprintf "failed: %d of %d acknowledged rows are lost\n", $lost, $acked_count if $lost;
	return sprintf "passed: none of %d acknowledged rows is lost, and writes stopped for %.1f s at most\n", $acked_count, $pause;
}

my ($verdict, $lost) = eval { drill() };
my $error = $@;
if (defined $verdict)
{
	$keep_workspace = $lost > 0 || $option{keep};
	finish();
	print "the servers' directories and logs are in $workspace\n" if $keep_workspace;
	print "\n$verdict\n", in_short($lost);
	exit($lost > 0);
}
print_waiting(time());
print "\n$error";
print map { $cluster->log_tail($_) } grep { -e $_->{log} } $cluster->nodes if $cluster;
finish();
print "\ndrill failed: ${\((split /\n/, $error)[0])}\nthe servers' directories and logs are in $workspace\n";
exit 1;

sub finish
{
	$writers->stop if defined $writers;
	undef $writers;
	kill 'TERM', grep { defined } $load_pid, $bulk_pid && -$bulk_pid, $cluster ? $cluster->{witness}{pid} : ();
	($load_pid, $bulk_pid) = ();
	QuorumNodes::close_workspace(!$keep_workspace);
}

END
{
	my $status = $?;
	finish();
	$? = $status;
}
