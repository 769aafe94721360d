# Test that installed files do not refer to the build directory, even if PostgreSQL's path contains spaces.  The
# witness's systemd unit must quote its program correctly, and the rpath must point to PostgreSQL's libpq.

use QuorumTest;
use Cwd ();
use File::Basename qw(dirname);
use FindBin;
use QuorumByCommand;

my $base = Cwd::realpath(PostgreSQL::Test::Utils::tempdir());
my $top = "$FindBin::RealBin/../..";
my %at = map { $_ => (run_it('pg_config', "--$_"))[1] =~ s/\n//r } qw(bindir includedir pkglibdir sharedir);

# Create a relocated installation.  Keep the relative layout, from which pg_config derives its paths.
my $prefix = $at{bindir};
$prefix = dirname($prefix) while index($at{includedir}, "$prefix/") != 0;
my $moved = "$base/it's my PostgreSQL";
for my $part (qw(bindir includedir pkglibdir sharedir))
{
	my $there = $moved . substr($at{$part}, length $prefix);
	system('mkdir', '-p', dirname($there)) == 0 or die;
	($part eq 'bindir' ? mkdir($there) : symlink($at{$part}, $there)) or die "$there: $!";
}
my $bindir = $moved . substr($at{bindir}, length $prefix);
system('cp', "$at{bindir}/pg_config", $bindir) == 0 or die;
plan skip_all => 'this PostgreSQL is not relocatable'
  if (run_it("$bindir/pg_config", '--pkglibdir'))[1] eq "$at{pkglibdir}\n";
my $libdir = (run_it("$bindir/pg_config", '--libdir'))[1] =~ s/\n//r;

system('mkdir', "$base/sources") == 0 or die;
system("cd '$top' && cp -R Makefile control docs src test '$base/sources'") == 0 or die;
my ($rc, $out, $err) =
  run_it('make', '-C', "$base/sources", '-n', 'all', 'install-bin', 'enable_rpath=yes', "PG_CONFIG=$bindir/pg_config");
is($rc, 0, 'make knows what to do') or diag($err);
my %named = map { $_ => 1 } $out =~ /-rpath,('.*?')(?:,|\s+-)/g;
is_deeply([ map { `printf %s $_` } sort keys %named ], [$libdir], 'the programs name the libpq of that PostgreSQL');

like(
	(run_it('make', '-C', "$base/sources", '-n', 'install', 'DESTDIR=/stage', "PG_CONFIG=$bindir/pg_config"))[2],
	qr/DESTDIR needs a path of PostgreSQL without a blank/,
	'no directory of the build is made below DESTDIR');

my ($write) = $out =~ /^(BINDIR=.*) >/m;
my $unit = `cd '$base/sources' && $write`;
like($unit, qr{^ExecStart="\Q$bindir\E/pg_quorum_witness" -D /var/lib/pg_quorum$}m, 'so does the unit of the witness');
{
	local $ENV{BINDIR} = '/opt/100% "mine"\\own';
	like(
		`perl '$top/src/witness/unit.pl' '$top/src/witness/pg_quorum-witness.service'`,
		qr{^ExecStart="/opt/100%% \\"mine\\"\\\\own/}m,
		'characters that mean something to systemd lose that');
}

done_testing();
