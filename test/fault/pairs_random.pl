#!/usr/bin/perl
# pairs_random.pl
#	  Run random pairs of permanent faults on real servers, and check that commits resume whenever some member
#	  could serve.
#
# Each pair ("draw") runs in its own process and network namespaces, several at a time.  PairList.pm generates
# the pairs, PairFaults.pm injects the faults, PairOracle.pm computes the expected result, and PairDraw.pm
# runs one pair.
#
# Members of the last release follow older rules.  If a cluster of both releases stalls, the pair is
# therefore repeated with that release on all members, and passes only if that cluster stalls too.
#
# usage: pairs_random.pl --bindir DIR --shim FILE [--released DIR] [--draws N] [--seed N] [--jobs N] [PAIR ...]
# exit status: 0 if all results are as expected, otherwise 1.
use strict;
use warnings;
use FindBin ();
use lib "$FindBin::RealBin/../perl", $FindBin::RealBin;
use File::Path ();
use Getopt::Long ();
use IO::Select ();
use List::Util qw(any min);
use PairDraw;
use PairList;
use QuorumMedian;
use QuorumNet;
use QuorumNodes;
use Time::HiRes qw(time);

my @arguments = @ARGV;
my %option = (draws => 12, seed => int(time() * 1000) % 1_000_000, jobs => 6);

# --shared is internal: run one pair, with the files that prepare_shared() has put into that directory.
Getopt::Long::GetOptions(\%option, 'bindir=s', 'shim=s', 'released=s', 'draws=i', 'seed=i', 'jobs=i', 'shared=s')
  && $option{bindir}
  && $option{shim}
  && $option{draws} > 0
  && $option{jobs} > 0
  || die
  "usage: pairs_random.pl --bindir DIR --shim FILE [--released DIR] [--draws N] [--seed N] [--jobs N] [PAIR ...]\n";
$| = 1;
$SIG{$_} = sub { exit 130 }
  for qw(INT TERM HUP);
my ($shared, $draw, %running);
my $main_pid = $$;

# ---- Running one pair -----------------------------------------------------------------------

