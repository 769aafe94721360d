#!/usr/bin/perl
# bench.pl
#	  What the extension costs beside the same three servers without it: throughput, latency of
#	  the commits, CPU time, also idle; and one look at the lease.
#
# One run of pgbench says little: the next one differs by more than what is looked for.  So
# both clusters are up all the time and take many short turns, plain and quorum by turns; the
# two of a pair are compared with each other only, and the median of these ratios is told with
# the interval in which it lies with 95 % confidence (bootstrap).  A turn ends when the standbys
# have replayed it.  Nothing that happens now and then, or more at the beginning than later,
# falls into a turn: no checkpoint, no autovacuum, no full page images.  Nobody takes two turns
# in a row: the second would find what the first left behind.  Settings that differ are printed.
# What one turn differs by from the next does not shrink with its length: many short turns say
# more than some long ones.
#
# The CPU time of a transaction counts the processes of the turn's own servers: it is told
# by kind of process, and it says what the extension costs also on a machine that is not quiet.
#
# With --disks both clusters have disks that need so many milliseconds more for an fsync of WAL, one
# after the other, and the one with the extension sends WAL early (quorum.early_wal).  A
# transaction is one update of one row then, so that the commit is most of it; a table ends the output.
#
# With --without there is one cluster: what a setting of sessions costs, such as
# quorum.report_position=off, that is not there in the first turn of each pair.
#
# With --subscriber each cluster has a logical subscriber, on a server of its own, for all tables.
#
# With --standby each cluster has a plain standby that is no member.
#
# With --baseline the first cluster is not plain PostgreSQL, but runs the library and SQL scripts in that directory.
#
# With --nextval a transaction is one call of nextval().
#
# With --visible, further turns measure how long after its INSERT a row is visible on a standby.
#
# usage: bench.pl --bindir DIR --lease-check FILE [--disks "MS …" --shim FILE] [--early on|off|auto] [--clients "N …"] [--pairs N] [--seconds N] [--idle SECONDS] [--settle SECONDS] [--without SETTING=VALUE] [--subscriber] [--standby] [--baseline DIR] [--nextval] [--visible]
use strict;
use warnings;
use FindBin ();
use lib "$FindBin::RealBin/../perl", "$FindBin::RealBin/../fault";
use QuorumMedian;
use QuorumNodes;
use TortureHosts;
use Getopt::Long ();
use List::Util qw(max sum0 uniq);
use POSIX ();
use Time::HiRes qw(time sleep);

my %option = (pairs => 100, seconds => 1, settle => 15, clients => '1 8 16', nodes => 3, disks => '', early => 'auto', without => '', encrypt => 1);
Getopt::Long::GetOptions(\%option, 'bindir=s', 'lease-check=s', 'pairs=i', 'seconds=i', 'idle=i', 'settle=i', 'clients=s', 'nodes=i', 'disks=s', 'shim=s', 'early=s', 'without=s', 'encrypt=i', 'subscriber', 'standby', 'baseline=s', 'nextval', 'visible')
  or die "usage: bench.pl --bindir DIR --lease-check FILE [--clients \"N …\"] [--pairs N] [--seconds N] [--idle SECONDS] [--settle SECONDS] [--encrypt 0|1]\n";
$QuorumNodes::encrypt = $option{encrypt};
my @clients = grep { $_ > 0 } split /[ ,]+/, $option{clients};
die "--clients names no number of clients\n" if !@clients;
my @disks = grep { length } split /[ ,]+/, $option{disks};
$option{idle} //= @disks || $option{without} || $option{subscriber} || $option{standby} || $option{nextval} ? 0 : 60;

use constant { SEED => 15, WARM_UP => 10, NEW_DISK => 3 };

my $settings = <<'EOC';
shared_buffers = 256MB
max_wal_size = 32GB
checkpoint_timeout = 1d
autovacuum = off
EOC
$settings .= "wal_level = logical\n" if $option{subscriber};

