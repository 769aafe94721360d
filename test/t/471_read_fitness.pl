# Test which standbys receive read-only sessions.  The proxy, the HTTP health check and the status must agree, whichever
# member the client connects to.

use QuorumTest;
use List::Util qw(any);
use QuorumHttp;
use QuorumQuery;
use QuorumRecipes;
use QuorumStrict admit => ['host postgres all 127.0.0.1/32 trust'];
use Time::HiRes qw(time);

my $cluster = QuorumCluster->new('readers', nodes => 3, conf => 'max_connections = 30');
my $leader = $cluster->leader;
my @standbys = $cluster->followers;
my @roles = map { "reader$_" } 1 .. 12;

http_open($cluster, $_) for @standbys;
$leader->safe_psql('postgres', join '',
	map { "CREATE ROLE $_ LOGIN; ALTER ROLE $_ SET quorum.connect_to = 'standby';" } @roles);
$leader->safe_psql('postgres', q{CREATE ROLE app LOGIN; ALTER ROLE app SET quorum.connect_to = 'leader'});
$cluster->wait_for_replay($_) for @standbys;

# Connect to $node as $role, and return the name of the member on which the session runs, or the error.
sub place
{
	my ($node, $role) = @_;
	local $ENV{PGUSER} = $role;
	my ($name, $error) = QuorumQuery::ask($node->host, $node->port, 'postgres', 'SHOW quorum.node_name', 60);
	return $name // $error;
}

sub configure
{
	my ($node, $sql) = @_;
	$node->safe_psql('postgres', $_) for $sql, 'SELECT pg_reload_conf()';
	return;
}

# ---- the first forwarded session goes from one standby to another ----

configure($standbys[0], 'SELECT pg_wal_replay_pause()');
$cluster->wait_until('only one standby is fit',
	sub { http_status($standbys[0], '/replica') == 503 && http_status($standbys[1], '/replica') == 200 });
is(place($standbys[0], $roles[0]), $standbys[1]{quorum_name}, 'a standby has the leader create the proxy role');
configure($standbys[0], 'SELECT pg_wal_replay_resume()');

# ---- a client always gets the same standby -------------------------------------------------------

# Wait for both standbys, because each reports separately to the leader that it can serve reads.
for my $name (map { $_->{quorum_name} } @standbys)
{
	$cluster->wait_until(
		"the proxy reaches $name",
		sub {
			any { place($leader, $_) eq $name } @roles;
		});
}
my %place = map { $_ => place($leader, $_) } @roles;
is_deeply({ map { $_ => place($leader, $_) } @roles }, \%place, 'the sessions of one client reach the same standby');
my %role_on = reverse %place;
is_deeply(
	[ sort keys %role_on ],
	[ sort map { $_->{quorum_name} } @standbys ],
	'different clients spread over the standbys');

# ---- a standby that cannot serve reads -----------------------------------------------------------

my ($unfit, $other) = @standbys;
my $role = $role_on{ $unfit->{quorum_name} };

for (
	[
		'excluded',
		'ALTER SYSTEM SET quorum.serve_reads = off',
		'ALTER SYSTEM RESET quorum.serve_reads',
		'quorum.serve_reads is off'
	],
	[ 'paused', 'SELECT pg_wal_replay_pause()', 'SELECT pg_wal_replay_resume()', 'its replay is paused' ])
{
	my ($name, $begin, $end, $reason) = @$_;

	configure($unfit, $begin);
	$cluster->wait_until("$name: /replica fails", sub { http_status($unfit, '/replica') == 503 });
	is( $cluster->ask($unfit, 'SELECT reason FROM quorum.status'),
		"not used for reads: $reason",
		"$name: the status gives the reason");
	is(place($_, $role), $other->{quorum_name}, "... and a client of $_->{quorum_name} gets the other standby")
	  for $unfit, $leader;
	$cluster->wait_until(
		"$name: the leader does not try it",
		sub {
			my $size = $cluster->log_size($unfit);
			return place($leader, $role)
			  && $cluster->log_since($unfit, $size) !~ /not available for read-only sessions/;
		});
	configure($unfit, $end);
	$cluster->wait_until("$name: readers return",
		sub { http_status($unfit, '/replica') == 200 && place($leader, $role) eq $unfit->{quorum_name} });
}

# ---- a standby that must not forward ----

$leader->safe_psql('postgres', 'CREATE ROLE exempt LOGIN');
$cluster->wait_for_replay($unfit);
configure($unfit, 'SELECT pg_wal_replay_pause()');
$leader->safe_psql('postgres',
	q{ALTER ROLE exempt SET quorum.connect_to = 'leader'; ALTER ROLE exempt SET quorum.allow_proxy = on});
