# 480_release_check.pl
#	  "make release-check" resumes a run and reports each step truthfully; "make help" lists real targets.
#	  The mutant runner recognizes a skipped test.
use strict;
use warnings;
use FindBin ();
use lib "$FindBin::RealBin/../mutants";
use IPC::Run ();
use MutantSuites;
use PostgreSQL::Test::Utils;
use Test::More;

my $top = PostgreSQL::Test::Utils::tempdir();
my $state = PostgreSQL::Test::Utils::tempdir();
system_or_bail('cp', '-R', map({ "$FindBin::RealBin/../../$_" } qw(Makefile control src test)), $top);

append_to_file("$state/steps", <<"END");
good-1  echo 1 >>$state/ran; echo all is well
good-2  echo 2 >>$state/ran
flaky   echo 3 >>$state/ran; test -e $state/fixed
absent  test -e $state/fixed || echo skipped - no such tool
END

# Returns the exit status, the output and the steps that ran.
sub release_check
{
	my (@arguments) = @_;
	my $output;

	unlink "$state/ran";
	append_to_file("$state/ran", '');
	IPC::Run::run([ $^X, "$top/test/release/release_check.pl", "--steps=$state/steps", "--results=$state/results", @arguments ], '>&', \$output);
	return ($? >> 8, $output, slurp_file("$state/ran") =~ s/\n//gr);
}

my ($status, $output, $ran) = release_check('good');
is("$status $ran", '0 12', 'a prefix selects steps');
like($output, qr/^good-1 +passed +\d+:\d\d  all is well\n.*\nflaky +not run$/m, 'the table has every step');

($status, $output, $ran) = release_check();
is("$status $ran", '1 3', 'the next run skips what has passed');
like($output, qr/^flaky +FAILED.*\nabsent +could not run .* no such tool$/m, 'a skipped step is not reported as passed');

append_to_file("$state/fixed", '');
($status, undef, $ran) = release_check('--list');
is("$status $ran", '1 ', '--list runs nothing');
($status, undef, $ran) = release_check();
is("$status $ran", '0 3', 'a failed step is repeated');

append_to_file("$top/src/core/new.c", '');
($status, undef, $ran) = release_check();
is("$status $ran", '0 123', 'results for other sources do not count');
is((release_check('goo'))[0], 2, 'an unknown step is refused');

my ($help) = run_command([ 'make', '-s', '-C', $top, 'help' ]);
my ($database) = run_command([ 'make', '-s', '-C', $top, '-p', 'help' ]);
my %listed = map { $_ => 1 } $help =~ /^  (\S+)/mg;
ok($listed{test} && $listed{install}, 'make help lists the targets');
is(join(' ', grep { $database !~ /^\Q$_\E:/m } sort keys %listed), '', 'each of them exists');
is(join(' ', grep { !$listed{$_} } slurp_file("$top/test/release/release-steps") =~ /^[^#\s]+ +make (\S+)/mg), '', 'the release check calls only these');

# The output of a test program that has passed with a mutant, which the check "gate" should have detected.
sub skip_reason { my (@lines) = @_; return scalar MutantSuites::skip_reason('gate', @lines) }
is(skip_reason('1..0 # SKIP no tool'), 'no tool', 'a mutant is not run if its program is skipped');
is(skip_reason('ok 1 - other', 'ok 2 # skip no tool', 'ok 3 # skip no tool'), 'no tool', 'a mutant is not run if its check is skipped');
is(skip_reason('ok 1 - gate', 'ok 2 # skip no tool'), undef, 'a mutant survives if only other checks are skipped');
is(skip_reason('ok 1 - other'), undef, 'a mutant survives if nothing is skipped');

done_testing();
