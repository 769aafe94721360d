# RecycledWal.pm
#	  Add or remove recycled WAL segments, to imitate the pg_wal of a server that has been busy.
#
# A recycled segment is a file in pg_wal that is named for a future position.  Segments that are taken
# away move to a spare directory, so that they need not be written again.  The server must be down or
# nearly idle: the segment after the current one is never touched.
package RecycledWal;

use strict;
use warnings;
use IO::Handle ();

my $segment_size = 16 * 1024 * 1024;
my $segments_per_id = 2**32 / $segment_size;

sub number_of { my ($name) = @_; return hex(substr $name, -16, 8) * $segments_per_id + hex(substr $name, -8) }

sub segments_of
{
	my ($node) = @_;
	return grep { m{/[0-9A-F]{24}$} } glob "$node->{dir}/pg_wal/*";
}

# Move the recycled segments of $node to the directory $spare.  $current names the segment being written.
sub remove
{
	my ($node, $current, $spare) = @_;

	mkdir $spare;
	for my $path (grep { number_of($_) > number_of($current) + 1 } segments_of($node))
	{
		my $inode = (stat $path)[1] // next;
		rename $path, "$spare/$inode";
	}
	return;
}

# Make sure that $node has $count recycled segments on the timeline of $current.
sub provide
{
	my ($node, $current, $spare, $count) = @_;

	remove($node, $current, $spare);
	my @files = glob "$spare/*";
	for my $number (map { number_of($current) + 1 + $_ } 1 .. $count)
	{
		my $file = shift(@files) // write_segment("$spare/new");
		my $name = sprintf '%.8s%08X%08X', $current, $number / $segments_per_id, $number % $segments_per_id;

		link $file, "$node->{dir}/pg_wal/$name" or $!{EEXIST} or die "$name: $!\n";
		unlink $file;
	}
	return;
}

sub write_segment
{
	my ($path) = @_;

	open(my $out, '>', $path) or die "$path: $!\n";
	(syswrite($out, "\0" x $segment_size) // 0) == $segment_size and $out->sync and close $out or die "$path: $!\n";
	return $path;
}

1;
