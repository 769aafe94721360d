# Test when the archive gets a history file of timeline 1.  pg_probackup crashes on that file.

use QuorumTest;
use QuorumArchive;

my $archive = QuorumArchive->new;
my $cluster = QuorumCluster->new('first', nodes => 1, initdb => $archive->initdb, conf => $archive->conf);
my ($node) = $cluster->nodes;
my $read = "cp $archive->{files}/%f %p";

# Change a setting, and wait until a later segment is archived and "check" has this finding.
sub change
{
	my ($name, $value, $finding) = @_;

	$node->safe_psql('postgres', "ALTER SYSTEM SET $name = '$value'; SELECT pg_reload_conf()");
	for (1, 2)
	{
		my $end = $node->safe_psql('postgres', 'CREATE TABLE t (); DROP TABLE t; SELECT pg_switch_wal()');
		$cluster->wait_for_answer('the archive', $node, "SELECT archived_lsn >= '$end' FROM quorum.status", 't');
	}
	$cluster->wait_until($finding,
		sub { $cluster->on($node, q{SELECT what FROM quorum.check() WHERE topic = 'archive'}) =~ $finding });
	return;
}

is($node->safe_psql('postgres', 'SELECT timeline_id FROM pg_control_checkpoint()'), 1, 'the first timeline');
$node->backup('first', backup_options => [ '-X', 'none' ]);
change('archive_command', "true; $archive->{command} %p %f", qr/is not verified/);
ok(!$archive->has('00000001.history'), 'it has no history file without verification');
change('quorum.restore_command', "$read # pg_probackup archive-get", qr/is up to date$/m);
ok(!$archive->has('00000001.history'), '... nor with pg_probackup, whose archive is verified by its segments');
change('quorum.restore_command', $read, qr/is up to date$/m);
$cluster->wait_until('the history file', sub { $archive->has('00000001.history') });
pass('other archives get one');

unlink "$archive->{files}/00000001.history" or die "00000001.history: $!";
change('archive_command', "$archive->{command} %p %f # pg_probackup archive-push", qr/is up to date$/m);
ok(!$archive->has('00000001.history'), 'it is not sent to pg_probackup if only archive_command names that tool');

done_testing();
