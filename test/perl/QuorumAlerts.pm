# QuorumAlerts.pm
#	  Evaluate the rules of docs/monitoring/alerts.yml against the members' /metrics output.
#
#   fires('QuorumVoterLost', { n1 => $text, n2 => undef })    # undef: the member is unreachable
#   fires('QuorumManyElections', $earlier, $later, …)         # several scrapes, for increase()
#
# All members are treated as one Prometheus job, and a rule's "for" duration is ignored.  Only the subset of
# PromQL that these rules use is implemented; other syntax is a fatal error.
package QuorumAlerts;

use strict;
use warnings;

use Exporter 'import';
use PostgreSQL::Test::Utils;

our @EXPORT = qw(fires);

our $later = 0;    # seconds added to PromQL's time(), to simulate stale metrics
my %rules;
my @tokens;
my @scrapes;    # each scrape is a list of samples: { name, labels => {}, value }

sub fires
{
	my ($alert, @pages) = @_;

	read_rules() if !%rules;
	@tokens = ($rules{$alert} // die "there is no alert $alert\n") =~ /\w+(?:\{[^}]*\})?|==|\S/g;
	@scrapes = map { samples($_) } @pages;
	my $left = either();
	die "$alert: what is @tokens?\n" if @tokens;
	return scalar @$left;
}

sub names_of_alerts
{
	read_rules() if !%rules;
	my @names = sort keys %rules;
	return @names;
}

sub read_rules
{
	chomp(my $directory = `pg_config --sharedir`);
	my $text = slurp_file("$directory/pg_quorum/alerts.yml");
	%rules = $text =~ /- alert: (\w+)\n(?: +#.*\n)* +expr: (?:>-)?(.*\n(?: {10}.*\n)*)/g;
	return;
}

sub labels { return { $_[0] =~ /(\w+)="([^"]*)"/g } }

sub samples
{
	my ($pages) = @_;
	my @samples;

	for my $instance (sort keys %$pages)
	{
		my %target = (job => 'pg_quorum', instance => $instance);
		push @samples, { name => 'up', labels => {%target}, value => defined $pages->{$instance} ? 1 : 0 };
		push @samples, { name => $1, labels => { %target, %{ labels($2 // '') } }, value => $3 }
		  while ($pages->{$instance} // '') =~ /^(\w+)(?:\{(.*)\})? (\S+)$/mg;
	}
	return \@samples;
}

# ---- PromQL evaluator, from the lowest operator precedence to the highest -------------------

sub taken { return @tokens && $tokens[0] =~ /^(?:$_[0])$/ ? shift @tokens : '' }
sub expect { return taken($_[0]) || die "$_[0] is missing before @tokens\n" }

# Return a hash key that identifies a sample by the given labels, or by all its labels.
sub key
{
	my ($sample, @names) = @_;
	my $labels = $sample->{labels};
	return join ',', map { "$_=" . ($labels->{$_} // '') } @names ? @names : sort keys %$labels;
}

sub names
{
	my @names;
	expect('\(');
	while (!taken('\)')) { push @names, expect('\w+'); taken(',') }
	return @names;
}

sub either
{
	my $left = both();
	while (taken('or'))
	{
		my %here = map { key($_) => 1 } @$left;
		$left = [ @$left, grep { !$here{ key($_) } } @{ both() } ];
	}
	return $left;
}

sub both
{
	my $left = compared();
	while (taken('and'))
	{
		my @on = taken('on') ? names() : ();
		my %there = map { key($_, @on) => 1 } @{ compared() };
		$left = [ grep { $there{ key($_, @on) } } @$left ];
	}
	return $left;
}

sub compared
{
	my $left = difference();
	my $how = taken('==|<|>') or return $left;
	my $limit = difference()->[0]{value};
	return [ grep { ($how eq '==' ? 0 : $how eq '<' ? -1 : 1) == ($_->{value} <=> $limit) } @$left ];
}

sub difference
{
	my $left = product();
	while (taken('-'))
	{
		my $right = product();
		if ($left->[0]{is_time})
		{
			$left = [ map { { %$_, value => $left->[0]{value} - $_->{value} } } @$right ];
			next;
		}
		my %less = map { key($_) => $_->{value} } @$right;
		$left = [ map { { %$_, value => $_->{value} - $less{ key($_) } } } grep { defined $less{ key($_) } } @$left ];
	}
	return $left;
}

sub product
{
	my $left = term();
	while (taken('\*'))
	{
		my $by = term()->[0]{value};
		$left = [ map { { %$_, value => $_->{value} * $by } } @$left ];
	}
	return $left;
}

sub term
{
	my $word = shift @tokens;

	return [ { labels => {}, value => $word } ] if $word =~ /^\d+$/;
	return aggregated($word) if $word =~ /^(?:sum|max|min)$/;
	if ($word eq 'time')
	{
		expect('\(');
		expect('\)');
		return [ { labels => {}, value => time + $later, is_time => 1 } ];
	}
	if ($word eq '(' || $word =~ /^(?:absent|increase|resets)$/)
	{
		expect('\(') if $word ne '(';
		my $inner = $word =~ /^(?:increase|resets)$/ ? over_time($word, shift @tokens) : either();
		expect('\)');
		return $word ne 'absent' ? $inner : @$inner ? [] : [ { labels => {}, value => 1 } ];
	}
	return selected($scrapes[-1], $word);
}

sub selected
{
	my ($samples, $word) = @_;
	my ($name, $text) = $word =~ /^([a-z]\w*)(?:\{(.*)\})?$/ or die "what is $word?\n";
	my $wanted = { ($text // '') =~ /(\w+)=~?"([^"]*)"/g };
	return [
		grep {
			my $sample = $_;
			$sample->{name} eq $name && !grep { $sample->{labels}{$_} !~ /^$wanted->{$_}$/ } keys %$wanted
		} @$samples
	];
}

# Evaluate increase() or resets() over all scrapes, allowing for counters that a server restart has reset.
sub over_time
{
	my ($function, $word) = @_;
	my (%last, %sum, %sample);

	expect('\['), expect('\w+'), expect('\]');
	for my $sample (map { @{ selected($_, $word) } } @scrapes)
	{
		my $key = key($sample);
		my $before = $last{$key} // $sample->{value};
		my $was_reset = $before > $sample->{value};
		$sum{$key} += $function eq 'resets' ? $was_reset : $sample->{value} - ($was_reset ? 0 : $before);
		$last{$key} = $sample->{value};
		$sample{$key} = $sample;
	}
	return [ map { { %{ $sample{$_} }, value => $sum{$_} } } sort keys %sum ];
}

sub aggregated
{
	my ($how) = @_;
	my @by = taken('by') ? names() : ();
	my %groups;

	expect('\(');
	push @{ $groups{ key($_, @by) } }, $_ for @{ either() };
	expect('\)');
	return [
		map {
			my $group = $_;
			my ($value, @others) = map { $_->{value} } @$group;
			$value = $how eq 'sum' ? $value + $_ : ($how eq 'max') == ($_ > $value) ? $_ : $value for @others;
			{ labels => { map { $_ => $group->[0]{labels}{$_} } @by }, value => $value };
		} map { $groups{$_} } sort keys %groups
	];
}

1;
