# Test that an external subscriber and a CDC client (pg_recvlogical) survive leader changes at random moments.  Every
# row must arrive in order, and no table may be copied again.  This needs no setting other than wal_level.  Use
# CHANGES=50 SEED=n for a long run.

use QuorumTest;
use PostgreSQL::Test::Cluster;
use Time::HiRes qw(time usleep);

my $version = int(`pg_config --version` =~ /(\d+)/ ? $1 : 0);
my $is_ready = $version >= 17 ? 'synced AND NOT temporary' : 'NOT temporary';

my $changes = $ENV{CHANGES} || 4;
my $seed = $ENV{SEED} || 52;
srand($seed);
note("SEED=$seed CHANGES=$changes");

my $cluster = QuorumCluster->new(
	'published',
	nodes => 3,
	conf => ($version < 19 ? "wal_level = logical\n" : '')
	  .
	  # Enable PostgreSQL's own slot synchronization, to check that it does not interfere.
	  ($version >= 17 ? "sync_replication_slots = on\nhot_standby_feedback = on\n" : ''));
my @nodes = $cluster->nodes;
my $anywhere = 'host='
  . join(',', ($nodes[0]->host) x 3)
  . ' port='
  . join(',', map { $_->port } @nodes)
  . ' dbname=postgres target_session_attrs=read-write connect_timeout=3';
my $subscriber = PostgreSQL::Test::Cluster->new('elsewhere');
$subscriber->init;
$subscriber->append_conf('postgresql.conf', "wal_retrieve_retry_interval = 200ms\n");
$subscriber->start;

# ---- the consumers -------------------------------------------------------------------------------

$cluster->leader->safe_psql('postgres',
	'CREATE TABLE p (id int PRIMARY KEY); CREATE PUBLICATION pub FOR TABLE p; INSERT INTO p VALUES (0)');
$subscriber->safe_psql(
	'postgres', q{
	CREATE TABLE p (id int PRIMARY KEY);
	CREATE TABLE arrived (n serial, id int);
	CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO public.arrived (id) VALUES (NEW.id); RETURN NEW; END';
	CREATE TRIGGER note AFTER INSERT ON p FOR EACH ROW EXECUTE FUNCTION note();
	ALTER TABLE p ENABLE ALWAYS TRIGGER note;
});
$subscriber->safe_psql('postgres', "CREATE SUBSCRIPTION s CONNECTION '$anywhere' PUBLICATION pub");

# Run pg_recvlogical in a loop.  After losing its connection, it resumes from its last confirmed position.
my $read = PostgreSQL::Test::Utils::tempdir() . '/changes';
$cluster->leader->safe_psql('postgres', "SELECT pg_create_logical_replication_slot('reader', 'pgoutput')");
my $reader = fork() // die "fork: $!";
if ($reader == 0)
{
	my $child = 0;

	local $SIG{TERM} = sub { kill('TERM', $child) if $child; POSIX::_exit(0) };
	open(STDERR, '>>', "$read.log") or die;
	for (;;)
	{
		$child = fork() // POSIX::_exit(1);
		if ($child == 0)
		{
			exec('pg_recvlogical', '-d', $anywhere, '-S', 'reader', '--start', '--no-loop', '-f', $read, '-F', '1',
				'-s', '1', '-o', 'proto_version=1', '-o', 'publication_names=pub')
			  or POSIX::_exit(1);
		}
		waitpid($child, 0);
		usleep(100_000);
	}
}

# Return the IDs that pg_recvlogical has received, without duplicates, in order of first arrival.
sub read_ids
{
	my %seen;
	my $text = -e $read ? PostgreSQL::Test::Utils::slurp_file($read) : '';

	return grep { !$seen{$_}++ } $text =~ /I.{4}N\x00\x01t\x00\x00\x00.(\d+)/gs;
}

# ---- leader changes ------------------------------------------------------------------------------

my $last = 0;

sub write_for
{
	my ($seconds) = @_;
	my $until = time + $seconds;

	do
	{
		my $next = $last + 1;

		# A failed insert may have committed, so retry it with ON CONFLICT DO NOTHING.
		$last = $next
		  if system_log('psql', '-XqAt', '-v', 'ON_ERROR_STOP=1', '-d', $anywhere, '-c',
			"INSERT INTO p VALUES ($next) ON CONFLICT DO NOTHING") == 0;
	} while (time < $until);
	return;
}

