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
done_testing();
