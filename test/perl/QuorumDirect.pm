# QuorumDirect.pm
#	  Override start() and safe_psql() of PostgreSQL::Test::Cluster with versions that avoid pg_ctl and psql.
#
# This saves CPU time: pg_ctl spends 25 ms on checking the version of postgres, and psql needs 15 ms to start.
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

# Start the server and wait until it is ready.  Falls back to pg_ctl if options such as fail_ok are given, or if
# an earlier postmaster may still exist.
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
		my @lines = split /\n/, eval { PostgreSQL::Test::Utils::slurp_file($lock) } // '';    # briefly absent during a restart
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

# Start the postmaster and return its PID.  Fork twice, so that the test does not have to reap it.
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
		POSIX::close($_) for grep { $_ > 2 } map { m{(\d+)$} } glob '/proc/self/fd/*';    # including IPC::Run's pipes
		open(STDIN, '<', '/dev/null');
		open(STDOUT, '>>', $node->logfile);
		open(STDERR, '>&', \*STDOUT);
		{
			no warnings 'exec';
			exec @{ $node->{inside} // [] }, $program, '-D', $node->data_dir, '--cluster-name=' . $node->name
		}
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
