#!/usr/bin/perl
# torture.pl
#	  A cluster of real servers, each with a host of its own, under random faults and load;
#	  afterwards everything that clients were told is held against what is there.
#
# Faults are TortureNemesis.pm, clients client*.c, the judgement TortureJudge.pm.  PostgreSQL's
# standard tools are attached all the time (test/fault/tools/Tools.pm).  Every draw
# of a fault comes from the seed; what it meets depends on the machine.
#
# usage: torture.pl --bindir DIR --client FILE --writer FILE --relay FILE --shim FILE [--minutes N] [--seed N] [--nodes N]
#		[--witness] [--clients N] [--pace] [--load bulk] [--fsync-ms N] [--faults NAMES] [--archive] [--keep]
#		[--subscription quorum|local|async] [--rtt 'MS ...' [--jitter MS] [--loss PERCENT]]
#	--rtt: the hosts are far apart (QuorumNet::spread)
#	--subscription: how the cluster's subscription commits (TortureSubscription.pm)
#	--archive: with archive_mode = on
#	--pace: most of the time goes into changes of leader
#	--load bulk: megabytes are written all the time, so that standbys are behind
#	--faults: these only, as they are called in the menus of the nemesis
#	--fsync-ms: every fsync of WAL and state takes so much longer
# exit status: 0 nothing found, 1 something found, or the cluster did not heal.
use strict;
use warnings;
use FindBin ();
use lib "$FindBin::RealBin/../perl", "$FindBin::RealBin/tools", $FindBin::RealBin;
use QuorumNet;
use QuorumNodes;
use Tools;
use TortureJudge;
use TortureNemesis;
use TortureSubscription;
use File::Spec ();
use Getopt::Long ();
use POSIX ();
use Time::HiRes qw(time sleep);

my $heal_limit = 180;     # seconds until every member must be whole in the end
my $writes = 50;          # a second, of who looks whether somebody serves
my %patient = (writes => 10, first_id => 1_000_000_000, limit_ms => 4000);    # the second writer; see start_writer()
my $bulk = 40;            # megabytes of a bulk load at one time
my @arguments = @ARGV;
my %option = (minutes => 1, seed => int(time() * 1000) % 1_000_000, clients => 4, load => '', 'fsync-ms' => 0,
	subscription => 'quorum');
Getopt::Long::GetOptions(\%option, 'bindir=s', 'client=s', 'writer=s', 'relay=s', 'shim=s', 'minutes=f', 'seed=i', 'nodes=i', 'witness',
	'clients=i', 'pace', 'load=s', 'fsync-ms=i', 'faults=s', 'archive', 'keep', 'subscription=s', 'rtt=s', 'jitter=i', 'loss=f')
  or die "usage: torture.pl --bindir DIR --client FILE --writer FILE --relay FILE --shim FILE [--minutes N] [--seed N] [--nodes N] [--witness] [--clients N]"
  . " [--pace] [--load bulk] [--fsync-ms N] [--faults NAMES] [--archive] [--keep] [--subscription MODE] [--rtt 'MS ...' [--jitter MS] [--loss PERCENT]]\n";
$option{load} eq '' || $option{load} eq 'bulk' or die "LOAD is bulk or nothing, not $option{load}\n";
$option{nodes} //= $option{witness} ? 2 : 3;

if (defined(my $why = QuorumNet::missing()))
{
	print "skipped - torture: $why\n";
	exit 0;
}
QuorumNet::enter('--seed', $option{seed}, @arguments);
QuorumNodes::use_network($option{nodes} + ($option{witness} ? 1 : 0), File::Spec->rel2abs($option{relay}), $option{seed});
$| = 1;
my ($workspace, $client_program, $writer_program, $shim) = QuorumNodes::open_workspace('torture', @option{qw(client writer shim)},
	map { "$FindBin::RealBin/../$_" } qw(perl fault));
$SIG{$_} = sub { print "\ninterrupted\n"; exit 130 } for qw(INT TERM HUP);

# A generator of the nemesis alone: what else draws does not move its draws.
my $dice = $option{seed} * 2654435761 % 2147483647 || 1;
sub dice { $dice = $dice * 48271 % 2147483647; return $dice / 2147483647 }

my $archive = $option{archive} ? "$workspace/archive" : undef;
mkdir $archive or die "$archive: $!\n" if $archive;

# Among five voters, a standby can diverge too.  With two segments, every crash happens during a checkpoint.
my $wal_sizes = sprintf "min_wal_size = %dMB\nmax_wal_size = %dMB\n", $option{nodes} >= 5 ? (32, 32) : (64, 256);
my $cluster = QuorumNodes->new(bindir => $option{bindir}, extension => 1, count => $option{nodes}, witness => $option{witness},
	conninfo => TortureDifferences::conninfo(), settings => Tools::settings($option{bindir}, $archive)
	  . TortureSubscription::settings($option{subscription}) . $wal_sizes . <<'EOC');
