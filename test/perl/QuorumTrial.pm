# QuorumTrial.pm
#	  Make one change to a cluster of three, and compare what "check" and "status" report with what then happens.
#
# A trial passes if the commands report nothing and the failover and the rejoin succeed, or if the commands name the
# cause and an operation fails.  The changes are in QuorumChanges.pm, and test/t/485_readiness.pl draws them.
#
# A second kind of trial starts the members with valid configurations (QuorumConfigurations.pm).  The commands must
# then report nothing and write no file, and every operation must succeed.
#
# The cluster is created once, with "init" and "join".  Each trial starts from a copy of its stopped members.  Every
# member has a PostgreSQL installation of its own, made of links, from which a change can remove a file.
package QuorumTrial;

use strict;
use warnings;

use File::Path qw(make_path);
use IPC::Run ();
use List::Util qw(first max min);
use POSIX ();
use QuorumChanges ();
use QuorumConfigurations ();
use QuorumNodes ();
use QuorumProcesses ();
use QuorumQuery ();
use QuorumState ();
use Time::HiRes qw(time usleep);

my $LIMIT_SECONDS = 90;    # timeout for operations that should succeed
my $PATIENCE_SECONDS = 10;    # minimum timeout for operations that should fail

# The workload runs in a database that QuorumChanges.pm never alters, so a failed write means that the cluster
# has failed.
my $WORKLOAD = 'template1';

my ($root, $database, @members);
my ($installation, %installed);    # the directory that contains PostgreSQL's directories, and their paths within it
my $slowest_seconds = 0;

# ---- methods of a member --------------------------------------------------------------------

