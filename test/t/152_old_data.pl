# Test that the data of every release before the last one opens, as built by "make all-releases".  Its cluster is
# upgraded with all members stopped, and one of its backups is restored with its archive.

use QuorumTest;
use QuorumStrict admit => ['host all all 127.0.0.1/32 trust'];
use QuorumUpgrade;

my @releases = old_releases();
my ($this_version) = version_of("$dir{sharedir}/extension");
my $root = installation('old_data', "$dir{pkglibdir}/pg_quorum.so");
my $count_rows = 'SELECT count(*) FROM t';

# Return whether a release's library can be loaded.  Some need timingsafe_bcmp(), which not every minor version
# of PostgreSQL exports.
sub released_loads
{
	my ($released) = @_;
	my $wanted = qr/\btimingsafe_bcmp\b/;

	return !(grep { $_ =~ $wanted } `nm -D --undefined-only '$released/pg_quorum.so'`)
	  || grep { $_ =~ $wanted } `nm -D --defined-only '$dir{bindir}/postgres'`;
}

# Restore the backup as a new cluster of one member, which must have this many rows.
sub restore_backup
{
	my ($backup, $archive, $rows) = @_;
	my $directory = PostgreSQL::Test::Utils::tempdir() . '/restored';
	my ($port, $quorum_port) = map { PostgreSQL::Test::Cluster::get_free_port() } 1 .. 2;
	my $sockets = PostgreSQL::Test::Utils::tempdir_short();

	system_or_bail('cp', '-a', $backup, $directory);
	command_ok(
		[
			qw(pg_quorum restore --yes --no-archive --name=restored), "--pgdata=$directory",
			"--from=cp $archive/%f %p", "--port=$port",
			"--address=127.0.0.1:$quorum_port", "--set=unix_socket_directories=$sockets"
		],
		'its backup is restored');
	my ($found) = run_command([ qw(psql -XAt -d postgres -h), $sockets, '-p', $port, '-c', $count_rows ]);
	is($found, $rows, '... with every row of the archive');
	run_log([ qw(pg_ctl stop -m immediate -D), $directory ]);
	return;
}

sub encrypt_and_fail_over
{
	my ($cluster) = @_;
	my $streams =
	  q{SELECT string_agg(ssl::text, ' ') FROM pg_stat_replication JOIN pg_stat_ssl USING (pid) WHERE state <> 'startup'};

	like(
		command_output($cluster->leader, 'encrypt', '--yes', '--wait=60'),
		qr/The cluster is encrypted/,
		'encrypt migrates a cluster that the release has created');
	is($cluster->ask($cluster->leader, $streams), 'true true', '... and its streams use TLS');
	is($cluster->ask($_, 'SELECT quorum.is_encrypted()'), 't', "... as does the quorum port of $_->{quorum_name}")
	  for $cluster->nodes;
	kill_leader($cluster, 'encrypted');
	return;
}

sub open_data_of
{
	my ($released, $version) = @_;
	my $archive = PostgreSQL::Test::Utils::tempdir();
	my $rows_before = rows();

	install_package($root, $released);
	local $ENV{PATH} = "$root$old_path/bin:$ENV{PATH}";
	my $cluster = QuorumCluster->new(
		"old_$version",
		encrypt => $version ge '1.4',
		conf => "archive_mode = on\narchive_command = 'cp %p $archive/%f.\$\$ && mv $archive/%f.\$\$ $archive/%f'");
	my $leader = $cluster->leader;
	$leader->safe_psql('postgres', 'CREATE TABLE t (id int)');
	is(extension($cluster, $leader), $version, 'the SQL objects are those of the release');
	$leader->backup('old', backup_options => [qw(-X none)]);
	my $backup = $leader->backup_dir . '/old';

	# The backup needs WAL of two timelines.
	works($cluster, 'the release');
	switch_to($cluster, 'the release', ($cluster->followers)[0]);
	$leader = $cluster->leader;
	my $archived_rows = rows() - $rows_before;
	my $segment = $leader->safe_psql('postgres', 'SELECT pg_walfile_name(pg_switch_wal() - 1)');
	$cluster->wait_until('the rows are archived', sub { -f "$archive/$segment" });
	my $old_archive = PostgreSQL::Test::Utils::tempdir() . '/archive';
	$_->stop('fast') for $cluster->followers, $leader;
	system_or_bail('cp', '-a', $archive, $old_archive);

	install_package($root);
	$cluster->start_without_waiting($_) for $cluster->nodes;
	$leader = works($cluster, 'this version');
	like($cluster->on($_, 'SELECT quorum.library_version()'), qr/^\Q$this_version\E\b/, "$_->{quorum_name} runs it")
	  for $cluster->nodes;
	answers($cluster, $leader, 'the SQL objects of the release');
	(undef, $leader) = kill_leader($cluster, 'the SQL objects of the release');

	like(command_output($leader, 'restart', '--pending', '--yes'), qr/^0: /, 'the command updates the extension');
	for my $node ($cluster->nodes)
	{
		$cluster->wait_until('the update is there', sub { (extension($cluster, $node) // '') eq $this_version });
		answers($cluster, $node, 'the SQL objects of this version');
	}
	encrypt_and_fail_over($cluster) if $version eq '1.0' || $version eq '1.3';
	is($cluster->on_leader($count_rows), rows() - $rows_before, 'the cluster has every row');
	$_->stop('immediate') for $cluster->nodes;

	restore_backup($backup, $old_archive, $archived_rows);
	$_->clean_node for $cluster->nodes;
	return;
}

for my $release (@releases)
{
	my ($released, $version) = @$release;

	SKIP:
	{
		skip "version $version does not load on this minor release of PostgreSQL", 1 if !released_loads($released);
		subtest "from version $version" => sub { open_data_of($released, $version) };
	}
}

done_testing();
