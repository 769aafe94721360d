# QuorumQuery.pm
#	  A minimal client for PostgreSQL's wire protocol over a Unix-domain socket.
#
# Tests poll servers frequently, and starting psql and a backend for each query would cost more CPU time than
# the query itself.
#
#   my ($answer, $error) = QuorumQuery::ask($host, $port, 'postgres', 'SELECT 1', 5);
#   my %kept;    # connection cache; the sessions end when the hash is destroyed
#   ($answer, $error) = QuorumQuery::ask($host, $port, 'postgres', 'SELECT 1', 5, \%kept);
package QuorumQuery;

use strict;
use warnings;

use IO::Select;
use IO::Socket::UNIX;
use List::Util qw(min);
use Time::HiRes qw(time);

# Run $sql with a timeout of $limit seconds, and return (result, error).  The result is formatted as by psql
# -XAtq, and is undef on failure.  Returns an empty list if the caller must use psql instead: for multiple
# statements, meta-commands, COPY, TCP connections and unsupported authentication methods.
sub ask
{
	my ($host, $port, $database, $sql, $limit, $kept) = @_;
	my $until = time() + $limit;
	my $place = "$host $port $database";

	return if $host !~ m{^/} || $sql =~ /[;\\]|^\s*copy\b/i;

	# Reuse a cached session only for SELECT and SHOW, and only if the server has sent nothing since the last
	# query.  "SELECT 1" always reconnects, because tests use it to check that connections are accepted.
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
	($answer, $error, $type) = $session->answer($until, simple($sql))
	  if $type eq 'Z' && $error =~ /cached plan must not change/;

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
	my $socket = IO::Socket::UNIX->new(Type => SOCK_STREAM, Peer => "$host/.s.PGSQL.$port", Timeout => $until - time())
	  // return;
	return bless { socket => $socket, buffer => '', owner => $$ }, __PACKAGE__;
}

# Build a startup packet from PGUSER, PGAPPNAME and PGOPTIONS, as libpq would.
sub startup
{
	my ($database) = @_;
	my %option = (
		user => $ENV{PGUSER} // scalar getpwuid($<),
		database => $database,
		application_name => $ENV{PGAPPNAME} // 'psql');

	$option{options} = $ENV{PGOPTIONS} if defined $ENV{PGOPTIONS};
	my $text = join '', map { "$_\0$option{$_}\0" } sort keys %option;
	return pack('NN', 9 + length $text, 196608) . "$text\0";
}

sub simple { my ($sql) = @_; return 'Q' . pack('N', 5 + length $sql) . "$sql\0" }

# Return the protocol messages that run $sql, using a prepared statement from the second call on.  Planning a
# query on a view takes about ten times as long as executing it.
sub again
{
	my ($self, $sql) = @_;
	my $times = $self->{asked}{$sql}++;

	return simple($sql) if !$times;
	my $name = $self->{names}{$sql} //= 'q' . ++$self->{prepared};
	return join '',
	  map { substr($_, 0, 1) . pack('N', 3 + length $_) . substr $_, 1 } $times == 1 ? "P$name\0$sql\0\0\0" : (),
	  "B\0$name\0" . "\0" x 6, "E\0" . "\0" x 4, 'S';
}

# Send $bytes, and return (rows, error, last message type).  The type is Z for ReadyForQuery, R for an
# unsupported authentication request, and empty after a timeout or disconnection.
sub answer
{
	my ($self, $until, $bytes) = @_;
	my ($error, @rows) = ('');

	local $SIG{PIPE} = 'IGNORE';
	$self->{socket}->syswrite($bytes);
	while (my ($type, $body) = $self->message($until))
	{
		my $wants = $type eq 'R' ? unpack 'N', $body : 0;
		if ($wants == 3 && defined $ENV{PGPASSWORD})    # cleartext password requested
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

# Return the type and body of the next message, or an empty list on EOF or timeout.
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
	return "$field{S}:  $field{M}" . join '',
	  map { $field{ substr $_, 0, 1 } ? "\n$_:  $field{ substr $_, 0, 1 }" : () } qw(DETAIL HINT);
}

# Send Terminate and wait for EOF, so that the backend has exited before the test continues.
sub DESTROY
{
	my ($self) = @_;
	local ($., $@, $!, $^E, $?);
	return if $self->{lost} || !$self->{socket} || $self->{owner} != $$;
	local $SIG{PIPE} = 'IGNORE';
	$self->{socket}->syswrite('X' . pack('N', 4));
	1 while $self->message(time() + 1);
	return;
}

1;
