#!/usr/bin/perl
# release_check.pl
#	  Runs the steps of the release gate, or of the search for new faults, and prints a table of their results.
#
# Each line of release-steps and search-steps has the form "NAME @QUEUE [manual] COMMAND".  The literal mark "[manual]"
# is present if the command reads Markdown files.  A name must be unique across both lists.
#
# "@QUEUE" is optional.  The steps of one queue run in order, and different queues run concurrently.  A step without a
# queue runs alone, after all steps above it and before all steps below it.  The queue "idle" has the lowest priority.
#
# The result of each step is stored in build/release-check, with a fingerprint of the sources.  A later run on the same
# sources repeats only the steps that have not passed.  Markdown files count as sources only for the marked steps.
# The log of attempt N is kept as NAME.N.log or NAME.N.failed.log, so that a later pass does not hide a rare failure.
#
# usage, as root: release_check.pl [--search] [--list] [--restart] [--steps FILE] [--results DIR] [STEP...]
#	--search	use search-steps instead of release-steps
#	--list		print the table of the stored results and run nothing
#	--restart	repeat the steps that have passed, too
#	STEP		run only these steps; "postgresql" selects all steps whose names begin with "postgresql-".
#			A name that selects no step is looked up in search-steps.
#
# exit status: 0 every selected step has passed, 1 one has failed or has not run, 2 wrong usage
use strict;
use warnings;
use Digest::SHA ();
use File::Path ();
use FindBin ();
use lib "$FindBin::RealBin/../perl";
use Getopt::Long ();
use List::Util qw(any max);
use POSIX ();
use QuorumProcesses ();

my %option = (steps => 'test/release/release-steps', results => 'build/release-check');
my $search_steps = 'test/release/search-steps';
my %running;    # the attempts in progress, by process group

sub usage_error
{
	my ($message) = @_;
	print STDERR "release-check: $message\n";
	exit 2;
}

sub read_lines
{
	my ($path) = @_;
	open(my $in, '<', $path) or return;
	chomp(my @lines = <$in>);
	close $in;
	return @lines;
}

