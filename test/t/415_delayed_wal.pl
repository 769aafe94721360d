# Test that a delayed standby obtains its WAL from the leader, from another member or from the archive.

use QuorumTest;
use QuorumDelayed;
use QuorumArchive;
use QuorumStrict admit => ['host postgres reader 127.0.0.1/32 trust'];

my $archive = QuorumArchive->new;
my $cluster = QuorumCluster->new('late_wal', nodes => 3, conf => $archive->conf, initdb => $archive->initdb);
$cluster->leader->safe_psql('postgres', 'CREATE ROLE reader LOGIN');
my $late = $cluster->copy_of_leader(4);
$late->append_conf('postgresql.conf',
	"quorum.replay_delay = '1h'\nquorum.restore_command = 'cp \"$archive->{files}/%f\" %p'");
$late->start;
$cluster->leader->safe_psql('postgres',
	"SELECT quorum.add_member('n4', '127.0.0.1:$late->{quorum_port}', kind => 'learner')");
$cluster->leader->safe_psql('postgres', 'CREATE TABLE t (id int)');

# Commit a row, and check that the delayed standby receives all WAL up to it.
sub has_it_all
{
	my ($when) = @_;
	my $leader = $cluster->leader;
	my $lsn;

	$cluster->wait_until('a commit',
		sub { defined $cluster->ask($leader = $cluster->leader, 'INSERT INTO t VALUES (1)') });
	$lsn = $cluster->ask($leader, 'SELECT pg_current_wal_flush_lsn()');
	return ok(
		$cluster->seen_within(
			30, sub { ($cluster->ask($late, "SELECT pg_last_wal_receive_lsn() >= '$lsn'") // '') eq 't' }),
		$when) || diag($cluster->ask($late, 'SELECT reason FROM quorum.status'));
}

# Simulate an idle hour: a small write, a WAL switch, and checkpoints that remove the old segments.
sub quiet_hour
{
	my $leader = $cluster->leader;

	$leader->safe_psql('postgres', 'SELECT pg_switch_wal() FROM pg_logical_emit_message(true, $$test$$, $$hour$$)');
	my $lsn = $leader->safe_psql('postgres', 'SELECT pg_current_wal_flush_lsn()');
	$leader->safe_psql('postgres', 'CHECKPOINT');
	for my $node ($cluster->followers)
	{
		$cluster->wait_for_answer('a standby has replayed', $node, "SELECT pg_last_wal_replay_lsn() >= '$lsn'", 't');
		$cluster->ask($node, 'CHECKPOINT');
	}
	return;
}

has_it_all('it has the WAL of its leader');

# quorum.check() must report a standby with a different archive_command, which it would use after a promotion.
my ($standby) = $cluster->followers;
my $differs = q{SELECT count(*) FROM quorum.check() WHERE what LIKE 'the archive command of this server differs%'};
for my $command ([ q{SET archive_command = 'false'}, 1 ], [ 'RESET archive_command', 0 ])
{
	$standby->safe_psql('postgres', $_) for "ALTER SYSTEM $command->[0]", 'SELECT pg_reload_conf()';
	$cluster->wait_until("check: $command->[0]", sub { ($cluster->ask($standby, $differs) // '') eq $command->[1] });
}
pass('check tells whether a standby has the archive_command of the leader');
for my $round (1 .. 3)
{
	quiet_hour() for 1 .. 3;
	$cluster->ask($cluster->leader, 'SELECT quorum.switchover()', timeout => 20);
	has_it_all("... and that of the next one, after quiet hours and a switchover, $round");
	$cluster->wait_for_followers($cluster->nodes);
}

# ---- the delayed standby is down while members remove its WAL ------------------------------------

# Stop the delayed standby until the given members have invalidated its slot, and start it again.  Returns its log size.
sub removed_by
{
	my (@nodes) = @_;

	$late->stop('fast');
	for my $node (@nodes)
	{
		$node->safe_psql('postgres', $_)
		  for q{ALTER SYSTEM SET max_slot_wal_keep_size = '1MB'}, 'SELECT pg_reload_conf()';
	}
	for my $node (@nodes)
	{
		$cluster->wait_until(
			'WAL is removed',
			sub {
				quiet_hour();
				return (
					$cluster->ask($node, q{SELECT wal_status FROM pg_replication_slots WHERE slot_name = 'quorum_4'})
					  // '') eq 'lost';
			});
	}
	$late->start;
	return $cluster->log_size($late);
}

my $leader = $cluster->leader;
my $offset = removed_by($leader);
has_it_all('it gets WAL from other members that the leader has removed');
like(
	$cluster->log_since($late, $offset),
	qr/fetched WAL segment "\w+" from n\d because this delayed standby needs it/,
	'... as its log says');

# ---- status and "undo --list", with and without recent WAL ---------------------------------------

sub command
{
	my (@arguments) = @_;
	return output_within(60, 'pg_quorum', @arguments, QuorumDelayed::hosts($late, $cluster->nodes));
}
my $said = command('status');
like($said, qr/^ healthy:.*^ n4 .* replays its WAL late .* data is .* old /ms, 'status says how old its data are')
  or diag($said);
like(
	$cluster->ask(
		$cluster->leader,
		q{SELECT string_agg(concat_ws(' ', name, lag_bytes), ',' ORDER BY name) FROM quorum.members WHERE data_age > '0'}
	),
	qr/^n4$/,
	'... and quorum.members on the leader');
{
	local $ENV{PGOPTIONS} = '-cquorum.connect_to=standby';
	my $port = $late->safe_psql('postgres', 'SHOW port', extra_params => [ '-U', 'reader' ]);
	ok((grep { $_->port == $port } $cluster->followers), 'who wants a standby gets another one');
}
like(
	command('undo', '--list'),
	qr/^nothing was .* between \S+ \S+ and \S+ \S+ \(threshold: 1000 rows\)\n0$/,
	'nothing was dropped, between two moments');

# Set quorum.conninfo on the delayed standby.  The test uses this to break its stream, so that it misses a DROP TABLE.
sub connects_with
{
	my ($conninfo) = @_;

	$late->safe_psql('postgres', $_) for "ALTER SYSTEM SET quorum.conninfo = '$conninfo'", 'SELECT pg_reload_conf()';
	$cluster->wait_until('the reload',
		sub { ($cluster->ask($late, 'SHOW quorum.conninfo') // 'no answer') eq $conninfo });
	return;
}
$leader = $cluster->leader;
$leader->safe_psql('postgres', 'CREATE TABLE dropped AS SELECT generate_series(1, 2000)');
has_it_all('it has a table');
connects_with($cluster->conninfo('user=unknown_role'));
$leader->safe_psql('postgres',
	q{SELECT pg_terminate_backend(pid) FROM pg_stat_replication WHERE application_name = 'quorum_4'});
$cluster->wait_until('it receives no WAL',
	sub { ($cluster->ask($late, 'SELECT reason FROM quorum.status') // '') =~ /unknown_role/ });
$leader->safe_psql('postgres', 'DROP TABLE dropped');
$cluster->wait_until('the list ends',
	sub { ($said = command('undo', '--list')) =~ /has no WAL after .*, so later changes are not listed/ }, 90);
unlike($said, qr/^0$/m, 'the list does not claim what it cannot know');
like(command('status'), qr/^ degraded:.*n4 receives no WAL/s, '... and status is degraded');
connects_with($cluster->conninfo);
$cluster->wait_until('the accident is in the list',
	sub { ($said = command('undo', '--list')) =~ /^ \S+ \S+ +\d+ +drop .*\nno other changes .*\n0$/m });
pass('when it has the WAL the accident is in the list');

# ---- a stalled walsender or WAL receiver ---------------------------------------------------------

# Suspend a process, so that the stream stays open but carries nothing.  The delayed standby must notice, and reconnect.
sub stands_still
{
	my ($what, $node, $process) = @_;
	my $pid = $cluster->ask($node, "SELECT pid FROM pg_stat_activity WHERE $process");
	my $before = $cluster->log_size($late);

	kill 'STOP', $pid;
	ok($cluster->seen_within(60, sub { ($said = command('status')) =~ /^ degraded:.*n4 receives no WAL/s }),
		"$what: status is degraded")
	  || diag($said);
	kill 'CONT', $pid;
	has_it_all('... and it has all WAL again');
	like(
		$cluster->log_since($late, $before),
		qr/the leader has sent nothing for/,
		'... after it has given up that connection');
	return;
}
stands_still('the process that sends WAL to it is stopped',
	$cluster->leader, q{backend_type = 'walsender' AND application_name = 'quorum_4'});
my ($frozen) = $cluster->process($late, qr/pg_quorum late/);
$offset = $cluster->log_size($late);
kill 'STOP', $frozen;
$cluster->wait_until('a new process',
	sub { my ($pid) = $cluster->process($late, qr/pg_quorum late/); $pid && $pid != $frozen });
has_it_all('the process that receives WAL is stopped: another one does its work');
like(
	$cluster->log_since($late, $offset),
	qr/WARNING:  quorum: restarting the WAL receiver process, which has stalled for \d+ s\n.*The WAL receiver has process ID $frozen\./,
	'... as its log says');

$offset = removed_by($cluster->nodes);
has_it_all('and from the archive what all have removed');
like($cluster->log_since($late, $offset), qr/restored WAL segment "\w+" from the archive/, '... as its log says');

done_testing();
