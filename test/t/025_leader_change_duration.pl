# Compare the reported duration of a leader change with the pause of a client.  Every member must report the same
# figure, in SQL, in the metrics and on the status page, and "pg_quorum history" must end with it.

use QuorumTest;
use JSON::PP;
use List::Util qw(max uniq);
use QuorumByCommand qw(run_it);
use QuorumHttp;
use QuorumWriter;
use Time::HiRes qw(time);

my $lease_ms = 4000;
my $cluster = QuorumCluster->new('duration', nodes => 3, lease => $lease_ms);
my @nodes = $cluster->nodes;
my @summary;    # a pattern for each line that "pg_quorum history" must end with

$cluster->leader->safe_psql('postgres', 'CREATE TABLE written (id int)');
http_open($cluster, $_) for @nodes;

# Each server has its own client, so that no client waits for a server that is frozen.
my @writers = map { QuorumWriter->new($_->connstr('postgres')) } @nodes;

sub write_times
{
	my @times = sort { $a <=> $b } map { $_->[1] } map { $_->rows } @writers;
	return @times;
}

sub await_write
{
	my $now = time();
	return $cluster->wait_until(
		'a write',
		sub {
			max(map { $_->last_time } @writers) > $now;
		});
}

sub last_change
{
	my ($node, $after_term) = @_;
	return $cluster->wait_until(
		"$node->{quorum_name} has recorded the change",
		sub {
			$cluster->ask($node,
					"SELECT concat_ws('|', term, node, detail, extract(epoch FROM at), phase_ms) FROM quorum.history"
				  . " WHERE event = 'leader_changed' AND term > $after_term");
		});
}

