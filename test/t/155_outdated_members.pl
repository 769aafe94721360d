# Test members and witnesses of the newest release that this version rejects, as built by "make all-releases".

use QuorumTest;
use QuorumStrict admit => ['host all all 127.0.0.1/32 trust'];
use QuorumUpgrade;

my ($outdated) = @{ (old_releases())[-1] };
my ($released, $version) = last_release();
my ($this_version) = version_of("$dir{sharedir}/extension");
my $root = installation('outdated', "$released/pg_quorum.so");
my $too_old = qr/runs a release of pg_quorum that is too old/;
my $rejected = qr/WARNING: .*rejected member "\w+" \(\d\), which $too_old/;

local $ENV{PATH} = "$root$dir{bindir}:$ENV{PATH}";

# Return the releases that the members with data run, the leader's first.
sub releases
{
	my ($cluster) = @_;

	return join ' ', map { $cluster->on($_, q{SELECT split_part(quorum.library_version(), ' ', 1)}) } $cluster->leader,
	  $cluster->followers;
}

# Install a release, and restart one server or witness with it.
sub restart_with
{
	my ($node, $release) = @_;

	$node->stop;
	install_package($root, $release);
	$node->start;
	return;
}

# ---- a cluster of an outdated release ----

install_package($root, $outdated);
my $cluster = QuorumCluster->new('outdated', nodes => 2, witness => 1);
my ($leader, $standby, $witness) = ($cluster->leader, $cluster->followers, $cluster->witness);
$leader->safe_psql('postgres', 'CREATE TABLE t (id int)');
$cluster->wait_for_followers;
like(command_output($leader, 'status'), qr/^1: .*n1 $too_old.*n2 $too_old/s, 'status reports outdated members');
like(command_output($leader, @$_), qr/^1: .*error: n\d $too_old/s, "$_->[0] refuses to act")
  for [qw(restart --all --yes)], [qw(settings work_mem=5MB --yes)], ['switchover'];

# ---- the witness is forgotten in the upgrade to the last release ----

restart_with($_, $released) for $standby, $leader;
$leader = works($cluster, 'the last release');
($standby) = $cluster->followers;
$cluster->wait_for_health;
install_package($root);
like(
	command_output($leader, qw(restart --all --yes)),
	qr/^1: .*error: w $too_old/s,
	'a rolling restart stops at an outdated witness');
is(releases($cluster), "$version $this_version", '... after the first standby');
like($cluster->log_since($standby, 0), $rejected, '... which logs the cause');
like(command_output($leader, 'status'), qr/^1: .*w $too_old/s, 'status reports it, although the leader accepts it');
like(command_output($leader, 'check'), qr/FAIL +w $too_old/, '... and so does check');
like(command_output($leader, qw(restart --all --yes)), qr/^1: .*error: w $too_old/, 'another attempt does not begin');

restart_with($witness);
like_eventually(sub { command_output($leader, 'status') }, qr/^0: /, 'the upgraded witness is accepted');
like(command_output($leader, qw(restart --all --yes --keep-extension)), qr/^0: /, '... and the restart succeeds');
is(releases($cluster), "$this_version $this_version", '... on all members');

# ---- an outdated standby ----

$leader = works($cluster, 'this version');
($standby) = $cluster->followers;
my $offset = $cluster->log_size($leader);
$witness->stop;
restart_with($standby, $outdated);
install_package($root);
$witness->start;
like_eventually(sub { $cluster->log_since($leader, $offset) }, $rejected, 'the leader rejects an outdated standby');
like_eventually(sub { $witness->log_since }, $rejected, '... and so does the witness');
$leader = $cluster->wait_for_leader;
like_eventually(
	sub { command_output($leader, 'status') },
	qr/^1: .*! $standby->{quorum_name} $too_old/s,
	'status reports it');
like($cluster->on($leader, q{SELECT what FROM quorum.check() WHERE severity = 'error'}),
	$too_old, '... and so does check()');
is_eventually(sub { $cluster->on($leader, 'SELECT count(*) FROM pg_stat_replication') }, 0, 'it does not stream');
$leader->safe_psql('postgres', 'CREATE TABLE later ()');
is($cluster->on($standby, q{SELECT to_regclass('later') IS NULL}), 't', '... and receives no commit');

restart_with($standby);
$cluster->wait_for_followers;
$cluster->wait_for_health;
is_eventually(sub { $cluster->ask($standby, 'SELECT count(*) FROM later') }, 0, 'it rejoins after its upgrade');

done_testing();
