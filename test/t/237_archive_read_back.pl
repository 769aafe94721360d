# Test the promise about backups: after each accident, either "pg_quorum check" reports the archive, or PostgreSQL's
# own recovery of the last backup reaches the last archived commit.  Also test which backups the cluster knows of.

use QuorumTest;
use File::Copy;
use QuorumAlerts;
use QuorumArchive;
use QuorumHttp;
use QuorumPreload;

# A failure is reported when it has lasted for a minute.  That takes six seconds with this clock.
my $clock = QuorumPreload::library('fast_archive_clock', <<'C');
#define _GNU_SOURCE
#include <dlfcn.h>
#include <string.h>
#include <time.h>
static int (*next)(clockid_t, struct timespec *);
static const char **worker;
__attribute__((constructor)) static void find_symbols(void)
{
	next = dlsym(RTLD_NEXT, "clock_gettime");
	worker = dlsym(RTLD_DEFAULT, "MyBgworkerEntry");
}
int clock_gettime(clockid_t clock, struct timespec *now)
{
	if (!next)
		find_symbols();
	int result = next(clock, now);
	if (clock == CLOCK_MONOTONIC && worker && *worker && strcmp(*worker, "pg_quorum archive") == 0)
	{
		now->tv_sec = now->tv_sec * 10 + now->tv_nsec / 100000000;
		now->tv_nsec = now->tv_nsec % 100000000 * 10;
	}
	return result;
}
C
local $ENV{LD_PRELOAD} = $clock;

# Files beside a data directory cause the accidents of that member.  The directory "local" is an unmounted archive.
my $archive = QuorumArchive->new;
my $cluster = QuorumCluster->new('read_back', nodes => 3, initdb => $archive->initdb, conf => $archive->conf . <<"END");
archive_command = 'test -e ../drops || if test -d ../local; then cp %p ../local/new && mv ../local/new ../local/%f; else $archive->{command} %p %f; fi'
quorum.restore_command = 'echo %f \$WALG_DOWNLOAD_CONCURRENCY >>../asked; test -e ../hangs && echo \$\$ >../hung && exec sleep 600; if test -d ../local; then cp ../local/%f %p; else cp $archive->{files}/%f %p; fi'
END
my ($first, $second, $third) = $cluster->nodes;
my ($rows, $backups, $backup_source) = (0, 0);

sub beside { my ($node, $name) = @_; return $node->data_dir . "/../$name" }
sub reason { my ($node) = @_; return $cluster->on($node, 'SELECT reason FROM quorum.status') }
sub metrics { my ($node) = @_; return (http_get($node, '/metrics'))[1] }

sub asked { my ($node) = @_; return split /\n/, slurp_file(beside($node, 'asked')) }

sub output_of
{
	my ($command, $node, @options) = @_;
	IPC::Run::run([ 'pg_quorum', $command, '-d', $node->connstr('postgres'), @options ],
		'<', \undef, '>&', \my $text, IPC::Run::timeout(120));
	return $text;
}

sub findings
{
	my ($node) = @_;
	return $cluster->on($node,
		q{SELECT string_agg(severity || ': ' || what, E'\n') FROM quorum.check() WHERE topic = 'archive'});
}

# Return the archived LSN, the first unread LSN and the start of the last backup, as the member has stored them.
sub progress
{
	my ($node) = @_;
	return map { hex } (slurp_file($node->data_dir . '/pg_quorum/archived') =~ m{\b0/([0-9A-F]+)}g)[ 0, 5, 7 ];
}

# Commit a row, and wait until the archive command has succeeded for its segment.  Returns the segment's name.
sub archived_row
{
	my $leader = $cluster->leader;
	my $segment = $leader->safe_psql('postgres',
		'INSERT INTO t VALUES (' . ++$rows . '); SELECT pg_walfile_name(pg_switch_wal() - 1)');
	$cluster->wait_until("$segment is archived", sub { (progress($leader))[0] > hex(substr $segment, -8) * 2**20 });
	return $segment;
}

