# QuorumMedian.pm
#	  Summarize repeated benchmark measurements by their median and its confidence interval.
package QuorumMedian;

use strict;
use warnings;

use Exporter qw(import);

our @EXPORT = qw(median with_interval);

use constant RESAMPLES => 4000;

sub median
{
	my @sorted = sort { $a <=> $b } @_;
	return ($sorted[ $#sorted / 2 ] + $sorted[ @sorted / 2 ]) / 2;
}

# Return the median and the bounds of its 95 % bootstrap confidence interval.
sub with_interval
{
	my (@values) = @_;
	my @medians = sort { $a <=> $b } map {
		median(map { $values[ rand @values ] } @values)
	} 1 .. RESAMPLES;
	return (median(@values), $medians[ RESAMPLES * 0.025 ], $medians[ RESAMPLES * 0.975 ]);
}

1;
