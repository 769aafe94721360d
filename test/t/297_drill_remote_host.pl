# Test "pg_quorum drill" when it cannot restart the server that it has killed, as on a remote host.  It must
# tell the operator what to do, and continue once the server is running.

use QuorumTest;
use QuorumMajorUpgrade;
use QuorumProcesses;

my $cluster = QuorumCluster->new('elsewhere', nodes => 2, witness => 1, conf => 'quorum.allow_drills = on');
my $leader = $cluster->wait_for_leader;
my $directory = PostgreSQL::Test::Utils::tempdir();

$cluster->wait_for_health;

# Make postmaster.pid unreadable, so that the command treats the server as remote.
my @processes = $cluster->processes($leader);
my $lock_file = $leader->data_dir . '/postmaster.pid';
chmod 0, $lock_file;

my $run =
  IPC::Run::start([ 'pg_quorum', 'drill', '-h', $leader->host, '-p', $leader->port, '--fault=kill', '--max-gap=1ms' ],
	'>', "$directory/out", '2>', "$directory/err", IPC::Run::timeout(120));
$cluster->wait_until(
	'it says who has to start the server',
	sub {
		slurp_file("$directory/err") =~
		  /"$leader->{quorum_name}" is down; start the server 127\.0\.0\.1:@{[ $leader->port ]} again/;
	});
$cluster->wait_until(
	'the end of its processes',
	sub {
		!grep { QuorumProcesses::runs($_) } @processes;
	});
is_eventually(sub { join ' ', QuorumProcesses::inside($leader->data_dir) }, '',
	'a server that is elsewhere stays down');
unlink $lock_file;
$cluster->start_without_waiting($leader);
$run->finish;
my $out = slurp_file("$directory/out");
like(
	$out,
	qr/none was lost; $leader->{quorum_name} was healthy again after/,
	'the drill goes on when somebody has started it');
is($run->full_result(0) >> 8, 1, 'a longer gap than allowed has an exit code of its own');
like($out, qr/^NOT PASSED: Writes stopped for at most .* \(the limit is 1 ms\)/m, '... and is said');

# Simulate a server that runs under systemd, and whose unit only root may start.
my $unit = PostgreSQL::Test::Utils::tempdir();
my $group = QuorumMajorUpgrade::group_of_processes("$unit/group");
{
	$cluster->wait_for_followers;
	$leader = $cluster->leader;
	PostgreSQL::Test::Utils::append_to_file("$unit/group", "0::/system.slice/shop.service\n");
	QuorumMajorUpgrade::make_program("$unit/systemctl",
			'case "$*" in *MainPID*) echo '
		  . $cluster->postmaster_pid($leader)
		  . ' ;; *Restart*) echo no ;; *) exit 1 ;; esac');
	local @ENV{qw(PATH LD_PRELOAD)} = ("$unit:$ENV{PATH}", $group);
	$run = IPC::Run::start([ 'pg_quorum', 'drill', '-h', $leader->host, '-p', $leader->port, '--fault=kill' ],
		'>', "$directory/out", '2>', "$directory/err", IPC::Run::timeout(120));
	delete $ENV{LD_PRELOAD};
	$cluster->wait_until(
		'it says what root has to type',
		sub {
			slurp_file("$directory/err") =~
			  /"$leader->{quorum_name}" is down; to start it, run as root on its host: systemctl start shop\.service$/m;
		});
	pass('a server of systemd that only root may start is named');
	$cluster->start_without_waiting($leader);
	$run->finish;
	like(
		slurp_file("$directory/out"),
		qr/none was lost; $leader->{quorum_name} was healthy again after/,
		'the drill goes on when it runs') or diag(slurp_file("$directory/err"));
}

done_testing();
