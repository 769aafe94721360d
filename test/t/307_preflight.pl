# Test problems that do not affect a running server, but would make its next start fail (H242): a missing socket
# directory, or pending settings that exceed the host's resources or contradict each other.
#
# Each problem exists on all nodes.  After a switchover, the former leader must log it and become a standby without a
# full restart.

use QuorumTest;

my $dir = PostgreSQL::Test::Utils::tempdir_short();
my ($memory) = slurp_file('/proc/meminfo') =~ /^MemTotal:\s+(\d+)/m;
$memory = int(0.9 * $memory);    # the full amount would be rejected by a different check
mkdir "$dir/sockets";
append_to_file("$dir/closed.log", '');
chmod 0400, "$dir/closed.log";

my $cluster = QuorumCluster->new(
	'next_start',
	nodes => 3,
	conf => "unix_socket_directories = '$PostgreSQL::Test::Cluster::test_pghost, $dir/sockets'\n");
my %pid = map { $_->{quorum_name} => $cluster->postmaster_pid($_) } $cluster->nodes;

sub check
{
	return $cluster->ask($cluster->leader, q{SELECT string_agg(c::text, ' ') FROM quorum.check() AS c}, timeout => 20);
}

sub depose
{
	my ($what, $says) = @_;
	my $old = $cluster->leader;
	my $size = $cluster->log_size($old);

	$cluster->ask($old, 'SELECT quorum.switchover()', timeout => 20);
	$cluster->wait_for_leader(not => $old);
	$cluster->wait_for_log($old, $says, $size);
	$cluster->wait_for_followers;
	pass("$what: the old leader says so, and follows");
	return;
}

# ---- problems in the file system -----------------------------------------------------------------

PostgreSQL::Test::Utils::system_or_bail('rm', '-r', "$dir/sockets");
like(check(), qr/unix_socket_directories names/, 'the directory of a socket is gone: quorum.check() says so');
depose('the directory of a socket is gone', qr{unix_socket_directories names "\Q$dir\E/sockets": No such file});
mkdir "$dir/sockets";

# Make the secret file world-readable, as "chmod -R a+rX" on the data directory would.
chmod 0644, $cluster->secret_file($cluster->leader);
like(
	check(),
	qr/the cluster secret file is accessible to other users/,
	'a secret that others can read: quorum.check() says so before a restart');
chmod 0600, $cluster->secret_file($cluster->leader);

# Keeping the postmaster does not help against this file, so no voluntary restart may begin.
my $label = $cluster->leader->data_dir . '/backup_label';
append_to_file($label, 'x');
like(
	$cluster->ask($cluster->leader, "SELECT quorum.$_") // $cluster->{last_error},
	qr/start.*contains a file "backup_label"/s,
	"a stray backup_label: $_ is refused") for 'switchover()', "settings_try('{}', '{}')";
unlink $label;

# The catalog is edited, because ALTER ROLE accepts only the time zones that this host has.
$cluster->leader->safe_psql('postgres',
	q{ALTER DATABASE template1 SET timezone = 'UTC'; UPDATE pg_db_role_setting SET setconfig = '{TimeZone=Old/Edo}' WHERE setdatabase = 1}
);
like(
	check(),
	qr{cannot apply a setting of a database.*has TimeZone = \W+Old/Edo\W+ which is invalid}s,
	'the time zone of a database is gone: check says so');
like(
	$cluster->ask($cluster->leader, 'SELECT reason FROM quorum.status'),
	qr/^cannot apply a setting: .*TimeZone/,
	'... and so does the status');
is($cluster->ask($cluster->leader, q{SELECT 'passed' FROM quorum.settings_try('{}', '{}')}),
	'passed', '... but "restart" and "up --set" are not refused');
$cluster->leader->safe_psql('postgres', 'ALTER DATABASE template1 RESET ALL');
unlike(check(), qr/cannot apply|would fail to start if/, '... until the setting is removed');

# ---- invalid settings that are pending a restart -------------------------------------------------

