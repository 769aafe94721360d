#!/usr/bin/perl
# run.pl
#	  Runs the test suite.  The last line is "N passed, N failed".
#
# What needs no server runs as the caller (root, mostly: it installs); servers run as an
# unprivileged user in a workspace of their own.  These mostly wait, so what only computes runs beside
# them, and takes what they leave of the cores.  Started by `make test`.
#
# usage: run.pl [NAME …]     only these: "sql", or the number of a program in test/t
#        run.pl              the full suite (make test EXTENDED=1)
#        run.pl --root DIR [NAME …]    installs nothing: the servers are those of this copy of PostgreSQL.
#                            Without a name: the unit tests, the scenarios, the SQL tests and test/t/quick (make test).
#        SKIP_QUICK=1        leaves the SQL tests and test/t/quick out of the full suite, after "make test" has run them
#        LONG=1              also includes the programs of test/t/long, and more seeds
#        MAY_SKIP="283 292"  fails if anything is skipped as a whole, except these programs
#        TIME_LIMIT=600      seconds after which a program counts as hung; 0 for no limit
#        RECORD=1            with LONG=1: notes how long each program took, for the order of the next runs: test/t/seconds
use strict;
use warnings;
use feature 'state';
use File::Path ();
use File::Temp ();
use FindBin ();
use lib "$FindBin::RealBin/perl";
use List::Util ();
use QuorumNodes;
use QuorumProcesses ();
use TAP::Parser;
use TAP::Parser::Multiplexer;
use Time::HiRes qw(time);

my $source = "$FindBin::RealBin/..";
chdir $source or die "$source: $!\n";
my $pg_config = $ENV{PG_CONFIG} || 'pg_config';
my $make = $ENV{MAKE} || 'make';
my $root = @ARGV > 1 && $ARGV[0] eq '--root' ? (splice @ARGV, 0, 2)[1] : undef;
my @only = @ARGV;
my $quick = defined $root && !@only;
my $long = $ENV{LONG};

# Programs on servers mostly wait, so more of them run than there are cores, and still more while the cores idle.
# Under a CPU quota, the idle cores of the host are not ours.
my $cores = List::Util::min(QuorumProcesses::cores(), 8);
my $jobs = $ENV{JOBS} || ($quick ? List::Util::min(2 * $cores, 8) : $cores + 3);
my $jobs_most = $ENV{JOBS} || $quick || $cores < `nproc` ? $jobs : $cores + 8;

# Variables such as ROUNDS or MINUTES can make a program run for hours.  Such runs name at most three programs.
my $time_limit = $ENV{TIME_LIMIT} // ($quick ? 600 : @only && @only <= 3 ? 0 : 1800);
die "TIME_LIMIT must be a number of seconds\n" if $time_limit !~ /^\d+$/;
my ($sim_seeds, $site_seeds, $manual_seeds) = $long ? (1200, 180, 300) : (400, 60, 100);
my $pairs_percent = $long ? 100 : 7;
my @model_scopes = $long ? qw(quick lengths) : qw(quick);
my @torture = ('--seed', 5, '--minutes', 0.25);
my @archive_random = $long ? ('--draws', 20) : ('--draws', 5, '--seed', 1);
my @pairs = ('2w disk:B', '3 all:A-B 5 wal:C>A', '3 nostream:B 5 copy:A', '5 disk:B 0 down:A');    # each has caused a stall
for my $name (@only) { die "there is no test \"$name\"\n" if $name ne 'sql' && !(() = glob("test/t/${name}_*.pl")) }

my ($passed, $failed, $skipped) = (0, 0, 0);
my @failures;
my %skip_reasons;                                 # reason => number of tests
my %is_quick = listed_programs('quick');
my %is_long = listed_programs('long');
my $skip_quick = $ENV{SKIP_QUICK} && !$quick && !@only;
my $workspace;
my @clearing;                                     # processes that remove what is not needed any more
my %took;                                         # seconds of each program on servers
my $cpu = 0;                                      # ... and of a core, all together
my @beside;                                       # what runs beside them: pid, output, pipes
my $started = time();
$| = 1;
$SIG{$_} = sub { print "\ninterrupted\n"; beside_interrupt(); QuorumNodes::close_workspace(1); exit 130 } for qw(INT TERM HUP);

