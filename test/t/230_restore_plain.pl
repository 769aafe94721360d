# Test restoring a member's base backup with PostgreSQL's standard procedure: recovery.signal and
# restore_command, with no manual cleanup.  The result must be an ordinary writable primary.  An actual member
# must not be promoted by recovery.signal or a recovery target.

use QuorumTest;
use QuorumAdvice;

my $archive = PostgreSQL::Test::Utils::tempdir() . '/archive';
mkdir $archive or die "mkdir: $!";
my $cluster = QuorumCluster->new(
	'asis',
	nodes => 3,
	conf => qq{
archive_mode = on
archive_command = 'test ! -f $archive/%f && cp %p $archive/%f.tmp && mv $archive/%f.tmp $archive/%f || cmp -s %p $archive/%f'
});
my $leader = $cluster->leader;
my ($second, $third) = $cluster->followers;

# Switch segments, and wait until all WAL written so far is archived.
sub archive_all
{
	my $wal = $cluster->ask($leader, 'SELECT pg_walfile_name(pg_switch_wal() - 1)');
	$cluster->wait_until("$wal in the archive", sub { return -f "$archive/$wal" });
	return;
}

# Restore a backup with plain archive recovery, and return the server once it is a primary.
sub restored
{
	my ($name, $from, $backup, $conf, $as_standby) = @_;
	my $node = PostgreSQL::Test::Cluster->new("asis_$name");

	$node->init_from_backup($from, $backup);
	$node->append_conf('postgresql.conf', "restore_command = 'cp $archive/%f %p'\n" . ($conf // ''));
	$as_standby ? $node->set_standby_mode : $node->set_recovery_mode;
	$node->start;
	$cluster->wait_for_answer("$name is a primary", $node, 'SELECT pg_is_in_recovery()', 'f');
	return $node;
}

sub findings
{
	return $cluster->ask($_[0], "SELECT string_agg(what, '; ') FROM quorum.check() WHERE topic = 'archive'") // '';
}

$leader->safe_psql('postgres', 'CREATE TABLE t (id int)');
$leader->safe_psql('postgres', $_)
  for q{CREATE SUBSCRIPTION feed CONNECTION 'host=127.0.0.1 port=1' PUBLICATION feed WITH (connect = false)},
  'ALTER SUBSCRIPTION feed ENABLE';
$leader->safe_psql('postgres', q{SELECT quorum.settings_set('quorum.pgbouncer', 'host=127.0.0.1 port=1 user=admin')});
$cluster->wait_until('it is common', sub { ($cluster->ask($second, 'SHOW quorum.pgbouncer') // '') ne '' });
$cluster->wait_for_followers;
$leader->backup('of_leader', backup_options => [ '-X', 'none' ]);
$second->backup('of_follower');
$leader->safe_psql('postgres', 'INSERT INTO t VALUES (1)');
$leader->safe_psql('postgres', q{SELECT pg_create_restore_point('before')});
$leader->safe_psql('postgres', 'INSERT INTO t VALUES (2)');
$leader->safe_psql('postgres', q{SELECT quorum.settings_set('archive_mode', 'on')});    # changed after the backups
archive_all();

# ---- point-in-time recovery while the cluster is running ------------------------------------

my $term = $cluster->ask($leader, 'SELECT term FROM quorum.status');
my $copy =
  restored('moment', $leader, 'of_leader', "recovery_target_name = 'before'\nrecovery_target_action = 'promote'\n");
is($cluster->ask($copy, 'SELECT string_agg(id::text, $$,$$) FROM t'),
	'1', 'a backup of the leader is restored to a moment');
ok(defined $cluster->ask($copy, 'INSERT INTO t VALUES (3)'), '... and takes writes');
is($cluster->ask($copy, 'SELECT membership FROM quorum.status'), 'none', '... as a member of no cluster');
like(
	slurp_file($copy->logfile),
	qr/LOG:  quorum: this server was restored from a backup of a member/,
	'... which its log says');
$copy->stop('immediate');
$copy->start;
ok(defined $cluster->ask($copy, 'INSERT INTO t VALUES (4)'), 'after a crash it is a primary again');

# The copy must not archive, because its new timeline ID is the one that the cluster's next term will use.
is($cluster->ask($copy, 'SHOW archive_mode'), 'off', 'it does not archive into the archive of the cluster');
is($cluster->ask($copy, 'SHOW max_logical_replication_workers'), '0', '... nor take what is published for it');
like(findings($copy), qr/restored copy, and does not archive/, '... which quorum.check() says');
$copy->safe_psql('postgres', 'ALTER SYSTEM RESET archive_mode');
$copy->stop('fast');
my $taken = join ' ', sort glob("$archive/*");
$copy->append_conf('postgresql.conf', 'archive_mode = on');
$copy->start;
like(
	findings($copy),
	qr/uses the same WAL archive as the original cluster/,
	'turned on with the same command it is named');
$copy->append_conf('postgresql.conf', "archive_command = 'true'");
$copy->reload;
$cluster->wait_until('no finding', sub { return findings($copy) eq '' });
pass('with an archive of its own it is not');
$copy->stop('immediate');
is($cluster->ask($leader, 'SELECT term FROM quorum.status'), $term, 'the cluster was not disturbed');

# A member's backup contains standby.signal, so also test point-in-time recovery in standby mode.
$copy =
  restored('standby', $leader, 'of_leader', "recovery_target_name = 'before'\nrecovery_target_action = 'promote'\n", 1);
is($cluster->ask($copy, 'SELECT string_agg(id::text, $$,$$) FROM t'),
	'1', 'with standby.signal it is restored to a moment as well');
is($cluster->ask($copy, 'SELECT membership FROM quorum.status'), 'none', '... and a member of no cluster');
unlike(slurp_file($copy->logfile), qr/promotion to timeline \d+ canceled/, '... at once');
$copy->stop('immediate');

# ---- recovery of a standby's backup to the end of WAL ---------------------------------------

my $port = PostgreSQL::Test::Cluster::get_free_port();
$copy = restored('end', $second, 'of_follower', "quorum.address = '127.0.0.1:$port'\n");
is($cluster->ask($copy, 'SELECT count(*) FROM t'), '2', 'a backup of a follower is restored to the end');
is($cluster->ask($copy, 'SHOW synchronous_standby_names'), '', '... and its commits wait for nobody');
my ($hint) = slurp_file($copy->logfile) =~ /HINT: .*(To create a new cluster from this server.*)/;
follow_advice(
	'restored-copy', $hint // '',
	with => { init => 'init --yes' },
	solved => sub { $cluster->on($copy, 'SELECT membership, quorum.is_encrypted() FROM quorum.status') eq 'member|t' });
my $still = $cluster->ask($copy, q{SELECT what || ': ' || hint FROM quorum.check() WHERE what LIKE '%subscription%'})
  // '';
like(
	$still,
	qr/^1 subscription is enabled, and receives nothing: .*max_logical_replication_workers=4/,
	'... and says that its subscription stands still');
$cluster->ask($copy, $_)
  for map { s/SUBSCRIPTION \S+/SUBSCRIPTION feed/r } $still =~ /((?:ALTER|DROP) SUBSCRIPTION [^,]+)/g;
is($cluster->ask($copy, 'SELECT count(*) FROM pg_subscription'),
	'0', '... which ends as it says, without a word to the publisher');
$copy->restart;
is( $cluster->ask(
		$copy, q{SELECT (array_agg(setting ORDER BY seqno DESC))[1] FROM pg_file_settings WHERE name = 'archive_mode'}),
	'off',
	'... and does not take the archive of the old one for its next start');
is($cluster->ask($copy, 'SHOW quorum.pgbouncer'), '', '... nor its pgbouncers');
is( $cluster->ask($copy, q{SELECT string_agg(name || '=' || value, ' ' ORDER BY name) FROM quorum.settings}),
	'archive_mode=off quorum.pgbouncer=',
	'... nor do those who join it');
$copy->stop('immediate');

# ---- a member is not mistaken for a restored backup -----------------------------------------

# Create recovery.signal in a member's data directory without restoring a backup.
$third->stop('fast');
append_to_file($third->data_dir . '/recovery.signal', '');
$third->append_conf('postgresql.conf', "restore_command = 'cp $archive/%f %p'");
$cluster->start($third);
is_eventually(sub { $cluster->ask($third, 'SELECT membership, pg_is_in_recovery() FROM quorum.status') },
	'misconfigured|t', 'a member with a recovery.signal stays a standby');
$third->stop('fast');
unlink $third->data_dir . '/recovery.signal' or die "unlink: $!";
$cluster->start($third);
$cluster->wait_for_followers;

# Give a member a recovery target, which would make it attempt a promotion at every start.
my $settings = slurp_file($third->data_dir . '/postgresql.conf');
$leader->safe_psql('postgres', 'CREATE TABLE beyond ()');
$cluster->wait_for_replay($third);
$third->stop('immediate');
$third->append_conf('postgresql.conf', "recovery_target = 'immediate'\nrecovery_target_action = 'promote'");
my $from = $cluster->log_size($third);

# Use pg_ctl directly, because the server may exit before start_without_waiting() sees its postmaster.pid.
system_or_bail('pg_ctl', '-W', '-s', '-D', $third->data_dir, '-l', $third->logfile, 'start');
ok($cluster->wait_for_log($third, qr/HINT:  A member of a cluster must not have a recovery target/, $from),
	'a member with a recovery target says so');
$cluster->wait_until('its end', sub { return !-e $third->data_dir . '/postmaster.pid' });
$third->_update_pid(0);
is(scalar(() = $cluster->log_since($third, $from) =~ /promotion to timeline \d+ canceled/g),
	1, '... and ends, after one start');
write_file($third->data_dir . '/postgresql.conf', $settings);
$cluster->start($third);
$cluster->wait_for_followers;

# Simulate a delta restore, which leaves unchanged files in place.  The member keeps its original state file,
# but loses WAL that it has acknowledged.
sub restore_in_place
{
	my ($node, $backup) = @_;
	my $data = $node->data_dir;

	system_or_bail(
		'find', $data, '-mindepth', '1', '-maxdepth', '1',
		'!', '-name', 'pg_quorum*', '!', '-name', '*.conf',
		'-exec', 'rm', '-r', '{}', '+');
	system_or_bail('sh', '-c', "cd '$backup' && cp -a \$(ls | grep -v '^pg_quorum\\|conf\$') '$data/'");
	$cluster->write_secret($node, $cluster->secret);    # a backup lacks the key directory
	return;
}
$third->backup('of_third');
my $state = slurp_file($third->data_dir . '/pg_quorum/state');
$leader->safe_psql('postgres', 'INSERT INTO t VALUES (5)');
$cluster->wait_for_replay($third);
$third->stop('fast');
is(slurp_file($third->data_dir . '/pg_quorum/state'), $state, 'the state has not changed since the backup');
restore_in_place($third, $third->backup_dir . '/of_third');
$cluster->kill_all($leader);
my $size = $cluster->log_size($third);
$cluster->start($third);
like(
	$cluster->log_since($third, $size),
	qr/this member was restored from a backup, and will not vote/,
	'a member whose data were restored in place does not vote');
$cluster->start($leader);
$cluster->wait_for_followers;
is($cluster->ask($cluster->leader, 'SELECT max(id) FROM t'), '5', '... nothing is lost, and it follows again');

archive_all() if $leader == $cluster->leader;
$third->stop('fast');
restore_in_place($third, $third->backup_dir . '/of_third');
unlink $third->data_dir . '/standby.signal';
append_to_file($third->data_dir . '/recovery.signal', '');
$cluster->start($third);
$cluster->wait_until('a primary', sub { return ($cluster->ask($third, 'SELECT pg_is_in_recovery()') // '') eq 'f' });
is($cluster->ask($third, 'SELECT membership FROM quorum.status'),
	'none', 'restored in place with recovery.signal it is an ordinary server');
ok(defined $cluster->ask($third, 'INSERT INTO t VALUES (6)'), '... that takes writes');
isnt($cluster->ask($cluster->leader, 'SELECT max(id) FROM t'), '6', '... of which the cluster knows nothing');

done_testing();
