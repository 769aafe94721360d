# Test that "pg_quorum join" copies a new cluster over a long link on one compressed connection, also after a leader change.

use QuorumTest;
use QuorumSites;
use QuorumByCommand qw(:DEFAULT must wait_for_answer);

plan skip_all => 'PostgreSQL was built without lz4' if !check_pg_config('#define USE_LZ4 1');

my $sites = QuorumSites->new;

sub create_member
{
	my ($number, $site, @words) = @_;
	my @place = map { s/127\.0\.0\.1/$sites->address($site)/er } place($number);

	return must($sites->inside($site), 'pg_quorum', @words, @place, @settings);
}

# Return the options of the base backup from which this member was made.
sub backup_options
{
	my ($number) = @_;
	return ((log_of(1) . log_of(2)) =~ /BASE_BACKUP .*'pg_quorum n$number (.*)/)[0] // 'none';
}

create_member(1, 'east', 'init', '--initdb', '--allow=10.97.0.0/16', '--set=log_replication_commands=on',
	"--token-file=$token");
create_member(2, 'east', 'join', "\@$token");
like(backup_options(2), qr/^(?!.*(?:WAL|lz4)).*PROGRESS/, 'over a short link, the WAL is streamed');

ask(1, 'CREATE TABLE t AS SELECT generate_series(1, 1000) AS id');
must($sites->inside('east'), 'pg_quorum', 'switchover', '-D', directory(1));
wait_for_answer('the new timeline', 1, 'SELECT received_tli FROM pg_stat_wal_receiver', 2);
$sites->distances(80);
create_member(3, 'west', 'join', "\@$token");
like(backup_options(3), qr/WAL.*lz4/, 'over a long link, it is part of the copy');
ask(2, 'INSERT INTO t VALUES (1001)');
ok(wait_for_answer('the rows', 3, 'SELECT count(*) FROM t', 1001), 'the new member has the old and the new rows');

done_testing();
