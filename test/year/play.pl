#!/usr/bin/perl
# play.pl
#	  Runs the command lines of a year, checks the cluster after each, and stops at the first failure.  The first line
#	  creates the cluster.
#
# usage: play.pl WRITER <LINES    in an empty directory, as the owner of the servers; YearPlay.pm sets the environment
# A failure is written to the file "finding": a summary, the line number, the line, and the details.
use strict;
use warnings;
use FindBin ();
use lib "$FindBin::RealBin/../perl", "$FindBin::RealBin/../drill", "$FindBin::RealBin/../fault/tools",
  $FindBin::RealBin;
use Cwd ();
use Time::HiRes qw(time);
use Tools;
use Writers;
use YearHosts;
use YearJudge;

my $base = Cwd::getcwd();
my (@writers, $tools);
open(STDOUT, '>', "$base/log") or die "log: $!\n";
$| = 1;
$SIG{$_} = sub { exit 130 }
  for qw(INT TERM HUP);

END
{
	my $status = $?;
	$tools->stop if $tools;
	$_->stop for @writers;
	$YearHosts::kept = {};
	YearHosts::end();
	$? = $status;
}

sub found
{
	my ($number, $line, $finding) = @_;
	open(my $out, '>', "$base/finding") or die "finding: $!\n";
	print $out join "\n", $finding->[0], $number, $line, $finding->[1];
	close $out;
	exit 1;
}

# Start a client that inserts rows continuously, either directly on the servers or through the pooler.
sub begin_writer
{
	my ($output, $first, $patience, @numbers) = @_;
	push @writers,
	  Writers->start(
		program => $ARGV[0],
		rate => 5,
		first => $first,
		patience => $patience,
		clients => 1,
		output => "$base/$output",
		servers => [ map { '127.0.0.1:' . port($_) } @numbers ]);
	return;
}

# Start pg_receivewal, a logical consumer and backups against n1 to n5 (n6 is never a member). tools() in beside.sh must
# have prepared the cluster.
sub attach_tools
{
	my ($bindir) = type('command -v postgres')->{said} =~ m{^(.*)/};
	$tools = Tools->start(
		program => "$FindBin::RealBin/../fault/tools/attach.pl",
		bindir => $bindir,
		directory => "$base/attached",
		servers =>
		  [ map { +{ name => "n$_", host => '127.0.0.1', port => port($_), log => "$base/n$_/server.log" } } 1 .. 5 ],
		sockets => $base,
		superuser => scalar getpwuid($<),
		password => $ENV{PGPASSWORD},
		writers => [ "$base/writer", "$base/writer.pool" ],
		archive => -d 'archive' ? "$base/archive" : undef);
	return;
}

sub finding_of_tools
{
	my @findings = $tools ? $tools->findings : () or return;
	return [ "a tool has a finding: $findings[0][0]", join "\n", map { $_->[1] } @findings ];
}

srand(1);    # YearJudge chooses some checks at random
chomp(my @lines = <STDIN>);
for my $number (1 .. @lines)
{
	my $line = $lines[ $number - 1 ];
	my $before = YearJudge::look($line);
	my $done =
	  $line =~ /^quiet ?(\d*)$/
	  ? quiet($1 || 1)
	  : type($line, $line =~ /^restored\b/ ? 600 : ());    # restores need a longer timeout
	my $judged = time();

	if (!@writers)
	{
		found($number, $line, [ 'no cluster', $done->{said} ]) if $done->{code} != 0;
		begin_writer('writer', 1, 3000, YearHosts::numbers());
	}
	begin_writer('writer.pool', 2_000_000_000, 10_000, YearHosts::pool())
	  if @writers == 1 && file('pgbouncer.pid') ne '';
	attach_tools() if $line eq 'tools' && $done->{code} == 0;
	my $finding = YearJudge::judge($line, $before, $done) // finding_of_tools();
	printf "%4d %5.1f s %5.1f s %5.1f s  %s%s\n", $number, $done->{seconds}, time() - $judged, $done->{pause} // 0,
	  $line, $done->{code} ? "  [$done->{code}] " . ((reverse grep { /\S/ } split /\n/, $done->{said})[0] // '') : '';
	found($number, $line, $finding) if $finding;
}
type('everybody');
my $finding = YearJudge::whole();
$_->stop for splice @writers;
if ($tools && !$finding)
{
	$tools->finish;
	print '         tools: ', $tools->summary, "\n";
}
$finding //= finding_of_tools() // YearJudge::rows();
found(scalar @lines, 'everybody', $finding) if $finding;
exit 0;
