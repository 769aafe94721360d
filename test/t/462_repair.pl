# Test the repair of a damaged member from an undamaged one.  Invalid WAL is replaced, a clone tries one source after
# another, and the old data is kept until a source is known to be readable (rules W10 and W11).

use QuorumTest;
use QuorumPreload;
use QuorumRejoin;
use QuorumState ();

my $flags = PostgreSQL::Test::Utils::tempdir();
my $cluster = QuorumCluster->new(
	'repair',
	lease => 3000,
	initdb => ['--wal-segsize=4'],
	conf => "autovacuum = off\nwal_keep_size = 64MB\nwal_buffers = 64kB");
my ($n1, $n2, $n3) = $cluster->nodes;

$n1->safe_psql('postgres',
	'CREATE TABLE t (id int, filler text); CREATE TABLE cold AS SELECT generate_series(1, 5000) AS id');
$n1->safe_psql('postgres', 'VACUUM FREEZE cold');
my $cold = $n1->safe_psql('postgres', "SELECT pg_relation_filepath('cold')");
$cluster->wait_for_followers;

# Invert some bytes of a file.  A second call restores them.
sub flip { my ($node, $file, $offset) = @_; return flip_bits($node->data_dir . "/$file", $offset, "\xff" x 64) }

sub evidence { return $_[0]->data_dir . "/pg_quorum/pgsql_tmp.damage.$_[1]" }