sub wait_until_read_back
{
	my ($what) = @_;
	my $leader = $cluster->leader;
	$cluster->wait_until(
		"$what: all is read back",
		sub {
			my ($archived, $unread) = progress($leader);
			return $unread == $archived && !grep { reason($_) ne '' } $cluster->nodes;
		});
	return;
}

sub back_up
{
	my ($node) = @_;
	my $leader = $cluster->leader;
	my $before = (progress($leader))[2];

	$leader->safe_psql('postgres', 'CHECKPOINT');
	$cluster->wait_for_replay($node) if $node != $leader;
	$node->backup('backup' . ++$backups, backup_options => [ '-X', 'none' ]);
	$backup_source = $node;
	$cluster->wait_until('the leader knows of the backup', sub { (progress($leader))[2] > $before });
	archived_row();
	wait_until_read_back('a new backup');
	return;
}

# The first half of the promise.
sub is_restorable
{
	my ($what) = @_;

	wait_until_read_back($what);
	my $restored = $archive->restore($backup_source, "backup$backups", '');
	is($restored->safe_psql('postgres', 'SELECT count(*) FROM t'), $rows, "$what: a restore has every row");
	$restored->stop('immediate');
	return;
}

# The second half.
sub is_reported
{
	my ($what, $node, $file) = @_;

	$cluster->wait_until("$what: it is reported", sub { reason($node) =~ /^cannot read archived file $file: / });
	like(
		output_of('check', $node),
		qr/^FAIL $node->{quorum_name}: this member cannot read "$file" from the WAL archive - .*new base backup/m,
		"$what: check names the member, the file and the remedy");
	return;
}

sub remove_all_wal_possible
{
	for (1 .. 2)
	{
		archived_row();
		$cluster->on_leader('CHECKPOINT');
		$cluster->wait_for_replay($_), $_->safe_psql('postgres', 'CHECKPOINT') for $cluster->followers;
	}
	return;
}

# ---- which backups count ---------------------------------------------------------------------

$cluster->let_lead($first);
$first->safe_psql('postgres', 'CREATE TABLE t (id int)');
http_open($cluster, $_) for $first, $second;
archived_row();
my $known = (progress($first))[2];    # the test has copied the standbys with ordinary backups
my @basebackup = ('pg_basebackup', '-w', '-c', 'fast', '-X', 'none', '-d');
$first->command_ok([ @basebackup, $first->connstr('postgres'), '--target=blackhole' ], 'a backup that is discarded');
$first->command_fails([ @basebackup, $first->connstr('postgres'), '--target=server:/nonexistent/backup' ],
	'one that fails');
$first->safe_psql('postgres', q{SELECT pg_backup_start('unfinished', true)});
$first->safe_psql('postgres', 'CREATE ROLE application LOGIN');
my $lsn = $first->lsn('flush');
$first->connect_fails(
	$first->connstr('postgres') . " user=application replication=database application_name='pg_quorum backup $lsn'",
	'a role without REPLICATION announces a backup',
	expected_stderr => qr/to start (walsender|WAL sender)/);
archived_row();
wait_until_read_back('at the start');
is((progress($first))[2], $known, 'none of them counts as a backup');

back_up($third);
is(findings($first), 'ok: the WAL archive is up to date', 'a backup from a standby counts');
$cluster->wait_until('every member knows its age', sub { metrics($second) =~ /^pg_quorum_backup_age_seconds \d+$/m });
is_eventually(
	sub {
		$cluster->ask(
			$_, q{SELECT now() - last_backup_at BETWEEN '0' AND '5 min',
			archived_lsn BETWEEN flush_lsn - 2 * pg_size_bytes(current_setting('wal_segment_size')) AND flush_lsn
			FROM quorum.status, quorum.members WHERE is_self});
	},
	't|t',
	"quorum.status on $_->{quorum_name} shows the backup and the progress of the archive") for $first, $second;
ok(!fires('QuorumBackupOld', { first => metrics($first) }), 'a new backup raises no alert');
ok(fires('QuorumBackupOld', { first => metrics($first) =~ s/^(pg_quorum_backup_age_seconds) \d+/$1 777600/mr }),
	'... but it will in nine days');

