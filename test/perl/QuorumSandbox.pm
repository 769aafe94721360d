# QuorumSandbox.pm
#	  A run of "pg_quorum sandbox" whose command waits, so that a test can use the cluster meanwhile.
package QuorumSandbox;

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QuorumByCommand qw(run_it);
use QuorumProcesses;

# The command prints its environment, and exits with the code that it then reads.
my @command = ('sh', '-c', 'sleep 600 & env; echo "KEEPER=$PPID"; read code; exit $code');

# Start a sandbox with these options, and with a TMPDIR of its own.
sub start
{
	my ($class, @options) = @_;
	my $self = bless { in => '', out => '', err => '', parent => PostgreSQL::Test::Utils::tempdir_short() }, $class;
	local $ENV{TMPDIR} = $self->{parent};

	$self->{run} = IPC::Run::start([ 'pg_quorum', 'sandbox', @options, '--', @command ],
		\$self->{in}, \$self->{out}, \$self->{err}, IPC::Run::timeout(500));
	$self->{pid} = $self->{run}{KIDS}[0]{PID};
	return $self;
}

# Wait until the command runs.  Returns the sandbox.
sub ready
{
	my ($self) = @_;

	$self->{run}->pump while $self->{run}->pumpable && $self->{out} !~ /^KEEPER=\d+\n/m;
	$self->{env} = { $self->{out} =~ /^(\w+)=(.*)$/mg };
	$self->{directory} = $self->{env}{PG_QUORUM_SANDBOX} or die "no sandbox: $self->{err}\n";
	return $self;
}

# Run a program with the command's environment.  Returns its exit code, standard output and standard error.
sub run
{
	my ($self, @arguments) = @_;
	local %ENV = %{ $self->{env} };
	return run_it(@arguments);
}

# Return the output of a statement, including any error.
sub sql
{
	my ($self, $statement, @options) = @_;
	my (undef, $out, $err) = $self->run('psql', '-XAtqw', '-c', $statement, @options);
	return "$out$err" =~ s/\n\z//r;
}

# Let the command exit with this code, if one is given.  Returns the exit code of the sandbox.
sub finish
{
	my ($self, $code) = @_;

	$self->{in} = "$code\n" if defined $code;
	$self->{run}->pump while $self->{run}->pumpable && QuorumProcesses::file($self->{pid}, 'stat') =~ /\) [^Z] /;
	$self->{run}->finish;
	return $self->{run}->full_result(0) >> 8;
}

# Return the processes that belong to the sandbox.
sub processes
{
	my ($self) = @_;
	return grep { index((readlink("/proc/$_/cwd") // '') . QuorumProcesses::file($_, 'environ'), $self->{parent}) >= 0 }
	  map { m{(\d+)} } glob '/proc/[0-9]*';
}

# Return the processes and the directory of the sandbox, as text.
sub remains
{
	my ($self) = @_;
	return join ' ', $self->processes, glob "$self->{parent}/*";
}

1;
