# Clients that connect for every transaction, many at a time, through planned changes of the leader:
# none of them finds a connection that the server has closed without a word.  They wait, or are told
# SQLSTATE 57P03, at which libpq goes on to its next host.
#
# CHANGES=100 CLIENTS=60 PAUSE=100: so many changes under so many clients, which rest for so many
# milliseconds between two transactions.  SEARCHES=2: their connection string names each server twice.

use QuorumTest;
use Fcntl qw(F_SETFD);
use FindBin;
use IO::Socket::INET;
use List::Util qw(max);
use QuorumRecipes;
use QuorumSlowClock;

my ($changes, $count, $pause) = ($ENV{CHANGES} // 4, $ENV{CLIENTS} // 30, $ENV{PAUSE} // 100);

# A restart gives up on a client that is silent for 100 ms, so the clock is slow while it waits for
# clients.  It sends SIGUSR2 to the postmaster all that time; an old leader sends one more before.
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
my $cluster = do { local $ENV{LD_PRELOAD} = $clock->library; QuorumCluster->new('connects', nodes => 3, conf => 'max_connections = ' . (3 * $count + 40)) };
my $program = PostgreSQL::Test::Utils::tempdir() . '/pool';
my $leader = $cluster->leader;
system('cc', '-o', $program, "$FindBin::RealBin/../drill/pool.c", '-I' . $leader->config_data('--includedir'), '-L' . $leader->config_data('--libdir'), '-lpq') == 0
  or die "gcc could not build the client\n";
# An ordinary role: a session of a superuser does not wait until the next leader serves.
$cluster->ask($leader, $_) for 'CREATE TABLE pooled (id int)', 'CREATE ROLE app LOGIN', 'GRANT ALL ON pooled TO app';

my $everywhere = QuorumRecipes::uri($leader, '--format=libpq', '--user=app');
$everywhere =~ s{\b(host|port)=('?)([^' ]+)}{"$1=$2" . join(',', ($3) x ($ENV{SEARCHES} // 1))}ge;
my %clients = (in => "$everywhere\n", out => '', err => '');
$clients{run} = IPC::Run::start([ $program, $count, 'connects', $pause ], '<', \$clients{in}, '>', \$clients{out}, '2>', \$clients{err});
sub served { $clients{run}->pump_nb; return $cluster->ask($cluster->leader, 'SELECT n_tup_ins FROM pg_stat_user_tables WHERE relname = $$pooled$$') // 0 }
sub restart { my ($node) = @_; local $ENV{LD_PRELOAD} = $clock->library; return $node->restart }

for my $change (1 .. $changes)
{
	my $old = $cluster->leader;
	$cluster->wait_for_followers;
	my $before = served();
	$cluster->wait_until("clients work before change $change", sub { served() > $before + $count });
	# The last one by pg_ctl: a leader that is told to stop hands over first.
	if ($change == $changes) { restart($old) }
	else { defined $cluster->ask($old, 'SELECT quorum.switchover()', timeout => 30) or BAIL_OUT("change $change: $cluster->{last_error}") }
	$cluster->wait_for_leader(not => $old);
}

# Every member restarts, the leader last.  So none keeps the input of the clients, which pg_ctl has passed on.
$cluster->ask($cluster->leader, 'SELECT quorum.restart()');
$cluster->wait_until('every member has restarted', sub { served(); ($cluster->ask($cluster->wait_for_leader, q{SELECT string_agg(DISTINCT state, ' ') FROM quorum.restarts}) // '') eq 'done' }, 120);

my $before = served();
$cluster->wait_until('clients work after the last change', sub { served() > $before + $count });
$clients{run}->finish;
is($clients{err}, '', 'clients run to the end');

# What the last server said that a client asked.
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
note("figure: $changes changes, $count clients, $connected transactions, $failed failed, refused: " . (join(', ', map { "$refusals{$_} x $_" } sort keys %refusals) || 'none'));
note($_) for $clients{out} =~ /^(\d+ (?:refused|failed) .*)$/mg;
is(scalar(grep { /closed the connection|reset by peer/ } keys %refusals), 0, 'nobody finds a closed connection');

# The old leader waits for clients that send nothing, as long as some of them go.  Its ports refuse all
# others by then, and nothing can undo that.  So a server that crashes now has to restart once more.
# Whoever has started that server may have left it a port of his own.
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

# The ports are closed before the restart is due, so watch for a while.  Each client that leaves extends the wait.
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
$cluster->wait_until('the old leader lets clients in again', sub { ($cluster->ask($leader, 'SELECT pg_is_in_recovery()') // '') eq 't' });
like($cluster->log_since($leader, $begun), qr/all server processes terminated; reinitializing/, '... and a crash meanwhile does not leave the server without ports');
ok(IO::Socket::INET->new(PeerAddr => '127.0.0.1', PeerPort => $mine->sockport), 'a port that it has inherited still takes clients');
done_testing();
