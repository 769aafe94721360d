# Test that an existing server keeps its configuration when it becomes a cluster.  A cluster and a plain primary with a
# standby get the same settings.  Their sessions may differ only in the settings that the first column of the table
# "Differences from plain PostgreSQL" names, before and after a failover.
#
# The first two members have Debian's layout in one round, and plain data directories in the other.  The third member
# always has the other layout.

use QuorumTest;
use FindBin;
use QuorumByCommand qw(:DEFAULT command_output command_or_bail);

my ($version) = `pg_config --version` =~ /PostgreSQL (\d+)/;
plan skip_all => 'pg_createcluster cannot create servers of this installation'
  if !-x '/usr/bin/pg_createcluster' || `pg_config --bindir` ne "/usr/lib/postgresql/$version/bin\n";

my $base = PostgreSQL::Test::Utils::tempdir();
local $ENV{PG_CLUSTER_CONF_ROOT} = "$base/etc";
mkdir "$base/$_" for qw(etc archive);

my %configuration = (
	archive_mode => 'on',
	archive_command => "cp %p $base/archive/%f",
	archive_timeout => '5min',
	timezone => 'Asia/Tokyo',
	log_timezone => 'Asia/Kathmandu',
	datestyle => 'German, DMY',
	intervalstyle => 'iso_8601',
	default_text_search_config => 'pg_catalog.german',
	search_path => '"$user", shop, public',
	bytea_output => 'escape',
	extra_float_digits => 0,
	xmloption => 'document',
	default_transaction_isolation => 'repeatable read',
	shared_buffers => '20MB',
	work_mem => '7MB',
	maintenance_work_mem => '33MB',
	temp_buffers => '9MB',
	effective_cache_size => '1GB',
	random_page_cost => 1.1,
	default_statistics_target => 250,
	jit => 'off',
	max_connections => 40,
	max_prepared_transactions => 3,
	max_locks_per_transaction => 90,
	max_wal_senders => 12,
	wal_level => 'logical',
	wal_compression => 'pglz',
	max_wal_size => '300MB',
	checkpoint_timeout => '11min',
	wal_sender_timeout => '45s',
	wal_receiver_timeout => '50s',
	wal_receiver_status_interval => '7s',
	wal_retrieve_retry_interval => '3s',
	max_standby_streaming_delay => '12s',
	track_commit_timestamp => 'on',
	synchronous_commit => 'local',
	synchronous_standby_names => 'old_standby',
	statement_timeout => '10min',
	lock_timeout => '5min',
	idle_in_transaction_session_timeout => '1h',
	autovacuum_naptime => '2min',
	autovacuum_freeze_max_age => 300000000,
	log_line_prefix => q{%m '%a' \\ #},
	log_lock_waits => 'on',
	track_io_timing => 'on',
	shared_preload_libraries => 'pg_stat_statements',
	'pg_stat_statements.max' => 700,
	'shop.tenant' => "it's ours");
my $rules = "local all intruder reject\nlocal shop \@$base/staff peer map=staff\n";
append_to_file("$base/staff", qq{anna\n"Bo b"\n});

my ($table) =
  slurp_file("$FindBin::RealBin/../../docs/limits.md") =~ /^## Differences from plain PostgreSQL$(.*?)^## /ms;
my %may_differ = map { $_ => 1 } map({ /`(\w+)`/g } $table =~ /^\|([^|]*)\|/mg),
  qw(port data_directory config_file hba_file ident_file external_pid_file cluster_name unix_socket_directories),
  qw(shared_memory_size shared_memory_size_in_huge_pages);    # follow from the preloaded libraries

my %packaged;    # number => name of the Debian cluster

sub file { return ($packaged{ $_[0] } ? "$base/etc/$version/$packaged{$_[0]}" : directory($_[0])) . "/$_[1]" }
sub must { my ($rc, @output) = run_it(@_); return $rc == 0 ? $output[0] : BAIL_OUT("@_: @output") }

sub lines
{
	my (%values) = @_;
	return map { "$_ = '" . ($values{$_} =~ s/(['\\])/$1$1/gr) . "'\n" } sort keys %values;
}

sub replace_file
{
	my ($path, @text) = @_;
	truncate($path, 0);
	return append_to_file($path, join '', @text);
}

sub control
{
	my ($number, $action) = @_;
	return must('pg_ctlcluster', $version, $packaged{$number}, $action) if $packaged{$number};
	return must('pg_ctl', '-D', directory($number), '-l', "$base/n$number.log", $action);
}

sub create_package
{
	my ($number, $name) = @_;
	$packaged{$number} = "q$$" . $name . $number;
	my @include = qw(-o add_include_dir=conf.d);    # Debian's default, which createcluster.conf may lack
	return must(
		'pg_createcluster', @include, '-d', directory($number),
		'-p', $port{$number}[0], '-s', $sockets,
		'-l', "$base/n$number.log", $version, $packaged{$number},
		qw(-- -N -k));
}

# Configure and start a primary.  Half of the settings are in an included directory.
sub start_primary
{
	my ($number) = @_;
	my @lines = lines(%configuration);

	if (!$packaged{$number})
	{
		must(qw(initdb -N -k --auth-local=peer --auth-host=scram-sha-256 -D), directory($number));
		mkdir file($number, 'conf.d');
		unshift @lines, lines(include_dir => 'conf.d', port => $port{$number}[0], unix_socket_directories => $sockets);
	}
	append_to_file(file($number, 'conf.d/shop.conf'), join '', splice @lines, @lines / 2);
	append_to_file(file($number, 'postgresql.conf'), join '', @lines);
	replace_file(file($number, 'pg_hba.conf'), $rules, slurp_file(file($number, 'pg_hba.conf')));
	append_to_file(file($number, 'pg_ident.conf'), "staff /^(.*)-admin\$ anna\n");
	return control($number, 'start');
}

# Return the settings of a client session, a logical and a physical replication session.
sub settings_of
{
	my ($number) = @_;
	my $view = 'SELECT name, setting FROM pg_settings';
	my %values;

	for ([ client => 'false', $view ], [ logical => 'database', $view ], [ physical => 'true', 'SHOW ALL' ])
	{
		my ($kind, $replication, $sql) = @$_;
		my $rows = must('psql', '-XAt', '-c', $sql, '-c', 'SHOW shop.tenant',
			'-d', "host=$sockets port=$port{$number}[0] dbname=postgres replication=$replication");

		$values{"shop.tenant in a $kind session"} = ($rows =~ /(.*)\n\z/)[0];
		$values{"$1 in a $kind session"} = $2 while $rows =~ /^([\w.]+)\|([^|\n]*)/mg;
	}
	delete @values{ grep { /^quorum\./ || $may_differ{ (split ' ')[0] } } keys %values };
	return \%values;
}

sub is_like_plain
{
	my ($number, $expected, $name) = @_;
	my $found = settings_of($number);
	my @differing =
	  grep { ($found->{$_} // 'unset') ne ($expected->{$_} // 'unset') } keys %{ { %$found, %$expected } };

	return is(join('', map { "$_: " . ($found->{$_} // 'unset') . "\n" } sort @differing), '', $name);
}

sub join_cluster
{
	my ($number, @more) = @_;
	return command_output('join', place($number), "\@$token", @more,
		$packaged{$number} ? '--overwrite' : "--set=unix_socket_directories=$sockets");
}

# Return the findings of "check", except for its advice on the server's own certificate.
sub warnings
{
	my (undef, $output) = command_output('check', '-D', directory(1));
	return join '',
	  grep { !/certificates .* not verified|clients that verify|private key/ } $output =~ /^((?:WARN|FAIL) .*\n)/mg;
}

# ---- the control ----

start_primary(4);
must('pg_basebackup', '-D', directory(5), '-h', $sockets, '-p', $port{4}[0], qw(-R -N -c fast));
append_to_file(file(5, 'postgresql.conf'), "port = $port{5}[0]\n");
control(5, 'start');
my %plain = (primary => settings_of(4), standby => settings_of(5));
cmp_ok(ask(4, q{SELECT count(*) FROM pg_settings WHERE source = 'configuration file' AND setting <> boot_val}),
	'>=', 40, 'the configuration has at least 40 values that are not defaults');
must('pg_basebackup', '-D', directory(6), '-h', $sockets, '-p', $port{4}[0], qw(-R -N -c fast));
kill_node(4);
control(5, 'promote');
$plain{promoted} = settings_of(5);
kill_node(5);

for my $layout (qw(packaged plain))
{
	%packaged = ();
	create_package($_, $layout) for $layout eq 'packaged' ? (1, 2) : 3;
	start_primary(1);
	if ($layout eq 'plain')
	{
		must(
			qw(openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 900 -subj /CN=db),
			'-keyout', file(1, 'server.key'),
			'-out', file(1, 'server.crt'));
		append_to_file(file(1, 'postgresql.conf'),
			"ssl = on\nssl_cert_file = 'server.crt'\nssl_key_file = 'server.key'\n");
		control(1, 'restart');
	}

	# ---- init ----

	command_or_bail('init', '-D', directory(1), '--name=n1', "--address=127.0.0.1:$port{1}[1]",
		'--allow=127.0.0.1/32', "--token-file=$token", '--yes', '--restart');
	is(ask(1, 'SHOW synchronous_standby_names'), 'old_standby', "$layout: init keeps the synchronous standbys");
	is(ask(1, 'CREATE TABLE local_commit (); SELECT 1'), 1, '... and a local commit does not wait for them');
	command_or_bail('hba', 'add', '-D', directory(1), 'host shop app 10.0.0.0/24 scram-sha-256');

	# ---- join ----

	my $before = slurp_file(file(1, 'conf.d/shop.conf'));
	for (
		[ lc_monetary => 'xx_YY.UTF-8' ],
		[ ssl_ca_file => '/nonexistent/ca.crt' ],
		[ session_preload_libraries => 'pg_absent' ])
	{
		my ($name, $value) = @$_;

		replace_file(file(1, 'conf.d/shop.conf'), $before, lines($name, $value));
		my ($rc, $output) = join_cluster(2);
		ok($rc == 1 && $output =~ /\Q$value\E/ && $output !~ /^copying/m,
			"join reports an unusable $name before the copy")
		  or diag($output);
	}
	replace_file(file(1, 'conf.d/shop.conf'), $before);
	like((command_output('join', place(6), "\@$token"))[1], qr/add --restored/, 'join on a standby names --restored');

	my $tuned = $layout eq 'packaged' ? 2 : 3;
	append_to_file(file($tuned, 'conf.d/host.conf'), "work_mem = 11MB\n");
	my $own_rule = "host all backup 10.9.9.9/32 scram-sha-256\n";
	replace_file(file($tuned, 'pg_hba.conf'), $own_rule, slurp_file(file($tuned, 'pg_hba.conf')));
	for my $number (2, 3)
	{
		my ($rc, $output) = join_cluster($number);

		is($rc, 0, "$layout: n$number joins") or BAIL_OUT($output);
		like(
			$output,
			qr/^taken from the leader, in \S+: .*archive_mode.*^differs from the leader: [^\n]*work_mem/ms,
			'... and prints what it has taken and kept') if $number == $tuned;
	}
	unlike(
		slurp_file(file($tuned, 'pg_hba.conf')),
		qr/^\Q$own_rule\E.*^host[^\n]* quorum_replicator /ms,
		'no rule of the host precedes those of the members');
	is(ask($tuned, 'SHOW work_mem'), '11MB', 'a setting of the host is kept');
	must('pg_basebackup', '-D', "$base/backup_$layout", '-h', $sockets, '-p', $port{1}[0], qw(-N -c fast));
	wait_until('check knows of the base backup', sub { warnings() !~ /no base backup/ });
	like(
		warnings(),
		qr/\AWARN pg_hba.conf of n1 lacks rules that n$tuned has: host all backup \S+ \S+ \S+ - .*\n\z/,
		'so is its access rule; check finds no other difference in the rules, mappings and settings');
	replace_file(file($tuned, 'pg_hba.conf'), slurp_file(file($tuned, 'pg_hba.conf')) =~ s/^host all backup.*\n//mr);
	command_or_bail('hba', 'remove', '-D', directory(1), 'host shop app 10.0.0.0/24 scram-sha-256');
	is(warnings(), '', 'the rules have the same order, and a cluster-wide rule has not become a local one');

	# ---- later edits, and what check reports about them ----

	replace_file(file($tuned, 'conf.d/host.conf'),
		lines(timezone => 'Europe/Oslo', archive_mode => 'off', max_prepared_transactions => 5, work_mem => '12MB'));
	control($tuned, 'restart');
	wait_until('the restart', sub { (command_output('status', '-D', directory(1)))[1] =~ /^ healthy/ });
	is( join(', ', sort +(warnings() =~ /^WARN (.*) differs: /mg)),
		'TimeZone, WAL archiving, max_prepared_transactions',
		'later edits take effect, and check reports those that a failover would expose');
	replace_file(file($tuned, 'conf.d/host.conf'), lines(work_mem => $configuration{work_mem}));
	control($tuned, 'restart');
	wait_until('the restart', sub { (command_output('status', '-D', directory(1)))[1] =~ /^ healthy/ });

	# ---- the comparison ----

	is_like_plain(1, $plain{primary}, "$layout: the leader has the settings of the plain primary");
	is_like_plain($_, $plain{standby}, "... and n$_ those of the plain standby") for 2, 3;
	kill_node(1);
	my $leader = leader(1);
	is_like_plain($leader, $plain{promoted}, '... and the next leader those of the promoted standby');
	is_like_plain(5 - $leader, $plain{standby}, '... and its standby is unchanged');
	my $segment = ask($leader, q{SELECT pg_walfile_name(pg_switch_wal() - 1) FROM pg_create_restore_point('x')});
	ok(wait_until('the archive', sub { -e "$base/archive/$segment" }), '... and archiving continues');

	kill_node($_) for 2, 3;
	must('rm', '-rf', $token, glob("$base/archive/*"), map { (directory($_), directory($_) . '.before-join') } 1 .. 3);
}

done_testing();
