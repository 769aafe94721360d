# Between checkpoints, the periodic WAL record with autovacuum counters names only the relations that have changed.
# The test waits for one such record, which takes a minute but almost no CPU time.

use QuorumTest;

my $cluster = QuorumCluster->new(
	'changes',
	nodes => 2,
	conf => "autovacuum = off\nquorum.keep_warm = off\ncheckpoint_timeout = 1h\n");
my $leader = $cluster->leader;
my ($standby) = $cluster->followers;

# Wait until the standby's statistics show $rows live rows in the tables that match $pattern.
sub standby_counts
{
	my ($pattern, $rows, $what) = @_;
	my $query = "SELECT sum(n_live_tup) FROM pg_stat_user_tables WHERE relname ~ '$pattern'";

	return ok($cluster->wait_until($what, sub { ($cluster->ask($standby, $query) // '') eq $rows }, 120), $what);
}

# Return the sizes of the statistics records (XLOG NOOP) in the leader's WAL after $start.
sub record_sizes
{
	my ($start) = @_;
	my ($dump) = run_command([
		'pg_waldump', '--path', $leader->data_dir . '/pg_wal',
		'--rmgr=XLOG', '--start', $start,
		'--timeline', $leader->safe_psql('postgres', 'SELECT timeline_id FROM pg_control_checkpoint()')
	]);
	return $dump =~ m{/\s*(\d+), tx: .*NOOP}g;
}

$leader->safe_psql('postgres',
	q{DO $$BEGIN FOR i IN 1..1000 LOOP EXECUTE format('CREATE TABLE t%s AS SELECT 1 AS i', i); END LOOP; END$$; SELECT pg_stat_force_next_flush()}
);
$leader->safe_psql('postgres', 'CHECKPOINT');
standby_counts('^t', 1000, 'the record after a checkpoint has all tables');

# The standby may have got the counters from an earlier checkpoint's record, so wait for this checkpoint's record too.
my $redo = $leader->safe_psql('postgres', 'SELECT redo_lsn FROM pg_control_checkpoint()');
$cluster->wait_until(
	'the record for this checkpoint',
	sub {
		grep { $_ > 2000 } record_sizes($redo);
	});

my $start = $leader->lsn('insert');
$leader->safe_psql('postgres', 'INSERT INTO t500 VALUES (2), (3); CREATE TABLE added AS SELECT generate_series(1, 7)');

# Write filler WAL, because statistics records may take up only a fraction of the WAL volume.
$leader->safe_psql('postgres', q{SELECT pg_logical_emit_message(true, 'filler', repeat('x', 2000000))});
standby_counts('^added$', 7, 'the periodic record has a new table');
standby_counts('^t', 1002, 'it has the changed table, and the standby keeps the counters of the others');

my @sizes = record_sizes($start);
ok(@sizes && !grep({ $_ > 2000 } @sizes), 'it is too small to name 1,000 tables') or diag "sizes: @sizes";

done_testing();