for my $case (
	[
		'no place for the log',
		"logging_collector = on\nlog_directory = '$dir/no/log'",
		qr{log_directory is "\Q$dir\E/no/log": No such file}
	],
	[
		'a log that somebody else has made',
		"logging_collector = on\nlog_directory = '$dir'\nlog_filename = 'closed.log'",
		qr/closed\.log": Permission denied/
	],
	[
		'more huge pages than there are',
		"huge_pages = on\nshared_buffers = '${memory}kB'",
		qr/huge_pages is on and \d+ pages are needed, but this host has \d+/
	],
	[
		'an address of another host',
		"listen_addresses = '192.0.2.1'",
		qr/listen_addresses names "192\.0\.2\.1", which is not an address of this host/
	],
	[
		'all connections are reserved',
		"max_connections = 100\nsuperuser_reserved_connections = 100",
		qr/max_connections is 100, and 100 are reserved/
	],
	[ 'an address without a port', "quorum.address = '127.0.0.1'", qr/quorum\.address is not valid/ ],
	[ 'another quorum port', "quorum.address = '127.0.0.1:1'", qr/but the other members connect to port/ ],
	[ 'a recovery target', "recovery_target_time = '2020-01-01 00:00:00'", qr/a recovery target is set/ ],
	[ 'fewer slots than there are', 'max_replication_slots = 4', qr/max_replication_slots is 4, and 5 are needed/ ])
{
	my ($what, $lines, $says) = @$case;
	my %saved = map { $_ => slurp_file($_) } map { $_->data_dir . '/postgresql.conf' } $cluster->nodes;

	if ($lines =~ /slots/)
	{
		ok( defined $cluster->ask(
				$cluster->leader,
				q{SELECT pg_create_physical_replication_slot('s' || i) FROM generate_series(1, 3) AS i}),
			'slots of others');
	}
	$_->append_conf('postgresql.conf', $lines), $_->reload for $cluster->nodes;
	depose($what, $says);
	unlink($_), append_to_file($_, $saved{$_}) for keys %saved;
	$_->reload for $cluster->nodes;
}

# Each of these values is valid in a process that has not loaded the other, so only a new postmaster rejects them.
my $conf = $cluster->leader->data_dir . '/postgresql.conf';
my $valid = slurp_file($conf);
append_to_file($conf, "log_statement_stats = on\nlog_parser_stats = on\n");
depose('settings that exclude each other', qr/fail to start again.*log_parser_stats/);
write_file($conf, $valid);
$_->reload for $cluster->nodes;
is($cluster->postmaster_pid($_), $pid{ $_->{quorum_name} }, "$_->{quorum_name} has run all the time")
  for $cluster->nodes;

# ---- adding a member -----------------------------------------------------------------------------

# A server restarts to become a member, so it must be rejected if that restart would fail.
my $new = $cluster->copy_of_leader(4);
$new->start;
my $hba = $new->data_dir . '/pg_hba.conf';
my $right = slurp_file($hba);
append_to_file($hba, "host all all\n");
my $add = "SELECT quorum.add_member('n4', '127.0.0.1:$new->{quorum_port}')";
is($cluster->ask($cluster->leader, $add, timeout => 60), undef, 'a server that could not start again does not join');
like(
	$cluster->{last_error},
	qr/the server would fail to start again: line \d+ of pg_hba\.conf/,
	'... and the reason comes to the leader');
unlink $hba;
append_to_file($hba, "host replication all all reject\n$right");
$new->reload;
ok(defined $cluster->ask($cluster->leader, $add, timeout => 60), '... until that is corrected');

# It rejects the streams of the others, which test a new voter at once.
is($cluster->ask($cluster->leader, 'SELECT quorum.health()'), 'degraded', 'the cluster is never healthy with it');
for my $node ($cluster->nodes)
{
	like_eventually(
		sub { $cluster->ask($node, 'SELECT quorum.health(), reason FROM quorum.status') },
		qr/^degraded\|could not follow the next leader: n4: .*pg_hba\.conf rejects/,
		"$node->{quorum_name} finds that it could not follow the new voter");
}

done_testing();
