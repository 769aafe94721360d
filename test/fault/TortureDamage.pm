# TortureDamage.pm
#	  A crash after which acknowledged WAL of one member is damaged (rule P15).
#
# The cluster survives one damaged disk, so this fault waits until all others have ended, like a
# disk that lies (TorturePower.pm).  It then does its worst: another standby is behind, and the
# members with intact WAL start last.  In a second fault, the operator forces the damaged member
# (rule P16).  Clients write throughout, and each round ends with amcheck and "check --data".
#
# With five voters, a third fault has such rounds: a leader crashes, returns as a standby, and is
# then cut off together with its successor, so that both have to be rewound (rules W21 and W22).
# This module is a part of TortureNemesis.pm.
package TortureDamage;

use strict;
use warnings;
use File::Copy ();
use QuorumNodes ();
use QuorumState ();
use QuorumWalDamage ();
use TortureFiles;
use TortureJudge ();

# Seconds between the acknowledgement of the damaged WAL and the crash.
my $age = 1.0;

sub damage_menu { return ([ 3, 'damage_wal' ], [ 2, 'force_damaged' ]) }

sub zone_menu { return [ 8, 'crash_and_cut_pair' ] }

sub damage_wal
{
	my ($self) = @_;
	return $self->when_whole('begin_damage', 'WAL is going to be damaged');
}

sub keep_down
{
	my ($self, @nodes) = @_;
	$self->{reviving}{ $_->{name} } = 1 for @nodes;
	1 while grep { $self->{cluster}->signal_all($_, 'KILL') } @nodes;
	$self->wait_gone($_) for @nodes;
	return;
}

# With only two servers, the leader would continue alone, and its disk would have the only copy.
sub begin_damage
{
	my ($self, $course, $leader) = @_;
	my @standbys = grep { $_ != $leader } $self->{cluster}->nodes;
	my @behind = @standbys > 1 && $self->draw(4) ? splice(@standbys, $self->draw(scalar @standbys), 1) : ();

	@$course{qw(step host behind)} = ('lying', $self->draw(2) ? $leader : $self->pick(@standbys), \@behind);
	$self->keep_down(@behind);
	$self->later($self->between(0.5, 1.5), 'the place of the damage is chosen', sub { $self->aim($course, $leader) });
	return;
}

# Choose a record that the victim has flushed.
sub aim
{
	my ($self, $course, $leader) = @_;
	my (undef, $text) = $self->{answer}->(
		$leader, q{SELECT lsn, file_name, file_offset
		FROM pg_logical_emit_message(true, 'torture', repeat('x', 200)) lsn, pg_walfile_name_offset(lsn - 100)});
	my ($lsn, @place) = $text =~ m{^(\w+/\w+)\|(\w{24})\|(\d+)$}m;

	if ($lsn && $course->{host} != $leader)
	{
		(undef, $text) = $self->{answer}->($course->{host}, "SELECT pg_last_wal_receive_lsn() >= '$lsn'");
		undef $lsn if $text !~ /^t$/m;
	}
	$self->later($age, "crash of $course->{host}{name}", sub { $self->crash_with_damage($course, $lsn, @place) });
	return;
}

# Return true if recovery reads the WAL before $lsn, and another member has that WAL too.
sub can_damage
{
	my ($self, $victim, $lsn) = @_;
	my (undef, $text) = QuorumNodes::run($self->{cluster}->bin('pg_controldata'), '-D', $victim->{dir});
	my ($redo) = $text =~ /REDO location: +(\S+)/ or return 0;
	my ($redo_file) = $text =~ /REDO WAL file: +(\S+)/;

	return
		 $self->{writes}
	  && -e "$victim->{dir}/pg_wal/$redo_file"
	  && TortureFiles::position($redo) + 8192 < TortureFiles::position($lsn)
	  && !grep { $_ } values %{ QuorumState::in_directory($victim->{dir})->{left_out} };
}

sub damage
{
	my ($self, $victim, $lsn, $place, $kind) = @_;

	unlink glob("$victim->{undo}/*");
	QuorumWalDamage::apply("$victim->{dir}/pg_wal/$place->[0]", $place->[1], $kind);
	$self->say_so("WAL of $victim->{name} before $lsn: $kind");
	$self->{count}{"WAL damage ($kind)"}++;
	$self->{damaged}{ $victim->{name} }++;
	return;
}

