# Test that invalid configuration files do not bring down a running member (H242).
#
# Errors that a reload ignores are fatal at server start.  A leader that loses its term restarts automatically
# as a standby, so it must continue with its current settings if the files are invalid.

use QuorumTest;

my $key = PostgreSQL::Test::Utils::tempdir() . '/server.key';
PostgreSQL::Test::Utils::system_log(
	'openssl', 'req', '-x509', '-newkey', 'rsa:2048', '-nodes', '-days', '10',
	'-subj', '/CN=server', '-keyout', $key, '-out', "$key.crt") == 0 or BAIL_OUT('openssl');
chmod 0600, $key;
my $cluster =
  QuorumCluster->new('spoiled', nodes => 3, conf => "ssl = on\nssl_cert_file = '$key.crt'\nssl_key_file = '$key'\n");
$cluster->leader->safe_psql('postgres', 'CREATE TABLE t (id int)');
$cluster->wait_for_followers;
my %pid = map { $_->{quorum_name} => $cluster->postmaster_pid($_) } $cluster->nodes;

sub switch_over
{
	my $old = $cluster->leader;

	$cluster->ask($old, 'SELECT quorum.switchover()', timeout => 20);
	$cluster->wait_for_leader(not => $old);
	return $old;
}

# ---- an unreadable postgresql.auto.conf -----------------------------------------------------

{
	my ($node) = $cluster->followers;
	my $auto = $node->data_dir . '/postgresql.auto.conf';
	my $text = slurp_file($auto);
	my $size = $cluster->log_size($node);

	chmod 0, $auto;
	$node->reload;
	$cluster->wait_for_log($node,
		qr/could not set synchronous_standby_names in postgresql\.auto\.conf: could not open file/, $size);
	chmod 0600, $auto;
	is(slurp_file($auto), $text, 'a postgresql.auto.conf that the server may not read stays as it is');
	$node->reload;
}

# ---- two switchovers with each kind of invalid configuration --------------------------------

