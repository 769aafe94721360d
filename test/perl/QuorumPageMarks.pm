# QuorumPageMarks.pm
#	  Check that test/deploy/pages/run.pl runs each command block of the manual, unless the block is annotated.
#
# A block in a language that QuorumPageBlocks.pm does not list is an error.  A command block is run unless one of
# these annotations (marks) precedes it:
#
#	<!-- run by FILE -->	the test FILE takes the commands from the page, with block.sh or QuorumPage.pm
#	<!-- not run: REASON -->
package QuorumPageMarks;

use strict;
use warnings;

use Exporter 'import';
use QuorumPageBlocks qw(has_commands read_file typed);

our @EXPORT_OK = qw(check_block print_untyped_blocks);

my %untyped;    # blocks that run.pl skips: make target or reason => [ page:line … ]

# Return true if the test $file extracts this block of $page, either as a whole or command by command.
sub takes_from_page
{
	my ($file, $page, $block) = @_;
	my $source = read_file($file);
	my $literal = qr/'((?:[^'\\]|\\.)+)'/;
	return 1 if grep { index($block->{text}, $_) >= 0 } $source =~ /block\.sh \Q$page\E $literal/g;

	# The deployment tests call block.sh through wrapper functions, whose first argument may be a host or a
	# Debian release.
	my @texts = $source =~ /\b(?:block|follow|_build)(?: [^'\s]+(?= '))? (?|$literal|([\w.=-]+))/g;
	return 1 if $source =~ /block\.sh \Q$page\E "\$/ && grep { /[ .=-]/ && index($block->{text}, $_) >= 0 } @texts;
	return 0 if $source !~ /QuorumPage->new\([^)]*'\Q$page\E'/;
	return 1 if grep { index($block->{text}, $_) >= 0 } $source =~ /->block\(\s*$literal/g;

	my $begins = join '|', map { quotemeta s/\\'/'/gr } $source =~ /->command\(\s*$literal/g;
	my @commands = map { $_->[2] =~ s/\\\n\s*//gr } typed($block->{text});
	return $begins ne '' && @commands && !grep { !/^(?:$begins)/ } @commands;
}

# Return the make command that runs a test file, or undef if none is known.
sub target_of
{
	my ($file) = @_;
	return "make test ONLY=$1" if $file =~ m{^test/t/(\d+)_};
	return 'make packages-test' if $file =~ m{^test/deploy/packages/};
	return 'make kubernetes-test' if $file eq 'test/deploy/lab.sh';
	return "make $1-test" if $file =~ m{^test/deploy/(ansible|kubernetes|podman|rpm)\.sh$};
	return;
}

# Validate a block's annotation and record it in %untyped.  Returns an error message, or undef if it is valid.
sub check_mark
{
	my ($page, $block) = @_;
	my $runner = $block->{mark};

	if (my ($file) = $block->{mark} =~ /^run by (.*)/)
	{
		$runner = target_of($file) // return "no make target is known to run $file";
		return "$file does not take this block from the page" if !takes_from_page($file, $page, $block);
	}
	push @{ $untyped{$runner} }, "$page:$block->{line}";
	return;
}

# Return an error message if a block is neither run by run.pl nor validly annotated.  $stage is the page's entry
# in stages.txt, or undef.
sub check_block
{
	my ($page, $block, $stage) = @_;

	if (has_commands($block))
	{
		return check_mark($page, $block) if $block->{mark};
		return $stage && ($stage->{cluster} || @{ $stage->{hosts} }) ? undef : "stages.txt has no hosts for $page";
	}
	return "unknown language \"$block->{language}\"" if $block->{language} !~ /^(?:text|ini|yaml)$/;
	return if $block->{language} ne 'text';

	# Detect commands mislabelled as "text".  A usage synopsis, recognized by its square brackets, is allowed.
	my $is_command =
	  $block->{text} =~ /^[a-z]*(?:\$|=#) /m || $block->{text} =~ /\A(?:[a-z]*#|sudo|psql|pg_ctl|pg_quorum) [^\[]*\z/;
	return $is_command ? 'these are commands, but "text" marks them as output' : undef;
}

# Prints the marked blocks that check_block() has accepted, as TAP comments.
sub print_untyped_blocks
{
	print "# Blocks that are not typed here, by what runs them:\n" if %untyped;
	print "#   $_: @{ $untyped{$_} }\n" for sort keys %untyped;
	return;
}

1;
