# Test that a leader whose pages may be ahead of its WAL writes no WAL for them, unless it has the only copy (rule P16).

use QuorumTest;
use QuorumSession ();
use QuorumState ();
use QuorumStrict admit => ['host postgres app 127.0.0.1/32 trust'];
use QuorumWalDamage ();

my $cluster = QuorumCluster->new(
	'pages_ahead',
	initdb => ['--wal-segsize=1'],
	conf => "quorum.auto_clone = off\nautovacuum = off\nwal_keep_size = 64MB");
my $refusal = qr/this leader has lost WAL, and accepts no clients/;

sub output_of
{
	my ($node, @command) = @_;

	delete local $ENV{PGAPPNAME};
	IPC::Run::run([ 'pg_quorum', @command, '-D', $node->data_dir ], '<', \"$node->{quorum_name}\n", '>&', \my $output);
	return $output;
}

sub error_of
{
	my ($node, $sql, $options) = @_;
	my $connstr = $node->connstr('postgres') . ' ' . ($options // '');

	return ($node->psql('postgres', $sql, connstr => $connstr))[2];
}

sub is_marked { my ($node) = @_; return 0 + !!-e $node->data_dir . '/pg_quorum/pgsql_tmp.damage.pages_ahead' }

# Return the records that change a page in the newest timeline of the member, except images for hint bits.
sub page_changes
{
	my ($node) = @_;
	my $wal = $node->data_dir . '/pg_wal';
	my $history = (sort glob "$wal/*.history")[-1];
	my ($timeline) = $history =~ /(\w{8})\.history/;
	my ($start) = slurp_file($history) =~ /.*^\d+\t(\S+)/ms;

	IPC::Run::run([ 'pg_waldump', '-p', $wal, '-t', hex $timeline, '-s', $start ], '>&', \my $dump);
	like($dump, qr/END_OF_RECOVERY/, 'the WAL of its timeline can be read');
	return join "\n", grep { /blkref/ && !/FPI_FOR_HINT/ } split /\n/, $dump;
}

$cluster->on_leader('CREATE TABLE t (id int PRIMARY KEY); CREATE ROLE app LOGIN; GRANT ALL ON t TO app');
my $damaged = $cluster->leader;
$cluster->on_leader('CHECKPOINT');
my ($lsn, $file, $offset) = split /\|/, $cluster->on_leader(q{SELECT lsn - '0/0', file_name, file_offset
	FROM pg_logical_emit_message(true, 'x', repeat('x', 40000)) lsn, pg_walfile_name_offset(lsn - 10000)});
$cluster->wait_until('ack_floor', sub { QuorumState::of($damaged)->{floor_lsn} >= $lsn });
$cluster->kill_all($damaged);
QuorumWalDamage::apply($damaged->data_dir . "/pg_wal/$file", $offset, 'zeroed');
my $intact = $cluster->wait_for_leader;
my ($behind) = grep { $_ != $damaged && $_ != $intact } $cluster->nodes;
$cluster->start($damaged);
is_eventually(sub { is_marked($damaged) }, 1, 'the former leader is marked');
like(error_of($damaged, 'SELECT quorum.clear_damage()'), qr/only a clone repairs that/, 'the mark cannot be cleared');

# ---- elected, because the other voter is behind ----

$cluster->wait_until('its vote', sub { !QuorumState::of($damaged)->{recovering} });
$cluster->kill_all($behind);
$cluster->on_leader('INSERT INTO t VALUES (1)');
$cluster->kill_all($intact);
$offset = $cluster->log_size($damaged);
$cluster->start($behind);
$cluster->wait_until('a write',
	sub { defined $cluster->ask($damaged, 'INSERT INTO t VALUES (2)') || ($cluster->leader // 0) == $behind });
like($cluster->log_since($damaged, $offset), qr/selected new timeline/, 'the marked member has been promoted');
is($cluster->wait_for_leader, $behind, '... and has handed over');
is($cluster->on_leader('SELECT array_agg(id) FROM t'), '{1}', '... with its WAL, but without a write');

# ---- forced, while the other members are down ----

# Leave work for autovacuum, and catalog pages that a read would prune.
$cluster->on_leader('INSERT INTO t SELECT generate_series(10, 2000)');
$cluster->on_leader(q{DO $$BEGIN FOR i IN 1..100 LOOP CREATE TABLE junk (c int); DROP TABLE junk; END LOOP; END$$});
$cluster->wait_for_replay($damaged);
my $session = $cluster->session($damaged);
$session->ask('SELECT 1');
$cluster->kill_all($behind);
$damaged->append_conf('postgresql.conf', "autovacuum = on\nautovacuum_naptime = 1\nlog_line_prefix = '%m %b '");
$damaged->reload;
is_eventually(sub { $cluster->ask($damaged, 'SELECT leader IS NULL FROM quorum.status') }, 't', 'the leader is lost');
like_eventually(
	sub { $session->ask('SELECT 1') // $session->error },
	qr/could become the leader/,
	'a session that could prune pages is terminated');
my $reader = QuorumSession->new($damaged, $damaged->connstr('postgres') . ' user=app');
is($reader->ask('SET quorum.read_consistency = local; SELECT count(*) FROM t'), 1992, 'a standby can be read');

$offset = $cluster->log_size($damaged);
like(
	$cluster->wait_until(
		'a forced leader',
		sub { (output_of($damaged, 'force', $damaged->{quorum_name}) =~ /(.*now the leader.*)/s)[0] }),
	qr/can only pass its WAL on.*now the leader, but accepts no clients/s,
	'force explains what happens');
like(
	output_of($damaged, 'status'),
	qr/\A down.*it accepts no clients, because .*\n\s+Start an undamaged voter/s,
	'so does status');
like(error_of($damaged, 'SELECT 1', 'user=app'), qr/connection .* failed: FATAL: +$refusal/, 'a client is rejected');
$reader->ask('SELECT count(*) FROM t');
like($reader->error, qr/FATAL: +57P01: $refusal/, 'a session from before the promotion is terminated');

# The queries of a login trigger are refused too.
my $no_trigger = $damaged->pg_version->major >= 17 ? 'options=--event_triggers=off' : '';
like(
	error_of($damaged, "SET quorum.read_consistency = local; $_", $no_trigger),
	qr/ERROR: +$refusal/,
	"a superuser cannot run $_"
) for 'TABLE t', 'INSERT INTO t VALUES (3)', 'VACUUM t', 'CREATE INDEX ON t (id)', 'SELECT lo_create(0)';
is( error_of(
		$damaged, 'SET quorum.read_consistency = local; SELECT count(attname) FROM pg_attribute',
		'application_name=pg_quorum'),
	'',
	'the command can read the catalogs');
like_eventually(
	sub { $cluster->log_since($damaged, $offset) },
	qr/autovacuum worker FATAL: +$refusal/,
	'autovacuum is stopped');

# A segment switch flushes the WAL.
$damaged->safe_psql(
	'postgres',
	'SET quorum.read_consistency = local; SELECT pg_switch_wal()',
	connstr => $damaged->connstr('postgres') . ' application_name=pg_quorum');
is(page_changes($damaged), '', 'no record changes a page');

# ---- the only copy ----

like(
	output_of($damaged, 'remove', $_->{quorum_name}, '--yes'),
	qr/is no longer a member/,
	"$_->{quorum_name} can be removed") for $intact, $behind;
is_eventually(sub { $cluster->ask($damaged, 'SELECT count(*) FROM t') }, 1992, 'the only copy can be read');
is(error_of($damaged, 'INSERT INTO t VALUES (4)', 'user=app'), '', '... and written');
like(
	$cluster->log_since($damaged, $offset),
	qr/this member has the only copy of the data, and serves although it has lost WAL/,
	'... with a warning');

my $copy = $cluster->copy_of_leader(4);
$copy->start;
$cluster->on_leader("SELECT quorum.add_member('n4', '127.0.0.1:$copy->{quorum_port}', kind => 'learner')");
is_eventually(sub { is_marked($copy) }, 1, 'a standby that replays its WAL inherits the mark');
$damaged->restart;
is_eventually(sub { $cluster->ask($damaged, 'INSERT INTO t VALUES (5) RETURNING id') },
	5, 'the leader keeps serving beside that standby');
is($cluster->on_leader('SELECT quorum.clear_damage()'), 't', 'now the mark can be cleared');

done_testing();
