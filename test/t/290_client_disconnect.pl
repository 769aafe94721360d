# Test that a switchover ends the old leader's sessions with SQLSTATE 57P01 (admin_shutdown), on which drivers
# and pools reconnect, and never with 25006 (read_only_sql_transaction).  Sessions on standbys must survive,
# including those on the new leader.
#
# Busy sessions run statements throughout the switchover, and idle sessions are checked afterwards.

use QuorumTest;
use QuorumProcesses;
use QuorumRecipes;
use QuorumSlowClock;
use QuorumStrict admit => ['host postgres app 127.0.0.1/32 trust'];

my $clock = QuorumSlowClock->new;
my $cluster = do
{
	local $ENV{LD_PRELOAD} = $clock->library;
	QuorumCluster->new('farewell', nodes => 3, conf => 'max_connections = 40');
};
my $old = $cluster->leader;
my ($next, $third) = $cluster->followers;
$cluster->ask($old, 'CREATE ROLE app LOGIN');
$cluster->ask($old, 'CREATE TABLE t (id int)');
$cluster->wait_for_replay($_) for $next, $third;

# Start a psql that runs the same statement repeatedly.
sub busy
{
	my ($node, $sql) = @_;
	my %busy = (out => '', err => '');
	my $file = PostgreSQL::Test::Utils::tempdir() . '/statements';

	append_to_file($file, "$sql\n" x 1_000_000);
	$busy{run} = IPC::Run::start(
		[ $node->installed_command('psql'), '-XAtq', '-v', 'VERBOSITY=sqlstate', '-d', $node->connstr('postgres') ],
		'<', $file, '>', \$busy{out}, '2>', \$busy{err});
	return \%busy;
}

sub begun
{
	$_->{run}->pump_nb for @_;
	return !grep { !length $_->{out} } @_;
}

# Keep opening sessions on the current primary until the file $stop exists.  Use an ordinary role, because
# superusers do not wait for a promotion (J1).
sub connects
{
	my ($node, $stop) = @_;
	my %connects = (out => '', err => '');

	$connects{run} = IPC::Run::start(
		[
			'sh', '-c',
			'while test ! -e "$0"; do psql -XAtqd "$1" -c "SELECT 1 FROM pg_class LIMIT 1"; done', $stop,
			QuorumRecipes::uri($node, '--format=libpq') . ' user=app'
		],
		'<',
		\undef,
		'>',
		\$connects{out},
		'2>',
		\$connects{err});
	return \%connects;
}

