# warnings.pl
#	  Prints each warning message and each Prometheus alert that no test covers.  Called by tidy.sh.
#
# A warning counts as covered if a test contains five consecutive words from the longest fixed part of its format
# string.
use strict;
use warnings;

sub text_of
{
	my ($path) = @_;
	open(my $file, '<', $path) or die "$path: $!\n";
	local $/ = undef;
	return scalar <$file>;
}

# Strip punctuation and escapes, so that a C string can be compared with a Perl pattern.
sub words
{
	return join ' ', '', (map { s/\\[nt]/ /gr =~ s/[^\w\s]/ /gr =~ s/^\s+|\s+$//gr =~ s/\s+/ /gr } @_), '';
}

my $code = join '', map { text_of($_) } glob 'test/t/*.pl test/perl/*.pm';
my $tests = words($code);
my $strings = qr/(?:\s*"(?:[^"\\]|\\.)*")+/;

sub is_named
{
	my ($piece) = @_;
	my @words = split ' ', words($piece);
	my $last = @words > 5 ? 4 : $#words;

	return grep { index($tests, " @words[ $_ .. $_ + $last ] ") >= 0 } 0 .. $#words - $last;
}

for my $path (glob 'src/*/*.c src/*/*/*.c')
{
	my $source = text_of($path);
	while ($source =~ /pg_log_warning\(($strings)|\bWARNING,\s*(?:[^";]*?errmsg\w*\()?($strings)/g)
	{
		my $line = 1 + (substr($source, 0, $-[0]) =~ tr/\n//);
		my $text = join('', ($1 // $2) =~ /"((?:[^"\\]|\\.)*)"/g) =~ s/^quorum: //r;
		my ($piece) = sort { length $b <=> length $a } split /%[-\d.*]*(?:ll?|z)?[a-zA-Z]|\\"/, $text or next;
		print "$path:$line: $text\n" if $piece =~ /\w{2}/ && !is_named($piece);
	}
}
for my $alert (text_of('docs/monitoring/alerts.yml') =~ /- alert: (\w+)/g)
{
	print "docs/monitoring/alerts.yml: $alert\n" if $code !~ /\b(?:alert|fires|is_firing)\(\s*'$alert'/;
}
