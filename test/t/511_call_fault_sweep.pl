# Let the file operations of pg_quorum fail, one call site at a time, where data is at stake.
#
# DRAWS=all tries every site; the default is a small sample, chosen by SEED.  SCENARIOS="start rewind" and SITES=regex
# select sites, PART=1/2 divides them among several runs, and ERRNO=23 sets the error.

use QuorumTest;
use Digest::MD5 qw(md5_hex);
use List::Util qw(head);
use QuorumCallFaults;

plan skip_all => 'the shim needs glibc 2.35' if !QuorumCallFaults::is_supported();

my $draws = $ENV{DRAWS} // 8;
my ($part, $parts) = split m{/}, $ENV{PART} // '1/1';
my (%scenarios_of, %covered, @trials);

# Most sites are the same code reached in another way.  A site gets a trial only if it has a new aspect: the call
# itself, a caller that has seen no failure yet, or a file that a loop must not skip.
sub aspects
{
	my ($site) = @_;
	my ($call, $file, $module, @callers) = split / /, $site;

	return (
		"$call $module $callers[0]",
		(map { "$module $_" } @callers),
		$file =~ /^(?:backup_label|pg_wal)$/ && $call =~ /^(?:stat|rename)$/ ? "$file @{[ head 3, @callers ]}" : ());
}

# A caller first sees the failures that are most easily taken for an answer.
sub rank { my ($site) = @_; return $site =~ /^(?:write|opendir) / ? 0 : $site =~ /^open / ? 1 : 2 }

for my $scenario (QuorumCallFaults::scenarios())
{
	my @sites = QuorumCallFaults::list_sites($scenario);

	cmp_ok(scalar @sites, '>', 20, "$scenario passes without a fault, and its calls are seen");
	for my $site (sort { rank($a) <=> rank($b) || $a cmp $b } @sites)
	{
		push @{ $scenarios_of{$site} }, $scenario;
		my @new = grep { !$covered{$_}++ } aspects($site);
		push @trials, $site if @new;
	}
}
my $distinct = @trials;
@trials = grep { $ENV{SCENARIOS} =~ /\b$scenarios_of{$_}[0]\b/ } @trials if $ENV{SCENARIOS};
@trials = grep { unpack('%32C*', $_) % $parts == $part - 1 && (!$ENV{SITES} || /$ENV{SITES}/) } @trials;

# Addresses change with every build, so a sample is drawn by the call and the file.
sub lot { my ($site) = @_; return md5_hex($ENV{SEED} // 1, head 2, split / /, $site) }
if ($draws ne 'all')
{
	my %by_lot = map { lot($_) => $_ } reverse @trials;
	@trials = @by_lot{ head $draws, sort keys %by_lot };
}
note scalar(@trials) . ' trials';
my $reached = 0;
for my $site (@trials)
{
	my ($scenario, $problem, @failed);

	# Background work reaches some sites only by chance, so those get a second scenario.
	for my $name (head 2, @{ $scenarios_of{$site} })
	{
		$scenario = $name;
		($problem, @failed) = QuorumCallFaults::trial($scenario, $site);
		last if $problem || @failed;
	}

	$reached += @failed;
	is($problem, '',
		"$scenario: " . ($problem ? QuorumCallFaults::describe($site) : $site) . (@failed ? '' : ' (not reached)'));
}
cmp_ok($reached, '>', 0, 'calls have failed');
diag sprintf 'figure: %d sites seen, %d distinct, %d tried, %d reached', scalar keys %scenarios_of, $distinct,
  scalar @trials, $reached;

done_testing();
