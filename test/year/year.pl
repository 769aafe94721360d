#!/usr/bin/perl
# year.pl
#	  Simulates years of routine operation on real servers.  A failure is printed with its seed and a minimized script
#	  that reproduces it.
#
# usage: year.pl --bindir DIR --writer FILE [--days N] [--years N] [--seed N] [--with "late site …"] [--lines FILE] [--jobs N] [--no-shorten] [--quiet]
# exit status: 0 nothing was found
use strict;
use warnings;
use FindBin ();
use lib "$FindBin::RealBin/../perl", $FindBin::RealBin;
use File::Basename qw(dirname);
use File::Temp ();
use Getopt::Long ();
use POSIX ();
use QuorumNodes;
use Time::HiRes qw(time);
use YearDays;
use YearJobs;
use YearPlay;

my %option = (days => 365, years => 1, with => '', jobs => 1, shorten => 1);
my $usage =
  "usage: year.pl --bindir DIR --writer FILE [--days N] [--years N] [--seed N] [--with \"late site …\"] [--lines FILE] [--jobs N] [--no-shorten] [--quiet]\n";
Getopt::Long::GetOptions(
	\%option, 'bindir=s', 'writer=s', 'days=i', 'years=i', 'seed=i',
	'with=s', 'lines=s', 'jobs=i', 'shorten!', 'quiet') or die $usage;
my $seed = $option{seed} // int(rand(1 << 31));
my @given = defined $option{lines} ? QuorumNodes::read_lines($option{lines}) : ();

# The external programs that each feature needs.  Each is in the Debian package of the same name.
my %programs = (pool => [qw(haproxy pgbouncer)], pgbackrest => ['pgbackrest'], encrypted => ['openssl']);
$ENV{PATH} = "$option{bindir}:$ENV{PATH}:/usr/sbin";
for my $program (map { @{ $programs{$_} // [] } } $option{with} =~ /\bany\b/ ? sort keys %programs : split ' ',
	$option{with})
{
	die "$program is not installed\n" if !grep { -x "$_/$program" } split /:/, $ENV{PATH};
}

# A year writes much temporary data, so use /dev/shm if it has enough space.  Only the files of a failed year are copied
# to disk.
my $memory = '/dev/shm';
if (!defined $ENV{TMPDIR} && -w $memory && ((`df -Pk $memory` =~ /(\d+) +\d+% /)[0] // 0) > 4e6 * $option{jobs})
{
	@ENV{qw(TMPDIR YEAR_FILES)} = ($memory, '/tmp');
}

sub keep
{
	my ($directory, $name) = @_;
	return $directory if !$ENV{YEAR_FILES};
	my $kept = File::Temp::mkdtemp("$ENV{YEAR_FILES}/pg_quorum-year-$name-XXXX");
	return system('cp', '-a', "$directory/.", $kept) == 0 ? $kept : $directory;
}

# A tenant's temporary files matter only on a small disk.  Mounting one needs root and a mount namespace.
my $needs_disks = @given ? $given[0] =~ /^cluster.* disks\b/ : $option{with} =~ /\b(?:tenant|unattended|any)\b/;
print "without root the servers get no small disks, so temporary files do not fill them\n" if $needs_disks && $> != 0;

$| = 1;
if ($option{jobs} > 1 || $needs_disks && $> == 0 && !$ENV{YEAR_APART})
{
	my @same = map { defined $option{$_} ? ("--$_", $option{$_}) : () } qw(bindir writer days with lines);
	my ($found, $processor) = YearJobs::run(
		$option{jobs},
		[ $seed .. $seed + $option{years} - 1 ],
		sub {
			return (
				$^X, $0, @same, '--seed', $_[0],
				$option{jobs} > 1 || $option{quiet} ? '--quiet' : (),
				$option{shorten} ? () : '--no-shorten');
		});
	printf "\n%d years, %d findings, %.0f s of a processor\n", $option{years}, $found, $processor;
	exit($found > 0);
}

# Only n1 to n4 get small disks: the delayed standby n5 retains the WAL of the whole year, and n6 is a restored copy.
$ENV{YEAR_DISKS} = YearJobs::mount_disks(800, map { "n$_" } 1 .. 4) if $needs_disks && $ENV{YEAR_APART};

# Copy the test files to a workspace, because the servers' user may be unable to read this checkout.
my ($workspace) =
  QuorumNodes::open_workspace('year', grep { -e } dirname($FindBin::RealBin), $option{writer}, 'build/released');
my $remove = 1;
$SIG{$_} = sub { print "\ninterrupted\n"; exit 130 }
  for qw(INT TERM HUP);

END
{
	my $status = $?;
	QuorumNodes::close_workspace($remove);
	$? = $status;
}

my $play = YearPlay->new(
	directory => $workspace,
	writer => "$workspace/writer",
	ports => [ QuorumNodes::free_ports(22) ],
	here => "$workspace/test/year",
	loud => !$option{quiet});
my $found = 0;

for my $this ($seed .. $seed + $option{years} - 1)
{
	my @lines =
	  @given
	  ? ($given[0] =~ /^cluster/ ? () : 'cluster', @given)
	  : YearDays::draw($this, $option{days}, split ' ', $option{with});
	my $begun = time();
	print "\nSEED=$this DAYS=$option{days}", $option{with} ? " WITH=\"$option{with}\"" : '', "\n" if $play->{loud};
	my $finding = $play->lines(@lines);
	my $lived = @given ? @lines : $finding ? YearDays::day_of($finding->{number}) : $option{days};
	my $kept = $finding && keep($play->{last}, $this);
	my $text = sprintf "SEED=%d: %s in %d days, after %.0f s\n", $this,
	  $finding ? "FOUND: $finding->{what}" : 'nothing was found', $lived, time() - $begun;
	$text .= "$finding->{line}\n$finding->{text}\nthe servers' files are in $kept\n" if $finding;
	print $text;
	next if !$finding;
	$found++;
	$remove = 0 if $kept eq $play->{last};
	next if !$option{shorten};
	print "\nlooking for the shortest list of days\n" if $play->{loud};
	print "\n" . YearPlay::script($finding, $play->shortest($finding, @lines)) . "\n";
}
print "\n$option{years} years, $found findings\n" if !$option{quiet} && !$ENV{YEAR_APART};
exit($found > 0);
