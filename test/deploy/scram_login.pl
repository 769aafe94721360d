# scram_login.pl
#	Prints whether the pgbouncer of this pod has "accepted" or "rejected" a password.  Unlike libpq, it can send an empty one.
#
# usage: perl scram_login.pl ROLE PASSWORD
use strict;
use warnings;
use Digest::SHA qw(hmac_sha256 sha256);
use IO::Socket::UNIX;
use MIME::Base64;

my ($role, $password) = @ARGV;
my $socket = IO::Socket::UNIX->new(Peer => '/tmp/.s.PGSQL.6432') or die "connect: $!\n";

# Send a protocol message, and return the type and the body of the reply as one string.
sub exchange
{
	my ($type, $body) = @_;

	print {$socket} $type, pack('N', 4 + length $body), $body;
	read($socket, my $header, 5) == 5 or die "pgbouncer has closed the connection\n";
	read($socket, my $reply, unpack('xN', $header) - 4);
	return substr($header, 0, 1) . $reply;
}

my $client_first = 'n=,r=nonce';
exchange('', pack('N', 3 << 16) . "user\0$role\0database\0app\0\0");
my $server_first = substr exchange('p', pack('Z* N/a', 'SCRAM-SHA-256', "n,,$client_first")), 5;
my ($nonce, $salt, $iterations) = $server_first =~ /^r=(.*),s=(.*),i=(\d+)$/ or die "no challenge: $server_first\n";

my $salted = my $round = hmac_sha256(decode_base64($salt) . pack('N', 1), $password);
$salted ^= $round = hmac_sha256($round, $password) for 2 .. $iterations;
my $key = hmac_sha256('Client Key', $salted);
my $client_final = "c=biws,r=$nonce";
my $proof = $key ^ hmac_sha256("$client_first,$server_first,$client_final", sha256($key));
print exchange('p', "$client_final,p=" . encode_base64($proof, '')) =~ /^R/ ? "accepted\n" : "rejected\n";
