# QuorumLagTruth.pm
#	  Measure each member's true replication lag by writing numbered rows, to verify the lag that is reported.
#
# The rows visible on a member just after a report give a lower bound for its lag, and those visible before the
# report give an upper bound.  A slow machine therefore only widens the bounds.
package QuorumLagTruth;

use strict;
use warnings;

use List::Util qw(first max min);
use Time::HiRes qw(time);

sub new
{
	my ($class, $cluster) = @_;

	$cluster->leader->safe_psql('postgres',
		'CREATE TABLE beat (id int PRIMARY KEY, filler text); ALTER TABLE beat ALTER filler SET STORAGE EXTERNAL');
	return bless { cluster => $cluster, last_id => 0, commits => [], shown => {} }, $class;
}

sub _lsn_number { my ($lsn) = @_; my ($high, $low) = split m{/}, $lsn; return hex($high) * 2**32 + hex($low) }

# Record the outcome of the previous INSERT, and send a new one with a row of about $bytes.  Sends nothing if
# $bytes is 0 or the previous INSERT is still waiting.
sub write_row
{
	my ($self, $leader, $bytes) = @_;
	my $session = $self->{session};

	if (my $commit = $self->{pending})
	{
		return if !$session->finished(0) && (!$leader || $leader == $self->{leader});
		delete $self->{pending};
		if (($session->{answer} // '') =~ m{^\w+/\w+$})
		{
			push @{ $self->{commits} }, { %$commit, acked_at => time(), lsn => _lsn_number($session->{answer}) };
		}
		else { delete $self->{session} }
	}
	return if !$bytes || !$leader;
	@$self{qw(session leader)} = ($self->{cluster}->session($leader), $leader)
	  if !$self->{session} || $leader != $self->{leader};
	$self->{pending} = { id => ++$self->{last_id}, sent_at => time() };
	$self->{session}
	  ->send("INSERT INTO beat VALUES ($self->{last_id}, repeat('x', $bytes)) RETURNING pg_current_wal_insert_lsn()");
	return;
}

sub commit_count { my ($self) = @_; return scalar @{ $self->{commits} } }

sub _record
{
	my ($self, $name, $id, $lsn) = @_;
	my $history = $self->{shown}{$name} //= [];
	my $before = $history->[-1] // { id => 0, lsn => 0 };

	# Never record a lower position.  After a restart, replay goes back to a checkpoint, but the other members
	# cannot know that immediately.
	push @$history, { at => time(), id => max($id, $before->{id}), lsn => max($lsn, $before->{lsn}) };
	return 1;
}

# Read the newest row and the WAL position of a member.  Returns false if it does not respond.
sub observe
{
	my ($self, $node) = @_;
	my ($id, $lsn) = split /\|/, $self->{cluster}->ask(
		$node, q{SELECT coalesce(max(id), 0),
		CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_flush_lsn() END FROM beat}
	) // return 0;

	return $self->_record($node->{quorum_name}, $id, _lsn_number($lsn));
}

# Record that a member has just been stopped.  It may have replayed all that was written until now.
sub observe_stop
{
	my ($self, $node) = @_;
	return $self->_record($node->{quorum_name}, $self->{last_id}, $self->_wal_end_bound);
}

# Return an upper bound for the end of WAL: the highest observed LSN plus 1 MB, which exceeds any row.
sub _wal_end_bound
{
	my ($self) = @_;
	return 2**20 + max(map { $_->[-1]{lsn} } values %{ $self->{shown} });
}

# Return the minimum lag (bytes, seconds) that a report made at time $at must show.  Commits of the preceding
# $slack seconds are ignored.
sub at_least
{
	my ($self, $name, $at, $slack) = @_;
	my $shown = $self->{shown}{$name}[-1];
	my ($newest, $oldest);

	for my $commit (reverse @{ $self->{commits} })
	{
		last if $commit->{id} <= $shown->{id};
		next if $commit->{acked_at} > $at - $slack;
		$newest //= $commit;
		$oldest = $commit;
	}
	return $oldest ? (max($newest->{lsn} - $shown->{lsn}, 1), $at - $slack - $oldest->{acked_at}) : (0, 0);
}

# Return the maximum lag (bytes, seconds) that a report made between $from and $to may show, given that its data
# may be $slack seconds old.
sub at_most
{
	my ($self, $name, $from, $to, $slack) = @_;
	my $before = first { $_->{at} < $from - $slack } reverse @{ $self->{shown}{$name} };
	my $missing = first { $_->{id} > $before->{id} } @{ $self->{commits} };

	# The reported lag may be measured from a sample taken shortly before the first unreplayed commit.
	return ($self->_wal_end_bound - $before->{lsn},
		$to - min($from - $slack, $missing ? $missing->{sent_at} - $slack / 3 : ()));
}

1;
