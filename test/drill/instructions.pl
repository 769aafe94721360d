#!/usr/bin/perl
# instructions.pl
#	  Count the instructions that a backend executes for a statement, with and without pg_quorum.
#
# The servers run under callgrind, so the counts do not depend on the load of the machine.  Each has no
# standby.  A count is the difference between two sessions that run different numbers of transactions.
#
# usage: instructions.pl --bindir DIR --root DIR
use strict;
use warnings;
use FindBin ();
use lib "$FindBin::RealBin/../perl";
use Getopt::Long ();
use QuorumNodes;

my ($few, $many) = (20, 320);    # transactions in the short and the long session
my @statements = (
	[ 'INSERT and commit' => 'INSERT INTO inserted VALUES (1)' ],
	[ 'SELECT by key' => 'SELECT j FROM selected WHERE i = 5' ],
	[ 'nextval()' => q{SELECT nextval('counter')} ],
	[ '100 queries of PL/pgSQL' => 'DO $$BEGIN FOR i IN 1..100 LOOP PERFORM i + 1; END LOOP; END$$' ]);
my $schema = <<'SQL';
CREATE TABLE inserted (i int);
CREATE TABLE selected (i int PRIMARY KEY, j int);
INSERT INTO selected SELECT generate_series(1, 1000), 1;
ANALYZE selected;
CREATE SEQUENCE counter;
CREATE ROLE app LOGIN IN ROLE pg_read_all_data, pg_write_all_data
SQL

my %option;
Getopt::Long::GetOptions(\%option, 'bindir=s', 'root=s') or die "usage: instructions.pl --bindir DIR --root DIR\n";
my ($workspace, $root) = QuorumNodes::open_workspace('instructions', $option{root});
END { my $status = $?; QuorumNodes::close_workspace($status == 0); $? = $status }    ## no critic (RequireLocalizedPunctuationVars)

sub count_session
{
	my ($servers, $node, $transactions) = @_;

	QuorumNodes::run_or_die($servers->bin('pgbench'),
		'-n', '-M', 'prepared', '-t', $transactions, '-f', "$workspace/script.sql",
		'-h', $node->{host}, '-p', $node->{port}, '-U', 'app', 'postgres');
	my $pid = (map { /^(\d+) .*connection authorized: user=app/ } QuorumNodes::read_lines($node->{log}))[-1];
	my $count;
	$servers->wait_for(
		60,
		'callgrind writes its result',
		sub {
			($count) = map { /^(?:summary|totals): (\d+)/ } QuorumNodes::read_lines("$workspace/callgrind.$pid");
			$count;
		});
	return $count;
}

# Return the instruction count of each entry of @statements, with or without the extension.
sub count_statements
{
	my ($extension) = @_;
	my $servers = QuorumNodes->new(
		bindir => $root . $option{bindir},
		extension => $extension,
		count => 1,
		prefix => $extension ? 'quorum' : 'plain',
		settings =>
		  "autovacuum = off\njit = off\nlog_connections = on\nlog_line_prefix = '%p '\nquorum.lease_duration = 20s\n");
	my $node = $servers->init_first;
	my $writable = sub { ($servers->psql($node, 'SELECT pg_current_xact_id()'))[0] == 0 };
	my @counts;

	$servers->query($node, $_)
	  for $schema, $extension ? ('CREATE EXTENSION pg_quorum', 'SELECT quorum.bootstrap()') : ();
	QuorumNodes::run_or_die($servers->bin('pg_ctl'), '-D', $node->{dir}, 'stop');
	QuorumNodes::run_server(
		$node, 'valgrind', '-q', '--tool=callgrind', '--trace-children=yes',
		"--callgrind-out-file=$workspace/callgrind.%p",
		'--zero-before=InitPostmasterChild',
		$servers->bin('postgres'),
		'-D', $node->{dir});
	$servers->wait_for(300, 'the server accepts writes', $writable, sub { sleep 1 });
	for my $statement (@statements)
	{
		QuorumNodes::write_file("$workspace/script.sql", '>', "$statement->[1];\n");
		my (undef, $short, $long) = map { count_session($servers, $node, $_) } 1, $few, $many;    # the first session warms the caches
		push @counts, ($long - $short) / ($many - $few);
	}
	$servers->destroy;
	return @counts;
}

my @plain = count_statements(0);
my @quorum = count_statements(1);
print "| instructions, prepared | plain | with pg_quorum | ratio |\n|---|---|---|---|\n";
printf "| %s | %.0f | %.0f | %.3f |\n", $statements[$_][0], $plain[$_], $quorum[$_], $quorum[$_] / $plain[$_]
  for 0 .. $#statements;
