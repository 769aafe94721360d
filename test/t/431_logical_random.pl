# Test that logical consumers survive a random sequence of leader changes: switchovers, shutdowns, crashes, and crashes
# of an isolated leader, which lose a transaction and are followed by a rewind or a clone.  Between the changes the test
# runs DDL, rewrites catalogs, and recreates a slot.
#
# The consumers are a subscription, pg_recvlogical with test_decoding and with wal2json (if installed),
# and an SQL reader that lags by several changes.  Each must receive exactly the rows that the cluster
# has at the end.  For a long run: make test-run ONLY=431 ROUNDS=50 SEED=n

use QuorumTest;
use POSIX ();
use PostgreSQL::Test::Cluster;
use Time::HiRes qw(usleep);

my $rounds = $ENV{ROUNDS} // 5;
srand(my $seed = $ENV{SEED} // 1);
diag("SEED=$seed");

chomp(my $libraries = `pg_config --pkglibdir`);
my @plugins = ('test_decoding', -e "$libraries/wal2json.so" ? 'wal2json' : ());
my $conf = "wal_level = logical\nmax_replication_slots = 16\n";
$conf .= "output_plugin_libraries = 'pgoutput, test_decoding, wal2json'\n"
  if `postgres --describe-config` =~ /^output_plugin_libraries\t/m;
my $cluster =
  QuorumCluster->new('draws', nodes => 3, initdb => ['--wal-segsize=1'], conf => $conf . "min_wal_size = 2MB\n");
my @nodes = $cluster->nodes;
my $anywhere = 'host='
  . join(',', ($nodes[0]->host) x 3)
  . ' port='
  . join(',', map { $_->port } @nodes)
  . ' dbname=postgres target_session_attrs=read-write connect_timeout=3';
my $directory = PostgreSQL::Test::Utils::tempdir();
my $leader = $cluster->leader;

sub on_leader { $leader->safe_psql('postgres', $_) for @_; return }

# ---- background processes ----

my @children;
END { local $?; stop_children() }

# Call $step repeatedly in a child process.  Its process group includes the programs that it runs.
sub repeat_in_background
{
	my ($interval_us, $step) = @_;
	my $parent = $$;
	my $pid = fork() // die "fork: $!";

	return push @children, $pid if $pid;
	setpgrp(0, 0);
	$SIG{$_} = 'DEFAULT' for qw(TERM INT CHLD);
	open(STDERR, '>>', "$directory/errors") or POSIX::_exit(1);
	usleep($interval_us) while getppid() == $parent && eval { $step->(); 1 };
	POSIX::_exit(0);
}

sub stop_children
{
	my @pids = @_ ? @_ : @children;

	kill 'TERM', map { -$_ } @pids;
	waitpid($_, 0) for @pids;
	@children = grep {
		my $child = $_;
		!grep { $_ == $child } @pids
	} @children;
	return;
}

# ---- the consumers ----

my $subscriber = PostgreSQL::Test::Cluster->new('subscriber');
$subscriber->init;
$subscriber->append_conf('postgresql.conf', "wal_retrieve_retry_interval = 500ms\nlog_statement = none\n");
$subscriber->start;
$_->safe_psql('postgres', 'CREATE TABLE t (id int PRIMARY KEY)') for $leader, $subscriber;
on_leader('CREATE PUBLICATION pub FOR TABLE t');
$subscriber->safe_psql('postgres',
	"CREATE SUBSCRIPTION sub CONNECTION '$anywhere' PUBLICATION pub WITH (copy_data = false)");

on_leader(map { "SELECT pg_create_logical_replication_slot('$_', 'test_decoding')" } 'lagging', 'recreated');
for my $plugin (@plugins)
{
	on_leader("SELECT pg_create_logical_replication_slot('$plugin', '$plugin')");
	repeat_in_background(
		400_000,
		sub {
			system('pg_recvlogical', '-d', $anywhere, '-S', $plugin, '--start', '--no-loop', '-f',
				"$directory/$plugin", '-F', 1, '-s', 1, $plugin eq 'wal2json' ? ('-o', 'format-version=2') : ());
		});
}
my $slot_count = 3 + @plugins;

# Extract the inserts from the output of test_decoding or wal2json, as "id" or "id column=value", omitting NULL values.
sub parse_rows
{
	my ($text) = @_;
	my @rows;

	for my $line (grep { /^table public\.t: INSERT|"action":"I"/ } split /\n/, $text)
	{
		my %values = $line =~ /(\w+)(?:\[integer\]:|","type":"integer","value":)(-?\d+)/g;
		push @rows, join ' ', delete $values{id}, map { "$_=$values{$_}" } sort keys %values;
	}
	return @rows;
}

sub changes_sql { return "SELECT data FROM pg_logical_slot_get_changes('$_[0]', NULL, NULL)" }

sub read_slot
{
	return parse_rows($cluster->ask($leader, changes_sql($_[0]), timeout => 60)
		  // die "slot $_[0]: $cluster->{last_error}");
}

my %lagging_rows;
my %consumed;    # rows that the lagging reader has consumed since the last crash
my @repeated;

sub read_lagging
{
	for my $row (read_slot('lagging'))
	{
		push @repeated, $row if $consumed{$row}++;
		$lagging_rows{$row} = 1;
	}
	return;
}

# ---- the workload ----

# The writer never reuses an ID, so a row that a consumer received from a lost transaction is detected as an extra row.
my $written = 1_000_000;
my $target = 0;
repeat_in_background(
	100_000,
	sub {
		my $node = $nodes[ $target % @nodes ];
		my (undef, $error) =
		  QuorumQuery::ask($node->host, $node->port, 'postgres', 'INSERT INTO t VALUES (' . $written++ . ')', 2);
		$target++ if $error;
	});
my $writer = $children[-1];

my $last_id = 0;
sub insert_row { on_leader('INSERT INTO t VALUES (' . ++$last_id . ')'); return $last_id }

my @disturbances = (
	sub {    # decoding this row needs the transaction's own catalog changes, and later their rewrite mappings
		my $id = ++$last_id;
		$subscriber->safe_psql('postgres', "ALTER TABLE t ADD COLUMN c$id int");
		on_leader("BEGIN; ALTER TABLE t ADD COLUMN c$id int; INSERT INTO t (id, c$id) VALUES ($id, $id); COMMIT",
			'VACUUM FULL pg_attribute, pg_class');
	},
	sub {
		insert_row();
		on_leader(
			'ALTER PUBLICATION pub SET TABLE t WHERE (true)',
			'ALTER PUBLICATION pub SET TABLE t',
			'VACUUM pg_publication_rel');
	},
	sub { insert_row(); on_leader('GRANT SELECT ON t TO PUBLIC', 'VACUUM FULL t', 'VACUUM pg_class') },
	sub {    # restartpoints remove the WAL and the mappings that no slot retains
		on_leader('SELECT pg_switch_wal()', 'CHECKPOINT');
		for my $standby ($cluster->followers)
		{
			$cluster->wait_for_replay($standby);
			$standby->safe_psql('postgres', 'CHECKPOINT');
		}
	});

# ---- the leader changes ----

# Wait until every standby has a copy of every slot.  On a rewound or cloned member, a copy may become usable only after
# the slot's consumer has advanced.
sub wait_for_copies
{
	my $polls = 0;

	$cluster->wait_until(
		'every standby has every slot',
		sub {
			return 1 if !grep {
				(   $cluster->ask(
						$_, q{SELECT count(*) FROM pg_replication_slots
			WHERE slot_type = 'logical' AND slot_name <> 'pg_quorum_pending_copies' AND wal_status <> 'lost'}) // 0
				) != $slot_count
			} grep { $_ != $leader } @nodes;
			if (++$polls % 25 == 0)
			{
				on_leader('CHECKPOINT');    # lets the slots advance
				read_lagging();
				read_slot('recreated');
			}
			return 0;
		},
		90);
	return;
}

my @recreation_faults;

# Re-create a slot just before a leader change, and check that the new leader has the new slot, not the old one.
sub with_recreated_slot
{
	my ($change) = @_;
	my $before = insert_row();

	on_leader(
		q{SELECT pg_drop_replication_slot('recreated'), pg_create_logical_replication_slot('recreated', 'test_decoding')}
	);
	my $after = insert_row();
	$change->();
	my @rows = grep { $_ == $before || $_ == $after } map { /^(\d+)/ } read_slot('recreated');
	push @recreation_faults, "expected row $after, got (@rows)" if "@rows" ne $after;
	return;
}

sub crash
{
	my $old = $leader;

	$cluster->kill_all($old);
	%consumed = ();
	$leader = $cluster->wait_for_leader(not => $old);
	return $old;
}

my $lost_count = 0;

# Commit a transaction that no standby receives, let the consumers try to read it, and crash the leader.
sub lose_transaction
{
	my ($session, $reader) = map { $cluster->session($leader) } 1, 2;
	my $pid = $session->ask('SELECT pg_backend_pid()');

	$cluster->wait_until(
		'all consumers stream',
		sub {
			(   $cluster->ask(
					$leader, q{SELECT count(*) FROM pg_stat_replication WHERE application_name !~ '^quorum_'}) // 0
			) == 1 + @plugins;
		});
	QuorumProcesses::suspend(split /\n/,
		$cluster->ask($leader, q{SELECT pid FROM pg_stat_replication WHERE application_name ~ '^quorum_'}));
	$session->send('INSERT INTO t VALUES (-' . ++$lost_count . ')');
	$cluster->wait_until(
		'the commit waits',
		sub { ($cluster->ask($leader, "SELECT wait_event FROM pg_stat_activity WHERE pid = $pid") // '') eq 'SyncRep' }
	);
	$lagging_rows{$_} = 1 for parse_rows($reader->ask('SET statement_timeout = 300; ' . changes_sql('lagging')) // '');
	return crash();
}

my %changes = (
	switchover => sub {
		my $old = $leader;
		my ($successor) = ($cluster->followers)[ rand 2 ];

		$cluster->ask($old, "SELECT quorum.switchover('$successor->{quorum_name}', '30 s')", timeout => 60);
		die "switchover: $cluster->{last_error}" if $cluster->{last_error} =~ /ERROR/;
		$leader = $cluster->wait_for_leader(not => $old);
	},
	shutdown => sub {
		my $old = $leader;

		$old->stop('fast');
		$leader = $cluster->wait_for_leader(not => $old);
		$cluster->start($old);
	},
	crash => sub { $cluster->start(crash()) },
	rewind => sub {
		my $old = lose_transaction();
		my $offset = $cluster->log_size($old);

		$disturbances[ rand 3 ]->();
		$cluster->start_without_waiting($old);
		$cluster->wait_for_log($old, qr/(?:rewound|cloned) and is following/, $offset);
	},
	clone => sub {
		my $old = crash();

		$cluster->start_without_waiting($old);
		$cluster->wait_for_followers;
		$disturbances[ rand 3 ]->();
		PostgreSQL::Test::Utils::run_log(
			[ 'pg_quorum', 'rejoin', '--clone', '--yes', '--wait=120', '-D', $old->data_dir ])
		  or die 'the clone failed';
	});

# Every kind of leader change occurs once, in random order, before any is repeated.
my @kinds;
$cluster->wait_for_followers;
for my $round (1 .. $rounds)
{
	@kinds = sort keys %changes if !@kinds;
	my $kind = splice(@kinds, rand @kinds, 1);
	my ($recreates, $reads, @chosen) = (rand() < 0.6, rand() < 0.25, map { $disturbances[ rand @disturbances ] } 1, 2);

	note("round $round: $kind of $leader->{quorum_name}");
	$_->() for @chosen;
	wait_for_copies();
	read_lagging() if $reads;
	$recreates && $kind =~ /switchover|shutdown/ ? with_recreated_slot($changes{$kind}) : $changes{$kind}->();
	$cluster->wait_for_followers;

	# A busy machine can cause an additional failover.
	%consumed = () if $leader != $cluster->leader;
	$leader = $cluster->leader;
}

# ---- the result ----

stop_children($writer);
$cluster->wait_until(
	'the last insert has ended',
	sub {
		$cluster->ask($leader, q{SELECT count(*) FROM pg_stat_activity WHERE state = 'active' AND query LIKE 'INSERT%'})
		  eq '0';
	});
my $final_id = insert_row();
my $rows_sql =
  q{SELECT concat_ws(' ', id, (SELECT string_agg(key || '=' || value, ' ') FROM jsonb_each_text(jsonb_strip_nulls(to_jsonb(t)) - 'id'))) FROM t};
my %expected = map { $_ => 1 } split /\n/, $leader->safe_psql('postgres', $rows_sql);
is(scalar(grep { /^-/ } keys %expected), 0, "the cluster has lost the $lost_count transactions of isolated leaders");

# Wait until a consumer has the final row, and compare its rows with the cluster's.  Duplicates are ignored, because a
# crash may repeat rows.
sub has_all_rows
{
	my ($name, $get_rows) = @_;
	my %rows;

	$cluster->seen_within(
		60,
		sub {
			%rows = map { $_ => 1 } $get_rows->();
			usleep(200_000) if !$rows{$final_id};
			return $rows{$final_id};
		});
	is_deeply(
		{
			missing => [ sort grep { !$rows{$_} } keys %expected ],
			surplus => [ sort grep { !$expected{$_} } keys %rows ]
		},
		{ missing => [], surplus => [] },
		"$name has exactly the cluster's rows after $rounds leader changes")
	  or diag(map { substr(PostgreSQL::Test::Utils::slurp_file($_), -1000) } "$directory/errors", $subscriber->logfile);
	return;
}

has_all_rows('the subscriber', sub { split /\n/, $subscriber->safe_psql('postgres', $rows_sql) });
for my $plugin (@plugins)
{
	has_all_rows("pg_recvlogical with $plugin",
		sub { parse_rows(PostgreSQL::Test::Utils::slurp_file("$directory/$plugin")) });
}
has_all_rows('the lagging reader', sub { read_lagging(); keys %lagging_rows });
is("@repeated", '', 'a planned change does not repeat consumed changes');
is(join('; ', @recreation_faults), '', 'a recreated slot continues at its own start');
is($cluster->ask($leader, 'SELECT reason FROM quorum.status'), '', 'the leader reports no lost slot');

stop_children();
$subscriber->stop('immediate');
done_testing();