sub pg_config { my $value = `$pg_config --$_[0]`; chomp $value; return $value }

sub listed_programs { my ($list) = @_; return map { $_ => 1 } grep { !/^#/ } QuorumNodes::read_lines("test/t/$list") }

# ---- the kinds of suites -------------------------------------------------------------------

sub heading { printf "\n== %s\n", $_[0] }

sub count
{
	my ($name, $ok, $bad, $skip) = @_;
	$passed += $ok;
	$failed += $bad;
	$skipped += $skip // 0;
	push @failures, $name if $bad;
	return $bad;
}

# A suite without tests is a mistake, not a success.
sub some
{
	my ($what, @files) = @_;
	if (!@files)
	{
		print "not ok - there are no $what\n";
		count("no $what", 0, 1);
	}
	return @files;
}

# Was the suite of that name asked for?  Everything is when nothing was named.
sub wanted { my ($name) = @_; return !@only || grep { $_ eq $name } @only }

sub is_selected
{
	my ($program) = @_;

	return wanted($program =~ /^(\d+)_/) if @only;
	return $is_quick{$program} ? !$skip_quick : !$quick && ($long || !$is_long{$program});
}

# Does MAY_SKIP forbid skipping the whole of this program or suite?
sub must_run
{
	my ($name) = @_;
	return defined $ENV{MAY_SKIP} && !grep { $name =~ m{^test/t/\Q$_\E_} } split ' ', $ENV{MAY_SKIP};
}

sub skip_suite
{
	my ($name, $reason) = @_;

	print must_run($name) ? "not ok - $name must not be skipped: $reason\n" : "skipped: $name: $reason\n";
	return must_run($name) ? count($name, 0, 1) : count($name, 0, 0, 1);
}

sub selected_programs
{
	return grep { is_selected($_) } map { m{([^/]+)\.pl$} } some('tests on real clusters', sort glob('test/t/*.pl'));
}

# A command that is one test by itself.
sub command { return commands(1, [@_]) }

# Several of them: [ name, command … ], and $width at a time.  Did all succeed?
sub commands
{
	my ($width, @waiting) = @_;
	my %running;
	my $failures = 0;

	while (@waiting || %running)
	{
		while (@waiting && keys %running < $width)
		{
			my ($name, @command) = @{ shift @waiting };
			my $said = File::Temp->new;
			my $pid = fork() // die "fork: $!\n";
			if ($pid == 0)
			{
				open(STDOUT, '>&', $said);
				open(STDERR, '>&', $said);
				{ no warnings 'exec'; exec { $command[0] } @command }
				print "cannot run $command[0]: $!\n";
				POSIX::_exit(127);
			}
			$running{$pid} = { name => $name, said => $said, begin => time() };
		}
		my $pid = waitpid(-1, 0);
		my $status = $?;
		my $ended = delete $running{$pid} // next;
		$failures += command_end($ended, $status);
	}
	return !$failures;
}

sub command_end
{
	my ($ended, $status) = @_;
	my $bad = $status != 0;
	my @lines = QuorumNodes::read_lines($ended->{said}->filename);

	splice @lines, 0, @lines - ($bad ? 200 : 3) if @lines > ($bad ? 200 : 3);
	print map { "   $_\n" } @lines;
	printf "%s - %s (%.0f s)\n", $bad ? 'not ok' : 'ok', $ended->{name}, time() - $ended->{begin};
	return count($ended->{name}, !$bad, $bad ? 1 : 0);
}

# Did the cores idle since this was asked last, or do what gives way?  A cluster that is being made needs some
# seconds until it counts.
sub has_room
{
	state $at = 0;
	state @before = (0) x 8;

	return 0 if time() < $at + 6;
	my @now = (split ' ', (QuorumNodes::read_lines('/proc/stat'))[0])[ 1 .. 8 ];    # user nice system idle iowait irq softirq steal
	my @spent = map { $now[$_] - $before[$_] } 0 .. 7;
	my $known = $at;

	($at, @before) = (time(), @now);
	return $known && $spent[1] + $spent[3] > 0.35 * List::Util::sum0(@spent);
}

# Programs that print TAP: [ name, command … ], and $jobs of them at a time.  What one says beside is
# shown when something failed, and then $show_logs is called with its name.
sub tap
{
	my ($programs, $jobs, $show_logs) = @_;
	my @waiting = @$programs;
	my $running = TAP::Parser::Multiplexer->new;
	my $ended = 0;

	while (@waiting || $running->parsers)
	{
		while (@waiting && ($running->parsers < $jobs || ($show_logs && $jobs > 1 && $running->parsers < $jobs_most && has_room())))
		{
			my ($name, @command) = @{ shift @waiting };
			my $suite = { name => $name, begin => time(), ok => 0, bad => 0, skip => 0, said => [], shown => [], diagnostics_left => 0 };
			$running->add(TAP::Parser->new({ exec => \@command, merge => 1 }), $suite);
		}
		my ($parser, $suite, $result) = $running->next;
		my $progress = !$result && @$programs > 1 ? sprintf(' [%d/%d]', ++$ended, scalar @$programs) : '';
		if ($result) { tap_line($suite, $result) }
		elsif (!tap_end($suite, $parser, $progress)) { clear_away($suite->{name}) if $show_logs }
		elsif ($show_logs) { $show_logs->($suite->{name}) }
	}
	return;
}

sub tap_line
{
	my ($suite, $result) = @_;
	push @{ $suite->{said} }, $result->raw;
	push @{ $suite->{shown} }, $1 if $result->is_comment && $result->comment =~ /^figure: (.*)/;
	$suite->{cpu} = $1 if $result->is_comment && $result->comment =~ /^cpu: ([\d.]+)$/;
	$suite->{hung} = $1 if $result->is_comment && $result->comment =~ /^hung: (.*)/;
	push @{ $suite->{shown} }, $result->raw if !$result->is_test && $suite->{diagnostics_left}-- > 0;
	return if !$result->is_test;

	# Always show the first diagnostics of a failed check: tap_end() prints only the end of the output.
	$suite->{diagnostics_left} = $result->is_ok ? 0 : 12;
	if ($result->has_skip) { $suite->{skip}++; push @{ $suite->{shown} }, 'skipped: ' . $result->explanation }
	elsif ($result->is_ok) { $suite->{ok}++ }
	else { $suite->{bad}++; push @{ $suite->{shown} }, $result->raw }
	return;
}

# How many have failed?
sub tap_end
{
	my ($suite, $parser, $progress) = @_;
	my ($name, $ok, $bad, $skip) = @$suite{qw(name ok bad skip)};
	my @said = @{ $suite->{said} };
	my $reason = $parser->skip_all;
	my @why = $parser->parse_errors;

	$took{$1} = int(time() - $suite->{begin} + 0.5) if $name =~ m{^test/t/(.*)\.pl$};
	push @{ $suite->{shown} }, "skipped: $reason" if $reason;
	push @why, 'exit status ' . $parser->exit if $parser->exit && !$bad;
	push @why, 'said nothing' if !@said;
	push @why, $suite->{hung} // ();
	push @why, 'it must not be skipped: MAY_SKIP does not name it' if $reason && must_run($name);
	push @why, failed_assertion($1) if $name =~ m{^test/t/(.*)\.pl$};
	$bad ||= 1 if @why;
	splice @said, 0, @said - 120 if @said > 120;
	print map { "   $_\n" } @{ $suite->{shown} }, $bad ? (map({ "| $_" } @said), @why) : ();
	printf "%s - %s: %d passed%s%s (%.0f s%s)%s\n", $bad ? 'not ok' : 'ok', $name, $ok, $bad ? ", $bad failed" : '',
	  $skip || $reason ? ', ' . ($skip || 'all') . ' skipped' : '', time() - $suite->{begin}, $suite->{cpu} ? ", $suite->{cpu} s of a core" : '',
	  $progress;
	$cpu += $suite->{cpu} // 0;
	$skip_reasons{$_}++ for map { /^skipped: (.*)/ } @{ $suite->{shown} };
	return count($suite->{hung} ? "$name, which hung" : $name, $ok, $bad, $reason ? 1 : $skip);
}

# A server that one has ended starts again, maybe before its test misses it.  test/fuzz/servers.sh extends the pattern
# to the reports of the sanitizers.
sub failed_assertion
{
	my ($name) = @_;
	state $pattern = $ENV{QUORUM_LOG_FINDINGS} // (pg_config('configure') =~ /--enable-cassert/ ? 'TRAP: ' : undef);

	return if !defined $pattern;
	open(my $found, '-|', 'grep', '-rhaE', '--include=*.log', '--include=regress_log_*', '-m1', $pattern, "$workspace/$name") or die "grep: $!\n";
	chomp(my @lines = <$found>);
	close $found;                                     # nothing was found, mostly
	return @lines;
}

# pg_regress: "test x ... ok" until 15, "ok 1 - x" since 16.
sub regress
{
	my ($name, $server_logs, @command) = @_;
	my ($ok, $bad) = (0, 0);
	my $begin = time();
	my ($status, $text) = QuorumNodes::run(@command);

	for (split /\n/, $text)
	{
		if (/^(?:test|\s+)\s*\S+\s+\.\.\. ok\b/ || /^ok \d+/) { $ok++ }
		elsif (/\.\.\. FAILED/ || /^not ok \d+/) { $bad++; print "   $_\n" }
	}
	if ($status != 0 || $bad)
	{
		$bad ||= 1;
		print map { "   | $_\n" } split /\n/, $text;
		my @diffs = QuorumNodes::read_lines("$workspace/regression.diffs");
		splice @diffs, 300 if @diffs > 300;
		print "   --- regression.diffs\n", map { "   | $_\n" } @diffs;
		show_end($_, 60) for glob $server_logs;
	}
	printf "%s - %s: %d passed%s (%.0f s)\n", $bad ? 'not ok' : 'ok', $name, $ok, $bad ? ", $bad failed" : '', time() - $begin;
	return count($name, $ok, $bad);
}

# ---- the suites ----------------------------------------------------------------------------

my @quiet = ($make, '-s', '--no-print-directory');

sub style
{
	heading('rules of style, purity of the core');
	tap([ [ 'tidy', 'test/tidy.sh' ] ], 1);
	command('the core is pure', @quiet, "-j$cores", 'core');
	return;
}

sub manual
{
	if (system('command -v mkdocs >/dev/null') == 0) { return command('the manual builds as a site', 'control/site.sh') }
	return skip_suite('the manual', 'mkdocs is not installed: make docs installs it');
}

sub computing
{
	style();
	tap([ [ 'dependencies between folders', 'test/lint/layers.sh' ] ], 1);
	tap([ [ 'what is used of PostgreSQL\'s static libraries', 'test/lint/imports.sh' ] ], 1);

	manual();
	pairs_of_faults();
	simulators_and_model();

	heading('what judges a torture');
	tap([ [ 'checkers, each with what it must find', 'perl', 'test/fault/test_checkers.pl' ] ], 1);
	return;
}

sub pairs_of_faults
{
	heading('pairs of lasting faults in the simulator');
	return if !command('the enumeration builds', @quiet, 'pairs-build');
	commands($cores, map { [ "cluster $_, $pairs_percent % of the pairs", 'build/sim/quorum_pairs', '--percent', $pairs_percent, $_ ] } qw(3 2w 5));
	command('slow votes beside a member that serves no stream', qw(build/sim/quorum_pairs --probed --vote 500 --seed 2 --only noserve:B 3));
	return;
}

sub simulators_and_model
{
	heading('the core alone');
	if (commands($cores, [ 'simulator builds', @quiet, 'sim-build' ], [ 'model builds', @quiet, 'model-build' ]))
	{
		commands($cores, [ "simulator, $sim_seeds seeds", 'build/sim/quorum_sim', '--seeds', $sim_seeds, '--base', 1 ],
			[ "simulator, manual failover, $manual_seeds seeds", 'build/sim/quorum_sim', '--manual', '--seeds', $manual_seeds, '--base', 1 ],
			[ "simulator, two sites, $site_seeds seeds", 'build/sim/quorum_sim', '--sites', '--seeds', $site_seeds, '--base', 1 ],
			map { [ "model, every state of the scope $_", 'build/model/quorum_model', '--scope', $_ ] } @model_scopes);
	}
	return;
}

# Hosts of their own need root, which the programs on servers give up.
sub hosts
{
	heading('hosts of their own, under faults');
	if (defined(my $why = QuorumNet::missing())) { return skip_suite('torture', $why) }
	my @bindir = ('--bindir', pg_config('bindir'), '--writer', 'build/drill/writer');
	commands(1,
		[ "torture @torture", $^X, 'test/fault/torture.pl', @bindir, '--client', 'build/fault/client',
			'--relay', 'build/fault/relay', '--shim', 'build/fault/shim.so', @torture ],
		[ "random archives @archive_random", $^X, 'test/fault/archive_random.pl', @bindir, @archive_random ],
		[ 'pairs of lasting faults', $^X, 'test/fault/pairs_random.pl', '--bindir', pg_config('bindir'), '--shim', 'build/fault/shim.so', @pairs ],
		[ 'init and join typed by root', qw(unshare --mount --propagation private), $^X, 'test/fault/typed_by_root.pl', pg_config('bindir') ]);
	return;
}

# $work runs in a process of its own until beside_end(), which prints what it has said, and counts its tests.
sub beside_begin
{
	my ($work) = @_;
	my $said = File::Temp->new;

	unlink $said->filename;                           # later nobody here may
	pipe(my $told, my $counts) or die "pipe: $!\n";
	pipe(my $ended, my $alive) or die "pipe: $!\n";
	defined(my $pid = fork()) or die "fork: $!\n";
	if ($pid == 0)
	{
		close $_ for $alive, $told;
		($passed, $failed, $skipped, @failures) = (0, 0, 0);
		$SIG{$_} = sub { exit 130 } for qw(INT TERM HUP);
		POSIX::setsid();                              # a share of the CPU of its own: see cpu.pl
		end_group_with($ended);
		open(STDOUT, '>&', $said);
		$work->();
		syswrite($counts, join("\n", $passed, $failed, $skipped, @failures));
		POSIX::_exit(0);
	}
	close $counts;
	push @beside, { pid => $pid, said => $said, alive => $alive, counts => $told };
	return;
}

sub beside_end
{
	while (my $one = shift @beside)
	{
		waitpid($one->{pid}, 0);
		my $status = $?;
		seek($one->{said}, 0, 0);                     # of root, and this process is not root any more
		print readline $one->{said};
		count('what ran beside the servers ended early', 0, 1) if $status != 0;
		next if $status != 0;
		sysread($one->{counts}, my $counts, 65536);
		my ($ok, $bad, $skip, @names) = split /\n/, $counts;
		$passed += $ok;
		$failed += $bad;
		$skipped += $skip;
		push @failures, @names;
	}
	return;
}

# This process may not signal what runs as root: that ends when the other end of this pipe does.
sub end_group_with
{
	my ($ended) = @_;

	defined(my $pid = fork()) or die "fork: $!\n";
	return if $pid;
	$SIG{TERM} = 'DEFAULT';
	sysread($ended, my $nothing, 1);
	kill 'TERM', -getpgrp();
	POSIX::_exit(0);
}

sub beside_interrupt
{
	syswrite($_->{alive}, 'x') for @beside;           # other processes hold that end, too
	waitpid($_->{pid}, 0) for @beside;
	@beside = ();
	return;
}

sub unit_tests_and_scenarios
{
	heading('unit tests and scenarios of the consensus core');
	tap([
		map({ [ $_, "build/core-tests/$_" ] } map { m{.*/(.*)\.c$} } some('unit tests', sort glob('test/core/test_*.c'))),
		[ 'scenarios', 'build/sim/quorum_scenario', some('scenarios', sort glob('test/scenarios/*.txt')) ]
	], $cores);
	return;
}

# Unit tests and scenarios with the sanitizers, and every decoder fed with what it should refuse.
sub sanitized
{
	my $dir = 'build/sanitize';
	local $ENV{ASAN_OPTIONS} = 'detect_leaks=0';

	heading('the core and every decoder, sanitized');
	if (command('builds with sanitizers', @quiet, '-j2', 'sanitize-build', 'fuzz-build'))
	{
		tap([
			map({ [ "$_, sanitized", "$dir/unit/$_" ] } map { m{.*/(.*)\.c$} } some('unit tests', sort glob('test/core/test_*.c'))),
			[ 'scenarios, sanitized', "$dir/quorum_scenario", some('scenarios', sort glob('test/scenarios/*.txt')) ]
		], $cores);
		commands($cores, [ 'simulator, 150 seeds, sanitized', "$dir/quorum_sim", '--seeds', 150, '--base', 1 ],
			map { [ "decoder $_", "build/fuzz/check/fuzz_$_", '--runs', $_ eq 'tls' ? 500 : 5000, $long ? () : ('--seed', 1) ] }
			map { m{fuzz_(.*)\.c$} } some('fuzz targets', sort glob('test/fuzz/fuzz_*.c')));
	}
}

# Libraries of other releases take longer to build than most tests do.  Returns the make targets that are needed.
sub upgrade_targets
{
	my @lines = map { QuorumNodes::read_lines("test/t/$_.pl") } selected_programs();
	return List::Util::uniq(map { /QuorumUpgrade/ ? 'next' : /\blast_release\(/ ? 'released' : /\bold_releases\(/ ? 'all-releases' : m{build/(next|released|older)} } @lines);
}

# Build and install with what every suite on servers needs.
sub installed
{
	my @quiet = ($make, '-s', '--no-print-directory', 'WERROR=1');    # other flags would build everything anew
	my @upgrade = upgrade_targets();

	heading('build without warnings');
	return command('builds without warnings', @quiet, '-j2', 'all')
	  && command('installs', @quiet, 'install')
	  && (!@upgrade || command('the libraries of an upgrade build', @quiet, '-j2', @upgrade))
	  && command('the drill\'s client builds', @quiet, 'writer');
}

# The temporary installation is complete, except for the libraries of other releases.
sub upgrade_built
{
	my @upgrade = upgrade_targets();
	return !@upgrade || command('the libraries of an upgrade build', @quiet, "-j$cores", @upgrade);
}

sub with_servers
{
	my $pgxs = pg_config('pgxs');
	my $bindir = pg_config('bindir');
	my $pg_test = $pgxs =~ s{/makefiles/pgxs\.mk$}{/test}r;
	my @sql = map { m{sql/(.*)\.sql} } some('SQL tests', sort glob('sql/*.sql'));
	my @programs = longest_first(selected_programs());

	my $record;                                       # opened while this process may
	if ($ENV{RECORD} && $long && !@only) { open($record, '>', 'test/t/seconds') or die "test/t/seconds: $!\n" }
	$ENV{TMPDIR} ||= in_memory() ? '/dev/shm' : '/tmp';
	($workspace, my $root_copy) = QuorumNodes::open_workspace('test', $root // (),
		grep { -e } qw(sql expected test build/drill/writer control docs src Makefile README.md),
		upgrade_targets() ? qw(build/next/pg_quorum.so build/released build/older) : ());
	my $server_bindir = defined $root ? "$root_copy$bindir" : $bindir;
	chdir $workspace;
	link_client_files($root_copy) if defined $root;
	sql_tests($bindir, $server_bindir, @sql) if wanted('sql') && !$skip_quick;

	heading('real clusters') if @programs;
	$ENV{PATH} = "$server_bindir:$ENV{PATH}";
	$ENV{PERL5LIB} = "$pg_test/perl:$workspace/test/perl";
	$ENV{PG_REGRESS} = "$pg_test/regress/pg_regress";
	$ENV{PG_TEST_TIMEOUT_DEFAULT} //= 120;
	$ENV{PGPORT} = '65432';
	$ENV{QUORUM_NEXT_LIBRARY} = "$workspace/pg_quorum.so";
	$ENV{PG_TEST_PORT_DIR} = "$workspace/ports";                    # two at a time never take the same
	$ENV{PG_TEST_NOCLEAN} = 1;                                      # clear_away() does it
	mkdir($ENV{TMPDIR} = "$workspace/tmp");
	mkdir($ENV{QUORUM_INITDB} = "$workspace/initdb");               # QuorumStrict
	tap([ map { [ "test/t/$_.pl", 'env', places_of($_), 'perl', "$workspace/test/perl/cpu.pl", $time_limit, 'perl', "$workspace/test/t/$_.pl" ] } @programs ], $jobs, \&show_logs);
	record_seconds($record) if $record;
	return;
}

# Some programs compile a client or run make, with the headers, libraries and PGXS that the pg_config of the copy names.
sub link_client_files
{
	my ($copy) = @_;

	for my $directory (map({ pg_config($_) } qw(includedir includedir-server libdir)), pg_config('pkglibdir') . '/pgxs')
	{
		File::Path::make_path("$copy$directory" =~ s{/[^/]*$}{}r);
		next if symlink($directory, "$copy$directory");
		opendir(my $entries, $directory) or die "$directory: $!\n";
		symlink("$directory/$_", "$copy$directory/$_") for grep { !-e "$copy$directory/$_" } readdir $entries;
	}
	return;
}

# Servers in memory need a tenth less of the cores, and never wait for a disk.  All programs together have up
# to 6 GB at a time; some build what they run.
sub in_memory
{
	my $enough = 12 * 1024 * 1024;
	my ($available) = map { /^MemAvailable:\s+(\d+)/ ? $1 : () } QuorumNodes::read_lines('/proc/meminfo');
	my ($options) = map { m{^\S+ /dev/shm tmpfs (\S+)} ? $1 : () } QuorumNodes::read_lines('/proc/mounts');
	my ($room) = `df --output=avail /dev/shm 2>/dev/null` =~ /(\d+)/;

	return $options && $options !~ /\bnoexec\b/ && ($available // 0) > $enough && ($room // 0) > $enough;
}

# So that no core idles while the last one ends.  One that has never been timed counts as a long one.
sub longest_first
{
	my (@programs) = @_;
	my %seconds = map { split } grep { !/^#/ } QuorumNodes::read_lines('test/t/seconds');

	return sort { ($seconds{$b} // 60) <=> ($seconds{$a} // 60) || $a cmp $b } @programs;
}

# For the order of the next runs.
sub record_seconds
{
	my ($out) = @_;

	print $out "# Seconds that each program of test/t took beside others: make test LONG=1 RECORD=1\n",
		map { "$_ $took{$_}\n" } sort keys %took;
	return close $out;
}

# Where a test has its files, as PostgreSQL's own modules want to be told.
sub places_of
{
	my ($name) = @_;
	my $dir = "$workspace/$name";

	mkdir $dir;
	return ("TESTDIR=$dir", "TESTDATADIR=$dir/data", "TESTLOGDIR=$dir/log");    # 15; 16 and later: the others
}

# What a program has left that has passed, while others run: a disk may take its time for each file.
sub clear_away
{
	my ($name) = $_[0] =~ m{([^/]+)\.pl$};
	defined(my $pid = fork()) or die "fork: $!\n";

	push @clearing, $pid;
	return if $pid;
	{ no warnings 'exec'; exec 'rm', '-rf', "$workspace/$name" }
	POSIX::_exit(127);
}

# On servers of ours, from the programs in $server_bindir: one that pg_regress makes runs without fsync, which no member may.
sub sql_tests
{
	my ($bindir, $server_bindir, @sql) = @_;
	my @installcheck = (@quiet, 'installcheck', "PG_CONFIG=$bindir/pg_config");
	delete local @ENV{qw(MAKEFLAGS MFLAGS MAKEOVERRIDES)};

	heading('SQL, on ' . pg_config('version'));
	own_port($_) for 'test/regress.conf', glob('sql/*.sql expected/*.out');
	on_sql_servers('stock', { bindir => $server_bindir, count => 2, settings => "recovery_min_apply_delay = '1h'" }, sub {
		my ($servers, $primary, $standby) = @_;
		my $bad = regress('make installcheck on a stock server', $primary->{log}, @installcheck);

		$servers->clone($primary, $standby);
		$servers->query($primary, 'CREATE TABLE not_replayed ()');
		$servers->wait_for(60, 'the standby streams', sub { $servers->query($primary, 'SELECT count(replay_lsn) FROM pg_stat_replication') eq '1' });
		return $bad + regress('... with a standby that lags', $primary->{log}, @installcheck, 'REGRESS=10_views');
	});
	on_sql_servers('sql', { bindir => $server_bindir, count => 1, settings => join("\n", QuorumNodes::read_lines('test/regress.conf')) }, sub {
		my (undef, $server) = @_;
		return regress('SQL tests on a server that becomes a member', $server->{log}, @installcheck, 'REGRESS=' . join ' ', grep { !/^tour_/ } @sql);
	});
	sql_tour($server_bindir, @installcheck, 'REGRESS=' . join ' ', grep { /^tour_/ } @sql);
	return;
}

# Runs @installcheck in a sandbox.  The long lease keeps a busy machine from causing a failover that the tests do not expect.
sub sql_tour
{
	my ($server_bindir, @installcheck) = @_;
	my @sandbox = ("$server_bindir/pg_quorum", qw(sandbox --set=quorum.lease_duration=30s --set=quorum.heartbeat_interval=100ms --));
	my $script = 'PGCONNECT_TIMEOUT=120 "$@"; status=$?; '
	  . 'for name in alpha beta gamma; do cp "$PG_QUORUM_SANDBOX/$name/server.log" tour/$name.log; done; exit $status';

	mkdir "$workspace/tour";
	regress('SQL tour of a cluster of three', "$workspace/tour/*.log", @sandbox, 'sh', '-c', $script, 'sh', @installcheck,
		'REGRESS_OPTS=--use-existing --dbname=sandbox');
	check_sql_logs('tour');
	return;
}

# Counts the failed assertions in these logs or directories of the workspace, and returns their number.
sub check_sql_logs
{
	my (@names) = @_;
	my @lines = map { failed_assertion($_) } @names;

	print "not ok - $_\n" for @lines;
	return count('the log of the SQL tests', 0, scalar @lines);
}

# Starts the first of new servers.  $work gets them, and returns the number of failures; their files are then kept.
sub on_sql_servers
{
	my ($name, $options, $work) = @_;
	my $servers = QuorumNodes->new(extension => 0, encrypt => 0, prefix => $name, %$options);
	my ($first) = $servers->nodes;
	local @ENV{qw(PGHOST PGPORT PGUSER)} = ($workspace, $first->{port}, 'postgres');
	my $bad = eval { $servers->init_first; $work->($servers, $servers->nodes) };

	if (!defined $bad)
	{
		print $@;
		$bad = count("the servers of the SQL tests ($name)", 0, 1);
	}
	$bad += check_sql_logs(map { $_->{log} =~ s{.*/}{}r } $servers->nodes);
	$servers->destroy if !$bad;
	return;
}

# The SQL tests name the quorum port of their server: another run on this machine has its own.
sub own_port
{
	my ($file) = @_;
	state $port = (QuorumNodes::free_ports(1))[0];
	my $text = join '', map { s/\b21499\b/$port/gr . "\n" } QuorumNodes::read_lines($file);

	QuorumNodes::write_file($file, '>', $text);
}

sub show_logs
{
	my ($name) = $_[0] =~ m{([^/]+)\.pl$};
	show_end($_, 60) for glob("$workspace/$name/tmp_check/log/*"), glob("$workspace/$name/log/*"),
	  glob("$workspace/$name/{tmp_check,data}/*/*/server.log");
}

sub show_end
{
	my ($file, $count) = @_;
	my @lines = QuorumNodes::read_lines($file);
	splice @lines, 0, @lines - $count if @lines > $count;
	print "   --- end of $file\n", map { "   | $_\n" } @lines;
}

sub report_skipped
{
	print "\n$skipped tests were skipped:\n" if $skipped;
	printf "%5d  %s\n", $skip_reasons{$_}, $_ for sort keys %skip_reasons;
	if ($quick)
	{
		print "\nFor the full suite, run: sudo make test EXTENDED=1\n",
		  "It takes much longer, and installs pg_quorum into PostgreSQL.\n";
	}
	return if $quick || @only;
	printf "%d programs (test/t/long) were left out: make test LONG=1 includes them.\n", scalar keys %is_long if !$long;
	print "make release-check SEARCH=1 runs all of these, with the tools and PostgreSQL releases that they need.\n" if $skipped || !$long;
	return;
}

my $built = defined $root ? upgrade_built() : installed();
unit_tests_and_scenarios() if $quick;
if (@only || $quick) { with_servers() if $built }
elsif (!$built) { style() }
else
{
	beside_begin(\&hosts);
	beside_begin(sub { QuorumProcesses::lower_priority(); computing() });
	beside_begin(sub { QuorumProcesses::lower_priority(); sanitized() });
	with_servers();
	beside_end();
}
waitpid($_, 0) for @clearing;
QuorumNodes::close_workspace(!@failures);
print "\nwhat the servers of the failed tests left is in $workspace\n" if @failures && $workspace;
report_skipped();
printf "\n%.0f s%s\n", time() - $started, $cpu ? sprintf(', programs on servers %.0f s of a core', $cpu) : '';
print map { "failed: $_\n" } @failures;
print "$passed passed, $failed failed\n";
exit($failed > 0);

END
{
	my $status = $?;
	QuorumNodes::close_workspace(0) if $workspace;
	$? = $status;
}
