# QuorumUp.pm
#	  Run "pg_quorum up" for the nodes of QuorumByCommand, in the background.
package QuorumUp;

use strict;
use warnings;

use Exporter qw(import);
use File::Path qw(remove_tree);
use POSIX ();
use PostgreSQL::Test::Cluster;
use PostgreSQL::Test::Utils;
use QuorumByCommand;
use QuorumProcesses;
use Test::More;

our @EXPORT =
  qw($secret_file address members up_command up_start up_output up_wait_for up_has_ended up_finish up_kill lose_volume);

our $secret_file;
my (%pid, %status, %started);

INIT
{
	# "pg_quorum up" expects the quorum port at its default offset from the PostgreSQL port.
	$port{$_} = reserve_port_pair() for keys %port;
	$secret_file = "$token.secret";
	append_to_file($secret_file, "d41f7b09c6e25a83907e1cb4f2d86a35\n");
}

sub address { my ($number) = @_; return "127.0.0.1:$port{$number}[1]" }

sub members
{
	my (@numbers) = @_;
	return '--members=' . join(',', map { address($_) } @numbers);
}
sub output_file { my ($number) = @_; return directory($number) . '.out' }

# Return the "pg_quorum up" command line for a node.  @options override the defaults.
sub up_command
{
	my ($number, @options) = @_;
	my %seen;

	return (
		'pg_quorum', 'up', '-D', directory($number),
		reverse grep { !/^--(?!set=|allow=|initdb-arg=)([\w-]+)=/ || !$seen{$1}++ }
		  reverse "--name=n$number", '--address=' . address($number),
		members(1 .. 3), "--secret-file=$secret_file", '--allow=127.0.0.1/32', '--initdb-arg=--wal-segsize=1',
		@settings, @options);
}

# Start the command in its own process group, and return its process ID.
sub up_start
{
	my ($number, @options) = @_;

	unlink output_file($number);
	append_to_file(output_file($number), '');
	delete $status{$number};
	$started{$number} = 1;
	$pid{$number} = fork() // die "fork: $!\n";
	return $pid{$number} if $pid{$number} != 0;
	POSIX::setpgid(0, 0);
	POSIX::dup2(POSIX::open(output_file($number), POSIX::O_WRONLY() | POSIX::O_APPEND()), $_) for 1, 2;
	exec(up_command($number, @options)) or POSIX::_exit(127);
}

sub up_output { my ($number) = @_; return slurp_file(output_file($number)) }

# Wait until the output of the node's "pg_quorum up" matches $pattern.
sub up_wait_for
{
	my ($number, $pattern) = @_;

	return wait_until("$pattern from n$number", sub { up_output($number) =~ $pattern });
}

sub up_has_ended
{
	my ($number) = @_;

	$status{$number} = $? >> 8 if !defined $status{$number} && waitpid($pid{$number}, POSIX::WNOHANG()) > 0;
	return defined $status{$number};
}

# Wait until the command has ended, and return its exit code.
sub up_finish
{
	my ($number) = @_;

	wait_until("the end of n$number", sub { up_has_ended($number) });
	return $status{$number};
}

# Kill the command and the server, as a power failure would.  With $only_command, the programs that it has started survive.
sub up_kill
{
	my ($number, $only_command) = @_;

	if (defined $pid{$number} && !defined $status{$number})
	{
		my $title = join "\0", 'pg_quorum', 'up', '-D', directory($number), '';
		my @victims =
		  $only_command
		  ? grep { index(QuorumProcesses::title($_), $title) == 0 } map { m{(\d+)} } glob '/proc/[0-9]*'
		  : (-$pid{$number}, QuorumProcesses::inside(directory($number)));

		kill 'STOP', $pid{$number}, @victims;
		QuorumProcesses::kill_now($pid{$number}, @victims);
		up_finish($number);
	}
	return if $only_command;
	wait_until(
		"no process in n$number",
		sub {
			my @left = QuorumProcesses::inside(directory($number));
			QuorumProcesses::kill_now(@left);
			return !@left;
		});
	unlink "$sockets/.s.PGSQL.$port{$number}[0].lock";
	return;
}

sub lose_volume
{
	my ($number) = @_;

	up_kill($number);
	remove_tree(directory($number), directory($number) . '.joining');
	return;
}

END
{
	my $status = $?;
	for my $number (sort keys %started)
	{
		diag("---- up of n$number\n" . substr(up_output($number), -4000))
		  if !Test::More->builder->is_passing || $status;
		up_kill($number);
	}
	$? = $status;
}

1;
