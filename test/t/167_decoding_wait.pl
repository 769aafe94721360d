# Logical decoding returns and confirms only WAL that a quorum has flushed: in a walsender, in the SQL
# functions, for a new slot, and on a standby.  The wait does not block a shutdown.

use QuorumTest;

my $version = int(`pg_config --version` =~ /(\d+)/ ? $1 : 0);

# These features write WAL in the background.  They are off until the first part of the test is over.
my @background_writers = qw(quorum.keep_logical_slots quorum.transfer_stats quorum.keep_warm);

# The lease must outlast the shutdown of both standbys at the end.
my $cluster = QuorumCluster->new(
	'decoding',
	nodes => 3,
	lease => 10000,
	conf => join("\n", 'wal_level = logical', map { "$_ = off" } @background_writers));
my $leader = $cluster->leader;
my $output = PostgreSQL::Test::Utils::tempdir() . '/changes';

sub streamed { return -e $output ? PostgreSQL::Test::Utils::slurp_file($output) : '' }

# Wait until the backend matching $which is blocked on the quorum.  Returns false if $finished becomes true
# first.
sub waits
{
	my ($node, $which, $finished) = @_;

	return 'waits' eq $cluster->wait_until(
		"the process with $which waits or finishes",
		sub {
			return 'finished' if $finished->();
			return ($cluster->ask($node, "SELECT wait_event FROM pg_stat_activity WHERE $which") // '') eq 'Extension'
			  && 'waits';
		});
}

# Send a statement in a new session, check that it waits for the quorum, and return the session.
sub statement_waits
{
	my ($node, $sql, $name) = @_;
	my $session = $cluster->session($node);
	my $pid = $session->ask('SELECT pg_backend_pid()');

	$session->send($sql);
	ok(waits($node, "pid = $pid", sub { $session->finished(0) }), $name) or diag($session->error);
	return $session;
}

sub peek { return "SELECT count(*) FROM pg_logical_slot_peek_changes('$_[0]', NULL, NULL) WHERE data LIKE 'table%'" }

$leader->safe_psql('postgres', 'CREATE TABLE t (id int); CREATE SEQUENCE s');
$leader->safe_psql('postgres', join ';',
	map { "SELECT pg_create_logical_replication_slot('$_', 'test_decoding')" } qw(streamed peeked advanced));
$cluster->wait_for_followers;
my $reader = IPC::Run::start(
	[
		'pg_recvlogical', '-d', $leader->connstr('postgres') . ' application_name=reader',
		'-S', 'streamed', '--start', '--no-loop', '-f', $output
	],
	'2>',
	\my $reader_errors);
my $walsender = "application_name = 'reader'";
$leader->safe_psql('postgres', 'INSERT INTO t VALUES (1)');
$cluster->wait_until('the first row', sub { streamed() =~ /id\[integer\]:1/ });

# ---- WAL that only the leader has ----

my @member_senders = split /\n/,
  $cluster->ask($leader, q{SELECT pid FROM pg_stat_replication WHERE application_name ~ '^quorum_'});
my $writer = $cluster->session($leader);

# The WAL record of setval() has no decoding callback, but still advances the walsender's position.  To test
# this, it must be the first record that the quorum has not flushed.  So call setval() once beforehand: that
# sets the catalog hint bits, and its commit replicates all earlier WAL.
my $setval = "SELECT pg_current_wal_insert_lsn(), setval('s', 5)";
$cluster->postpone_background_wal($leader);
$writer->ask($setval, 60) // die $writer->error;
QuorumProcesses::suspend(@member_senders);
my ($replicated) = split /\|/, $writer->ask("BEGIN; $setval", 60) // die $writer->error;
$writer->send('INSERT INTO t VALUES (2); COMMIT');
$cluster->wait_until('the commit waits',
	sub { $cluster->ask($leader, "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'") });

ok(waits($leader, $walsender, sub { streamed() =~ /id\[integer\]:2/ }),
	'a walsender holds back a commit that no quorum has');
my @sessions = (
	statement_waits($leader, peek('peeked'), 'reading a slot with SQL waits'),
	statement_waits(
		$leader,
		"SELECT pg_replication_slot_advance('advanced', pg_current_wal_flush_lsn())",
		'advancing a slot waits'),
	statement_waits(
		$leader,
		"SELECT pg_create_logical_replication_slot('created', 'test_decoding')",
		'creating a slot waits'));
my $since = $cluster->ask($leader, 'SELECT clock_timestamp()');
ok( $cluster->seen_within(
		30,
		sub {
			($cluster->ask($leader, "SELECT reply_time > '$since' FROM pg_stat_replication WHERE $walsender") // '') eq
			  't';
		}),
	'the waiting walsender exchanges keepalive messages');
is($cluster->ask($leader, "SELECT sent_lsn <= '$replicated' FROM pg_stat_replication WHERE $walsender"),
	't', '... whose position a quorum has');

kill 'CONT', @member_senders;
ok( $cluster->seen_within(30, sub { streamed() =~ /id\[integer\]:2/ }),
	'the walsender continues when a quorum has the commit');
is_deeply(
	[ map { $_->finished(30) ? $_->error : 'no answer' } @sessions ],
	[ '', '', '' ],
	'... and so do the SQL functions');
is($sessions[0]{answer}, 2, '... with all changes');

for my $node ($cluster->nodes)
{
	$node->append_conf('postgresql.conf', "$_ = on") for @background_writers;
	$cluster->reload($node);
}

# ---- a slot on a standby ----

my ($standby, $other) = $cluster->followers;
SKIP:
{
	skip 'a standby can decode from PostgreSQL 16 on', 2 if $version < 16;

	my $creator = $cluster->session($standby);
	$creator->send("SELECT pg_create_logical_replication_slot('local', 'test_decoding')");
	$cluster->wait_until('a slot on the standby',
		sub { $cluster->ask($leader, 'SELECT pg_log_standby_snapshot()'); $creator->finished(0.2) });

	# Without its quorum worker, the standby replays WAL but does not learn that a quorum has it.
	my ($worker) = $cluster->process($standby, QuorumProcesses::worker_title());
	QuorumProcesses::suspend($worker);
	$leader->safe_psql('postgres', 'INSERT INTO t VALUES (3)');
	$cluster->wait_for_replay($standby);
	my $session =
	  statement_waits($standby, peek('local'), 'decoding on a standby waits for the position of the quorum');
	kill 'CONT', $worker;
	is($session->finished(30) && $session->{answer}, 1, '... and then returns the change');
}

# ---- the setting that earlier releases managed ----

SKIP:
{
	skip 'synchronized_standby_slots exists from PostgreSQL 17 on', 1 if $version < 17;

	$leader->safe_psql('postgres', "ALTER SYSTEM SET synchronized_standby_slots = 'quorum_2, quorum_3'");
	$leader->reload;
	ok( $cluster->seen_within(
			30,
			sub {
				PostgreSQL::Test::Utils::slurp_file($leader->data_dir . '/postgresql.auto.conf') =~
				  /^synchronized_standby_slots = ''/m;
			}),
		'the slots of members are removed from synchronized_standby_slots');
}

# ---- shutdown without a quorum ----

$leader->safe_psql('postgres', 'SELECT quorum.pause()');
$cluster->kill_all($standby, $other);
$writer->send('INSERT INTO t VALUES (4)');
ok(waits($leader, $walsender, sub { streamed() =~ /id\[integer\]:4/ }), 'without standbys, the walsender waits');
ok(PostgreSQL::Test::Utils::run_log([ 'pg_ctl', '-D', $leader->data_dir, '-m', 'fast', '-t', 45, 'stop' ]),
	'... but does not block a shutdown');
$leader->{_pid} = undef;
$reader->finish;
like($reader_errors, qr/a quorum has not confirmed it yet/, '... and its client receives the reason');
unlike(streamed(), qr/id\[integer\]:4/, '... instead of the commit');

done_testing();