sub crash_with_damage
{
	my ($self, $course, $lsn, $file, $offset) = @_;
	my $victim = $course->{host};
	my @first = ($victim, @{ $course->{behind} });
	my %is_first = map { $_ => 1 } @first;
	my @intact = $self->draw(4) ? grep { !$is_first{$_} } $self->{cluster}->nodes : ();
	my $kind = $self->pick(QuorumWalDamage::kinds());

	$self->keep_down($victim, @intact);
	$self->damage($victim, $lsn, [ $file, $offset ], $kind) if $lsn && $self->can_damage($victim, $lsn);
	delete $self->{reviving}{ $_->{name} } for @first;
	$self->later(
		$self->between(0, 10),
		'the intact members may start',
		sub { delete $self->{reviving}{ $_->{name} } for @intact });
	$course->{step} = 'damaged';
	return;
}

sub force_damaged
{
	my ($self) = @_;
	return $self->when_whole('write_pages_ahead', 'a leader is going to lose WAL, and to be forced');
}

# The leader changes pages that its clients use, and writes them.  No standby receives that WAL, so its loss takes no
# acknowledged commit with it.  The old control file makes it a crash just before the end of the checkpoint.
# The large message keeps the pages' LSNs after the next checkpoints, so that new records carry no page image.
sub write_pages_ahead
{
	my ($self, $course, $leader) = @_;
	my $control = "$leader->{log}.control";

	@$course{qw(step host)} = ('lying', $leader);
	($course->{led}) = $self->served;
	$self->{cluster}->network->drop($leader->{number}, $_->{number}, 100, $leader->{port})
	  for $self->other_nodes($leader);
	File::Copy::copy("$leader->{dir}/global/pg_control", $control) or die "$control: $!\n";
	my (undef, $text) = $self->{answer}->(
		$leader, q{BEGIN;
		SELECT lsn, file_name, file_offset
		FROM pg_logical_emit_message(false, 'torture', repeat('x', 40000)) lsn, pg_walfile_name_offset(lsn - 10000);
		DO $$BEGIN PERFORM pg_logical_emit_message(false, 'torture', repeat('x', 4000000)); END$$;
		INSERT INTO drill SELECT generate_series(-20, -1);
		INSERT INTO ledger SELECT id FROM ledger ORDER BY ctid DESC LIMIT 50;
		ROLLBACK; CHECKPOINT});
	my ($lsn, @place) = $text =~ m{^(\w+/\w+)\|(\w{24})\|(\d+)$}m;

	$self->later($age, 'crash of every node', sub { $self->crash_before_force($course, $control, $lsn, @place) });
	return;
}

sub crash_before_force
{
	my ($self, $course, $control, $lsn, @place) = @_;
	my $victim = $course->{host};
	my $file = "$victim->{dir}/global/pg_control";

	$self->keep_down($victim, $self->other_nodes($victim));
	$self->{cluster}->network->heal;
	$course->{step} = 'damaged';
	rename $file, "$file.new" or die "$file: $!\n";
	File::Copy::copy($control, $file) or die "$file: $!\n";
	if (   !$lsn
		|| ($self->served)[0] != $course->{led}
		|| !$self->can_damage($victim, $lsn)
		|| QuorumState::in_directory($victim->{dir})->{floor_lsn} < TortureFiles::position($lsn))
	{
		rename "$file.new", $file or die "$file: $!\n";
		delete $self->{reviving}{ $_->{name} } for $self->{cluster}->nodes;
		return;
	}
	unlink "$file.new";
	$self->damage($victim, $lsn, \@place, 'zeroed');
	delete $self->{reviving}{ $victim->{name} };
	$self->force_until($victim, time + 30);
	return;
}

# The others return after the clients have had their chance.  One comes first, so that they elect no other leader.
sub force_until
{
	my ($self, $victim, $limit) = @_;
	my ($first, @rest) = $self->other_nodes($victim);

	$self->revive($victim);
	$self->{answer}->($victim, "SELECT quorum.force('$victim->{name}')");
	my (undef, $role) = $self->{answer}->($victim, 'SELECT role FROM quorum.status');
	if ($role !~ /^leader$/m && time < $limit)
	{
		return $self->later(0.5, "force $victim->{name}", sub { $self->force_until($victim, $limit) });
	}
	$self->{count}{'forced after damage'}++ if $role =~ /^leader$/m;
	$self->later(2, "$first->{name} may start", sub { delete $self->{reviving}{ $first->{name} } });
	$self->later(
		$self->between(4, 12),
		'the others may start',
		sub { delete $self->{reviving}{ $_->{name} } for @rest });
	return;
}

