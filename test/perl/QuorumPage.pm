# QuorumPage.pm
#	  Extract commands from the manual, so that tests run them verbatim except for substitutions such as paths.
#
#   my $page = QuorumPage->new('backup.md', 'pitr.md');     # undef if a page is missing
#   $page->command('pg_quorum join', '/srv/pg' => $directory);
#   $page->block('patronictl pause', ...);                  # all commands of the block with that text
#   $page->file('[global]', '/repo' => $repository);        # a configuration file
#   $page->option('--command=', '/srv/pg' => $directory);   # `--option='value'` in a table
#   $page->left;                                            # commands that command() has not returned
package QuorumPage;

use strict;
use warnings;

use Carp;
use FindBin ();

sub new
{
	my ($class, @names) = @_;
	my $text = '';

	for my $name (@names)
	{
		my ($file) = grep { -f } map { "$FindBin::RealBin/../../$_" } "docs/$name", $name;

		return if !defined $file;
		open(my $in, '<', $file) or croak "$file: $!";
		$text .= do { local $/; <$in> };
		close $in;
	}
	my @blocks = grep { defined } $text =~ /^```(?:(?!ini)\w+\n.*?|(?:ini)?\n(.*?))^```$/msg;
	my @options = $text =~ /\| `(--[^`]*)` \|/g;
	return bless {
		name => "@names",
		options => \@options,
		blocks => \@blocks,
		commands => [ map { commands_of($_) } @blocks ],
		run => {}
	}, $class;
}

# Return the commands of a code block.  If it has prompts, such as "alpha$ ", the other lines are output.
sub commands_of
{
	my ($block) = @_;
	my @lines = split /\n/, $block =~ s/\\\n\s*//gr;
	my @typed = map { /^[a-z]*\$ +(.*)/ ? $1 : () } @lines;

	return @typed ? @typed : grep { /^(?:pg_|barman |pgbackrest )/ } @lines;
}

# Return the only command that starts with $begin, after applying the substitutions in %places.
sub command
{
	my ($self, $begin, %places) = @_;
	my $found = $self->_only($self->{commands}, $begin);

	$self->{run}{$found} = 1;
	return $self->_moved($found, %places);
}

# Return the commands of the only block that contains $text, without prompts.
sub block
{
	my ($self, $text, %places) = @_;
	my @found = grep { index($_, $text) >= 0 } @{ $self->{blocks} };

	croak "$self->{name} has " . @found . " blocks with \"$text\"" if @found != 1;
	return split /\n/, $self->_moved(join("\n", commands_of($found[0])), %places);
}

# Return the whole text of the only block that starts with $begin, such as a configuration file.
sub file
{
	my ($self, $begin, %places) = @_;
	return $self->_moved($self->_only($self->{blocks}, $begin), %places);
}

# Return the command-line option that starts with $begin from a table of the page, without shell quotes.
sub option
{
	my ($self, $begin, %places) = @_;
	return $self->_moved($self->_only($self->{options}, $begin), %places) =~ tr/'//dr;
}

sub _only
{
	my ($self, $all, $begin) = @_;
	my @found = grep { index($_, $begin) == 0 } @$all;

	croak "$self->{name} has " . @found . " pieces that begin with \"$begin\"" if @found != 1;
	return $found[0];
}

sub _moved
{
	my ($self, $text, %places) = @_;
	my $places = join '|', map { quotemeta } sort { length $b <=> length $a } keys %places;

	for my $place (keys %places) { croak "\"$place\" is not in: $text" if index($text, $place) < 0 }
	return %places ? $text =~ s/($places)/$places{$1}/gr : $text;
}

sub left
{
	my ($self) = @_;
	return grep { !$self->{run}{$_} } @{ $self->{commands} };
}

1;
