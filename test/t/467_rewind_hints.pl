# Hint bits that depend on discarded WAL do not survive a rejoin: the member is cloned.  A member that
# cannot have such hints is still rewound.

use QuorumTest;
use QuorumHba;

# The long lease lets an isolated leader keep writing for a while.  Checkpoints happen only when the test requests them.
my $cluster = QuorumCluster->new(
	'hints',
	nodes => 3,
	lease => 3000,
	conf => "autovacuum = off\nmax_prepared_transactions = 2\ncheckpoint_timeout = 1h\nbgwriter_lru_maxpages = 0");
my $leader = $cluster->leader;
my @voters = $cluster->nodes;
my $replica = $cluster->copy_of_leader(4);
my %log_start;

$replica->start;
push @{ $cluster->{nodes} }, $replica;
$leader->safe_psql('postgres',
	"SELECT quorum.add_member('$replica->{quorum_name}', '$cluster->{host}:$replica->{quorum_port}', 'learner')");
$cluster->wait_for_followers(@voters);

sub sql
{
	return (map { $leader->safe_psql('postgres', $_) } @_)[-1];
}
sub rows { return $cluster->ask($_[0], "SELECT count(*) FROM $_[1]") // '' }

sub other_voters
{
	return grep { $_ != $leader } @voters;
}

# Run a checkpoint on the leader, and wait until all standbys have replayed it.  They perform no restartpoint yet.
sub checkpoint
{
	sql('CHECKPOINT', 'CREATE TABLE scratch ()', 'DROP TABLE scratch');
	$cluster->wait_for_replay($_) for $cluster->followers;
	%log_start = map { $_->name => $cluster->log_size($_) } $cluster->nodes;
	return;
}

sub stop_streams_to_voters
{
	return QuorumProcesses::suspend(
		split /\n/,
		sql(q{SELECT pid FROM pg_stat_replication JOIN quorum.members
		ON application_name = 'quorum_' || node_id WHERE kind = 'voter'}));
}

sub fail_over
{
	my $old = $leader;

	$cluster->kill_all($old);
	$leader = $cluster->wait_for_leader(not => $old);
	$cluster->start_without_waiting($old);
	return $old;
}

# Wait until the member has rejoined.  Returns 'cloned' or 'rewound'.
sub rejoin_of
{
	my ($node) = @_;
	my $how = $cluster->wait_until(
		'a rewind or clone',
		sub {
			my $log = $cluster->log_since($node, $log_start{ $node->name });

			return
				$log =~ /needs to be cloned: pg_rewind cannot undo the hint bits/ ? 'cloned'
			  : $log =~ /pg_rewind took/ ? 'rewound'
			  : undef;
		});

	$cluster->wait_for_followers(@voters);
	$cluster->wait_for_replay($node);
	return $how;
}

# Wait until the replica has replayed the DROP of the table "dropped", and let a query there set hint bits.
sub set_hints_on_replica
{
	$cluster->wait_until('the replica has replayed the DROP',
		sub { $cluster->ask($replica, q{SELECT 1 WHERE to_regclass('dropped') IS NULL}) });
	return rows($replica, 'accounts');
}

# ---- a transaction that was open during the last checkpoint ----

# A standby sets a commit hint bit only after its minimum recovery point has passed the commit.  Replaying DROP TABLE
# advances that point.
sql('CREATE TABLE accounts AS SELECT generate_series(1, 100) id', 'CREATE TABLE dropped ()');
my $session = $cluster->session($leader);
$session->ask('BEGIN; DELETE FROM accounts WHERE id <= 60');
checkpoint();
stop_streams_to_voters();
$session->send('DROP TABLE dropped; COMMIT');
is(set_hints_on_replica(), 40, 'the replica sees a commit that no other standby has');
my $old = fail_over();
rejoin_of($replica);
is(rows($replica, 'accounts'), 100, 'a standby does not keep the effects of a discarded commit');
is(rejoin_of($old), 'rewound', 'the leader that performed the checkpoint is rewound');

# ---- a transaction that began later ----

checkpoint();
$session = $cluster->session($leader);
stop_streams_to_voters();
$session->send('BEGIN; DELETE FROM accounts WHERE id <= 60; DROP TABLE dropped; COMMIT');
set_hints_on_replica();
fail_over();
is(rejoin_of($replica) . ' ' . rows($replica, 'accounts'),
	'rewound 100', 'a standby is rewound if the transaction began after the checkpoint');

# ---- a prepared transaction ----

sql(q{BEGIN; INSERT INTO accounts SELECT generate_series(101, 110); PREPARE TRANSACTION 'p'});
checkpoint();
$session = $cluster->session($leader);
stop_streams_to_voters();
$session->send(q{ROLLBACK PREPARED 'p'});
$cluster->wait_until('the rollback waits',
	sub { sql(q{SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'}) });
my $writer = $cluster->session($leader);
$writer->send('DROP TABLE dropped');
set_hints_on_replica();
fail_over();
sql(q{COMMIT PREPARED 'p'});
rejoin_of($replica);
is(rows($replica, 'accounts'), 110, '... nor those of a discarded ROLLBACK PREPARED');
pop(@{ $cluster->{nodes} })->stop('immediate');
$cluster->wait_for_followers;

# ---- an asynchronous commit on a leader that has not performed a checkpoint yet ----

sql('CREATE TABLE indexed (id int PRIMARY KEY)', 'INSERT INTO indexed SELECT generate_series(1, 100)');
checkpoint();
my @checkpointers = map { ($cluster->process($_, qr/checkpointer/))[0] } other_voters();
QuorumProcesses::suspend(@checkpointers);
$cluster->wait_for_replay(fail_over());
$cluster->wait_for_followers;
my $by_index = 'SET enable_seqscan = off; SET enable_bitmapscan = off; SELECT count(*) FROM indexed WHERE id > 0';
$session = $cluster->session($leader);

# Create directories in place of two files, so that writing them fails: the marker for asynchronous commits, and the
# record of the last timeline on which this server was the leader.
my ($marker, $led) = map { $leader->data_dir . "/pg_quorum/pgsql_tmp.$_" } qw(unwaited led.tmp0);
mkdir $_ or die "$_: $!" for $marker, $led;
my @senders = split /\n/, sql('SELECT pid FROM pg_stat_replication');
QuorumProcesses::suspend(@senders);
$session->send('SET quorum.commit = async; CREATE TABLE unmarked ()');
is( $cluster->wait_until(
		'the commit waits or ends',
		sub {
			return $session->finished(0)
			  ? 'ends'
			  : sql(q{SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'}) && 'waits';
		}),
	'waits',
	'an asynchronous commit waits for the quorum if its marker cannot be written');
kill 'CONT', @senders;
$session->finished(30);
like(
	slurp_file($leader->logfile),
	qr/WARNING: +quorum: asynchronous and local commits wait for the quorum/,
	'... with a warning');
rmdir $marker or die "$marker: $!";
stop_streams_to_voters();
$session->ask($_) for 'SET quorum.commit = async', 'DELETE FROM indexed WHERE id <= 60', $by_index;
kill 'CONT', @checkpointers;
$session->ask('CHECKPOINT');
$old = fail_over();
rejoin_of($old);
rmdir $led;
$cluster->let_lead($old);
$leader = $old;
is(sql($by_index), 100, 'index entries are not left dead by a discarded asynchronous commit');
$cluster->wait_for_followers(@voters);

# ---- a promotion that is discarded ----

# A promoted standby treats an open transaction as aborted, although the old leader has its commit.  That leader is then
# elected again.  The table "ballast" keeps the spread checkpoint after the promotion busy with other pages.
sql('CREATE TABLE ballast AS SELECT generate_series(1, 20000)', 'CREATE TABLE orders (id int)');
$session = $cluster->session($leader);
$session->ask('BEGIN; INSERT INTO orders SELECT generate_series(1, 100)');
checkpoint();
my %hba = map { $_->name => QuorumHba->new($_) } other_voters();
my %open = map { $_->name => $cluster->session($_) } other_voters();
$_->refuse_streams($cluster) for values %hba;
$_->ask('SET quorum.read_consistency = local') for values %open;
stop_streams_to_voters();
$session->send('COMMIT');
$cluster->wait_until('the commit waits',
	sub { sql(q{SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'}) });
$cluster->kill_all($leader);
my $promoted = $cluster->wait_until(
	'a promotion',
	sub {
		(grep { ($open{ $_->name }->ask('SELECT pg_is_in_recovery()') // '') eq 'f' } other_voters())[0];
	});
is($open{ $promoted->name }->ask('SELECT count(*) FROM orders'),
	0, 'a promoted standby regards the transaction as aborted');
$open{ $promoted->name }->ask('CHECKPOINT');
$cluster->kill_all($promoted);
$_->put_back for values %hba;
$cluster->start_without_waiting($leader);
$leader = $cluster->wait_for_leader;
$cluster->start_without_waiting($promoted);
rejoin_of($promoted);
is(rows($leader, 'orders') . ' ' . rows($promoted, 'orders'),
	'100 100', '... but has its rows after the next leader has committed it');

done_testing();
