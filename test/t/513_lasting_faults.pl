# Test faults that last, or that meet a second fault, in a cluster of two servers and a witness.  There, no other member
# can take the place of one that gives up.

use QuorumTest;
use QuorumState ();
use QuorumWalDamage ();

my $archive = PostgreSQL::Test::Utils::tempdir();
my $cluster = QuorumCluster->new(
	'lasting_faults',
	nodes => 2,
	witness => 1,
	initdb => ['--wal-segsize=1'],
	conf => "archive_mode = on\narchive_command = 'test ! -e $archive/closed && cp %p $archive/%f'");
my $alarm = qr/has lost WAL that it may have acknowledged/;

sub worker_of { return $cluster->on($_[0], 'SELECT worker_pid FROM quorum.status') }

# Wait until the cluster is healthy, with a checkpoint on both servers.  Returns the leader and the standby.
sub settle
{
	$cluster->wait_for_health;
	my ($leader, $standby) = ($cluster->leader, $cluster->followers);
	$leader->safe_psql('postgres', 'CHECKPOINT');
	$cluster->wait_for_replay($standby);
	$standby->safe_psql('postgres', 'CHECKPOINT');
	return ($leader, $standby);
}

subtest 'the leader stops before it retries to save a cluster-wide change' => sub {
	my ($leader, $standby) = settle();
	my @paths = map { $leader->data_dir . "/pg_logical/$_" } qw(. quorum_settings);

	$leader->safe_psql('postgres', q{SELECT quorum.settings_set('work_mem', '5MB')});
	chmod 0500, @paths;
	$leader->safe_psql('postgres', q{SELECT quorum.settings_set('work_mem', '6MB')});
	like($cluster->log_since($leader), qr/could not apply the cluster-wide configuration/, 'the change is unsaved');
	$cluster->kill_all($standby);

	# The quorum worker would start a retry.
	$cluster->freeze($leader, worker_of($leader));
	chmod 0700, @paths;
	$leader->safe_psql('postgres', 'CHECKPOINT');
	$leader->stop('immediate');
	$cluster->thaw($leader);
	$leader->start;
	is_eventually(sub { $cluster->on($leader, 'SHOW work_mem') }, '6MB', 'an unsaved change survives a shutdown');
	$standby->start;
};

# Directories in the place of its temporary files keep a server from saving a cluster-wide change, but not from checkpoints.
sub obstacles
{
	my ($node) = @_;
	return map { $node->data_dir . "/pg_logical/quorum_settings.tmp$_" } 0 .. 30;
}

sub work_mem_becomes
{
	my ($value, $name) = @_;

	settle();
	is_eventually(
		sub {
			join ' ', map { $cluster->on($_, 'SHOW work_mem') } $cluster->leader, $cluster->followers;
		},
		"$value $value",
		$name);
	return;
}

# Kill the leader after a checkpoint, and have it elected again while the other server is down.
sub lead_again_after_checkpoint
{
	my ($leader, $other) = @_;

	like($cluster->log_since($leader), qr/could not apply the cluster-wide configuration/, 'the change is unsaved');
	$leader->safe_psql('postgres', 'CHECKPOINT');
	$cluster->kill_all($leader);
	rmdir for obstacles($leader);
	$cluster->start_without_waiting($leader);
	is_eventually(sub { $cluster->on($leader, 'SELECT quorum.is_leader()') }, 't', 'the same server leads again');
	$cluster->start_without_waiting($other);
	return;
}

subtest 'the leader is killed with an unsaved change' => sub {
	my ($leader, $standby) = settle();

	mkdir for obstacles($leader);
	$leader->safe_psql('postgres', q{SELECT quorum.settings_set('work_mem', '7MB')});
	$cluster->kill_all($standby);
	$leader->safe_psql('postgres', 'CREATE TABLE standby_is_left_out ()');
	lead_again_after_checkpoint($leader, $standby);
	work_mem_becomes('7MB', 'a former leader undoes no change');
};

subtest 'a standby is promoted with an unsaved change' => sub {
	my ($leader, $standby) = settle();

	mkdir for obstacles($standby);
	$leader->safe_psql('postgres', q{SELECT quorum.settings_set('work_mem', '8MB')});
	$cluster->kill_all($leader);
	$cluster->wait_for_leader(not => $leader);
	lead_again_after_checkpoint($standby, $leader);
	work_mem_becomes('8MB', 'a promoted standby undoes no change');
};

