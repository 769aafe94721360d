# Test "pg_quorum join --restored" with a backup that predates the current cluster-wide settings.

use QuorumTest;
use QuorumByCommand qw(:DEFAULT command_output command_or_bail);
use QuorumStrict without => ['final_reject'];    # it would hide the cluster-wide rules

my @as_dba = ('-D', directory(1), '-U', 'dba');

sub shown
{
	my ($number) = @_;
	return ask($number,
		q{SELECT concat_ws(' ', current_setting('max_prepared_transactions'), current_setting('max_files_per_process'))}
	);
}

command_or_bail('init', '--initdb', '--allow=127.0.0.1/32', place(1), @settings, '--set=max_prepared_transactions=20',
	'--set=wal_keep_size=1GB', "--token-file=$token");
ask(1, "CREATE ROLE dba SUPERUSER LOGIN PASSWORD 'of dba'");
command_or_bail('hba', '-D', directory(1), 'add', 'host all dba 127.0.0.0/8 scram-sha-256');
{
	local $ENV{PGPASSFILE} = directory(1) . '/pgsql_tmp.quorum/pgpass';
	my ($rc, @said) = run_it(
		'pg_basebackup', '-D', directory(2), '-c', 'fast', '-h',
		'127.0.0.1', '-p', $port{1}[0], '-U', 'quorum_replicator');
	is($rc, 0, 'a backup') or BAIL_OUT("@said");
}
local $ENV{PGPASSWORD} = 'of dba';

# Replay from the backup will need max_prepared_transactions = 20 and then 30, although the leader ends up with 10.
command_or_bail('settings', @as_dba, '--yes', $_, 'max_files_per_process=900')
  for map { "max_prepared_transactions=$_" } 30, 10;
is(shown(1), '10 900', 'the leader has other settings by now');

my ($rc, $said) = command_output('join', place(2), @settings, '--restored', "\@$token");
is($rc, 0, 'a backup joins whose WAL asks for more than the leader has') or BAIL_OUT($said);
like(
	$said,
	qr/^pg_quorum: hint: .*pg_quorum restart -D \S+ --pending/m,
	'... and says what to type for the newer settings');
command_or_bail('restart', @as_dba, '--yes', '--pending');
is(shown(2), '10 900', '... which it has then');

done_testing();
