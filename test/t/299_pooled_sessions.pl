# Test the errors that three kinds of clients see during a switchover.  Clients that test a pooled connection
# before use, or connect for each transaction, should almost never fail.  Clients that reuse a connection
# untested get one 57P01 between transactions.  No statement may succeed on the old leader after the handover.
#
# CHANGES=100 CLIENTS=60 set the number of switchovers and of clients of each kind.  With CHANGES, the servers'
# clock runs at its normal speed.

use QuorumTest;
use List::Util qw(max);
use QuorumRecipes;
use QuorumSlowClock;
use QuorumStrict admit => ['host postgres app 127.0.0.1/32 trust'];
use Time::HiRes qw(time);

my ($changes, $count) = ($ENV{CHANGES} // 3, $ENV{CLIENTS} // 30);
my $clock = QuorumSlowClock->new;
my $cluster = do
{
	local $ENV{LD_PRELOAD} = $clock->library;
	QuorumCluster->new('kept', nodes => 3, conf => 'max_connections = ' . (3 * $count + 40));
};
my $leader = $cluster->leader;
my $program = $cluster->build_client('pool.c');
# Use an ordinary role, because a superuser's session does not wait for the new leader's promotion.
$cluster->ask($leader, $_) for 'CREATE TABLE pooled (id int)', 'CREATE ROLE app LOGIN', 'GRANT ALL ON pooled TO app';

# Two cores cannot do a TLS handshake for each transaction of so many clients.
my $everywhere =
  QuorumRecipes::uri($leader, '--format=libpq', '--user=app') =~ s/sslmode=require/sslmode=disable/r . "\n";
my %kind;
for my $name (qw(tests trusts connects))
{
	$kind{$name} = { in => $everywhere, out => '', err => '' };
	$kind{$name}{run} = IPC::Run::start(
		[ $program, $count, $name ],
		'<', \$kind{$name}{in},
		'>', \$kind{$name}{out},
		'2>', \$kind{$name}{err});
}
sub look { $_->{run}->pump_nb for values %kind; return }

sub served
{
	return $cluster->ask($cluster->leader, 'SELECT n_tup_ins FROM pg_stat_user_tables WHERE relname = $$pooled$$') // 0;
}

my @since;    # start time of each switchover
my %shut;    # port => times at which that server stopped accepting writes
for my $change (1 .. $changes)
{
	my $old = $cluster->leader;
	$cluster->wait_for_followers;
	my $before = served();
	$cluster->wait_until("clients work before change $change", sub { look(); served() > $before + $count });
	push @since, 1000 * time();
	$clock->slow if !$ENV{CHANGES};
	defined $cluster->ask($old, 'SELECT quorum.switchover()', timeout => 30)
	  or BAIL_OUT("change $change: $cluster->{last_error}");
	$cluster->wait_for_leader(not => $old);
	$clock->normal;
	push @{ $shut{ $old->port } }, $cluster->wait_until(
		'the old leader answers',
		sub {
			$cluster->ask($old,
				q{SELECT 1000 * extract(epoch FROM max(at)) FROM quorum.history WHERE event = 'gate_closed'});
		});
	look();
}
my $before = served();
$cluster->wait_until('clients work after the last change', sub { look(); served() > $before + 2 * $count });
for my $name (sort keys %kind)
{
	$kind{$name}{run}->finish;
	is($kind{$name}{err}, '', "clients run to the end ($name)");
}

# Return the failures of one kind of client, as one list for each switchover.
sub failures
{
	my ($name) = @_;
	my @by_change = map { [] } @since;
	while ($kind{$name}{out} =~ /^(\d+) failed (\S+) (\d+) (\d+) (\w+)$/mg)
	{
		my ($client, $at, $port, $statement, $code) = ($1, $2, $3, $4, $5);
		my $change = (grep { $since[$_] <= $at } 0 .. $#since)[-1] // 0;
		push @{ $by_change[$change] }, { client => $client, statement => $statement, code => $code };
	}
	return @by_change;
}

my @tested = failures('tests');
my @trusted = failures('trusts');
my $most = max(map { scalar @$_ } @tested);
my $connected = () = $kind{connects}{out} =~ /^\d+ failed /mg;
my $refused = () = $kind{connects}{out} =~ /^\d+ refused /mg;
note(
	sprintf
	  '%d changes, %d clients of each kind: %d failed transactions of clients that test (at most %d at a change), %d of those that do not, %d of those that connect each time (refused %d times)',
	$changes, $count, scalar(map { @$_ } @tested), $most, scalar(map { @$_ } @trusted), $connected, $refused);
cmp_ok($most, '<=', $count / 30, 'clients that test a connection: at most one transaction in 30 fails at a change');
is(scalar(grep { $_->{statement} != 1 } map { @$_ } @tested), 0, '... and none after its first statement');

cmp_ok($connected, '<=', $changes * $count / 30, 'clients that connect for each transaction: as few');

for my $name (sort keys %kind) { note("$name: $1") while $kind{$name}{out} =~ /^(\d+ failed .*)$/mg }
my %codes = map { $_->{code} => 1 } map { @$_ } @trusted;
is(join(' ', sort keys %codes), '57P01', 'clients that test nothing get 57P01');
is(scalar(grep { $_->{statement} != 1 } map { @$_ } @trusted), 0, '... between two transactions');
my $twice = 0;
for my $change (@trusted)
{
	my %times;
	$times{ $_->{client} }++ for @$change;
	$twice += grep { $_ > 1 } values %times;
}
is($twice, 0, '... once');

# Count the statements that succeeded although they were sent after their server had handed over.
my $late = 0;
for my $name (keys %kind)
{
	while ($kind{$name}{out} =~ /^\d+ moved (\S+) (\d+)$/mg)
	{
		my ($sent, $port) = ($1, $2);
		my ($change) = grep { $since[$_] <= $sent } reverse 0 .. $#since;
		$late++
		  if defined $change && grep { $_ > $since[$change] && $sent > $_ && $sent < ($since[ $change + 1 ] // 'inf') }
		  @{ $shut{$port} // [] };
	}
}
is($late, 0, 'no statement succeeds on a server that has handed over');
done_testing();