$| = 1;
my ($workspace, $lease_check, @copies) = QuorumNodes::open_workspace('bench', $option{'lease-check'}, @disks ? $option{shim} : (), $option{baseline} // ());
my ($shim, $baseline) = @copies[ 0, -1 ];
my $parent = getppid();
$SIG{$_} = sub { print "\ninterrupted\n"; QuorumNodes::close_workspace(1); exit 130 } for qw(INT TERM HUP);
END { my $status = $?; QuorumNodes::close_workspace($status == 0); $? = $status }

my $scale = $option{nextval} ? 1 : @disks ? 8 : 2 * max(@clients);
my $script = $option{nextval} || @disks ? "$workspace/script.sql" : undef;    # replaces the transaction of pgbench
QuorumNodes::write_file($script, '>', $option{nextval} ? "SELECT nextval('numbers');\n" :
	  "\\set aid random(1, 100000 * $scale)\nUPDATE pgbench_accounts SET abalance = abalance + 1 WHERE aid = :aid;\n") if $script;

my $ticks = POSIX::sysconf(POSIX::_SC_CLK_TCK());
srand(SEED);

# ---- the clusters -------------------------------------------------------------------------

# Each server finds in a file how slow its disk is, and looks there at each fsync.
sub give_disks
{
	my ($cluster) = @_;
	for my $node ($cluster->nodes)
	{
		$node->{faults} = "$node->{log}.faults";
		QuorumNodes::write_file($node->{faults}, '>', "\0" x 100_000);
		$node->{environment} = [ "LD_PRELOAD=$shim", "QUORUM_FAULTS=$node->{faults}" ];
	}
}

# quorum.early_wal = auto finds out about the new disk before anything is measured.
sub set_disks
{
	my ($milliseconds, @clusters) = @_;
	print "fsync of WAL: $milliseconds ms more\n";
	TortureHosts::set_fault(undef, $_, places => 1, delay => int(1000 * $milliseconds), error => 0) for map { $_->nodes } @clusters;
	for my $cluster (@clusters)
	{
		pgbench($cluster, max(@clients), NEW_DISK);
		wait_for_standbys($cluster);
	}
}

# Copy the installation, whose programs find their files by relative paths, and put the baseline into it.  Returns its bindir.
sub install_baseline
{
	my $root = "$workspace/installation";
	my ($bin, $lib, $share) = split /\n/, QuorumNodes::run_or_die("$option{bindir}/pg_config", qw(--bindir --pkglibdir --sharedir));

	QuorumNodes::run_or_die('sh', '-c', 'mkdir -p "$1$0" && cp -R "$0/." "$1$0"', $_, $root) for $bin, $lib, $share;
	die "this PostgreSQL is not relocatable\n" if QuorumNodes::run_or_die("$root$bin/pg_config", '--pkglibdir') ne "$root$lib\n";
	QuorumNodes::run_or_die('cp', "$baseline/pg_quorum.so", "$root$lib");
	unlink glob("$root$share/extension/pg_quorum*");
	QuorumNodes::run_or_die('cp', glob("$baseline/control/pg_quorum*"), "$root$share/extension");
	return "$root$bin";
}

sub make_cluster
{
	my ($extension, $is_baseline) = @_;
	my $cluster = QuorumNodes->new(bindir => $is_baseline ? install_baseline() : $option{bindir}, extension => $extension, count => $option{nodes},
		prefix => $is_baseline ? 'baseline' : $extension ? 'quorum' : 'plain',
		settings => $settings . ($extension && @disks ? "quorum.early_wal = $option{early}\n" : ''));
	give_disks($cluster) if @disks;
	$cluster->{words} = $is_baseline ? 'with the baseline' : $extension ? 'with pg_quorum' : 'plain PostgreSQL';
	print "making $option{nodes} servers, $cluster->{words}\n";
	$cluster->{leader} = $cluster->create;
	print 'its library is ', $cluster->query($cluster->{leader}, 'SELECT quorum.library_version()'), "\n" if $option{baseline};
	return $cluster;
}

sub fill
{
	my ($cluster) = @_;
	QuorumNodes::run_or_die($cluster->bin('pgbench'), '-i', '-q', '-s', $scale, '-h', $workspace,
		'-p', $cluster->{leader}{port}, '-U', 'postgres', 'postgres');
	$cluster->query($cluster->{leader}, 'CREATE SEQUENCE numbers') if $option{nextval};
	$cluster->query($cluster->{leader}, 'VACUUM ANALYZE');
}

# The subscriber starts with the same rows, so that nothing has to be copied.
sub subscribe
{
	my ($cluster) = @_;
	my $subscriber = QuorumNodes->new(bindir => $option{bindir}, extension => 0, count => 1,
		prefix => "$cluster->{prefix}_subscriber", settings => $settings);
	($subscriber->{leader}) = $subscriber->nodes;
	$subscriber->init_first;
	fill($subscriber);
	$cluster->query($cluster->{leader}, 'CREATE PUBLICATION bench FOR TABLE pgbench_accounts, pgbench_branches, pgbench_tellers, pgbench_history');
	$subscriber->query($subscriber->{leader}, "CREATE SUBSCRIPTION bench CONNECTION 'host=$workspace port=$cluster->{leader}{port} user=postgres dbname=postgres' " .
		'PUBLICATION bench WITH (copy_data = false)');
}

sub attach_standby
{
	my ($cluster) = @_;
	my $outside = QuorumNodes->new(bindir => $option{bindir}, extension => 0, count => 1, encrypt => 0,
		prefix => "$cluster->{prefix}_outside", settings => $settings);
	($cluster->{outside}) = $outside->nodes;
	$outside->clone($cluster->{leader}, $cluster->{outside});
}

sub wait_for_standbys
{
	my ($cluster) = @_;
	my $lsn = $cluster->query($cluster->{leader}, 'SELECT pg_current_wal_flush_lsn()');
	for my $node (grep { $_ != $cluster->{leader} } $cluster->nodes, $cluster->{outside} // ())
	{
		$cluster->wait_for(120, "$node->{name} has replayed everything",
			sub { $cluster->query($node, "SELECT pg_last_wal_replay_lsn() >= '$lsn'") eq 't' });
	}
	return if !$option{subscriber};
	$cluster->wait_for(120, 'the subscriber has applied everything', sub {
		$cluster->query($cluster->{leader}, "SELECT write_lsn >= '$lsn' FROM pg_stat_replication WHERE application_name = 'bench'") eq 't' });
}

# No checkpoint from here on.  One row of each page is written, so that its image is in the log.
sub prepare
{
	my ($cluster) = @_;
	$cluster->query($cluster->{leader}, 'CHECKPOINT');
	wait_for_standbys($cluster);
	$cluster->query($_, 'CHECKPOINT') for $cluster->nodes;
	$cluster->query($cluster->{leader}, 'UPDATE pgbench_accounts SET abalance = abalance WHERE aid IN ' .
		"(SELECT min(aid) FROM pgbench_accounts GROUP BY (ctid::text::point)[0])");
	pgbench($cluster, max(@clients), WARM_UP);
	wait_for_standbys($cluster);
}

# What both have to have in common.
sub print_differences
{
	my ($plain, $quorum) = @_;
	for my $i (0, 1)
	{
		my ($of_plain, $of_quorum) = map { settings_of($_, ($_->nodes)[$i]) } $plain, $quorum;
		print 'settings of a ', $i ? 'standby' : 'primary', " that differ, plain / with pg_quorum:\n";
		for my $name (sort(uniq(keys %$of_plain, keys %$of_quorum)))
		{
			my @values = map { $_->{$name} // 'unknown' } $of_plain, $of_quorum;
			print "  $name: $values[0] / $values[1]\n" if $values[0] ne $values[1];
		}
	}
}

# As far as PostgreSQL itself has them, and but for ports and directories.
sub settings_of
{
	my ($cluster, $node) = @_;
	my $text = $cluster->query($node, "SELECT name, replace(setting, E'\\n', ' ') || coalesce(' ' || unit, '') FROM pg_settings " .
		"WHERE name !~ '^quorum\\.|^port\$|_file\$|^data_directory\$|^primary_conninfo\$'");
	return { map { split /\|/, $_, 2 } split /\n/, $text };
}

# ---- CPU time -----------------------------------------------------------------------------

my @kinds = ('backends', 'walsenders', 'walreceivers', 'startup', 'worker', 'rest');

sub kind_of
{
	my ($pid) = @_;
	my $title = (QuorumNodes::read_lines("/proc/$pid/cmdline"))[0] // '';
	return "$1s" if $title =~ /^postgres: \w+: (walsender|walreceiver)\b/;
	return 'startup' if $title =~ /^postgres: \w+: startup\b/;
	return 'worker' if $title =~ /^postgres: \w+: pg_quorum\b/;
	return 'rest';
}

# CPU seconds that the processes of a cluster have used, by kind: of the living in
# nanoseconds, of the ended as their postmaster counts them.
sub cpu_seconds
{
	my ($cluster) = @_;
	my %used = map { $_ => 0 } @kinds;
	for my $node ($cluster->nodes)
	{
		my $postmaster = $cluster->postmaster_pid($node);
		for my $pid ($cluster->pids($node))
		{
			my ($nanoseconds) = split ' ', (QuorumNodes::read_lines("/proc/$pid/schedstat"))[0] // '';
			my @stat = split ' ', ((QuorumNodes::read_lines("/proc/$pid/stat"))[0] // '') =~ s/.*\) //r;
			$used{ kind_of($pid) } += defined $nanoseconds ? $nanoseconds / 1e9 : @stat ? ($stat[11] + $stat[12]) / $ticks : 0;
			$used{backends} += ($stat[13] + $stat[14]) / $ticks if $pid == $postmaster && @stat;
		}
	}
	return \%used;
}

# The sessions of a turn count when their postmaster has collected them.
sub children_of
{
	my ($postmaster) = @_;
	my @parents = map { (split ' ', ((QuorumNodes::read_lines($_))[0] // '') =~ s/.*\) //r)[1] // 0 } glob('/proc/[0-9]*/stat');
	return scalar grep { $_ == $postmaster } @parents;
}

sub total { return sum0(values %{ $_[0] }) }

sub difference
{
	my ($before, $after) = @_;
	return { map { $_ => $after->{$_} - $before->{$_} } @kinds };
}

# CPU seconds of the whole machine: used, stolen by its host, all there were.
sub machine_seconds
{
	my (undef, @spent) = split ' ', (QuorumNodes::read_lines('/proc/stat'))[0];
	return map { $_ / $ticks } sum0(@spent[0, 1, 2, 5, 6]), $spent[7], sum0(@spent[0 .. 7]);
}

# What this run has used so far: its servers, this script, pgbench.
sub own_seconds
{
	return sum0(map({ total(cpu_seconds($_)) } @_), times);
}

# ---- what is measured ---------------------------------------------------------------------

sub idle
{
	my (@clusters) = @_;
	print "idle: $option{settle} s to calm down, $option{idle} s measured\n";
	sleep($option{settle});
	my @before = map { total(cpu_seconds($_)) } @clusters;
	my $begin = time();
	sleep($option{idle});
	my $minutes = (time() - $begin) / 60;
	my @used = map { (total(cpu_seconds($clusters[$_])) - $before[$_]) / $minutes / $option{nodes} } 0 .. $#clusters;
	printf "idle, %s: %.3f CPU seconds a minute and node\n", $clusters[$_]{words}, $used[$_] for 0 .. $#clusters;
	return $used[1] - $used[0];
}

# Nanoseconds: median of some series of a million looks each.
sub lease_check
{
	my ($cluster) = @_;
	my $library = $lease_check =~ s/\.so$//r;
	$cluster->query($cluster->{leader}, "CREATE FUNCTION lease_check_ns(bigint) RETURNS float8 AS '$library' LANGUAGE c STRICT");
	return median(map { $cluster->query($cluster->{leader}, 'SELECT lease_check_ns(1000000)') } 1 .. 9);
}

sub pgbench
{
	my ($cluster, $clients, $seconds) = @_;
	local $ENV{PGOPTIONS} = $cluster->{options} // '';
	return QuorumNodes::run_or_die($cluster->bin('pgbench'), '-n', '-r', '-c', $clients, '-j', $clients > 1 ? 2 : 1, '-T', $seconds,
		$script ? ('-M', 'prepared', '-f', $script) : (),
		'-h', $workspace, '-p', $cluster->{leader}{port}, '-U', 'postgres', 'postgres');
}

# One turn: transactions a second, milliseconds of a commit, CPU microseconds of a transaction by kind.
sub turn
{
	my ($cluster, $clients) = @_;
	my $postmaster = $cluster->postmaster_pid($cluster->{leader});
	my $children = children_of($postmaster);
	my $before = cpu_seconds($cluster);
	my $text = pgbench($cluster, $clients, $option{seconds});
	wait_for_standbys($cluster);
	$cluster->wait_for(60, 'the sessions are over', sub { children_of($postmaster) <= $children });
	my $used = difference($before, cpu_seconds($cluster));
	my ($count) = $text =~ /^number of transactions actually processed: (\d+)/m or die $text;
	my ($tps) = $text =~ /^tps = ([\d.]+)/m or die $text;
	my ($commit) = $text =~ ($script ? qr/^latency average = ([\d.]+)/m : qr/^\s+([\d.]+)\s.*END;/m) or die $text;
	exit 130 if getppid() != $parent;
	return { tps => $tps, commit => $commit, cpu => 1e6 * total($used) / $count,
		by_kind => { map { $_ => 1e6 * $used->{$_} / $count } @kinds } };
}

# Pairs of turns: [plain, quorum] each.
sub pairs
{
	my ($plain, $quorum, $clients) = @_;
	my @pairs;
	print "$clients client", $clients > 1 ? 's' : '', ", transactions a second, $plain->{words} / $quorum->{words}\n";
	for my $number (1 .. $option{pairs})
	{
		my @pair;
		$pair[$_] = turn(($plain, $quorum)[$_], $clients) for $option{without} && $number % 2 ? (1, 0) : (0, 1);
		push @pairs, \@pair;
		printf "  %2d: %6.0f / %6.0f = %.3f\n", $number, (map { $_->{tps} } @pair), $pair[1]{tps} / $pair[0]{tps};
	}
	return @pairs;
}

# Return the median time in milliseconds until a standby shows a row, at 200 commits per second.
sub visibility_turn
{
	my ($cluster) = @_;
	my ($standby) = grep { $_ != $cluster->{leader} } $cluster->nodes;
	return 0 + QuorumNodes::run_or_die('sh', '-c', <<'EOS', $cluster->bin('pgbench'), $cluster->bin('psql'), $workspace, $cluster->{leader}{port}, $standby->{port}, $option{seconds});
echo 'INSERT INTO marks VALUES (clock_timestamp())' | "$0" -n -f - -R 200 -T "$5" -h "$2" -p "$3" -U postgres postgres >/dev/null &
"$1" -XAt -h "$2" -p "$4" -U postgres -c "SELECT visible_after($5)" postgres && wait $!
EOS
}

sub visibility
{
	my ($disk, @clusters) = @_;
	for my $cluster (@clusters)
	{
		$cluster->query($cluster->{leader}, <<'EOQ');
SET client_min_messages = warning;
CREATE TABLE IF NOT EXISTS marks (at timestamptz PRIMARY KEY);
CREATE OR REPLACE FUNCTION visible_after(seconds int) RETURNS float8 LANGUAGE plpgsql SET enable_seqscan = off AS $$
DECLARE seen timestamptz := now(); newest timestamptz; delays float8[];
BEGIN
	WHILE clock_timestamp() < now() + make_interval(secs => seconds) LOOP
		SELECT min(at) INTO newest FROM marks WHERE at > seen;
		CONTINUE WHEN newest IS NULL;
		delays := delays || 1000 * date_part('epoch', clock_timestamp() - newest);
		seen := newest;
	END LOOP;
	RETURN (SELECT percentile_cont(0.5) WITHIN GROUP (ORDER BY delay) FROM unnest(delays) delay);
END $$
EOQ
		wait_for_standbys($cluster);
	}
	my @pairs = map { [ map { visibility_turn($_) } @clusters ] } 1 .. $option{pairs};
	return sprintf "bench: %svisible_after_ms=%.3f/%.3f visibility_delay=%.3f(%.3f-%.3f)\n", length $disk ? "disk_ms=$disk " : '',
	  median(map { $_->[0] } @pairs), median(map { $_->[1] } @pairs), with_interval(map { $_->[1] / $_->[0] } @pairs);
}

sub report
{
	my ($disk, $clients, @pairs) = @_;
	print "CPU microseconds of a transaction, plain and what pg_quorum adds:";
	for my $kind (@kinds)
	{
		printf " %s %.1f %+.1f", $kind, median(map { $_->[0]{by_kind}{$kind} } @pairs),
		  median(map { $_->[1]{by_kind}{$kind} - $_->[0]{by_kind}{$kind} } @pairs);
	}
	print "\nbench: nodes=$option{nodes} ", length $disk ? "disk_ms=$disk early_wal=$option{early} " : '', $option{subscriber} ? 'subscribers=1 ' : '',
	  $option{standby} ? 'outside_standbys=1 ' : '', $option{baseline} ? 'relative_to=baseline ' : '', "clients=$clients pairs=", scalar(@pairs), " seconds=$option{seconds}";
	for my $what (['throughput', 'tps'], ['commit_latency', 'commit'], ['cpu', 'cpu'])
	{
		printf ' %s=%.3f(%.3f-%.3f)', $what->[0], with_interval(map { $_->[1]{ $what->[1] } / $_->[0]{ $what->[1] } } @pairs);
	}
	print "\n";
}

# A row for each disk and number of clients: medians, and that of the ratios of the pairs.
sub print_table
{
	my (@turns) = @_;
	print "\n| fsync + | clients | plain, tps | with pg_quorum, tps | ratio | 95 % interval | plain, ms | with pg_quorum, ms |\n", '|---' x 8, "|\n";
	for my $cell (@turns)
	{
		my ($disk, $clients, @pairs) = @$cell;
		my ($ratio, @interval) = with_interval(map { $_->[1]{tps} / $_->[0]{tps} } @pairs);
		printf "| %s ms | %d | %.0f | %.0f | %.2f | %.2f - %.2f | %.2f | %.2f |\n", $disk, $clients,
			(map { my $side = $_; median(map { $_->[$side]{tps} } @pairs) } 0, 1), $ratio, @interval,
			(map { my $side = $_; median(map { $_->[$side]{commit} } @pairs) } 0, 1);
	}
	return;
}

my $quorum = make_cluster(1);
my $plain = $option{without} ? bless({ %$quorum, words => "with $option{without}", options => "-c $option{without}" }, ref $quorum) :
  $option{baseline} ? make_cluster(1, 1) : make_cluster(0);
my @clusters = $option{without} ? $quorum : ($plain, $quorum);
print_differences($plain, $quorum) if !$option{without};
fill($_) for @clusters;
subscribe($_) for $option{subscriber} ? @clusters : ();
attach_standby($_) for $option{standby} ? @clusters : ();
my $idle = $option{idle} ? idle($plain, $quorum) : undef;
my $look = lease_check($quorum);

prepare($_) for @clusters;
my @before = (machine_seconds(), own_seconds(@clusters));
my @turns;    # [disk, clients, pairs]
my @visibility;
for my $disk (@disks ? @disks : '')
{
	set_disks($disk, @clusters) if length $disk;
	push @turns, map { [ $disk, $_, pairs($plain, $quorum, $_) ] } @clients;
	push @visibility, visibility($disk, $plain, $quorum) if $option{visible};
}
my @after = (machine_seconds(), own_seconds(@clusters));
my ($used, $stolen, $all, $own) = map { $after[$_] - $before[$_] } 0 .. $#after;

print "\n";
report(@$_) for @turns;
print @visibility;
print_table(@turns) if @disks;
printf "\nbench: %slease_check_ns=%.0f stolen=%.1f%% others=%.1f%%\n", defined $idle ? sprintf('idle_cpu_s_per_min_and_node=%.3f ', $idle) : '', $look,
  100 * $stolen / $all, 100 * ($used - $own) / $all;
