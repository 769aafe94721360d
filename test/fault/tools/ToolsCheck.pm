# ToolsCheck.pm
#	  Functions that check the results of the backup and replication tools.  They contact no server, and
#	  test/fault/test_checkers.pl tests them.
#
# A history is a list of { timeline, begin, end }, oldest first.  The last timeline has no end.  LSNs are numbers.
package ToolsCheck;

use strict;
use warnings;

use List::Util qw(any first uniq);

sub parse_lsn
{
	my ($text) = @_;
	my ($high, $low) = map { hex } split m{/}, $text;
	return $high << 32 | $low;
}
sub format_lsn { my ($lsn) = @_; return sprintf '%X/%X', $lsn >> 32, $lsn & 0xFFFFFFFF }

sub parse_history
{
	my ($timeline, $text) = @_;
	my ($begin, @history) = (0);

	while ($text =~ m{^(\d+)\s+([0-9A-F]+/[0-9A-F]+)}mg)
	{
		my ($parent, $end) = ($1, parse_lsn("$2"));
		push @history, { timeline => $parent, begin => $begin, end => $end };
		$begin = $end;
	}
	return [ @history, { timeline => $timeline, begin => $begin } ];
}

# Return true if the WAL of the timeline up to the LSN is part of the history.
sub is_in_history
{
	my ($history, $timeline, $lsn) = @_;
	return any { $_->{timeline} == $timeline && $lsn <= ($_->{end} // $lsn) } @$history;
}

# ---- WAL files ----

# Return the timeline and the start LSN of a complete or partial segment, or nothing for another file.
sub parse_segment_name
{
	my ($name, $size) = @_;
	my ($timeline, $high, $low) = map { hex } $name =~ /^([0-9A-F]{8})([0-9A-F]{8})([0-9A-F]{8})(?:\.partial)?$/
	  or return;
	return ($timeline, $high << 32 | $low * $size);
}

# Return the names of the segments that a recovery along the history reads between two LSNs.
sub segments_between
{
	my ($history, $from, $to, $size) = @_;
	my @names;

	for (my $lsn = $from - $from % $size; $lsn <= $to; $lsn += $size)
	{
		my $part = first { $_->{begin} < $lsn + $size } reverse @$history;
		push @names, sprintf '%08X%08X%08X', $part->{timeline}, $lsn >> 32, ($lsn & 0xFFFFFFFF) / $size;
	}
	return @names;
}

# Check whether a leader with this history would reject the position at which pg_receivewal resumes, given its
# files.  If so, return the reason, the newest file, and the requested timeline and LSN.  The reasons are:
#	discarded  the request is beyond the end of the timeline, or the timeline is not in the history
#	boundary   the request is exactly at the end of the timeline
sub receiver_obstacle
{
	my ($history, $size, @names) = @_;
	my @files = map {
		my ($timeline, $lsn) = parse_segment_name($_, $size);
		$timeline ? { name => $_, timeline => $timeline, lsn => $lsn } : ()
	} @names;
	my ($newest) =
	  sort { $b->{lsn} <=> $a->{lsn} || $b->{timeline} <=> $a->{timeline} || $a->{name} cmp $b->{name} } @files
	  or return;
	my $request = $newest->{lsn} + ($newest->{name} =~ /\.partial$/ ? 0 : $size);

	return if $newest->{timeline} >= $history->[-1]{timeline};
	return ('discarded', @$newest{qw(name timeline)}, $request)
	  if !is_in_history($history, $newest->{timeline}, $request);
	return ('boundary', @$newest{qw(name timeline)}, $request)
	  if !is_in_history($history, $newest->{timeline}, $request + 1);
	return;
}

# Return the end of the WAL record that begins at $lsn, or nothing if there is none.  The callback $read
# returns the four bytes of WAL at an LSN, or nothing.
sub end_of_next_record
{
	my ($read, $size, $lsn) = @_;
	my $page = 8192;
	my $skip_header = sub { $lsn += $lsn % $size == 0 ? 40 : $lsn % $page == 0 ? 24 : 0 };

	$skip_header->();
	my $left = unpack('L', $read->($lsn) // return) or return;
	while ($left > $page - $lsn % $page)
	{
		$left -= $page - $lsn % $page;
		$lsn += $page - $lsn % $page;
		$skip_header->();
	}
	return ($lsn + $left + 7) & ~7;
}

# Return true if pg_receivewal has more than one record beyond $fork, the end of a timeline.  One is allowed,
# because the quorum's flush position can lie inside a record.  $request is the LSN from which pg_receivewal
# tries to resume, if it is stuck on that timeline.
sub has_unconfirmed_wal
{
	my ($read, $size, $fork, $request) = @_;
	my $end = end_of_next_record($read, $size, $fork) // $fork;

	return ($request // 0) > $end || defined end_of_next_record($read, $size, $end) ? 1 : 0;
}

# ---- rows ----

# Parse the output of test/drill/writer.c into { id => [ outcome, Unix time ] }: A = acknowledged, R =
# rejected.
sub parse_writes
{
	my (@lines) = @_;
	return { map { /^([AR]) (\d+\.\d+) \d+ (\d+)$/ ? ($3 => [ $1, $2 / 1000 ]) : () } @lines };
}

# Return the first column of each row that the output of pgoutput inserts.
sub parse_inserts
{
	my ($bytes) = @_;
	return $bytes =~ /\nI.{4}N\0\x01t\0\0\0.(-?\d+)(?=\n)/sg;
}

sub describe_ids
{
	my ($what, @ids) = @_;
	return if !@ids;
	@ids = sort { $a <=> $b } @ids;
	return @ids . " $what, from $ids[0] to $ids[-1]";
}

# Describe what is wrong with a copy of the table, which must have each row that was acknowledged outside the given periods,
# and no row that was rejected.  A period is [ from, to ] in seconds; undef stands for no end.
sub compare_rows
{
	my ($writes, $ids, @periods) = @_;
	my %present = map { $_ => 1 } @$ids;
	my @missing = grep {
		my ($outcome, $at) = @{ $writes->{$_} };
		$outcome eq 'A' && !$present{$_} && !any { $at >= $_->[0] && $at <= ($_->[1] // $at) } @periods;
	} keys %$writes;

	return (describe_ids('acknowledged rows are missing', @missing),
		describe_ids('rejected rows are present', grep { $writes->{$_} && $writes->{$_}[0] eq 'R' } keys %present));
}

# Describe the rows that a consumer has received, but that are not in the hash of the leader's rows.
sub compare_with_cluster
{
	my ($ids, $rows) = @_;
	return describe_ids('rows are not in the cluster', uniq grep { !$rows->{$_} } @$ids);
}

# ---- cases in which the manual requires an operator ----

# Server log messages that can explain a tool's failure.  "cloned" also covers a member whose earlier WAL and
# WAL summaries the torture test has removed.
my @log_events = (
	[ cloned => qr/quorum: (?:cloning from |joining the cluster with member ID)|^torture: removed the earlier WAL/ ],
	[ rewound => qr/quorum: pg_rewind took / ],
	[ rejoined => qr/quorum: this member was (?:rewound|cloned) and is following/ ],
	[ disk_full => qr/quorum: the disk is full: removed / ],
	[ disk_freed => qr/quorum: enough disk space is free again/ ],
	[ archive_released => qr/quorum: disk space is low: no longer retaining WAL for the archive/ ],
	[
		'released %s' =>
		  qr/(?:no longer retaining WAL for replication slot|invalidating (?:obsolete replication )?slot) "(\w+)"/
	],
	[ 'ready %s' => qr/quorum: the copy of logical replication slot "(\w+)" is ready/ ],
	[ 'leads %s' => qr/quorum: (?:promoted to timeline|now accepting writes in term) (\d+)/ ],
	[ 'handed over %s' => qr/quorum: resigned from term (\d+): handed over/ ],
	[ archive_gap => qr/quorum: WAL from .* is missing on this server, and may not be in the archive/ ]);

# Return the event that a line of a server log reports, if it matters to a tool.
sub parse_log_line
{
	my ($line) = @_;
	for my $event (@log_events)
	{
		my ($argument) = $line =~ $event->[1] or next;
		return $event->[0] =~ s/%s/$argument/r;
	}
	return;
}

# The following functions take a list of log events { at, server, what }, in chronological order for each
# server.

# Return true if the logs explain the loss of a slot: since $since, a member has been the leader without the
# slot's WAL.  A member loses that WAL in a rewind or clone, or when it frees disk space.  For a physical
# slot, only events after $since count, including the re-creation of the member's copy of the slot.  For a
# logical slot, any earlier loss counts until the member logs that its copy is ready.
sub leader_lacked_slot
{
	my ($events, $slot, $kind, $since) = @_;
	my $low_disk_seconds = 60;    # how long after discarding a slot's WAL low disk space explains its loss
	my (%lacks, %explained_until, $leader);
	my $latest_term = 0;

	for my $event (@$events)
	{
		my ($server, $what) = @$event{qw(server what)};
		my ($term) = $what =~ /^leads (\d+)$/;

		# The logs are read one after another, so an earlier leader may be listed later.
		($leader, $latest_term) = ($server, $term) if $term && $term >= $latest_term;
		$lacks{$server} = 0 if $what eq "ready $slot";
		my $has_lost_it = $what =~ /^(?:cloned|rewound|disk_full|released \Q$slot\E)$/;
		$explained_until{$server} = $event->{at} + $low_disk_seconds if $what eq "released $slot";
		my $can_copy_again =
		  $what eq 'rejoined' || ($what eq 'disk_freed' && $event->{at} <= ($explained_until{$server} // 0));
		$lacks{$server} = 1
		  if $kind eq 'logical' ? $has_lost_it : ($has_lost_it || $can_copy_again) && $event->{at} >= $since;
		return 1
		  if $lacks{$server}
		  && $event->{at} >= $since
		  && ($term || $what eq "released $slot" && $server eq ($leader // ''));
	}
	return 0;
}

# Return true if the server can lack WAL summaries since the given time.  A clone starts without any, and pg_rewind replaces
# them with those of its source, which can be such a clone.
sub may_lack_summaries
{
	my ($events, $server, $since) = @_;
	my $any_cloned = 0;

	for my $event (grep { $_->{at} >= $since } @$events)
	{
		$any_cloned = 1 if $event->{what} eq 'cloned';
		return 1 if $event->{server} eq $server && $any_cloned && $event->{what} =~ /^(?:cloned|rewound)$/;
	}
	return 0;
}

# Return true if a leader has reported a gap in the archive since the given time, and a member has lost WAL.
sub archive_may_have_gap
{
	my ($events, $since) = @_;
	my %seen = map { $_->{what} => 1 } grep { $_->{at} >= $since } @$events;
	return $seen{archive_gap} && any { $seen{$_} } qw(cloned rewound disk_full archive_released);
}

# Return true if it is plausible that the timeline ends at a segment boundary by coincidence.  That is always
# so after a failover.  After a switchover, it is accepted once, or in fewer than a tenth of the switchovers.
sub boundary_is_chance
{
	my ($events, $history, $size, $timeline) = @_;
	my %seen = map { $_->{what} => 1 } @$events;
	my @switchovers = grep { $_->{end} && $seen{"handed over $_->{timeline}"} } @$history;
	my $at_boundary = grep { $_->{end} % $size == 0 } @switchovers;

	return !$seen{"handed over $timeline"} || $at_boundary < 2 || 10 * $at_boundary < @switchovers;
}

1;
