# QuorumWalDamage.pm
#	  The ways in which a disk damages a WAL segment of a stopped server.
package QuorumWalDamage;

use strict;
use warnings;

my $page = 8192;

sub kinds { return qw(zeroed changed truncated deleted) }

# Make the WAL at this offset of the segment unreadable.
sub apply
{
	my ($path, $offset, $kind) = @_;

	return unlink($path) || die "$path: $!\n" if $kind eq 'deleted';
	return truncate($path, $offset) || die "$path: $!\n" if $kind eq 'truncated';

	# No record leaves more than seven bytes unused.
	my $length = $kind eq 'zeroed' ? $page : 8;
	$offset -= $offset % $length;
	open(my $file, '+<:raw', $path) or die "$path: $!\n";
	sysseek($file, $offset, 0) or die "$path: $!\n";
	sysread($file, my $bytes, $length) or die "$path: $!\n";
	sysseek($file, $offset, 0) or die "$path: $!\n";
	syswrite($file, $kind eq 'zeroed' ? "\0" x $length : ~$bytes) or die "$path: $!\n";
	return close($file) || die "$path: $!\n";
}

1;
