# QuorumQuery.pm
#	  Questions to a server over its socket, without a psql for each.
#
# A test that waits asks again and again.  To start a psql and a session each time takes more of a
# processor than the answer does, and other tests want that, too.
#
#	my ($answer, $error) = QuorumQuery::ask($host, $port, 'postgres', 'SELECT 1', 5);
#	my %kept;		# sessions for the next questions; they end with this hash
#	($answer, $error) = QuorumQuery::ask($host, $port, 'postgres', 'SELECT 1', 5, \%kept);
package QuorumQuery;

use strict;
use warnings;

use IO::Select;
use IO::Socket::UNIX;
use List::Util qw(min);
use Time::HiRes qw(time);

# The answer as psql -XAtq prints it, or undef, and what went wrong, within $limit seconds.  Nothing at
# all where psql has to ask: several statements, commands of its own, a server that is elsewhere or
# wants a password.
sub ask
{
	my ($host, $port, $database, $sql, $limit, $kept) = @_;
	my $until = time() + $limit;
	my $place = "$host $port $database";

	return if $host !~ m{^/} || $sql =~ /[;\\]|^\s*copy\b/i;

	# A session that only reads is as good as a new one, unless its server has said something since.
	# Who wants to know no more than 1 asks whether somebody new is let in.
	undef $kept if $sql !~ /^\s*(?:select|show)\b/i || $sql =~ /^\s*select 1\s*$/i;
	my $session = $kept && delete $kept->{$place};
	$session = undef if $session && IO::Select->new($session->{socket})->can_read(0);
	if (!$session)
	{
		my $soon = min($until, time() + ($ENV{PGCONNECT_TIMEOUT} // $limit));
		$session = begin($host, $port, $soon) // return (undef, "connection to server failed: $!");
		my (undef, $error, $type) = $session->answer($soon, startup($database));
		return if $type eq 'R';
		return (undef, $error) if $type ne 'Z';
	}
	my ($answer, $error, $type) = $session->answer($until, $kept ? $session->again($sql) : simple($sql));
	($answer, $error, $type) = $session->answer($until, simple($sql)) if $type eq 'Z' && $error =~ /cached plan must not change/;

	# The error may have come from preparing the statement, which then does not exist.
	if (!defined $answer)
	{
		delete $session->{$_}{$sql} for qw(asked names);
	}
	$kept->{$place} = $session if $kept && $type eq 'Z';
	return ($answer, $error);
}

sub begin
{
	my ($host, $port, $until) = @_;
	my $socket = IO::Socket::UNIX->new(Type => SOCK_STREAM, Peer => "$host/.s.PGSQL.$port", Timeout => $until - time()) // return;
	return bless { socket => $socket, buffer => '', owner => $$ }, __PACKAGE__;
}

# What libpq would send from this environment.
sub startup
{
	my ($database) = @_;
	my %option = (user => $ENV{PGUSER} // scalar getpwuid($<), database => $database, application_name => $ENV{PGAPPNAME} // 'psql');

	$option{options} = $ENV{PGOPTIONS} if defined $ENV{PGOPTIONS};
	my $text = join '', map { "$_\0$option{$_}\0" } sort keys %option;
	return pack('NN', 9 + length $text, 196608) . "$text\0";
}

sub simple { my ($sql) = @_; return 'Q' . pack('N', 5 + length $sql) . "$sql\0" }

# What is asked again and again is planned once: for a view that takes ten times as long as the answer.
sub again
{
	my ($self, $sql) = @_;
	my $times = $self->{asked}{$sql}++;

	return simple($sql) if !$times;
	my $name = $self->{names}{$sql} //= 'q' . ++$self->{prepared};
	return join '', map { substr($_, 0, 1) . pack('N', 3 + length $_) . substr $_, 1 } $times == 1 ? "P$name\0$sql\0\0\0" : (),
		"B\0$name\0" . "\0" x 6, "E\0" . "\0" x 4, 'S';
}

# Sends this; rows, error, and the last message: Z when the server waits for more, R when it wants a password.
sub answer
{
	my ($self, $until, $bytes) = @_;
	my ($error, @rows) = ('');

	local $SIG{PIPE} = 'IGNORE';
	$self->{socket}->syswrite($bytes);
	while (my ($type, $body) = $self->message($until))
	{
		my $wants = $type eq 'R' ? unpack 'N', $body : 0;
		if ($wants == 3 && defined $ENV{PGPASSWORD})    # as it is
		{
			$self->{socket}->syswrite('p' . pack('N', 5 + length $ENV{PGPASSWORD}) . "$ENV{PGPASSWORD}\0");
			next;
		}
		return (undef, '', 'R') if $wants != 0;
		return ($error eq '' ? join("\n", @rows) : undef, $error, 'Z') if $type eq 'Z';
		$error = error($body) if $type eq 'E';
		push @rows, row($body) if $type eq 'D';
	}
	$self->{lost} = 1;
	return (undef, $error || (time() < $until ? 'server closed the connection unexpectedly' : 'timed out'), '');
}

# The next message: its type, and what is in it.  Nothing when the connection ends, or time is up.
sub message
{
	my ($self, $until) = @_;
	my $select = IO::Select->new($self->{socket});

	while (1)
	{
		my $length = length $self->{buffer} < 5 ? 5 : 1 + unpack 'xN', $self->{buffer};
		if (length $self->{buffer} >= $length)
		{
			my $message = substr $self->{buffer}, 0, $length, '';
			return (substr($message, 0, 1), substr $message, 5);
		}
		my $rest = $until - time();
		return if $rest <= 0;
		next if !$select->can_read($rest);
		my $read = sysread $self->{socket}, $self->{buffer}, 65536, length $self->{buffer};
		return if defined $read ? $read == 0 : !$!{EINTR};
	}
}

sub row
{
	my ($body) = @_;
	my ($count, $at, @fields) = (unpack('n', $body), 2);

	for (1 .. $count)
	{
		my $length = unpack 'l>', substr $body, $at, 4;
		push @fields, $length > 0 ? substr $body, $at + 4, $length : '';
		$at += 4 + ($length > 0 ? $length : 0);
	}
	return join '|', @fields;
}

sub error
{
	my %field = map { substr($_, 0, 1) => substr $_, 1 } grep { $_ ne '' } split /\0/, $_[0];
	return "$field{S}:  $field{M}" . join '', map { $field{ substr $_, 0, 1 } ? "\n$_:  $field{ substr $_, 0, 1 }" : () } qw(DETAIL HINT);
}

# The server closes the connection when its process is gone: nobody meets this session any more.
sub DESTROY
{
	my ($self) = @_;
	local ($., $@, $!, $^E, $?);
	return if $self->{lost} || $self->{owner} != $$;
	local $SIG{PIPE} = 'IGNORE';
	$self->{socket}->syswrite('X' . pack('N', 4));
	1 while $self->message(time() + 1);
	return;
}

1;
