# Test that secret files and witness.conf may have a byte order mark (BOM), UTF-16 encoding, quotes or uppercase
# setting names.
#
# Release 1.0 treats a BOM as part of the secret.  For compatibility, a node computes its own MACs with the BOM
# included, and accepts MACs for any encoding of the secret.

use QuorumTest;
use Digest::SHA qw(hmac_sha256);
use Encode qw(encode);
use IO::Select;
use IO::Socket::INET;
use PostgreSQL::Test::Cluster;
use Time::HiRes qw(time usleep);

sub utf16 { return "\xff\xfe" . encode('UTF-16LE', $_[0]); }

# ---- three encodings of the same secret -----------------------------------------------------

my $cluster = QuorumCluster->new('typed', nodes => 3, encrypt => 0);    # the test reads the handshake
my ($leader, $second, $third) = ($cluster->leader, $cluster->followers);
my $secret = $cluster->secret;
my $marked = "\xef\xbb\xbf$secret";

$leader->safe_psql('postgres', 'CREATE TABLE t (id int)');
$cluster->write_secret($second, $marked);
$cluster->write_secret($third, utf16("$secret\r\n"));
$_->restart for $second, $third;
$cluster->wait_for_followers;
$leader->safe_psql('postgres', 'INSERT INTO t VALUES (1)');
pass('nodes whose files differ in their writing work together');

# ---- compatibility with release 1.0 ---------------------------------------------------------

# Listen on the third node's quorum port, and check which form of the secret each peer uses for its Hello MAC.
$third->stop('fast');
my $listener =
  IO::Socket::INET->new(LocalAddr => '127.0.0.1', LocalPort => $third->{quorum_port}, Listen => 20, ReuseAddr => 1)
  or die "listen: $!";
my %proof;
my $until = time() + 30;
while (keys %proof < 2 && time() < $until)
{
	$listener->timeout(1);
	my $link = $listener->accept // next;
	my $nonce = 'n' x 32;
	my $hello = '';
	$link->timeout(2);
	print $link pack('a8 C a32', 'pgquorum', 1, $nonce);
	$link->flush;
	while (length $hello < 130 && IO::Select->new($link)->can_read(1))
	{
		sysread($link, $hello, 130 - length $hello, length $hello) or last;
	}
	next if length $hello < 130;
	my ($content, $mac) = unpack 'a98 a32', $hello;
	my $from = unpack 'x38 L<', $content;
	my $text = "pg_quorum hello\0" . $nonce . substr($content, -32) . $content;
	$proof{$from} =
	  $mac eq hmac_sha256($text, $secret) ? 'clean' : $mac eq hmac_sha256($text, $marked) ? 'marked' : 'unknown';
}
close $listener;
my %number = map { $_->{quorum_name} => $cluster->ask($_, 'SELECT node_id FROM quorum.status') } $leader, $second;
is($proof{ $number{ $leader->{quorum_name} } }, 'clean', 'a clean secret is proven as it is');
is($proof{ $number{ $second->{quorum_name} } }, 'marked', 'a secret with a byte order mark as release 1.0 does it');

# ---- the settings of a witness ---------------------------------------------------------------------------

my $port = PostgreSQL::Test::Cluster::get_free_port();
my $text =
  "Name = w9\r\nAddress \"127.0.0.1:$port\"\r\nSecret-File = 'secret'\r\n\r\nLEASE_DURATION 1 s\r\ndeath_proof = Off\r\n";
my %writing = (
	'a byte order mark' => "\xef\xbb\xbf$text",
	'UTF-16' => utf16($text),
	'UTF-16 of the other order' => "\xfe\xff" . encode('UTF-16BE', $text));
for my $what (sort keys %writing)
{
	my $directory = PostgreSQL::Test::Utils::tempdir('witness');
	append_to_file("$directory/witness.conf", $writing{$what});
	append_to_file("$directory/secret", $marked);
	chmod 0700, $directory;
	chmod 0600, "$directory/secret";
	my $witness =
	  IPC::Run::start([ 'pg_quorum', 'witness', '-D', $directory ], '<', '/dev/null', '>', \my $out, '2>', \my $err);
	$until = time() + 20;
	my $link;
	while (!$link && time() < $until && $witness->pumpable)
	{
		$witness->pump_nb;
		$link = IO::Socket::INET->new(PeerAddr => '127.0.0.1', PeerPort => $port);
		usleep(20_000);
	}
	ok($link, "a witness starts with $what in its settings") or diag($err);
	$witness->signal('TERM');
	$witness->finish;
}
my $directory = PostgreSQL::Test::Utils::tempdir('witness');
append_to_file("$directory/witness.conf", "name\n");
my ($out, $err);
IPC::Run::run([ 'pg_quorum', 'witness', '-D', $directory ], '<', '/dev/null', '>', \$out, '2>', \$err);
like($err, qr/line 1 of witness\.conf has no value/, 'what has no value is named');

done_testing();
