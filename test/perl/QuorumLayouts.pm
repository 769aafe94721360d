# QuorumLayouts.pm
#	  Migrate servers into a cluster and back, on hosts that have their own files under the same paths.
#
# Each host has a network and a mount namespace, a private and a public address, and its own $root with "etc", "tls"
# and "data".  Host 1 has the existing server, 2 is new, 3 is new but edited, and 4 has an existing standby.  What
# clients saw of the plain server is the expected result throughout.  Import QuorumSites first, for the namespace.
package QuorumLayouts;

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QuorumByCommand qw(run_it wait_until);
use QuorumLease;
use Test::More;

my ($version) = `pg_config --version` =~ /PostgreSQL (\d+)/;
my ($base, $root, $data, $etc, $layout, %holder);

my $settings = <<'END';
shared_buffers = 16MB
timezone = 'Asia/Tokyo'
statement_timeout = 5min
archive_mode = on
archive_command = 'true %p'
wal_keep_size = 64MB
shared_preload_libraries = 'pg_stat_statements'
ssl = on
END
$settings .= "synchronized_standby_slots = 'old_standby'\n" if $version >= 17;

sub _must { my (@command) = @_; my ($rc, @out) = run_it(@command); return $rc ? die "@command: @out\n" : $out[0] }
sub _enter { my ($host) = @_; return (qw(nsenter --net --mount --target), $holder{$host}{KIDS}[0]{PID}) }
sub _on { my ($host) = @_; return (_enter($host), qw(setpriv --inh-caps=-all --ambient-caps=-all)) }

# The name of a host's file outside its namespace.
sub _file { my ($host, $path) = @_; return $path =~ s/^\Q$root\E/$base\/$host/r }
sub _append { my ($host, $name, $text) = @_; return append_to_file(_file($host, "$etc/$name"), $text) }
sub _text { my ($host, $name) = @_; return slurp_file(_file($host, "$etc/$name")) }

sub _create_hosts
{
	$base = PostgreSQL::Test::Utils::tempdir_short();
	($root, $data) = ("$base/host", "$base/host/data");
	mkdir "$base/$_" for 'host', 1 .. 4;
	my @new = qw(openssl req -config /dev/null -x509 -days 900 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes);
	_must(@new, qw(-subj /CN=ca -addext basicConstraints=CA:true -keyout), "$base/ca.key", '-out', "$base/ca.crt");
	_must(\"link add hub up type bridge\naddr add 10.66.0.9/24 dev hub\naddr add 10.77.0.9/24 dev hub\n", qw(ip -b -));
	for my $host (1 .. 4)
	{
		my $script = "mount --bind $base/$host $root && mkdir $root/tls && exec sleep infinity";
		$holder{$host} = IPC::Run::start([ qw(setpriv --pdeathsig KILL unshare --net --mount sh -c), $script ]);
		wait_until("host $host", sub { -d "$base/$host/tls" });
		_must(qw(ip link add), "h$host", qw(up master hub type veth peer name e0 netns), $holder{$host}{KIDS}[0]{PID});
		_must(\"link set lo up\nlink set e0 up\naddr add 10.66.0.$host/24 dev e0\naddr add 10.77.0.$host/24 dev e0\n",
			_enter($host), qw(ip -b -));
		_must(
			@new, '-CA', "$base/ca.crt", '-CAkey',
			"$base/ca.key", qw(-subj /CN=db.test), '-keyout', "$base/$host/tls/key",
			'-out', "$base/$host/tls/crt");
	}
	return;
}

