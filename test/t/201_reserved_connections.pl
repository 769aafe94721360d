# Test a rewind while clients occupy all connections of the new leader.  The rewind must use a slot reserved for
# superusers, ignoring database and role connection limits, or else wait for a free slot.  It must not fall back
# to a clone.  Nor must a login trigger keep it from connecting.

use QuorumTest;
use QuorumByCommand;
use QuorumLostLeader;
use QuorumStrict admit => ['host all app,streamer 127.0.0.1/32 scram-sha-256'];
use Time::HiRes qw(time usleep);

my $app = 'host=127.0.0.1 user=app password=app';
my $superuser = "host=$sockets";

# Start $count sleeping sessions on a node.  $who contains their connection parameters.
sub crowd
{
	my ($number, $who, $count) = @_;
	return map {
		IPC::Run::start(
			[ 'psql', '-XAtqw', '-d', "$who port=$port{$number}[0] dbname=postgres", '-c', 'SELECT pg_sleep(600)' ],
			'<', \undef, '>', '/dev/null', '2>', '/dev/null')
	} 1 .. $count;
}

my @crowd;

# Run $sql over a replication connection, which does not count toward max_connections.
sub run_in_walsender
{
	my ($number, $sql) = @_;
	return run_it('psql', '-XAtqw', '-d', "host=$sockets port=$port{$number}[0] dbname=postgres replication=database",
		'-c', $sql);
}

