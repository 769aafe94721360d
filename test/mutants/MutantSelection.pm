# MutantSelection.pm
#	  Select subsets of the mutants, for runs that cannot afford all of them.
#
# Every mutant belongs to exactly one set:
#	safety	its description cites a rule of docs/internals/protocol.md
#	new		it was added or changed after a given commit
#	rest	all others
package MutantSelection;

use strict;
use warnings;
use Digest::SHA ();
use File::Temp ();
use List::Util qw(min);
use MutantList;

# Return a key for the mutant's name, edits and tests.  It stays the same if the code moves to another file.
sub signature
{
	my ($mutant) = @_;
	return join "\0", $mutant->{name}, (map { (@{ $_->{old} }, @{ $_->{new} }) } @{ $mutant->{edits} }),
	  map { $_->{call} } @{ $mutant->{kills} };
}

sub signatures_at
{
	my ($commit) = @_;
	my $directory = File::Temp->newdir;

	die "cannot read test/mutants of commit $commit\n"
	  if system('git', 'archive', "--output=$directory/list.tar", $commit, 'test/mutants') != 0
	  || system('tar', '-xf', "$directory/list.tar", '-C', "$directory") != 0;
	return { map { signature($_) => 1 } MutantList::read_all("$directory/test/mutants") };
}

sub in_set
{
	my ($name, $commit, @mutants) = @_;

	die "there is no set \"$name\": use safety, new or rest\n" if $name !~ /^(?:safety|new|rest)$/;
	return grep { MutantList::rules_of($_) } @mutants if $name eq 'safety';
	my $known = signatures_at($commit);
	return grep { !MutantList::rules_of($_) && ($known->{ signature($_) } ? 'rest' : 'new') eq $name } @mutants;
}

# Return a random sample.  It depends only on the seed and the names, so a new mutant leaves most of it
# unchanged.
sub sample
{
	my ($count, $seed, @mutants) = @_;
	my %key = map { $_->{name} => Digest::SHA::sha1("$seed $_->{name}") } @mutants;
	my @shuffled = sort { $key{ $a->{name} } cmp $key{ $b->{name} } } @mutants;

	return @shuffled[ 0 .. min($count, scalar @shuffled) - 1 ];
}

1;
