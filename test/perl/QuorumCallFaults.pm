# QuorumCallFaults.pm
#	  A cluster in which chosen file operations of pg_quorum fail (call_fails() in test/fault/shim.c).
#
#   my @sites = QuorumCallFaults::list_sites('rewind');
#   my ($problem, @failed_sites) = QuorumCallFaults::trial('rewind', 'stat backup_label *');
#
# A trial runs one scenario with a fault, and then checks the rows, the user's files, the archive and the health of all
# members.  A server that exits is started again, as a service manager would do.  The cluster is reused until a trial fails.
package QuorumCallFaults;

use strict;
use warnings;

use Errno qw(EIO ENOSPC);
use File::Basename qw(dirname);
use File::Path qw(make_path remove_tree);
use List::Util qw(all first);
use POSIX qw(WNOHANG);
use PostgreSQL::Test::Utils qw(append_to_file slurp_file);
use QuorumByCommand qw(:DEFAULT command command_or_bail file_of pg_ctl);
use QuorumPreload;
use QuorumProcesses;
use Test::More;

my @members = 1 .. 3;
my $passfile = 'pgsql_tmp.quorum/pgpass';
my %user_lines = (
	'postgresql.auto.conf' => "lock_timeout = '77min'\n",
	'pg_hba.conf' => "host all mine 203.0.113.0/24 reject\n",
	'notes' => "a file of the user\n",
	$passfile => "elsewhere:*:*:mine:password\n");

my ($shim, $calls, $outside);    # the library; its directory; that of the archive, WAL and tablespaces
my %postmasters;    # of the members that should be running
my ($is_usable, $round, $change, @segments);

