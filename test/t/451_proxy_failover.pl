# Test many forwarded sessions across switchovers and leader crashes.  No connection may be refused, no client may get
# another client's result, and each acknowledged row must exist exactly once.
#
# CHANGES=100 SESSIONS=200 runs 100 leader changes with 200 sessions.

use QuorumTest;
use QuorumStrict admit => ['host postgres app 127.0.0.1/32 trust'];
use List::Util qw(sum0);
use Time::HiRes qw(time);

my ($changes, $count) = ($ENV{CHANGES} // 2, $ENV{SESSIONS} // 12);
my $cluster = QuorumCluster->new('passed', nodes => 3, conf => 'max_connections = ' . (3 * $count + 40));
my $program = $cluster->build_client('pool.c', 'members.c');
my $leader = $cluster->leader;
$cluster->ask($leader, $_) // die $cluster->{last_error}
  for 'CREATE TABLE pooled (id int)', 'CREATE ROLE app LOGIN', 'GRANT ALL ON pooled TO app',
  q{ALTER ROLE app SET quorum.connect_to = 'leader'};
$cluster->wait_for_replay($_) for $cluster->followers;

# Each third of the clients tries a different member first.  The first third uses one host name that resolves to all
# members; libpq tries no further address of a name once a server has responded.
my @ports = map { $_->port } $cluster->nodes;
my @runs;
for my $way (1 .. 3)
{
	my $clients = int($count / 3) + ($way <= $count % 3);
	my $where = $way == 1 ? 'host=members' : 'host=127.0.0.1,127.0.0.1,127.0.0.1 port=' . join(',', @ports);
	my %run = (in => "$where dbname=postgres user=app connect_timeout=20\n", out => '', err => '');
	local @ENV{qw(PGAPPNAME MEMBERS)} = ("way$way", "@ports");
	$run{run} =
	  IPC::Run::start([ $program, $clients, 'trusts', 5 * $count ], '<', \$run{in}, '>', \$run{out}, '2>', \$run{err});
	push @runs, \%run;
	push @ports, shift @ports;
}

# Return true if every client has a session on $node, and has run a query in it.
sub served
{
	my ($node) = @_;
	$_->{run}->pump_nb for @runs;
	return (
		$cluster->ask($node,
			q{SELECT count(DISTINCT application_name) FROM pg_stat_activity WHERE application_name ~ '^way' AND query <> ''}
		) // 0) == $count;
}

my (@pauses, @killed, $larger);
$cluster->wait_until('all sessions', sub { served($leader) });
for my $change (1 .. $changes)
{
	my $old = $cluster->leader;
	$cluster->wait_for_followers;

	# One client in a thousand may hit a starting server, which a short run cannot measure.  In such a run, delay the
	# old leader's shutdown until all clients have reconnected.  An idle machine (TIMING=1) does not need this.
	my ($held) =
		 $change % 2
	  && !$ENV{TIMING}
	  && $changes * $count < 1000 ? $cluster->process($old, qr/logical replication launcher/) : ();
	kill 'STOP', $held if $held;
	my $at = time();
	if ($change % 2)
	{
		defined $cluster->ask($old, 'SELECT quorum.switchover()', timeout => 30)
		  or BAIL_OUT("change $change: $cluster->{last_error}");
	}
	else { push @killed, [ $old->port, 1000 * $at ]; $cluster->kill_all($old) }
	$leader = $cluster->wait_for_leader(not => $old);
	$cluster->wait_until("all sessions after change $change", sub { served($leader) });
	push @pauses, time() - $at;
	kill 'CONT', $held if $held;
	next if $change % 2;
	$larger = $old if $change == $changes;    # only after the last change: as leader it would raise the limit on all members
	$old->append_conf('postgresql.auto.conf', 'max_connections = ' . (4 * $count + 40)) if $larger;
	$cluster->start($old);
}
$_->{run}->finish for @runs;

my $said = join '', map { $_->{out} } @runs;
# Ignore logins that were in progress on a killed server: libpq tries no other address after a closed connection.  For
# the shared host name, its message shows port 5432.
$said =~
  s{^\d+ refused (\S+) .*port (\d+) failed: (?:server closed the connection|SSL SYSCALL error|SSL connection has been closed).*\n}{(grep { ($_->[0] == $2 || $2 == 5432) && abs($1 - $_->[1]) < 5000 } @killed) ? '' : $&}gme;
my %lines = map { my $what = $_; $what => [ $said =~ /^(\d+ $what .*)$/mg ] } qw(refused mixed failed did);
my $done = sum0(map { (split ' ')[2] } @{ $lines{did} });
my $rows = $cluster->ask($leader, 'SELECT count(*) FROM pooled', timeout => 60);
note(
	"figure: $changes changes, $count sessions, $done transactions, "
	  . @{ $lines{failed} }
	  . ' ended sessions, '
	  . @{ $lines{refused} }
	  . ' refused, '
	  . sprintf 'all served again after %.1f s, at most %.1f s',
	(sort { $a <=> $b } @pauses)[ $#pauses / 2 ],
	(sort { $a <=> $b } @pauses)[-1]);
is(join('', map { $_->{err} } @runs) =~ s/^(?:FATAL|HINT):.*\n//gmr, '', 'clients run to the end');
is(scalar @{ $lines{did} }, $count, '... all of them');
my %why = map { (/.*failed: (.{0,80})/ ? $1 : $_) => 1 } @{ $lines{refused} };
note("figure: $_") for sort keys %why;
# A starting server rejects clients for a few milliseconds, and libpq then tries no other address of the same host name
# (docs/proxy.md).
my $starts = qr/at "members" .*FATAL:  the database system is starting up/;
is(join("\n", grep { !/$starts/ } @{ $lines{refused} }), '', 'nobody is refused by a member that runs');
cmp_ok(
	scalar(grep { /$starts/ } @{ $lines{refused} }),
	'<=',
	$changes * $count / 1000,
	'... and one of a thousand at most by one that starts');
is(join("\n", @{ $lines{mixed} }), '', 'nobody gets the answer of somebody else');
ok($rows >= $done && $rows <= $done + @{ $lines{failed} }, 'each acknowledged row is there once')
  or diag("$rows rows, $done acknowledged");
my $lets_in = qr/^max_connections is @{[ 3 * $count + 40 ]} on the leader, and @{[ 4 * $count + 40 ]} on this member$/m;
SKIP:
{
	skip 'the last change was no kill', 1 if !$larger;
	$cluster->wait_until(
		'a check',
		sub {
			return ($cluster->ask($larger, q{SELECT what FROM quorum.check() WHERE topic = 'settings'}, timeout => 30)
				  // '') =~ $lets_in;
		});
	pass('a member that lets in more clients than the leader is named');
}
done_testing();
