# Test that quorum.gather_commits increases the number of commits per WAL flush on a slow disk, and that a
# session waiting for a group commit can be canceled.

use QuorumTest;
use QuorumPreload;
use Time::HiRes qw(time sleep);

my $disk = QuorumPreload::library('disk', <<'C');
#include <fcntl.h>
#include <unistd.h>
int fdatasync(int fd)
{
	int log = open("flushes", O_WRONLY | O_APPEND);
	(void) fd;
	if (log >= 0) { (void) !write(log, "x", 1); close(log); }
	usleep(20000);
	return 0;
}
C
$ENV{LD_PRELOAD} = $disk;
my $cluster = QuorumCluster->new(
	'gather',
	nodes => 3,
	lease => 10000,
	conf => "quorum.gather_commits = off\nlog_min_messages = debug1\nmax_connections = 20");
delete $ENV{LD_PRELOAD};
my $leader = $cluster->leader;

sub gather
{
	my ($choice) = @_;
	$leader->safe_psql('postgres', "ALTER SYSTEM SET quorum.gather_commits = $choice");
	$leader->reload;
}

# Measure commits per WAL flush of the leader, which is robust on a busy machine.  TIMING=1 measures per second.
my $flushes = $leader->data_dir . '/flushes';
append_to_file($flushes, 'x');
sub now { return $ENV{TIMING} ? time() : -s $flushes }

# Return the number of commits per flush (or per second), measured for two seconds.
sub rate
{
	my $begin = now();    # first, so that a delay cannot inflate the rate
	my @rows = $cluster->ask($leader, 'SELECT count(*) FROM t');
	sleep(2);
	push @rows, $cluster->ask($leader, 'SELECT count(*) FROM t');
	return ($rows[1] - $rows[0]) / ((now() - $begin) || 1);
}

# Start six writing sessions.  Each setting needs new ones, because a running DO block does not see a reload.
sub writers
{
	my @writers = map { $cluster->session($leader) } 1 .. 6;
	$_->send('DO $$ BEGIN FOR i IN 1 .. 1000000 LOOP INSERT INTO t DEFAULT VALUES; COMMIT; END LOOP; END $$')
	  for @writers;
	return @writers;
}

sub cancel
{
	my (@writers) = @_;
	$cluster->ask($leader, q{SELECT count(pg_cancel_backend(pid)) FROM pg_stat_activity WHERE query LIKE 'DO %'});
	return grep { $_->finished(10) && $_->error =~ /57014/ } @writers;
}

$leader->safe_psql('postgres', 'CREATE TABLE t (id serial PRIMARY KEY)');
my @sessions = writers();
$cluster->wait_for_log($leader, qr/WAL flushes are slow, so WAL is sent to standbys during the flush/, 0);
$cluster->wait_until('they write', sub { $cluster->ask($leader, 'SELECT count(*) FROM t') > 100 });
my $alone = rate();
cancel(@sessions);
gather('on');
@sessions = writers();
my ($together, $limit) = (0, time() + 40);
$together = rate() while $together < 1.2 * $alone && time() < $limit;
cmp_ok($together, '>', 1.2 * $alone, 'commits that share a flush are more in the same time');
note sprintf('figure: %.1f commits per %s by themselves, %.1f together',
	$alone, $ENV{TIMING} ? 'second' : 'flush', $together);

is(scalar(cancel(@sessions)), 6, 'who writes so is cancelled at once');

done_testing();