# The shim needs _dl_find_object().
sub is_supported
{
	my ($minor) = (run_it('getconf', 'GNU_LIBC_VERSION'))[1] =~ /^glibc 2\.(\d+)/;
	return ($minor // 0) >= 35;
}

# ---- faults ----

sub _recorded
{
	my ($list) = @_;
	my @sites = sort map { readlink } glob "$calls/$list.*";
	return @sites;
}

sub failed_sites { return _recorded('failed') }
sub disarm { return unlink "$calls/rule" }

# Let each matching site fail once, or until disarm() if $lasting.  Without a pattern, only record the sites.
sub arm
{
	my ($pattern, $lasting) = @_;
	my $errno = !defined $pattern ? 0 : $ENV{ERRNO} || ($pattern =~ /^(?:write|create|mkdir|link) / ? ENOSPC : EIO);

	unlink glob "$calls/*";
	symlink(join(' ', $errno, $lasting // 0, $pattern // '-'), "$calls/rule") or die "$calls: $!\n";
	return;
}

# ---- servers ----

sub start
{
	my ($member) = @_;

	return if $postmasters{$member} = fork() // die "fork: $!\n";
	local @ENV{qw(LD_PRELOAD QUORUM_CALL_FAULTS)} = ($shim, $calls);
	open(STDOUT, '>>', directory($member) . '/server.log') or POSIX::_exit(1);
	open(STDERR, '>&', \*STDOUT) or POSIX::_exit(1);
	exec('postgres', '-D', directory($member)) or POSIX::_exit(1);
}

sub crash
{
	my ($member) = @_;
	my $pid = delete $postmasters{$member} // return;

	kill_node($member);
	kill 'KILL', $pid;    # it may have had no lock file yet
	return waitpid($pid, 0);
}

# Like wait_until(), but restart the servers that exit meanwhile.
sub supervise_until
{
	my ($what, $check) = @_;
	return wait_until(
		$what,
		sub {
			start($_) for grep { waitpid($postmasters{$_}, WNOHANG) != 0 } keys %postmasters;
			return $check->();
		});
}

sub holds { my ($member, $condition) = @_; return (ask($member, "SELECT $condition") // '') eq 't' }

sub _find_leader
{
	return first { holds($_, q{role = 'leader' AND gate = 'open' FROM quorum.status}) } sort keys %postmasters;
}

sub current_leader { return supervise_until('a leader', \&_find_leader) }

sub standbys
{
	my $leader = current_leader();
	return grep { $_ != $leader } @members;
}

# Repeat a statement on the leader until it succeeds, and return its result.
sub on_leader
{
	my ($sql) = @_;
	my $result;

	supervise_until($sql, sub { defined($result = ask(_find_leader() // return, $sql)) });
	return $result;
}

sub _create_cluster
{
	$shim //= QuorumPreload::library('shim', slurp_file(dirname(__FILE__) . '/../fault/shim.c'), '-D_GNU_SOURCE');
	$calls //= PostgreSQL::Test::Utils::tempdir();
	$outside //= PostgreSQL::Test::Utils::tempdir();
	crash($_) for @members;
	remove_tree(glob("$outside/*"), $token, map { directory($_) } @members);
	make_path("$outside/archive", "$outside/space1");
	($round, $change, @segments) = (0, 0);

	command_or_bail(
		qw(init --initdb --wal-segsize=1 --allow=127.0.0.1/32),
		place(1),
		@settings,
		"--token-file=$token",
		"--waldir=$outside/wal1",
		map { "--set=$_" } qw(archive_mode=on checkpoint_timeout=1d autovacuum=off min_wal_size=4MB wal_keep_size=4MB),
		"archive_command=test ! -e $outside/closed && cp %p $outside/archive/%f");

	# Without the templates, a rewind or clone has a third of the files.
	for my $sql (
		'UPDATE pg_database SET datistemplate = false',
		'DROP DATABASE template0',
		'DROP DATABASE template1',
		"CREATE TABLESPACE space LOCATION '$outside/space1'",
		'CREATE TABLE inserted (round int PRIMARY KEY) TABLESPACE space',
		'CREATE TABLE updated AS SELECT generate_series(1, 1000) AS id, 0 AS round',
		q{SELECT quorum.hba_add('host all user0 192.0.2.0/24 reject'), quorum.settings_set('cursor_tuple_fraction', '0.5')}
	  )
	{
		ask(1, $sql) // die "$sql failed\n";
	}
	command_or_bail('join', place($_), @settings, "--waldir=$outside/wal$_",
		"--tablespace-mapping=$outside/space1=$outside/space$_", "\@$token")
	  for 2, 3;
	for my $member (reverse @members)
	{
		pg_ctl($member, 'stop');
		append_to_file(directory($member) . "/$_", $user_lines{$_}) for keys %user_lines;
	}
	start($_) for @members;
	write_rows();
	wait_until_healed();
	return _check_cluster();
}

# ---- work and checks ----

sub write_rows
{
	$round++;
	return on_leader(
		"WITH u AS (UPDATE updated SET round = $round) INSERT INTO inserted VALUES ($round) ON CONFLICT DO NOTHING");
}

# Return the LSN of a new commit that changes no table.  A full-page image could hide a lost update.
sub _commit { return on_leader(q{SELECT pg_logical_emit_message(true, 'test', '')}) }

sub _finish_segment
{
	_commit();
	push @segments, on_leader('SELECT pg_walfile_name(pg_switch_wal() - 1)');
	return _commit();
}

sub wait_until_healed
{
	my $lsn = _commit();

	for my $member (@members)
	{
		supervise_until(
			"n$member to take part",
			sub {
				holds($member,
					"membership = 'member' AND (NOT pg_is_in_recovery() OR pg_last_wal_replay_lsn() >= '$lsn') FROM quorum.status"
				) && !-e directory($member) . '/pg_quorum/pgsql_tmp.rewind/journal';
			});
	}
	return supervise_until('two standbys that count',
		sub { on_leader(q{SELECT count(*) FROM quorum.replication WHERE direction = 'to' AND counted}) == 2 });
}

sub _check_files
{
	for my $member (@members)
	{
		for my $file (sort keys %user_lines)
		{
			die "n$member has lost the user's line in $file\n"
			  if index(file_of($member, $file), $user_lines{$file}) < 0;
		}
	}
	return;
}

sub _check_cluster
{
	my $rows = "SELECT count(*), (SELECT count(*) FROM updated WHERE round = $round) FROM inserted";

	_check_files();
	for my $member (@members)
	{
		my $found = supervise_until("the rows of n$member", sub { ask($member, $rows) });

		die "n$member has $found inserted and updated rows instead of $round|1000\n" if $found ne "$round|1000";
		die "n$member has lost its link to the WAL\n" if !-l directory($member) . '/pg_wal';
	}
	_finish_segment();
	my @wanted =
	  (splice(@segments), substr(on_leader('SELECT pg_walfile_name(pg_current_wal_lsn())'), 0, 8) . '.history');
	supervise_until("$_ in the archive", sub { -e "$outside/archive/$_" }) for @wanted;
	unlink glob "$outside/archive/" . '?' x 24;
	return;
}

# ---- scenarios: each calls $arm where its fault may begin ----

sub _checkpoint_everywhere
{
	on_leader('CHECKPOINT');
	wait_until_healed();
	ask($_, 'CHECKPOINT') for standbys();
	return;
}

sub _switch_over
{
	my $old = current_leader();
	my $timeline = 'SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8)';
	my $before = on_leader($timeline);

	return supervise_until('a switchover',
		sub { ask($old, 'SELECT quorum.switchover()'); return on_leader($timeline) ne $before });
}

# Crash a standby that has had no restartpoint since a leader change.  Returns it, and its first segment since then.
sub crash_after_leader_change
{
	my $timeline;
	my $member = supervise_until(
		'a standby with a checkpoint of the previous timeline',
		sub {
			$timeline = on_leader('SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8)');
			my ($parent) = file_of(current_leader(), "pg_wal/$timeline.history") =~ /^(\d+)\t.*\n\z/m;
			my $condition = "timeline_id = $parent AND pg_last_wal_replay_lsn() - redo_lsn < 2e7";
			my $found = first { holds($_, "$condition FROM pg_control_checkpoint()") } standbys();

			return $found if $found;
			_checkpoint_everywhere();
			_switch_over();
			wait_until_healed();
			return;
		});

	write_rows();
	wait_until_healed();
	crash($member);
	return ($member, (glob directory($member) . "/pg_wal/$timeline" . '?' x 16)[0]);
}

# The leader would send deleted WAL again, so the rows do not show that loss.
sub _start
{
	my ($arm) = @_;
	my ($member, $segment) = crash_after_leader_change();

	unlink "$outside/segment";
	link($segment, "$outside/segment") or die "$segment: $!\n";
	$arm->($member, $segment);
	start($member);
	supervise_until("n$member to start", sub { (stat "$outside/segment")[3] < 2 || ask($member, 'SELECT 1') });
	die "n$member has removed acknowledged WAL\n" if (stat "$outside/segment")[3] < 2;
	return;
}

sub _promotion
{
	my ($arm) = @_;

	_checkpoint_everywhere();
	append_to_file("$outside/closed", '');
	write_rows();
	_finish_segment();
	wait_until_healed();

	my $old = current_leader();
	$arm->();
	crash($old);
	unlink "$outside/closed";
	write_rows();
	start($old);
	return;
}

# Crash the leader with WAL that no other member has, and return it once its successor has written.
sub diverge_leader
{
	_checkpoint_everywhere();
	my $old = current_leader();
	QuorumProcesses::suspend(split /\n/, ask($old, 'SELECT pid FROM pg_stat_replication'));
	ask($old, q{SELECT pg_logical_emit_message(false, 'test', 'diverged'), pg_switch_wal()});
	crash($old);
	write_rows();
	on_leader('CHECKPOINT');
	return $old;
}

sub _rewind
{
	my ($arm) = @_;
	my $old = diverge_leader();

	$arm->($old);
	start($old);
	return;
}

sub _clone
{
	my ($arm) = @_;
	my ($member) = standbys();
	my $request = directory($member) . '/pg_quorum/pgsql_tmp.clone_request';

	crash($member);
	write_rows();
	unlink $request;
	append_to_file($request, "stopped\n");
	$arm->($member);
	start($member);
	return;
}

# Replace an access rule and change a setting, in one transaction.  A client repeats that only after an error.
sub change_settings
{
	my ($old, $new) = map { "'host all user$_ 192.0.2.0/24 reject'" } $change, $change + 1;

	$change++;
	return on_leader("SELECT quorum.hba_remove($old), quorum.hba_add($new), "
		  . "quorum.settings_set('default_statistics_target', '$change') FROM quorum.hba_rules WHERE rule = $old");
}

sub wait_for_settings
{
	my $condition =
		"array_agg(user_name[1]) = '{user$change}' AND current_setting('default_statistics_target') = '$change'"
	  . q{ AND current_setting('cursor_tuple_fraction') = '0.5' FROM pg_hba_file_rules WHERE address = '192.0.2.0'};

	wait_until_healed();
	for my $member (@members)
	{
		supervise_until("n$member to apply the change", sub { _check_files(); holds($member, $condition) });
	}
	return;
}

sub _settings
{
	my ($arm) = @_;

	$arm->();
	change_settings();
	return wait_for_settings();
}

sub _credentials
{
	my ($member) = @_;
	return join '', file_of($member, 'pgsql_tmp.quorum/secret'), sort split /^/, file_of($member, $passfile);
}

sub _rotation
{
	my ($arm) = @_;
	my $before = _credentials(1);

	$arm->();
	supervise_until('a rotation', sub { (command('rotate', '--yes', '-D', directory(current_leader())))[0] == 0 });
	_check_files();
	return supervise_until(
		'the same new credentials on all members',
		sub {
			all { _credentials($_) ne $before && _credentials($_) eq _credentials(1) } @members;
		});
}

my %scenarios = (
	settings => \&_settings,
	start => \&_start,
	promotion => \&_promotion,
	rewind => \&_rewind,
	clone => \&_clone,
	rotation => \&_rotation);

# The cheapest come first, because a site is tried in the first scenario that reaches it.
sub scenarios { return qw(settings start promotion rewind clone rotation) }

# $scenario is a name or a function.  $fault is a pattern of sites, or a function to call instead of arm().  Returns
# the problem or '', and the sites that have failed.
sub trial
{
	my ($scenario, $fault) = @_;
	local $QuorumByCommand::kept = {};

	# Each leader change leaves a history file, which every start and rewind has to process.
	_create_cluster() if !$is_usable || $round > 60;
	my @offsets = map { -s directory($_) . '/server.log' } 0, @members;
	unlink glob "$calls/*";
	$is_usable = eval {
		($scenarios{$scenario} // $scenario)->(ref $fault ? $fault : sub { arm($fault) });
		wait_until_healed();
		disarm();
		_check_cluster();
		1;
	};
	my $problem = $is_usable ? '' : $@;
	disarm();
	note("---- n$_\n", substr(log_of($_, $offsets[$_]), 0, 20_000)) for $is_usable ? () : @members;
	return ($problem, failed_sites());
}

# Return the sites that a scenario reaches without a fault.
sub list_sites
{
	my ($scenario) = @_;
	my ($problem) = trial($scenario, undef);

	die "$scenario fails without a fault: $problem\n" if $problem;
	return _recorded('seen');
}

# Replace the addresses of a site by the names of its functions.
sub describe
{
	my ($site) = @_;
	my ($call, $module, $addresses) = $site =~ /^(.*) (pg_quorum\S*) ([0-9a-f ]+)$/ or return $site;
	my $directory = (run_it('pg_config', $module =~ /\.so$/ ? '--pkglibdir' : '--bindir'))[1] =~ s/\n//r;
	my (undef, $lines) = run_it('addr2line', '-fs', '-e', "$directory/$module", split ' ', $addresses);

	return "$call in " . join ' < ', $lines =~ /^(.*)\n.*\n/mg;
}

1;
