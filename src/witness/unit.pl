# unit.pl
#	Writes the directory of the programs, which BINDIR names, into a unit as systemd reads it.

use strict;
use warnings;

my $directory = $ENV{BINDIR} // die "unit.pl: BINDIR is not set\n";
$directory =~ s/([\\"])/\\$1/g;
$directory =~ s/%/%%/g;
while (<>)
{
	s/\@bindir\@/$directory/;
	print;
}