sub set_max_age
{
	my ($value) = @_;
	$first->safe_psql('postgres', "ALTER SYSTEM SET quorum.backup_max_age = '$value'");
	$first->reload;
	return;
}
set_max_age('1s');
$cluster->wait_until('check warns of an old backup',
	sub { findings($first) =~ /^warning: the last base backup ended more than/m });
set_max_age(0);
$cluster->wait_until('... unless that is turned off',
	sub { findings($first) !~ /warning/ && metrics($first) !~ /backup_age/ });
set_max_age('1d');

# ---- an idle cluster downloads no segment, also if its small file expires --------------------------

is((asked($first))[-1] =~ s/^\S+ //r, '1', 'WAL-G would not prefetch');
for my $round ('a regular test', 'another one')
{
	truncate beside($_, 'asked'), 0 for $cluster->nodes;
	$cluster->wait_until(
		$round,
		sub {
			$_->reload, findings($_) for $cluster->nodes;
			return !grep {
				!grep { /history/ }
				  asked($_)
			} $cluster->nodes;
		});
}
is(join(' ', grep { !/\.history/ } map { asked($_) } $cluster->nodes), '', 'checks and reloads download no segment');
my ($small) = (asked($first))[-1] =~ /(\S+)/;
unlink "$archive->{files}/$small" or die "$small: $!";
$cluster->wait_until('an expired history file is archived again', sub { $archive->has($small) });
unlike(join('', map { $cluster->log_since($_) } $cluster->nodes), qr/from the WAL archive/, '... without an alarm');

# ---- a member with an unmounted archive leads, and WAL is recycled -----------------------------

mkdir beside($second, 'local') or die "mkdir: $!";
my $session = $cluster->session($first);
$session->ask(q{SELECT pg_backup_start('nightly', true)}, 60);
my $slow = IPC::Run::start([ @basebackup, $second->connstr('postgres'), '--target=blackhole', '--max-rate=32k' ],
	'>&', \my $ignored);
$cluster->wait_until('a backup runs on the standby',
	sub { $cluster->on($second, q{SELECT 1 FROM pg_stat_progress_basebackup WHERE backup_streamed > 0}) });
my $said = output_of('switchover', $first, "--to=$second->{quorum_name}");
$slow->kill_kill;
like($said, qr/the switchover aborts a base backup that is running on the leader/, 'a switchover warns of a backup');
like(
	$said,
	qr/a base backup is running on "\w+", and will fail if that member becomes the leader/,
	'... also of one on the next leader');
$cluster->let_lead($second);
my $astray = archived_row();
remove_all_wal_possible();
ok(-e beside($second, "local/$astray") && !$archive->has($astray), 'the leader archives to its own disk');
is_reported('an unmounted archive', $second, '[0-9A-F]{24}');
is_reported('its history file', $third, '[0-9A-F]{8}\.history');
my $problem = qr/$second->{quorum_name} cannot read archived file [0-9A-F]{24}/;
like(output_of('status', $first), qr/\A healthy: .*^ ! $problem/ms, '... and so does status, of a healthy cluster');
$cluster->wait_until('... and the history',
	sub { $cluster->on($second, q{SELECT detail FROM quorum.history WHERE event = 'problem_began'}) =~ $problem });
like($cluster->log_since($second), qr/WARNING:  quorum: could not read "\w+" from the WAL archive/, '... and the log');
like(metrics($second), qr/^pg_quorum_archive_incomplete\{file="[0-9A-F]{24}"\} 1$/m, '... and the metric');
ok(fires('QuorumArchiveIncomplete', { second => metrics($second) }), '... whose alert fires');
is($cluster->on($second, q{SELECT quorum.health() || ' ' || quorum.is_leader()}),
	'healthy true', 'it causes no failover');
$cluster->wait_until(
	'no member retains that WAL',
	sub {
		remove_all_wal_possible();
		return !grep { -e $_->data_dir . "/pg_wal/$astray" } $cluster->nodes;
	});
rename beside($second, 'local'), beside($second, 'unmounted') or die "rename: $!";
$cluster->wait_until('the history file is archived again', sub { reason($third) eq '' });
is_reported('the gap remains', $second, '[0-9A-F]{24}');
copy($_, $archive->{files}) for glob beside($second, 'unmounted/0*[0-9A-F]');
archived_row();
is_restorable('the missing files are copied to the archive');
rename beside($second, 'unmounted'), beside($second, 'local') or die "rename: $!";
archived_row();
is_reported('it is unmounted again, and has the history file', $second, '[0-9A-F]{24}');
rename beside($second, 'local'), beside($second, 'unmounted') or die "rename: $!";
back_up($second);

# ---- such a member leads only briefly ------------------------------------------------------------

mkdir beside($third, 'local') or die "mkdir: $!";
$cluster->let_lead($third);
archived_row();
unlike(
	output_of('switchover', $third, "--to=$first->{quorum_name}"),
	qr/base backup/,
	'a switchover does not warn without a backup');
$cluster->let_lead($first);
rename beside($third, 'local'), beside($third, 'unmounted') or die "rename: $!";
archived_row();
is_reported('the next leader has the right archive', $first, '[0-9A-F]{24}');
back_up($first);

# ---- the command drops a file within one timeline, and reports success; the file appears damaged ---

append_to_file(beside($first, 'drops'), '');
my $dropped = archived_row();
unlink beside($first, 'drops');
is_reported('a dropped segment', $first, $dropped);
append_to_file("$archive->{files}/$dropped", 'x' x 100_000);
truncate beside($first, 'asked'), 0;
findings($first) for 1 .. 20;
cmp_ok(scalar(grep { /$dropped/ } asked($first)), '<', 5, 'checks do not download a damaged segment each time');
ok($archive->has(archived_row()), '... and later WAL is archived');
back_up($first);

# ---- a standby's command hangs -----------------------------------------------------------------

append_to_file(beside($third, 'hangs'), '');
my $hung = $cluster->wait_until('the command hangs',
	sub { -e beside($third, 'hung') && slurp_file(beside($third, 'hung')) =~ /(\d+)\n/ && $1 });
is_reported('a hanging command', $third, '\S+');
ok(!kill(0, $hung), '... and the command was ended');
is(reason($first) . reason($second), '', '... the other members report nothing');
unlink beside($third, 'hangs');
$cluster->wait_until('the repair is noticed', sub { reason($third) eq '' });
mkdir beside($third, 'local') or die "mkdir: $!";
is_reported('a standby without access', $third, '[0-9A-F]{24}');
rmdir beside($third, 'local') or die "rmdir: $!";
unlike(findings($third), qr/cannot read/, '... and the first check after the repair passes');

# ---- a job damages or removes WAL that the backup needs ---------------------------------------------

my ($start) = slurp_file($backup_source->backup_dir . "/backup$backups/backup_label") =~ /\(file (\w{24})\)/;
truncate "$archive->{files}/$start", 8192 or die "$start: $!";
$second->restart;    # otherwise the next day's test would find it
is_reported('a truncated segment', $second, $start);
back_up($first);
is_restorable('a new backup');

# ---- a backup by SQL, and a member without the command --------------------------------------------

$known = (progress($first))[2];
$first->safe_psql('postgres', q{BEGIN; SELECT pg_backup_start('tool', true); SELECT pg_backup_stop(false); ROLLBACK});
$cluster->wait_until('pg_backup_stop() counts', sub { (progress($first))[2] > $known });
$second->safe_psql('postgres', q{ALTER SYSTEM SET quorum.restore_command = ''});
$second->reload;
like(
	output_of('check', $first),
	qr/^(?!ok|WARN|FAIL).*$second->{quorum_name}: the WAL archive is not verified - quorum\.restore_command is not set/m,
	'without the command, the archive is not verified');
is(join(' ', $archive->refused), '', 'no file was archived again with other contents');

done_testing();
