# The only voter of a site does not elect itself again once it knows that another site has taken over (F11).

use QuorumTest;
use QuorumSites;

my $link = QuorumSites->new;
my $cluster = QuorumCluster->new('sole', nodes => 1, initdb => ['--wal-segsize=1'], $link->options);
my ($east) = $cluster->nodes;

sub wait_for_result
{
	my ($node, $sql, $expected) = @_;
	return $cluster->wait_until(
		"$node->{quorum_name} returns \"$expected\" for $sql",
		sub { ($cluster->ask($node, $sql) // '') eq $expected });
}

sub cut_link_and_take_over
{
	my ($node, $site) = @_;
	my @takeover = (
		@{ $node->{inside} },
		$node->installed_command('pg_quorum'),
		'takeover', "--site=$site", '--yes', '-d', $node->connstr('postgres'));

	wait_for_result($node, 'SELECT site FROM quorum.members WHERE is_self', $site);
	$link->cut;
	return $cluster->wait_until("$site takes over", sub { run_log(\@takeover) });
}

$east->safe_psql('postgres', q{SELECT quorum.set_member_site('n1', 'east'); CREATE TABLE written (site text)});
$link->settle($cluster, 'west');
my $west = $cluster->copy_of_leader(2);
push @{ $cluster->{nodes} }, $west;
$west->start;
$east->safe_psql('postgres',
	"SELECT quorum.add_member('n2', '$cluster->{host}:$west->{quorum_port}', kind => 'learner')");
$east->safe_psql('postgres', q{SELECT quorum.set_member_site('n2', 'west')});
$cluster->wait_for_replay($west);

# First case: the former leader is still a member when the link returns.
cut_link_and_take_over($west, 'west');
$east->safe_psql('postgres', q{INSERT INTO written VALUES ('east')});
$west->safe_psql('postgres', q{INSERT INTO written VALUES ('west')});
my $offset = $cluster->log_size($east);
$link->heal;
ok(wait_for_result($east, 'SELECT site FROM written', 'west'), 'the former leader follows the site that took over');
unlike($cluster->log_since($east, $offset), qr/elected leader/, 'it was not elected again');
is($east->safe_psql('postgres', q{SELECT count(*) FROM quorum.history WHERE event = 'cloned'}), 0,
	'it needed no clone');

# Second case: the former leader has been removed, so it never receives the new member set.
cut_link_and_take_over($east, 'east');
$east->safe_psql('postgres', q{SELECT quorum.remove_member('n2')});
$offset = $cluster->log_size($west);
$link->heal;
wait_for_result($west, 'SELECT pg_is_in_recovery()', 't');
$link->cut;
$cluster->kill_all($west);
$cluster->start($west);
wait_for_result($west, q{SELECT role = 'leader' OR reason ~ 'another leader has taken over' FROM quorum.status}, 't');
unlike(
	$cluster->log_since($west, $offset),
	qr/elected leader/,
	'a removed sole voter is not elected after a restart without contact');

$cluster->kill_all($east);
$west->safe_psql('postgres', q{SELECT quorum.force('n2')});
is($west->safe_psql('postgres', q{INSERT INTO written VALUES ('forced') RETURNING site}),
	'forced', 'an operator can force it to lead');

done_testing();
