# TortureLoads.pm
#	  Faults for torture.pl that involve heavy load or hangs: standbys that lag by megabytes when the leader
#	  dies, frozen backends that hold locks, and hung server processes.
#
# Each takes several seconds, so runs at a fixed pace omit them.  This module is a part of TortureNemesis.pm,
# and uses its methods.
package TortureLoads;

use strict;
use warnings;
use QuorumNodes;
use Time::HiRes qw(sleep time);

my $lease = 2;    # seconds; as in TortureNemesis.pm
my $wal = 1;    # selects pg_wal for disk faults; as in TortureHosts.pm

sub load_menu
{
	return (
		[ 5, 'leave_behind' ],
		[ 8, 'replay_backlog' ],
		[ 6, 'slow_replay' ],
		[ 4, 'freeze_holder' ],
		[ 6, 'hang_process' ],
		[ 4, 'discarded_commit' ],
		[ 3, 'slow_summarizer' ]);
}

# Freeze the walreceivers during a bulk write, kill the leader, and resume them.  They then read buffered WAL
# that no standby has acknowledged.
sub leave_behind
{
	my ($self) = @_;
	return if $self->somebody_is_out;
	my $node = $self->{leader}->() // return;
	my @receivers = map { $self->processes_of($_, 'walreceiver') } $self->other_nodes($node);
	return if !@receivers;
	my $seconds = $self->between(0.3, 2.5);
	kill 'STOP', @receivers;
	$self->ask($node,
		"DROP TABLE IF EXISTS behind; CREATE TABLE behind AS SELECT repeat('x', 1000) FROM generate_series(1, 30000)");
	$self->later(
		$seconds,
		"kill -9 of everything of $node->{name}; the others go on with what has arrived",
		sub {
			$self->{cluster}->signal_all($node, 'KILL');
			kill 'CONT', @receivers;
		});
	return sprintf 'much is written on %s, and the WAL receivers of the others stand still for %.1f s', $node->{name},
	  $seconds;
}

# Pause replay on some standbys during a bulk write, and then kill the leader or switch over.  A failover
# resumes replay, so pause it again under each new leader.  The backlog then persists while other faults
# occur.
sub replay_backlog
{
	my ($self) = @_;
	return if $self->somebody_is_out;
	my $node = $self->{leader}->() // return;
	my @lagging = $self->draw(4) ? $self->pick($self->other_nodes($node)) : $self->other_nodes($node);
	my ($writing, $seconds) = ($self->between(1, 3), $self->between(3, 12));
	my $hand_over = !$self->draw(4);
	my $until = time() + $writing + $seconds;
	for my $standby (@lagging)
	{
		$self->in_child(
			30,
			sub {
				local $self->{cluster}{kept} = {};
				while (time() < $until)
				{
					$self->{cluster}->psql($standby,
						q{SELECT pg_wal_replay_pause() FROM quorum.replication WHERE direction = 'from' AND counted});
					sleep 0.02;
				}
				$self->{cluster}->psql($standby, 'SELECT pg_wal_replay_resume()');
			});
	}
	$self->ask(
		$node,
		'DROP TABLE IF EXISTS backlog; CREATE TABLE backlog (i int PRIMARY KEY)',
		'INSERT INTO backlog SELECT generate_series(1, 200000)');
	$self->later(
		$writing,
		$hand_over ? "switchover on $node->{name}" : "kill -9 of everything of $node->{name}",
		sub {
			$hand_over ? $self->ask($node, 'SELECT quorum.switchover()') : $self->{cluster}->signal_all($node, 'KILL');
		});
	my $names = join ', ', map { $_->{name} } @lagging;
	$self->later(
		$writing + $seconds + 0.5,
		"replay resumes on $names",
		sub { $self->ask($_, 'SELECT pg_wal_replay_resume()') for @lagging });
	return sprintf 'much is written on %s, and replay pauses on %s for %.1f s', $node->{name}, $names,
	  $writing + $seconds;
}

# A member loses power while its replay is slow, so that it has to verify its WAL instead
# (rule P13).  Then it does so again, or the leader does.  If the slow member has the most WAL, no
# leader can be elected before its replay ends, so it counts as hurt.
sub slow_replay
{
	my ($self) = @_;
	return if $self->somebody_is_out;
	my $node = $self->node;
	my $leader = $self->{leader}->() // return;
	my $seconds = $self->between(14, 20);
	my $cut_power = sub {
		my ($host) = @_;
		1 while $self->{cluster}->signal_all($host, 'KILL');
		$self->lose($host);
	};

	$self->hurt($node, $seconds);
	$self->set_fault($node, replay => 250_000);
	$self->ask($leader,
		q{SELECT count(pg_logical_emit_message(true, 'torture', repeat('x', 5000))) FROM generate_series(1, 200)});
	$self->later(
		$self->between(0.5, 1.5),
		"power cut of $node->{name}",
		sub {
			my $next = $self->draw(3) ? $leader : $node;
			$cut_power->($node);
			$self->later($self->between(4, 10), "power cut of $next->{name}", sub { $cut_power->($next) });
		});
	$self->later($seconds, "replay is fast again on $node->{name}", sub { $self->set_fault($node, replay => 0) });
	return sprintf 'replay is slow on %s for %.1f s', $node->{name}, $seconds;
}