for my $case (
	[
		'a line of pg_hba.conf that cannot be used',
		'pg_hba.conf',
		"host all all 10.0.0.0/24 ldap ldapbindpasswd=two words\n",
		qr/line \d+ of pg_hba\.conf is invalid/
	],
	[
		'a value', 'postgresql.conf',
		"work_mem = 64XB\n",
		qr/line \d+ of postgresql\.conf: work_mem has an invalid value/
	],
	[ 'a name', 'postgresql.conf', "shared_bufers = 32MB\n", qr/there is no setting shared_bufers/ ],
	[
		'a quote that does not end',
		'postgresql.auto.conf',
		"work_mem = '64MB\n",
		qr/line \d+ of postgresql\.auto\.conf: syntax error/
	],
	[
		'a library that is not installed',
		'postgresql.conf',
		"shared_preload_libraries = 'pg_quorum, pg_stat_statement'\n",
		qr/"pg_stat_statement", which is not installed here/
	],
	[
		'more memory than there is',
		'postgresql.conf',
		"shared_buffers = 4TB\n",
		qr/shared_buffers is "4TB", but this host has only \d+ MB/
	],
	[ 'a bulk load that is to come', 'postgresql.conf', "wal_level = minimal\n", qr/wal_level is too low/ ],
	[
		'a list without pg_quorum',
		'postgresql.conf',
		"shared_preload_libraries = 'auto_explain'\n",
		qr/shared_preload_libraries is "auto_explain", which does not include pg_quorum/
	],
	[ 'a key that others can read', undef, '', qr/certificate of this server or its key/ ])
{
	my ($what, $name, $line, $says) = @$case;
	my %saved;

	for my $node ($cluster->nodes)
	{
		my $file = defined $name ? $node->data_dir . "/$name" : $key;
		$saved{$file} //= slurp_file($file);
		append_to_file($file, $line);
		chmod 0644, $file if $file eq $key;
		$node->reload;
	}
	my %size = map { $_->{quorum_name} => $cluster->log_size($_) } $cluster->nodes;
	for my $turn (1, 2)
	{
		my $old = switch_over();
		$cluster->wait_for_followers;
		like($cluster->log_since($old, $size{ $old->{quorum_name} }),
			$says, "$what: the old leader says so, and follows");
	}
	if (($name // '') eq 'postgresql.auto.conf')
	{
		# Cluster-wide changes must work despite the syntax error.  A standby applies them in its startup
		# process, and the leader after the commit.
		my $leader = $cluster->leader;
		my ($standby) = $cluster->followers;
		ok(defined $cluster->ask($leader, "SELECT quorum.hba_add('host all all 10.9.0.0/16 scram-sha-256')"),
			"$what: a common access rule is added")
		  or diag($cluster->{last_error});
		$cluster->wait_for_followers;
		ok( $cluster->seen_within(
				10,
				sub {
					3 == grep { slurp_file($_->data_dir . '/pg_hba.conf') =~ /10\.9\.0\.0|include_if_exists/ }
					  $cluster->nodes;
				}),
			'... and is in each pg_hba.conf');
		$cluster->ask($leader, "SELECT quorum.restart('{$standby->{quorum_name}}', '3 s')");
		$cluster->wait_for_answer('the plan to end',
			$leader, q{SELECT count(*) FROM quorum.restarts WHERE state IN ('waiting', 'restarting')}, '0');
		$cluster->wait_for_followers;
		unlike(
			$cluster->log_since($standby, $size{ $standby->{quorum_name} }),
			qr/a rolling restart is restarting this member/,
			'... and a member whose turn to restart has come goes on, as it could not start');
		like(
			$cluster->log_since($standby, $size{ $standby->{quorum_name} }),
			qr/WARNING:  quorum: this server cannot restart for the rolling restart\n.*The server would fail to start again: .*postgresql\.auto\.conf/,
			'... as it says');
	}
	for my $file (keys %saved)
	{
		write_file($file, $saved{$file});
		chmod 0600, $file;
	}
	$_->reload for $cluster->nodes;
}
chmod 0755, $_->data_dir for $cluster->nodes;
my %from = map { $_->{quorum_name} => $cluster->log_size($_) } $cluster->nodes;
my $open = switch_over();
$cluster->wait_for_followers;
like(
	$cluster->log_since($open, $from{ $open->{quorum_name} }),
	qr/the mode of the data directory is 0755/,
	'a data directory that others can read: likewise');
chmod 0700, $_->data_dir for $cluster->nodes;
is($cluster->postmaster_pid($_), $pid{ $_->{quorum_name} }, "$_->{quorum_name} has run all the time")
  for $cluster->nodes;

# ---- a history file for a timeline whose WAL never arrived ----------------------------------

{
	my ($node) = $cluster->followers;
	my ($hba, $wal) = map { $node->data_dir . "/$_" } qw(pg_hba.conf pg_wal);
	my $text = slurp_file($hba);
	my ($receiver, $timeline) = split /\|/, $cluster->ask($node, 'SELECT pid, received_tli FROM pg_stat_wal_receiver');
	my ($newest) = map { /([0-9A-F]{8})\.history$/ } reverse sort glob "$wal/*.history";
	my $size = $cluster->log_size($node);

	append_to_file($hba, "host all all 10.0.0.0/24 scram\n");
	write_file(sprintf('%s/%08X.history', $wal, hex($newest) + 1),
		slurp_file(sprintf '%s/%08X.history', $wal, $timeline) . "$timeline\tFFFF/0\tlost\n");
	kill 'TERM', $receiver;
	$cluster->wait_for_log($node, qr/restarting as a standby: .*timeline/, $size);
	$cluster->wait_for_followers;
	is( $cluster->postmaster_pid($node),
		$pid{ $node->{quorum_name} },
		'a member forgets a leader of which it has no WAL, though it could not start again');
	like(
		$cluster->log_since($node, $size),
		qr/removed file "pg_wal\/[0-9A-F]{8}\.history" of an abandoned timeline/,
		'... and logs the file that it removes');
	write_file($hba, $text);
}

# ---- wal_level is lowered while a logical slot exists ---------------------------------------

SKIP:
{
	skip 'from 19 on a logical slot needs no more', 3
	  if $cluster->leader->safe_psql('postgres', 'SHOW server_version_num') >= 190000;
	$_->append_conf('postgresql.conf', 'wal_level = logical') for $cluster->nodes;
	$_->restart for $cluster->followers;
	$cluster->wait_for_followers;
	switch_over();
	$cluster->wait_for_followers;
	my $with = $cluster->leader;
	ok(defined $cluster->ask($with, "SELECT pg_create_logical_replication_slot('forgotten', 'pgoutput')"),
		'a logical slot');
	$_->append_conf('postgresql.conf', 'wal_level = replica'), $_->reload for $cluster->nodes;
	my $size = $cluster->log_size($with);
	switch_over();
	$cluster->wait_for_followers;
	like(
		$cluster->log_since($with, $size),
		qr/wal_level is "replica", but logical replication slot "forgotten"/,
		'is there when wal_level is lowered: the old leader says so, and follows');
	ok(defined $cluster->ask($cluster->leader, "SELECT pg_drop_replication_slot('forgotten')"),
		'... until somebody drops it');
	$cluster->wait_until(
		'no copy is left',
		sub {
			!grep { -e $_->data_dir . '/pg_replslot/forgotten' } $cluster->nodes;
		});
}

# ---- a leader that loses its lease ----------------------------------------------------------------

{
	my $leader = $cluster->leader;
	my @others = $cluster->followers;
	my $postmaster = $cluster->postmaster_pid($leader);
	my $hba = $leader->data_dir . '/pg_hba.conf';
	my $text = slurp_file($hba);
	my $size = $cluster->log_size($leader);

	append_to_file($hba, "host all all 10.0.0.0/24 scram\n");
	$cluster->freeze($_) for @others;
	$cluster->wait_for_log($leader, qr/restarting as a standby/, $size);
	$cluster->thaw($_) for @others;
	my $told = "SELECT string_agg(DISTINCT event, ' ' ORDER BY event) FROM quorum.history "
	  . "WHERE event IN ('gate_closed', 'lease_lapsed', 'resigned') AND term = ";
	my ($term) = $cluster->log_since($leader, $size) =~ /lease of term (\d+) lapsed/;
	is_eventually(
		sub { $cluster->ask($leader, $told . ($term // 0)) },
		'gate_closed lease_lapsed resigned',
		'a leader that loses its lease keeps the reason');
	is($cluster->postmaster_pid($leader), $postmaster, '... and its postmaster');

	# Repair pg_hba.conf.  The old leader may have unreplicated WAL, and a rewind needs a valid configuration.
	write_file($hba, $text);
	$cluster->wait_for_followers;
}

# ---- a leader that has to be rewound --------------------------------------------------------------

my $old = $cluster->leader;
my $life = $cluster->postmaster_pid($old);
my $hba = $old->data_dir . '/pg_hba.conf';
my $text = slurp_file($hba);
my @sessions = $cluster->write_alone($old, 'INSERT INTO t SELECT generate_series(1, 1000)');
append_to_file($hba, "host all all 10.0.0.0/24 scram\n");
$cluster->freeze($old);
my $new = $cluster->wait_for_leader(not => $old);
$cluster->thaw($old);
$cluster->wait_until(
	'the reason of the old leader',
	sub {
		return ($cluster->ask($old, 'SELECT reason FROM quorum.status') // '') =~ /line \d+ of pg_hba\.conf/;
	});
pass('a node that waits for its rewind says which line it could not start with');
write_file($hba, $text);
$cluster->wait_for_followers;
is($cluster->postmaster_pid($old), $life, '... and comes back by itself when that is mended');

done_testing();