# Wait until $count sessions are sleeping and new connections are rejected.  Start more sessions as needed,
# because one may have been rejected while a short-lived connection held the last slot.
sub is_full
{
	my ($number, $who, $count) = @_;
	return wait_until(
		'no connection is left',
		sub {
			my ($rc, $out, $err) =
			  run_it('psql', '-XAtqw', '-d', "$who port=$port{$number}[0] dbname=postgres", '-c', 'SELECT 1');
			push @crowd, crowd($number, $who, 1) if $rc == 0;
			return
				 $rc != 0
			  && $err =~ /too many clients|slots are reserved/
			  && (run_in_walsender($number, q{SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'}))[1]
			  eq "$count\n";
		});
}

three('--set=max_connections=12', '--set=superuser_reserved_connections=1');
ask(leader(), "CREATE ROLE app LOGIN PASSWORD 'app'");

# ---- only the reserved connection is free ---------------------------------------------------

my $old = lose_leader();
my $new = leader($old);
@crowd = crowd($new, $app, 12);
is_full($new, $app, 11);
is((run_in_walsender($new, $_))[0], 0, "the limit is reached: $_")
  for 'ALTER DATABASE postgres CONNECTION LIMIT 10', 'ALTER ROLE quorum_replicator CONNECTION LIMIT 0';
start($old);
streams($old);
is(scalar(() = log_of($old) =~ /pg_rewind: Done/g), 1, 'it is rewound through a connection that is reserved');
unlike(log_of($old), qr/was not rewound/, '... at the first attempt');
is((run_in_walsender($new, q{SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'}))[1],
	"11\n", '... while the clients have all others');
my $as_member =
	"host=127.0.0.1 port=$port{$new}[0] dbname=postgres user=quorum_replicator passfile="
  . directory($new)
  . '/pgsql_tmp.quorum/pgpass';
my $own_type = 'SELECT backend_type FROM pg_stat_activity WHERE pid = pg_backend_pid()';
like_eventually(
	sub { (run_it('psql', '-XAtqw', '-d', "$as_member application_name=pg_quorum", '-c', $own_type))[1] },
	qr/^client backend$/,
	'a session that is exempt from the limits is an ordinary one afterwards');
like_eventually(
	sub { (run_it('psql', '-XAtqw', '-d', $as_member, '-c', $own_type))[2] },
	qr/too many connections for role/,
	'other sessions of the role are not exempt');
IPC::Run::kill_kill($_) for @crowd;    # first, or a late client could take a connection that becomes free
ask($new, "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE usename = 'app'");

# ---- no connection is free ------------------------------------------------------------------

$old = lose_leader();
$new = leader($old);
@crowd = crowd($new, $superuser, 14);
is_full($new, $superuser, 12);
my $offset = -s directory($old) . '/server.log';
start($old);
wait_until('an attempt', sub { return log_of($old, $offset) =~ /was not rewound: / });
like(
	log_of($old, $offset),
	qr/was not rewound: n$new: FATAL: +sorry, too many clients already\n.*DETAIL: +This does not count as a failed rewind attempt, because the leader was unreachable/,
	'who finds no connection says for whom it waits');
wait_until(
	'the reason',
	sub {
		return (ask($old, 'SELECT reason FROM quorum.status') // '') =~
		  /^n$new: FATAL: +sorry, too many clients already/;
	});
pass('... in quorum.status, too');
my $until = time() + 10;
usleep(100_000) while time() < $until && (() = log_of($old, $offset) =~ /was not rewound: /g) == 1;
cmp_ok(time(), '>=', $until, '... and does not restart in vain');
IPC::Run::kill_kill($_) for @crowd;
my ($rc, $out, $err) = run_in_walsender($new,
	"SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE query ~ '600' AND pid <> pg_backend_pid()");
is($rc, 0, 'the clients leave') or diag($err);
streams($old);
like(log_of($old, $offset), qr/pg_rewind: Done/, 'then it is rewound');
unlike(log_of($old, $offset), qr/quorum: cloning/, 'it never copied all data');

# ---- a login trigger whose commit would wait for the member that logs in (rule J16) ---------

SKIP:
{
	skip 'login triggers need PostgreSQL 17', 8 if ask($new, 'SHOW server_version_num') < 170_000;

	ask($new, <<'SQL');
CREATE TABLE logins (who text);
CREATE FUNCTION note_login() RETURNS event_trigger SECURITY DEFINER LANGUAGE plpgsql AS
	'BEGIN IF NOT pg_is_in_recovery() THEN INSERT INTO public.logins VALUES (session_user); END IF; END';
CREATE EVENT TRIGGER note_login ON login EXECUTE FUNCTION note_login();
ALTER EVENT TRIGGER note_login ENABLE ALWAYS
SQL
	my $logins_by = sub {
		my @count = (
			'psql', '-XAtqw', '-d', "$superuser port=$port{$new}[0] dbname=postgres application_name=pg_quorum",
			'-c', 'SELECT count(*) FROM logins');
		my $before = (run_it(@count))[1];
		my ($code, undef, $error) = run_it(@_);
		return $code == 0 ? (run_it(@count))[1] - $before : $error;
	};
	my $psql =
	  sub { return $logins_by->('psql', '-XAtqw', '-d', "$_[1] port=$port{ $_[0] }[0] dbname=postgres", '-c', '') };

	is($psql->($new, $superuser), 1, 'a superuser fires a login trigger');
	is($psql->($new, "$app application_name=pg_quorum"), 1, 'so does an ordinary role that poses as pg_quorum');
	is($psql->($old, "$app application_name=pg_quorum options=-cquorum.connect_to=leader"),
		1, '... also in a forwarded session');
	is($logins_by->('pg_quorum', 'history', '-D', directory($new)), 0, 'the command fires none');

	ask($new, <<'SQL');
CREATE ROLE streamer LOGIN REPLICATION PASSWORD 'secret';
CREATE EVENT TRIGGER note_ddl ON ddl_command_end EXECUTE FUNCTION note_login()
SQL
	my $streamer = "$app user=streamer password=secret application_name=pg_quorum";
	is($psql->($new, $streamer), 0, 'nor does a role with REPLICATION');
	is( $logins_by->(
			'psql', '-Xqw', '-d', "$streamer port=$port{$new}[0] dbname=postgres",
			'-c', 'CREATE TEMP TABLE t ()'),
		1,
		'... but its DDL fires an event trigger');

	local $ENV{PGAPPNAME} = 'pg_quorum';    # the sessions of this test must not wait either
	$old = lose_leader();
	$new = leader($old);
	kill_node(grep { $_ != $old && $_ != $new } 1 .. 3);
	$offset = -s directory($old) . '/server.log';
	start($old);
	streams($old);
	like(log_of($old, $offset), qr/pg_rewind: Done/, 'a member is rewound although commits wait for it');
	is(ask($new, "SELECT count(*) FROM logins WHERE who = 'quorum_replicator'"), 0, '... and fires no trigger');
}

done_testing();