shared_buffers = 32MB
max_prepared_transactions = 50
log_min_error_statement = log
quorum.promotion_limit = 30s
quorum.early_wal = on
quorum.stream_compression = on
quorum.rollback_keep_size = 128MB    # the default exceeds the smallest disk
EOC
my $began = time();
my @writer_files = map { "$workspace/$_" } qw(writes writes.patient);
my (@events, @clients, $nemesis, $bulk_pid, $tools, $subscription);

sub event
{
	my ($text) = @_;
	my $line = sprintf '%8.2f  %s', time() - $began, $text;
	push @events, $line;
	QuorumNodes::write_file("$workspace/events", '>>', "$line\n");
}

# The node that serves, if one says so at once; most likely it is who did so last.
sub leader
{
	my (undef, $last) = $nemesis->served;
	for my $node (sort { ($b == ($last // 0)) <=> ($a == ($last // 0)) } $cluster->nodes)
	{
		next if !-e "$node->{dir}/postmaster.pid";
		local $ENV{PGCONNECT_TIMEOUT} = 2;
		my ($status, $text) = answer_of($node, "SELECT role || ' ' || gate FROM quorum.status");
		return $node if $status == 0 && $text =~ /^leader open$/m;
	}
	return;
}

# psql that does not wait for a frozen server.
sub answer_of
{
	my ($node, $sql) = @_;
	return QuorumNodes::run('timeout', '2', $cluster->bin('psql'), '-XAtq', '-h', $workspace, '-p', $node->{port},
		'-U', 'postgres', '-d', 'postgres', '-c', $sql);
}

sub start_client
{
	my ($number, @more) = @_;
	return run_client("client.$number", { number => $number, standby => scalar(grep { $_ eq 'standby' } @more) },
		$client_program, addresses(), 'postgres', $number, $option{seed}, @more);
}

sub addresses { return join(',', map { "$_->{host}:$_->{port}" } $cluster->nodes) }

# It ends when its input does, and writes into a file of this name.
sub run_client
{
	my ($file, $client, @command) = @_;
	pipe(my $read, my $input) or die "pipe: $!\n";
	defined(my $pid = fork()) or die "fork: $!\n";
	if ($pid == 0)
	{
		close $input;
		close $_->{input} for @clients;
		open(STDIN, '<&', $read) && open(STDOUT, '>', "$workspace/$file") or die "client: $!\n";
		chdir $workspace or die "$workspace: $!\n";
		{ no warnings 'exec'; exec @command }
		die "$command[0]: $!\n";
	}
	close $read;
	push @clients, { %$client, pid => $pid, input => $input, file => "$workspace/$file" };
	return;
}

# Somebody writes all the time, so that it shows when a majority does not serve.  The first writer leaves a silent host
# quickly, and so finds a new leader.  The second one waits, and so sees the commits of a leader on a slow network.
sub start_writer
{
	my $patience = 0.1 + 5 * $option{'fsync-ms'} / 1000 + ($option{load} ? 1 : 0) + QuorumNet::commit_ms(@option{qw(rtt jitter loss)}) / 1000;
	run_client('writes', { writer => 1 }, $writer_program, addresses(), 'postgres', $writes, 1, int(1000 * $patience));
	run_client('writes.patient', { writer => 1 }, $writer_program, addresses(), 'postgres', @patient{qw(writes first_id limit_ms)});
	$nemesis->watch_writes(\@writer_files, fsync => $option{'fsync-ms'} / 1000, patience => $patience,
		round_trip => QuorumNet::longest_round_trip(@option{qw(rtt jitter)}) / 1000);
	return;
}

sub stop_clients
{
	close $_->{input} for @clients;
	waitpid($_->{pid}, 0) for @clients;
}

my $findings = "$workspace/findings";
$nemesis = TortureNemesis->new(cluster => $cluster, pace => $option{pace}, rand => \&dice, leader => \&leader, log => \&event,
	answer => \&answer_of, shim => $shim, findings => $findings, fsync_ms => $option{'fsync-ms'}, only => [ split /[ ,]+/, $option{faults} // '' ]);

# ---- the course of a run --------------------------------------------------------------------

sub prepare
{
	event($nemesis->prepare_hosts);
	my $first = $cluster->create;
	$nemesis->prepare_differences($first);
	TortureJudge::make_tables($cluster, $first);
	$cluster->query($first, 'CREATE TABLE drill (id bigint PRIMARY KEY)');    # what the writer writes to
	$nemesis->try_power($first);
	$subscription = TortureSubscription->start(cluster => $cluster, leader => leader() // $first, workspace => $workspace,
		mode => $option{subscription});
	$tools = Tools->start(program => "$workspace/fault/tools/attach.pl", bindir => $option{bindir}, directory => "$workspace/attached",
		servers => [ map { +{ %$_{qw(name host port log)} } } $cluster->nodes ], sockets => $workspace, superuser => 'postgres',
		password => 'of-the-tools', writers => \@writer_files, archive => $archive, prune => 1);
	$cluster->network->spread(@option{qw(rtt jitter loss)}) if $option{rtt};
	return;
}

sub torture
{
	my ($nemesis) = @_;
	my $until = time() + 60 * $option{minutes};

	$bulk_pid = $cluster->start_bulk($bulk, create_first => 1) if $option{load};    # before there are pipes that it would keep open
	$subscription->start_load;
	start_client($_) for 1 .. $option{clients};
	start_client(1 + $option{clients}, 'standby');
	start_client(2 + $option{clients}, 'reader');
	for my $node ($cluster->nodes)
	{
		my $number = 2 + $option{clients} + $node->{number};
		run_client("client.$number", { number => $number }, $client_program, "$node->{host}:$node->{port}", 'postgres', $number,
			$option{seed}, 'resident');
	}
	start_writer();
	while (time() < $until)
	{
		$nemesis->tick;
		QuorumNodes::reap();
		decide_old();
		sleep 0.05;
	}
	$nemesis->stop_watching;
	event('all faults end');
	$nemesis->heal;
	return;
}

# Every member whole, nobody needing help; servers that ended meanwhile are started again.
sub wait_healthy
{
	my ($nemesis) = @_;
	my ($limit, @complaints) = (time() + $heal_limit);
	my ($again, $added) = (time() + 5, time() + 10);

	for (;;)
	{
		@complaints = $nemesis->running_children ? 'a fault is still being caused' : ();
		my $leader = leader();
		push @complaints, map { "$_->{name} has not been cloned" } $nemesis->awaiting_clone;
		push @complaints, $leader ? $cluster->complaints($leader) : 'nobody leads';
		return $leader if !@complaints;
		die "after $heal_limit s: " . join('; ', @complaints) . "\n" if time() > $limit;
		if (time() > $again)
		{
			$nemesis->heal;
			$again = time() + 5;
		}
		if ($leader && time() > $added)
		{
			$nemesis->bring_in($leader);
			$added = time() + 10;
		}
		QuorumNodes::reap();
		sleep 0.3;
	}
}

# Prepared transactions that nobody decided are decided by chance: both are right.  Those that
# have a file in the workspace are decided by their clients, and those of the subscription by its publisher.
# Those that wait for longer block everybody else: in a child, a server may not answer.
my $decided_at = 0;
sub decide_old
{
	return if time() < $decided_at + 3;
	$decided_at = time();
	my $commit = dice() < 0.5 ? 'COMMIT' : 'ROLLBACK';
	defined(my $pid = fork()) or die "fork: $!\n";
	return if $pid;
	alarm 20;
	my $leader = leader();
	if ($leader)
	{
		# A leader whose clock was ahead has left times in the future.
		my ($status, $text) = answer_of($leader, "SELECT gid FROM pg_prepared_xacts WHERE prepared NOT BETWEEN now() - interval '3 s' AND now()");
		for my $gid (grep { !-e "$workspace/$_" && !/^pg_gid_/ } $status == 0 ? split /\n/, $text : ())
		{
			answer_of($leader, "$commit PREPARED '$gid'");
		}
	}
	POSIX::_exit(0);
}

sub decide
{
	my ($leader) = @_;
	for my $gid (split /\n/, $cluster->query($leader, 'SELECT gid FROM pg_prepared_xacts'))
	{
		$cluster->query($leader, (dice() < 0.5 ? 'COMMIT' : 'ROLLBACK') . " PREPARED '$gid'");
	}
}

my $again = "make torture MINUTES=$option{minutes} SEED=$option{seed} NODES=$option{nodes}" . ($option{witness} ? ' WITNESS=1' : '') . ($option{pace} ? ' PACE=1' : '')
  . ($option{load} ? " LOAD=$option{load}" : '') . ($option{'fsync-ms'} ? " FSYNC_MS=$option{'fsync-ms'}" : '')
  . ($option{archive} ? ' ARCHIVE=1' : '') . ($option{faults} ? qq{ FAULTS="$option{faults}"} : '')
  . join('', map { qq{ \U$_\E="$option{$_}"} } grep { $option{$_} } qw(rtt jitter loss)) . " SUBSCRIPTION=$option{subscription}";
QuorumNodes::write_file("$workspace/again", '>', "$again\n");
printf "torture: seed %d, %g minutes, %d servers%s, %d clients, in %s\n", $option{seed}, $option{minutes}, $option{nodes},
  $option{witness} ? ' and a witness' : '', $option{clients}, $workspace;
my $check;
my $fine = eval {
	prepare();
	torture($nemesis);
	my $healthy_at = time();
	my $leader = wait_healthy($nemesis);
	printf "every member is whole %.1f s after the last fault\n", time() - $healthy_at;
	$leader = wait_healthy($nemesis) if $nemesis->end_odd_environments;
	stop_clients();
	$cluster->stop_bulk($bulk_pid, $leader) if $bulk_pid;
	undef $bulk_pid;
	TortureJudge::settle($cluster, $leader);
	my @of_subscription = $subscription->finish($leader);
	decide($leader);
	$tools->finish;
	$check = TortureJudge::judge($cluster, $leader, clients => [ grep { !$_->{writer} } @clients ], shifted => $nemesis->{shifted});
	$check->find('snapshot', $_) for QuorumNodes::read_lines($findings);
	$check->find(@$_) for $tools->findings, @of_subscription;
	$check->find('false alarm', $_) for $nemesis->false_alarms;
	$check->find('amcheck', $_) for @{ $nemesis->{corruption} // [] };
	$check->find('check --data', $_) for @{ $nemesis->{differences} // [] };
	$check->find('nobody served', $_) for @{ $nemesis->{gaps} // [] };
	$check->find('no workload', 'no transaction was acknowledged, so the checks prove nothing') if !$check->{ok};
	1;
};
print "\n$@" if !$fine;
print "until a majority that was well had written: ", $nemesis->waits, "\n";
print "faults: ", join(', ', map { "$_ $nemesis->{count}{$_}" } sort keys %{ $nemesis->{count} }), "\n";
print 'tools: ', $tools->summary, "\n" if $tools;
if ($check)
{
	printf "transactions: %d acknowledged, %d refused, %d without answer; reads: %d on leaders, %d on standbys; terms served: %d\n",
	  $check->{ok}, $check->{failed}, $check->{unknown}, $check->{reads}, $check->{standby_reads}, $check->{terms};
	printf "what clients can know: %d times, %d outcomes, %d reads of own writes, %d holders of a lock\n",
	  map { $_ // 0 } @$check{qw(times_judged outcomes_judged own_judged locks_judged)};
	my $changes = $check->{changes};
	printf "changes of leader: %d failovers and %d switchovers, %d to another node; failovers by why the term ended: %s\n",
	  @$changes{qw(failovers switchovers moved)}, join(', ', map { "$_ $changes->{why}{$_}" } sort keys %{ $changes->{why} }) || 'none';
	for my $kind (sort keys %{ $check->{found} })
	{
		my $text = join '', "FOUND $kind: $check->{count}{$kind}\n", map { "    $_\n" } @{ $check->{found}{$kind} };
		print $text;
		QuorumNodes::write_file("$workspace/found", '>>', $text);
	}
	$fine = 0 if %{ $check->{count} };
}
else
{
	eval { stop_clients() };
	$subscription->stop_load if $subscription;    # close_workspace() waits for every forked child
	kill 'KILL', map { -$_ } grep { defined } $bulk_pid, $nemesis->{away};
	print "nobody served: $_\n" for @{ $nemesis->{gaps} // [] };
	print "amcheck: $_\n" for @{ $nemesis->{corruption} // [] };
	print "check --data: $_\n" for @{ $nemesis->{differences} // [] };
	print "$_->[0]: $_->[1]\n" for $tools ? $tools->findings : ();
	print map { $cluster->log_tail($_, 30) } grep { -e $_->{log} } $cluster->nodes;
}
$tools->stop if $tools;
QuorumNodes::close_workspace($fine && !$option{keep});
print "events, histories, findings and logs are in $workspace; again: $again\n" if !$fine || $option{keep};
printf "\ntorture: seed=%d minutes=%g nodes=%d%s faults=%d acknowledged=%d failovers=%d switchovers=%d rewinds=%d clones=%d joined=%d found=%s\n",
  @option{qw(seed minutes nodes)}, $option{witness} ? '+witness' : '', $nemesis->{faults},
  $check ? ($check->{ok}, @{ $check->{changes} }{qw(failovers switchovers rewound cloned)}, $check->{changes}{joined} - $option{nodes} + 1) : (0) x 6,
  $check ? join(',', map { "$_:$check->{count}{$_}" } sort keys %{ $check->{count} }) || 'nothing' : 'no end';
exit($fine ? 0 : 1);

END
{
	my $status = $?;
	$tools->stop if $tools;
	QuorumNodes::close_workspace(0) if defined $workspace;
	$? = $status;
}
