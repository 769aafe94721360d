# QuorumState.pm
#	  What the state file of a node says: who it is, which version wrote it, what it has promised.
#
# The layout is that of src/net/state.c, around that of quorum_hard_state_encode().
package QuorumState;

use strict;
use warnings;

use Cwd ();
use QuorumNodes ();

# { format, cluster_id, system_identifier, node_id, uuid }; ids are bytes or numbers as in a
# Hello of QuorumWire.
sub of { my ($node) = @_; return in_directory($node->data_dir) }

sub content
{
	my ($file) = @_;
	open(my $in, '<:raw', $file) or die "$file: $!\n";
	local $/;
	return readline $in;
}

# Also has set_id => [ term, version ], left_out => { name => boolean } and votes_by => [ timeline, position ].
sub in_directory
{
	my ($directory) = @_;
	my $bytes = content("$directory/pg_quorum/state");

	# magic, version, inode and birth of three files, machine, path, payload
	my (undef, $payload) = unpack 'x8 x4 x48 x8 S</a L</a', $bytes;
	my ($major, $minor, $set, @votes_by, %state);
	($major, $minor, @state{qw(cluster_id system_identifier node_id uuid term vote recovering promise_us floor_tli floor_lsn)}, $set, @votes_by) =
	  unpack 'C C a16 Q< L< a16 L< L< C q< L< Q< S</a L< Q<', $payload;
	my ($set_term, $set_version, @members) = unpack 'L< L< x4 x8 C/(S</a)', $set;
	$state{set_id} = [ $set_term, $set_version ];
	$state{left_out} = { map { reverse unpack 'x6 C x20 S</a', $_ } @members };
	$state{votes_by} = \@votes_by;

	# The current ack_floor is in its own file, after the UUID and the value above (src/pg/wal/ack_floor.c).
	my $floor = "$directory/pg_quorum/pgsql_tmp.ack_floor";
	@state{qw(floor_tli floor_lsn confirmed_tli confirmed_lsn)} = unpack 'x32 (L x4 Q)2', content($floor) if ((stat $floor)[7] // 0) >= 64;
	$state{format} = "$major.$minor";
	return \%state;
}

# The node, which is stopped, has promised so many terms more.
sub promise_more
{
	my ($node, $terms) = @_;

	change($node, sub {
		my $at = 70 + unpack('x68 S<', $_[0]) + 4 + 46;
		substr($_[0], $at, 4) = pack 'L<', $terms + unpack 'L<', substr($_[0], $at, 4);
	});
}

# The node, which is stopped, was on another machine before.  Returns what stood for the one here; 0 = nothing does.
sub was_on
{
	my ($node, $machine) = @_;
	my $before;

	change($node, sub {
		$before = unpack 'x60 Q<', $_[0];
		substr($_[0], 60, 8) = pack 'Q<', $machine;
	});
	return $before;
}

# What release 1.2 noted about the place of such a node.
sub keep_note
{
	my ($node, $machine, $disk) = @_;

	QuorumNodes::write_file($node->data_dir . '/pg_quorum/disk', '>>', sprintf "%016x %016x %016x\n", $machine, $disk, 0);
	return;
}

# The node, whose data are a copy, takes them for its own: as on the clone of a whole machine, which nobody can tell from its original.
sub make_own
{
	my ($node) = @_;
	my $directory = $node->data_dir;

	change($node, sub {
		my ($path) = unpack 'x68 S</a', $_[0];
		my @inodes = map { (stat $_)[1] } $directory, "$directory/pg_quorum", "$directory/pg_quorum/state";
		$_[0] = substr($_[0], 0, 12) . pack('Q<6', map { ($_, 0) } @inodes) . substr($_[0], 60, 8)
		  . pack('S</a', Cwd::realpath($directory)) . substr($_[0], 70 + length $path);
	});
	return;
}

sub change
{
	my ($node, $how) = @_;
	my $file = $node->data_dir . '/pg_quorum/state';
	my $bytes = content($file);

	$how->($bytes);
	substr($bytes, -4) = pack 'L<', crc32c(substr($bytes, 0, -4));
	open(my $out, '+<:raw', $file) or die "$file: $!\n";    # the same inode
	print {$out} $bytes;
	truncate($out, length $bytes) or die "$file: $!\n";
	close($out) or die "$file: $!\n";
}

sub crc32c
{
	my $crc = 0xFFFFFFFF;

	for my $byte (unpack 'C*', $_[0])
	{
		$crc ^= $byte;
		$crc = $crc & 1 ? ($crc >> 1) ^ 0x82F63B78 : $crc >> 1 for 1 .. 8;
	}
	return $crc ^ 0xFFFFFFFF;
}

1;
