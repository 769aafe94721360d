# "pg_quorum uninstall" turns an encrypted cluster into a plain primary with streaming standbys,
# while a client writes.  The cluster has an absent voter, a witness and a delayed standby.

use QuorumTest;
use Cwd qw(realpath);
use File::Spec;
use QuorumByCommand qw(:DEFAULT command pg_ctl file_of);
use QuorumStrict admit => ['local replication all peer'];
use QuorumWriter;
use Time::HiRes qw(time);

sub uninstall { my ($number, @options) = @_; return command('uninstall', '-D', directory($number), @options); }
sub members { return ask(1, q(SELECT string_agg(name, ' ' ORDER BY name) FROM quorum.members)); }

sub slots
{
	my ($number) = @_;
	return ask($number, q(SELECT string_agg(slot_name, ' ' ORDER BY slot_name) FROM pg_replication_slots));
}

sub works
{
	my ($what, $rc, $out, $err) = @_;
	is($rc, 0, $what) or diag($out, $err);
	return $out;
}

sub refused
{
	my ($what, $pattern, $rc, undef, $err) = @_;
	return like("$rc $err", qr/^1 .*$pattern/s, $what);
}

# Return the files, settings and access rules of pg_quorum that a server still has.
sub remains
{
	my ($number) = @_;
	return join ' ', (map { m{([^/]+)$} } glob directory($number) . '/{*quorum*,pgsql_tmp*,pg_replslot/*/pg_quorum*}'),
	  (file_of($number, 'postgresql.auto.conf') . file_of($number, 'pg_hba.conf')) =~
	  /^(.*(?:quorum\.|pg_quorum(?!-)|quorum_members|quorum_\d).*)$/mg;
}

# ---- the cluster ---------------------------------------------------------------------------

works(
	'init',
	command(
		'init', '--initdb',
		place(1), @settings,
		'--allow=127.0.0.1/32', "--token-file=$token",
		'--set=wal_level=logical', '--set=shared_preload_libraries=pg_stat_statements, pg_quorum',
		'--set=quorum.keep_slots=backup', '--set=quorum.automatic_failover=off'));
append_to_file(directory(1) . '/postgresql.conf', "synchronous_standby_names = 'retired'\n");
ask(1, q(ALTER SYSTEM SET synchronous_standby_names = ''));
works("n$_ joins", command('join', place($_), @settings, "\@$token", $_ == 4 ? '--delay=1h' : ())) for 2 .. 4;
my $witness_directory = directory(5);
my $witness = IPC::Run::start(
	[
		'pg_quorum', 'witness', '-D', $witness_directory, '--name=n5', "--address=127.0.0.1:$port{5}[1]",
		"--token=\@$token"
	],
	'<',
	'/dev/null',
	'>',
	'/dev/null',
	'2>',
	'/dev/null');
END { local $? = $?; $witness->kill_kill if $witness }
ask(1, "SELECT quorum.add_member('n5', '127.0.0.1:$port{5}[1]', 'witness')");
is(members(), 'n1 n2 n3 n4 n5', 'the cluster has five members');

works('a cluster-wide setting', command('settings', '-D', directory(1), 'work_mem=13MB', '--yes'));
works('a cluster-wide access rule',
	command('hba', '-D', directory(1), 'add', '--first', 'hostssl all app 192.0.2.0/24 reject'));
ask(1, $_)
  for 'CREATE TABLE written (id int PRIMARY KEY)', 'CREATE DATABASE shop',
  q(SELECT pg_create_physical_replication_slot('backup', true)),
  q(SELECT pg_create_logical_replication_slot('feed', 'pgoutput'));
{
	local $QuorumByCommand::database = 'shop';
	ask(1, 'CREATE EXTENSION pg_quorum; CREATE VIEW who AS SELECT name FROM quorum.members');
}
wait_until('n2 has copies of the slots', sub { slots(2) =~ /backup feed/ });
my $writer = QuorumWriter->new("host=$sockets port=$port{1}[0] dbname=postgres");

# ---- refusals change nothing ---------------------------------------------------------------