# Run one pair, and print its workspace, result and explanation for the parent process.
sub run_one
{
	my ($pair) = @_;
	my ($version) =
	  map { /^default_version = '(.*)'/ } QuorumNodes::read_lines("$option{shared}/released/pg_quorum.control");

	QuorumNet::enter(@arguments);
	QuorumNodes::use_network(scalar @{ $pair->{letters} });
	my ($workspace, $shim) = QuorumNodes::open_workspace('pair', $option{shim});
	$draw = PairDraw->new(
		pair => $pair,
		workspace => $workspace,
		shim => $shim,
		bindir => $option{bindir},
		template => "$option{shared}/template",
		released_bindir => "$option{shared}/root$option{bindir}",
		released_version => $version // '');
	my ($result, $text) = eval { $draw->run };
	($result, $text) = ('BROKEN', $@ =~ s/\s+$//r) if !$result;
	$draw->stop_writers;
	QuorumNodes::close_workspace(!disagrees($result));
	print "$workspace\n$result\n$text\n";
	return;
}

sub disagrees { my ($result) = @_; return $result =~ /^[A-Z]+$/ }

# ---- Running all pairs ----------------------------------------------------------------------

# Create the directory that all pairs share: a template data directory and, if $released is given, an
# installation with the previous pg_quorum release.  A child does the work, because this process must remain
# root.
sub prepare_shared
{
	my ($released) = @_;
	my $pid = open(my $from_child, '-|') // die "fork: $!\n";

	if ($pid == 0)
	{
		my ($workspace, $copy) = QuorumNodes::open_workspace('pairs', $released // ());
		print $workspace;
		QuorumNodes::initdb($option{bindir}, "$workspace/template");
		install_released($workspace, $copy) if $copy;
		exit 0;
	}
	$shared = readline $from_child;
	close $from_child or die "could not prepare the draws\n";
	return;
}

# Copy the PostgreSQL installation, which is relocatable, and install the previous pg_quorum release into it.
sub install_released
{
	my ($workspace, $copy) = @_;
	my ($bindir, $libdir, $sharedir) = split /\n/,
	  QuorumNodes::run_or_die("$option{bindir}/pg_config", qw(--bindir --pkglibdir --sharedir));
	my $root = "$workspace/root";

	rename $copy, "$workspace/released" or die "$copy: $!\n";
	mkdir $root or die "$root: $!\n";
	QuorumNodes::run_or_die(qw(cp -RL --parents), $bindir, $libdir, $sharedir, $root);
	QuorumNodes::run_or_die('cp', "$workspace/released/pg_quorum.so", "$root$libdir");
	QuorumNodes::run_or_die('cp', "$workspace/released/pg_quorum_witness", "$root$bindir");
	return;
}

sub start
{
	my ($job) = @_;

	$job->{pid} = open($job->{output}, '-|', $^X, $0, map({ ("--$_", $option{$_}) } qw(bindir shim)),
		'--shared', $shared, $job->{text})
	  or die "$0: $!\n";
	$running{ fileno $job->{output} } = $job;
	return;
}

# Wait until a running job ends, and return it with its result.
sub finish_next
{
	my ($ready) = IO::Select->new(map { $_->{output} } values %running)->can_read or return;
	my $job = delete $running{ fileno $ready };

	chomp(my @lines = readline $ready);
	close $ready;
	@$job{qw(workspace result)} = splice @lines, 0, 2;
	@$job{qw(result detail)} = ($job->{result} // 'BROKEN', join("\n", @lines) || 'the draw ended without a result');
	return $job;
}

# If a mixed-version cluster has stalled, return a job that repeats the pair with the previous release on all
# members.
sub control_for
{
	my ($job) = @_;
	my $pair = PairList::parse($job->{text});
	my $released = keys %{ $pair->{released} };

	return if $job->{result} !~ /^(?:STALL|CHURN)$/ || $released == 0 || $released == @{ $pair->{letters} };
	return { text => $job->{text} =~ s{/\S+}{'/' . join '', @{ $pair->{letters} }}er, control_of => $job };
}

sub apply_control
{
	my ($control) = @_;
	my $job = $control->{control_of};

	$job->{detail} .= "; the last release alone: $control->{result}, $control->{detail}";
	return $job if $control->{result} !~ /^(?:STALL|CHURN)$/;
	$job->{result} = 'as-before';
	File::Path::remove_tree($job->{workspace}, $control->{workspace});
	return $job;
}

sub report
{
	my ($job) = @_;

	printf "%-10s %-34s %s\n", @$job{qw(result text detail)};
	return if !disagrees($job->{result}) || !$job->{workspace};
	print map { "    $_\n" } QuorumNodes::read_lines("$job->{workspace}/events"),
	  "the servers' directories and logs are in $job->{workspace}";
	return;
}

sub run_all
{
	my (@texts) = @_;
	my @waiting = map { { text => $_ } } @texts;
	my @done;

	while (@waiting || %running)
	{
		start(shift @waiting) while @waiting && keys %running < $option{jobs};
		my $job = finish_next() or next;
		if (my $control = control_for($job))
		{
			unshift @waiting, $control;
			next;
		}
		push @done, $job->{control_of} ? apply_control($job) : $job;
		report($done[-1]);
	}
	return @done;
}

sub summarize
{
	my (@done) = @_;
	my @served = sort { $b->[0] <=> $a->[0] }
	  map { $_->{result} eq 'serves' && $_->{detail} =~ /after ([\d.]+) s/ ? [ $1, $_->{text} ] : () } @done;
	my @paused = grep { $_->[0] > 1 } @served;
	my %count;

	printf "\ncommits resumed after a median of %.1f s", median(map { $_->[0] } @served) if @served;
	printf ", and of %.1f s in the %d draws that took over a second", median(map { $_->[0] } @paused), scalar @paused
	  if @paused;
	print "; the slowest:\n" if @served;
	printf "  %5.1f s  %s\n", @$_ for @served[ 0 .. min(4, $#served) ];
	$count{ $_->{result} }++ for @done;
	printf "pairs-random: %sdraws=%d %s failed=%d\n", @ARGV ? '' : "seed=$option{seed} ", scalar @done,
	  join(' ', map { "$_=$count{$_}" } sort keys %count), scalar grep { disagrees($_->{result}) } @done;
	return;
}

if ($option{shared})
{
	run_one(PairList::parse($ARGV[0]));
	exit 0;
}
my @texts = @ARGV ? @ARGV : PairList::draw($option{seed}, $option{draws});
my $is_mixed = grep { %{ PairList::parse($_)->{released} } } @texts;
if (defined(my $why = QuorumNet::missing()))
{
	print "skipped - pairs-random: $why\n";
	exit 0;
}
die "the last release was not built: make released, in a clone with its history\n"
  if $is_mixed && !-x (($option{released} // '') . '/pg_quorum_witness');
print "seed $option{seed}\n" if !@ARGV;
prepare_shared($is_mixed ? $option{released} : undef);
my @done = run_all(@texts);
summarize(@done);
exit((any { disagrees($_->{result}) } @done) ? 1 : 0);

END
{
	my $status = $?;
	$draw->stop_writers if $draw && $$ == $main_pid;
	QuorumNodes::close_workspace($draw ? 1 : 0);
	kill 'TERM', map { $_->{pid} } values %running;
	close $_->{output} for values %running;
	File::Path::remove_tree($shared) if $shared;
	$? = $status;
}
