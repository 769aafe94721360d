# Test that "pg_quorum settings" and "pg_quorum hba" report the true state of a delayed standby, although its
# configuration tables are hours out of date.

use QuorumTest;
use POSIX ();
use QuorumByCommand qw(:DEFAULT command_output command_or_bail);
use QuorumStrict without => ['final_reject'];    # it would hide the cluster-wide rules

my $late = 4;
my @as_dba = ('-D', directory(1), '-U', 'dba');
sub started { return ask($late, 'SELECT pg_postmaster_start_time()') }

command_or_bail('init', '--initdb', '--allow=127.0.0.1/32', place(1), @settings, '--set=max_locks_per_transaction=128',
	"--token-file=$token");
ask(1, "CREATE ROLE dba SUPERUSER LOGIN PASSWORD 'of dba'");
command_or_bail('hba', '-D', directory(1), 'add', 'host all dba 127.0.0.0/8 scram-sha-256');
command_or_bail('join', place($_), @settings, $_ == $late ? '--delay=10h' : (), "\@$token") for 2 .. 4;
local $ENV{PGPASSWORD} = 'of dba';
wait_until('a healthy cluster', sub { (command_output('status', @as_dba))[0] == 0 });

like(
	command_or_bail('hba', @as_dba, 'add', q{host "it's" all 10.0.0.0/24 scram-sha-256}),
	qr/^added on n1, n2, n3, n4$/m,
	'a rule is added on the late member, as the command says');

# ---- a local override with ALTER SYSTEM ----------------------------------------------------------

like(
	command_or_bail('settings', @as_dba, '--yes', 'work_mem=7MB'),
	qr/^ work_mem = 7MB +all +$/m,
	'a value that all have');
ask($late, q{ALTER SYSTEM SET work_mem = '9MB'});
my ($rc, $said) = command_output('settings', @as_dba);
like($said, qr/^ work_mem = 7MB +all +differs on n4$/m, 'another value on the late member is shown');
is($rc, 1, '... with exit code 1');
like(
	command_or_bail('settings', @as_dba, '--yes', '--member=n4', 'work_mem=8MB'),
	qr/^ work_mem = 7MB +all +\n work_mem = 8MB +n4 +$/m,
	'a value of its own is no difference');

# ---- settings that need a restart ----------------------------------------------------------------

like(
	command_or_bail('settings', @as_dba, '--yes', '--no-restart', 'max_files_per_process=900'),
	qr/^ max_files_per_process = 900 +all +after a restart of n1, n2, n3, n4$/m,
	'it is named among those that need a restart');
command_or_bail('restart', @as_dba, '--yes', '--pending');
is(ask($late, 'SHOW max_files_per_process'), '900', '... and has the value afterwards');

my $since = started();
$said = command_or_bail('settings', @as_dba, '--yes', 'max_locks_per_transaction=64');
is(join(' ', map { ask($_, 'SHOW max_locks_per_transaction') } 1 .. 4),
	'64 64 64 128', 'it keeps a larger value that its WAL asks for');
like(
	$said,
	qr/^ max_locks_per_transaction = 64 +all +128 on n4, which needs that value to replay older WAL$/m,
	'... as the command says');
is(started(), $since, '... and does not restart in vain');
like(command_or_bail('restart', @as_dba, '--yes', '--pending'), qr/^no member needs a restart$/m, '... later either');

# ---- an access rule is removed manually ----------------------------------------------------------

# With PostgreSQL 16 and later, the cluster-wide rules are in pg_quorum.hba, which pg_hba.conf includes.
my ($hba) = grep { -e } map { directory($late) . "/$_" } 'pg_quorum.hba', 'pg_hba.conf';
my $rules = slurp_file($hba);
unlink $hba;
append_to_file($hba, $rules =~ s/^host "it's".*\n//mr);
like(
	(command_output('hba', @as_dba))[1],
	qr/^ host "it's" .* is missing on n4$/m,
	'a rule that somebody has taken away there is shown');

# ---- the delayed standby receives no WAL ---------------------------------------------------------

ask($late, $_)
  for q{ALTER SYSTEM SET quorum.conninfo = 'sslmode=verify-full sslrootcert=missing.crt'}, 'SELECT pg_reload_conf()';
wait_until(
	'it receives no WAL',
	sub {
		ask(leader(), q{SELECT pg_terminate_backend(pid) FROM pg_stat_replication WHERE application_name = 'quorum_4'});
		return (ask($late, 'SELECT reason FROM quorum.status') // '') =~ /root certificate file/;
	});
($rc, $said) = command_output('settings', @as_dba, '--yes', 'random_page_cost=2');
like(
	$said,
	qr/^ random_page_cost = 2 +all +not yet applied on n4$/m,
	'what cannot come to it is not blamed on its files');
like($said, qr/warning: member "n4" is not receiving WAL, so changes do not reach it/, '... but on the WAL');
is($rc, 1, '... and is not done');

# ---- the delayed standby does not respond --------------------------------------------------------

# Include a FIFO in the configuration.  Only the settings query reads the configuration files, so only that query hangs.
append_to_file(directory($late) . '/postgresql.auto.conf', "include 'a_pipe'\n");
POSIX::mkfifo(directory($late) . '/a_pipe', 0644) or die "mkfifo: $!";
like(
	(command_output('settings', @as_dba))[1],
	qr/"n4" does not respond/,
	'a late member whose answer does not come is named');

done_testing();
