# PairList.pm
#	  Parse the names of fault pairs, and generate random pairs from a seed.
#
# A pair is written "CLUSTER FAULT SECONDS FAULT", such as "3 all:A-B 20 wal:C>A", and a single fault
# "CLUSTER FAULT".  The names are those of the simulator.  CLUSTER is 3, 5 or 2w (two servers and the
# witness C), followed by the members that run the last release, if any: "3/AC".  A leads at the start.
package PairList;

use strict;
use warnings;

use List::Util qw(any);

my @member_kinds = qw(down nostream noserve sessions hung disk copy);
my @link_kinds = qw(quorum wal all);
my $gap_s = 20;

# Random pairs cycle through these cluster types, so that any twelve consecutive pairs cover all of them.
my @clusters = qw(3 5 2w 3/A 3 5 2w 3/BC 3 2w/? 3/B 5/?);

# Return { cluster, letters, witness, released => { letter => 1 }, faults, gap_s }, or die.
sub parse
{
	my ($text) = @_;
	my ($cluster, $released, $first, $gap, $second) = $text =~ m{^(3|5|2w)(?:/([A-E]+))? (\S+)(?: (\d+) (\S+))?$}
	  or die "not a pair of faults: \"$text\"; an example is \"3 all:A-B 20 wal:C>A\"\n";
	my $pair = cluster_named($cluster);

	$pair->{released} = { map { $_ => 1 } split //, $released // '' };
	$pair->{faults} = [ map { parse_fault($_) } $first, $second // () ];
	$pair->{gap_s} = $gap // 0;
	my $why = obstacle($pair);
	die "cannot run \"$text\": $why\n" if $why;
	return $pair;
}

sub cluster_named
{
	my ($name) = @_;
	return { cluster => $name, letters => [ 'A' .. ($name eq '5' ? 'E' : 'C') ], witness => $name eq '2w' ? 'C' : '' };
}

# Parse a fault name into { name, kind, on }.  For a link fault, "to" is the member that "on" cannot reach,
# and "both" is true if the reverse direction is blocked too.
sub parse_fault
{
	my ($name) = @_;
	my ($kind, $on, $way, $to) = $name =~ /^([a-z]+):([A-E])(?:([->])([A-E]))?$/;

	die "no such fault: $name\n" if !$kind || !any { $_ eq $kind } $to ? @link_kinds : @member_kinds;
	return { name => $name, kind => $kind, on => $on, to => $to, both => $to && $way eq '-' };
}

# Return the reason why a fault of the pair could have no effect, or nothing.
sub obstacle
{
	my ($pair) = @_;
	my @faults = @{ $pair->{faults} };

	for my $fault (@faults)
	{
		my @named = ($fault->{on}, $fault->{to} // ());
		return 'the cluster has no such member'
		  if any { $_ gt $pair->{letters}[-1] } @named, keys %{ $pair->{released} };
		return 'a link has two ends' if @named == 2 && $named[0] eq $named[1];
		return 'a witness has no PostgreSQL'
		  if $fault->{kind} !~ /^(?:down|quorum)$/ && any { $_ eq $pair->{witness} } @named;
	}
	return if @faults < 2 || $faults[0]{on} ne $faults[1]{on} || any { $_->{to} } @faults;
	my $kinds = join ' ', sort map { $_->{kind} } @faults;
	return 'one fault hides the other' if $kinds =~ /down|^(\w+) \1$|^copy (?:disk|hung|sessions)$|^hung sessions$/;
	return;
}

sub pick { my (@from) = @_; return $from[ rand @from ] }

# Return the name of a random fault.  All kinds are equally likely, and the leader has double weight as a
# target.
sub draw_fault
{
	my (@letters) = @_;
	my $kind = pick(@member_kinds, @link_kinds);
	my ($on, $to) = map { pick('A', @letters) } 1, 2;

	return "$kind:$on" . ((any { $_ eq $kind } @link_kinds) ? pick('>', '-') . $to : '');
}

# Return $count distinct random pairs as text.  With the same seed, a smaller count yields a prefix of the
# list.
sub draw
{
	my ($seed, $count) = @_;
	my (@texts, %seen);

	srand $seed;
	while (@texts < $count)
	{
		my $cluster = $clusters[ @texts % @clusters ];
		my @letters = @{ cluster_named($cluster =~ s{/.*}{}r)->{letters} };

		$cluster =~ s/\?/join '', grep { rand() < 0.5 } @letters/e;
		my $text = join ' ', $cluster, draw_fault(@letters), pick(0, $gap_s), draw_fault(@letters);
		my $pair = eval { parse($text) } or next;
		next if keys %{ $pair->{released} } == @letters || $pair->{faults}[0]{name} eq $pair->{faults}[1]{name};
		push @texts, $text if !$seen{$text}++;
	}
	return @texts;
}

1;
