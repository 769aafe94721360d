# Test the documented update from the last release with --keep-extension, the downgrade, and a second update, with and
# without a witness.  A client writes throughout, and each release rewinds a member that the other one has run.

use QuorumTest;
use QuorumStrict admit => ['host all all 127.0.0.1/32 trust'];
use QuorumUpgrade;

my ($released, $old_version) = last_release();
my ($new_version) = version_of("$dir{sharedir}/extension");
my $root = installation('downgrade', "$released/pg_quorum.so");

local $ENV{PATH} = "$root$dir{bindir}:$ENV{PATH}";

sub all_run
{
	my ($cluster, $version) = @_;

	works($cluster, "release $version");
	like($cluster->on($_, 'SELECT quorum.library_version()'), qr/^\Q$version\E\b/, "$_->{quorum_name} runs $version")
	  for $cluster->nodes;
	$cluster->wait_for_health;
	return;
}

# Install a release, and restart the members with its own command.
sub change_release
{
	my ($cluster, $version, @options) = @_;

	install_package($root, $version eq $old_version ? $released : undef);
	command_ok([ qw(pg_quorum restart --all --yes), @options, '-d', $cluster->leader->connstr('postgres') ],
		"the members restart one by one with $version");
	if (my $witness = $cluster->witness)
	{
		$witness->stop;
		$witness->start;
		is(readlink('/proc/' . $witness->pid . '/exe'), "$root$dir{bindir}/pg_quorum_witness", '... and the witness');
	}
	return all_run($cluster, $version);
}

sub fail_over_and_rewind
{
	my ($cluster) = @_;
	my $old = $cluster->leader;
	my $offset = $cluster->log_size($old);
	my @sessions = $cluster->write_alone($old, 'CREATE TABLE discarded ()');

	$cluster->kill_all($old);
	$cluster->wait_for_leader(not => $old);
	$cluster->start_without_waiting($old);
	like_eventually(sub { $cluster->log_since($old, $offset) }, qr/member was rewound/, 'a failed leader is rewound');
	$cluster->wait_for_health;
	return;
}

for my $witnesses (0, 1)
{
	install_package($root, $released);
	my $cluster = QuorumCluster->new("downgrade_$witnesses", nodes => 3 - $witnesses, witness => $witnesses);
	$cluster->on_leader('CREATE TABLE t (id int)');
	all_run($cluster, $old_version);
	my $check_writer = start_writer($cluster);

	for my $version ($new_version, $old_version)
	{
		change_release($cluster, $version, '--keep-extension');
		is(extension($cluster, $cluster->leader), $old_version, 'the extension is not updated');
		fail_over_and_rewind($cluster);
	}
	change_release($cluster, $new_version);
	is(extension($cluster, $cluster->leader), $new_version, 'the second update includes the extension');
	$check_writer->();

	my $summary = 'SELECT count(*), sum(id) FROM drill';
	my $written = $cluster->leader->safe_psql('postgres', $summary);
	for my $node ($cluster->nodes)
	{
		is_eventually(sub { $cluster->on($node, $summary) }, $written, "$node->{quorum_name} has every row");
		unlike($cluster->log_since($node), qr/has lost WAL|keeps its data/, '... and has never reported lost WAL');
	}
	$cluster->kill_all($cluster->nodes);
}

done_testing();
