# Test switchovers while many clients open a new connection for every transaction.  No connection may be closed
# without an error message: a client either waits, or gets SQLSTATE 57P03, on which libpq tries its next host.
#
# CHANGES=100 CLIENTS=60 PAUSE=100 set the number of leader changes, the number of clients, and the milliseconds
# between transactions.  SEARCHES=2 lists each server twice in the connection string.

use QuorumTest;
use Fcntl qw(F_SETFD);
use IO::Socket::INET;
use List::Util qw(max);
use QuorumRecipes;
use QuorumSlowClock;
use QuorumStrict admit => ['host postgres app 127.0.0.1/32 trust'];

my ($changes, $count, $pause) = ($ENV{CHANGES} // 4, $ENV{CLIENTS} // 30, $ENV{PAUSE} // 100);

# A restarting server waits only 100 ms for a silent client, so slow down the clock during that phase.  The
# phase is recognized by repeated SIGUSR2 signals to the postmaster; a former leader sends one extra signal
# beforehand.
my $clock = QuorumSlowClock->new(<<'C');
#include <signal.h>
int kill(pid_t pid, int signal)
{
	static int requests;
	const char *is_startup_process = dlsym(RTLD_DEFAULT, "InRecovery");
	if (pid == getppid() && signal == SIGUSR2 && (++requests > 1 || *is_startup_process))
		shared->slow = 1;
	if (pid == getppid() && requests > 0 && (signal == SIGINT || signal == SIGQUIT))
		shared->slow = 0;
	return syscall(SYS_kill, pid, signal);
}
C
my $cluster = do
{
	local $ENV{LD_PRELOAD} = $clock->library;
	QuorumCluster->new('connects', nodes => 3, conf => 'max_connections = ' . (3 * $count + 40));
};
my $program = $cluster->build_client('pool.c');
my $leader = $cluster->leader;
# Use an ordinary role, because a superuser's session does not wait for the new leader's promotion.
$cluster->ask($leader, $_) for 'CREATE TABLE pooled (id int)', 'CREATE ROLE app LOGIN', 'GRANT ALL ON pooled TO app';

# Two cores cannot do a TLS handshake for each transaction of so many clients.
my $everywhere = QuorumRecipes::uri($leader, '--format=libpq', '--user=app') =~ s/sslmode=require/sslmode=disable/r;
$everywhere =~ s{\b(host|port)=('?)([^' ]+)}{"$1=$2" . join(',', ($3) x ($ENV{SEARCHES} // 1))}ge;
my %clients = (in => "$everywhere\n", out => '', err => '');
$clients{run} = IPC::Run::start([ $program, $count, 'connects', $pause ],
	'<', \$clients{in}, '>', \$clients{out}, '2>', \$clients{err});

sub served
{
	$clients{run}->pump_nb;
	return $cluster->ask($cluster->leader, 'SELECT n_tup_ins FROM pg_stat_user_tables WHERE relname = $$pooled$$') // 0;
}
sub restart { my ($node) = @_; local $ENV{LD_PRELOAD} = $clock->library; return $node->restart }

for my $change (1 .. $changes)
{
	my $old = $cluster->leader;
	$cluster->wait_for_followers;
	my $before = served();
	$cluster->wait_until("clients work before change $change", sub { served() > $before + $count });
	# Trigger the last change with pg_ctl restart, since a leader hands over before it shuts down.
	if ($change == $changes) { restart($old) }
	else
	{
		defined $cluster->ask($old, 'SELECT quorum.switchover()', timeout => 30)
		  or BAIL_OUT("change $change: $cluster->{last_error}");
	}
	$cluster->wait_for_leader(not => $old);
}

# Test a rolling restart.  It also closes the clients' stdin pipe in the server that inherited it through
# pg_ctl.
$cluster->ask($cluster->leader, 'SELECT quorum.restart()');
$cluster->wait_until(
	'every member has restarted',
	sub {
		served();
		($cluster->ask($cluster->wait_for_leader, q{SELECT string_agg(DISTINCT state, ' ') FROM quorum.restarts}) // '')
		  eq 'done';
	},
	120);

my $before = served();
$cluster->wait_until('clients work after the last change', sub { served() > $before + $count });
$clients{run}->finish;
is($clients{err}, '', 'clients run to the end');

# Count the failed connection attempts by the error message of the last host that was tried.
my %refusals;
while ($clients{out} =~ /^\d+ refused \S+ (.*)$/mg)
{
	my ($last) = $1 =~ /.*failed: (.*?)\s*$/ ? $1 : $1;
	$refusals{$last}++;
}
my $connected = 0;
$connected += $1 while $clients{out} =~ /^\d+ did (\d+)$/mg;
my $failed = () = $clients{out} =~ /^\d+ failed /mg;
note($everywhere);
note("figure: $changes changes, $count clients, $connected transactions, $failed failed, refused: "
	  . (join(', ', map { "$refusals{$_} x $_" } sort keys %refusals) || 'none'));
note($_) for $clients{out} =~ /^(\d+ (?:refused|failed) .*)$/mg;
is(scalar(grep { /closed the connection|reset by peer/ } keys %refusals), 0, 'nobody finds a closed connection');

# Test a crash while the old leader waits for slow clients before its restart.  Its listen sockets are already
# shut down for good, so it must still restart to reopen them.  A listen socket that the server merely inherited
# from its parent process must be left alone.
my $mine = IO::Socket::INET->new(Listen => 5, LocalAddr => '127.0.0.1') or die "no port: $!\n";
fcntl($mine, F_SETFD, 0);
($leader) = $cluster->followers;
restart($leader);
$cluster->wait_for_followers;
$cluster->let_lead($leader);
my $begun = $cluster->log_size($leader);
my $checkpointer = $cluster->ask($leader, q{SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'});
sub knock { return IO::Socket::INET->new(PeerAddr => '127.0.0.1', PeerPort => $leader->port) }
my @silent = map { knock() } 1 .. 12;
my $operator = $cluster->session($leader);
$operator->send('SELECT quorum.switchover()');
$cluster->wait_until('its port refuses clients', sub { !knock() });

# Check that the restart is delayed after the ports have closed.  Each client that disconnects extends the
# delay.
for (1 .. 3)
{
	shift @silent;
	$cluster->seen_within(0.1, sub { $cluster->log_since($leader, $begun) =~ /restarting in place/ });
}
shift @silent;
unlike($cluster->log_since($leader, $begun), qr/restarting in place/, 'clients that are slow are waited for');
kill 'KILL', $checkpointer;
$cluster->wait_for_log($leader, qr/terminating any other active server processes|restarting in place/, $begun);
$clock->normal;
$cluster->wait_for_leader(not => $leader);
$cluster->wait_for_answer('the old leader lets clients in again', $leader, 'SELECT pg_is_in_recovery()', 't');
like(
	$cluster->log_since($leader, $begun),
	qr/all server processes terminated; reinitializing/,
	'... and a crash meanwhile does not leave the server without ports');
ok(IO::Socket::INET->new(PeerAddr => '127.0.0.1', PeerPort => $mine->sockport),
	'a port that it has inherited still takes clients');
done_testing();
