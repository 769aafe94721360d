# Test changing the addresses of all members at once.  Running quorum.set_member_address() on each member must
# reconnect the cluster.

use QuorumTest;

my $cluster = QuorumCluster->new('moved', network => '127.0.0.0/8', nodes => 3);
my @nodes = $cluster->nodes;

$cluster->leader->safe_psql('postgres', 'CREATE TABLE t (id int); INSERT INTO t VALUES (1)');
$cluster->wait_for_followers;

sub column { return $cluster->ask($_[0], "SELECT $_[1] FROM quorum.status") // ''; }
sub places { return $cluster->ask($_[0], "SELECT string_agg(DISTINCT host, ' ') FROM quorum.members") // ''; }

# Restart all members on the address $host.  The test's own sessions use Unix sockets and are unaffected.
sub move_all
{
	my ($host) = @_;
	my $leader = $cluster->leader;

	$_->stop('fast') for (grep { $_ != $leader } @nodes), $leader;
	for my $node (@nodes)
	{
		$node->append_conf('postgresql.conf',
			"quorum.address = '$host:$node->{quorum_port}'\nlisten_addresses = '$host'");
		$cluster->start($node);
	}
	for my $node (@nodes)
	{
		$cluster->wait_until('it is not where the others look',
			sub { return column($node, 'reason') =~ /but the cluster expects this member at/; });
	}
	return;
}

# Return a statement that sets all new addresses.  It works on any member, whether or not that is the leader.
sub command
{
	my ($host) = @_;
	return
		'SELECT quorum.set_member_address(name, address) FROM (VALUES '
	  . join(', ', map { "('$_->{quorum_name}', '$host:$_->{quorum_port}')" } @nodes)
	  . ') AS moved (name, address)';
}

move_all('127.0.0.2');
is(join(',', map { column($_, 'leader') } @nodes), ',,', 'nobody finds anybody, so nobody leads');

# Repeat the statement on all members, so that it also runs during the election and on the new leader.
my @refused;
for my $node ((@nodes) x 8)
{
	defined $cluster->ask($node, command('127.0.0.2'), timeout => 30)
	  or push @refused, "$node->{quorum_name}: $cluster->{last_error}";
}
is("@refused", '', 'all are told, however often and whoever leads meanwhile');
$cluster->wait_for_followers;
is($cluster->ask($cluster->leader, 'INSERT INTO t VALUES (2); SELECT count(*) FROM t'),
	'2', 'it serves again, with all rows');
is_eventually(sub { places($_) }, '127.0.0.2', "$_->{quorum_name} knows where all are") for @nodes;
is_eventually(sub { column($_, 'reason') }, '', '... and has nothing to say') for @nodes;

# Updating a majority is enough, because the elected leader sends the addresses to the remaining member.
move_all('127.0.0.3');
my ($late, @told) = @nodes;
ok(defined $cluster->ask($_, command('127.0.0.3')), "$_->{quorum_name} is told")
  or diag($cluster->{last_error})
  for @told;
$cluster->wait_for_leader;
$cluster->wait_for_followers;
is(places($late), '127.0.0.3', 'who was not told hears it from the leader');
ok(defined $cluster->ask($late, command('127.0.0.3')), '... and may be told all the same')
  or diag($cluster->{last_error});
is($cluster->ask($cluster->leader, 'INSERT INTO t VALUES (3); SELECT count(*) FROM t'), '3', 'it serves');

# The new addresses must survive a restart.
$_->stop('fast') for @nodes;
$cluster->start($_) for @nodes;
$cluster->wait_for_followers;
pass('they find each other after a restart');

# Move two members while the third is waiting for a leader to clone from.
my ($waits, @moved) = @nodes;
my @without = ('-w', '-s', '-D', $waits->data_dir, '-l', $waits->logfile);
$_->stop('fast') for @nodes;
PostgreSQL::Test::Utils::system_or_bail('pg_ctl', @without, '-o', "-c shared_preload_libraries=''", 'start');
is($cluster->ask($waits, 'SELECT pg_promote()', timeout => 60), 't', 'somebody writes to a member without its cluster');
$cluster->ask($waits, 'INSERT INTO t VALUES (4)');
PostgreSQL::Test::Utils::system_or_bail('pg_ctl', '-w', '-s', '-D', $waits->data_dir, '-m', 'fast', 'stop');
my $size = $cluster->log_size($waits);
$cluster->start_without_waiting($waits);
$cluster->wait_for_log($waits, qr/waiting for a leader from which to clone this member/, $size);
for my $node (@moved)
{
	$node->append_conf('postgresql.conf',
		"quorum.address = '127.0.0.4:$node->{quorum_port}'\nlisten_addresses = '127.0.0.4'");
	$cluster->start($node);
}
my $there = join ', ', map { "('$_->{quorum_name}', '127.0.0.4:$_->{quorum_port}')" } @moved;
$cluster->wait_until(
	'the others are told',
	sub {
		2 == grep {
			defined $cluster->ask($_,
				"SELECT quorum.set_member_address(name, address) FROM (VALUES $there) AS moved (name, address)")
		} @moved;
	});
$cluster->wait_for_leader;
$cluster->wait_for_followers;
is($cluster->ask($waits, 'SELECT count(*) FROM t'),
	'3', 'a member that waits for a leader to clone finds it where it is now');

done_testing();
