#!/usr/bin/perl
# reference.pl
#	Prints docs/command.md with its "text" blocks renewed from the program: perl src/bin/reference.pl PROGRAM < docs/command.md
#
# The first line of a block says what it contains: "pg_quorum NAME:" for the help of a subcommand, "Where to connect",
# "Common options:" or "Exit codes:".  Fails if a subcommand has no block.
use strict;
use warnings;

use Text::Wrap qw(wrap);

my ($program) = @ARGV;
my $connection_options = qr/^Where to connect \(one .*?^Passwords [^\n]*\n/ms;
my $option_entry = qr/^ {2,6}(?:-\w, )?--.*\n(?: {20,}.*\n)*/m;

sub output
{
	my @arguments = @_;

	open(my $pipe, '-|', $program, @arguments) or die "$program: $!\n";
	my $text = do { local $/; readline $pipe };
	close $pipe or die "$program @arguments has failed\n";
	return $text;
}

sub words { my ($text) = @_; return join ' ', split ' ', $text }

# Return the options that at least three subcommands describe in the same words, as a hash from the words to the entry.
sub common_options
{
	my @subcommands = @_;
	my (%count, %common);

	for my $entry (map { output($_, '--help') =~ s/$connection_options//r =~ /$option_entry/g } sort @subcommands)
	{
		$common{ words($entry) } = $entry if ++$count{ words($entry) } == 3;
	}
	return \%common;
}

# The help, and the entries of the option table that it does not name.  What subcommands share stands once on the page.
sub reference
{
	my ($subcommand, $common) = @_;
	my $text = output($subcommand, '--help');
	my @unnamed =
	  grep { $_ ne '--help' && $text !~ /\Q$_\E(?![\w-])/ } output($subcommand, '--list-options') =~ /^([\w-]+)/mg;
	my @moved;

	$text =~ s/$connection_options//;
	for my $entry (grep { $common->{ words($_) } } $text =~ /$option_entry/g)
	{
		my ($short, $long) = $entry =~ /^ +(?:(-\w), )?(--[\w-]+)/;

		$text =~ s/\Q$entry\E//;
		push @moved, $short ? "$long ($short)" : $long;
	}
	$text =~ s/^Changes need a superuser: .*\n//m;
	$text =~ s/^Exit codes: 0 \w+, 1 (?:degraded|failed|refused|refused or failed|failed or refused),[^.]*\.\n//m;
	$text =~ s/^Exit codes: 0 \w+, 1 ([^,]*),\s2\sno\sleader,[^.]*\.$/Exit code 1: $1./m;
	$text .= "\nCommon options: " . join(', ', @moved) . ".\n" if @moved;
	$text .= "\n" . wrap('', '', 'Also accepted: ' . join(', ', @unnamed)) . ".\n" if @unnamed && $subcommand ne 'psql';
	return $text =~ s/\n{3,}/\n\n/gr =~ s/\n+\z/\n/r;
}

local $ENV{LC_ALL} = 'C';
my $page = do { local $/; readline STDIN };
my $overview = output('--help');
my @subcommands = $overview =~ /^  ([a-z]+) {2,}\S/mg;
my $common = common_options(@subcommands);
my %blocks = map { ("pg_quorum $_:" => reference($_, $common)) } @subcommands;
$blocks{'Common options:'} = join '', "Common options:\n", @$common{ sort keys %$common };
($blocks{'Where to connect'}) = output('status', '--help') =~ /($connection_options)/;
($blocks{'Exit codes:'}) = $overview =~ /^(Exit codes:.*)/ms;

for my $start (sort keys %blocks)
{
	$page =~ s/^```text\n\K\Q$start\E.*?(?=^```$)/$blocks{$start}/ms
	  or die "the page has no block that begins with \"$start\"\n";
}
print $page;
