# PlainPromotion.pm
#	  Baseline for failover times: the manual promotion of a standby without pg_quorum.
#
# The standby has no primary, and an open session writes as soon as recovery ends.  The result is therefore
# PostgreSQL's own promotion time, without failure detection, election or reconnection.
package PlainPromotion;

use strict;
use warnings;
use IPC::Open2 ();
use QuorumNodes;
use Time::HiRes qw(time);

# Takes bindir and settings as QuorumNodes->new does, and the server's environment.
sub new
{
	my ($class, %options) = @_;
	my $servers = QuorumNodes->new(%options, extension => 0, encrypt => 0, count => 1, prefix => 'plain');
	($servers->nodes)[0]{environment} = $options{environment};
	my $node = $servers->init_first;
	$servers->query($node, 'CREATE TABLE promoted (at timestamptz)');
	my $self = bless { servers => $servers, node => $node }, $class;
	$self->stop;
	return $self;
}

sub stop
{
	my ($self) = @_;
	my ($servers, $node) = @$self{qw(servers node)};
	kill 'INT', $servers->postmaster_pid($node);
	$servers->wait_for(60, 'the plain server stops', sub { QuorumNodes::reap(); !$servers->pids($node) });
	return;
}

# Return the milliseconds from the promotion request to the first commit.  The server is then stopped, so that
# it does not disturb the next measurement.  If $prepare is given, the server first runs as a primary, and
# $prepare is called with the servers and the node.
sub measure
{
	my ($self, $prepare) = @_;
	my ($servers, $node) = @$self{qw(servers node)};

	if ($prepare)
	{
		$servers->start($node);
		$prepare->($servers, $node);
		$self->stop;
	}
	QuorumNodes::write_file("$node->{dir}/standby.signal", '>', '');
	$servers->start($node);
	my $psql = IPC::Open2::open2(my $answers, my $requests, $servers->bin('psql'),
		'-XAtq', '-v', 'ON_ERROR_STOP=1', '-h', $node->{host}, '-p', $node->{port}, '-U', 'postgres', '-d', 'postgres');
	$requests->autoflush(1);
	print $requests "SELECT 'waits';\n";
	(readline($answers) // '') eq "waits\n" or die "the plain standby takes no session\n";
	print $requests "DO 'BEGIN WHILE pg_is_in_recovery() LOOP PERFORM pg_sleep(0.001); END LOOP; END';\n",
	  "INSERT INTO promoted VALUES (now()) RETURNING 'written';\n";

	my $begin = time();
	QuorumNodes::write_file("$node->{dir}/promote", '>', '');
	kill 'USR1', $servers->postmaster_pid($node);
	(readline($answers) // '') eq "written\n" or die "the plain standby was not promoted\n" . $servers->log_tail($node);
	my $taken = 1000 * (time() - $begin);
	close $requests;
	waitpid $psql, 0;
	$self->stop;
	return $taken;
}

1;