# Keep connecting to $node over TCP until it is a standby.  The last session prints how soon after the restart
# it began, reads a table and tries to write.  The output of all attempts is collected.
sub comes_back
{
	my ($node) = @_;
	my $tries =
	  q{until psql -XAtqd "$0" -v VERBOSITY=sqlstate -c "SELECT CASE WHEN backend_start - pg_postmaster_start_time() > '1 s' THEN 'late'
		WHEN clock_timestamp() - pg_postmaster_start_time() > '0.9 s' THEN 'between' ELSE 'early' END
		|| ' with ' || (SELECT count(*) FROM t) || ' rows' FROM pg_stat_get_activity(pg_backend_pid()) WHERE pg_is_in_recovery()" -c 'INSERT INTO t VALUES (5)' 2>&1 | tee /dev/stderr | grep -q rows; do :; done};
	my %comes = (err => '');

	$comes{run} =
	  IPC::Run::start([ 'timeout', 60, 'sh', '-c', $tries, 'host=127.0.0.1 dbname=postgres port=' . $node->port ],
		'<', \undef, '2>', \$comes{err});
	return \%comes;
}

# Wait for a busy client to exit, and return the SQLSTATEs that it received.
sub errors
{
	my ($busy) = @_;
	$busy->{run}->finish;
	return join ' ', $busy->{err} =~ /\b(?:ERROR|FATAL):\s+(\w{5})\b/g;
}

my $writer = busy($old, 'INSERT INTO t VALUES (1) RETURNING 1;');
my $reader = busy($old, 'SELECT 1 FROM pg_class LIMIT 1;');
my %idle = map { $_ => $cluster->session($old) } qw(plain written temporary);
my $written_pid = $idle{written}->ask('SELECT pg_backend_pid()');
$idle{written}->ask('BEGIN; INSERT INTO t VALUES (2)');
$idle{temporary}->ask('CREATE TEMPORARY TABLE mine (id int)');
my %follower = map { $_->{quorum_name} => busy($_, 'SELECT 1 FROM pg_class LIMIT 1;') } $next, $third;
my $stop = PostgreSQL::Test::Utils::tempdir() . '/stop';
my $connects = connects($old, $stop);
my $comes = comes_back($old);
my $stays = $cluster->session($next);
my $backend = $stays->ask('SELECT pg_backend_pid()');
$cluster->wait_until('everybody is busy', sub { begun($writer, $reader, $connects, values %follower) });

# Slow down the clock after the handover, because the restart waits only briefly for the open transaction to
# end.
my $operator = $cluster->session($old);
my $from = $cluster->log_size($old);
$operator->send("SELECT quorum.switchover('$next->{quorum_name}')");
$cluster->wait_for_log($old, qr/stopped accepting writes/, $from);
$clock->slow;
ok($operator->finished(30) && $operator->error eq '', 'a switchover') or diag($operator->error);
$cluster->wait_until('the end of the open transaction', sub { !QuorumProcesses::runs($written_pid) });
$clock->normal;
$cluster->wait_for_leader(not => $old);
append_to_file($stop, '');
$connects->{run}->finish;
unlike($connects->{err}, qr/^psql: error/m, 'who connects during it gets in at the first try')
  or diag($connects->{err});

$comes->{run}->finish;
my ($when, $rows, $refused) = $comes->{err} =~ /(early|between|late) with (\d+) rows\n\w+:\s+(\w{5})$/m
  or diag($comes->{err});
cmp_ok($rows, '>', 0, 'a former leader serves readers as soon as it follows');

# A write gets 57P01 if the session logged in during the first second after the restart, and 25006 otherwise.
# Accept both near that boundary.
my %expected = (early => qr/^57P01$/, between => qr/^(?:57P01|25006)$/, late => qr/^25006$/);
like($refused, $expected{$when}, '... and a client that a load balancer sends there to write connects again');

# If the writer was in the middle of a commit, its connection is closed without an error, since the outcome is
# unknown.
my $writer_saw = errors($writer);
my $cut = $cluster->log_since($old) =~ /closed the client connection, outcome of transaction \d+ unknown/;
is($writer_saw, $cut ? '' : '57P01', 'a busy writer ends once, with 57P01');
is(errors($reader), '57P01', 'a busy reader, too');
for my $name (sort keys %idle)
{
	is($idle{$name}->ask('SELECT count(*) FROM t'), undef, "an idle session ($name) has ended");
	like($idle{$name}->error, qr/FATAL:  57P01/, '... with 57P01');
}
is($stays->ask('SELECT pg_backend_pid()'), $backend, 'who read on the next leader stays');
ok(defined $stays->ask('INSERT INTO t VALUES (3)'), '... and may write there');

for my $name (sort keys %follower)
{
	$follower{$name}{run}->pump_nb;
	is($follower{$name}{err}, '', "a busy reader on $name has seen nothing");
	$follower{$name}{run}->kill_kill;
}
my $there = $cluster->session($third);
is($there->ask('INSERT INTO t VALUES (4)'), undef, 'a follower takes no writes');
like(
	$there->error,
	qr/ERROR:  25006: cannot execute INSERT in a read-only transaction/,
	"... and says so in PostgreSQL's words");
is($there->ask('SELECT 1 FROM t LIMIT 1'), 1, '... and the session goes on');

done_testing();