# Start a server as the service of its host would.
sub _boot
{
	my ($host) = @_;
	return _must(_on($host), 'pg_ctlcluster', $version, qw(main start)) if $layout =~ /debian/;
	my %arguments = (
		directory => [ '-D', $etc ],
		options => [ '-o', "--config-file=$etc/postgresql.conf --hba_file=$etc/pg_hba.conf" ]);
	local $ENV{PGDATA} = $layout eq 'environment' ? $etc : $data;
	return _must(_on($host), qw(pg_ctl start -t 300 -l), "$root/log", @{ $arguments{$layout} // [] });
}

sub _halt { my ($host, @mode) = @_; return run_it(_on($host), qw(pg_ctl stop -t 300 -D), $data, @mode) }

sub _ask
{
	my ($host, $sql) = @_;
	return (run_it(_on($host), qw(psql -XAtq -d postgres -p 5432 -h), $root, '-c', $sql))[1] =~ s/\n\z//r;
}

sub _quorum
{
	my ($host, $subcommand, @more) = @_;
	my ($rc, @output) = run_it(_on($host), 'pg_quorum', $subcommand, '-D', $data, @more);
	return join '', @output, "exit $rc";
}

sub _join
{
	my ($host, @more) = @_;
	return _quorum($host, 'join', "--name=n$host", "--address=10.66.0.$host", '--port=5432', "\@$base/token",
		$host == 4 ? '--restored' : '--overwrite', @more);
}

sub _wait_for_health
{
	return wait_until('a healthy cluster', sub { _quorum(2, 'status') =~ /exit 0\z/ });
}

# Return what a client that verifies the certificate gets from each address of a host, as each role.
sub _seen_by_clients
{
	my ($host) = @_;
	my $sql = q{SELECT string_agg(current_setting(n), ' ') FROM unnest('{TimeZone,statement_timeout,archive_mode,
		archive_command,shared_buffers,app.key}'::text[]) n};
	my $seen = '';

	for my $login ("user=app hostaddr=10.66.0.$host", "user=former hostaddr=10.66.0.$host", "hostaddr=10.77.0.$host")
	{
		my (undef, $out, $err) = run_it(qw(psql -XAtw -c),
			$sql,
			"host=db.test port=5432 dbname=postgres password=x sslmode=verify-full sslrootcert=$base/ca.crt $login");
		$seen .= $out . ($err =~ s/.*(rejects|refused).*/$1\n/sr);
	}
	return $seen;
}

# Install what a host has before an administrator configures it.
sub _install
{
	my ($host) = @_;
	my @initdb = qw(-N -k --auth-local=peer --auth-host=scram-sha-256);

	mkdir "$base/$host/etc";
	_must(_on($host), 'initdb', @initdb, '-D', $data) if $host == 1 && $layout !~ /debian/;
	if ($layout =~ /debian/)
	{
		_must(_on($host), qw(pg_createcluster -p 5432 -d),
			$data, '-s', $root, '-l', "$root/log", $version, qw(main -- -N -k));
		append_to_file(_file($host, "$data/postgresql.conf"), "# unused\n") if $layout eq 'debian over initdb';
	}
	elsif ($etc ne $data)
	{
		_append($host, 'postgresql.conf', $layout eq 'options' ? "port = 5432\n" : "data_directory = '$data'\n");
		_append($host, $_, '') for qw(pg_hba.conf pg_ident.conf);
	}
	return;
}

sub _configure
{
	my ($host) = @_;
	_append($host, 'postgresql.conf',
			"${settings}port = 5432\nunix_socket_directories = '$root'\nlisten_addresses = 'localhost, 10.66.0.$host'\n"
		  . "ssl_cert_file = '$root/tls/crt'\nssl_key_file = '$root/tls/key'\ninclude 'private.conf'\n");
	_append($host, 'private.conf', "app.key = 'hush'\n");
	chmod 0600, _file($host, "$etc/private.conf");
	return _append($host, 'pg_hba.conf',
			"local all all peer\nhost all \@$root/etc/rejected all reject\n"
		  . "host all all all scram-sha-256\nhost replication all 10.66.0.0/24 trust\n");
}

sub _start_standby
{
	my ($host, $primary) = @_;
	_must('rm', '-rf', _file($host, $data));
	_must(_on($host), qw(pg_basebackup -R -N -c fast -p 5432 -h), "10.66.0.$primary", '-D', $data);
	$etc eq $data ? _append($host, 'postgresql.conf', "listen_addresses = '10.66.0.$host'\n") : _configure($host);
	return _boot($host);
}

# Return the names and contents of a host's configuration files.
sub _configuration_of
{
	my ($host) = @_;
	my @files = glob(_file($host, "$etc/*.conf") . ($host == 4 ? ' ' . _file($host, "$data/*.conf") : ''));
	return { map { $_ => slurp_file($_) } @files };
}

# Leave plain servers on hosts 1 and 4.
sub _start_plain_servers
{
	_install($_) for 1 .. 4;
	append_to_file("$base/$_/etc/rejected", "former\n") for 1 .. 4;
	_configure(1);
	_boot(1);
	_ask(1, q{CREATE ROLE app LOGIN PASSWORD 'x'; CREATE ROLE former LOGIN PASSWORD 'x'; CREATE TABLE t (n int)});
	return _start_standby(4, 1) if $layout ne 'outside primary';

	# The steps of docs/migrate.md, with host 2 as the old primary.
	_halt(1);
	rename _file(1, $data), _file(2, $data);
	_append(2, 'postgresql.conf', "listen_addresses = '10.66.0.2'\n");
	_boot(2);
	_start_standby($_, 2) for 1, 4;
	wait_until('both stream',
		sub { _ask(2, q{SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'}) == 2 });
	_ask(2, 'CREATE TABLE last_commit ()');
	_halt(2);
	_ask(1, 'SELECT pg_promote()');
	return is(_ask(1, 'SELECT count(*) FROM last_commit'), 0, 'the promoted standby has the last commit');
}

# Let a host that resembles the leader neither in its files nor in its address begin to join.
sub _test_warnings
{
	my (undef, undef, $warnings) = run_it(_on(3), qw(pg_quorum join --address=10.66.0.33 --set=ssl_ca_file=absent -D),
		"$data.other", '--name=other', "\@$base/token");
	like($warnings, qr/but this member will use a file in its data directory/, 'join reports an unknown location');
	return like(
		$warnings,
		qr/error: the leader's listen_addresses has no known equivalent/,
		'... and refuses to guess the addresses');
}

sub _join_hosts
{
	_test_warnings() if $layout eq 'environment';
	_halt(4);
	for my $host ($etc eq $data ? 4 : (2, 4))
	{
		my $before = _configuration_of($host);
		like(_join($host, '--set=ssl_ca_file=absent'), qr/as they were before.*exit 1\z/s, "n$host fails to start");
		is_deeply(_configuration_of($host), $before, '... and its files are restored');
	}

	# Like a host's own name on Debian, this one resolves to a loopback address.
	like(
		_join(2, '--set=ssl_ca_file=absent', '--address=LOCALHOST'),
		qr/\A(?!.*copying).*listen_addresses has no known equivalent.*exit 1\z/s,
		'a name that other hosts cannot reach is no address to listen on');
	my $standby = _text(4, 'postgresql.conf');
	_append(3, 'postgresql.conf', "work_mem = 11MB\n") if $etc ne $data;
	my %output = map { $_ => _join($_, $_ == 3 ? '--kind=learner' : ()) } 2 .. 4;
	like($output{$_}, qr/\A(?!.*warning).*exit 0\z/s, "n$_ joins without a warning") for 2 .. 4;
	is(_text(4, 'postgresql.conf'), $standby, 'the standby keeps its postgresql.conf');
	return is(_text(2, 'postgresql.conf'), _text(1, 'postgresql.conf'), '... and so does a copy') if $etc eq $data;
	like($output{3}, qr/^differs from the leader: .*work_mem/m, 'a setting of the host is reported');
	is(_ask(3, 'SHOW work_mem'), '11MB', '... and kept');
	is(join(' ', grep { (stat)[2] & oct 77 && slurp_file($_) =~ /hush/ } keys %{ _configuration_of(2) }),
		'', 'only the owner can read the secret');
	return;
}

# Run the whole life of a cluster in one layout.
sub test_layout
{
	($layout) = @_;
	SKIP:
	{
		skip 'pg_createcluster cannot create servers of this installation', 1
		  if $layout =~ /debian/
		  && (!-x '/usr/bin/pg_createcluster' || `pg_config --bindir` ne "/usr/lib/postgresql/$version/bin\n");
		_create_hosts() if !%holder;
		local $ENV{PG_CLUSTER_CONF_ROOT} = "$root/etc";
		$etc = $layout =~ /debian/ ? "$root/etc/$version/main" : $layout =~ /data|outside/ ? $data : "$root/etc";
		_start_plain_servers();
		my $plain = _seen_by_clients(1);
		is($plain, "Asia/Tokyo 5min on true %p 16MB hush\nrejects\nrefused\n", "$layout: the plain server");
		like(
			_quorum(
				1, qw(init --name=n1 --address=10.66.0.1 --allow=10.66.0.0/24 --yes --restart),
				"--token-file=$base/token", '--set=quorum.lease_duration=' . QuorumLease::ms()),
			qr/exit 0\z/,
			'init');
		_join_hosts();
		for my $host (2 .. 4)
		{
			_halt($host);
			_append($host, 'postgresql.conf', "wal_keep_size = 80MB\n");
			_boot($host);
			_wait_for_health();
			is(_seen_by_clients($host), $plain, "started by its service, n$host is like the plain server");
			is(_ask($host, q{SELECT count(*) FROM pg_settings WHERE setting = 'old_standby'}),
				0, '... without the old slot');
			is(_ask($host, 'SHOW wal_keep_size'), '80MB', '... and an edit has taken effect');
			like(_text($host, 'pg_hba.conf'), qr/^host all \@\S+rejected all/m, '... and it reads the list of roles');
		}

		_halt(1, '--mode=immediate');
		my $leader = wait_until(
			'a commit',
			sub {
				(grep { _ask($_, 'INSERT INTO t VALUES (1) RETURNING n') } 2, 4)[0];
			});
		is(_seen_by_clients($leader), $plain, 'so is the next leader');
		_boot(1);
		_wait_for_health();
		($leader) = grep { _ask($_, 'SELECT pg_is_in_recovery()') eq 'f' } 1, 2, 4;
		for my $host ((grep { $_ != $leader } 3, 1, 2, 4), $leader)
		{
			like(_quorum($host, qw(uninstall --yes)), qr/exit 0\z/, "n$host is uninstalled");
			is(_seen_by_clients($host), $plain, '... and is like the plain server');
			unlike(slurp_file(_file($host, "$data/postgresql.auto.conf")),
				qr/preload/, '... with its own list of libraries');
		}
		_halt($_, '--mode=immediate') for 1 .. 4;
		_must('rm', '-rf', "$base/token", glob("$base/[1-4]/{data*,etc,log}"));
	}
	return;
}

END
{
	local $? = 0;    # the exit code returns at the end of this block
	for my $host (keys %holder)
	{
		diag((run_it(qw(tail -n 20), "$base/$host/log"))[1]) if !Test::More->builder->is_passing;
		_halt($host, '--mode=immediate');
		$holder{$host}->kill_kill;
	}
}

1;
