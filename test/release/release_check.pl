#!/usr/bin/perl
# release_check.pl
#	  Runs the steps of test/release/release-steps, one after the other, and prints one table.
#
# The result of each step is stored in build/release-check, together with a fingerprint of the sources.  A later run on the
# same sources repeats only the steps that have not passed, so an interrupted run resumes where it stopped.
#
# usage, as root: release_check.pl [--list] [--restart] [--steps FILE] [--results DIR] [STEP...]
#	--list		print the table of the stored results and run nothing
#	--restart	repeat the steps that have passed, too
#	STEP		run only these steps; "postgresql" selects all steps whose names begin with "postgresql-"
#
# exit status: 0 every selected step has passed, 1 one has failed or has not run, 2 wrong usage
use strict;
use warnings;
use Digest::SHA ();
use File::Path ();
use FindBin ();
use Getopt::Long ();
use List::Util qw(any max);
use POSIX ();

my %option = (steps => 'test/release/release-steps', results => 'build/release-check');
my $child;    # the process group of the running step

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
	my @steps = map { /^(\S+)\s+(.+)/ ? { name => $1, command => $2 } : () } grep { !/^#/ } read_lines($option{steps});
	usage_error("$option{steps} lists no steps") if !@steps;
	return @steps;
}

# A digest of all sources, committed or not.
sub fingerprint
{
	my $digest = Digest::SHA->new(256);

	open(my $list, '-|', 'control/sources.sh') or die "control/sources.sh: $!\n";
	chomp(my @files = <$list>);
	close $list or die "control/sources.sh failed\n";
	$digest->add("$_\0")->addfile($_) for sort grep { -f } @files;
	return $digest->hexdigest;
}

sub log_path { my ($step) = @_; return "$option{results}/$step->{name}.log" }

# Returns (result, seconds, summary).  A result for other sources does not count.
sub stored_result
{
	my ($step, $fingerprint) = @_;
	my ($sources, @result) = read_lines("$option{results}/$step->{name}.result");

	return @result == 3 && $sources eq $fingerprint ? @result : ('not run', '', '');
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

# Runs the command in a process group of its own and returns its wait status.
sub run_logged
{
	my ($command, $log) = @_;

	$child = fork() // die "fork: $!\n";
	if ($child == 0)
	{
		setpgrp(0, 0);
		open(STDIN, '<', '/dev/null') or POSIX::_exit(127);
		open(STDOUT, '>', $log) or POSIX::_exit(127);
		open(STDERR, '>&', \*STDOUT) or POSIX::_exit(127);
		exec('sh', '-c', $command) or POSIX::_exit(127);
	}
	waitpid($child, 0);
	undef $child;
	return $?;
}

sub run_step
{
	my ($step, $fingerprint) = @_;
	my $started = time();

	print "$step->{name}: $step->{command}\n";
	unlink "$option{results}/$step->{name}.result";
	my $status = run_logged($step->{command}, log_path($step));
	my ($summary) = reverse grep { /\S/ && !/^make(?:\[\d+\])?: / } read_lines(log_path($step));
	$summary //= '';

	# A step that cannot run on this machine ends with a line "skipped - REASON".  That is not a pass.
	my $result = $status != 0 ? 'FAILED' : $summary =~ s/^skipped - // ? 'could not run' : 'passed';
	store_result($step, $fingerprint, $result, time() - $started, $summary);
	print "$step->{name}: $result\n";
	return;
}

sub print_table
{
	my ($steps, $fingerprint) = @_;
	my @rows = ([ 'step', 'result', 'time', 'last line' ]);

	for my $step (@$steps)
	{
		my ($result, $seconds, $summary) = stored_result($step, $fingerprint);
		push @rows, [ $step->{name}, $result, $seconds eq '' ? '' : sprintf('%d:%02d', $seconds / 60, $seconds % 60), substr($summary, 0, 100) ];
	}
	my @widths;
	for my $column (0 .. 2)
	{
		push @widths, max(map { length $_->[$column] } @rows);
	}
	print "\n";
	print sprintf("%-$widths[0]s  %-$widths[1]s  %$widths[2]s  %s", @$_) =~ s/\s+$//r, "\n" for @rows;
	print "\nThe logs are in $option{results}.\n";
	return;
}

sub is_selected
{
	my ($step, @names) = @_;
	return any { $step->{name} eq $_ || index($step->{name}, "$_-") == 0 } @names;
}

chdir "$FindBin::RealBin/../.." or die "$FindBin::RealBin/../..: $!\n";
Getopt::Long::GetOptions(\%option, 'list', 'restart', 'steps=s', 'results=s') or usage_error('see the head of test/release/release_check.pl');

my @steps = read_steps();
for my $name (@ARGV)
{
	usage_error("there is no step \"$name\"; the steps are " . join(' ', map { $_->{name} } @steps)) if !any { is_selected($_, $name) } @steps;
}
my @selected = grep { !@ARGV || is_selected($_, @ARGV) } @steps;
my $fingerprint = fingerprint();

# The options of "make release-check" must not reach the targets that the steps call.
delete @ENV{qw(MAKEFLAGS MFLAGS MAKELEVEL ONLY LIST RESTART)};
STDOUT->autoflush(1);
File::Path::make_path($option{results});
local @SIG{qw(INT TERM HUP)} = (
	sub {
		if ($child) { kill 'TERM', -$child; waitpid($child, 0) }
		print "\ninterrupted; \"make release-check\" resumes the run\n";
		exit 130;
	}) x 3;

for my $step ($option{list} ? () : @selected)
{
	run_step($step, $fingerprint) if $option{restart} || (stored_result($step, $fingerprint))[0] ne 'passed';
}
print_table(\@steps, $fingerprint);
exit((any { (stored_result($_, $fingerprint))[0] ne 'passed' } @selected) ? 1 : 0);