refused('an object that depends on the extension is reported', 'view public.who depends', uninstall(1, '--dry-run'));
{
	local $QuorumByCommand::database = 'shop';
	ask(1, 'DROP VIEW who');
}
refused('the leader goes last', 'standby "n2" is still a member', uninstall(1, '--yes'));
refused('a witness is not a server', 'belongs to a witness', uninstall(5, '--yes'));
refused('a confirmation is required', 'Use --yes', uninstall(2));
my $before = file_of(2, 'postgresql.auto.conf');
like(works('a dry run', uninstall(2, '--dry-run', '--yes')), qr/remove "n2" from the cluster/, '... prints the steps');
is(file_of(2, 'postgresql.auto.conf') . members(), "${before}n1 n2 n3 n4 n5", '... and changes nothing');

# A copy of a member has that member's name and state.
run_it('pg_basebackup', '-h', $sockets, '-p', $port{2}[0], '-D', directory(6), '-c', 'fast', '--no-sync');
append_to_file(directory(6) . '/postgresql.auto.conf',
	"port = $port{6}[0]\nquorum.address = '127.0.0.1:$port{6}[1]'\n");
append_to_file(directory(6) . '/postmaster.pid', file_of(2, 'postmaster.pid'));
refused('a copied postmaster.pid is detected', 'server that runs in another data directory', uninstall(6, '--dry-run'));
unlink directory(6) . '/postmaster.pid';
pg_ctl(6, 'start');
unlike(
	works('a copy of n2 can be converted', uninstall(6, '--dry-run')),
	qr/from the cluster/,
	'... without removing n2');
kill_node(6);

# ---- the standbys --------------------------------------------------------------------------

kill_node(3);
wait_until('n3 is unreachable', sub { ask(1, q(SELECT reachable FROM quorum.members WHERE name = 'n3')) eq 'f' });
append_to_file(directory(4) . '/server.key', 'of the user');
works('the delayed standby', uninstall(4, '--yes'));
is(file_of(4, 'server.key'), 'of the user', '... keeps an unrelated key');
is(ask(4, 'SHOW ssl_key_file'), 'cluster_server.key', '... stores its own under another name');
is(ask(4, 'SHOW recovery_min_apply_delay'), '1h', '... keeps its delay');
is(members(), 'n1 n2 n3 n5', '... and removes only itself');

# Set a value below the primary's.  pg_quorum compensates for this, but a plain standby would not start with it.
ask(2, 'ALTER SYSTEM SET max_locks_per_transaction = 32');
works('a voter', uninstall(2, '--yes'));
is(members(), 'n1', '... first removes the absent voter and the witness');
is_eventually(sub { ask(2, 'SELECT status FROM pg_stat_wal_receiver') }, 'streaming', '... streams');
is(slots(2), '', '... and keeps no slot');
is(ask(2, 'SHOW ssl_cert_file'), 'server.crt', "... has its certificate where Debian's tools expect it");
unlike(file_of(2, 'server.crt'), qr/PRIVATE KEY/, '... without the key');

# ---- the leader, with an interruption ------------------------------------------------------

# Make the restart during uninstall fail.  Then add standby.signal, which a crash just before it would leave.
ask(1, q(ALTER SYSTEM SET ssl_ca_file = 'missing.crt'));
refused('the leader does not start again', 'run the command again', uninstall(1, '--yes'));
append_to_file(directory(1) . '/postgresql.auto.conf', "ssl_ca_file = ''\n");
append_to_file(directory(1) . '/standby.signal', '');
is((uninstall(1, '--yes'))[0], 3, 'a stopped server is reported');
append_to_file(directory(1) . '/postgresql.auto.conf', "primary_conninfo = 'host=$sockets port=$port{6}[0]'\n");
pg_ctl(1, 'start');
refused(
	'a primary that was made a standby meanwhile is not promoted',
	'is now a standby with primary_conninfo set',
	uninstall(1, '--dry-run'));
ask(1, $_) for 'ALTER SYSTEM RESET primary_conninfo', 'SELECT pg_reload_conf()';
wait_until('the reload', sub { ask(1, 'SHOW primary_conninfo') eq '' });
works('a second run continues', uninstall(1, '--yes'));
like(works('a third run', uninstall(1, '--yes')), qr/not installed/, '... has nothing to do');