subtest 'a change does not reach the cluster' => sub {
	my ($leader, $standby) = settle();

	chmod 0500, $leader->data_dir . '/pg_quorum';
	my (undef, undef, $error) = $leader->psql('postgres', q{SELECT quorum.settings_set('work_mem', '9MB')});
	chmod 0700, $leader->data_dir . '/pg_quorum';
	like($error, qr/could not save the change of the cluster-wide/, 'a change that a crash could undo is rejected');
	work_mem_becomes('8MB', '... and has no effect');

	my ($writer) = $cluster->write_alone($leader, q{SELECT quorum.settings_set('work_mem', '10MB')});
	$cluster->kill_all($leader);
	$cluster->wait_for_leader(not => $leader);
	$cluster->start_without_waiting($leader);
	work_mem_becomes('8MB', 'a change that a failover has discarded does not return');

	# This is what a crash leaves between the storing of a change and the writing of its record.
	($leader, $standby) = settle();
	$cluster->kill_all($standby);
	$leader->safe_psql('postgres', 'CREATE TABLE standby_is_left_out_again ()');
	my $change = slurp_file($leader->data_dir . '/pg_logical/quorum_settings') =~ s/8MB/11MB/r;
	my $lsn = $cluster->on($leader, 'SELECT pg_current_wal_insert_lsn() + 1');
	$change =~ s{\b[0-9A-F]+/[0-9A-F]+\b}{$lsn} or die "no LSN in $change";
	$cluster->kill_all($leader);
	append_to_file($leader->data_dir . '/pg_quorum/pgsql_tmp.broadcast', $change);
	$cluster->start_without_waiting($leader);
	$cluster->wait_for_leader;
	$cluster->start_without_waiting($standby);
	work_mem_becomes('8MB', 'a change without a record takes effect nowhere');
};

subtest 'the quorum worker restarts after lost WAL was streamed again' => sub {
	my (undef, $standby) = settle();

	$standby->stop;
	unlink grep { !/history/ } glob($standby->data_dir . '/pg_wal/0*');
	$standby->start;
	like_eventually(sub { $cluster->log_since($standby) }, $alarm, 'the standby notices that it lacks its checkpoint');
	settle();

	my ($offset, $worker) = ($cluster->log_size($standby), worker_of($standby));
	kill 'TERM', $worker;
	$cluster->wait_until('a new worker', sub { (worker_of($standby) || $worker) != $worker });
	settle();
	unlike($cluster->log_since($standby, $offset), $alarm, 'the next worker does not report that loss again');
};

subtest 'the standby cannot create archive status files' => sub {
	my ($leader, $standby) = settle();
	my $directory = $standby->data_dir . '/pg_wal/archive_status';

	chmod 0500, $directory;
	append_to_file("$archive/closed", '');
	my $complete = $cluster->on_leader('SELECT pg_walfile_name(pg_switch_wal())');
	$cluster->on_leader('CREATE TABLE after_switch ()');
	my $partial = $cluster->on_leader('SELECT pg_walfile_name(pg_current_wal_lsn())');
	$cluster->kill_all($leader);
	is_eventually(sub { $cluster->on($standby, 'SELECT quorum.is_leader()') }, 't', 'it becomes the leader');

	chmod 0700, $directory;
	unlink "$archive/closed";
	is_eventually(sub { -e "$archive/$complete" }, 1, 'after the repair, the archive has no gap');
	ok(-e "$directory/$partial.done" && !-e "$archive/$partial", '... and no partial segment as a complete one');
	$cluster->start_without_waiting($leader);
};

subtest 'the leader loses WAL, and its successor is damaged' => sub {
	$cluster->on_leader('CREATE TABLE t (lsn pg_lsn); CREATE TABLE damaged AS SELECT 1');
	my ($leader, $standby) = settle();
	my $file = $standby->data_dir . '/' . $cluster->on($standby, q{SELECT pg_relation_filepath('damaged')});

	rename $file, "$archive/table" or die "$file: $!";
	$cluster->on($standby, 'SELECT count(*) FROM quorum.check()');
	my ($lsn, $segment, $position) = split /\|/, $cluster->on_leader(
		q{INSERT INTO t SELECT pg_logical_emit_message(true, 'x', repeat('x', 40000))
		RETURNING lsn - '0/0', (pg_walfile_name_offset(lsn - 10000)).*});
	$cluster->wait_until('ack_floor', sub { QuorumState::of($leader)->{floor_lsn} > $lsn });
	$cluster->kill_all($leader);
	QuorumWalDamage::apply($leader->data_dir . "/pg_wal/$segment", $position, 'zeroed');
	$cluster->wait_for_leader(not => $leader);

	my $offset = $cluster->log_size($leader);
	$cluster->start_without_waiting($leader);
	$cluster->wait_for_log($leader, $alarm, $offset);
	is($cluster->seen_within(6, sub { $cluster->log_since($leader, $offset) =~ /has to be cloned/ }),
		undef, 'the former leader requests no clone without a source');
	ok($cluster->wait_for_followers, '... and acknowledges commits');

	rename "$archive/table", $file or die "$file: $!";
	like_eventually(
		sub { $cluster->log_since($leader, $offset) },
		qr/member was cloned/,
		'the clone follows the repair');
	is($cluster->on($_, 'SELECT count(*) FROM t'), 1, "$_->{quorum_name} has the commit") for settle();
};

done_testing();
