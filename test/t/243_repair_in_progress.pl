# A planned switchover waits for a rewind (rule T13), and a rewind or clone does not wait for a leader
# that has been replaced (rule W14).

use QuorumTest;
use QuorumDeputy;

my $deputy = QuorumDeputy->new('repair_in_progress', lease => 2000);
my $cluster = $deputy->cluster;
my ($member, $leader, $third, $from);

# Make a former leader stop in the middle of its rewind, while the third member follows.
sub begin_rewind
{
	$cluster->wait_for_followers;
	($member, $leader, $third) = $deputy->diverge;
	$cluster->start($third);
	$cluster->wait_for_followers($third);
	$deputy->hold('pg_rewind');
	($from) = $deputy->start($member);
	$cluster->wait_for_log($member, qr/deputy\[\d+\] LOG:  quorum: leader is/, $from);
	$cluster->wait_for_log($member, qr/pg_rewind: need to copy/, $from);
	return;
}

sub switch_over
{
	my ($node, $timeout, $prefix) = @_;
	return $cluster->ask(
		$node,
		($prefix // '') . "SELECT quorum.switchover('$third->{quorum_name}', '$timeout')",
		timeout => 90) // $cluster->{last_error};
}

sub has_rejoined { return $cluster->wait_for_log($member, qr/(?:rewound|cloned) and is following in term/, $from) }
sub its_log { return $cluster->log_since($member, $from) }

# ---- a switchover waits for the rewind ----

begin_rewind();
my $refusal = qr/cannot switch over while member "$member->{quorum_name}" is being rewound or cloned/;
my $checkpoint = 'SELECT checkpoint_lsn FROM pg_control_checkpoint()';

$leader->safe_psql('postgres', 'CHECKPOINT');
my $before = $cluster->ask($leader, $checkpoint);
like(switch_over($leader, '1 s'), $refusal, 'a switchover is refused during a rewind, and names the member');
is($cluster->ask($leader, $checkpoint), $before, '... before it has prepared anything');
like(switch_over($third, '1 s'), $refusal, 'a switchover that is requested on a standby reports the rewind too');

$leader->safe_psql('postgres', "SELECT quorum.restart(ARRAY['$leader->{quorum_name}'], '1 s')");
like_eventually(
	sub { $cluster->ask($leader, q{SELECT s::text FROM quorum.restart_steps s WHERE state IN ('failed', 'done')}) },
	qr/is being rewound or cloned/,
	'a rolling restart does not restart the leader during a rewind');

my $said = '';
my $command =
  IPC::Run::start([ 'pg_quorum', 'switchover', '-d', $leader->connstr('postgres'), "--to=$third->{quorum_name}" ],
	'<', \'', '>&', \$said, IPC::Run::timeout(120));
$command->pump while $command->pumpable && $said !~ /waiting for up to/;
like($said, qr/$refusal; waiting for up to 60 s/, 'the command waits for the rewind');
$deputy->go;
ok($command->finish, '... and switches over afterwards') or diag($said);
has_rejoined();
unlike(its_log(), qr/needs to be cloned/, '... so the member needs no clone');

# ---- the leader freezes during the rewind ----

begin_rewind();
$cluster->freeze($leader);
has_rejoined();
like(
	its_log(),
	qr/pg_rewind: error: its server does not answer, and another leader has been elected/,
	'pg_rewind is ended when another leader is elected');
like(
	its_log(),
	qr/needs to be cloned.*psql was terminated by signal.*cloning from $third->{quorum_name}/s,
	'... and so is a probe of the frozen leader, before its connect_timeout');
$cluster->thaw($leader);
$deputy->go;

# ---- the member dies during the rewind, and the leader changes during its clone_command ----

begin_rewind();
$cluster->kill_all($member);
$deputy->go;
is(switch_over($leader, '60 s'),
	$third->{quorum_name}, 'a member that died during its rewind does not block a switchover');
$cluster->wait_for_followers($leader);
($leader, $third) = ($third, $leader);

my $restoring = PostgreSQL::Test::Utils::tempdir() . '/restoring';
$member->append_conf('postgresql.auto.conf',
		"quorum.clone_command = 'pg_basebackup -N -c fast -h @{[ $leader->host ]} -p @{[ $leader->port ]} -D %p"
	  . " && touch $restoring && while test -e $restoring; do sleep 0.1; done'");
($from) = $deputy->start($member);
$cluster->wait_until('the backup is restored', sub { return -e $restoring });
like(switch_over($leader, '1 s'), qr/is being rewound or cloned/, 'a switchover is refused during a clone');
switch_over($leader, '60 s', 'SET quorum.switchover_check = off; ');
is($cluster->wait_for_leader, $third, '... unless quorum.switchover_check is off');
unlink $restoring;
has_rejoined();
unlike(its_log(), qr/falling back to pg_basebackup/, 'a restored backup is used although the leader has changed');

$cluster->wait_for_replay($member);
is($cluster->ask($member, q{SELECT string_agg(id::text, ' ') FROM t}),
	'1 1 1', 'the member has exactly the acknowledged rows');

done_testing();