my $done = time();
wait_until('the client writes on the plain primary', sub { $writer->last_time > $done });
is( ask(1,
		q(SELECT string_agg(rolname || pg_has_role(oid, 'pg_monitor', 'member'), ' ') FROM pg_roles WHERE rolname ~ 'quorum')
	),
	'quorum_replicatorfalse',
	'only the role of the standbys remains, without privileges');
for my $name (qw(postgres shop))
{
	local $QuorumByCommand::database = $name;
	is(ask(1, q(SELECT count(*) FROM pg_extension WHERE extname = 'pg_quorum')),
		'0', "the extension is dropped in $name");
}

# ---- the absent voter returns --------------------------------------------------------------

pg_ctl(3, 'start');
is(ask(3, 'SELECT pg_is_in_recovery()'), 't', 'the absent voter starts as a standby');
works('... and can be converted', uninstall(3, '--yes'));

$writer->stop;
is($writer->missing(sub { ask(1, @_) }), '', 'the primary has every acknowledged row');
ok( wait_until(
		"the rows on n$_",
		sub {
			my $number = $_;
			$writer->missing(sub { ask($number, @_) }) eq '';
		}),
	"n$_ has them too") for 2, 3;
is( slots(1),
	'backup feed standby_n2 standby_n3 standby_n4',
	"the primary has the user's slots, and one for each standby");
is(ask(1, 'SELECT bool_and(ssl) FROM pg_stat_ssl JOIN pg_stat_replication USING (pid)'),
	't', 'the standbys stream with TLS');
for my $number (1 .. 4)
{
	is(remains($number), '', "n$number: nothing of pg_quorum remains");
	is( ask($number,
			q(SELECT concat_ws(' ', current_setting('shared_preload_libraries'), current_setting('work_mem'), current_setting('ssl'),
		(SELECT count(*) FROM pg_hba_file_rules WHERE address = '192.0.2.0')))),
		'pg_stat_statements 13MB on 1',
		"n$number: other libraries, settings, TLS and access rules are kept");
}

# ---- a new cluster of two, without encryption, in one step ---------------------------------

kill_node($_) for 2 .. 4;
wait_until('no slot',
	sub { ask(1, 'SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots'); slots(1) eq '' });
my @init = ('init', place(1), '--no-encrypt', '--allow=127.0.0.1/32', "--token-file=$token", '--restart', '--yes');
my $patroni_file = directory(1) . '/patroni.dynamic.json';
append_to_file($patroni_file, '{"pause": false, "failsafe_mode": true}');
refused('init refuses a server of an active Patroni', 'is not paused', command(@init));
unlink $patroni_file;
append_to_file($patroni_file, '{"ttl": 30, "pause": true}');
like(
	join(' ', command(@init)),
	qr/^0 .*Patroni is not running on this host, so the primary does not hold Patroni's leader lock/s,
	'init works again, and warns if that Patroni is stopped');
my @join = ('join', '-D', directory(2), '--name=n2', "--address=127.0.0.1:$port{2}[1]", '--restored', "\@$token");
append_to_file(directory(2) . '/delay.conf', "recovery_min_apply_delay = '1h'\n");
append_to_file(directory(2) . '/postgresql.conf', "include_if_exists 'delay.conf'\n");
refused('join does not end the delay of a standby', 'would lose its delay', command(@join, '--kind=learner'));
unlink directory(2) . '/delay.conf';
works('a plain standby joins with its data', command(@join));
ok(-e directory(2) . '/server.key' && ask(2, 'SHOW port') == $port{2}[0], '... and keeps its certificate and its port');
works(
	'a delayed standby joins before it has replayed the installation',
	command('join', place(4), '--restored', '--delay=1h', "\@$token"));
kill_node(4);
works('... and is removed again', command('remove', 'n4', '-D', directory(1), '--yes'));

