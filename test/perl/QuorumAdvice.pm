# QuorumAdvice.pm
#	  Run a command as the product has printed it, and check that it solves the problem.
#
# test/lint/advice.pl fails for advice with a command that no test names in a call of follow_advice().
package QuorumAdvice;

use strict;
use warnings;

use Exporter qw(import);
use IPC::Run ();
use QuorumTest;

our @EXPORT = qw(follow_advice problem_in);

# Return the lines of "pg_quorum status" about the first problem that matches, or an empty string.
sub problem_in
{
	my ($status, $pattern) = @_;
	return (grep { $_ =~ $pattern } $status =~ /^( ! .*\n(?: {3}.*\n)*)/mg)[0] // '';
}

# Run the command in $text, and return its output.  A command is enclosed in double quotes, or
# extends to the end of its line.
#
#	solved => sub { ... }           must return true soon afterwards; gets the output (required)
#	nth => 1                        which command of the text to run; -1 is the last, and the default
#	with => { DIRECTORY => ... }    the values that the operator has to fill in
#	input => "yes\n"                the answers to its questions
#	cwd => $directory               where to run it
#	status => 1                     the expected exit code, if the command only shows the problem
#	sql => sub { ... }              runs an SQL statement, and returns undef if it fails
sub follow_advice
{
	my ($name, $text, %option) = @_;
	my @commands = grep { defined } $text =~ /"((?:pg_quorum|SELECT) [^"]*)"|((?:pg_quorum|SELECT) .*)$/mg;
	my $command = $commands[ ($option{nth} // 0) > 0 ? $option{nth} - 1 : -1 ];
	my ($status, $output);

	local $Test::Builder::Level = $Test::Builder::Level + 1;
	if (!defined $command)
	{
		fail("advice $name: there is a command");
		diag($text);
		return '';
	}
	$command =~ s/\b\Q$_\E\b/$option{with}{$_}/g for sort keys %{ $option{with} // {} };
	if ($command =~ /^SELECT /)
	{
		$output = $option{sql}->($command);
		$status = defined $output ? 0 : 1;
	}
	else
	{
		IPC::Run::run(
			[ 'sh', '-c', $command ], '<', \($option{input} // ''), '>&', \$output,
			init => sub { chdir($option{cwd} // '.') or die "$option{cwd}: $!\n" },
			IPC::Run::timeout(400));
		$status = $? >> 8;
	}
	is($status, $option{status} // 0, "advice $name: the command works as printed")
	  or diag("$command\n", $output // '');
	is_eventually(sub { $option{solved}->($output // '') ? 1 : 0 }, 1, "advice $name: it solves the problem")
	  or diag($output // '');
	return $output // '';
}

1;
