# Test that a primary's synchronous replication continues from "pg_quorum init" until a standby has become a voter.
# Then test the value of synchronous_standby_names with which a major upgrade makes all commits wait for that.

use QuorumTest;
use IPC::Run ();
use QuorumAdvice;
use QuorumByCommand qw(:DEFAULT command_succeeds pg_ctl);

delete $ENV{PGAPPNAME};    # the standby streams under its cluster_name

sub add_settings
{
	my ($number, @lines) = @_;
	return append_to_file(directory($number) . '/postgresql.conf',
		join '', map { "$_\n" } "port = $port{$number}[0]", @lines);
}

sub psql { my (@options) = @_; return ('psql', '-Xqw', '-h', $sockets, '-p', $port{1}[0], '-d', 'postgres', @options) }

# Start a commit on n1, and return its client once the commit waits for a standby.
sub start_waiting_commit
{
	my ($id, @options) = @_;
	my $insert = "INSERT INTO t VALUES ($id)";
	my $client = IPC::Run::start([ psql(@options, '-c', $insert) ], '<', \'', '>&', \my $output);

	wait_until('the commit waits',
		sub { ask(1, "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query = '$insert'") });
	return $client;
}

system_or_bail(qw(initdb -N -k --auth-local=peer --auth-host=scram-sha-256 -D), directory(1));
add_settings(1, "unix_socket_directories = '$sockets'", 'max_wal_senders = 12', 'wal_retrieve_retry_interval = 100ms');
add_settings(1, 'max_connections = 12', 'wal_level = logical');
my $rules = slurp_file(directory(1) . '/pg_hba.conf');
truncate(directory(1) . '/pg_hba.conf', 0);
append_to_file(directory(1) . '/pg_hba.conf', "local all app trust\n$rules");
pg_ctl(1, 'start');
ask(1, 'CREATE TABLE t (id int)');
system_or_bail('pg_basebackup', '-D', directory(2), '-h', $sockets, '-p', $port{1}[0], qw(-R -N -c fast));
add_settings(2, 'cluster_name = reserve');
pg_ctl(2, 'start');
my $has_slot_list = ask(1, 'SHOW server_version_num') >= 170000;
add_settings(1, 'synchronous_standby_names = reserve', $has_slot_list ? 'synchronized_standby_slots = reserve' : ());
pg_ctl(1, 'reload');
wait_until('synchronous replication', sub { ask(1, 'SELECT sync_state FROM pg_stat_replication') eq 'sync' });

pg_ctl(2, 'stop');
like(
	join(' ', run_it('pg_quorum', 'init', place(1), @settings, qw(--yes --restart))),
	qr/^1 .*commits wait for synchronous_standby_names = 'reserve'/s,
	'init refuses while the synchronous standby is absent');
is(ask(1, 'SELECT count(*) FROM pg_file_settings WHERE name ~ $$^quorum$$'), 0, '... and has changed nothing');
pg_ctl(2, 'start');
ask(1, 'SELECT pg_create_logical_replication_slot($$capture$$, $$pgoutput$$)') // die if $has_slot_list;

command_succeeds('init', 'init', place(1), @settings, '--allow=127.0.0.1/32', "--token-file=$token",
	qw(--yes --restart));
is(ask(1, 'SHOW synchronous_standby_names'), 'reserve', 'the standby is still synchronous')
  or BAIL_OUT('no commit would wait');
is(ask(1, 'INSERT INTO t VALUES (1) RETURNING id'), 1, '... and acknowledges a commit');
is(ask(1, 'SHOW synchronized_standby_slots'), 'reserve', '... and subscribers wait for it') if $has_slot_list;

append_to_file(directory(1) . '/pg_quorum.in_place', '');    # as while an upgrade analyzes the tables
command_succeeds('a learner joins', 'join', place(3), @settings, '--kind=learner', "\@$token");
ok(!-e directory(3) . '/pg_quorum.in_place', '... without the state of an upgrade on the leader');
unlink directory(1) . '/pg_quorum.in_place';
unlike(log_of(1), qr/terminating walsender/, '... and the standby stays connected');
if ($has_slot_list)
{
	is(ask(1, 'SELECT failover FROM pg_replication_slots WHERE slot_name = $$capture$$'),
		'f', 'a logical slot does not begin to wait for it');
	ask(1, 'SELECT pg_drop_replication_slot($$capture$$)') // die;
}

pg_ctl(2, 'stop');
is(ask(1, 'SET synchronous_commit = off; INSERT INTO t VALUES (2) RETURNING id'),
	2, 'an asynchronous commit does not wait for it');
like_eventually(
	sub { (run_it('pg_quorum', 'status', '-D', directory(1)))[1] },
	qr/n1: commits wait for absent standbys in synchronous_standby_names/,
	'status names the setting');
