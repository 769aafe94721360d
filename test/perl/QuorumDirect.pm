# QuorumDirect.pm
#	  Starts the servers of PostgreSQL::Test::Cluster and asks them without a program for it.
#
# pg_ctl runs postgres once more for its version, which takes 25 ms of a processor, and a psql takes 15 ms
# before it does anything.
package QuorumDirect;

use strict;
use warnings;

use PostgreSQL::Test::Cluster;
use POSIX ();
use QuorumQuery;
use Test::More;
use Time::HiRes qw(time usleep);

my $start = \&PostgreSQL::Test::Cluster::start;
my $safe_psql = \&PostgreSQL::Test::Cluster::safe_psql;

{
	no warnings 'redefine';
	*PostgreSQL::Test::Cluster::start = \&start;
	*PostgreSQL::Test::Cluster::safe_psql = \&safe_psql;
}

# Where something is left of an earlier server, or a start may fail, pg_ctl has to judge.
sub start
{
	my ($node, @options) = @_;
	my $lock = $node->data_dir . '/postmaster.pid';
	my $until = time() + ($ENV{PGCTLTIMEOUT} // 180);

	return $start->(@_) if @options || -e $lock || defined $node->{_pid};
	my $pid = postmaster($node);
	while (1)
	{
		my $runs = -d "/proc/$pid";
		my @lines = split /\n/, eval { PostgreSQL::Test::Utils::slurp_file($lock) } // '';    # a restart in place removes it
		last if @lines > 7 && $lines[0] == $pid && $lines[7] =~ /^(?:ready|standby)/;
		if (!$runs || time() > $until)
		{
			print PostgreSQL::Test::Utils::slurp_file($node->logfile);
			$node->_update_pid(-1);
			BAIL_OUT($node->name . ' does not start');
		}
		usleep(10_000);
	}
	$node->_update_pid(1);
	return 1;
}

# Its pid.  It is no child of the test, which would have to reap it.
sub postmaster
{
	my ($node) = @_;
	local %ENV = $node->_get_env(PGAPPNAME => undef);
	my ($program) = grep { -x } map { "$_/postgres" } split /:/, $ENV{PATH};

	pipe(my $read, my $write) or die "pipe: $!";
	my $child = fork() // die "fork: $!";
	if ($child == 0)
	{
		my $pid = fork() // POSIX::_exit(1);
		if ($pid)
		{
			syswrite $write, $pid;
			POSIX::_exit(0);
		}
		POSIX::setsid();
		POSIX::close($_) for grep { $_ > 2 } map { m{(\d+)$} } glob '/proc/self/fd/*';    # IPC::Run's pipes, too
		open(STDIN, '<', '/dev/null');
		open(STDOUT, '>>', $node->logfile);
		open(STDERR, '>&', \*STDOUT);
		{ no warnings 'exec'; exec @{ $node->{inside} // [] }, $program, '-D', $node->data_dir, '--cluster-name=' . $node->name }
		POSIX::_exit(127);
	}
	close $write;
	waitpid $child, 0;
	sysread($read, my $pid, 20) or die 'no postmaster';
	return $pid;
}

sub safe_psql
{
	my ($node, $database, $sql, @options) = @_;
	my ($answer, $error) = @options ? () : QuorumQuery::ask($node->host, $node->port, $database, $sql, 600);

	return $safe_psql->(@_) if !defined $error;
	die "error running SQL: '$error' with sql '$sql'" if !defined $answer;
	return $answer;
}

1;
