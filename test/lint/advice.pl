# advice.pl
#	  Prints each command that pg_quorum advises users to run, but that no test runs.  Called by tidy.sh.
#
# Advice is a row of src/problems/problem.c that names a command, called after its kind
# (PGQ_PROBLEM_LOST_SLOT is "lost-slot"), or any other code after a comment "advice: NAME".  A test
# runs it with follow_advice('NAME', ...) of QuorumAdvice.pm.  Otherwise test/lint/advice-not-run needs a
# line "NAME: reason".
use strict;
use warnings;

sub text_of
{
	my ($path) = @_;
	open(my $file, '<', $path) or die "$path: $!\n";
	local $/ = undef;
	return scalar <$file>;
}

my $table = 'src/problems/problem.c';
my $exceptions = 'test/lint/advice-not-run';
my %is_run = map { $_ => 1 } map { text_of($_) =~ /^[^#\n]*\bfollow_advice\(\s*'([\w-]+)'/mg } glob 'test/t/*.pl';
my %is_listed = map { $_ => 1 } text_of($exceptions) =~ /^([\w-]+): \S/mg;
my %rows = text_of($table) =~ /^\t\[PGQ_PROBLEM_(\w+)\] = (.*?)(?=^\t\[|^\};)/msg;
my %home = map { lc(tr/_/-/r) => $table } grep { $rows{$_} =~ /\.command\b|pg_quorum [a-z]/ } keys %rows;

print "$table: no row was found\n" if !%rows;
for my $path (glob 'src/*/*.c src/*/*/*.c')
{
	$home{$_} = $path for text_of($path) =~ m{/\* advice: ([\w-]+) \*/}g;
}
print "$home{$_}: no test runs the advice $_, and $exceptions does not list it\n"
  for grep { !$is_run{$_} && !$is_listed{$_} } sort keys %home;
print "$exceptions: a test runs $_\n" for grep { $is_run{$_} } sort keys %is_listed;
print "there is no advice $_\n" for grep { !$home{$_} } sort(keys %is_run, keys %is_listed);
