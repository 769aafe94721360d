# QuorumDumps.pm
#	  Compare the pg_dump output of two servers, ignoring a list of expected differences.
package QuorumDumps;

use strict;
use warnings;

use List::Util ();
use QuorumByCommand;
use Test::More;

# Differences expected after any major upgrade.  Each entry has an explanation and a function that normalizes an
# object's text in $_.  The function receives the object's name and all objects of the dump.
my @of_any_upgrade = (
	[ 'Each cluster has members, settings and leases of its own.', sub { $_ = '' if $_[0] =~ /; Schema: quorum;/ } ],
	[
		'From 16 on the query of a view does not name its only table before each column.',
		sub {
			s/(?<![\w."])(?!public\.|pg_catalog\.)(?:[a-z_]\w*|"[^"]+")\.(?=[a-z_"])//g
			  if $_[0] =~ /; Type: (?:(?:MATERIALIZED )?VIEW|RULE);/;
		}
	],
	[ 'From 16 on XMLSERIALIZE prints its default.', sub { s/ NO INDENT\)/)/g } ],
	[
		'From 17 on MAINTAIN is one of all rights on a table, and an owner has it.',
		sub {
			s/^(?:GRANT|REVOKE|ALTER DEFAULT).*\K,MAINTAIN//mg;
			s/SELECT,INSERT,REFERENCES,DELETE,TRIGGER,TRUNCATE,UPDATE ON/ALL ON/g;
		}
	],
	[
		'From 18 on NOT NULL has a name, which stays when its table or column gets another one.',
		sub { s/ CONSTRAINT \w+(?= NOT NULL)//g }
	],
	[
		'PostgreSQL moves the cast of a list to its members when it reads an expression again.',
		sub { s/\(ARRAY\[([^][]*)\]\)::text\[\]/'ARRAY[' . join(', ', map { "($_)::text" } split ', ', $1) . ']'/ge }
	],);

# Dump a database, and return a hash that maps object names to their text.
sub of
{
	my ($program, $port, $database) = @_;
	my ($rc, $out, $err) = run_it($program, '--create', '-w', '-d', "host=$sockets port=$port dbname=$database");

	die "pg_dump of $database: $err\n" if $rc != 0;
	return objects($out);
}

# Split a dump into objects.  Table rows are sorted, because their order in a dump is arbitrary.
sub objects
{
	my ($dump) = @_;
	my (undef, @parts) = split /^--\n-- (?:Data for )?Name: (.*)\n--\n/m, $dump;
	my %objects;

	while (my ($name, $text) = splice @parts, 0, 2)
	{
		$text =~ s/^(?:\\(?:un)?restrict .*|SET default_table.*|--(?: PostgreSQL database dump complete)?)?\n//mg;    # boilerplate
		$text = join "\n", sort split /\n/, $text if $name =~ /; Type: TABLE DATA;/;
		$objects{$name} .= $text;
	}
	return \%objects;
}

sub evened_out
{
	my ($objects, $name) = @_;
	local $_ = $objects->{$name} // return '';

	for my $reason (@of_any_upgrade) { $reason->[1]->($name, $objects) }
	return $_;
}

# Return a description of each object that differs between two dumps, with up to ten differing lines.
sub differences
{
	my ($one, $other) = @_;
	my %names = (%$one, %$other);
	my @found;

	for my $name (grep { ($one->{$_} // '') ne ($other->{$_} // '') } sort keys %names)
	{
		my @texts = map { evened_out($_, $name) } $one, $other;
		next if $texts[0] eq $texts[1];
		my %more;
		$more{$_}++ for split /\n/, $texts[0];
		$more{$_}-- for split /\n/, $texts[1];
		my @lines = map { ($more{$_} > 0 ? '  < ' : '  > ') . substr($_, 0, 400) } grep { $more{$_} } sort keys %more;
		splice @lines, 10 if @lines > 10;
		push @found, join "\n", $name, @lines ? @lines : '  the same lines in another order';
	}
	return @found;
}

# Assert that two dumps are equivalent.
sub same
{
	my ($one, $other, $what) = @_;
	my @found = differences($one, $other);

	local $Test::Builder::Level = $Test::Builder::Level + 1;
	diag($_) for List::Util::head(20, @found);
	return ok(keys %$one > 1 && !@found, $what);
}

1;
