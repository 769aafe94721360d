# "pg_quorum restart" waits for its own rolling restart, even if the leader has changed and a standby still shows the previous one.

use QuorumTest;

my $cluster = QuorumCluster->new('progress', nodes => 3, lease => 3000);
my (undef, $lagging, $successor) = $cluster->nodes;
my @restart = ('pg_quorum', 'restart', 'n2', '-d', $successor->connstr('postgres'));
my $start_time = 'SELECT pg_postmaster_start_time()';

$cluster->wait_for_health;
command_like([ @restart, '--yes' ], qr/^ n2 +done/m, 'a first rolling restart ends');
my $started = $lagging->safe_psql('postgres', $start_time);

my ($answer, $output) = ('', '');
my $command = IPC::Run::start(\@restart, '<pty<', \$answer, '>pty>', \$output, IPC::Run::timeout(180));
$command->pump until $output =~ /Restart them\?/;
$cluster->let_lead($successor);
$cluster->wait_for_replay($lagging);

# While its replay is paused, the standby neither sees the new rolling restart nor restarts.
$lagging->safe_psql('postgres', 'SELECT pg_wal_replay_pause()');
$cluster->wait_until('paused replay',
	sub { ($cluster->ask($lagging, 'SELECT pg_get_wal_replay_pause_state()') // '') eq 'paused' });
$answer = "y\n";
$command->pump until $output =~ /^ n2 +(?:restarting|done)/m;
like($output, qr/^ n2 +restarting/m, 'the command shows the restart that it has started');

$cluster->ask($lagging, 'SELECT pg_wal_replay_resume()');
ok($command->finish, '... and succeeds') or diag($output);
isnt($lagging->safe_psql('postgres', $start_time), $started, '... after the member has restarted');

$cluster->wait_for_health;
$lagging->stop('fast');
command_ok(
	[ 'pg_quorum', 'restart', '--pending', '-d', $successor->connstr('postgres') ],
	'the command does not wait for a member that was already down');

done_testing();
