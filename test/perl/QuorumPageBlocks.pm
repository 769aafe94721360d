# QuorumPageBlocks.pm
#	  Reads the code blocks of README.md and docs/*.md for test/deploy/pages/run.pl.
#
#	```, ```sh	shell: "beta$ command" is typed on beta, "beta=# SELECT 1" into psql there; what follows is
#				the output.  Without a prompt the whole block is pasted.
#	```sql		typed into psql on the leader
#	```text		the output of the block above, or a synopsis; ```ini and ```yaml are files
package QuorumPageBlocks;

use strict;
use warnings;

use Exporter 'import';

our @EXPORT_OK = qw(blocks has_commands read_file typed);

sub read_file { open(my $in, '<', $_[0]) or return ''; local $/; return readline $in }

# Return the code blocks of a page.  Each has its line number, language, unindented text, the "run by" or "not
# run" annotation above it (mark), and the anchors of all preceding headings.
sub blocks
{
	my ($page) = @_;
	my (@blocks, @anchors, $block, $mark);
	my $number = 0;

	for my $line (split /\n/, read_file(-e $page ? $page : "docs/$page"))
	{
		$number++;
		if ($block && $line =~ /^\s*```$/) { push @blocks, $block; undef $block; undef $mark }
		elsif ($block) { $block->{text} .= $line =~ s/^ {0,$block->{indent}}//r . "\n" }
		elsif ($line =~ /^(\s*)```(\w*)$/)
		{
			$block = {
				indent => length $1,
				language => $2,
				line => $number,
				anchors => [@anchors],
				text => '',
				mark => $mark
			};
		}
		elsif ($line =~ /^\s*<!-- ((?:run by|not run:) \S.*) -->$/) { $mark = $1 }
		elsif ($line =~ /\S/) { undef $mark; push @anchors, lc($1) =~ s/[^\w -]//gr =~ tr/ /-/r if $line =~ /^#+ (.*)/ }
	}
	return @blocks;
}

sub has_commands { return $_[0]{language} =~ /^(?:|sh|sql)$/ }

# Parse a block with prompts.  Returns [ host, user or "psql", command, expected output ] for each command.
sub typed
{
	my ($text, $here, $user) = @_;
	my @commands;

	for my $line (split /\n/, $text)
	{
		my $last = $commands[-1];
		if ($line =~ /^([a-z]*)(\$|=?#) +(.*)/)
		{
			push @commands,
			  [ $1 || $here, { '$' => $user // 'postgres', '#' => 'root', '=#' => 'psql' }->{$2}, $3, '' ];
		}
		elsif (!$last) { return }
		elsif ($last->[3] eq '' && ($last->[1] eq 'psql' ? $last->[2] !~ /;\s*$/ : $last->[2] =~ /\\$/))
		{
			$last->[2] .= "\n$line";
		}
		else { $last->[3] .= "$line\n" }
	}
	return @commands;
}

1;