sub change_leader
{
	my ($planned) = @_;
	my $old = $cluster->leader;

	if ($planned)
	{
		my ($rc, $out, $err) = $old->psql('postgres', "SELECT quorum.switchover(timeout => '30 s')", timeout => 60);

		$err =~ s/^.*NOTICE: .*\n?//m;    # ignore the notice about prewarming the next leader
		like(
			$err,
			qr/^$|server closed the connection|terminating connection|leader has changed/,
			'a planned change is not refused');
		$cluster->wait_for_leader(not => $old);
		return;
	}
	$cluster->kill_all($old);
	$cluster->wait_for_leader(not => $old);
	write_for(rand(1));
	$cluster->start($old);
	return;
}

my $ready = qq{SELECT count(*) FROM pg_replication_slots WHERE slot_name IN ('s', 'reader') AND $is_ready};
$cluster->wait_until(
	'each standby has copies of both slots',
	sub {
		!grep { ($cluster->ask($_, $ready) // 0) != 2 } $cluster->followers;
	});
for my $change (1 .. $changes)
{
	write_for(rand(2));
	change_leader($change % 2 || rand() < 0.3);
}
write_for(0.5);

my $all = join(' ', 0 .. $last);
my $arrived = q{SELECT string_agg(id::text, ' ' ORDER BY n) FROM arrived};
ok( $cluster->seen_within(60, sub { ($cluster->ask($subscriber, $arrived) // '') eq $all }),
	"the subscription has every row once, in order, after $changes changes of the leader")
  or diag($subscriber->safe_psql('postgres', 'SELECT count(*), max(id) FROM arrived')
	  . " of $last\n"
	  . substr(PostgreSQL::Test::Utils::slurp_file($subscriber->logfile), -1500));
is($cluster->ask($subscriber, "SELECT string_agg(srsubstate::text, '') FROM pg_subscription_rel"),
	'r', '... and has copied its table once');
ok($cluster->seen_within(30, sub { join(' ', 0, read_ids()) eq $all }), 'the reader of changes has every row, in order')
  or diag(scalar(read_ids()) . " of $last\n" . substr(PostgreSQL::Test::Utils::slurp_file("$read.log"), -1500));
kill 'TERM', $reader;
waitpid($reader, 0);

# ---- logical decoding on a standby ---------------------------------------------------------------

# A slot created on a standby stays local to that server, even if it becomes the leader or the leader has a slot of the
# same name.
$cluster->wait_for_followers;    # the last leader may still be rewinding
my ($standby) = $cluster->followers;
my $leader = $cluster->leader;
SKIP:
{
	skip 'a standby can decode from PostgreSQL 16 on', 8 if $version < 16;
	my $peek =
	  q{SELECT count(*) > 0 FROM pg_logical_slot_peek_binary_changes('here', NULL, NULL, 'proto_version', '1', 'publication_names', 'pub')};
	my $making = fork() // die "fork: $!";
	if ($making == 0)
	{
		exec('psql', '-XqAt', '-h', $standby->host, '-p', $standby->port, '-d', 'postgres', '-c',
			"SELECT pg_create_logical_replication_slot('here', 'pgoutput')")
		  or POSIX::_exit(1);
	}
	ok( $cluster->seen_within(
			60,
			sub {
				$cluster->ask($leader, 'SELECT pg_log_standby_snapshot()');
				waitpid($making, POSIX::WNOHANG()) == $making;
			}),
		'a slot is made on a standby');
	$cluster->wait_until("$standby->{quorum_name} notes who made it",
		sub { -e $standby->data_dir . '/pg_replslot/here/pg_quorum.standby' });
	$cluster->let_lead($standby);
	write_for(0);
	$standby->safe_psql('postgres', "SELECT pg_create_logical_replication_slot('there', 'pgoutput')");
	$cluster->wait_until(
		'the leader has logged its slots',
		sub { ($cluster->ask($leader, "SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'there'") // 0) > 0 }
	);
	is($cluster->ask($leader, "SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'here'"),
		'0', 'when that standby leads, the slot is not copied');
	$cluster->let_lead($leader);
	$cluster->wait_for_followers;
	$leader->safe_psql('postgres', "SELECT pg_create_logical_replication_slot('$_', 'pgoutput')")
	  for 'here', 'elsewhere';
	ok( $cluster->seen_within(
			60,
			sub {
				(   $cluster->ask($standby,
						"SELECT count(*) FROM pg_replication_slots WHERE slot_name IN ('there', 'elsewhere') AND $is_ready"
					) // 0) == 2;
			}),
		'other slots are copied to it');
	is($cluster->ask($standby, $peek),
		't', '... and its own one has every change, also when the leader has one of that name')
	  or diag($cluster->log_since($standby, 0) =~ /(.*"here".*)/g);
	$leader->safe_psql('postgres', "SELECT pg_drop_replication_slot('$_')") for 'here', 'there', 'elsewhere';

	my $findings = q{SELECT what FROM quorum.check() WHERE topic = 'slots' AND severity = 'error'};
	my $lost = 'a rewind or clone lost logical replication slot "here"';
	$standby->stop('fast');
	$cluster->start($standby);
	$cluster->wait_for_followers;
	is($cluster->on($standby, $findings), '', 'a restart does not lose the slot');
	$cluster->let_lead($standby);
	$cluster->wait_for_followers;
	my @waiting = $cluster->write_alone($standby, 'CREATE TABLE discarded ()');
	$cluster->fail_over($standby);
	$cluster->start_without_waiting($standby);
	$cluster->wait_for_followers;
	is($cluster->on($standby, $findings), $lost, 'check reports that a rewind has removed it');
	is_eventually(sub { $cluster->ask($standby, 'SELECT reason FROM quorum.status') }, $lost, '... and so does status');
	is($cluster->on($standby, "SELECT quorum.forget_lost_slot('here')") . $cluster->on($standby, $findings),
		't', '... until the loss is acknowledged there');
}
$subscriber->stop('immediate');

# ---- a database that is dropped and re-created ---------------------------------------------------

# A lagging standby still has a slot copy in the dropped database when the leader creates a slot in the new one.
$leader = $cluster->leader;
($standby) = $cluster->followers;
$leader->safe_psql('postgres', 'CREATE DATABASE nightly');
$leader->safe_psql('nightly', "SELECT pg_create_logical_replication_slot('stale', 'pgoutput')");
$cluster->wait_until('a copy',
	sub { $cluster->ask($standby, "SELECT 1 FROM pg_replication_slots WHERE slot_name = 'stale' AND $is_ready") });
my $life = $cluster->ask($standby, 'SELECT pg_postmaster_start_time()');
my ($receiver) = $cluster->process($standby, qr/walreceiver/);
QuorumProcesses::suspend($receiver);
$leader->safe_psql('postgres', 'DROP DATABASE nightly');
$leader->safe_psql('postgres', 'CREATE DATABASE nightly');
$leader->safe_psql('nightly', "SELECT pg_create_logical_replication_slot('fresh', 'pgoutput')");
$leader->safe_psql('postgres', "SELECT quorum.set_member_preferred('$standby->{quorum_name}')");
my $said;
ok( $cluster->seen_within(
		30,
		sub {
			$said = $cluster->ask(
				$leader,
				q{SELECT string_agg(what || ': ' || detail, '; ') FROM quorum.check() WHERE topic = 'slots'},
				timeout => 20) // '';
			$said =~ /a logical replication slot prevents "$standby->{quorum_name}" from becoming the leader: /;
		}),
	'a missing slot keeps a member from leading, as the check says') or diag($said);
$leader->safe_psql('postgres', "SELECT quorum.set_member_preferred('$standby->{quorum_name}', false)");
kill 'CONT', $receiver;
$cluster->wait_for_followers;
is($cluster->ask($standby, 'SELECT pg_postmaster_start_time()'),
	$life, '... and replays the DROP of a database that had the same name');
ok( $cluster->seen_within(
		60,
		sub {
			(   $cluster->ask($standby,
					"SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'fresh' AND NOT temporary") // 0) > 0;
		}),
	'... after which it copies the slot');

# ---- a subscriber that is far behind --------------------------------------------------------------

# The standbys have already removed the WAL that the slot needs.  Their copies therefore start at a later position, and
# become usable only when the subscriber has reached it.
sub set_on_all
{
	my ($sql) = @_;
	for my $node (@nodes) { $node->safe_psql('postgres', $sql); $node->reload }
	return;
}
my $copies = q{SELECT count(*) FROM pg_replication_slots WHERE slot_type = 'logical'};

sub next_segment
{
	write_for(0);
	$leader->safe_psql('postgres', $_) for 'CHECKPOINT', 'SELECT pg_switch_wal()', 'CHECKPOINT';
	$cluster->wait_for_replay($standby);
	return $standby->safe_psql('postgres', 'CHECKPOINT');
}

$leader->safe_psql('postgres',
	q{SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_type = 'logical'});
$cluster->wait_until('no copy is left', sub { ($cluster->ask($standby, $copies) // '') eq '0' });
set_on_all('ALTER SYSTEM SET quorum.keep_logical_slots = off');
$cluster->wait_until(
	'the setting is in effect',
	sub {
		($cluster->ask($leader, 'SHOW quorum.keep_logical_slots') // '') eq 'off'
		  && $leader->safe_psql('postgres',
			q{SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'pg_quorum_catalog_xmin'}) == 0;
	});
$leader->safe_psql('postgres', q{SELECT pg_create_logical_replication_slot('behind', 'pgoutput')});
my $needed = $leader->safe_psql('postgres',
	q{SELECT pg_walfile_name(restart_lsn) FROM pg_replication_slots WHERE slot_name = 'behind'});
$cluster->wait_until(
	'the WAL has gone',
	sub {
		next_segment();
		return ($cluster->ask($standby, "SELECT count(*) FROM pg_ls_waldir() WHERE name = '$needed'") // '') eq '0';
	});
set_on_all('ALTER SYSTEM RESET quorum.keep_logical_slots');
my $valid_slots =
  q{SELECT string_agg(slot_name, ' ') FROM pg_replication_slots WHERE slot_type = 'logical' AND wal_status <> 'lost'};
sub is_pending { return ($cluster->ask($standby, $valid_slots) // '') eq 'pg_quorum_pending_copies' }
$cluster->wait_until('a copy begins', \&is_pending);

my $log_start = $cluster->log_size($standby);
$standby->safe_psql('postgres', 'ALTER SYSTEM SET max_slot_wal_keep_size = 0; SELECT pg_reload_conf()');
$cluster->wait_until(
	'a restartpoint invalidates the reservation',
	sub {
		next_segment();
		return $cluster->log_since($standby, $log_start) =~ /invalidating .*slot "pg_quorum_pending_copies"/;
	});
$standby->safe_psql('postgres', 'ALTER SYSTEM RESET max_slot_wal_keep_size; SELECT pg_reload_conf()');
next_segment();
ok($cluster->seen_within(60, \&is_pending), 'a reservation that the checkpointer has invalidated is replaced');
my @reached = map { next_segment(); $leader->safe_psql('postgres', 'SELECT pg_current_wal_lsn()') } 1 .. 3;
next_segment() for 1 .. 3;
ok(is_pending(), 'a copy without the WAL of its slot is not ready');

# Advance the slot several times, because restart_lsn lags one step behind confirmed_flush_lsn.
$leader->safe_psql('postgres', "SELECT pg_replication_slot_advance('behind', '$_')") for @reached;
ok( $cluster->seen_within(60, sub { ($cluster->ask($standby, $valid_slots) // '') eq 'behind' }),
	'the copy of a slot that is far behind is ready when its subscriber has come to where the copy begins')
  or diag(
	$cluster->ask($standby, 'SELECT s::text FROM pg_replication_slots s'),
	$cluster->ask($leader, 'SELECT s::text FROM pg_replication_slots s'));

# ---- a configuration that keeps the standbys from copying slots -----------------------------------

$leader->safe_psql('postgres', q{SELECT pg_drop_replication_slot('behind')});
SKIP:
{
	skip 'from 19 on every wal_level allows logical slots', 3 if $version >= 19;
	for my $node ($cluster->followers)
	{
		$cluster->wait_until('no copy is left', sub { ($cluster->ask($node, $copies) // '') eq '0' });
		$node->append_conf('postgresql.conf',
			"wal_level = replica\n" . ($version >= 17 ? 'sync_replication_slots = off' : ''));
		$node->restart;
		$cluster->wait_for_followers;
	}
	$leader->safe_psql('postgres', q{SELECT pg_create_logical_replication_slot('alone', 'pgoutput')});
	ok( $cluster->seen_within(
			30,
			sub {
				($cluster->ask($leader, q{SELECT string_agg(what, '; ') FROM quorum.check() WHERE topic = 'slots'})
					  // '') =~ /no standby copies logical replication slot "alone"/;
			}),
		'the check reports that no standby copies a slot');
	$cluster->wait_for_replay($standby);
	is($cluster->ask($standby, $copies), '0', 'a standby does not create a copy with which it could not start');
	$cluster->kill_all($leader);
	$leader = $cluster->wait_for_leader(not => $leader);
	is_eventually(
		sub { $cluster->ask($leader, 'SELECT reason FROM quorum.status') },
		'a leader change lost logical replication slot "alone"',
		'... and reports the loss as the leader');
}

done_testing();
