# PgbenchData.pm
#	  Build the template data directory of in_use.pl, which contains pgbench's tables and the drill's own.
#
# The directory is built once for each PostgreSQL version and scale, and stays in TMPDIR for later runs.
package PgbenchData;

use strict;
use warnings;
use File::Basename qw(dirname);
use QuorumNodes;

my $schema = <<'SQL';
CREATE TABLE drill (id bigint PRIMARY KEY);
CREATE TABLE report ();
CREATE TABLE bulk (filler text);
CREATE ROLE app LOGIN;
GRANT INSERT ON drill TO app
SQL

# Return the path of the data directory, which was shut down cleanly.  Builds it if necessary.
sub path
{
	my ($workspace, $bindir, $scale) = @_;
	my ($version) = QuorumNodes::run_or_die("$bindir/postgres", '--version') =~ /\) (\w+)/;
	my $path = dirname($workspace) . "/pg_quorum-pgbench-$version-scale-$scale";

	build($path, $bindir, $scale) if !lstat $path;
	die "$path is not a directory of this user\n" if !lstat $path || !-d _ || !-o _;
	return $path;
}

sub build
{
	my ($path, $bindir, $scale) = @_;
	my $settings = "fsync = off\nmax_wal_size = 64MB\nmin_wal_size = 32MB\nmaintenance_work_mem = 512MB\n";
	my $servers = QuorumNodes->new(
		bindir => $bindir,
		extension => 0,
		encrypt => 0,
		count => 1,
		prefix => 'data',
		settings => $settings . "wal_level = minimal\nmax_wal_senders = 0\n");

	print "building $path, which later runs reuse\n";
	my $node = $servers->init_first;
	QuorumNodes::run_or_die($servers->bin('pgbench'),
		'-i', '-q', '-s', $scale, '-h', $node->{host}, '-p', $node->{port}, '-U', 'postgres', 'postgres');
	$servers->query($node, $schema);
	QuorumNodes::run_or_die($servers->bin('pg_ctl'), '-D', $node->{dir}, '-t', 600, 'stop');

	# A standby cannot start from a checkpoint that was written with wal_level = minimal.
	$servers->{settings} = $settings;
	$servers->configure($node);
	$servers->start($node);
	QuorumNodes::run_or_die($servers->bin('pg_ctl'), '-D', $node->{dir}, '-t', 600, 'stop');
	QuorumNodes::run_or_die('sync', '-f', $node->{dir});
	rename $node->{dir}, $path or die "$path: $!\n";
	return;
}

1;
