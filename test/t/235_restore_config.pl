# Test the configuration of a restored cluster.  It has the cluster-wide settings and access rules of the recovery
# target, admits no client before they apply, and runs no command that could delete from the archive.

use QuorumTest;
use QuorumAdvice;
use QuorumByCommand qw(:DEFAULT command command_output command_or_bail);
use QuorumStrict
  admit => [ 'local replication all peer', 'host postgres client 127.0.0.1/32 trust' ],
  without => ['final_reject'];    # it hides cluster-wide rules

my $base = PostgreSQL::Test::Utils::tempdir();
my ($archive, $backup, $ran) = map { "$base/$_" } qw(archive backup ran);
my $fetch = "cp $archive/%f %p";
my @restore = (@settings, "--from=$fetch", '--no-archive', "--token-file=$token.restored");

sub archiving_to { return "cp %p $_[0]/%f.new && mv $_[0]/%f.new $_[0]/%f" }
sub rule_for { return "host postgres $_[0] 127.0.0.1/32 trust" }

sub change
{
	my (@calls) = @_;
	return ask(1, 'SELECT ' . join ', ', map { "quorum.$_" } @calls) // die "failed: @calls\n";
}

sub archive_all
{
	my $wal = ask(1, 'SELECT pg_walfile_name(pg_switch_wal() - 1)');
	wait_until("$wal in the archive", sub { return -f "$archive/$wal" });
	return;
}

# Return the error with which a node rejects the role over TCP, or ''.
sub login_error
{
	my ($number, $role) = @_;
	return (run_it('psql', '-Xw', "host=127.0.0.1 port=$port{$number}[0] dbname=postgres user=$role", '-c', ''))[2];
}

sub admitted
{
	my ($number) = @_;
	return join ' ', grep { login_error($number, $_) eq '' } qw(removed added late);
}

sub values_of
{
	my ($number, @names) = @_;
	return join ' ', map { ask($number, "SHOW $_") } @names;
}

sub copy_backup
{
	my ($number) = @_;
	system_or_bail('rm', '-rf', directory($number), "$token.restored");
	system_or_bail('cp', '-a', $backup, directory($number));
	return;
}

mkdir $archive or die "mkdir: $!";
command_or_bail('init', '--initdb', place(1), @settings, '--allow=127.0.0.1/32', "--token-file=$token",
	'--set=archive_mode=on', '--set=archive_command=' . archiving_to($archive));
append_to_file(directory(1) . '/postgresql.conf', "$_ = 'echo $_ >>$ran'\n")
  for qw(archive_cleanup_command recovery_end_command);
ask(1, "CREATE ROLE $_ LOGIN") for qw(client removed added late);
change(
	q{settings_set('work_mem', '8MB')},
	q{settings_set('temp_buffers', '9MB')},
	"hba_add('@{[ rule_for('removed') ]}')");

# Release 2.0 stored this setting, which a member ignores.
ask(1, q{BEGIN; SELECT quorum.settings_set('x.old', 'on');
	UPDATE quorum.setting_values SET name = 'wal_receiver_create_temp_slot' WHERE name = 'x.old'; COMMIT});
system_or_bail('pg_basebackup', '-D', $backup, '-h', $sockets, '-p', $port{1}[0], qw(-X none -c fast -N));

# ---- nearly empty segments ----

# Recovery reads ahead, and reaches the end of the archive before it has replayed the end of the backup.
ask(1,
	q{SELECT count(pg_switch_wal()) FROM generate_series(1, 9) n WHERE pg_create_restore_point('p' || n) IS NOT NULL});
archive_all();
copy_backup(2);
mkdir directory(2) . '/barman_wal' or die "mkdir: $!";

# The original cluster may have overridden a value from before its migration, for which no standby will come.
append_to_file(directory(2) . '/postgresql.conf', "synchronous_standby_names = 'old'\n");
like(
	join(' ', command_output('restore', place(2), @restore, '--set=synchronous_standby_names=old')),
	qr/^1 .*no commit would return/,
	'restore refuses to wait for a standby');