sub has_all_rows
{
	my ($node, $what) = @_;
	my $count;

	# A damaged leader may switch over at any moment, possibly to this node.
	$cluster->wait_for_followers($node);
	$cluster->wait_until(
		"replay of $node->{quorum_name}",
		sub {
			($count, my $lsn) = split /\|/,
			  $cluster->ask($cluster->leader, 'SELECT count(*), pg_current_wal_flush_lsn() FROM t') // return 0;
			return ($cluster->ask($node, "SELECT NOT pg_is_in_recovery() OR pg_last_wal_replay_lsn() >= '$lsn'") // '')
			  eq 't';
		});
	is($cluster->ask($node, 'SELECT count(*), (SELECT sum(id) FROM cold) FROM t'), "$count|12502500", $what);
	return;
}

# Run "pg_quorum rejoin --clone".  Returns its output with the exit code, and what the server logged meanwhile.
sub reclone
{
	my ($node) = @_;
	my $offset = $cluster->log_size($node);
	my $output;

	IPC::Run::run([ $node->installed_command('pg_quorum'), 'rejoin', '--clone', '--wait=120', '-D', $node->data_dir ],
		'<', \undef, '>&', \$output);
	return ($output . 'exit ' . ($? >> 8), $cluster->log_since($node, $offset));
}

# Stop n3, write WAL, corrupt it in the current segment of the given members, and start n3 again.
sub start_behind_damaged_wal
{
	my (@damaged) = @_;

	$n3->stop;
	$n1->safe_psql('postgres', 'INSERT INTO t VALUES (0); SELECT pg_switch_wal()');
	$n1->safe_psql('postgres', "INSERT INTO t SELECT i, repeat('x', 200) FROM generate_series(1, 8000) i");
	$n1->safe_psql('postgres', 'CHECKPOINT');
	my $segment = $n1->safe_psql('postgres', 'SELECT pg_walfile_name(pg_current_wal_lsn())');
	$cluster->wait_for_replay($n2);
	flip($_, "pg_wal/$segment", 500_000) for @damaged;
	my $offset = $cluster->log_size($n3);
	$cluster->start($n3);
	return ($offset, "pg_wal/$segment");
}

my $before_request = $cluster->log_size($n1);
PostgreSQL::Test::Utils::append_to_file($n1->data_dir . '/pg_quorum/pgsql_tmp.clone_request', "running\n");
$n1->reload;
ok($cluster->wait_for_log($n1, qr/the requested clone is not possible: it is the leader/, $before_request),
	'a leader refuses a request for a clone');

# ---- invalid WAL ----

my ($offset, $segment) = start_behind_damaged_wal($n1);
has_all_rows($n3, 'a standby gets past WAL that is damaged on the leader');
my $log = $cluster->log_since($n3, $offset);
like(
	$log,
	qr/replacing the invalid WAL record at \S+ on this member with a copy from n2/,
	'... with a copy from the other standby');
unlike($log, qr/restarting in place/, '... and without a restart');
my @bytes = map { substr(PostgreSQL::Test::Utils::slurp_file($_->data_dir . "/$segment"), 500_000, 64) } $n2, $n3;
ok($bytes[0] eq $bytes[1], '... and keeps the valid copy');
$cluster->wait_for_leader(not => $n1);
like(
	$cluster->log_since($n1, $before_request),
	qr/handing term \d+ over/,
	'the leader with the invalid record hands over');
$cluster->wait_until('the end of the damage', sub { !-e evidence($n1, 'wal') });
$cluster->wait_for_followers;
$cluster->let_lead($n1);

# From here on the leader behaves like one of release 1.3, which cannot be notified of its invalid WAL.
$n1->safe_psql('postgres', 'ALTER FUNCTION quorum.report_invalid_wal RENAME TO unavailable');

($offset) = start_behind_damaged_wal($n1, $n2);
ok($cluster->wait_for_log($n3, qr/cloning from n2 \(member ID \d+\), which is a standby/, $offset),
	'without a valid copy it clones, from a standby');
has_all_rows($n3, '... and has all rows');
ok(!-e evidence($n3, 'wal'), '... and is not damaged any more');

$n3->append_conf('postgresql.conf', "quorum.auto_clone = off\nquorum.auto_rewind = off");
($offset) = start_behind_damaged_wal($n1, $n2);
ok($cluster->wait_for_log($n3, qr/HINT:  Run "pg_quorum rejoin --clone -D /, $offset),
	'if it may not clone, it names the command');
ok(-e evidence($n3, 'wal'), '... and is damaged');

# ---- choosing the source of a clone --------------------------------------------------------------

$n2->safe_psql('postgres', 'CHECKPOINT');
flip($n2, $cold, 12_000);
(my $output, $log) = reclone($n3);
like($output, qr/n3 has been cloned, and streams again\nexit 0$/, 'the command clones a running member');
like(
	$log,
	qr/could not clone from n2, trying n1 instead: pg_basebackup: checksum error/,
	'... from the next source after a failure');
has_all_rows($n3, '... which has all rows then');
ok(!-e evidence($n3, 'wal'), '... and has no evidence of damage any more');

PostgreSQL::Test::Utils::append_to_file(evidence($_, 'page'), 'by the test') for $n1, $n2;
($output, $log) = reclone($n3);
like(
	$output,
	qr/the leader n1 is damaged, and no undamaged standby can be copied.*exit 1$/s,
	'members that are known to be damaged are not copied');
has_all_rows($n3, '... and the member continues with its data');
unlink evidence($n1, 'page');
symlink(evidence($n1, 'page'), evidence($n1, 'page')) or die "could not create a link: $!";
like((reclone($n3))[0], qr/the leader n1 is damaged.*exit 1$/s, 'nor is a member whose evidence cannot be read');
unlink evidence($n1, 'page');

# ---- too little disk space for both the old data and the clone -----------------------------------

my $full_disk = QuorumPreload::library('full_at_boot',
	QuorumPreload::full_disk_code(qq{strstr(path, "pgsql_tmp.rewind") != NULL && access("$flags/full", F_OK) == 0}));
$n3->stop;
$n3->append_conf('postgresql.conf', "quorum.auto_clone = on\nquorum.auto_rewind = on");
{
	local $ENV{LD_PRELOAD} = $full_disk;
	$cluster->start($n3);
}
$cluster->wait_for_followers($n3);
PostgreSQL::Test::Utils::append_to_file("$flags/full", '');
flip($n1, $cold, 12_000);
($output, $log) = reclone($n3);
like($output, qr/n1 cannot read its data: .*checksum.*exit 1$/s, 'a source is read before removing the old data');
unlike($log, qr/removing the old data/, '... and they stay if that fails');
has_all_rows($n3, '... with all rows');

# ---- cloning the leader, and a stopped member ----------------------------------------------------

$cluster->let_lead($n3);
$n2->stop;
($output) = reclone($n2);
$n2->_update_pid(1);
like($output, qr/n2 has been cloned.*exit 0$/s, 'the command starts and clones a stopped member');
($output, $log) = reclone($n1);
like($log, qr/cloning from n2/, '... which is a source again');
has_all_rows($_, "$_->{quorum_name} has sound pages again") for $n1, $n2;
($output, $log) = reclone($n3);
like($output, qr/is now the leader instead of n3.*n3 has been cloned.*exit 0$/s, 'a leader hands over first');
like($log, qr/can read all of its data.*removing the old data/s, '... and removes its old data for a readable source');
has_all_rows($n3, '... and has all rows');

# ---- recovery cannot start ----

my $lost = $cluster->leader;
$cluster->wait_for_followers;
$lost->safe_psql('postgres', 'CHECKPOINT; INSERT INTO t VALUES (0)');
$cluster->kill_all($lost);
unlink grep { m{/[0-9A-F]{24}$} } glob($lost->data_dir . '/pg_wal/*');
my $leader = $cluster->wait_for_leader(not => $lost);
my ($standby) = grep { $_ != $lost && $_ != $leader } $cluster->nodes;
$standby->stop;
$cluster->wait_for_answer('the end of the leadership', $leader, 'SELECT pg_is_in_recovery()', 't');
$offset = $cluster->log_size($lost);
$cluster->start_without_waiting($lost);
ok($cluster->wait_for_log($lost, qr/waiting for a member from which to clone this one/, $offset),
	'a member whose recovery cannot start waits for a leader');
ok(!-e QuorumRejoin::journal($lost), '... and changes nothing meanwhile');
ok(-e evidence($lost, 'recovery'), '... but is damaged');
$cluster->start($standby);
has_all_rows($lost, '... and is cloned when there is one');
ok(!-e evidence($lost, 'recovery'), '... which removes the evidence');

# ---- replay fails on the only standby that has a commit (rule W23) ----

$cluster->wait_for_followers;
$leader = $cluster->leader;
my ($failing, $behind) = $cluster->followers;
my $large_objects =
  $failing->data_dir . '/' . $leader->safe_psql('postgres', "SELECT pg_relation_filepath('pg_largeobject')");
$cluster->kill_all($behind);
$failing->safe_psql('postgres', 'SELECT pg_wal_replay_pause()');
my $inserted =
  $leader->safe_psql('postgres', "SELECT pg_current_wal_insert_lsn() - '0/0' FROM lo_from_bytea(4711, 'x')");
$cluster->kill_all($leader, $failing);
unlink $large_objects and mkdir $large_objects or die "$large_objects: $!";
$cluster->start_without_waiting($failing);
$cluster->start($behind);
like_eventually(
	sub {
		IPC::Run::run([ 'pg_quorum', 'status', '-D', $behind->data_dir ], '<', \undef, '>&', \my $status);
		return $status;
	},
	qr/$failing->{quorum_name}: recovery fails: could not \w+ file/,
	'status shows the error of a failed replay');
cmp_ok(QuorumState::of($failing)->{votes_by}[1], '>', $inserted, '... and the member votes by the end of its WAL');
ok(-d $large_objects, '... and keeps its data');
$cluster->kill_all($behind);
$cluster->start($leader);
is_eventually(sub { $cluster->ask($failing, 'SELECT lo_get(4711)') },
	'\x78', '... until it has elected a member with its commit, and cloned that one');
$cluster->start($behind);

# ---- a clone request that is pending during an election ------------------------------------------

sub request_file { return $_[0]->data_dir . '/pg_quorum/pgsql_tmp.clone_request' }

$cluster->wait_for_followers;
my $former = $cluster->leader;
($leader, $standby) = grep { $_ != $former } $cluster->nodes;
$standby->stop;
$former->safe_psql('postgres', 'INSERT INTO t VALUES (0)');
$cluster->kill_all($former);
$offset = $cluster->log_size($leader);
PostgreSQL::Test::Utils::append_to_file(request_file($leader) . '.new', "running\n");
rename(request_file($leader) . '.new', request_file($leader)) or die "rename: $!";
$leader->reload;
$cluster->start($standby);
$cluster->wait_until('the result of the request',
	sub { PostgreSQL::Test::Utils::slurp_file(request_file($leader)) ne "running\n" });
is( PostgreSQL::Test::Utils::slurp_file(request_file($leader)),
	"failed\nit has become the leader",
	'a member that is elected drops its request for a clone');
like(
	$cluster->log_since($leader, $offset),
	qr/the requested clone is canceled, because this member has become the leader/,
	'... with a warning');
$cluster->wait_for_followers($standby);

# ---- clones that fail during the copy, or during recovery ----------------------------------------

my $bad_copies = QuorumPreload::library('bad_copies', <<"C");
#define _GNU_SOURCE
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
__attribute__((constructor)) static void fail_copy(void)
{
	if (strcmp(program_invocation_short_name, "pg_basebackup") == 0 && access("$flags/no_copy", F_OK) == 0)
		_exit(1);
}
__attribute__((destructor)) static void damage_verified_copy(void)
{
	FILE *file;
	if (strcmp(program_invocation_short_name, "pg_verifybackup") == 0 &&
		(file = fopen("pg_quorum/pgsql_tmp.rewind/data/pg_logical/replorigin_checkpoint", "w")) != NULL)
	{
		fputs("no magic number", file);
		fclose(file);
	}
}
C

# Start a server that will exit without accepting connections, and return what it has logged by then.
sub run_until_exit
{
	my ($node, $last_message) = @_;
	my $from = $cluster->log_size($node);

	PostgreSQL::Test::Utils::system_or_bail('pg_ctl', '-W', '-s', '-D', $node->data_dir, '-l', $node->logfile, 'start');
	$cluster->wait_for_log($node, $last_message, $from);
	$cluster->wait_until('the exit of the server', sub { !-e $node->data_dir . '/postmaster.pid' });
	return $cluster->log_since($node, $from);
}

{
	local $ENV{LD_PRELOAD} = $bad_copies;
	PostgreSQL::Test::Utils::append_to_file("$flags/no_copy", '');
	unlink request_file($former);
	PostgreSQL::Test::Utils::append_to_file(request_file($former), "stopped\n");
	$offset = $cluster->log_size($former);
	$cluster->start_without_waiting($former);
	$cluster->wait_for_log($former, qr/This was attempt 1 of/, $offset);

	# Meanwhile, request a clone of the other standby too, which has no disk space to keep its old data.
	$standby->stop;
	unlink request_file($standby);
	PostgreSQL::Test::Utils::append_to_file(request_file($standby), "stopped\n");
	$offset = $cluster->log_size($standby);
	{
		local $ENV{LD_PRELOAD} = $full_disk;
		$cluster->start_without_waiting($standby);
	}
	$cluster->wait_for_log($standby, qr/This was attempt 1 of|removing the old data/, $offset);
	like(
		$cluster->log_since($standby, $offset),
		qr/the old data are kept while no other standby is running/,
		'two standbys do not remove their data at the same time');
	unlink "$flags/full";
	$cluster->wait_for_followers($standby);

	$cluster->kill_all($former);
	unlink request_file($former), "$flags/no_copy";
	$former->append_conf('postgresql.conf', 'quorum.auto_clone = off');
	$log = run_until_exit($former, qr/cannot be started/);
	like(
		$log,
		qr/HINT:  Correct the cause, then run "pg_quorum rejoin --clone/,
		'a failed clone at startup names the command that repeats it');
	unlike($log, qr/bootstrap|without pg_quorum/, '... and does not suggest a new cluster from the damaged data');

	$former->append_conf('postgresql.conf', 'quorum.auto_clone = on');
	$log = run_until_exit($former, qr/recovery has failed after 3 consecutive clones/);
	is( join(' ', $log =~ /quorum: cloning from (n\d)/g),
		join(' ', map { $_->{quorum_name} } $standby, $leader, $standby),
		'a clone on which recovery fails is repeated from the next source, three times in all');
}
($output) = reclone($former);
$former->_update_pid(1);
like($output, qr/has been cloned.*exit 0$/s, '... and the command clones it after that');
has_all_rows($former, '... with all rows');

# ---- join ----

{
	my $token = "$flags/token";
	my @ports = map { PostgreSQL::Test::Cluster::get_free_port() } 1, 2;

	$cluster->wait_for_followers;
	PostgreSQL::Test::Utils::append_to_file($_, 'by the test')
	  for evidence($standby, 'page'), evidence($former, 'page.123'), "$flags/no_copy";
	PostgreSQL::Test::Utils::system_or_bail($leader->installed_command('pg_quorum'),
		'token', '-D', $leader->data_dir, "--token-file=$token");
	local $ENV{LD_PRELOAD} = $bad_copies;
	IPC::Run::run(
		[
			$leader->installed_command('pg_quorum'),
			'join', '-D', "$flags/n4", '--name=n4', "--address=127.0.0.1:$ports[0]",
			"--port=$ports[1]", "\@$token"
		],
		'<',
		\undef,
		'>&',
		\$output);
	is( join(' ', $output =~ /^copying (n\d)/mg),
		join(' ', map { $_->{quorum_name} } $former, $leader),
		'join skips a damaged standby, but not one with a leftover temporary file') or diag($output);
	unlink evidence($standby, 'page'), evidence($former, 'page.123');
}

# ---- a diverged member whose leader is damaged ----

# After the failover, a restartpoint would make the standby a source for the rewind.  A checkpointer that has skipped a
# restartpoint tries again every 15 s, so let each standby complete one now.  Ours is skipped if such an attempt has
# just preceded it, which cannot happen twice in a row.
for (1 .. 2)
{
	$leader->safe_psql('postgres', 'CHECKPOINT');
	for my $node ($cluster->followers)
	{
		$cluster->wait_for_replay($node);
		$node->safe_psql('postgres', 'CHECKPOINT');
	}
}

my $diverged = $leader;
my @writers = $cluster->write_alone($diverged, 'INSERT INTO t VALUES (-1)');
$leader = $cluster->fail_over($diverged);
($standby) = grep { $_ != $diverged && $_ != $leader } $cluster->nodes;
$cluster->wait_for_followers($standby);

# Mark the leader as damaged.  A running leader does not read the marker file itself, so it does not switch over.
PostgreSQL::Test::Utils::append_to_file(evidence($leader, 'page'), 'by the test');
$offset = $cluster->log_size($diverged);
{
	local $ENV{LD_PRELOAD} = QuorumPreload::clock();
	$cluster->start_without_waiting($diverged);
}
ok($cluster->wait_for_log($diverged, qr/not rewound: the leader n\d is damaged\n.*rewind attempt 3/, $offset),
	'a diverged member is not rewound from a damaged leader');
PostgreSQL::Test::Utils::append_to_file($diverged->data_dir . '/clock_is_ahead', '');    # skips the delay before the clone
ok( $cluster->wait_for_log(
		$diverged, qr/cloning from $standby->{quorum_name} \(member ID \d+\), which is a standby/, $offset),
	'... but clones the sound standby');
has_all_rows($diverged, '... and has all rows');

done_testing();
