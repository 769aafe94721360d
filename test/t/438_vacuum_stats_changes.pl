# Between checkpoints, the periodic WAL record with autovacuum counters names only the relations that have changed.
# The test waits for one such record, which takes a minute but almost no CPU time.

use QuorumTest;

my $cluster = QuorumCluster->new(
	'changes',
	nodes => 3,
	conf => "autovacuum = off\nquorum.keep_warm = off\ncheckpoint_timeout = 1h\n");
my $leader = $cluster->leader;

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
$cluster->wait_until('the periodic record', sub { scalar(() = record_sizes($start)) }, 120);
my @sizes = record_sizes($start);
ok(!grep({ $_ > 2000 } @sizes), 'it is too small to name 1,000 tables') or diag "sizes: @sizes";

$leader->safe_psql('postgres', 'CREATE TABLE replayed ()');
$cluster->wait_for_replay($_) for $cluster->followers;

# A power failure can leave a damaged end of the file.
append_to_file($_->data_dir . '/pg_stat_tmp/pg_quorum_saved_counters', pack 'Q Q a3', 3, 0, "\1\2\3")
  for $cluster->followers;
$cluster->kill_postmaster($leader);
my $next = $cluster->wait_for_leader(not => $leader);
my $rows = 'SELECT sum(n_live_tup) FROM pg_stat_user_tables WHERE relname ~ ';
is_eventually(sub { $cluster->ask($next, "$rows '^added\$'") }, 7, 'the periodic record has a new table');
is($cluster->ask($next, "$rows '^t'"), 1002, 'it has the changed table, and the new leader has the others too');

done_testing();