# Cause a fault, wait for the next write, repair the fault, and check all reports.
sub check_change
{
	my ($name, $reason, $cause, $repair) = @_;

	$cluster->wait_for_followers;
	await_write();
	my $old = $cluster->leader;
	my $old_term = $cluster->ask($old, 'SELECT term FROM quorum.status');
	my $began = time();
	$cause->($old, $cluster->followers);
	await_write();
	my $ended = time();
	$repair->($old) if $repair;
	$cluster->wait_for_followers;

	my @reports = uniq map { last_change($_, $old_term) } @nodes;
	is(scalar @reports, 1, "$name: all members have the same event") or diag(join "\n", @reports);
	unlike($reports[0], qr/\n/, '... once');
	my ($term, $new, $detail, $at, $ms) = split /\|/, $reports[0];
	is($new, $cluster->leader->{quorum_name}, '... with the new leader');
	like(
		$detail,
		$new eq $old->{quorum_name}
		? qr/^was elected again \(.*$reason/
		: qr/^took over from $old->{quorum_name} \(.*$reason/,
		'... the old one and the reason');
	push @summary, qr/^\S+ \S+  $new  leader_changed +term $term $new: \Q$detail\E; writes stopped for \d/;

	# The last contact can be one heartbeat before the fault, and the client needs time to reconnect.
	my @times = write_times();
	my ($after) = sort { $times[$b] - $times[ $b - 1 ] <=> $times[$a] - $times[ $a - 1 ] }
	  grep { $times[$_] > $began && $times[ $_ - 1 ] < $ended } 1 .. $#times;
	my $pause_ms = 1000 * ($times[$after] - $times[ $after - 1 ]);
	my $early_ms = 1000 * ($times[ $after - 1 ] - $at) + $ms;
	note(sprintf '%s: the client paused for %.0f ms, and the cluster reports %.0f ms', $name, $pause_ms, $ms);
	cmp_ok(abs($early_ms), '<', 0.15 * $lease_ms, "... it begins with the client's last write");
	ok($at < $times[$after] + 0.2 && $at > $times[$after] - 2, '... and ends with its next one');

	my $text = $ms < 1000 ? sprintf('%d ms', $ms + 0.5) : sprintf('%.1f s', $ms / 1000);
	for my $node (@nodes)
	{
		my $agrees = sub {
			my ($seconds) = (http_get($node, '/metrics'))[1] =~ /^pg_quorum_last_takeover_gap_seconds (\S+)/m;
			my ($entry) = (http_get($node, '/status'))[1] =~ m{class="failover">(.*?)</div>}s;
			return abs(1000 * ($seconds // -1) - $ms) < 1 && ($entry // '') =~ /\b\Q$text\E\b.*term $term\b/s;
		};
		ok($cluster->seen_within(30, $agrees), "... as the metric and the page of $node->{quorum_name} show");
	}
	return;
}

my $await_successor = sub { $cluster->wait_for_leader(not => $_[0], limit => 60) };
my $start = sub { $cluster->start_without_waiting($_[0]) };

check_change('a kill', 'failed or stopped', sub { $cluster->kill_postmaster($_[0]); $await_successor->(@_) }, $start);
check_change('a lost host', 'no heartbeat', sub { $cluster->kill_all($_[0]); $await_successor->(@_) }, $start);
check_change(
	'a freeze', 'no heartbeat',
	sub { $cluster->freeze($_[0]); $await_successor->(@_) },
	sub { $cluster->thaw($_[0]) });

# A transaction makes new ones wait for the drain until it is a second old, so that wait varies with the load.
my $drained = $cluster->leader;
check_change(
	'a switchover',
	'handed over',
	sub {
		my ($busy, $operator) = map { $cluster->session($_[0]) } 1 .. 2;
		$busy->send('INSERT INTO written SELECT 0 FROM pg_sleep(60)');
		$cluster->wait_until('the transaction runs',
			sub { $operator->ask(q{SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'}) });
		$operator->send('SELECT quorum.switchover()');
		$await_successor->(@_);
	});
my $omitted_ms = $drained->safe_psql(
	'postgres', q{
	SELECT 1000 * extract(epoch FROM ended.at - began.at) - ended.phase_ms FROM quorum.history began, quorum.history ended
	WHERE began.event = 'hand_over' AND ended.event = 'leader_changed' ORDER BY began.at DESC, ended.at DESC LIMIT 1});
ok($omitted_ms ne '' && abs($omitted_ms) < 300, '... including the drain') or diag($omitted_ms);

sub await_demotion
{
	my ($node) = @_;
	return $cluster->wait_until('the leader has restarted as a standby',
		sub { ($cluster->ask($node, 'SELECT pg_is_in_recovery()') // '') eq 't' });
}

# All three servers restart before the election, so only the old leader's history has the beginning.
check_change(
	'a lost majority',
	'no majority',
	sub {
		my ($old, @standbys) = @_;
		$cluster->kill_all(@standbys);
		await_demotion($old);
		$start->($_) for @standbys;
	});

# The standbys read old heartbeats when they continue.
check_change(
	'a frozen majority',
	'no (?:majority|heartbeat)',
	sub {
		my ($old, @standbys) = @_;
		$cluster->freeze($_) for @standbys;
		await_demotion($old);
		$cluster->thaw($_) for @standbys;
	});

# Only a voter has seen the beginning, if the restarted leader wins.
check_change(
	'a lost leader and standby',
	'no heartbeat',
	sub {
		my ($old, $lost, $survivor) = @_;
		$cluster->freeze($survivor);
		await_write();
		$cluster->kill_all($old, $lost);
		$cluster->thaw($survivor);
		$cluster->wait_until('the survivor has no leader',
			sub { $cluster->ask($survivor, 'SELECT 1 WHERE quorum.leader() IS NULL') });
		$start->($old);
		$cluster->wait_for_leader(limit => 60);
		$start->($lost);
	});
$_->stop for @writers;

# ---- a power failure of all hosts leaves no record of its time --------------------------------

my $term = $cluster->ask($cluster->leader, 'SELECT term FROM quorum.status');
$cluster->kill_all(@nodes);
$start->($_) for @nodes;
$cluster->wait_for_leader(limit => 60);
$cluster->wait_for_followers;
like(last_change($_, $term), qr/no majority[^|]*\|[\d.]+$/, "$_->{quorum_name} invents no duration") for @nodes;
ok( $cluster->seen_within(
		30, sub { (http_get($nodes[0], '/metrics'))[1] =~ /\A(?!.*last_takeover_gap).*last_takeover_time/s }),
	'... nor does the metric show an earlier one');
push @summary, qr/ leader_changed .*; writes stopped for an unknown time$/;

# ---- pg_quorum history ------------------------------------------------------------------------

my @history = (qw(pg_quorum history -d), $cluster->leader->connstr('postgres'));
my @lines = split /\n/, (run_it(@history))[1];
like($lines[ $_ - @summary ], $summary[$_], "history ends with change $_") for 0 .. $#summary;
is(join("\n", grep { !/^\d{4}-\d\d-\d\d [\d:.]{12}  n\d  [a-z_]+ / } @lines),
	'', '... in the format of the other lines');
is( join(' ', uniq map { join ',', sort keys %$_ } @{ decode_json((run_it(@history, '--json'))[1]) }),
	'at,detail,event,member,node,phase_ms,term',
	'the JSON is still one array of events');

done_testing();
