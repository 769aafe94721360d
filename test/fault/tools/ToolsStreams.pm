# ToolsStreams.pm
#	  Supervise pg_receivewal and pg_recvlogical, each with a slot and with all members in its connection
#	  string.
#
# A tool that exits is restarted, as a service manager would do.  Any other intervention counts as a failure,
# unless docs/backup.md or docs/logical.md documents the case.  The repair is made either way, so that the
# test can continue.
package ToolsStreams;

use strict;
use warnings;

use List::Util qw(all first max);
use POSIX ();
use QuorumNodes;
use Time::HiRes qw(time);
use ToolsCheck;

my $stall_limit = 90;    # seconds for which a tool may make no progress although there is a leader
my $finish_limit = 60;
my $replace_limit = 300;    # seconds to create a slot again; a logical slot waits for all open transactions

# Seconds by which the copy of a slot can be behind the tool.  A standby updates the copy of a physical slot every 5 seconds, and
# an attempt can take 10.
my $copy_lag = 15;

sub new
{
	my ($class, $cluster) = @_;
	my @common = ('--no-loop', '--status-interval=1', '-d', $cluster->{conninfo});
	my @tools = (
		{
			slot => 'receiver',
			kind => 'physical',
			create => q{SELECT pg_create_physical_replication_slot('receiver', true)},
			command => [ 'pg_receivewal', @common, '--slot=receiver', '--directory=received' ],
		},
		{
			slot => 'consumer',
			kind => 'logical',
			create => q{SELECT pg_create_logical_replication_slot('consumer', 'pgoutput')},
			command => [
				'pg_recvlogical', @common,
				'--slot=consumer', '--start',
				'--file=decoded', '--fsync-interval=1',
				'--option=proto_version=1', '--option=publication_names=tools'
			],
		});
	return bless { cluster => $cluster, tools => \@tools }, $class;
}

sub attach
{
	my ($self, $leader) = @_;
	my $cluster = $self->{cluster};

	mkdir 'received' or die "received: $!\n";
	$cluster->execute($leader, 'CREATE PUBLICATION tools FOR TABLE public.drill');
	for my $tool (@{ $self->{tools} })
	{
		$cluster->execute($leader, $tool->{create});
		@$tool{qw(position stalled complete_at)} = (0, 0, time());
	}
	$self->{gaps} = [ [ 0, time() ] ];    # the periods from which the consumer may lack rows
	$self->supervise;
	return;
}

