# Test the migration from Patroni and back (docs/migrate.md) with a real Patroni and etcd, while a client
# writes.
#
# LONG=1 also tests rolling back a partial migration, and resuming Patroni after the migration.
# COMPARE_PAUSES=1 ("make patroni-migration") asserts that the migration interrupts writes no longer than
# Patroni's own switchover.

use QuorumTest;
use JSON::PP ();
use List::Util qw(first);
use QuorumByCommand qw(:DEFAULT command pg_ctl);
use QuorumPage;
use QuorumWriter;
use Time::HiRes qw(time);

my $etcd = first { -x } '/usr/bin/etcd', '/usr/local/lib/pg_quorum-tools/etcd';
plan skip_all => 'Patroni or etcd is not installed: PATRONI=1 test/install-deps.sh installs both'
  if !$etcd || system('command -v patroni >/dev/null') != 0;

my $page = QuorumPage->new('migrate.md') // plan skip_all => 'docs/migrate.md is not beside the tests';

delete $ENV{PGAPPNAME};    # Patroni's sessions are recognized by application_name

my $base = PostgreSQL::Test::Utils::tempdir();
my $superuser = getpwuid $<;
my $preloads = 0;
my $has_roles = `patroni --version` !~ /^patroni [34]\./;    # it has parameters and rules for each role
local $ENV{PATRONICTL_CONFIG_FILE} = "$base/1.yml";
my %process;    # IPC::Run handles of etcd and the Patroni processes

sub start_process
{
	my ($name, @command) = @_;
	$process{$name} = IPC::Run::start(\@command, '<', '/dev/null', '>>', "$base/$name.log", '2>&1');
	return;
}

sub stop_process
{
	my ($name) = @_;
	my $process = delete $process{$name};
	$process->signal('TERM');
	$process->finish;
	return;
}

END
{
	local $? = $?;
	$_->signal('KILL') for values %process;
	for my $log (defined $base && !Test::More->builder->is_passing ? glob "$base/[123].log" : ())
	{
		diag("---- Patroni $log\n", (grep { !/no action|Lock owner/ } split /^/, slurp_file($log))[ -40 .. -1 ]);
	}
}

sub write_configuration
{
	my ($number) = @_;
	my ($api, $address) = map { "127.0.0.1:$_" } $port{ $number + 3 }[0], $port{$number}[0];
	my %preload = (
		shared_preload_libraries => 'pg_quorum',
		'quorum.node_name' => "n$number",
		'quorum.address' => "127.0.0.1:$port{$number}[1]");
	my $parameters = JSON::PP->new->encode(
		{ unix_socket_directories => $sockets, shared_buffers => '16MB', $preloads ? %preload : () });
	my $rules = 'local all all trust, host all all 127.0.0.1/32 md5, host replication replicator 127.0.0.1/32 md5';
	my $site = $number == 3 ? 'west' : 'east';
	chomp(my $bindir = `pg_config --bindir`);

	unlink "$base/$number.yml";
	append_to_file("$base/$number.yml", <<"END");
scope: shop
name: n$number
site: $site
etcd3: {host: "127.0.0.1:$port{4}[1]"}
restapi: {listen: "$api", connect_address: "$api"}
watchdog: {mode: "off"}
bootstrap:
  dcs: {loop_wait: 1, retry_timeout: 9, ttl: 20, synchronous_mode: true, postgresql: {use_pg_rewind: true}}
  initdb: [no-sync]
postgresql:
  listen: $address
  connect_address: $address
  data_dir: @{[ directory($number) ]}
  bin_dir: $bindir
  pgpass: $base/$number.pgpass
  authentication:
    superuser: {username: $superuser, password: one}
    replication: {username: replicator, password: two}
  basebackup: [{checkpoint: fast}, no-sync]
  pg_hba: [$rules]
  pg_hba_replica: [local all app reject, $rules]
  parameters: $parameters
  parameters_primary: {lock_timeout: 1h}
  parameters_replica: {statement_timeout: 1h, max_standby_streaming_delay: 1min}
END
	return;
}

