# Test the features of PostgreSQL 19 across leader changes: subscriptions that retain dead tuples, the replication of
# sequences, logical decoding without a restart, WAIT FOR, and certificates that pg_hosts.conf selects.

use QuorumTest;
use PostgreSQL::Test::Cluster;

plan skip_all => 'needs PostgreSQL 19' if !check_pg_config('#define PG_MAJORVERSION_NUM (?:19|[2-9]\d)');

my $cluster = QuorumCluster->new('nineteen', conf => <<'END');
wal_level = replica
hot_standby_feedback = on
track_commit_timestamp = on
wal_receiver_status_interval = 1
wal_retrieve_retry_interval = 200ms
max_worker_processes = 16
END
my ($n1, $n2, $n3) = $cluster->nodes;
my $outside = PostgreSQL::Test::Cluster->new('outside');
$outside->init(allows_streaming => 'logical');
$outside->append_conf('postgresql.conf', 'wal_retrieve_retry_interval = 200ms');
$outside->start;

sub answers
{
	my ($node, $sql, $expected, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return is_eventually(sub { $cluster->ask($node, $sql) }, $expected, $name);
}

# ---- subscriptions in both directions -----------------------------------------------------------

$_->safe_psql('postgres', <<'END') for $n1, $outside;
CREATE DATABASE shop;
\c shop
CREATE TABLE inbound (id int PRIMARY KEY);
CREATE TABLE outbound (id int PRIMARY KEY);
CREATE SEQUENCE numbers;
END

sub in_shop
{
	my ($node, $sql) = @_;
	return ($node->psql('shop', '', extra_params => [ '-c', $sql ]))[1];
}

sub shop_has
{
	my ($node, $sql, $expected, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return is_eventually(sub { in_shop($node, $sql) }, $expected, $name);
}

my $members = sprintf 'host=%s port=%s dbname=shop target_session_attrs=read-write',
  join(',', map { $_->host } $cluster->nodes), join(',', map { $_->port } $cluster->nodes);
my $started = $cluster->everywhere('SELECT pg_postmaster_start_time()');
is($cluster->everywhere('SHOW effective_wal_level'), 'replica replica replica', 'logical decoding is off at first');
$outside->safe_psql('shop', q{CREATE PUBLICATION p FOR TABLE inbound; SELECT setval('numbers', 100)});
$outside->safe_psql('shop', 'CREATE PUBLICATION sequences FOR ALL SEQUENCES');
$n1->safe_psql('shop', 'CREATE PUBLICATION p FOR TABLE outbound; CREATE PUBLICATION sequences FOR ALL SEQUENCES');
$n1->safe_psql('shop',
		"CREATE SUBSCRIPTION inbound CONNECTION '@{[ $outside->connstr ]} dbname=shop' PUBLICATION p, sequences"
	  . ' WITH (retain_dead_tuples)');
shop_has($n1, 'SELECT last_value FROM numbers', 100, 'the leader receives a sequence');
$outside->safe_psql('shop', "CREATE SUBSCRIPTION outbound CONNECTION '$members' PUBLICATION p, sequences");
shop_has($_, q{SELECT string_agg(srsubstate::text, '') FROM pg_subscription_rel}, 'rr', 'the initial copy ends')
  for $n1, $outside;
answers($_, q{SELECT wal_status FROM pg_replication_slots WHERE slot_name = 'outbound'},
	'reserved', "$_->{quorum_name} has the first logical slot")
  for $n2, $n3;
is($cluster->everywhere('SHOW effective_wal_level'), 'logical logical logical', '... which enables logical decoding');
is($cluster->everywhere('SELECT pg_postmaster_start_time()'), $started, '... without a restart');

# ---- the slot for conflict detection ------------------------------------------------------------

my $retains = q{SELECT count(xmin) FROM pg_replication_slots WHERE slot_name = 'pg_conflict_detection'};
answers($n1, $retains, 1, 'the leader retains dead tuples');
$n1->safe_psql('postgres', 'CHECKPOINT');
$cluster->let_lead($n2);
answers($n2, $retains, 1, '... and so does the next leader');
$n2->safe_psql('postgres', 'CREATE TABLE dead AS SELECT generate_series(1, 1000); DELETE FROM dead');
$outside->safe_psql('shop', 'INSERT INTO inbound VALUES (1)');
answers($n2, 'SELECT count(xmin) FROM pg_replication_slots WHERE slot_name ~ $$^quorum$$',
	2, 'both standbys send feedback');
is_eventually(sub { $n2->safe_psql('postgres', q{VACUUM dead; SELECT pg_relation_size('dead')}) },
	0, 'the slot of the former leader does not hold back VACUUM');

# ---- a failover ---------------------------------------------------------------------------------

$outside->safe_psql('shop', q{SELECT setval('numbers', 200)});
$n2->safe_psql('shop', 'ALTER SUBSCRIPTION inbound REFRESH SEQUENCES');
shop_has($n2, q{SELECT last_value, (SELECT bool_and(srsubstate = 'r') FROM pg_subscription_rel) FROM numbers},
	'200|t', 'the next leader refreshes the sequence');
my $lsn = $n2->safe_psql('shop', 'INSERT INTO outbound VALUES (1); SELECT pg_current_wal_insert_lsn()');
is(in_shop($_, "WAIT FOR LSN '$lsn' WITH (TIMEOUT '60s')") . in_shop($_, 'TABLE outbound'),
	'success1', "WAIT FOR lets $_->{quorum_name} show a commit")
  for $n1, $n3;

my $ahead = $n2->safe_psql('postgres', 'SELECT pg_current_wal_insert_lsn() + 64 * 1024 * 1024');
my %waiting = map { $_->name => $cluster->session($_) } $n1, $n3;
$_->send("WAIT FOR LSN '$ahead' WITH (NO_THROW)") for values %waiting;
answers($_, q{SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'WaitForWalReplay'}, 1, 'a session waits')
  for $n1, $n3;
my $leader = $cluster->fail_over($n2);
my $standby = $leader == $n1 ? $n3 : $n1;
ok($waiting{ $leader->name }->finished(60), 'the promotion ends the wait');
like($waiting{ $leader->name }->{answer}, qr/not in recovery/, '... and reports no success');
$leader->safe_psql('postgres', 'CHECKPOINT; SELECT pg_switch_wal()') for 1 .. 5;
ok($waiting{ $standby->name }->finished(60), 'on the other standby, the wait continues in the new term');
like($waiting{ $standby->name }->{answer}, qr/success/, '... until the position is replayed');

is(in_shop($leader, q{SELECT nextval('numbers')}), 201, 'the sequence has survived the failover');
answers($leader, $retains, 1, 'dead tuples are retained again');
is($cluster->ask($leader, 'SHOW effective_wal_level'), 'logical', 'logical decoding stays enabled');
$leader->safe_psql('shop', 'INSERT INTO outbound VALUES (2)');
$outside->safe_psql('shop', 'INSERT INTO inbound VALUES (2); ALTER SUBSCRIPTION outbound REFRESH SEQUENCES');
shop_has(
	$outside, 'SELECT sum(id), (SELECT last_value FROM numbers) FROM outbound',
	'3|201', 'the subscriber receives rows and sequences from the new leader');
shop_has($leader, 'SELECT sum(id) FROM inbound', 3, "the cluster's subscription continues");

# The former leader still has the logical slot when it learns that logical decoding has ended.
$outside->safe_psql('shop', 'DROP SUBSCRIPTION outbound');
$leader->safe_psql('shop', 'DROP SUBSCRIPTION inbound');
$outside->stop;
$cluster->start($n2);
is_eventually(
	sub { $cluster->everywhere('SHOW effective_wal_level') },
	'replica replica replica',
	'dropping the last slot disables logical decoding on all members');
$cluster->let_lead($n2);
answers(
	$n2, q{SELECT count(*) FROM pg_replication_slots WHERE slot_name !~ '^quorum'},
	0, 'a former leader has no slot left when it leads again');
$cluster->wait_for_health;

# ---- ssl_sni ------------------------------------------------------------------------------------

my $own = '"pgsql_tmp.quorum/server.pem" "pgsql_tmp.quorum/server.pem"';
my $shop = $n3->basedir . '/shop.pem';
system_or_bail(qw(openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=shop.example),
	'-keyout', $shop, '-out', $shop);
chmod 0600, $shop;

sub set_hosts
{
	my (@lines) = @_;
	write_file($n3->data_dir . '/pg_hosts.conf', join '', map { "$_\n" } @lines);
	return $cluster->reload($n3);
}

sub verifying_members
{
	return scalar grep { -e $_->data_dir . '/pgsql_tmp.quorum/root.crt' } $cluster->nodes;
}

$n3->append_conf('postgresql.conf', 'ssl_sni = on');
set_hosts("shop.example $shop $shop", "* $own");
$cluster->let_lead($n3);
is(verifying_members(), 3, "with a certificate for the applications' host name, members are still verified");
$cluster->let_lead($n2);
$cluster->wait_for_health;

my $offset = $cluster->log_size($n2);
set_hosts("* $shop $shop");
is_eventually(\&verifying_members, 0, 'a certificate for all host names is treated as one in ssl_cert_file');
like($cluster->log_since($n2, $offset), qr/WARNING: .*no longer verified/, '... with a warning');
$cluster->let_lead($n3);
pass('... and the members follow that server');
$cluster->let_lead($n2);
set_hosts("shop.example $shop $shop", "/no_sni/ $own");
is_eventually(\&verifying_members, 3, "verification resumes with the cluster's certificate");
$cluster->wait_for_health;

my $problems = q{SELECT string_agg(problem, '; ') FROM quorum.problems};
set_hosts("shop.example $shop $shop");
like_eventually(
	sub { $cluster->ask($n2, $problems) },
	qr/n1: could not follow the next leader: n3/,
	'a member that would reject all others degrades the cluster');
is(verifying_members(), 3, '... and verification stays on');

for my $line ("shop.example $shop.missing $shop", "* $shop $shop")
{
	set_hosts("* $own");    # a failed reload would keep the previous fault
	$cluster->wait_for_health;
	set_hosts($line, "* $own");
	like_eventually(
		sub { $cluster->ask($n2, $problems) },
		qr/n3: could not be restarted: .*pg_hosts.conf cannot be used/,
		'so does a line with which the server could not start');
}
set_hosts();
$cluster->wait_for_health;

write_file($n2->data_dir . '/pg_hosts.conf', "shop.example $shop $shop\n");
like(
	$cluster->on_leader(q{SELECT quorum.settings_set('ssl_sni', 'on')}),
	qr/^error: .*no line for the members/s,
	'the cluster-wide setting is refused before it locks the members out');

done_testing();
