#!/usr/bin/perl
# reference.pl
#	Prints docs/command.md with its "text" blocks renewed from the program: perl src/bin/reference.pl PROGRAM < docs/command.md
#
# The first line of a block says what it contains: "pg_quorum NAME:" for the help of a subcommand, "Where to connect" or
# "Exit codes:".  Fails if a subcommand has no block.
use strict;
use warnings;

use Text::Wrap qw(wrap);

my ($program) = @ARGV;
my $connection_options = qr/^Where to connect \(one .*?^Passwords [^\n]*\n/ms;

sub output
{
	my @arguments = @_;

	open(my $pipe, '-|', $program, @arguments) or die "$program: $!\n";
	my $text = do { local $/; readline $pipe };
	close $pipe or die "$program @arguments has failed\n";
	return $text;
}

# The help, and the entries of the option table that it does not name.  What all subcommands share stands once on the page.
sub reference
{
	my ($subcommand) = @_;
	my $text = output($subcommand, '--help');
	my @unnamed =
	  grep { $_ ne '--help' && $text !~ /\Q$_\E(?![\w-])/ } output($subcommand, '--list-options') =~ /^([\w-]+)/mg;

	$text =~ s/$connection_options//;
	$text =~ s/^Exit codes: 0 success, 1 (?:failed|refused|refused or failed),[^.]*\.\n\z//m;
	$text .= "\n" . wrap('', '', 'Also accepted: ' . join(', ', @unnamed)) . ".\n" if @unnamed && $subcommand ne 'psql';
	return $text =~ s/\n{3,}/\n\n/gr =~ s/\n+\z/\n/r;
}

local $ENV{LC_ALL} = 'C';
my $page = do { local $/; readline STDIN };
my $overview = output('--help');
my %blocks = map { ("pg_quorum $_:" => reference($_)) } $overview =~ /^  ([a-z]+) {2,}\S/mg;
($blocks{'Where to connect'}) = output('status', '--help') =~ /($connection_options)/;
($blocks{'Exit codes:'}) = $overview =~ /^(Exit codes:.*)/ms;

for my $start (sort keys %blocks)
{
	$page =~ s/^```text\n\K\Q$start\E.*?(?=^```$)/$blocks{$start}/ms
	  or die "the page has no block that begins with \"$start\"\n";
}
print $page;
