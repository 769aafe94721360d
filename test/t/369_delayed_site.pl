# Test that in "pg_quorum takeover" a delayed standby at the target site becomes neither leader nor voter, and does not
# block the takeover.  Test that a call of quorum.takeover() that has timed out can be repeated.

use QuorumTest;

my $cluster = QuorumCluster->new('late_site', nodes => 1);
my $east = $cluster->leader;

# The delayed standby is the first member of its site and has all WAL, so only its delay keeps it from being chosen.
my $late = $cluster->copy_of_leader(2);
$late->append_conf('postgresql.conf', "quorum.replay_delay = '1h'");
$late->start;
$east->safe_psql('postgres', "SELECT quorum.add_member('n2', '127.0.0.1:$late->{quorum_port}', kind => 'learner')");
my $west = $cluster->copy_of_leader(3);
$west->start;
$east->safe_psql('postgres', "SELECT quorum.add_member('n3', '127.0.0.1:$west->{quorum_port}', kind => 'learner')");

sub command_on
{
	my ($node, @words) = @_;
	return output_within(90, 'pg_quorum', @words, '-d', $node->connstr('postgres'));
}

sub late_member
{
	return $cluster->wait_until('the late member follows',
		sub { ($cluster->ask($late, 'SELECT reason FROM quorum.status') // '') =~ /replays its WAL 1h late/ });
}

late_member();
command_on($east, 'set', 'n1', '--site=east');
command_on($east, 'set', $_, '--site=west') for qw(n2 n3);

like(
	command_on($east, 'takeover', '--site=west'),
	qr/^n3 becomes a voter\nn3 is now the leader instead of n1.*the leader and the voters are now at site west.*\n0$/s,
	'the other member of the site takes over');
is( $cluster->ask($west, q{SELECT string_agg(name || ' ' || kind, ', ' ORDER BY name) FROM quorum.members}),
	'n1 learner, n2 learner, n3 voter',
	'no vote is left at the first site');
late_member();
$cluster->wait_until(
	'n1 has restarted as a standby',
	sub { ($cluster->ask($east, 'SELECT pg_is_in_recovery() AND leader IS NOT NULL FROM quorum.status') // '') eq 't' }
);
like(command_on($west, 'takeover', '--site=east'), qr/now at site east.*\n0$/s, 'and back');
late_member();

$cluster->kill_all($east, $west);
my $said;
$cluster->wait_until('the lease is over',
	sub { ($said = command_on($late, 'takeover', '--site=west', '--yes')) !~ /lease/ });
like(
	$said,
	qr/"n2" is the only reachable member at site "west", and it is a delayed standby\n.*Set quorum.replay_delay to 0.*\n1$/s,
	'the late member does not take over as it is');
$late->append_conf('postgresql.conf', 'quorum.replay_delay = 0');
$late->stop('fast');
$late->start;
$cluster->wait_until(
	'it takes over when it is late no more',
	sub {
		($said = command_on($late, 'takeover', '--site=west', '--yes')) =~
		  /n2 is now the leader and accepts writes.*\n0$/s;
	});
pass('it takes over when it is late no more');

# ---- a call that times out ----

$cluster->start($east);
$cluster->wait_for_answer('n1 follows n2', $east, 'SELECT leader, term = timeline FROM quorum.status', 'n2|t');
$cluster->kill_all($late);

# No promotion ends within a microsecond, so the repetition finds it in progress.
my $session = $cluster->session($east);
$cluster->wait_until(
	'the lease is over',
	sub {
		!defined $session->ask(q{SELECT quorum.takeover('east', '1 us')}, 60)
		  && $session->error !~ /lease|leader is running/;
	});
like($session->error, qr/does not accept writes yet/, 'quorum.takeover() times out');
my $term = $cluster->ask($east, 'SELECT term FROM quorum.status');
for my $when ('during', 'after')
{
	$session->ask(q{SELECT quorum.takeover('east')}, 90);
	is($session->error, '', "... and can be repeated $when the promotion");
}
is($cluster->ask($east, 'SELECT term FROM quorum.status'), $term, '... without another takeover');
ok(defined $cluster->ask($east, 'CREATE TABLE taken_over ()'), '... and the member accepts writes');

done_testing();