# One standby replays a commit that the cluster then discards, and a query there sets hint bits for it.  The transaction was open
# during a checkpoint, so the WAL that a rewind reads does not mention its pages.  Three voters can discard a commit that a standby
# has only if the leader loses it, so the leader's fsync hangs until a power cut.  test/fault/tools/attach.pl defines the procedures.
sub discarded_commit
{
	my ($self) = @_;
	return if $self->somebody_is_out;
	my $node = $self->{leader}->() // return;
	my $reader = $self->pick($self->other_nodes($node));
	my $network = $self->{cluster}->network;
	my $batch = ++$self->{batches};
	my $is_cut = "$node->{log}.cut.$batch";

	$self->in_child(
		10,
		sub {
			open(
				my $session, '|-', 'sh', '-c',
				'exec "$@" >/dev/null 2>&1', 'sh', 'timeout', '10',
				$self->{cluster}->bin('psql'), '-Xq', '-v', 'ON_ERROR_STOP=1',
				'-h', $node->{host}, '-p', $node->{port},
				'-U', 'postgres', '-d', 'postgres') or die "psql: $!\n";
			syswrite $session, "CALL tools.create_batch($batch); BEGIN; CALL tools.begin_delete($batch); CHECKPOINT;\n";
			sleep 0.01 until -e $is_cut;
			syswrite $session, "CALL tools.end_delete($batch); COMMIT;\n";
			for (1 .. 10)
			{
				sleep 0.1;
				$self->{cluster}->psql($reader, 'SELECT tools.wrong_batches()');
			}
		});
	$self->later(
		1,
		"only $reader->{name} gets the WAL of $node->{name}, whose fsync hangs",
		sub {
			$self->set_fault($node, places => $wal, delay => 5e6, error => 0);
			$network->drop($node->{number}, $_->{number}, 100, $node->{port})
			  for grep { $_ != $reader } $self->other_nodes($node);
			QuorumNodes::write_file($is_cut, '>', '');
			$self->later(
				0.8,
				"power cut of $node->{name}, and $reader->{name} is cut off",
				sub {
					$network->cut($reader->{number});
					1 while $self->{cluster}->signal_all($node, 'KILL');
					$self->lose($node);
					$network->heal;
					$network->cut($reader->{number});
					$self->later(4 * $lease, 'the network heals', sub { $network->heal });
				});
		});
	return "a transaction on $node->{name} is open during a checkpoint";
}

# Freeze the standbys' WAL summarizers (PostgreSQL 17 and later) during a leader change, so that they have not
# reached the end of the old timeline.
sub slow_summarizer
{
	my ($self) = @_;
	return if $self->somebody_is_out;
	my $node = $self->{leader}->() // return;
	my @summarizers = map { $self->processes_of($_, 'summarizer') } $self->other_nodes($node) or return;
	my $hand_over = $self->draw(2);
	kill 'STOP', @summarizers;
	$self->ask($node, 'SELECT pg_switch_wal()', 'CHECKPOINT');    # so that the timeline does not end in its first segment
	$self->later(
		1,
		$hand_over ? "switchover on $node->{name}" : "kill -9 of everything of $node->{name}",
		sub {
			$hand_over ? $self->ask($node, 'SELECT quorum.switchover()') : $self->{cluster}->signal_all($node, 'KILL');
		});
	$self->later(1 + 2 * $lease, 'the WAL summarizers continue', sub { kill 'CONT', @summarizers });
	return "the WAL summarizers of the standbys of $node->{name} stand still";
}

# Freeze one server process for five to seven leases, which is long enough for a failover.
sub hang_process
{
	my ($self) = @_;
	my ($node, $kind) =
	  ($self->victim, $self->pick(qw(postmaster worker startup walreceiver walsender checkpointer walwriter backend)));
	my $pid = $self->process($node, $kind) // return;
	my $seconds = $self->between(5, 7) * $lease;
	kill 'STOP', $pid;
	$self->later($seconds, "the $kind of $node->{name} goes on", sub { kill 'CONT', $pid });
	return sprintf 'a %s of %s hangs for %.1f s', $kind, $node->{name}, $seconds;
}

# Freeze a backend that has locked the workload's tables.  In half of the cases, request a switchover
# meanwhile.
sub freeze_holder
{
	my ($self) = @_;
	my $node = $self->{leader}->() // return;
	my $seconds = $self->between(0.5, 4) * $lease;
	my $hand_over = $self->draw(2);
	$self->in_child(
		30,
		sub {
			my @psql = (
				$self->{cluster}->bin('psql'),
				'-XAtq', '-h', $node->{host}, '-p', $node->{port}, '-U', 'postgres', '-d', 'postgres');
			open(
				my $out, '-|', @psql, '-c',
				'BEGIN', '-c', 'LOCK TABLE lists, accounts', '-c',
				'SELECT pg_backend_pid()', '-c', 'SELECT pg_sleep(20)') or die "psql: $!\n";
			my ($pid) = (readline($out) // '') =~ /^(\d+)$/ or return;
			kill 'STOP', $pid;
			$self->{cluster}->psql($node, 'SELECT quorum.switchover()') if $hand_over;
			sleep $seconds;
			kill 'CONT', $pid;
		});
	return sprintf 'a backend of %s that holds locks stands still for %.1f s%s', $node->{name}, $seconds,
	  $hand_over ? ', and a switchover' : '';
}

1;
