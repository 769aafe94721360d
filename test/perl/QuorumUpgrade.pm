# QuorumUpgrade.pm
#	  Helpers for mixed-version tests.  Each build of pg_quorum gets its own PostgreSQL installation, and nodes
#	  are switched between the installations.
package QuorumUpgrade;

use strict;
use warnings;

use Exporter 'import';
use PostgreSQL::Test::Utils;
use Test::More;

our @EXPORT = qw(%dir $old_path installation replace_library works kill_leader switch_to extension rows);

our %dir = map { chomp(my $value = `pg_config --$_`); $_ => $value } qw(bindir pkglibdir sharedir);
our $old_path = $dir{bindir} =~ s{/bin$}{}r;
my $rows = 0;

# Return the number of rows that works() has inserted.
sub rows { return $rows }

# Copy the PostgreSQL installation, replace its pg_quorum.so with $its_library, and return the copy's root.
# This works because PostgreSQL locates its files relative to the executable.
sub installation
{
	my ($name, $its_library) = @_;
	my $root = PostgreSQL::Test::Utils::tempdir($name);

	for my $part (values %dir)
	{
		system('mkdir', '-p', "$root$part") == 0 or die;
		system('cp', '-R', "$part/.", "$root$part") == 0 or die "cannot copy $part";
	}
	plan skip_all => 'this PostgreSQL is not relocatable, so it cannot load another build of pg_quorum'
	  if `$root$dir{bindir}/pg_config --pkglibdir` eq "$dir{pkglibdir}\n";
	system('cp', $its_library, "$root$dir{pkglibdir}/pg_quorum.so") == 0 or die;
	return $root;
}

sub replace_library
{
	my ($node, $path) = @_;

	$node->stop('fast');
	$node->{_install_path} = $path;
	$node->start;
}

# Check that all standbys stream, a commit succeeds, and no member has received a malformed message.  Returns
# the leader.
sub works
{
	my ($cluster, $what) = @_;

	$cluster->wait_for_followers;
	my $leader = $cluster->wait_for_leader;
	$rows++;
	ok(defined $cluster->ask($leader, 'INSERT INTO t VALUES (1)'), "$what: the cluster accepts writes");

	# A member that has been rewound streams before it accepts sessions.
	$cluster->wait_until(
		'all members accept sessions',
		sub {
			!grep { !$cluster->ask($_, 'SELECT 1') } $cluster->nodes;
		});
	my @garbage = map { $cluster->ask($_, 'SELECT rejected_garbage FROM quorum.transport') } $cluster->nodes;
	is_deeply(\@garbage, [ map { 0 } @garbage ], "$what: every node reads every message");
	return $leader;
}

sub kill_leader
{
	my ($cluster, $what) = @_;
	my $old = works($cluster, $what);
	my $term = $cluster->ask($old, 'SELECT term FROM quorum.status');

	$cluster->kill_postmaster($old);
	my $new = $cluster->wait_for_leader(not => $old);
	cmp_ok($cluster->ask($new, 'SELECT term FROM quorum.status'), '>', $term, "$what: another node leads");
	$cluster->start($old);
	works($cluster, "$what, the old leader is back");
	return ($old, $new);
}

sub switch_to
{
	my ($cluster, $what, $target) = @_;
	my $leader = $cluster->wait_for_leader;

	return if $leader == $target;
	$cluster->wait_for_followers;
	$cluster->ask($leader, "SELECT quorum.switchover('$target->{quorum_name}')", timeout => 30);
	$cluster->wait_until("$what: $target->{quorum_name} leads", sub { $cluster->wait_for_leader == $target });
	pass("$what: switchover");
	works($cluster, "$what, after the switchover");
}

# Return the version of the extension that is installed on a node.
sub extension
{
	my ($cluster, $node) = @_;

	return $cluster->ask($node, "SELECT extversion FROM pg_extension WHERE extname = 'pg_quorum'");
}

1;