sub start_patroni { start_process($_, 'patroni', "$base/$_.yml") for @_; return; }

sub primaries
{
	return grep { (ask($_, 'SELECT pg_is_in_recovery()') // '') eq 'f' } 1 .. 3;
}

sub others
{
	my ($number) = @_;
	return grep { $_ != $number } 1 .. 3;
}
sub patroni_log { return slurp_file("$base/$_[0].log"); }

sub works
{
	my ($what, $rc, $out, $err) = @_;
	is($rc, 0, $what) or diag($out, $err);
	return $out;
}

sub patronictl { my (@arguments) = @_; return works("patronictl @arguments", run_it('patronictl', @arguments)); }
sub shell { my ($command) = @_; return works($command, run_it('sh', '-c', $command)); }

# The test has no systemd, so it stops the process itself where the manual disables the service.
sub disable_patroni
{
	my ($number, $command) = @_;
	is($command, 'sudo systemctl disable --now patroni', "the manual stops Patroni on n$number");
	return stop_process($number);
}

my ($reload, $restart, $switchover) = $page->block('patronictl reload');
my ($pause, @disable_standbys) = $page->block('patronictl pause');
my ($disable_primary) = $page->block('alpha$ sudo systemctl');

# Wait until Patroni has run two more HA cycles on each of these servers, and has therefore saved its state.
sub wait_for_cycles
{
	for my $number (@_)
	{
		my $offset = length patroni_log($number);
		wait_until("Patroni on n$number",
			sub { (() = substr(patroni_log($number), $offset) =~ /INFO: (?:PAUSE: )?(?:no action|continue)/g) >= 2 });
	}
	return;
}

# Wait until Patroni has a primary with two standbys.  Returns the primary and the synchronous standby.
sub wait_for_patroni
{
	return @{
		wait_until(
			'Patroni is healthy',
			sub {
				my ($primary) = primaries() or return;
				my $states = ask(
					$primary, q(SELECT string_agg(application_name || sync_state, ' ') FROM pg_stat_replication
			WHERE state = 'streaming' AND usename = 'replicator' HAVING count(*) = 2)) // '';
				my ($synchronous) = $states =~ /n(\d)sync/ or return;
				wait_for_cycles(1 .. 3);
				return [ $primary, $synchronous ];
			})
	};
}

start_process(
	'etcd',
	$etcd,
	"--data-dir=$base/etcd",
	"--initial-cluster=default=http://127.0.0.1:$port{5}[1]",
	(map { "--$_-urls=http://127.0.0.1:$port{4}[1]" } qw(listen-client advertise-client)),
	(map { "--$_-urls=http://127.0.0.1:$port{5}[1]" } qw(listen-peer initial-advertise-peer)));
write_configuration($_) for 1 .. 3;
start_patroni(1 .. 3);
my ($primary, $synchronous) = wait_for_patroni();
ask($primary, 'CREATE TABLE written (id int PRIMARY KEY); CREATE ROLE app LOGIN');
my $writer = QuorumWriter->new(
	'host=' . join(',', ($sockets) x 3) . ' port=' . join(',', map { $port{$_}[0] } 1 .. 3) . ' dbname=postgres');

# Wait for a new row, check that the only primary has all rows, and return the time.
sub check_rows
{
	my ($what) = @_;
	my $now = time();

	wait_until("$what: the client writes", sub { $writer->last_time > $now });
	is(join(' ', primaries()), $primary, "$what: n$primary is the only primary");
	is($writer->missing(sub { ask($primary, @_) }), '', "$what: no row is lost");
	return time();
}

# Perform a switchover with Patroni, and return how long writes were interrupted, in milliseconds.
sub patroni_switchover
{
	my $from = check_rows("before Patroni's switchover");

	($primary, $synchronous) = wait_for_patroni();
	shell("$switchover --leader=n$primary --candidate=n$synchronous --force");
	$primary = $synchronous;
	wait_for_patroni();
	return $writer->longest_pause($from, check_rows("after Patroni's switchover"));
}

# Preload pg_quorum through a rolling restart by Patroni, whose switchover restarts the old primary.  Returns
# how long writes were interrupted, in milliseconds.
sub preload_library
{
	$preloads = 1;
	write_configuration($_) for 1 .. 3;
	shell($reload);
	wait_for_cycles(1 .. 3);
	shell($restart);
	my $paused = patroni_switchover();
	is( join(' ', map { ask($_, 'SHOW quorum.node_name') . ask($_, 'SHOW shared_preload_libraries') } 1 .. 3),
		'n1pg_quorum n2pg_quorum n3pg_quorum',
		'Patroni works with the library on all servers');
	return $paused;
}

sub wait_for_cluster
{
	return wait_until('a healthy cluster', sub { (command('status', '-D', directory($primary)))[0] == 0 });
}

sub init
{
	my ($command) = $page->block(
		'init -D /srv/pg --allow',
		'/srv/pg' => directory($primary),
		'10.0.0.0/24' => '127.0.0.1/32',
		'=token' => "=$token");
	return run_it('sh', '-c', "$command --yes");
}

sub join_standby
{
	my ($number, @options) = @_;
	pg_ctl($number, 'stop');
	return command('join', '-D', directory($number), "--name=n$number", "--address=127.0.0.1:$port{$number}[1]",
		'--restored', @options, "\@$token");
}

sub delete_lines
{
	my ($number, $file, $pattern) = @_;
	my $path = directory($number) . "/$file";
	return write_file($path, join '', grep { !/$pattern/ } split /^/, slurp_file($path));
}

# Follow the hint with which join refuses the configuration of a replica.
sub join_with_primary_configuration
{
	my ($number) = @_;
	delete_lines($number, 'pg_hba.conf', qr/app reject/);
	delete_lines($number, 'postgresql.conf', qr/^statement_timeout/);
	return join_standby($number, $has_roles ? '--set=lock_timeout=1h' : ());
}

sub pause
{
	shell($pause);
	return wait_for_cycles(grep { $process{$_} } 1 .. 3);
}

sub back_to_patroni
{
	my (@members) = @_;

	for my $number (@members, $primary)
	{
		works("uninstall on n$number", command('uninstall', '-D', directory($number), '--yes'));
		ask($number, "ALTER SYSTEM RESET $_") for qw(shared_preload_libraries synchronous_standby_names);
		ask($number, 'SELECT pg_reload_conf()');
	}
	$preloads = 0;
	write_configuration($_) for 1 .. 3;
	$process{$_}->signal('HUP') for grep { $process{$_} } 1 .. 3;
	for my $number (grep { !$process{$_} } $primary, others($primary))
	{
		start_patroni($number);
		wait_for_cycles($number);
	}
	patronictl('resume', '--wait');
	(undef, $synchronous) = wait_for_patroni();
	check_rows('back with Patroni');
	wait_until("only Patroni's slots",
		sub { ask($primary, q(SELECT bool_and(slot_name ~ '^n\d$') FROM pg_replication_slots)) eq 't' });
	return;
}

my $patroni_pause = preload_library();

if ($ENV{LONG})
{
	my ($joined) = others($primary);

	pause();
	stop_process($_) for others($primary);
	works('init', init());
	works('one standby joins', join_with_primary_configuration($joined));
	back_to_patroni($joined);
	preload_library();
}

# ---- the migration -------------------------------------------------------------------------

my $from = check_rows('before the migration');
my $started = ask($primary, 'SELECT pg_postmaster_start_time()');
my ($one, $other) = others($primary);
like(
	join(' ', init()),
	qr/^1 .*Patroni manages this server, and is not paused/s,
	'init refuses while Patroni is active');
ok(!-e directory($primary) . '/pgsql_tmp.quorum', '... and changes nothing');
pause();
disable_patroni($one, $disable_standbys[0]);
works('init, without --restart', init());
like((command('check', '-D', directory($primary)))[1], qr/Patroni is connected/, 'check warns of Patroni');

# Patroni still runs on the primary and on one standby.
patronictl('resume', '--wait');
wait_for_cycles($primary, $other);
check_rows('Patroni is resumed by mistake');
pause();

my %inode = map { $_ => (stat directory($_) . '/global/pg_control')[1] } $one, $other;
like(
	join(' ', join_standby($one)),
	qr/^1 .*differs from the leader's in: statement_timeout, lock_timeout, pg_hba.conf$/ms,
	'join refuses the parameters and rules of a replica') if $has_roles;
works('the first standby joins', join_with_primary_configuration($one));
like(join(' ', join_standby($other)), qr/^1 .*Patroni is still running/s,
	'join refuses while Patroni runs on its host');
disable_patroni($other, $disable_standbys[1]);
delete_lines($other, 'postgresql.conf', qr/overwritten by Patroni/);
works('the second standby joins, with differences that its owner has accepted', join_standby($other));
is_deeply({ map { $_ => (stat directory($_) . '/global/pg_control')[1] } $one, $other },
	\%inode, '... both without a new copy');
disable_patroni($primary, $disable_primary);
ask($primary, q(SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name ~ '^n\d$'));
is(ask($primary, 'SELECT pg_postmaster_start_time()'), $started, 'the primary was not restarted');

my $former = $primary;
my ($hand_over, @stop_and_start) = $page->block('pg_quorum switchover', '/srv/pg' => directory($former));
shell("$hand_over --to=n$one");
$primary = $one;
wait_for_cluster();
my $timeouts = q(SELECT current_setting('statement_timeout'), current_setting('lock_timeout'));
is( (run_it('psql', '-XAt', '-h', $sockets, '-p', $port{$one}[0], qw(-U app -d postgres -c), $timeouts))[1],
	$has_roles ? "0|1h\n" : "0|0\n",
	'the converted standby leads with the rules and parameters of a primary');
shell($_) for @stop_and_start;
wait_for_cluster();
is(ask($former, q(SELECT count(*) FROM pg_settings WHERE name = 'max_connections' AND source = 'command line')),
	'0', "Patroni's command-line options are gone");
my $migration_pause = $writer->longest_pause($from, check_rows('after the migration'));
diag("longest pause of writes: Patroni's switchover $patroni_pause ms, migration to pg_quorum $migration_pause ms");
cmp_ok($migration_pause, '<=', $patroni_pause, "the migration pauses writes no longer than Patroni's switchover")
  if $ENV{COMPARE_PAUSES};

if ($ENV{LONG})
{
	# Patroni has recorded $former as its leader, and takes its lock back.  It also rewrites pg_hba.conf.
	my $hba = directory($former) . '/pg_hba.conf';
	my $rules = slurp_file($hba);
	start_patroni($former);
	wait_until('Patroni runs',
		sub { (ask($former, q(SELECT count(*) FROM pg_stat_activity WHERE application_name ~ '^Patroni')) // 0) > 0 });
	patronictl('resume');
	ok(wait_until('a promotion', sub { log_of($former) =~ /promotion to timeline \d+ canceled/ }),
		"a member stops Patroni's promotion");
	check_rows('Patroni is resumed after the migration');
	patronictl('pause');
	wait_until('Patroni is paused',
		sub { slurp_file(directory($former) . '/patroni.dynamic.json') =~ /"pause": true/ });
	stop_process($former);
	unlink $hba;
	append_to_file($hba, $rules);
	pg_ctl($former, 'restart');
	wait_for_cluster();
}

# ---- migration back to Patroni --------------------------------------------------------------

works("switchover to Patroni's last leader", command('switchover', '-D', directory($primary), "--to=n$former"));
$primary = $former;
wait_for_cluster();
back_to_patroni(others($primary));
patroni_switchover();
$writer->stop;

done_testing();
