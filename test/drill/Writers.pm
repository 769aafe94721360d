# Writers.pm
#	  Start and stop the clients of a drill (writer.c), and track when each commits again after a failover.
package Writers;

use strict;
use warnings;
use POSIX ();

# Start the clients.  Takes program, output (a file), servers (a list of "host:port"), rate (rows per second),
# first (row ID), patience (response timeout in milliseconds) and clients (their number).
sub start
{
	my ($class, %self) = @_;
	my $self = bless {%self}, $class;

	unlink $self->{output};
	pipe(my $read, $self->{input}) or die "pipe: $!\n";
	defined($self->{pid} = fork()) or die "fork: $!\n";
	return $self if $self->{pid};
	close $self->{input};
	POSIX::setsid();    # own process group, so that one signal reaches all clients
	chdir $self->{output} =~ s{/[^/]*$}{}r;    # the cleanup finds processes by their working directory
	open(STDIN, '<&', $read) or die "stdin: $!\n";
	open(STDOUT, '>', $self->{output}) or die "$self->{output}: $!\n";
	{
		no warnings 'exec';
		exec $self->{program}, join(',', @{ $self->{servers} }), 'app', @$self{qw(rate first patience clients)}
	}
	die "$self->{program}: $!\n";
}

sub stop
{
	my ($self) = @_;
	close $self->{input};
	$self->signal('CONT');
	waitpid($self->{pid}, 0);
	return;
}

# Send a signal, such as STOP or CONT, to all clients.
sub signal { my ($self, $signal) = @_; kill $signal, -$self->{pid}; return }

# Record that the server on $port failed at time $at, and start tracking each client's first commit elsewhere.
sub leave
{
	my ($self, $port, $at) = @_;
	@$self{qw(left at back)} = ($port, $at, {});
	return;
}

sub acknowledged
{
	my ($self, $at, $port, $id) = @_;
	$self->{back}{ $id % $self->{clients} } //= 1000 * ($at - $self->{at})
	  if defined $self->{left} && $port != $self->{left};
	return;
}

# Return the milliseconds from the fault to each client's first commit, or an empty list until all have
# committed.
sub back
{
	my ($self) = @_;
	my @times = sort { $a <=> $b } values %{ $self->{back} };
	return @times == $self->{clients} ? @times : ();
}

1;