$cluster->wait_until('the standby asks the leader', sub { place($unfit, 'exempt') eq $leader->{quorum_name} });
configure($unfit, 'ALTER SYSTEM SET quorum.allow_proxy = off');
$cluster->wait_until('the reload', sub { $cluster->ask($unfit, 'SHOW quorum.allow_proxy') eq 'off' });
is(place($unfit, 'exempt'),
	$unfit->{quorum_name}, 'with quorum.allow_proxy = off, a lagging standby does not ask the leader');
configure($unfit, 'SELECT pg_wal_replay_resume()');
$cluster->wait_for_replay($unfit);
is(place($unfit, 'exempt'), $leader->{quorum_name}, 'an exception for a role applies once it is replayed');
configure($unfit, 'ALTER SYSTEM RESET quorum.allow_proxy');
$cluster->wait_until('the standby is fit again', sub { http_status($unfit, '/replica') == 200 });

# ---- the connection string for readers ----

for my $format (qw(uri conninfo libpq))
{
	my $string = QuorumRecipes::uri($leader, "--format=$format", '--read-only', '--user=app', '--database=postgres');
	is(($leader->psql('postgres', 'SELECT pg_is_in_recovery()', connstr => $string))[1],
		't', "uri --read-only overrides connect_to = leader: $format");
}
like(
	QuorumRecipes::uri($leader, "--format=$_", '--read-only'),
	qr/options\W+-cquorum\.connect_to(=|%3D)standby/,
	"... and $_") for qw(jdbc sqlalchemy node postgresjs asyncpg);

# ---- a read replica ----

my ($replica, $voter) = ($unfit, $other);
$cluster->on_leader(q{CREATE ROLE report LOGIN; CREATE TABLE orders (id int); GRANT ALL ON orders TO report});
$cluster->on_leader("SELECT quorum.set_member_kind('$replica->{quorum_name}', 'learner')");
$cluster->wait_for_replay($_) for @standbys;

sub place_with_option
{
	my ($node, $route) = @_;
	my ($code, $name, $error) = $node->psql(
		'postgres',
		'SHOW quorum.node_name',
		connstr => $node->connstr('postgres') . " user=report options=-cquorum.connect_to=$route");
	return $code ? $error : $name;
}

like_eventually(
	sub { place_with_option($replica, 'leader') },
	qr/cannot forward the session to the leader/,
	'a connection option alone does not lead from a read replica to the leader');
is(place_with_option($voter, 'leader'), $leader->{quorum_name}, '... but from a voter');
is(place($replica, 'app'), $leader->{quorum_name}, '... and a setting of the role does');
configure($_, 'ALTER SYSTEM SET quorum.serve_reads = off') for @standbys;
like_eventually(
	sub { place_with_option($replica, 'standby') },
	qr/no standby is available/,
	'... nor does the lack of a standby');
$cluster->on_leader('ALTER ROLE report SET quorum.allow_proxy = on');
$cluster->wait_for_replay($replica);
is(place_with_option($replica, $_), $leader->{quorum_name}, "an administrator can allow it: $_") for qw(leader standby);
$cluster->on_leader('ALTER ROLE report RESET quorum.allow_proxy');
$cluster->wait_for_replay($_) for @standbys;

configure($voter, 'ALTER SYSTEM RESET quorum.serve_reads');
is_eventually(sub { place_with_option($replica, 'standby') }, $voter->{quorum_name},
	'a reader may get another standby');
my ($script, $output) = ("SHOW quorum.node_name;\n", '');
my $reader = IPC::Run::start(
	[ 'psql', '-XAtq', $replica->connstr('postgres') . ' user=report options=-cquorum.connect_to=standby' ],
	'<', \$script, '>&', \$output, IPC::Run::timeout(180));
$reader->pump until $output =~ /\n/;
$cluster->on_leader("SELECT quorum.set_member_kind('$replica->{quorum_name}', 'voter')");
$cluster->let_lead($voter);
$script = "INSERT INTO orders VALUES (1);\nSELECT pg_is_in_recovery(), count(*) FROM orders;\n";
$reader->finish;
like($output, qr/cannot write in a session that a read replica.*^f\|0$/ms, '... and only reads after its promotion');
$cluster->let_lead($leader);

# ---- no standby can serve reads ------------------------------------------------------------------

configure($_, 'ALTER SYSTEM SET quorum.serve_reads = off') for @standbys;
$cluster->wait_until(
	'both are excluded',
	sub {
		!grep { http_status($_, '/replica') != 503 } @standbys;
	});
is(place($_, $role), $leader->{quorum_name}, "without a fit standby, a client of $_->{quorum_name} gets the leader")
  for $unfit, $leader;
configure($unfit, 'ALTER SYSTEM RESET quorum.serve_reads');
$cluster->wait_until('one is back', sub { http_status($unfit, '/replica') == 200 });

$cluster->kill_all($other, $leader);
$cluster->wait_until('no leader', sub { http_status($unfit, '/replica') == 503 });
like(place($unfit, $role), qr/leader.*cannot be reached/, 'a standby without a leader rejects readers');

done_testing();
