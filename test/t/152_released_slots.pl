# Test a rolling update from release 1.3 while the leader has a logical slot.  On PostgreSQL 17 and later, the
# consumer must miss no change.  On older versions, the commands must refuse to replace that leader until the
# operator accepts the loss of the slot.

use QuorumTest;
use FindBin;
use QuorumUpgrade;

my ($released) =
  grep { -e "$_/pg_quorum.so" } map { "$FindBin::RealBin/../../$_/819b2f78" } qw(released build/released);
plan skip_all => 'release 1.3 was not built: make released, in a clone with its history' if !$released;

my $version = int(`pg_config --version` =~ /(\d+)/ ? $1 : 0);
my $root = installation('slots_1.3', "$released/pg_quorum.so");
my $path = "$root$old_path";

unlink glob("$root$dir{sharedir}/extension/pg_quorum*");
system("cp '$released'/pg_quorum.control '$released'/pg_quorum--*.sql '$root$dir{sharedir}/extension'") == 0 or die;
my $cluster = do
{
	local $ENV{PATH} = "$path/bin:$ENV{PATH}";
	QuorumCluster->new('released_slots', nodes => 3, conf => 'wal_level = logical', encrypt => 0);    # release 1.3 cannot encrypt
};
$_->{_install_path} = $path for $cluster->nodes;
my $leader = $cluster->leader;
my $written = 0;
my @received;

sub write_row { return $leader->safe_psql('postgres', 'INSERT INTO feed VALUES (' . ++$written . ')') }

sub consume
{
	my $changes =
	  $cluster->ask($leader, q{SELECT data FROM pg_logical_slot_get_changes('feed', NULL, NULL)}, timeout => 60);

	push @received, ($changes // '') =~ /public\.feed: INSERT: id\[integer\]:(\d+)/g;
	return;
}

# Check that the consumer has received every row.  Duplicates are allowed, since a failover may resend changes.
sub has_all_rows
{
	my ($name) = @_;
	my %seen;

	consume();
	return is(join(' ', grep { !$seen{$_}++ } @received), join(' ', 1 .. $written), $name);
}

# Wait until every standby has a persistent copy of the slot.  Keep advancing the slot meanwhile, because
# PostgreSQL's slot synchronization needs that to finish.
sub standbys_get_copies
{
	return $cluster->seen_within(
		120,
		sub {
			write_row();
			$leader->safe_psql('postgres', 'CHECKPOINT');
			consume();
			return !grep {
				!$cluster->ask($_,
					q{SELECT 1 FROM pg_replication_slots WHERE slot_name = 'feed' AND NOT temporary AND wal_status <> 'lost'}
				)
			} $cluster->followers;
		});
}

# Run pg_quorum against the leader, and return its exit code and output as one string.
sub command
{
	IPC::Run::run([ 'pg_quorum', @_, '-d', $leader->connstr('postgres') ],
		'<', \'', '>&', \my $output, IPC::Run::timeout(120));
	return ($? >> 8) . ": $output";
}

$leader->safe_psql('postgres',
	q{CREATE TABLE feed (id int); SELECT pg_create_logical_replication_slot('feed', 'test_decoding')});
like($cluster->ask($leader, 'SELECT quorum.library_version()'), qr/^1\.3/, 'the leader runs release 1.3');
write_row();
for my $standby ($cluster->followers)
{
	replace_library($standby, $old_path);
	$cluster->wait_for_followers;
}

if ($version >= 17)
{
	ok(standbys_get_copies(), 'updated standbys copy the slot of that leader');
}
else
{
	my $refusal = qr/^1: .*would lose logical replication slot "feed".*quorum\.keep_logical_slots = off/s;

	like(command('switchover'), $refusal, 'switchover refuses to lose the slot');
	like(command('restart', $leader->{quorum_name}, '--yes', '--wait=3'), $refusal, '... and so does restart');
	has_all_rows('the consumer continues on the old leader');
	$leader->safe_psql('postgres', 'ALTER SYSTEM SET quorum.keep_logical_slots = off; SELECT pg_reload_conf()');
	$cluster->wait_until('the new setting', sub { $cluster->ask($leader, 'SHOW quorum.keep_logical_slots') eq 'off' });
}

my $old = $leader;
write_row() if $version >= 17;
like(command('switchover', '--wait=60'), qr/^0: /, 'the switchover to an updated member succeeds');
$leader = $cluster->wait_for_leader(not => $old);
if ($version < 17)
{
	is($cluster->ask($leader, q{SELECT count(*) FROM pg_replication_slots WHERE slot_type = 'logical'}),
		'0', '... which has no slot that could skip changes');
	$leader->safe_psql('postgres', q{SELECT pg_create_logical_replication_slot('feed', 'test_decoding')});
}
write_row();
has_all_rows('the consumer has every row from the new leader');

$cluster->wait_for_followers;
$old->safe_psql('postgres', 'ALTER SYSTEM RESET quorum.keep_logical_slots');
replace_library($old, $old_path);
$cluster->wait_for_followers;
ok(standbys_get_copies(), 'after the update, every standby has a copy');
write_row();
$cluster->let_lead($old);
$leader = $old;
has_all_rows('... which serves the consumer on the former leader');
write_row();
$cluster->kill_all($old);
$leader = $cluster->wait_for_leader(not => $old);
has_all_rows('... and after a failover');
is( $cluster->ask(
		$leader,
		q{SELECT count(*) FROM quorum.check() WHERE topic = 'slots' AND severity = 'error'},
		timeout => 60),
	'0',
	'no slot is reported as lost');

done_testing();
