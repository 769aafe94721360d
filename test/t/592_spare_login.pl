# Test the spare logins of voters (P12): a failover uses them, broken and outdated ones do no harm, and they take
# nothing from other clients.  278_early_login.pl has the usual case, and 151_released.pl that of an older release.

use QuorumTest;

my $cluster = QuorumCluster->new(
	'spare',
	nodes => 5,
	lease => 5000,
	conf => "max_wal_senders = 6\nlog_replication_commands = on\nidle_session_timeout = 2s\n");

sub streams_of
{
	my ($leader, $count) = @_;
	my $streams = q{FROM pg_stat_replication WHERE state = 'streaming'};

	$cluster->wait_for_answer('the standbys stream', $leader, "SELECT count(*) $streams", $count);
	return [ split /\n/, $cluster->on($leader, "SELECT pid $streams ORDER BY 1") ];
}

# Wait until the node has $count spare logins, none of which it had before $action.
sub renews_logins
{
	my ($node, $count, $action, $name) = @_;
	my %old = map { $_ => 1 } $cluster->await_spare_logins($node, $count);

	$action->();
	return is_eventually(
		sub {
			scalar grep { !$old{$_} } $cluster->spare_logins($node);
		},
		$count,
		$name);
}

# Open a replication connection, and return its psql.
sub hold_walsender
{
	my ($node, $name) = @_;
	my $conninfo = $node->connstr . " replication=true application_name=$name options=-cidle_session_timeout=0";
	my $psql =
	  IPC::Run::start([ 'psql', '-XAt', '-d', $conninfo ], '<', \my $in, '>&', \my $out, IPC::Run::timeout(60));

	$in = "SHOW port;\n";
	$psql->pump until $out =~ /\n/;
	is($out, $node->port . "\n", "$name gets a walsender");
	return $psql;
}

# Return how often these processes have gone to sleep.
sub sleeps_of
{
	my $sum = 0;

	$sum += (slurp_file("/proc/$_/status") =~ /^voluntary_ctxt_switches:\s*(\d+)/m)[0] for @_;
	return $sum;
}

my ($standby, $other) = $cluster->followers;
my @logins = $cluster->await_spare_logins($standby, 3);
ok(!$cluster->seen_within(3, sub { "@{[ $cluster->spare_logins($standby) ]}" ne "@logins" }),
	'each other standby keeps a login, despite idle_session_timeout');

# A lost election wakes the spare walsenders without ending them.  So does a brief use of the last walsender.
QuorumProcesses::suspend(@logins);
my @brief = map { hold_walsender($standby, "pg_quorum_brief_$_") } 1 .. 3;
$_->kill_kill for @brief;
$cluster->wait_for_answer('free walsenders', $standby, 'SELECT count(*) FROM pg_stat_get_wal_senders()', 3);
my $sleeps = sleeps_of(@logins);
for my $pid (@logins)
{
	my $before = sleeps_of($pid);

	kill 'CONT', $pid;
	$cluster->wait_until('the walsender runs', sub { sleeps_of($pid) > $before });
}
ok(!$cluster->seen_within(2, sub { sleeps_of(@logins) > $sleeps + 100 }), 'spare walsenders do not wake each other');
$sleeps = sleeps_of(@logins);
$cluster->leader->safe_psql('postgres', "CREATE TABLE t ();\n" . "INSERT INTO t DEFAULT VALUES;\n" x 500);
cmp_ok(sleeps_of(@logins) - $sleeps, '<', 200, '... and sleep through commits');

# ---- other clients ----

my @held = map { hold_walsender($standby, "backup_$_") } 1, 2;
is_deeply([ $cluster->spare_logins($standby) ],
	\@logins, 'spare logins use the walsenders that are reserved for members');
push @held, hold_walsender($standby, 'pg_quorum_copy_1');
is_eventually(sub { scalar(my @left = $cluster->spare_logins($standby)) < 3 },
	1, '... and give them up if none is left');
push @held, hold_walsender($standby, 'pg_quorum_copy_2');
$cluster->wait_for_log($standby, qr/no WAL sender is left for the spare login/, 0);
$_->kill_kill for @held;

# ---- outdated logins ----

$_->reload for $cluster->followers;    # ends the pauses between attempts
renews_logins($standby, 3, sub { $standby->stop('smart'); $standby->start }, 'logins return after a restart');
renews_logins(
	$standby, 3,
	sub { command_ok([ 'pg_quorum', 'rotate', '-D', $cluster->leader->data_dir, '--yes' ], 'a rotation') },
	'... and after a rotation');

my $rules = $standby->data_dir . '/pg_hba.conf';
system_or_bail(qw(sed -i), '1i host replication all all reject', $rules);
$standby->reload;
is_eventually(sub { join ' ', $cluster->spare_logins($standby) }, '', 'a changed access rule ends the logins');
system_or_bail(qw(sed -i 1d), $rules);

# ---- a failover among five voters ----

# A new login now takes longer than the election.  It must not use the last walsender, which would end a spare one.
my $old = $cluster->leader;
my @standbys = $cluster->followers;
for my $node (@standbys)
{
	$node->append_conf('postgresql.conf',
		"max_wal_senders = 10\nquorum.conninfo = '@{[ $cluster->conninfo('options=-cpost_auth_delay=3') ]}'");
	$node->restart;
}
streams_of($old, 4);
my %spares = map { $_ => [ $cluster->await_spare_logins($_, 3) ] } @standbys;
$cluster->kill_postmaster($old);
my $leader = $cluster->wait_for_leader(not => $old);
is_deeply(streams_of($leader, 3), $spares{$leader}, 'all standbys stream on their spare logins');

for my $node (@standbys)
{
	$node->append_conf('postgresql.conf', "quorum.conninfo = '@{[ $cluster->conninfo ]}'");
	$node->reload;
}

# ---- a removed member, and a witness ----

my ($removed, @remaining) = grep { $_ != $leader } @standbys;
$leader->safe_psql('postgres', "SELECT quorum.remove_member('$old->{quorum_name}')");
$cluster->await_spare_logins($remaining[0], 2);
my ($receiver) = $cluster->process($removed, qr/: walreceiver/);
$cluster->freeze($removed, $receiver);    # so that it cannot log out
$leader->safe_psql('postgres', "SELECT quorum.remove_member('$removed->{quorum_name}')");
is_eventually(sub { scalar(my @left = $cluster->spare_logins($remaining[0])) }, 1, 'a removed member loses its login');
$cluster->thaw($removed);
$removed->stop('immediate');
$_->stop('immediate') for $leader, @remaining;

$cluster = QuorumCluster->new('silent', nodes => 3, witness => 1, lease => 5000);
$old = $cluster->leader;
@standbys = $cluster->followers;

# A stopped walsender is as silent as a connection that a firewall has forgotten.
$cluster->await_spare_logins($_, 1) for @standbys;
my @silent = map { $cluster->await_spare_logins($_, 1) } @standbys;
my @offsets = map { $cluster->log_size($_) } @standbys;
QuorumProcesses::suspend(@silent);
$cluster->kill_postmaster($old);
$leader = $cluster->wait_for_leader(not => $old);
my $streams = streams_of($leader, 1);
unlike(
	join('', map { $cluster->log_since($standbys[$_], $offsets[$_]) } 0, 1),
	qr/did not respond to the replication request/,
	'beside a witness, a failover does not wait for a silent spare login');
kill 'CONT', @silent;
is_eventually(sub { join ' ', $cluster->spare_logins($leader) }, '', '... which ends when it runs again');
is_deeply(streams_of($leader, 1), $streams, '... and leaves the stream alone');

done_testing();
