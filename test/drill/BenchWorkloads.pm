# BenchWorkloads.pm
#	  The workloads that workloads.pl compares.
#
# A workload is a hash of functions that take a cluster.  "run" is measured, and does the same amount of work on each
# call.  It may return its own duration in seconds, to exclude a part such as the logins.  "before" and "after" surround
# each run, and "setup" and "cleanup" all runs.  "note" returns a text about a run of pg_quorum, for the table.
# "bytes" returns how much a run has written.
package BenchWorkloads;

use strict;
use warnings;
use File::Path ();
use QuorumNodes;
use RecycledWal;

my $wait_s = 600;
my $scale = 20;
my $applied_transactions = 10_000;

sub sql
{
	my ($cluster, @statements) = @_;
	QuorumNodes::run_or_die($cluster->bin('psql'),
		'-Xq', '-v', 'ON_ERROR_STOP=1', '-d', conninfo($cluster), map { ('-c', $_) } @statements);
	return;
}

sub conninfo
{
	my ($cluster, $node) = @_;
	return
		"host=$cluster->{workspace} port="
	  . ($node // $cluster->{leader})->{port}
	  . ' user=postgres dbname=postgres';
}

sub await_true
{
	my ($cluster, $node, $condition) = @_;
	$cluster->wait_for($wait_s, $condition, sub { ($cluster->psql($node, "SELECT $condition"))[1] eq "t\n" });
	return;
}

# Wait until the running standbys have replayed all WAL.
sub await_replay
{
	my ($cluster) = @_;
	my $lsn = $cluster->query($cluster->{leader}, 'SELECT pg_current_wal_flush_lsn()');

	await_true($cluster, $_, "pg_last_wal_replay_lsn() >= '$lsn'") for running_standbys($cluster);
	return;
}

sub running_standbys
{
	my ($cluster) = @_;
	return grep { $_ != $cluster->{leader} && $cluster->postmaster_pid($_) } $cluster->nodes, $cluster->{joiner};
}

sub stop
{
	my ($cluster, $node, $mode) = @_;
	QuorumNodes::run_or_die($cluster->bin('pg_ctl'), '-D', $node->{dir}, '-m', $mode, '-t', $wait_s, 'stop');
	return;
}

sub fill_pgbench
{
	my ($cluster) = @_;
	$cluster->{has_pgbench} //=
	  QuorumNodes::run_or_die($cluster->bin('pgbench'), '-iq', '-s', $scale, conninfo($cluster));
	return;
}

sub fill_megabytes
{
	my ($cluster) = @_;
	return sql($cluster,
		"CREATE TABLE filler AS SELECT repeat(md5(i::text), 30) FROM generate_series(1, 1024 * $cluster->{megabytes}) i"
	);
}

# Return a function that runs these statements on the leader.
sub statements
{
	my (@statements) = @_;
	return sub { sql($_[0], @statements) };
}

sub pgbench
{
	my ($node_index, $clients, $transactions, @options) = @_;

	return (
		setup => \&fill_pgbench,
		run => sub {
			my ($cluster) = @_;
			my $output = QuorumNodes::run_or_die(
				$cluster->bin('pgbench'),
				'-n', '-j', 2, '-c', $clients, '-t', $transactions / $clients,
				@options, conninfo($cluster, ($cluster->nodes)[$node_index]));
			my ($tps) = $output =~ /^tps = ([\d.]+)/m or die "pgbench has printed no rate:\n$output\n";
			return $transactions / $tps;
		});
}

# Write small transactions, which the slot "backlog" retains.  The last one inserts the ID 0.
sub create_backlog
{
	my ($publisher) = @_;
	my $script = "$publisher->{workspace}/orders.sql";

	return if $publisher->{has_backlog}++;
	sql($publisher,
		'CREATE TABLE orders (id int PRIMARY KEY)',
		'CREATE PUBLICATION orders FOR TABLE orders',
		q{SELECT pg_create_logical_replication_slot('backlog', 'pgoutput')});
	QuorumNodes::write_file($script, '>', "\\set n :n + 1\nINSERT INTO orders VALUES (:n * 50 + :client_id);\n");
	QuorumNodes::run_or_die(
		$publisher->bin('pgbench'),
		qw(-n -M prepared -c 50 -D n=0 -t),
		$applied_transactions / 50,
		'-f', $script, conninfo($publisher));
	return sql($publisher, 'INSERT INTO orders VALUES (0)');
}

sub drop_backlog
{
	my ($publisher) = @_;

	return if !delete $publisher->{has_backlog};
	return sql($publisher, q{SELECT pg_drop_replication_slot('backlog')}, 'DROP PUBLICATION orders',
		'DROP TABLE orders');
}

# A new subscription applies the backlog.  $ends returns the publisher and the subscriber of a cluster.
sub subscription
{
	my ($ends) = @_;

	return (
		setup => sub { create_backlog(($ends->(@_))[0]) },
		before => sub {
			my ($publisher, $subscriber) = $ends->(@_);
			sql($publisher, q{SELECT pg_copy_logical_replication_slot('backlog', 'orders')});
			sql($subscriber,
				'CREATE TABLE orders (id int PRIMARY KEY, applied timestamptz DEFAULT clock_timestamp())',
				"CREATE SUBSCRIPTION orders CONNECTION '@{[ conninfo($publisher) ]}' PUBLICATION orders"
				  . ' WITH (create_slot = off, copy_data = off, enabled = off)');
		},
		run => sub {
			my (undef, $subscriber) = $ends->(@_);
			sql($subscriber, 'ALTER SUBSCRIPTION orders ENABLE');
			await_true($subscriber, $subscriber->{leader}, 'true FROM orders WHERE id = 0');
			return $subscriber->query($subscriber->{leader},
				'SELECT extract(epoch FROM max(applied) - min(applied)) FROM orders');
		},
		after => sub { sql(($ends->(@_))[1], 'DROP SUBSCRIPTION orders', 'DROP TABLE orders') },
		cleanup => sub { drop_backlog(($ends->(@_))[0]) });
}

sub remove_recycled_wal
{
	my ($cluster, $node) = @_;
	my $current = $cluster->query($cluster->{leader}, 'SELECT pg_walfile_name(pg_current_wal_lsn())');

	RecycledWal::remove($node, $current, "$cluster->{workspace}/spare");
	File::Path::remove_tree("$cluster->{workspace}/spare");
	return;
}

sub bytes_of_walreceiver
{
	my ($cluster) = @_;
	my $pid = $cluster->query(($cluster->nodes)[2], 'SELECT pid FROM pg_stat_wal_receiver');

	return (map { /^wchar: (\d+)/ } QuorumNodes::read_lines("/proc/$pid/io"))[0];
}

sub catch_up
{
	my ($round_trip_ms, $has_no_recycled_wal) = @_;

	return (
		is_large => 1,
		before => sub {
			my ($cluster) = @_;
			stop($cluster, ($cluster->nodes)[2], 'fast');
			remove_recycled_wal($cluster, ($cluster->nodes)[2]) if $has_no_recycled_wal;
			fill_megabytes($cluster);
			QuorumNodes::network()->slow(@$_, $round_trip_ms / 2, 0, 0) for $round_trip_ms ? ([ 1, 3 ], [ 3, 1 ]) : ();
		},
		run => sub {
			my ($cluster) = @_;
			$cluster->start(($cluster->nodes)[2]);
			return await_replay($cluster);
		},
		after => sub {
			QuorumNodes::network()->heal;
			sql($_[0], 'DROP TABLE filler');
		});
}

# Add a fourth server, which runs in the hub.  Both ways sync their copy to disk.
sub join_server
{
	my ($cluster) = @_;
	my ($leader, $joiner) = @$cluster{qw(leader joiner)};
	my $address = $leader->{host} =~ s/\d+$/1/r;

	if ($cluster->{extension})
	{
		QuorumNodes::run_or_die(
			$cluster->bin('pg_quorum'),
			'join', '-D', $joiner->{dir}, '-p', $joiner->{port}, '--name=n4',
			"--address=$address:$joiner->{quorum_port}",
			"--set=listen_addresses=$address",
			"\@$joiner->{dir}.token");
	}
	else
	{
		QuorumNodes::run_or_die($cluster->bin('pg_basebackup'),
			'-D', $joiner->{dir}, '-R', '--checkpoint=fast', '-d',
			"host=$leader->{host} port=$leader->{port} user=postgres sslmode=require");
		QuorumNodes::run_or_die($cluster->bin('pg_ctl'),
			'-D', $joiner->{dir}, '-l', "$joiner->{dir}.log", '-o',
			"-p $joiner->{port} -h $address -c cluster_name=n4", 'start');
	}
	return await_replay($cluster);
}

sub prepare_join
{
	my ($cluster) = @_;

	sql($cluster, 'DROP TABLE pgbench_accounts, pgbench_history') if delete $cluster->{has_pgbench};
	fill_megabytes($cluster);
	return write_token($cluster);
}

sub write_token
{
	my ($cluster) = @_;

	return if !$cluster->{extension};
	QuorumNodes::run_or_die(
		'sh', '-c',
		'"$0" token -D "$1" >"$2"',
		$cluster->bin('pg_quorum'),
		$cluster->{leader}{dir},
		"$cluster->{joiner}{dir}.token");
	return;
}

sub remove_joiner
{
	my ($cluster) = @_;

	stop($cluster, $cluster->{joiner}, 'immediate');
	sql($cluster, q{SELECT quorum.remove_member('n4')}) if $cluster->{extension};
	File::Path::remove_tree($cluster->{joiner}{dir});
	return;
}

my $rows = 'SELECT i, md5(i::text) FROM generate_series(1, 250000) i';

our @all = (
	{
		name => 'copy',
		setup => sub { sql($_[0], "COPY ($rows) TO '$_[0]{workspace}/rows'") },
		before => statements('CREATE TABLE copied (i int, md5 text)'),
		run => sub { sql($_[0], "COPY copied FROM '$_[0]{workspace}/rows'") },
		after => statements('DROP TABLE copied')
	},
	{
		name => 'index',
		before => statements("CREATE TABLE indexed AS $rows"),
		run => statements('CREATE INDEX ON indexed (md5)', 'VACUUM indexed'),
		after => statements('DROP TABLE indexed')
	},
	{
		name => 'migration',
		before => statements('CREATE SCHEMA app'),
		run => statements(map { "CREATE TABLE app.t$_ (id serial PRIMARY KEY, at date)" } 1 .. 600),
		after => statements('DROP SCHEMA app CASCADE', 'VACUUM pg_class, pg_attribute, pg_depend, pg_type')
	},
	{ name => 'tpcb_64', pgbench(0, 64, 3200) },
	{ name => 'tpcb_200', pgbench(0, 200, 3200) },
	{ name => 'leader_reads', pgbench(0, 4, 6000, '-S') },
	{ name => 'standby_reads', pgbench(1, 4, 6000, '-S') },
	{ name => 'connections', pgbench(0, 2, 100, '-S', '-C') },
	{ name => 'plpgsql', run => statements('DO $$BEGIN FOR i IN 1..200000 LOOP PERFORM i + 1; END LOOP; END$$') },
	{ name => 'publisher', subscription(sub { return ($_[0], $_[0]{outside}) }) },
	{ name => 'subscriber', subscription(sub { return ($_[0]{outside}, $_[0]) }) },
	{ name => 'catch_up', catch_up(0) },
	{ name => 'catch_up_40ms', catch_up(40) },
	{ name => 'catch_up_no_recycled', catch_up(0, 1), bytes => \&bytes_of_walreceiver },
	{
		name => 'join',
		is_large => 1,
		counts_commands => 1,
		setup => \&prepare_join,
		run => \&join_server,
		after => \&remove_joiner,
		cleanup => statements('DROP TABLE filler')
	});

1;