sub read_steps
{
	my ($path) = @_;
	my @steps;

	for my $line (grep { !/^\s*(?:#|$)/ } read_lines($path))
	{
		my ($name, $queue, $mark, $command) = $line =~ /^([\w-]+)\s+(?:\@(\w+)\s+)?(\[manual\]\s+)?([^\s\[\@].*)/
		  or usage_error("$path has an invalid line: $line");
		push @steps, { name => $name, queue => $queue, reads_manual => defined $mark, command => $command };
	}
	usage_error("$path lists no steps") if !@steps;
	return @steps;
}

# Returns two digests of the working tree: {manual} for the Markdown files, and {code} for all other files.
sub digest_sources
{
	my %digest = map { $_ => Digest::SHA->new(256) } qw(code manual);

	open(my $list, '-|', 'control/sources.sh') or die "control/sources.sh: $!\n";
	chomp(my @files = <$list>);
	close $list or die "control/sources.sh failed\n";
	$digest{ /\.md$/ ? 'manual' : 'code' }->add("$_\0")->addfile($_) for sort grep { -f } @files;
	return { map { $_ => $digest{$_}->hexdigest } keys %digest };
}

sub fingerprint
{
	my ($step, $sources) = @_;
	return join ' ', $sources->{code}, $step->{reads_manual} ? $sources->{manual} : (), $step->{command};
}

# Returns the names of the step's log files, including those of attempts on other sources.
sub logs_of
{
	my ($step) = @_;

	opendir(my $directory, $option{results}) or die "$option{results}: $!\n";
	return grep { /^\Q$step->{name}\E\.\d+\.(?:failed\.)?log$/ } readdir $directory;
}

# Returns (result, seconds, summary).  A result for other sources does not count.
sub stored_result
{
	my ($step, $sources) = @_;
	my ($fingerprint, @result) = read_lines("$option{results}/$step->{name}.result");

	return @result == 3 && $fingerprint eq fingerprint($step, $sources) ? @result : ('not run', '', '');
}

sub store_result
{
	my ($step, @lines) = @_;
	my $path = "$option{results}/$step->{name}.result";

	open(my $out, '>', "$path.new") or die "$path.new: $!\n";
	print {$out} map { "$_\n" } @lines;
	close $out or die "$path.new: $!\n";
	rename "$path.new", $path or die "$path: $!\n";
	return;
}

# Starts the step's command in a session of its own and returns its pid.
sub start_logged
{
	my ($step, $log) = @_;
	my $pid = fork() // die "fork: $!\n";

	if ($pid == 0)
	{
		POSIX::setsid();
		QuorumProcesses::lower_priority() if ($step->{queue} // '') eq 'idle';
		open(STDIN, '<', '/dev/null') or POSIX::_exit(127);
		open(STDOUT, '>', $log) or POSIX::_exit(127);
		open(STDERR, '>&', \*STDOUT) or POSIX::_exit(127);
		exec('sh', '-c', $step->{command}) or POSIX::_exit(127);
	}
	return $pid;
}

sub start_step
{
	my ($step, $sources) = @_;
	my $attempt = "$option{results}/$step->{name}." . (1 + max(0, map { /\.(\d+)\./ } logs_of($step)));

	print "$step->{name}: $step->{command}\n";
	unlink "$option{results}/$step->{name}.result";
	my $pid = start_logged($step, "$attempt.log");
	$running{$pid} = { step => $step, sources => $sources, attempt => $attempt, started => time() };
	return;
}

# Waits until one of the running steps ends, stores its result and returns the step.
sub finish_step
{
	my $pid = wait();
	my $status = $?;
	my ($step, $sources, $attempt, $started) = @{ delete $running{$pid} }{qw(step sources attempt started)};
	my ($summary) = reverse grep { /\S/ && !/^make(?:\[\d+\])?: / } read_lines("$attempt.log");
	$summary //= '';
	if ($status != 0) { rename "$attempt.log", "$attempt.failed.log" or die "$attempt.log: $!\n" }

	# A step that cannot run on this machine ends with a line "skipped - REASON".  That is not a pass.
	my $result = $status != 0 ? 'FAILED' : $summary =~ s/^skipped - // ? 'could not run' : 'passed';
	store_result($step, fingerprint($step, $sources), $result, time() - $started, $summary);
	print "$step->{name}: $result\n";
	return $step;
}

sub must_not_overlap
{
	my ($one, $other) = @_;
	return !defined $one->{queue} || !defined $other->{queue} || $one->{queue} eq $other->{queue};
}

# Starts each step as soon as the earlier steps that it must not overlap have ended.
sub run_steps
{
	my (@unfinished) = @_;
	my %started;

	while (@unfinished)
	{
		my $sources = digest_sources();    # a file may have been edited since the last step began

		for my $index (0 .. $#unfinished)
		{
			my $step = $unfinished[$index];
			next if any { must_not_overlap($_, $step) } @unfinished[ 0 .. $index - 1 ];
			start_step($step, $sources) if !$started{ $step->{name} }++;
		}
		my $finished = finish_step();
		@unfinished = grep { $_->{name} ne $finished->{name} } @unfinished;
	}
	return;
}

sub minutes_and_seconds
{
	my ($seconds) = @_;
	return $seconds eq '' ? '' : sprintf('%d:%02d', $seconds / 60, $seconds % 60);
}

sub print_table
{
	my ($steps, $sources) = @_;
	my @rows = ([ 'step', 'result', 'time', 'failed attempts', 'last line' ]);
	my ($total_seconds, $total_failures) = (0, 0);

	for my $step (@$steps)
	{
		my ($result, $seconds, $summary) = stored_result($step, $sources);
		my $failures = grep { /\.failed\.log$/ } logs_of($step);

		push @rows, [ $step->{name}, $result, minutes_and_seconds($seconds), $failures, substr($summary, 0, 100) ];
		$total_seconds += $seconds || 0;
		$total_failures += $failures;
	}
	push @rows, [ 'total', '', minutes_and_seconds($total_seconds), $total_failures, '' ];
	my @widths;
	for my $column (0 .. 3)
	{
		push @widths, max(map { length $_->[$column] } @rows);
	}
	print "\n";
	print sprintf("%-$widths[0]s  %-$widths[1]s  %$widths[2]s  %$widths[3]s  %s", @$_) =~ s/\s+$//r, "\n" for @rows;
	print "\nThe logs are in $option{results}.\n";
	return;
}

sub is_selected
{
	my ($step, @names) = @_;
	return any { $step->{name} eq $_ || index($step->{name}, "$_-") == 0 } @names;
}

chdir "$FindBin::RealBin/../.." or die "$FindBin::RealBin/../..: $!\n";
Getopt::Long::GetOptions(\%option, 'search', 'list', 'restart', 'steps=s', 'results=s')
  or usage_error('see the head of test/release/release_check.pl');

my @steps = read_steps($option{search} ? $search_steps : $option{steps});
my @unknown = grep {
	my $name = $_;
	!any { is_selected($_, $name) } @steps
} @ARGV;
push @steps, grep { is_selected($_, @unknown) } read_steps($search_steps) if @unknown;
for my $name (@unknown)
{
	usage_error("there is no step \"$name\" in $option{steps} or $search_steps")
	  if !any { is_selected($_, $name) } @steps;
}
my @selected = grep { !@ARGV || is_selected($_, @ARGV) } @steps;
my $sources = digest_sources();

# The options of "make release-check" must not reach the targets that the steps call.
delete @ENV{qw(MAKEFLAGS MFLAGS MAKELEVEL ONLY LIST RESTART SEARCH)};
STDOUT->autoflush(1);
File::Path::make_path($option{results});
local @SIG{qw(INT TERM HUP)} = (sub {
	kill 'TERM', -$_ for keys %running;
	waitpid($_, 0) for keys %running;
	print "\ninterrupted; the same command resumes the run\n";
	exit 130;
}) x 3;

if (!$option{list})
{
	run_steps(grep { $option{restart} || (stored_result($_, $sources))[0] ne 'passed' } @selected);
	print "\nelapsed time: ", minutes_and_seconds(time() - $^T), "\n";
	$sources = digest_sources();
}
print_table(\@steps, $sources);
exit((any { (stored_result($_, $sources))[0] ne 'passed' } @selected) ? 1 : 0);