my ($rc, $out) = command_output('restore', place(2), @restore, '--set=wal_receiver_create_temp_slot=off');
is($rc, 0, 'a backup that is followed by nearly empty segments is restored') or diag($out);
is( ask(2, q{SELECT string_agg(name, ' ' ORDER BY name) FROM quorum.settings}),
	'temp_buffers work_mem',
	'... and --set removes a setting that cannot be cluster-wide');
ok(!-e $ran, 'restore runs no recovery command of the backup');
ok(!-e directory(2) . '/barman_wal', '... and removes the WAL that Barman has provided');
kill_node(2);

# ---- pg_quorum restore ----

change(
	q{settings_set('work_mem', '32MB')},
	q{settings_set('temp_buffers', NULL)},
	q{settings_set('max_locks_per_transaction', '50')},
	"settings_set('archive_command', '@{[ archiving_to($archive) ]} && true')",
	"hba_remove('@{[ rule_for('removed') ]}')",
	"hba_add('@{[ rule_for('added') ]}')");
my $target = ask(1, 'SELECT clock_timestamp()');

# Recovery stops at the commit of this change, and has replayed its broadcast record by then.
change(q{settings_set('work_mem', '1MB')}, "hba_add('@{[ rule_for('late') ]}')");
archive_all();
kill_node(1);

# The wrong database ends the command between the promotion and the restart.
copy_backup(2);
($rc, $out) = command_output('restore', place(2), @restore, "--until=$target", '-d', 'template1');
like($out, qr/-d must name database "postgres"/, 'a restore is interrupted after the promotion');
like(login_error(2, 'client'), qr/the cluster is being restored/, 'the rules of the backup admit no client');
command_or_bail('restore', place(2), @restore, "--until=$target");
is(login_error(2, 'client'), '', '... until the restore is complete');
is(admitted(2), 'added', 'the restored cluster has the access rules of the target');
is( values_of(2, qw(work_mem temp_buffers max_locks_per_transaction archive_mode)),
	'32MB 8MB 50 off',
	'... and its settings');
kill_node(2);

# ---- PostgreSQL's own procedure, and pg_quorum init ----

# Recover the backup to the target as a standalone server.
sub recover
{
	copy_backup(2);
	append_to_file(directory(2) . '/recovery.signal', '');
	append_to_file(
		directory(2) . '/postgresql.auto.conf',
		"port = $port{2}[0]\nrestore_command = '$fetch'\n"
		  . "recovery_target_time = '$target'\nrecovery_target_action = promote\n");
	system_or_bail('pg_ctl', '-s', '-D', directory(2), '-l', directory(2) . '/server.log', 'start');
	wait_until('a primary', sub { return (ask(2, 'SELECT pg_is_in_recovery()') // '') eq 'f' });
	return;
}
my @init = ('init', place(2), "--token-file=$token.restored", '--restart', '--yes');
my $no_archive = q{SELECT hint FROM quorum.check() WHERE what = 'the cluster does not archive WAL'};

recover();
ok(!-e $ran, 'a standalone copy runs no recovery command of the backup');
like(log_of(2), qr/ignoring archive_cleanup_command on this copy of a member/, '... and logs that');
$out = command_or_bail(@init);
like($out, qr/WARNING: .*$_ is ignored on a member/, "init reports $_")
  for qw(archive_cleanup_command recovery_end_command);
like($out, qr/WARNING: .*the cluster does not archive WAL/, 'init reports that archiving is off');
is(admitted(2) . ' ' . values_of(2, 'work_mem'), 'added 32MB', 'init applies the configuration of the target');
follow_advice(
	'archive-off',
	ask(2, $no_archive),
	with => { settings => 'settings --yes' },
	solved => sub { return (ask(2, 'SHOW archive_mode') // '') eq 'on' && (ask(2, $no_archive) // 'none') eq '' });
kill_node(2);

# A copy with its own archive must not return to the archive of the original.
recover();
mkdir "$base/own" or die "mkdir: $!";
ask(2, "ALTER SYSTEM SET $_") for 'archive_mode = on', "archive_command = '@{[ archiving_to(qq{$base/own}) ]}'";
command_or_bail(@init);
is( ask(2, q{SELECT current_setting(name) || '|' || value FROM quorum.setting_values WHERE name = 'archive_command'}),
	join('|', (archiving_to("$base/own")) x 2),
	'a copy with its own archive keeps it');

done_testing();
