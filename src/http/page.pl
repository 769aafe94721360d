#!/usr/bin/perl
# page.pl
#	  Makes the style of a page a string of C; with a script also that, and the policy that lets a
#	  browser run this script and no other.
#
# usage: page.pl page.css [page.js] >parts.h
use strict;
use warnings;
use Digest::SHA qw(sha256_base64);

sub slurp
{
	my ($path) = @_;
	open(my $in, '<:raw', $path) or die "$path: $!\n";
	local $/ = undef;
	my $text = <$in>;
	close $in or die "$path: $!\n";
	return $text;
}

# One string for each line: compilers limit the length of one.
sub define
{
	my ($name, $text) = @_;
	my @lines = map { s/([\\"])/\\$1/gr =~ s/\t/\\t/gr } split /\n/, $text;
	return join " \\\n\t", "#define $name", map { qq{"$_\\n"} } @lines;
}

my ($style, $script) = map { slurp($_) } @ARGV;
print "/* Made by src/http/page.pl. */\n", define('PAGE_STYLE', $style), "\n";
exit 0 if !defined $script;
die "the script must be ASCII and must not end itself\n" if $script =~ m{[^\x00-\x7F]|</script}i;
my $hash = sha256_base64($script);
$hash .= '=' while length($hash) % 4;
print define('PAGE_SCRIPT', $script), "\n", qq{#define PAGE_SCRIPT_HASH "sha256-$hash"\n};