like(
	join(' ', run_it('pg_quorum', 'join', place(2), @settings, '--restored', '--kind=learner', "\@$token")),
	qr/^1 .*commits wait for synchronous_standby_names.*as a voter/s,
	'the standby cannot become a learner');
my $client = start_waiting_commit(3);
is((pg_ctl(1, 'restart'))[0], 0, 'the primary can restart while a commit waits');
ok(!$client->finish, '... which is not acknowledged');
wait_until('n1 leads', sub { (ask(1, 'SELECT quorum.is_leader()') // '') eq 't' });

$client = start_waiting_commit(4);
command_succeeds('the only synchronous standby joins', 'join', place(2), @settings, '--restored', "\@$token");
ok($client->finish, '... and the waiting commit is acknowledged');
like_eventually(
	sub { ask(1, 'SHOW synchronous_standby_names') },
	qr/^ANY 1 \(quorum_\d+\)$/,
	'... under the rule of the cluster');
ok(wait_until('the replay', sub { ask(2, 'SELECT count(*) FROM t WHERE id = 4') }), '... and is on the standby');
wait_until("subscribers no longer wait on n$_", sub { ask($_, 'SHOW synchronized_standby_slots') eq '' })
  for $has_slot_list ? (1, 2) : ();

command_succeeds('the standby is removed', 'remove', 'n2', '-D', directory(1), '--yes');
is(ask(1, 'INSERT INTO t VALUES (5) RETURNING id'), 5, '... and the former value does not return');

# ---- the state after a major upgrade, with a learner that must not count ----

ask(1, 'CREATE ROLE app LOGIN; GRANT ALL ON t TO app; CREATE SEQUENCE s');

sub await_second_voter
{
	ask(1, 'ALTER SYSTEM SET synchronous_standby_names = pg_quorum_second_voter');
	pg_ctl(1, 'reload');
	return wait_until('the setting', sub { ask(1, 'SHOW synchronous_standby_names') eq 'pg_quorum_second_voter' });
}

await_second_voter();
$client = start_waiting_commit(0);
follow_advice(
	'awaits-second-voter',
	problem_in((run_it('pg_quorum', 'status', '-D', directory(1)))[1], qr/commits wait until a standby has joined/),
	with => { DIRECTORY => directory(1) },
	solved => sub { ask(1, 'SELECT count(*) FROM t WHERE id = 0') });
$client->kill_kill;
is((run_it('pg_quorum', 'upgrade', '--single-server', '-D', directory(1)))[0],
	1, '... but it applies to no other state');

await_second_voter();

for my $case (
	[ 'an asynchronous commit waits for a second voter', 'SET synchronous_commit = off; INSERT INTO t VALUES (6)' ],
	[ '... and so does a sequence value', q(SELECT nextval('s')) ],
	[ '... even one that needs no WAL', q(SELECT nextval('s')) ])
{
	my $waiting = IPC::Run::start([ psql('-c', $case->[1]) ], '<', \'', '>&', \my $output);
	my $cancel = q(SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep');

	wait_until('the end of the client', sub { ask(1, $cancel); $waiting->pump_nb; !$waiting->pumpable });
	$waiting->finish;
	like($output, qr/ERROR: +canceling statement/, $case->[0]);
}
$client = start_waiting_commit(7);
is((pg_ctl(1, 'restart'))[0], 0, 'the server can restart meanwhile');
ok(!$client->finish, '... and the commit fails');
wait_until('n1 leads', sub { (ask(1, 'SELECT quorum.is_leader()') // '') eq 't' });
is(ask(1, 'SELECT count(*) FROM t WHERE id > 5'), 0, 'reads work, and show none of these rows');

# Our own query needs a connection too, so the last client is a superuser.
my @clients = ((map { start_waiting_commit($_, '-U', 'app') } 11 .. 18), start_waiting_commit(19));
like((run_it(psql('-U', 'app', '-c', '')))[2], qr/connection slots are reserved/, 'clients take all connections');
like(
	(run_it('pg_quorum', 'status', '-D', directory(1)))[1],
	qr/n1: after the major upgrade, commits wait until a standby has joined as a voter/,
	'status reports what they wait for');
my ($rc, $out, $err) = run_it('pg_quorum', 'join', place(4), @settings, "\@$token");
is($rc, 0, 'a standby can still join') or BAIL_OUT("$out$err");
is(scalar(grep { $_->finish } @clients), 9, '... and their commits are acknowledged');
like_eventually(sub { ask(1, 'SHOW synchronous_standby_names') }, qr/^ANY 1 /, '... under the rule of the cluster');

done_testing();
