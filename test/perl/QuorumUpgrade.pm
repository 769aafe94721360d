# QuorumUpgrade.pm
#	  Helpers for mixed-version tests.  Each build of pg_quorum gets its own PostgreSQL installation, and nodes
#	  are switched between the installations.
package QuorumUpgrade;

use strict;
use warnings;

use Exporter 'import';
use FindBin;
use IPC::Run ();
use PostgreSQL::Test::Utils;
use QuorumStrict admit => ['host postgres app 127.0.0.1/32 trust'];    # for start_writer()
use Symbol ();
use Test::More;

our @EXPORT = qw(%dir $old_path installation install_package last_release old_releases version_of replace_library
  command_output works answers kill_leader switch_to extension rows start_writer);

our %dir = map { chomp(my $value = `pg_config --$_`); $_ => $value } qw(bindir pkglibdir sharedir);
our $old_path = $dir{bindir} =~ s{/bin$}{}r;
my $rows = 0;

# Return the number of rows that works() has inserted.
sub rows { return $rows }

# Copy the PostgreSQL installation, replace its pg_quorum.so with $its_library, and return the copy's root.
# This works because PostgreSQL locates its files relative to the executable.
sub installation
{
	my ($name, $its_library) = @_;
	my $root = PostgreSQL::Test::Utils::tempdir($name);

	for my $part (values %dir)
	{
		system('mkdir', '-p', "$root$part") == 0 or die;
		system('cp', '-R', "$part/.", "$root$part") == 0 or die "cannot copy $part";
	}
	plan skip_all => 'this PostgreSQL is not relocatable, so it cannot load another build of pg_quorum'
	  if `$root$dir{bindir}/pg_config --pkglibdir` eq "$dir{pkglibdir}\n";
	system('cp', $its_library, "$root$dir{pkglibdir}/pg_quorum.so") == 0 or die;
	return $root;
}

# Return the version in the control file of this directory.
sub version_of { return slurp_file("$_[0]/pg_quorum.control") =~ /^default_version = '(.*)'/m }

# Return the releases that have been built, oldest first, each as [directory, version].
sub built_releases
{
	my @releases = sort { version->parse("v$a->[1]") <=> version->parse("v$b->[1]") }
	  map { [ $_, version_of($_) ] } grep { -e "$_/pg_quorum.so" } glob("$FindBin::RealBin/../../{,build/}released/*");
	return @releases;
}

# Return the directory with the library, programs and SQL scripts of the last release, and its version.
sub last_release
{
	my $release = (built_releases())[-1];

	plan skip_all => 'the last release was not built: make released, in a clone with its history'
	  if !$release || !-x "$release->[0]/pg_quorum";
	return @$release;
}

# Return the releases before the last one, like built_releases().  They have no command.
sub old_releases
{
	my @releases = built_releases();

	pop @releases;
	plan skip_all => 'the old releases were not built: make all-releases, in a clone with its history' if !@releases;
	return @releases;
}

