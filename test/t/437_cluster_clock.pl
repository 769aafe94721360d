# Test that quorum.clock() is strictly increasing even if the hosts' clocks jump: across switchovers, a failover, and a
# crash of all servers.
#
# A preloaded library shifts each server's clock by the seconds in the file "clock_wrong_by" of its data directory.

use QuorumTest;
use QuorumPreload;
use Time::HiRes qw(time);

my $shim = QuorumPreload::library('clock', QuorumPreload::clock_code(<<'C', 'wrong_by()', 0));
#include <fcntl.h>
#include <stdlib.h>
static long
wrong_by(void)
{
	char text[32] = "";
	int fd = open("clock_wrong_by", O_RDONLY);
	if (fd < 0)
		return 0;
	if (read(fd, text, sizeof(text) - 1) < 0)
		text[0] = 0;
	close(fd);
	return atol(text);
}
C
local $ENV{LD_PRELOAD} = $shim;

my $cluster = QuorumCluster->new('time', nodes => 3);
my $first = $cluster->leader;
my ($second, $third) = $cluster->followers;
my $last = 0;

sub set_wrong
{
	my ($node, $seconds) = @_;
	my $file = $node->data_dir . '/clock_wrong_by';
	unlink "$file.new";
	append_to_file("$file.new", $seconds);
	return rename "$file.new", $file;
}

# Check that quorum.clock() has advanced since the last call and, unless $far is set, is within 3 s of the real time.
sub is_later
{
	my ($when, $far) = @_;
	my $leader = $cluster->leader;
	my $value;

	$cluster->wait_until(
		'the clock',
		sub {
			$value = $cluster->ask($leader, 'SELECT extract(epoch FROM quorum.clock()) * 1000000');
			return defined $value;
		});
	$value =~ s/\..*//;
	cmp_ok($value, '>', $last, "it goes forward: $when");
	cmp_ok(abs($value / 1e6 - time()), '<', 3, '... and is right') if !$far;
	$last = $value;
	return;
}

$first->safe_psql('postgres', $_) for 'CREATE TABLE told (at timestamptz PRIMARY KEY)';
is_later('at first');
$cluster->wait_for_followers;
is($cluster->ask($second, 'SELECT quorum.clock()'), undef, 'a standby has no clock');
like($cluster->{last_error}, qr/available only on the leader/, '... and says so');

my @sessions = map { $cluster->session($first) } 1, 2;
$_->send('INSERT INTO told SELECT quorum.clock() FROM generate_series(1, 20000)') for @sessions;
ok($_->finished(30) && $_->error eq '', 'two sessions never get the same time') or diag($_->error) for @sessions;
undef @sessions;

# ---- one host has a wrong clock ------------------------------------------------------------------

for my $hours (1, -2)
{
	set_wrong($first, $hours * 3600);
	$cluster->wait_until('a clock that has jumped',
		sub { return abs($cluster->ask($first, 'SELECT extract(epoch FROM clock_timestamp())') - time()) > 3000 });
	is_later("the leader's own clock is wrong by $hours h");
}
set_wrong($first, 0);
set_wrong($second, 3600);

# These sessions call the functions right after the promotion, before the new leader accepts writes.  They must wait.
my $asker = $cluster->session($first);
$asker->ask('BEGIN');
my $token = $asker->ask('SELECT quorum.transaction()');
$asker->ask('COMMIT');
my %early = map { $_ => $cluster->session($second) } 'quorum.clock()', "quorum.outcome('$token')";
$early{$_}->send(
	"DO \$\$ DECLARE x text; BEGIN WHILE pg_is_in_recovery() LOOP x := pg_sleep(0.001); END LOOP; x := $_; END \$\$")
  for keys %early;
$cluster->let_lead($second);
for my $call (sort keys %early)
{
	ok( $early{$call}->finished(10) && $early{$call}->error eq '',
		'a new leader answers when its gate is open: ' . $call =~ s/\(.*//r) or diag($early{$call}->error);
}
undef %early;
is_later('a member leads whose clock is an hour ahead');
$cluster->kill_all($second);
is_later('that one is lost');
set_wrong($second, 0);
$cluster->start($second);
$cluster->wait_for_followers;
is_later('it is back');

# ---- all hosts crash, and restart with wrong clocks ----------------------------------------------

# Recovery will start after the last WAL record of the clock, so its upper bound must come from the file quorum_clock.
# At first, prevent one standby from writing that file.
my ($blocked) = $cluster->followers;
my $file = $blocked->data_dir . '/pg_logical/quorum_clock';
unlink $file;
mkdir $file or die "$file: $!";

# Wait until the clock needs a new upper bound.  A former leader has saved one that is five seconds ahead.
$cluster->wait_until(
	'a new bound',
	sub { ($cluster->ask($cluster->leader, 'SELECT extract(epoch FROM quorum.clock()) * 1000000') // 0) > $last + 6e6 }
);
$cluster->leader->safe_psql('postgres', 'CHECKPOINT');
ok( $cluster->seen_within(
		30,
		sub {
			($cluster->ask($blocked, 'SELECT reason FROM quorum.status') // '') =~
			  /could not write file "pg_logical.quorum_clock"/;
		}),
	'a standby does not replay a checkpoint before it has saved the bound');
rmdir $file or die "$file: $!";
$cluster->wait_for_replay($_) for $cluster->followers;
$_->safe_psql('postgres', 'CHECKPOINT') for $cluster->nodes;
$cluster->kill_all($cluster->nodes);
set_wrong($_, -86400) for $cluster->nodes;
$cluster->start_without_waiting($_) for $cluster->nodes;
is_later('all servers were lost, and their clocks are a day behind', 'far');
is_later('again', 'far');

done_testing();