# With these settings the WAL writer flushes full pages at once, but delays the last partial page until after
# the standby has been removed.
ask(1, $_)
  for q(ALTER SYSTEM SET wal_writer_delay = '10s'), 'ALTER SYSTEM SET wal_writer_flush_after = 0',
  'SELECT pg_reload_conf()';
my $log_start = length log_of(1);
my @outcome = uninstall(1, '--remove-standbys', '--yes');
works('the leader with --remove-standbys', @outcome);
unlike($outcome[2] . log_of(1, $log_start), qr/unable to rejoin/, '... does not warn about its own steps');
is(slots(1) . remains(1) . ask(1, q(SELECT count(*) FROM pg_roles WHERE rolname ~ 'quorum')),
	'0', '... leaves no slot, file or role');
unlike(file_of(1, 'pg_hba.conf'), qr/quorum/, '... and no access rule');
is(ask(2, 'SELECT pg_is_in_recovery()'), 't', 'the removed member remains a standby');
is(ask(2, q(SELECT count(*) FROM pg_locks WHERE mode = 'AccessExclusiveLock')), '0',
	'... without locks of the command');
refused('... and has no primary to follow', 'could not connect to a primary', uninstall(2, '--yes'));

ask(1, 'CREATE EXTENSION pg_quorum; CREATE ROLE quorum_replicator; ALTER TABLE written OWNER TO quorum_replicator');
like(
	join(' ', uninstall(1, '--yes')),
	qr/^0 .*was not dropped and keeps its privileges, because it owns objects/s,
	'a role that owns a table is kept');
is($writer->missing(sub { ask(1, @_) }), '', '... and so is the table');

# ---- the way to the local server, with the configuration of Patroni's sample -----------------

my $superuser = $QuorumStrict::superuser;
my $default_socket = (run_it('psql', '-Xw', '-p', $port{6}[0]))[2] =~ m{socket "(.*)/\.s\.} && -w $1 ? ", $1" : '';
my $relative = File::Spec->abs2rel(realpath($sockets), realpath(directory(1)));
kill_node(2);
ask(1, "ALTER ROLE CURRENT_USER PASSWORD 'secret'; DROP OWNED BY quorum_replicator; DROP ROLE quorum_replicator");
append_to_file(directory(1) . '/postgresql.auto.conf', "unix_socket_directories = '$relative$default_socket'\n");
pg_ctl(1, 'restart');
works('init finds a relative socket directory', command(@init));
SKIP:
{
	skip 'the default socket directory is not writable', 1 if !$default_socket;
	local $ENV{PGPORT} = $port{1}[0];
	works('psql without -D stays on the default socket', command('psql', '-Xw', '-c', 'SELECT'));
}

my $rules = file_of(1, 'pg_hba.conf') =~ s/^local .*\n//mgr;
truncate directory(1) . '/pg_hba.conf', 0;
append_to_file(directory(1) . '/pg_hba.conf', "host all $superuser 127.0.0.1/32 scram-sha-256\n$rules");
pg_ctl(1, 'reload');
wait_until('the socket rejects the owner', sub { !defined ask(1, 'SELECT 1') });
refused('a missing password is named', 'PGPASSWORD', uninstall(1, '--dry-run'));
local $ENV{PGPASSWORD} = 'secret';
works("without a local rule, $_->[0] uses TCP", command(@$_, '-D', directory(1)))
  for [qw(init --yes)], ['token'], [qw(psql -Xw -c SELECT)], [qw(settings work_mem=5MB --yes)], [qw(uninstall --yes)];

my $stranger = directory(1) . '.stranger';
append_to_file(directory(1) . '/postgresql.auto.conf', "listen_addresses = ''\n");
pg_ctl(1, 'restart');
run_it('initdb', '-N', '-A', 'trust', '-D', $stranger);
works('another server takes the TCP port',
	run_it('pg_ctl', '-D', $stranger, '-l', "$stranger/log", '-o', "-p $port{1}[0] -k ''", 'start'));
like(join(' ', command(@init)), qr/^3 .*no pg_hba.conf entry/s, '... and init does not mistake it for its own');
run_it('pg_ctl', '-D', $stranger, '-m', 'immediate', 'stop');

done_testing();