# Wait until every standby has usable copies of both slots.  Returns false if one does not get them.
sub wait_for_copies
{
	my ($self) = @_;
	my $cluster = $self->{cluster};
	my $sql =
	  q{SELECT count(*) FROM pg_replication_slots WHERE slot_name IN ('receiver', 'consumer') AND NOT temporary AND wal_status <> 'lost'};
	my $next_checkpoint = time() + 1;

	# The reload makes a standby copy the physical slot at once.  The copy of a logical slot may have to wait for checkpoints.
	$cluster->ask($_, 'SELECT pg_reload_conf()') for $cluster->standbys;
	return $cluster->retry(
		$finish_limit,
		sub {
			my $leader = $self->supervise // return 0;
			my @standbys = $cluster->current_standbys;
			return 1 if all { ($cluster->ask($_, $sql) // 0) == 2 } @standbys;
			return 0 if time() < $next_checkpoint;
			$cluster->ask($_, 'CHECKPOINT') for $leader, @standbys;
			$next_checkpoint = time() + 2;
			return 0;
		});
}

# Check the slots, and start the tools that are not running.  Returns the leader, if there is one.
sub supervise
{
	my ($self) = @_;
	my $cluster = $self->{cluster};
	my $now = time();
	my $elapsed = $now - ($self->{supervised_at} // $now);

	$self->{supervised_at} = $now;
	$cluster->read_logs;
	my $leader = $cluster->leader // return;
	my $timeline = $cluster->{timeline};

	$self->check_ended_timelines;

	# pg_receivewal advances its slot only at the end of a segment.  A logical slot has no position until it is complete.
	my $answer = $cluster->ask($leader, <<'EOQ') // return;
SELECT slot_name, CASE slot_type WHEN 'logical' THEN confirmed_flush_lsn
	ELSE coalesce((SELECT write_lsn FROM pg_stat_replication WHERE pid = active_pid), restart_lsn) END, wal_status
FROM quorum.status LEFT JOIN pg_replication_slots ON true WHERE role = 'leader' AND gate = 'open'
EOQ
	return if $answer eq '';
	my %slots = map { my ($name, @state) = split /\|/, $_, -1; $name => \@state } split /\n/, $answer;

	for my $tool (@{ $self->{tools} })
	{
		my ($position, $status) = @{ $slots{ $tool->{slot} } // [] };
		$self->collect($tool, $timeline);
		if (!$position || $status eq 'lost')
		{
			$self->replace_slot($tool, $leader, defined $status);
			next;
		}
		$self->end_replacement($tool) if $tool->{replacing};    # the slot was created, but the reply was lost
		$self->track_progress($tool, ToolsCheck::parse_lsn($position), $now, $elapsed);
		next if $tool->{pid};
		$self->note_start_at_slot($tool) if $tool->{kind} eq 'physical';
		$tool->{pid} = $cluster->spawn("$tool->{slot}.out", @{ $tool->{command} });
		$tool->{timeline} = $timeline;
	}
	return $leader;
}

# Without segments in its directory, pg_receivewal starts at its slot, and reports no error about earlier WAL.  If that slot
# is a replacement, the backups from before its creation can have a gap.
sub note_start_at_slot
{
	my ($self, $tool) = @_;
	my $known_gap = (QuorumNodes::read_lines('received.gap'))[0] // 0;

	QuorumNodes::write_file('received.gap', '>', "$tool->{replaced_at}\n")
	  if ($tool->{replaced_at} // 0) > $known_gap && all { /\.history$/ } $self->{cluster}->files_in('received');
	return;
}

# Maintain "complete_at", a time up to which the tool has everything, and report a tool that makes no progress.
sub track_progress
{
	my ($self, $tool, $position, $now, $elapsed) = @_;
	my $cluster = $self->{cluster};
	my $goal = $tool->{goal};

	$tool->{complete_at} = $goal->{at} if $goal && $position >= $goal->{lsn};
	$tool->{goal} = { at => $now, lsn => $cluster->{flushed} } if !$goal || $position >= $goal->{lsn};
	$tool->{stalled} =
	  $position > $tool->{position} || $position >= $cluster->{flushed} ? 0 : $tool->{stalled} + $elapsed;
	$tool->{position} = max($position, $tool->{position});
	return if $tool->{stalled} < $stall_limit;
	$cluster->find($tool->{command}[0], "no progress for $stall_limit s: " . ($tool->{error} // 'no error'));
	$tool->{stalled} = 0;
	return;
}

# If the tool has exited, record its error.  Repair pg_receivewal only if the leader has not changed since its
# start.
sub collect
{
	my ($self, $tool, $timeline) = @_;
	my $cluster = $self->{cluster};

	return if !$tool->{pid} || waitpid($tool->{pid}, POSIX::WNOHANG) == 0;
	delete $tool->{pid};
	my $error = join ' ', QuorumNodes::read_lines("$tool->{slot}.out");
	$cluster->note($error) if $error ne ($tool->{error} // '');
	$tool->{error} = $error;
	return if $tool->{kind} ne 'physical' || $tool->{timeline} != $timeline;
	$self->remove_obstacle($error)
	  if $error =~ /could not send replication command "(?:START_REPLICATION|TIMELINE_HISTORY)"/;
	$self->skip_removed_wal($tool) if $error =~ /has already been removed/;
	return;
}

# Return true if pg_receivewal has received WAL of the timeline that no quorum has flushed.
sub has_unconfirmed_wal
{
	my ($self, $timeline, $request) = @_;
	my ($history, $size) = @{ $self->{cluster} }{qw(history segment_size)};
	my $part = first { $_->{timeline} == $timeline } @$history or return 1;
	my $read = sub {
		my ($lsn) = @_;
		my ($name) = ToolsCheck::segments_between([ { timeline => $timeline, begin => 0 } ], $lsn, $lsn, $size);
		my ($in, $bytes);

		open($in, '<:raw', "received/$name") or open($in, '<:raw', "received/$name.partial") or return;
		return seek($in, $lsn % $size, 0) && read($in, $bytes, 4) == 4 ? $bytes : undef;
	};
	return ToolsCheck::has_unconfirmed_wal($read, $size, $part->{end}, $request);
}

# Check each ended timeline for received WAL that a failover has discarded.  pg_receivewal usually reports no
# error for it.
sub check_ended_timelines
{
	my ($self) = @_;
	my $cluster = $self->{cluster};
	my %received = map { (ToolsCheck::parse_segment_name($_, $cluster->{segment_size}))[0] // 0 => 1 }
	  $cluster->files_in('received');

	for my $timeline (grep { $_ > 0 && $_ < $cluster->{timeline} && !$self->{checked}{$_}++ } keys %received)
	{
		$cluster->count('timelines of pg_receivewal');
		$cluster->find('pg_receivewal', "it has WAL of timeline $timeline that a failover has discarded")
		  if $self->has_unconfirmed_wal($timeline);
	}
	return;
}

# If the leader rejects the position at which pg_receivewal resumes, remove its newest files until that position is valid.
sub remove_obstacle
{
	my ($self, $error) = @_;
	my $cluster = $self->{cluster};
	my $obstacle =
	  sub { ToolsCheck::receiver_obstacle(@$cluster{qw(history segment_size)}, $cluster->files_in('received')) };
	my ($reason, $newest, $timeline, $request) = $obstacle->() or return;

	$cluster->needs_operator(
		  $reason eq 'discarded' ? !$self->has_unconfirmed_wal($timeline, $request)
		: $cluster->boundary_is_chance($timeline),
		'pg_receivewal',
		$reason eq 'discarded' ? 'pg_receivewal has part of a discarded record'
		: 'pg_receivewal stops at a segment boundary',
		"$newest: $error");
	while ((undef, $newest) = $obstacle->())
	{
		unlink "received/$newest" or die "received/$newest: $!\n";
	}
	return;
}

sub leader_lacked_slot
{
	my ($self, $tool) = @_;
	return ToolsCheck::leader_lacked_slot($self->{cluster}->read_logs,
		@$tool{qw(slot kind)}, $tool->{complete_at} - $copy_lag);
}

# Skip WAL that the leader has removed: delete pg_receivewal's segments, so that it restarts at its slot.  The
# time in "received.gap" tells ToolsBackups.pm about the gap.
sub skip_removed_wal
{
	my ($self, $tool) = @_;
	my $cluster = $self->{cluster};

	$cluster->needs_operator(
		$self->leader_lacked_slot($tool),
		'pg_receivewal', 'the leader lacks WAL for pg_receivewal',
		$tool->{error});
	QuorumNodes::write_file('received.gap', '>', time() . "\n");
	unlink map { "received/$_" } grep { !/\.history$/ } $cluster->files_in('received');
	$cluster->ask($cluster->{leader},
		"SELECT pg_replication_slot_advance('$tool->{slot}', pg_current_wal_flush_lsn())");
	return;
}

# Re-create a slot that is missing or invalidated on the leader.  Called repeatedly until it succeeds.
sub replace_slot
{
	my ($self, $tool, $leader, $exists) = @_;
	my $cluster = $self->{cluster};
	my $is_logical = $tool->{kind} eq 'logical';

	if (!$tool->{replacing})
	{
		my $finding;
		my $timeline = $cluster->{timeline};
		my $is_reported = $exists || !$is_logical || $cluster->retry(
			10,
			sub {
				$finding = $cluster->ask($leader,
					qq{SELECT what FROM quorum.check() WHERE severity = 'error' AND what LIKE '%"$tool->{slot}"%'}, 10);
			});

		# Retry if the term has ended: even a server that leads again may have answered as a standby.  Also retry
		# if the leader did not respond.  After three unanswered queries, count the loss as unreported.
		return if !$is_reported && (!$cluster->leader || $cluster->{timeline} != $timeline);
		return if !$is_reported && !defined $finding && ++$tool->{unanswered} < 3;
		delete $tool->{unanswered};
		$cluster->needs_operator(
			$is_reported && $self->leader_lacked_slot($tool),
			$tool->{command}[0],
			"the $tool->{kind} slot is lost",
			($exists ? 'invalidated' : 'missing')
			  . " on $leader->{name}"
			  . ($is_reported ? '' : ', and quorum.check() does not report it'));
		push @{ $self->{gaps} }, [ $tool->{complete_at} - 1 ] if $is_logical;
		$tool->{replacing} = time();
	}

	# Limit the time for replacing the slot, because rows that are missing from that period are tolerated.
	if (time() > $tool->{replacing} + $replace_limit)
	{
		$cluster->find($tool->{command}[0], "the $tool->{kind} slot could not be created again for $replace_limit s");
		$tool->{replacing} = time();
	}
	$cluster->ask($leader, "SELECT pg_drop_replication_slot('$tool->{slot}')") if $exists;
	$cluster->ask($leader, $tool->{create}, 20) // return;
	$self->end_replacement($tool);
	return;
}

sub end_replacement
{
	my ($self, $tool) = @_;
	my $cluster = $self->{cluster};

	$self->{gaps}[-1][1] = time() if $tool->{kind} eq 'logical';
	delete $tool->{replacing};
	$tool->{replaced_at} = time();

	# The standbys have no copies of the new slot yet.
	push @{ $cluster->{events} },
	  map { { at => time(), server => $_->{name}, what => "released $tool->{slot}" } } $cluster->standbys;
	return;
}

sub decoded_ids
{
	open(my $in, '<:raw', 'decoded') or return [];
	local $/;
	return [ ToolsCheck::parse_inserts(readline($in) // '') ];
}

# The consumer must receive every acknowledged row, and no row that the cluster lacks.  It may receive a row twice.
sub finish
{
	my ($self) = @_;
	my $cluster = $self->{cluster};
	my $writes = $cluster->writes;
	my @problems = 'there is no leader';

	$cluster->retry(
		$finish_limit,
		sub {
			my $leader = $self->supervise // return 0;
			my $decoded = decoded_ids();
			my %rows = map { $_ => 1 } split /\n/,
			  $cluster->ask($leader, 'SELECT id FROM public.drill', 30) // return 0;
			@problems = (
				ToolsCheck::compare_rows($writes, $decoded, @{ $self->{gaps} }),
				ToolsCheck::compare_with_cluster($decoded, \%rows));
			return !@problems;
		});
	$cluster->find('pg_recvlogical', $_) for @problems;
	$cluster->find('slots', "a standby has no usable copy of a slot after $finish_limit s") if !$self->wait_for_copies;
	return;
}

1;
