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
good-2  [manual] echo 2 >>$state/ran
flaky   echo 3 >>$state/ran; ls $state/fixed
absent  test -e $state/fixed || echo skipped - no such tool
END

# Returns the exit status, the output and the steps that ran.
sub release_check
{
	my (@arguments) = @_;
	my $output;

	unlink "$state/ran";
	append_to_file("$state/ran", '');
	IPC::Run::run(
		[ $^X, "$top/test/release/release_check.pl", "--steps=$state/steps", "--results=$state/results", @arguments ],
		'>&', \$output);
	return ($? >> 8, $output, slurp_file("$state/ran") =~ s/\n//gr);
}

my ($status, $output, $ran) = release_check('good');
is("$status $ran", '0 12', 'a prefix selects steps');
like($output, qr/^good-1 +passed +\d+:\d\d +0  all is well\n.*\nflaky +not run +0$/m, 'the table has every step');

($status, $output, $ran) = release_check();
is("$status $ran", '1 3', 'the next run skips what has passed');
like($output, qr/^flaky +FAILED.*\nabsent +could not run .* no such tool$/m,
	'a skipped step is not reported as passed');

append_to_file("$state/fixed", '');
($status, undef, $ran) = release_check('--list');
is("$status $ran", '1 ', '--list runs nothing');
($status, $output, $ran) = release_check();
is("$status $ran", '0 3', 'a failed step is repeated');
like($output, qr/^flaky +passed +\S+ +1  .*^total +\S+ +1$/ms, 'the failed attempt is still counted');
like(slurp_file("$state/results/flaky.1.failed.log"), qr/^ls: /, 'the log of the failed attempt is kept');
is(slurp_file("$state/results/flaky.2.log"), "$state/fixed\n", 'the next attempt has its own log');

append_to_file("$top/README.md", "edited\n");
($status, undef, $ran) = release_check();
is("$status $ran", '0 2', 'an edit of the manual invalidates only the steps that read it');

append_to_file("$top/src/core/new.c", '');
($status, undef, $ran) = release_check();
is("$status $ran", '0 123', 'results for other sources do not count');
is((release_check('goo'))[0], 2, 'an unknown step is refused');
like((release_check('--list', 'podman'))[1], qr/^podman +not run/m, 'a step of the search can be named');

my @tables = map { (release_check('--list', $_))[1] } '--steps=test/release/release-steps', '--search';
my %seen;
is(join(' ', grep { $seen{$_}++ } map { /^(\S+) +not run/mg } @tables), '', 'the two lists share no name');
ok($seen{tests} && $seen{years}, 'both lists are valid');

append_to_file("$state/steps", "editor  echo edited >>src/core/new.c\n");
is((release_check())[0], 1, 'the run fails if the sources change meanwhile');
append_to_file("$state/steps", "typo  [manaul] true\n");
is((release_check())[0], 2, 'an invalid line is refused');

# left-1 can end only after right-2 has begun, so the queues must overlap.
append_to_file("$state/queues", <<"END");
first             true
left-1   \@left    timeout $PostgreSQL::Test::Utils::timeout_default sh -c 'until test -e $state/overlap; do sleep 0.1; done'
left-2   \@left    [manual] true
right-1  \@right   false
right-2  \@right   touch $state/overlap
niceness \@idle    nice
last              true
END
($status, $output) = release_check("--steps=$state/queues");
like($output, qr/^left-1 +passed/m, 'different queues run concurrently');
like($output, qr/^left-1: passed\n.*^left-2: true$/ms, 'the steps of one queue run in order');
like(
	$output,
	qr/\Afirst: true\nfirst: passed\n.*^last: true\nlast: passed\n\nelapsed time: /ms,
	'a step without a queue runs alone');
like($output, qr/^niceness +passed .* 19$/m, 'the queue "idle" has the lowest priority');
is(join(' ', $status, $output =~ /^(\S+) +FAILED +\d/mg),
	'1 right-1', 'a failure is attributed to the step that failed');

my ($short_help) = run_command([ 'make', '-s', '-C', $top, 'help' ]);
like($short_help, qr/\A.*\n(?:  \S.*\n){12}\n.*make help-all/,
	'make help lists twelve targets, and refers to the rest');
my ($help) = run_command([ 'make', '-s', '-C', $top, 'help-all' ]);
my ($database) = run_command([ 'make', '-s', '-C', $top, '-p', 'help' ]);
my %listed = map { $_ => 1 } $help =~ /^  (\S+)/mg;
ok($listed{test} && $listed{install}, 'make help-all lists the targets');
is(join(' ', grep { $database !~ /^\Q$_\E:/m } sort keys %listed), '', 'each of them exists');
my @called = map { slurp_file("$top/test/release/$_-steps") =~ /^\w.*? make (\S+)/mg } qw(release search);
is(join(' ', grep { !$listed{$_} } @called), '', 'the release check calls only these');

# Return why a mutant counts as not run, given the TAP output of a program whose check "gate" should have detected it.
sub skip_reason { my (@lines) = @_; return scalar MutantSuites::skip_reason('gate', @lines) }
is(skip_reason('1..0 # SKIP no tool'), 'no tool', 'a mutant is not run if its program is skipped');
is(skip_reason('ok 1 - other', 'ok 2 # skip no tool', 'ok 3 # skip no tool'),
	'no tool', 'a mutant is not run if its check is skipped');
is(skip_reason('ok 1 - gate', 'ok 2 # skip no tool'), undef, 'a mutant survives if only other checks are skipped');
is(skip_reason('ok 1 - other'), undef, 'a mutant survives if nothing is skipped');

done_testing();
