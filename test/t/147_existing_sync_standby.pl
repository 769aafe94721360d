# Test that a primary's synchronous replication continues from "pg_quorum init" until a standby has become a voter.

use QuorumTest;
use IPC::Run ();
use QuorumByCommand qw(:DEFAULT command_succeeds pg_ctl);

delete $ENV{PGAPPNAME};    # the standby streams under its cluster_name

sub add_settings
{
	my ($number, @lines) = @_;
	return append_to_file(directory($number) . '/postgresql.conf',
		join '', map { "$_\n" } "port = $port{$number}[0]", @lines);
}

# Start a commit on n1, and return its client once the commit waits for a standby.
sub start_waiting_commit
{
	my ($id) = @_;
	my $client = IPC::Run::start(
		[ 'psql', '-Xqw', '-h', $sockets, '-p', $port{1}[0], '-d', 'postgres', '-c', "INSERT INTO t VALUES ($id)" ],
		'<', \'', '>&', \my $output);

	wait_until('the commit waits',
		sub { ask(1, q(SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query ~ '^INSERT')) });
	return $client;
}

system_or_bail(qw(initdb -N -k --auth-local=peer --auth-host=scram-sha-256 -D), directory(1));
add_settings(1, "unix_socket_directories = '$sockets'", 'max_wal_senders = 12', 'wal_retrieve_retry_interval = 100ms');
pg_ctl(1, 'start');
ask(1, 'CREATE TABLE t (id int)');
system_or_bail('pg_basebackup', '-D', directory(2), '-h', $sockets, '-p', $port{1}[0], qw(-R -N -c fast));
add_settings(2, 'cluster_name = reserve');
pg_ctl(2, 'start');
my $has_slot_list = ask(1, 'SHOW server_version_num') >= 170000;
add_settings(1, 'synchronous_standby_names = reserve', $has_slot_list ? 'synchronized_standby_slots = reserve' : ());
pg_ctl(1, 'reload');
wait_until('synchronous replication', sub { ask(1, 'SELECT sync_state FROM pg_stat_replication') eq 'sync' });

command_succeeds('init', 'init', place(1), @settings, '--allow=127.0.0.1/32', "--token-file=$token",
	qw(--yes --restart));
is(ask(1, 'SHOW synchronous_standby_names'), 'reserve', 'the standby is still synchronous')
  or BAIL_OUT('no commit would wait');
is(ask(1, 'INSERT INTO t VALUES (1) RETURNING id'), 1, '... and acknowledges a commit');
is(ask(1, 'SHOW synchronized_standby_slots'), 'reserve', '... and subscribers wait for it') if $has_slot_list;

command_succeeds('a learner joins', 'join', place(3), @settings, '--kind=learner', "\@$token");
unlike(log_of(1), qr/terminating walsender/, '... and the standby stays connected');

pg_ctl(2, 'stop');
is(ask(1, 'SET synchronous_commit = off; INSERT INTO t VALUES (2) RETURNING id'),
	2, 'an asynchronous commit does not wait for it');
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

done_testing();