# Install the release in $released, or otherwise this build, below $root.  As with a package manager, running
# processes keep the old files.  A release whose programs were not built gets those of this build.
sub install_package
{
	my ($root, $released) = @_;
	my %files = (
		$dir{bindir} => 'pg_quorum{,_witness}',
		$dir{pkglibdir} => 'pg_quorum.so',
		"$dir{sharedir}/extension" => 'pg_quorum*.{control,sql}');

	for my $directory (keys %files)
	{
		my @own = grep { -e } glob(($released // $directory) . "/$files{$directory}");

		unlink glob("$root$directory/$files{$directory}");
		system_or_bail('cp', glob("$directory/$files{$directory}"), "$root$directory") if $directory eq $dir{bindir};
		system_or_bail('cp', @own, "$root$directory") if @own;
	}
	return;
}

# Start a client that inserts rows on whichever member leads.  Returns a function that stops it and checks its rows.
sub start_writer
{
	my ($cluster) = @_;
	my ($program) = grep { -x } map { "$FindBin::RealBin/../../$_" } qw(writer build/drill/writer);
	my $output = PostgreSQL::Test::Utils::tempdir() . '/writer';
	my $input = Symbol::gensym();
	my $servers = join ',', map { '127.0.0.1:' . $_->port } $cluster->nodes;

	$cluster->leader->safe_psql('postgres',
		'CREATE TABLE drill (id bigint); CREATE ROLE app LOGIN; GRANT INSERT ON drill TO app');
	my $writer = IPC::Run::start([ $program, $servers, 'app', 50, 1 ], '<pipe', $input, '>', $output);
	my $acknowledged = sub { my @ids = slurp_file($output) =~ /^A \S+ \d+ (\d+)\n/mg; return @ids };

	$cluster->wait_until('the client writes', sub { scalar $acknowledged->() });
	return sub {
		my $count = $acknowledged->();

		$cluster->wait_until('the client still writes', sub { $acknowledged->() > $count });
		close $input;
		$writer->finish;
		my %present = map { $_ => 1 } split /\n/,
		  $cluster->wait_for_leader->safe_psql('postgres', 'SELECT id FROM drill');
		is_deeply([ grep { !$present{$_} } $acknowledged->() ],
			[], 'the upgrade has lost no row of a concurrent client');
	};
}

# Run this build's pg_quorum on a node's database.  Returns its exit code and all that it prints, as "CODE: TEXT".
sub command_output
{
	my ($node, @arguments) = @_;

	IPC::Run::run(
		[ "$dir{bindir}/pg_quorum", @arguments, '-d', $node->connstr('postgres') ],
		'<', \'', '>&', \my $printed,
		IPC::Run::timeout(240));
	return ($? >> 8) . ": $printed";
}

sub replace_library
{
	my ($node, $path) = @_;

	$node->stop('fast');
	$node->{_install_path} = $path;
	$node->start;
}

# Check that all standbys stream, a commit succeeds, and no member has received a malformed message.  Returns
# the leader.
sub works
{
	my ($cluster, $what) = @_;

	$cluster->wait_for_followers;
	my $leader = $cluster->wait_for_leader;
	$rows++;
	ok(defined $cluster->ask($leader, 'INSERT INTO t VALUES (1)'), "$what: the cluster accepts writes");

	# A member that has been rewound streams before it accepts sessions.
	$cluster->wait_until(
		'all members accept sessions',
		sub {
			!grep { !$cluster->ask($_, 'SELECT 1') } $cluster->nodes;
		});
	my @garbage = map { $cluster->ask($_, 'SELECT rejected_garbage FROM quorum.transport') } $cluster->nodes;
	is_deeply(\@garbage, [ map { 0 } @garbage ], "$what: every node reads every message");
	return $leader;
}

# Check that all views and argument-free functions available to pg_monitor can be queried without error.
sub answers
{
	my ($cluster, $node, $what) = @_;
	my @questions = split /\n/, $cluster->ask(
		$node, q{
		SELECT format('SELECT * FROM quorum.%I;', relname) FROM pg_class
		WHERE relnamespace = 'quorum'::regnamespace AND relkind IN ('r', 'v') AND has_table_privilege('pg_monitor', oid, 'select')
		UNION ALL
		SELECT format('SELECT * FROM quorum.%I();', proname) FROM pg_proc
		WHERE pronamespace = 'quorum'::regnamespace AND pronargs = pronargdefaults AND has_function_privilege('pg_monitor', oid, 'execute')
			AND proname NOT IN ('transaction', 'clock') AND (prorettype <> 'record'::regtype OR proargmodes IS NOT NULL)
			-- these also need REPLICATION
			AND proname NOT IN ('relation_files', 'wal_barrier', 'get_hidden_hba_rules', 'get_configuration')});

	cmp_ok(scalar @questions, '>=', 20, "$what: views and functions on $node->{quorum_name}");
	ok(defined $cluster->ask($node, "SET ROLE pg_monitor; @questions", timeout => 60), '... answer')
	  or diag($cluster->{last_error});
	return;
}

sub kill_leader
{
	my ($cluster, $what) = @_;
	my $old = works($cluster, $what);
	my $term = $cluster->ask($old, 'SELECT term FROM quorum.status');

	$cluster->kill_postmaster($old);
	my $new = $cluster->wait_for_leader(not => $old);
	cmp_ok($cluster->ask($new, 'SELECT term FROM quorum.status'), '>', $term, "$what: another node leads");
	$cluster->start($old);
	works($cluster, "$what, the old leader is back");
	return ($old, $new);
}

sub switch_to
{
	my ($cluster, $what, $target) = @_;
	my $leader = $cluster->wait_for_leader;

	return if $leader == $target;
	$cluster->wait_for_followers;
	$cluster->ask($leader, "SELECT quorum.switchover('$target->{quorum_name}')", timeout => 30);
	$cluster->wait_until("$what: $target->{quorum_name} leads", sub { $cluster->wait_for_leader == $target });
	pass("$what: switchover");
	works($cluster, "$what, after the switchover");
}

# Return the version of the extension that is installed on a node.
sub extension
{
	my ($cluster, $node) = @_;

	return $cluster->ask($node, "SELECT extversion FROM pg_extension WHERE extname = 'pg_quorum'");
}

1;
