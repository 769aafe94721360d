# Test that a standby's walreceiver reconnects to the new leader after a failover without being restarted, and
# that pg_stat_wal_receiver shows the new sender.

use QuorumTest;

my $cluster = QuorumCluster->new('stays', nodes => 3);
my $leader = $cluster->leader;

$leader->safe_psql('postgres', 'CREATE TABLE t (id int PRIMARY KEY)');
for my $node ($cluster->nodes)
{
	$node->append_conf('postgresql.conf', "log_min_messages = debug1\nlog_connections = on\n");
	$node->reload;
}
$cluster->wait_for_followers;
$cluster->await_spare_logins($_, 1) for $cluster->followers;

my %before = map { $_ => ($cluster->process($_, qr/: walreceiver /))[0] } $cluster->followers;
my %size = map { $_ => $cluster->log_size($_) } $cluster->nodes;
my $last = $leader->safe_psql('postgres', 'SELECT pg_walfile_name(pg_current_wal_lsn())');

# A follower that lacks WAL fetches it from the next leader, and PostgreSQL then marks that segment as usual.
# With data checksums even queries write WAL, so flush it with a commit that both followers must have.
$leader->safe_psql('postgres', 'INSERT INTO t VALUES (0)');
$cluster->wait_for_replay($_) for $cluster->followers;
my $old = $leader;
$cluster->kill_postmaster($old);
$leader = $cluster->wait_for_leader(not => $old, limit => 30);
my ($follower) = grep { $_ != $leader && $_ != $old } $cluster->nodes;
ok(defined $cluster->ask($leader, 'INSERT INTO t VALUES (1)'), 'the next leader serves');
is(($cluster->process($follower, qr/: walreceiver /))[0],
	$before{$follower}, 'the follower receives with the same process');
ok( !-e $follower->data_dir . "/pg_wal/archive_status/$last.done",
	'... which does not take the end of the timeline for archived');
is($cluster->ask($follower, 'SELECT sender_port FROM pg_stat_wal_receiver'), $leader->port, 'it tells from whom');

# To let clients reconnect first, the autovacuum launcher is delayed by up to half a second after a promotion.
$cluster->wait_for_log($leader, qr/autovacuum launcher started/, $size{$leader});
my $log = $cluster->log_since($leader, $size{$leader});

# Each login and each command costs round trips (P12).
my $name = 'quorum_' . $cluster->ask($follower, 'SELECT node_id FROM quorum.status');
my @walsenders = $log =~ /\[(\d+)\].*replication connection authorized: .*name=$name\b/g;
cmp_ok(scalar @walsenders, '<=', 1, 'beside its spare login, the follower logs in at most once');
my $commands = join ' ', $log =~ /\] $name \w+: +received replication command: (\w+)/g;
is($commands, 'START_REPLICATION', '... and sends no command but the one that starts its stream');

sub logged_at
{
	my ($text) = @_;
	my ($hour, $minute, $second) = $log =~ /^\S+ (\d+):(\d+):(\d+\.\d+) .*$text/m or return;
	return ($hour * 60 + $minute) * 60 + $second;
}
my $started = logged_at('autovacuum launcher started');
ok( $started - logged_at('quorum: now accepting writes') > 0.09
	  || $started - logged_at('archive recovery complete') > 0.49,
	'autovacuum begins when the first clients are served');

done_testing();
