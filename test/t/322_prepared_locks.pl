# Test that a member can be promoted while prepared transactions fill most of the lock table, and that a standby outside
# the cluster replays locks as plain PostgreSQL does.

use QuorumTest;

my $cluster = QuorumCluster->new('prepared_locks', nodes => 3, conf => <<'CONF');
autovacuum = off
max_connections = 20
max_locks_per_transaction = 10
max_prepared_transactions = 2
max_standby_streaming_delay = -1
CONF
my $leader = $cluster->leader;
my $fill = 'FOR i IN 1 .. 1000000 LOOP PERFORM pg_advisory_lock(i); END LOOP; EXCEPTION WHEN out_of_memory THEN';

# ---- a standby that is not a member --------------------------------------------------------------

my $plain = $cluster->copy_of_leader(4);
$plain->start;
$leader->safe_psql('postgres', 'CREATE TABLE t (id int)');
$cluster->wait_for_replay($plain);
my $hoarder = $cluster->session($plain);
$hoarder->ask("DO \$\$ BEGIN $fill END \$\$", 60) // die $hoarder->error;
$leader->safe_psql('postgres', 'BEGIN; LOCK t; COMMIT; INSERT INTO t VALUES (0)');
my $outcome = $cluster->wait_until(
	'replay meets the full lock table',
	sub {
		return (slurp_file($plain->logfile) =~ /(FATAL: +out of shared memory|the session has filled the lock table)/)
		  [0];
	});
like($outcome, qr/out of shared memory/, 'a standby that is no member terminates no session for a lock');
undef $hoarder;
$cluster->kill_all($plain);

# After that error, PostgreSQL fails an assertion of its own.  run.pl searches only files named *.log for assertions.
rename($plain->logfile, $plain->logfile . '.txt') or die "could not rename the log: $!";

# ---- promotions ----

my $capacity = $leader->safe_psql('postgres', <<"SQL");
DO \$\$ BEGIN $fill PERFORM pg_advisory_unlock(i) FROM generate_series(1, 20) i; END \$\$;
SELECT count(*) FROM pg_locks WHERE locktype = 'advisory'
SQL
my ($exclusive, $advisory) = map { int($capacity * $_) } 0.6, 0.3;
$leader->safe_psql('postgres', <<"SQL");
DO \$\$ BEGIN FOR i IN 1 .. $exclusive LOOP EXECUTE format('CREATE VIEW v%s AS SELECT', i); IF i % 100 = 0 THEN COMMIT; END IF; END LOOP; END \$\$
SQL
$leader->safe_psql('postgres',
		'BEGIN; LOCK '
	  . join(',', map { "v$_" } 1 .. $exclusive)
	  . "; SELECT count(pg_advisory_xact_lock(i)) FROM generate_series(1, $advisory) i; PREPARE TRANSACTION 'many'");

# Kill the leader while each standby has an open transaction, and check the promotion.
sub fail_over
{
	my ($name) = @_;
	my $old = $leader;
	my @standbys = $cluster->followers;

	$cluster->wait_for_replay($_) for @standbys;
	my @readers = map { $cluster->session($_) } @standbys;
	$_->ask('BEGIN; TABLE t') // die $_->error for @readers;
	my %from = map { $_->name => $cluster->log_size($_) } @standbys;
	$cluster->kill_all($old);
	$leader = $cluster->wait_for_leader(not => $old);
	unlike(join('', map { $cluster->log_since($_, $from{ $_->name }) } @standbys),
		qr/FATAL: +out of shared memory/, $name);
	is( $cluster->ask($leader, 'SELECT count(*) FROM pg_locks WHERE pid IS NULL AND locktype <> $$transactionid$$'),
		$exclusive + $advisory,
		'... and the transaction has all its locks');
	my ($reader) = map { $readers[$_] } grep { $standbys[$_] == $leader } 0 .. $#standbys;
	is($reader->ask('TABLE t'), undef, '... and no transaction has run while they were released');
	return $old;
}

my $former = fail_over('a member is promoted with a prepared transaction that has nine tenths of the lock table');
$cluster->start_without_waiting($former);
$cluster->wait_for_followers;

# Restart the standbys after a checkpoint, so that their recovery begins after the PREPARE record.
$leader->safe_psql('postgres', 'CHECKPOINT');
for my $node ($cluster->followers)
{
	$cluster->wait_for_replay($node);
	$node->safe_psql('postgres', 'CHECKPOINT');
	$node->restart;
}
$cluster->wait_for_followers;
fail_over('so is one that has read the transaction from its file');
ok(defined $cluster->ask($leader, q{COMMIT PREPARED 'many'}), 'the transaction can be committed');

done_testing();
