# QuorumByCommand.pm
#	  Nodes n1, n2, … that the command pg_quorum makes in directories of a test.
#
# PostgreSQL::Test::Cluster knows nothing of them: they are told and asked by programs, through
# their sockets.  When the test ends those that are left are killed; if it failed, with the ends
# of their logs.  A server that "pg_quorum init --initdb" creates has the configuration of QuorumStrict.
package QuorumByCommand;

use strict;
use warnings;

use Exporter qw(import);
use IPC::Run ();
use PostgreSQL::Test::Cluster;
use PostgreSQL::Test::Utils;
use QuorumLease;
use QuorumProcesses;
use QuorumQuery;
use QuorumStrict;
use Test::More;
use Time::HiRes qw(time usleep);

our @EXPORT = qw($sockets $token $database %port @settings directory place log_of run_it ask wait_until leader kill_node reserve_port_pair);
our @EXPORT_OK = qw(command command_output command_or_bail command_succeeds succeeds must pg_ctl start_psql wait_for_answer file_of saved_databases);

my $count = 6;
my $base;
our ($sockets, $token);
our $database = 'postgres';    # where they are asked
our %port;        # number => [ of PostgreSQL, of the quorum ]
our @settings;    # what init and join set on each node
our $wait_seconds = 90;    # limit of wait_until
our $kept;        # sessions of who waits: QuorumQuery

# Behind that of PostgreSQL::Test::Utils, which says where directories are.
INIT
{
	$base = PostgreSQL::Test::Utils::tempdir('42');    # a number in a path is no release of PostgreSQL
	$sockets = PostgreSQL::Test::Utils::tempdir_short();
	$token = "$base/token";
	%port = map { $_ => [ map { PostgreSQL::Test::Cluster::get_free_port() } 1, 2 ] } 1 .. $count;
	@settings = ("--set=unix_socket_directories=$sockets", '--set=shared_buffers=16MB',
		'--set=min_dynamic_shared_memory=4MB',    # see QuorumCluster
		'--set=max_wal_senders=12', '--set=quorum.lease_duration=' . QuorumLease::ms());
	delete @ENV{ grep { /^PG(DATA|HOST|PORT|USER|DATABASE|PASS|SERVICE|_QUORUM)/ } keys %ENV };
	$ENV{LC_ALL} = 'C';
	$ENV{HOME} = $base;    # for TLS, libpq must be able to look for certificates there
}

sub directory { return "$base/n$_[0]"; }

# Two free ports for a node that uses the default quorum port, which is 2000 above that of PostgreSQL.
sub reserve_port_pair
{
	for (1 .. 100)
	{
		my $port = PostgreSQL::Test::Cluster::get_free_port();
		my $reserve = PostgreSQL::Test::Cluster->can('_reserve_port');

		return [ $port - 2000, $port ]
		  if PostgreSQL::Test::Cluster::can_bind('0.0.0.0', $port - 2000) && (!$reserve || $reserve->($port - 2000));
	}
	die "no free pair of ports\n";
}

sub place { return ('-D', directory($_[0]), "--name=n$_[0]", "--address=127.0.0.1:$port{$_[0]}[1]", "--port=$port{$_[0]}[0]"); }