sub crash_and_cut_pair
{
	my ($self) = @_;
	return $self->when_whole('crash_in_checkpoint', 'a leader is going to crash, and to be cut off with the next one');
}

# The standbys receive all of the leader's WAL, so that it usually returns without a rewind.
sub crash_in_checkpoint
{
	my ($self, $course, $leader) = @_;

	@$course{qw(step host)} = ('lying', $leader);
	kill 'STOP', $self->processes_of($leader, 'checkpointer');
	$self->{answer}->($leader, 'SELECT pg_switch_wal()');
	$self->{answer}
	  ->($leader, q{SELECT count(pg_logical_emit_message(true, 'torture', '')) FROM generate_series(1, 50000)});
	kill 'STOP', $self->processes_of($leader, 'backend');
	$self->later(
		0.5,
		"kill -9 of everything of $leader->{name}",
		sub {
			$self->{cluster}->signal_all($leader, 'KILL');
			@$course{qw(step begin until)} = ('calm', 'cut_off_pair', time + 60);
		});
	return;
}

# Only the pair gets a checkpoint, and then a change of pages that no client writes.  The heartbeats are cut last, so
# that the leader has time for both.  It dies before another checkpoint, and the standby writes the pages.
sub cut_off_pair
{
	my ($self, $course, $leader) = @_;
	my $standby = $course->{host} != $leader ? $course->{host} : $self->pick($self->other_nodes($leader));
	my @others = grep { $_ != $standby } $self->other_nodes($leader);
	my $network = $self->{cluster}->network;

	$course->{step} = 'lying';
	$self->{cluster}->psql($leader, 'CHECKPOINT');    # so that the next one is short
	$network->drop($leader->{number}, $_->{number}, 100, $leader->{port}) for @others;
	$self->{cluster}->psql($leader, 'CHECKPOINT');
	kill 'STOP', $self->processes_of($leader, 'checkpointer');
	$self->{answer}->($leader, 'UPDATE untouched SET n = n + 1');
	$self->{cluster}->signal_all($leader, 'KILL');
	$self->ask($standby, 'CHECKPOINT');
	for my $one ($leader->{number}, $standby->{number})
	{
		$network->drop(@$_, 100) for map { ([ $one, $_->{number} ], [ $_->{number}, $one ]) } @others;
	}
	$self->say_so("cut $leader->{name} and $standby->{name} off");
	$self->later($self->between(5, 8), 'the network heals', sub { $network->heal; $course->{step} = 'damaged' });
	return;
}

# Return the members that have lost their own WAL, and have not been cloned yet.
sub awaiting_clone
{
	my ($self) = @_;
	return grep { -e "$_->{dir}/pg_quorum/pgsql_tmp.damage.pages_ahead" } $self->{cluster}->nodes;
}

# Every member counts as undamaged again.  A later clone or vacuum could hide corruption from the final check.
sub check_after_repair
{
	my ($self, $leader) = @_;

	push @{ $self->{corruption} }, TortureJudge::amcheck($self->{cluster}, $_) for $self->{cluster}->nodes;
	push @{ $self->{differences} }, TortureJudge::check_data($self->{cluster}, $leader);
	$self->{count}{'rounds checked'}++;
	return;
}

# Return the log lines in which a member reports a loss that no damage explains.
sub false_alarms
{
	my ($self) = @_;
	my @alarms;

	for my $node ($self->{cluster}->nodes)
	{
		my @lines = QuorumNodes::read_lines($node->{log});
		my @losses = grep { /WARNING: .* has lost WAL that it may have acknowledged/ } @lines;

		push @alarms, map { "$node->{name}: $_" } grep { /WARNING: .* keeps its data, and is not rewound/ } @lines;
		push @alarms, map { "$node->{name}: $_" } @losses if @losses > ($self->{damaged}{ $node->{name} } // 0);
	}
	return @alarms;
}

1;
