# Test that a member which lacks the library of an extension ranks lower (E14, G7, G9), and that quorum.check() names a
# work slot which a leader change has left behind.

use QuorumTest;

my $cluster = QuorumCluster->new('libraries', nodes => 3, conf => 'wal_level = logical');
my ($first, $second, $third) = $cluster->nodes;

sub findings
{
	my ($node) = @_;
	return $cluster->on($node, q{SELECT severity, what FROM quorum.check() WHERE severity <> 'ok'});
}
sub library_on { my ($node) = @_; return $node->basedir . '/extra.so' }
sub successor { return $cluster->on($cluster->leader, 'SELECT next_leader FROM quorum.status') }

sub install_on
{
	my ($node) = @_;
	symlink $node->config_data('--pkglibdir') . '/plpgsql.so', library_on($node) or die "symlink: $!";
	return;
}

# Each member has a directory of its own for libraries.  The second is the natural successor.
$second->append_conf('postgresql.conf', 'quorum.priority = 200');
for my $node ($cluster->nodes)
{
	install_on($node);
	$node->append_conf('postgresql.conf', "dynamic_library_path = '\$libdir:@{[ $node->basedir ]}'");
	$cluster->reload($node);
}
$cluster->let_lead($first);
$first->safe_psql(
	'postgres',
	qq{CREATE FUNCTION $_(oid) RETURNS void LANGUAGE c AS 'plpgsql', 'plpgsql_validator';
	ALTER EXTENSION plpgsql ADD FUNCTION $_; UPDATE pg_proc SET probin = '$_' WHERE proname = '$_'}) for qw(nowhere extra);
$first->safe_psql('template1', 'CREATE DATABASE idle');
$first->safe_psql(
	'idle', q{CREATE FUNCTION nowhere(oid) RETURNS void LANGUAGE c AS 'plpgsql', 'plpgsql_validator';
	ALTER EXTENSION plpgsql ADD FUNCTION nowhere; UPDATE pg_proc SET probin = 'nowhere' WHERE proname = 'nowhere'});
$first->safe_psql('postgres', "SELECT pg_create_logical_replication_slot('$_', 'pgoutput')")
  for qw(pg_squeeze_slot_5_1 polled);

like(findings($first), qr/^warning.*needs library "nowhere"/m, 'a library that all members lack is a warning');
unlike(findings($first), qr/^error|cannot serve|left slot/m, '... and no fault, nor is the slot of a running job');
is($cluster->seen_within(8, sub { $cluster->leader != $first }), undef, '... the leader stays');

# The database "idle" has no other transactions than those of the inspection.
my $counters = q{SELECT xact_commit + xact_rollback, tup_returned FROM pg_stat_database WHERE datname = 'idle'};
my ($transactions, $rows) = split /\|/, $cluster->on($first, $counters);
is_eventually(sub { (split /\|/, $cluster->on($first, $counters))[0] >= $transactions + 4 },
	1, '... the library is tested again');
cmp_ok(
	(split /\|/, $cluster->on($first, $counters))[1] - $rows,
	'<',
	$cluster->on($first, 'SELECT count(*) FROM pg_proc'),
	'... without a scan of the catalogs');
$first->safe_psql('postgres', 'DROP DATABASE idle');
ok($cluster->wait_for_health, '... and the cluster is healthy');
is_eventually(\&successor, 'n2', '... with the same successor');

unlink library_on($second);
is_eventually(\&successor, 'n3', 'a member that lacks a further library ranks lower');
install_on($second);
is_eventually(\&successor, 'n2', '... until the library is installed');

$first->safe_psql('postgres', 'ALTER EXTENSION plpgsql DROP FUNCTION nowhere');
findings($first);
unlink map { library_on($_) } $first, $second;
$cluster->on($first, 'SELECT extra(0)');
is($cluster->wait_for_leader(not => $first)->{quorum_name},
	'n3', 'after the error of a client, the leader hands over to the member that has the library');

is(join(' ', findings($third) =~ /^warning\|a leader change has left slot "(\w+)"/mg),
	'pg_squeeze_slot_5_1', 'the check names the work slot, but not that of an absent consumer');
$third->safe_psql('postgres',
	$cluster->on($third, q{SELECT hint FROM quorum.check() WHERE what ~ 'left slot'}) =~ s/.*: //r);
$third->safe_psql('postgres', q{SELECT pg_create_logical_replication_slot('pg_squeeze_slot_5_2', 'pgoutput')});
unlike(findings($third), qr/left slot/, '... its hint helps, and the slot of the next run is no finding');

$cluster->wait_for_followers;
$cluster->kill_all($third);
ok($cluster->wait_for_leader(not => $third), 'a member without the library is elected if there is no other');

my $needed = $cluster->leader;
my ($other) = grep { $_ != $needed } $first, $second;
$cluster->wait_for_leader;
install_on($other);
is_eventually(sub { $cluster->leader && $cluster->leader->{quorum_name} },
	$other->{quorum_name}, '... and hands over when the only other running member has it');

done_testing();