# What a node has logged since that offset.
sub log_of
{
	my ($number, $offset) = @_;
	my $file = directory($number) . '/server.log';
	return -e $file ? slurp_file($file, $offset // 0) : '';
}

# Return the database names that a node has saved, one per line.  The file appears only some time after its first start.
sub saved_databases
{
	my ($number) = @_;
	my $file = directory($number) . '/pg_quorum/databases';
	return -e $file ? slurp_file($file) : '';
}

# If the command is "pg_quorum init --initdb" for a new node, run its initdb first, and make the result strict.  The
# command then continues as after an interruption, and has to add all rules that the members need.
sub _prepare_strict_server
{
	my (@command) = @_;
	my %after = map { $command[ $_ - 1 ] => $command[$_] } 1 .. $#command;
	my $directory = $after{'-D'};

	return if !QuorumStrict::is_used() || !grep { $_ eq '--initdb' } @command;
	return if !grep { $_ eq ($directory // '') && !-e } map { directory($_) } 1 .. $count;
	QuorumStrict::initdb(
		$directory, qw(-k -N --auth-local=peer --auth-host=scram-sha-256 -U),
		$after{'-U'} // $QuorumStrict::superuser,
		grep { /^--(?:locale|lc-|icu-|encoding|text-search|wal|allow-group)/ } @command);
	QuorumStrict::write_rules($directory, "local all $QuorumStrict::superuser peer");
	append_to_file("$directory/pg_quorum.founding", '');
	return;
}

# Exit code, standard output and standard error of a command; a reference first is what it reads.
sub run_it
{
	my (@command) = @_;
	my $input = ref $command[0] ? ${ shift @command } : '';
	my ($out, $err) = ('', '');

	_prepare_strict_server(@command);
	IPC::Run::run(\@command, '<', \$input, '>', \$out, '2>', \$err, IPC::Run::timeout(400));
	return ($? >> 8, $out, $err);
}

# Run pg_quorum.  Returns its exit code, standard output and standard error.
sub command { my (@arguments) = @_; return run_it('pg_quorum', @arguments) }

# Run pg_quorum.  Returns its exit code, and both outputs as one text.
sub command_output
{
	my (@arguments) = @_;
	my ($rc, $out, $err) = command(@arguments);
	return ($rc, "$out$err");
}

# Run pg_quorum, and end the test program if it fails.  Returns both outputs as one text.
sub command_or_bail
{
	my (@arguments) = @_;
	my ($rc, $output) = command_output(@arguments);
	return $rc == 0 ? $output : BAIL_OUT("@arguments: $output");
}

# Run any program, and test that it exits with 0.  Returns its standard output.
sub succeeds
{
	my ($name, @command) = @_;
	my ($rc, $out, $err) = run_it(@command);
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	is($rc, 0, $name) or diag($out, $err);
	return $out;
}

# Run any program, and die if it fails.  Returns its standard output.
sub must
{
	my (@command) = @_;
	my ($rc, $out, $err) = run_it(@command);
	return $rc == 0 ? $out : die "@command: exit code $rc\n$out$err";
}

# Run pg_quorum, and test that it exits with 0.  Returns its standard output.
sub command_succeeds
{
	my ($name, @arguments) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return succeeds($name, 'pg_quorum', @arguments);
}

# Run pg_ctl for a node.  Returns its exit code, standard output and standard error.
sub pg_ctl
{
	my ($number, @arguments) = @_;
	return run_it('pg_ctl', '-D', directory($number), '-l', directory($number) . '/server.log', @arguments);
}

# Start psql with these statements in a database of a node, and discard its output.  Returns the harness of IPC::Run.
sub start_psql
{
	my ($number, $in, @statements) = @_;
	my @psql = ('psql', '-XAtqw', '-d', "host=$sockets port=$port{$number}[0] dbname=$in");
	return IPC::Run::start([ @psql, map { ('-c', $_) } @statements ], '<', '/dev/null', '>&', '/dev/null');
}

# Return the contents of a file in the data directory of a node.
sub file_of { my ($number, $name) = @_; return slurp_file(directory($number) . "/$name") }

# As the superuser, through the socket; undef when there is no answer.
sub ask
{
	my ($number, $sql) = @_;
	my ($answer, $error) = QuorumQuery::ask($sockets, $port{$number}[0], $database, $sql, 180, $kept);
	return $answer if defined $error;
	my ($rc, $out) = run_it('psql', '-XAtqw', '-d', "host=$sockets port=$port{$number}[0] dbname=$database", '-c', $sql);
	chomp $out;
	return $rc == 0 ? $out : undef;
}

sub wait_until
{
	my ($what, $check) = @_;
	my $until = time() + $wait_seconds;

	local $kept = $kept // {};
	while (time() < $until)
	{
		my $result = $check->();
		return $result if $result;
		usleep(50_000);
	}
	diag("waited in vain for: $what");
	die "waited in vain for: $what";
}

# Wait until a query on a node returns $expected.
sub wait_for_answer
{
	my ($what, $number, $sql, $expected) = @_;
	return wait_until($what, sub { (ask($number, $sql) // '') eq $expected });
}

# The one of the first three that serves; not this one.
sub leader
{
	my ($but) = @_;
	return wait_until('a leader', sub {
		for my $number (grep { !$but || $_ != $but } 1 .. 3)
		{
			return $number if (ask($number, "SELECT role || ' ' || gate FROM quorum.status") // '') eq 'leader open';
		}
		return;
	});
}

# The postmaster and its children at one instant, dead and gone.
sub kill_node
{
	my ($number) = @_;
	my @pids = QuorumProcesses::of(QuorumProcesses::postmaster_of(directory($number)) // return);
	my $until = time() + 30;

	kill 'STOP', @pids;
	QuorumProcesses::kill_now(@pids);
	usleep(20_000) while time() < $until && grep { QuorumProcesses::file($_, 'stat') =~ /\) [^Z] / } @pids;

	# nobody may have reaped the dead, and then lock files of theirs count
	unlink directory($number) . '/postmaster.pid', "$sockets/.s.PGSQL.$port{$number}[0].lock";
	return;
}

$SIG{INT} = $SIG{TERM} = sub { exit 1 };

END
{
	my $status = $?;
	for my $number (defined $base ? 1 .. $count : ())
	{
		my @lines = grep { !/ connection / } split /\n/, log_of($number);
		splice @lines, 0, @lines - 40 if @lines > 40;
		if (@lines && !Test::More->builder->is_passing) { diag("---- n$number"); diag($_) for @lines }
		kill_node($number);
	}
	$? = $status;
}

1;
