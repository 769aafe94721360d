# Test a cluster whose three voters are far apart.

use QuorumTest;
use QuorumSites;
use Time::HiRes qw(time);

my $round_trip_ms = 150;
my $sites = QuorumSites->new(3);
my $cluster = $sites->cluster('far');

$cluster->on_leader('CREATE TABLE rows (id int)');
$sites->distances($round_trip_ms, 5, 1);

my $began = time();
$cluster->on_leader('INSERT INTO rows VALUES (1)');
cmp_ok(1000 * (time() - $began), '>=', $round_trip_ms, 'a commit needs a round trip');

# Run a subcommand on the first member's host.  Returns its output, or nothing if it fails.
sub pg_quorum
{
	my (@arguments) = @_;
	my @command = ($sites->inside('east'), 'pg_quorum', @arguments, '-D', $cluster->node(1)->data_dir);
	my $output = '';

	return IPC::Run::run(\@command, '>&', \$output) ? $output : '';
}

# A login takes longer than this timeout, but none of its round trips does, unless a packet is lost.
ok( $cluster->wait_until(
		'a complete status',
		sub { pg_quorum('status', '--timeout=1') =~ /\A(?!.*be queried).*healthy/s }),
	'the timeout of the command starts again with each response');
like(pg_quorum('uri', '--format=libpq'), qr/ connect_timeout=[3-9] /, 'a connection string allows for the link');
my ($interval_ms) = pg_quorum('uri', '--format=haproxy', '--http-port=8008') =~ / inter (\d+)ms /;
cmp_ok($interval_ms // 0, '>', $round_trip_ms + 50, "HAProxy's checks allow for the link");

my $long_link = q{SELECT string_agg(f::text, ' ') FROM quorum.check() f WHERE f::text LIKE '%a round trip between%'};

is($cluster->on_leader($long_link), '', 'the default lease suits this link');
$sites->distances(400, 0, 0);
ok( $cluster->wait_until(
		'a warning',
		sub {
			$cluster->on_leader($long_link) =~
			  /takes 4\d\d ms, which is too long for quorum.lease_duration.*lease_duration=4s/;
		}),
	'check reports a link that is too long for the lease, and advises a longer one');

done_testing();
