# YearHosts.pm
#	  Helpers to query, inspect and kill the servers n1, n2, … of the year test, and to run commands against them.
#
# hosts.sh creates the servers in subdirectories of the current directory.  $ENV{PORTS} lists their ports.
package YearHosts;

use strict;
use warnings;

use Cwd ();
use Exporter qw(import);
use IO::Select;
use IO::Socket::INET;
use List::Util qw(first max);
use POSIX ();
use QuorumProcesses;
use QuorumQuery;
use Time::HiRes qw(time usleep);

our @EXPORT = qw(port file up ask ask_anew serving members type quiet within);

my $base = Cwd::getcwd();
my @ports = split ' ', $ENV{PORTS} // '';
our $kept = {};    # cache of open connections, used by QuorumQuery
my $led;    # number of the last known leader

# Server numbers, as in hosts.sh: 1 to 6 can be members, 7 is the external server or the witness, and 8 is the pooler.
sub numbers { return 1 .. 6 }
sub pool { return 8 }
sub port { my ($number) = @_; return $ports[ 2 * $number - 2 ] }

# Send an HTTP GET to a server.  Returns the raw response, or '' if the connection fails.
sub page
{
	my ($number, $path) = @_;
	my $socket = IO::Socket::INET->new(PeerAddr => "127.0.0.1:$ports[ 15 + $number ]", Timeout => 2) // return '';
	my $text = '';

	print $socket "GET $path HTTP/1.0\r\n\r\n";
	while (IO::Select->new($socket)->can_read(3)) { sysread($socket, $text, 65536, length $text) or last }
	return $text;
}

sub file
{
	my ($path) = @_;
	open(my $in, '<', "$base/$path") or return '';
	local $/;
	return readline($in) // '';
}

# Return the numbers of the running servers.
sub up
{
	return
	  grep { my $pid = QuorumProcesses::postmaster_of("$base/n$_"); $pid && QuorumProcesses::runs($pid) } numbers();
}

# Run a query as the superuser over the Unix socket.  Returns undef on failure.
sub ask
{
	my ($number, $sql) = @_;
	my ($answer) = QuorumQuery::ask($base, port($number), 'postgres', $sql, 10, $kept);
	return $answer;
}

# Run a query on a new connection, because some settings apply only to new sessions.
sub ask_anew { local $kept; return ask(@_) }

sub serving
{
	my @up = up();
	$led = first { (ask($_, "SELECT role || ' ' || gate FROM quorum.status") // '') eq 'leader open' }
	  (grep { $_ == ($led // 0) } @up), @up;
	return $led;
}

# Return a hash from server number to member kind, according to the leader.
sub members
{
	my $leader = serving() // return;
	return map { /^n(\d) (\w+)$/ ? ($1 => $2) : () } split /\n/,
	  ask($leader, "SELECT name || ' ' || kind FROM quorum.members") // '';
}

# Poll $check until it returns a true value, and return that value, or nothing after $seconds.  Each pause is at least
# as long as the preceding check, to leave CPU time for the servers.
sub within
{
	my ($seconds, $check) = @_;
	my $until = time() + $seconds;

	while (1)
	{
		my $begun = time();
		my $result = $check->();
		my $now = time();
		return $result if $result;
		return if $now > $until;
		usleep(1e6 * max(0.03, $now - $begun));
	}
}

# Run a shell line with hosts.sh loaded, or a command given as an array reference.  Returns its exit code, output and
# duration.  After $limit seconds, kill its process group, which does not include the servers that it started.
sub type
{
	my ($line, $limit) = @_;
	my $begun = time();
	my @command = ref $line ? @$line : ('bash', '-c', ". '$ENV{YEAR_WORDS}'\n$line");
	my ($ended, $code);

	$kept = {} if "@command" =~ /\bsmart\b/;    # a smart shutdown would wait for the cached connections
	chomp(my $programs = file('programs/path'));
	local $ENV{PATH} = "$programs:$ENV{PATH}" if $programs ne '';

	defined(my $pid = fork()) or die "fork: $!\n";
	if ($pid == 0)
	{
		setpgrp(0, 0);
		open(STDIN, '<', '/dev/null');
		open(STDOUT, '>', "$base/said");
		open(STDERR, '>&', \*STDOUT);
		{ no warnings 'exec'; exec { $command[0] } @command }
		POSIX::_exit(127);
	}
	while (!($ended = waitpid($pid, POSIX::WNOHANG)) && time() < $begun + ($limit // 150)) { usleep(5_000) }
	$code = $ended ? $? >> 8 : -1;
	if (!$ended) { kill 'KILL', -$pid; waitpid($pid, 0); }
	return { code => $code, hangs => !$ended, said => file('said'), seconds => time() - $begun, group => $pid };
}

# Simulate idle days like "quiet" in hosts.sh.  This is the most frequent line, so it is run without starting a shell.
sub quiet
{
	my ($days) = @_;
	my $begun = time();
	my $leader = within(30, \&serving);

	ask($leader,
		"SELECT pg_logical_emit_message(true, 'year', 'a quiet day'), pg_switch_wal() FROM generate_series(1, least($days, 8))"
	) if $leader;
	ask($_, 'CHECKPOINT') for up();
	return {
		code => $leader ? 0 : 1,
		hangs => 0,
		said => $leader ? '' : 'no server accepts writes',
		seconds => time() - $begun
	};
}

# Kill all servers, the witness and the poolers.  Zombies count as gone, because a container may never reap them.
sub end
{
	my @pids =
	  map { QuorumProcesses::of($_) }
	  grep { $_ && QuorumProcesses::runs($_) } map { QuorumProcesses::postmaster_of("$base/$_") } 'feed',
	  map { "n$_" } numbers();

	push @pids, map { file($_) =~ /(\d+)/g } qw(w.pid haproxy.pid pgbouncer.pid);
	kill 'STOP', @pids;
	QuorumProcesses::kill_now(@pids);
	within(
		30,
		sub {
			return !grep { QuorumProcesses::file($_, 'stat') =~ /\) [^Z] / } @pids;
		});
	return;
}

1;
