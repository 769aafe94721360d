# TortureDamage.pm
#	  A crash after which acknowledged WAL of one member is damaged (rule P15).
#
# The cluster survives one damaged disk, so this fault waits until all others have ended, like a
# disk that lies (TorturePower.pm).  It then does its worst: another standby is behind, and the
# members with intact WAL start last.  This module is a part of TortureNemesis.pm.
package TortureDamage;

use strict;
use warnings;
use QuorumNodes ();
use QuorumState ();
use QuorumWalDamage ();
use TortureFiles;

# Seconds between the acknowledgement of the damaged WAL and the crash.
my $age = 1.0;

sub damage_menu { return [ 3, 'damage_wal' ] }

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

	return
		 $self->{writes}
	  && TortureFiles::position($redo) + 8192 < TortureFiles::position($lsn)
	  && !grep { $_ } values %{ QuorumState::in_directory($victim->{dir})->{left_out} };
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
	if ($lsn && $self->can_damage($victim, $lsn))
	{
		unlink glob("$victim->{undo}/*");
		QuorumWalDamage::apply("$victim->{dir}/pg_wal/$file", $offset, $kind);
		$self->say_so("WAL of $victim->{name} before $lsn: $kind");
		$self->{count}{"WAL damage ($kind)"}++;
		$self->{damaged}{ $victim->{name} }++;
	}
	delete $self->{reviving}{ $_->{name} } for @first;
	$self->later(
		$self->between(0, 10),
		'the intact members may start',
		sub { delete $self->{reviving}{ $_->{name} } for @intact });
	$course->{step} = 'damaged';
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