sub data_dir { my ($member) = @_; return "$root/data/$member->{name}" }
sub path { my ($member, $file) = @_; return $member->data_dir . "/$file" }
sub log_file { my ($member) = @_; return $member->{log} // "$root/$member->{name}.log" }
sub own_dir { my ($member) = @_; return "$root/data/of_$member->{name}" }
sub socket_dir { return "$root/sockets" }
sub log_size { my ($member) = @_; return -s $member->log_file || 0 }
sub log_since { my ($member, $offset) = @_; return substr QuorumState::content($member->log_file), $offset }
sub database { return $database }

# The path of a file in the member's installation.  $directory is bindir, pkglibdir or sharedir.
sub installed_file
{
	my ($member, $directory, $file) = @_;
	$member->{installation_changed} = 1;
	return "$root/$member->{name}$installed{$directory}/$file";
}

sub program { my ($member, $name) = @_; return "$root/$member->{name}$installed{bindir}/$name" }

# Return the port on which the member currently listens.
sub port { my ($member) = @_; return (QuorumNodes::read_lines($member->path('postmaster.pid')))[3] // $member->{port} }

sub is_running { my ($member) = @_; return $member->{pid} && waitpid($member->{pid}, POSIX::WNOHANG) == 0 }

# Run a query.  Returns the result, or undef and the error message.
sub try_query
{
	my ($member, $sql, $in, $seconds) = @_;
	return QuorumQuery::ask(
		"$root/sockets", $member->port, $in // $WORKLOAD,
		$sql, $seconds // $LIMIT_SECONDS,
		$member->{sessions});
}

sub query
{
	my ($member, $sql, $in) = @_;
	my ($result, $error) = $member->try_query($sql, $in);
	return $result // die "$member->{name}: $sql: $error\n";
}

# Run CHECKPOINT on the leader.  First wait until it has accepted commits for a second, so that its automatic
# checkpoint has already been requested.
sub finish_checkpoints
{
	my ($member) = @_;
	my $settled = q{SELECT max(at) < now() - interval '1 s' FROM quorum.history WHERE event = 'gate_open'};

	wait_for($LIMIT_SECONDS, sub { $member->query($settled, $database) eq 't' })
	  or die "$member->{name} has not begun to accept commits\n";
	return $member->query('CHECKPOINT');
}

# Open a session that lasts until the end of the trial.  Returns it, or undef if the server rejects it.
sub hold_session
{
	my ($member, %option) = @_;
	my $until = time() + $LIMIT_SECONDS;
	my $session = QuorumQuery::begin("$root/sockets", $member->port, $until) // return;
	my $text = join '', map { "$_\0" } (user => scalar getpwuid($<), database => $database, %option), '';

	return if ($session->answer($until, pack('NN', 8 + length $text, 196608) . $text))[2] ne 'Z';
	push @{ $member->{held} }, $session;
	return $session;
}

sub reload
{
	my ($member) = @_;
	my $offset = $member->log_size;

	kill 'HUP', $member->{pid};
	return wait_for($LIMIT_SECONDS, sub { $member->log_since($offset) =~ /received SIGHUP/ })
	  || die "$member->{name} does not reload\n";
}

sub start
{
	my ($member) = @_;

	QuorumNodes::write_file($member->log_file, '>>', '');
	$member->{sessions} = {};
	$member->{pid} = fork() // die "fork: $!\n";
	return if $member->{pid};
	POSIX::setsid();
	open(STDOUT, '>>', $member->log_file);
	open(STDERR, '>&', \*STDOUT);
	local %ENV = (%ENV, %{ $member->{environment} // {} });
	{ no warnings 'exec'; exec $member->program('postgres'), '-D', $member->data_dir, @{ $member->{options} // [] } }
	print "could not execute postgres: $!\n";
	POSIX::_exit(127);
}

# Kill all processes of the member at once, as a power failure does.
sub crash
{
	my ($member) = @_;

	while (my @pids = QuorumNodes::pids_below($member->data_dir))
	{
		kill 'STOP', @pids;
		QuorumProcesses::kill_now(@pids);
		usleep(10_000);
	}
	kill('KILL', $member->{pid}), waitpid($member->{pid}, 0) if $member->is_running;
	delete @$member{qw(pid sessions)};
	return;
}

# Create the member's private PostgreSQL installation from symbolic links.  Three programs must be real copies,
# because they locate the installation by resolving their own path.
sub install
{
	my ($member) = @_;
	my $prefix = "$root/$member->{name}";

	must('rm', '-rf', $prefix);
	for my $directory (values %installed)
	{
		make_path("$prefix$directory");
		symlink $_, $prefix . substr($_, length $installation) for glob "$installation$directory/*";
	}
	for my $name (qw(postgres pg_ctl pg_quorum))
	{
		unlink $member->program($name);
		must('cp', "$installation$installed{bindir}/$name", $member->program($name));
	}
	$member->{installation_changed} = 0;
	return;
}

# ---- the cluster ----

# Run a command, and return its exit code and output.
sub run
{
	my (@command) = @_;
	IPC::Run::run(\@command, '<', \undef, '>&', \my $output);
	return ($? >> 8 || $?, $output);
}

sub must
{
	my (@command) = @_;
	my ($code, $output) = run(@command);
	return $code == 0 ? $output : die "@command: exit code $code\n$output";
}

# Poll $condition and return its first true result, or false after $seconds.
sub wait_for
{
	my ($seconds, $condition) = @_;
	my $until = time() + $seconds;

	for (my $pause = 20_000;; $pause = min(2 * $pause, 400_000))
	{
		my $result = $condition->();
		return $result if $result || time() > $until;
		usleep($pause);
	}
}

# Insert a row, and return the member that has accepted it.
sub write_row
{
	return first {
			 $_->is_running
		  && (($_->try_query('SELECT pg_is_in_recovery()', undef, 5))[0] // '') eq 'f'
		  && defined(($_->try_query('INSERT INTO t VALUES (1)', undef, 5))[0])
	} @members;
}

# Return true if both standbys have replayed the leader's WAL up to $lsn, count for commits, and can be elected.
sub is_complete
{
	my ($leader, $lsn) = @_;
	my ($streams) = $leader->try_query(
		"SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum' AND replay_lsn >= '$lsn'");

	return 0 if ($streams // 0) != 2;
	my ($unfit) =
	  $leader->try_query("SELECT count(*) FROM quorum.members WHERE NOT electable AND reason !~ 'paused'", $database);
	return !$unfit;    # also true if the change under test has removed the view
}

# Wait until a write succeeds and all members have it.  Returns the leader, or undef and what has failed.
sub settle
{
	my ($seconds) = @_;
	my ($leader, $lsn);

	my $failure = wait_for(
		$seconds,
		sub {
			my $down = first { !$_->is_running } @members;
			return "$down->{name} has stopped" if $down;
			undef $leader if $leader && (($leader->try_query('SELECT pg_is_in_recovery()'))[0] // '') ne 'f';
			($lsn) = $leader->try_query('SELECT pg_current_wal_flush_lsn()') if !$leader && ($leader = write_row());
			return $leader && is_complete($leader, $lsn // 'FFFFFFFF/0') ? 'none' : undef;
		}) || ($leader ? 'a standby does not rejoin' : 'no member accepts writes');
	return $failure eq 'none' ? $leader : (undef, $failure);
}

sub must_settle { my ($leader, $failure) = settle($LIMIT_SECONDS); return $leader // die "$failure\n" }

# Create a typical server without pg_quorum: no checksums, trust authentication, an included configuration file,
# and an application database.  Returns the options with which "pg_quorum init" converts it.
sub create_existing_server
{
	my ($member) = @_;

	must(
		'initdb', '-D', $member->data_dir,
		qw(-N --wal-segsize=1 -A trust -E UTF8),
		must('initdb', '--help') =~ /--no-data-checksums/ ? '--no-data-checksums' : ());
	mkdir $member->path('conf.d');
	QuorumNodes::write_file($member->path('postgresql.conf'), '>>', "include_dir 'conf.d'\n");
	QuorumNodes::write_file($member->path('conf.d/site.conf'),
		'>', "port = $member->{port}\nunix_socket_directories = '$root/sockets'\n");
	must($member->program('pg_ctl'), '-D', $member->data_dir, '-l', $member->log_file, 'start');
	$member->query(qq{CREATE DATABASE "$database" STRATEGY file_copy}, 'postgres');
	return ('-h', "$root/sockets", '-d', $database, '--yes', '--restart');
}

sub create_template
{
	my ($layout) = @_;
	my ($first, @others) = @members;
	my $options = sub {
		my ($member) = @_;
		return (
			'-D',
			$member->data_dir,
			"--name=$member->{name}",
			"--port=$member->{port}",
			"--address=127.0.0.1:$member->{quorum_port}",
			map { "--set=$_" } "unix_socket_directories=$root/sockets",
			qw(shared_buffers=2MB max_connections=20 min_wal_size=2MB autovacuum=off quorum.lease_duration=5s));
	};

	$_->install for @members;
	make_path("$root/data", "$root/sockets");
	must(
		$first->program('pg_quorum'),
		'init', $layout eq 'new' ? qw(--initdb --wal-segsize=1) : create_existing_server($first),
		$options->($first), '--allow=127.0.0.1/32', "--token-file=$root/token");
	QuorumChanges::first_rule('local all app trust')->($first);
	must($_->program('pg_quorum'), 'join', $options->($_), "\@$root/token") for @others;
	$first->query($_) for 'CREATE TABLE t (n int)', 'CREATE ROLE app LOGIN', 'CHECKPOINT';
	must('pg_ctl', '-D', $_->data_dir, 'stop') for @others, $first;
	must('cp', '-a', "$root/data", "$root/template");
	return;
}

sub start_from_template
{
	my (@configurations) = @_;

	$_->crash, delete @$_{qw(held log options environment)} for @members;
	run('nft', 'flush', 'ruleset') if $ENV{QUORUM_OWN_NETWORK};
	must('chmod', '-R', 'u+rwX', "$root/data") if (run('rm', '-rf', "$root/data"))[0] != 0;
	must('rm', '-rf', "$root/data", "$root/sockets", map { $_->log_file } @members);
	must('cp', '-a', "$root/template", "$root/data");
	mkdir "$root/sockets";
	for my $member (@members)
	{
		$member->install if $member->{installation_changed};
		QuorumState::make_own($member);
		mkdir $member->own_dir;
		$_->{make}->($member) for @configurations;
	}
	$_->start for @members;
	return must_settle();
}

# ---- operations: each returns an error message, or undef on success -------------------------

sub stop_stream
{
	my ($leader, $standby) = @_;
	my ($pid) = $leader->try_query(
		"SELECT pid FROM pg_stat_replication WHERE application_name = 'quorum_$standby->{id}' LIMIT 1");

	QuorumProcesses::suspend($pid) if $pid;
	return;
}

# Force a failover to $successor by giving it more WAL than the other standby and killing the leader.  Then
# restart the old leader, which has unreplicated WAL and must be rewound.
sub fail_over
{
	my ($successor, $seconds) = @_;
	my $leader = wait_for($seconds, \&write_row) or return 'no member accepts writes';

	$successor = first { $_ != $leader } @members if $successor == $leader;
	stop_stream($leader, first { $_ != $leader && $_ != $successor } @members);
	$leader->try_query('INSERT INTO t VALUES (2)', undef, 2);
	stop_stream($leader, $successor);
	$leader->try_query('WITH i AS (INSERT INTO t VALUES (3) RETURNING n) SELECT pg_switch_wal(), 1 / (n - 3) FROM i');
	$leader->crash;
	wait_for($seconds, \&write_row) or return 'no member accepts writes';
	my $offset = $leader->log_size;
	$leader->start;
	return (settle($seconds))[1]
	  // ($leader->log_since($offset) =~ /needs to be cloned/ ? 'a clone replaced the rewind' : undef);
}

sub restart
{
	my ($member, $seconds) = @_;

	$member->crash;
	$member->start;
	return (settle($seconds))[1];
}

sub clone
{
	my ($preferred, $seconds) = @_;
	my $leader = wait_for($seconds, \&write_row) or return 'no member accepts writes';
	my $member = first { $_ != $leader } $preferred, @members;

	return 'the clone has failed'
	  if (
		run('timeout', int $seconds, $member->program('pg_quorum'),
			'rejoin', '--clone', '--yes', '-D', $member->data_dir))[0];
	return (settle($seconds))[1];
}

# ---- testing one change ---------------------------------------------------------------------

# Run "pg_quorum check" and "pg_quorum status".  Returns the output line that matches the change's expected
# cause, or undef if both commands find the cluster healthy (warnings are allowed).  Dies if they keep
# disagreeing or reporting a different problem.
sub find_alarm
{
	my ($change, $member) = @_;
	my ($check, $status, $alarm);

	wait_for(
		$LIMIT_SECONDS / 3,
		sub {
			(undef, $check) = run('pg_quorum', 'check', '-D', $member->data_dir);
			(my $status_code, $status) = run('pg_quorum', 'status', '-D', $member->data_dir);
			my $passed = $check =~ /^0 failures/m;

			$alarm = first { !/^(ok|--) / && $_ =~ $change->{cause} } split /\n/, $check;
			return 1 if $alarm && ($change->{deliberate} || (!$passed && $status_code != 0));
			undef $alarm;
			return 1 if $passed && $status_code == 0 && $check !~ /^WARN.*could not test whether/m;
			sleep 1;
			return 0;
		}) or die "check and status disagree, or do not name the cause:\n" . ($check =~ s/^ok .*\n//mgr) . $status;
	return $alarm;
}

# Apply one change to a fresh cluster, and check that a problem is reported if and only if an operation fails.
# Returns a description of the outcome, or dies.
sub trial
{
	my ($change, $place) = @_;
	my $leader = start_from_template();
	my $standby = first { $_ != $leader } @members;

	$change->{make}->($_) for $place eq 'all' ? @members : $place eq 'standby' ? $standby : $leader;
	settle($PATIENCE_SECONDS) if $place eq 'catalog';
	for my $member ($change->{repaired} ? @members : ())
	{
		wait_for($PATIENCE_SECONDS, sub { -s $member->path($change->{repaired}) })
		  or die "$member->{name} does not repair the file\n";
	}

	my $restart = [ restart => \&restart, $standby ];
	my @steps = ($change->{clone} ? [ clone => \&clone, $standby ] : (), [ failover => \&fail_over, $standby ]);
	my $second = [ 'second failover' => \&fail_over, $leader ];

	# A changed standby needs two failovers: one promotes it, and the next kills it.  If a problem was reported,
	# also try more operations, since at least one of them must fail.
	my $alarm = find_alarm($change, $leader);
	push @steps, $second if $alarm || $place eq 'standby';
	unshift @steps, $restart if $alarm && $place eq 'standby';
	for my $step (@steps)
	{
		my ($name, $operation, $member) = @$step;

		$alarm //= find_alarm($change, $leader) if $step == $second;
		my $begin = time();
		my $failure = $operation->($member, $alarm ? max($PATIENCE_SECONDS, 1.5 * $slowest_seconds) : $LIMIT_SECONDS);

		return "$name: $failure, and was not predicted" if $failure && !$alarm && $change->{found_at_start};
		return "$name: $failure, as reported: " . substr($alarm, 0, 200) if $failure && $alarm;
		die "nothing was reported, but the $name has failed: $failure\n" if $failure;
		$slowest_seconds = max(0.8 * $slowest_seconds, time() - $begin);
	}
	die "false alarm: $alarm\n" if $alarm && !$change->{rejects_clients};
	die "the change has had no effect\n" if $change->{found_at_start};
	return 'no effect on: ' . join ', ', map { $_->[0] } @steps;
}

# ---- testing valid configurations -----------------------------------------------------------

sub require_no_alarm { my ($member) = @_; return find_alarm(QuorumChanges::find('nothing'), $member) }

# Use strace to verify that the readiness checks write only pg_quorum's own files, and die otherwise.  Traces
# "pg_quorum check", the quorum worker, and new children of the postmaster.  With $periodic, also waits for the
# server's periodic checks.  Returns a description of what was traced.
sub trace_tests
{
	my ($member, $periodic) = @_;
	my $worker = first { join('', QuorumNodes::read_lines("/proc/$_/cmdline")) =~ /: pg_quorum[ \0]*$/ }
	  QuorumNodes::pids_below($member->data_dir);
	my @strace = (qw(strace -f -y -s 0 -e), 'trace=%file,write,ftruncate');
	my $attached = '';
	my $tracer = eval {
		IPC::Run::start([ @strace, '-o', "$root/server.trace", map { ('-p', $_) } $member->{pid}, $worker // () ],
			'2>', \$attached);
	};

	wait_for($LIMIT_SECONDS, sub { $tracer->pump_nb; $attached =~ /attach/ }) if $tracer;
	return 'nothing, because strace is missing or cannot attach' if $attached !~ /attached/;
	my $has_tested = sub { QuorumState::content("$root/server.trace") =~ /execve\(".*pg_basebackup/ };
	my $was_periodic = $periodic && wait_for(2 * $LIMIT_SECONDS, $has_tested);
	wait_for(
		$LIMIT_SECONDS,
		sub {
			run(@strace, '-o', "$root/check.trace", qw(pg_quorum check --timeout=30 -D), $member->data_dir);
			$has_tested->();
		});
	$tracer->kill_kill;
	die "the trace does not contain the tests\n" if !$has_tested->() || ($periodic && !$was_periodic);

	# Each session of PostgreSQL may write the relation cache, dynamic shared memory and the texts of pg_stat_statements,
	# and updates pg_control when it evicts a dirty buffer on a standby.
	my $log = $member->log_file;
	my $allowed =
	  qr{["/](pg_quorum|pgsql_tmp\.quorum|pg_dynshmem|pg_stat_tmp)/|global/pg_control|pg_internal\.init|pgsql_tmp\.visit|["<]/dev/(null|shm/PostgreSQL\.)|<(pipe|socket|anon_inode):|\Q$log\E};
	my @writes = grep {
		/^\d+ +(open.*O_(WRONLY|CREAT|TRUNC)|creat|write|f?truncate|mkdir|mknod|rmdir|rename|(sym|un)?link|f?ch(mod|own)|utime)/
		  && !/$allowed/
	  }
	  map { s/AT_FDCWD<.*?>//gr } map { QuorumNodes::read_lines("$root/$_.trace") } qw(server check);
	die join("\n", 'a test has written a file:', @writes[ 0 .. min(9, $#writes) ], '') if @writes;
	return $periodic ? 'check and the periodic tests' : 'check';
}

sub idle_trial
{
	my $leader = start_from_template();
	return 'traced: ' . trace_tests((first { $_ != $leader } @members), 1);
}

# Start a cluster with the named configurations, and check that no problem is reported and all operations
# succeed.  Returns a description of the outcome, or dies.
sub configured_trial
{
	my (@names) = @_;
	my $leader = start_from_template(map { QuorumConfigurations::find($_) } @names);
	my $standby = first { $_ != $leader } @members;
	my $runs = sub { -s $standby->own_dir . '/runs' || 0 };

	require_no_alarm($leader);
	my $runs_before = $runs->();
	my $traced = trace_tests($standby);
	die "a check has run a program or library of the user\n" if $runs->() != $runs_before;

	my $failure = fail_over($standby, $LIMIT_SECONDS);
	die "the failover has failed: $failure\n" if $failure;
	$leader->log_since(0) =~ /pg_rewind took/ or die "$leader->{name} was not rewound\n";
	must(qw(pg_quorum settings --yes work_mem=9MB -D), must_settle()->data_dir);
	must(qw(pg_quorum restart --all --yes -D), must_settle()->data_dir);
	require_no_alarm(must_settle());
	return "no effect on: failover, rewind, settings, rolling restart; traced: $traced";
}

sub log_tails
{
	return join '', map {
		my @lines =
		  grep { !/^\t|(DETAIL|HINT|STATEMENT):|checkpoint|reset by peer/ } QuorumNodes::read_lines($_->log_file);
		map { substr($_, 0, 250) . "\n" } "---- $_->{name}", @lines[ max(0, @lines - 8) .. $#lines ];
	} @members;
}

# Run trials in the directory $in.  Each is "change:place", "configuration+...:configured" or "idle:traced".  Prints
# "ok" or "not ok" for each, and indented details.
sub main
{
	my ($in, $layout, $ports, @trials) = @_;
	my @ports = split /,/, $ports;

	($root, $database) = ($in, $layout eq 'new' ? 'postgres' : 'Shop');
	chdir $root or die "$root: $!\n";
	local @ENV{qw(HOME LC_ALL)} = ($root, 'C');
	local @SIG{qw(INT TERM)} = (sub { exit 1 }) x 2;
	local $| = 1;
	%installed = map { $_ => must('pg_config', "--$_") =~ s/\n//r } qw(bindir pkglibdir sharedir);

	# Short paths keep the server's messages below the length at which they are truncated.
	($installation) = join("\n", values %installed) =~ m{\A(.*)/.*\n\1/.*\n\1/};
	substr($_, 0, length $installation, '') for values %installed;
	@members = map {
		bless {
			id => $_,
			name => "n$_",
			port => shift @ports,
			quorum_port => shift @ports,
			spare_port => shift @ports
		  },
		  __PACKAGE__
	} 1 .. 3;
	must(qw(ip link set lo up)) if $ENV{QUORUM_OWN_NETWORK};
	create_template($layout);
	for my $trial (@trials)
	{
		my ($name, $place) = split /:/, $trial;
		my $outcome = eval {
				$place eq 'configured' ? configured_trial(split /\+/, $name)
			  : $place eq 'traced' ? idle_trial()
			  : trial(QuorumChanges::find($name), $place);
		};

		print defined $outcome
		  ? "ok $trial:$layout $outcome\n"
		  : "not ok $trial:$layout\n" . ($@ . log_tails()) =~ s/^/\t/mgr;
	}
	return;
}

END
{
	local $? = $?;
	$_->crash, delete $_->{held} for @members;
	run('chmod', '-R', 'u+rwX', "$root/data") if defined $root;
}

1;
