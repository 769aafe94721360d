# Start three servers with "pg_quorum up --exec" in random order, with kills and lost volumes. --create-before never
# expires here, so only the servers' responses to each other prevent the creation of a second cluster.
#
# DRAWS=200 SEED=1 runs trials 1 to 200.  The faults of a trial depend only on its number; their exact timing varies.

use QuorumTest;
use QuorumByCommand;
use QuorumUp;
use List::Util qw(any shuffle uniq);
use Time::HiRes qw(time usleep);

my @FIXED_DRAWS = (1, 2, 3);
my $STALLED_SECONDS = 1;    # how long to wait for a milestone that may never come
$QuorumByCommand::wait_seconds = 300;    # one wait can include a creation and two joins
my $ledger = "$token.creations";

# A fault is injected shortly after a node has printed one of these messages. undef means that the cluster is complete.
my @MILESTONES = (
	qr/waiting/,
	qr/creating the cluster/,
	qr/running the command given with --init-command/,
	qr/starting the server/,
	qr/copying/,
	qr/adding this server to the cluster as voter/,
	qr/is now a voter/,
	undef, undef);

# The init command records what the other volumes contain at the time of each creation.
my @options = (
	'--exec', '--create-before=2999-01-01', '--initdb-arg=--no-sync',
	"--init-command=psql -Xqc 'CREATE TABLE t (n int)' && { find "
	  . join(' ', map { directory($_) } 2, 3)
	  . " -mindepth 1 >>$ledger; true; }");

my (%running, @faults, $losses, $must_recover, $acknowledged, %outcomes);

sub pick { my (@items) = @_; return $items[ rand @items ] }

sub system_identifier
{
	my ($number) = @_;

	open(my $control, '<:raw', directory($number) . '/global/pg_control') or return;
	read($control, my $bytes, 8) == 8 or return;
	return unpack('Q', $bytes);
}

sub check_invariants
{
	die "two clusters exist\n" if uniq(map { system_identifier($_) } 1 .. 3) > 1;
	die "a cluster was created although a volume had data\n" if -s $ledger;
	up_has_ended($_) and die "the command of n$_ has ended\n" for keys %running;
	return;
}

sub start_missing
{
	my (@order) = @_;

	for my $number (grep { !$running{$_} } @order)
	{
		up_start($number, @options);
		$running{$number} = 1;
	}
	return;
}

sub is_complete
{
	return 0 if any { !-e directory($_) . '/pg_quorum/state' || -e directory($_) . '/pg_quorum.forming' } 1 .. 3;
	return !any { (ask($_, q{SELECT count(*) FROM quorum.members WHERE kind = 'voter' AND reachable}) // '') ne '3' }
	  1 .. 3;
}

# Wait for the milestone.  If a volume is lost or a node is down, it may never come.
sub advance_to
{
	my ($milestone) = @_;
	my $until = $must_recover && keys %running == 3 ? undef : time() + $STALLED_SECONDS;

	wait_until(
		'the next milestone',
		sub {
			check_invariants();
			return 1
			  if defined $until && time() > $until || $milestone && any { up_output($_) =~ $milestone } keys %running;
			return is_complete() && ($acknowledged ||= any { defined ask($_, 'INSERT INTO t VALUES (1)') } 1 .. 3);
		});
	return;
}

sub strike
{
	my ($fault) = @_;

	for my $number (@{ $fault->{victims} })
	{
		$fault->{loses} ? lose_volume($number) : up_kill($number);
		delete $running{$number};
		next if !$fault->{loses};
		mkdir directory($number);

		# Automatic recovery is required only if the cluster was complete, and has lost at most one volume.
		$must_recover = 0 if ++$losses > 1 || !$acknowledged;
	}
	return;
}

# If a node's output ends with a request for an operator to act, return the first words of that advice.
sub waits_for_leader
{
	my ($number) = @_;

	return up_output($number) =~ /  (To start over|Too many voters have lost their data).*\n\z/ && $1;
}

# Wait until the cluster is complete, and return the outcome.  After a loss that it need not survive, the empty nodes
# may instead wait for an operator.  They print no advice if the only remaining data belongs to a non-voter.
sub settle
{
	my $began = time();

	return wait_until(
		'the end of the draw',
		sub {
			check_invariants();
			return 'complete' if is_complete();
			my @without_server = grep { !-e directory($_) . '/postmaster.pid' } 1 .. 3;
			return 'waiting without advice' if !$must_recover && time() > $began + 60;
			return
				!$must_recover
			  && @without_server
			  && !(any { !waits_for_leader($_) } @without_server)
			  && 'advised: ' . waits_for_leader($without_server[0]);
		});
}

sub run_draw
{
	my ($seed) = @_;

	srand($seed);
	@faults = map { {
		milestone => $MILESTONES[$_],
		delay => int(rand(150_000)),
		loses => rand() < 0.4,
		stays_down => rand() < 0.3,
		victims => [ (shuffle 1 .. 3)[ 0 .. pick(0, 0, 0, 1, 1, 2) ] ],
		order => [ shuffle 1 .. 3 ]
	} } sort { $a <=> $b } map { int rand @MILESTONES } 1 .. 3;
	my @order = shuffle 1 .. 3;

	($losses, $must_recover, $acknowledged, %running) = (0, 1, 0);
	unlink $ledger;
	for my $number (@order)
	{
		lose_volume($number);
		mkdir directory($number);
	}
	start_missing(@order);
	for my $fault (@faults)
	{
		advance_to($fault->{milestone});
		usleep($fault->{delay});
		strike($fault);
		start_missing(@{ $fault->{order} }) if !$fault->{stays_down};
	}
	start_missing(@order);

	my $outcome = settle();
	wait_until('the acknowledged row', sub { ask(leader(), 'SELECT count(*) FROM t') })
	  if $acknowledged && $must_recover;
	return $outcome;
}

my $first = $ENV{SEED} ||= $ENV{DRAWS} ? 1 + int(rand(1 << 30)) : 0;
my @seeds = $first ? ($first .. $first + ($ENV{DRAWS} || 1) - 1) : @FIXED_DRAWS;

for my $seed (@seeds)
{
	my $outcome = eval { run_draw($seed) };

	$outcomes{ $outcome // 'failed' }++;
	next if ok(defined $outcome, "draw $seed gives one cluster at most");
	diag($@, explain(\@faults), map { "---- n$_\n" . substr(up_output($_), -3000) } 1 .. 3);
}
note("figure: $outcomes{$_} of " . @seeds . " draws: $_") for sort keys %outcomes;
done_testing();
