# Clients that came back after a failover have taken every connection of the new leader.  The old
# one is rewound all the same: through a connection that is reserved for superusers and past the
# limits of database and role, or as soon as there is one.  It never copies all data for that.

use QuorumTest;
use QuorumByCommand;
use QuorumLostLeader;
use Time::HiRes qw(time usleep);

my $app = 'host=127.0.0.1 user=app password=app';
my $superuser = "host=$sockets";

# So many sessions that want to stay.
sub crowd
{
	my ($number, $who, $count) = @_;
	return map {
		IPC::Run::start([ 'psql', '-XAtqw', '-d', "$who port=$port{$number}[0] dbname=postgres",
				'-c', 'SELECT pg_sleep(600)' ], '<', \undef, '>', '/dev/null', '2>', '/dev/null')
	} 1 .. $count;
}

my @crowd;

# A replication connection does not count toward max_connections.
sub run_in_walsender
{
	my ($number, $sql) = @_;
	return run_it('psql', '-XAtqw', '-d', "host=$sockets port=$port{$number}[0] dbname=postgres replication=database", '-c', $sql);
}

# Wait until $count clients stay, and no other one gets in.  A client may have found the last
# connection taken by one that did not stay: then another one takes it.
sub is_full
{
	my ($number, $who, $count) = @_;
	return wait_until('no connection is left', sub {
		my ($rc, $out, $err) = run_it('psql', '-XAtqw', '-d', "$who port=$port{$number}[0] dbname=postgres", '-c', 'SELECT 1');
		push @crowd, crowd($number, $who, 1) if $rc == 0;
		return $rc != 0 && $err =~ /too many clients|slots are reserved/ &&
		  (run_in_walsender($number, q{SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'}))[1] eq "$count\n";
	});
}

three('--set=max_connections=12', '--set=superuser_reserved_connections=1');
ask(leader(), "CREATE ROLE app LOGIN PASSWORD 'app'");

# ---- all but the reserved ones --------------------------------------------------------------------

my $old = lose_leader();
my $new = leader($old);
@crowd = crowd($new, $app, 12);
is_full($new, $app, 11);
is((run_in_walsender($new, $_))[0], 0, "the limit is reached: $_") for 'ALTER DATABASE postgres CONNECTION LIMIT 10', 'ALTER ROLE quorum_replicator CONNECTION LIMIT 0';
start($old);
streams($old);
is(scalar(() = log_of($old) =~ /pg_rewind: Done/g), 1, 'it is rewound through a connection that is reserved');
unlike(log_of($old), qr/was not rewound/, '... at the first attempt');
is((run_in_walsender($new, q{SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'}))[1], "11\n", '... while the clients have all others');
my $as_member = "host=127.0.0.1 port=$port{$new}[0] dbname=postgres user=quorum_replicator passfile=" . directory($new) . '/pgsql_tmp.quorum/pgpass';
my $own_type = 'SELECT backend_type FROM pg_stat_activity WHERE pid = pg_backend_pid()';
like_eventually(sub { (run_it('psql', '-XAtqw', '-d', "$as_member application_name=pg_quorum", '-c', $own_type))[1] },
	qr/^client backend$/, 'a session that is exempt from the limits is an ordinary one afterwards');
like_eventually(sub { (run_it('psql', '-XAtqw', '-d', $as_member, '-c', $own_type))[2] },
	qr/too many connections for role/, 'other sessions of the role are not exempt');
IPC::Run::kill_kill($_) for @crowd;    # first, or a late client could take a connection that becomes free
ask($new, "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE usename = 'app'");

# ---- every one ------------------------------------------------------------------------------------

$old = lose_leader();
$new = leader($old);
@crowd = crowd($new, $superuser, 14);
is_full($new, $superuser, 12);
my $offset = -s directory($old) . '/server.log';
start($old);
wait_until('an attempt', sub { return log_of($old, $offset) =~ /was not rewound: / });
like(log_of($old, $offset), qr/was not rewound: n$new: FATAL: +sorry, too many clients already\n.*DETAIL: +This does not count as a failed rewind attempt, because the leader was unreachable/, 'who finds no connection says for whom it waits');
wait_until('the reason', sub { return (ask($old, 'SELECT reason FROM quorum.status') // '') =~ /^n$new: FATAL: +sorry, too many clients already/ });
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

done_testing();
