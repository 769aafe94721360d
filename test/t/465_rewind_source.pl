# A rewind reads from a standby if one qualifies, and from the leader after a failure (rule W12).  The same
# cluster then gets a delayed standby, which replaces invalid WAL like any other (rule W11).
# The cluster is encrypted, and the members' role has only the rights that init would give it.

use QuorumTest;
use QuorumDelayed;
use QuorumStrict admit => ['host postgres,replication member 127.0.0.1/32 trust'];

my $cluster = QuorumCluster->new(
	'source',
	initdb => ['--wal-segsize=1'],
	conf => "autovacuum = off\nwal_keep_size = 64MB");
my $digest = 'SELECT count(*), sum(id), (SELECT sum(id) FROM kept) FROM t';

$cluster->leader->safe_psql('postgres',
	'CREATE TABLE t AS SELECT generate_series(1, 5000) AS id; CREATE TABLE kept AS TABLE t; CHECKPOINT');
$cluster->leader->safe_psql(
	'postgres', q{
	CREATE ROLE member LOGIN REPLICATION IN ROLE pg_monitor;
	GRANT EXECUTE ON FUNCTION pg_ls_dir(text, boolean, boolean), pg_stat_file(text, boolean),
		quorum.read_data_file(text), quorum.read_data_file(text, bigint, bigint, boolean) TO member});
for my $node ($cluster->nodes)
{
	$cluster->wait_for_replay($node) if $node != $cluster->leader;
	$node->append_conf('postgresql.conf', "quorum.conninfo = '@{[ $cluster->conninfo('user=member') ]}'");
	$cluster->reload($node);
}

# Let the leader diverge and fail.  Returns it, the new leader, and the standby.
sub diverge
{
	my $diverged = $cluster->leader;

	$cluster->wait_for_followers;
	my @writers = $cluster->write_alone($diverged, 'UPDATE t SET id = -id; TRUNCATE kept');
	$cluster->kill_all($diverged);
	my $leader = $cluster->wait_for_leader(not => $diverged);
	my ($standby) = grep { $_ != $diverged && $_ != $leader } $cluster->nodes;
	$cluster->wait_for_followers($standby);
	$leader->safe_psql('postgres', $_) for 'UPDATE t SET id = id + 1', 'CHECKPOINT', 'INSERT INTO kept VALUES (1)';
	$cluster->wait_for_replay($standby);
	return ($diverged, $leader, $standby);
}

# Start the diverged member, compare its rows, and return what it has logged.
sub rejoin
{
	my ($node, $leader, $what) = @_;
	my $offset = $cluster->log_size($node);

	$cluster->start_without_waiting($node);
	$cluster->wait_for_log($node, qr/quorum: this member was (rewound|cloned) and is following/, $offset);
	$cluster->wait_for_replay($node);
	is( $cluster->ask($node, $digest),
		$leader->safe_psql('postgres', $digest),
		"$what: the member has the leader's rows");
	like(
		$cluster->log_since($node, $offset),
		qr/quorum: this member was rewound and is following/,
		'... without a clone');
	return $cluster->log_since($node, $offset);
}

# Make a rewind from this node fail, with an unreadable file that pg_rewind copies but the server does not use.
sub make_unreadable
{
	my $file = $_[0]->data_dir . '/pg_xact/unreadable';

	append_to_file($file, 'x');
	chmod(0, $file) or die "$file: $!";
	return $file;
}

my ($node, $leader, $standby) = diverge();
my $log = rejoin($node, $leader, 'no restartpoint since the failover');
unlike($log, qr/rewinding from the standby/, '... and has read from the leader');
my ($megabytes) = $log =~ /need to copy (\d+) MB/;

($node, $leader, $standby) = diverge();
$standby->safe_psql('postgres', 'CHECKPOINT');
my $file = make_unreadable($leader);
$log = rejoin($node, $leader, 'a standby with a restartpoint');
like($log, qr/rewinding from the standby $standby->{quorum_name}/, '... and has read from the standby');
cmp_ok(($log =~ /need to copy (\d+) MB/)[0], '<=', $megabytes + 3, '... and about as much as from a leader');
unlink $file;

($node, $leader, $standby) = diverge();
$standby->safe_psql('postgres', 'CHECKPOINT');
$file = make_unreadable($standby);

# Give the standby zero-filled segments with the names of the diverged ones, as recycling might.  pg_rewind then
# overwrites the diverged WAL before it fails.
for my $name (map { m{/([0-9A-F]{24})$} } glob($node->data_dir . '/pg_wal/*'))
{
	append_to_file($standby->data_dir . "/pg_wal/$name", "\0" x (1024 * 1024))
	  if !-e $standby->data_dir . "/pg_wal/$name";
}
$log = rejoin($node, $leader, 'a standby that fails');
like(
	$log,
	qr/need to copy.*could not rewind from $standby->{quorum_name}: .*unreadable/s,
	'... after pg_rewind had begun to write');
is(scalar(() = $log =~ /pg_rewind: error/g), 1, '... and the leader has completed the rewind at the first attempt')
  or diag($log);
unlink $file;

# Mark the leader as damaged.  A running leader does not read the marker file itself, so it does not switch over.
($node, $leader, $standby) = diverge();
$standby->safe_psql('postgres', 'CHECKPOINT');
append_to_file($file = $leader->data_dir . '/pg_quorum/pgsql_tmp.damage.page', 'by the test');
like(rejoin($node, $leader, 'a damaged leader'), qr/rewinding from the standby/, '... and has read from the standby');
unlink $file;

# ---- a delayed standby ----

my $late = QuorumDelayed->new($cluster, [4]);
my ($delayed) = $late->nodes;

$leader->safe_psql('postgres', 'INSERT INTO t VALUES (0); SELECT pg_switch_wal()');
$leader->safe_psql('postgres', 'INSERT INTO t SELECT generate_series(1, 5000)');
my ($segment, $lsn) = split /\|/,
  $leader->safe_psql('postgres', 'SELECT pg_walfile_name(lsn), lsn FROM pg_current_wal_lsn() lsn');
$cluster->wait_until('the WAL',
	sub { ($cluster->ask($delayed, "SELECT pg_last_wal_receive_lsn() >= '$lsn'") // '') eq 't' });
open(my $fh, '+<:raw', $delayed->data_dir . "/pg_wal/$segment") or die "$segment: $!";
seek($fh, 200_000, 0) and print $fh 'x' x 64 and close $fh or die "$segment: $!";

my $offset = $cluster->log_size($delayed);
my $session = $cluster->session($delayed);
$leader->safe_psql('postgres', 'SELECT pg_logical_emit_message(true, $$test$$, $$later$$)');
ok($cluster->seen_within(60, sub { ($session->ask("SELECT quorum.stop_replay('$lsn')") // '') eq 't' }),
	'a delayed standby gets past invalid WAL');
is($cluster->ask($delayed, $digest), $leader->safe_psql('postgres', $digest), '... and has all rows');
like(
	$cluster->log_since($delayed, $offset),
	qr/replacing the invalid WAL record at \S+ on this member with a copy from $leader->{quorum_name}/,
	'... with a copy from the leader');
is($cluster->ask($leader, "SELECT quorum.report_invalid_wal('$lsn')"),
	'f', 'a leader with a valid record is not marked as damaged');

done_testing();
