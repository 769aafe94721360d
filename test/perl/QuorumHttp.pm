# QuorumHttp.pm
#	  A minimal HTTP client that lets tests send arbitrary bytes to a node's HTTP port.
package QuorumHttp;

use strict;
use warnings;

use Exporter 'import';
use IO::Select;
use IO::Socket::INET;
use Time::HiRes qw(time);
use PostgreSQL::Test::Cluster;
use PostgreSQL::Test::Utils;

our @EXPORT = qw(http_open http_connect http_raw http_get http_status);

# Enable the HTTP port of a running server, and return the port number.
sub http_open
{
	my ($cluster, $node) = @_;

	$node->{http_port} = PostgreSQL::Test::Cluster::get_free_port();
	append_to_file($node->data_dir . '/postgresql.conf', "quorum.http_address = '127.0.0.1:$node->{http_port}'\n");
	$node->reload;
	$cluster->wait_until("$node->{quorum_name} answers on its HTTP port", sub { http_status($node, '/liveness') });
	return $node->{http_port};
}

sub http_connect
{
	my ($node) = @_;
	return IO::Socket::INET->new(PeerAddr => '127.0.0.1', PeerPort => $node->{http_port}, Timeout => 5);
}

# Send $request and return the response.  Reads until EOF, until $enough->($answer) is true, or for 10 s.
sub http_raw
{
	my ($socket, $request, $enough) = @_;
	my $answer = '';
	my $end = time + 10;

	return '' if !$socket;
	local $SIG{PIPE} = 'IGNORE';
	$socket->syswrite($request) if length $request;
	while (time < $end && !($enough && $enough->($answer)))
	{
		next if !IO::Select->new($socket)->can_read(0.1);
		last if !$socket->sysread($answer, 65536, length $answer);
	}
	return $answer;
}

# Request $path, and return (status, body, headers).  The status is 0 if the node does not respond.
sub http_get
{
	my ($node, $path, $method) = @_;
	my $answer = http_raw(http_connect($node), ($method // 'GET') . " $path HTTP/1.0\r\nHost: localhost\r\n\r\n");
	my ($head, $body) = split /\r\n\r\n/, $answer, 2;

	return ($answer =~ m{^HTTP/1\.1 (\d+)} ? $1 : 0, $body, $head);
}

sub http_status { my ($status) = http_get(@_); return $status }

1;
