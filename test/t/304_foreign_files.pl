# Test that unrelated files in the data directory or in a tablespace do not prevent a rewind: an unreadable backup of
# the configuration, a socket, a circular symlink, and lost+found.

use QuorumTest;
use IO::Socket::UNIX;
use QuorumTablespaces;

my ($cluster, $places) = QuorumTablespaces::three('others');
my $old = $cluster->leader;

for my $node ($cluster->nodes)
{
	my $data = $node->data_dir;

	append_to_file("$data/postgresql.conf.bak", "a copy of root's\n");
	chmod 0, "$data/postgresql.conf.bak";
	symlink $data, "$data/data";
	chdir $data;
	IO::Socket::UNIX->new(Local => 's', Listen => 1) or die "socket: $!";
	mkdir "$places/$node->{quorum_name}/lost+found", 0;
}
chdir '/';
END { rmdir "$places/n$_/lost+found" for defined $places ? 1 .. 3 : () }    # the normal cleanup cannot remove directories with mode 0

my @writers = $cluster->write_alone($old, 'UPDATE s SET changed = -1');
$cluster->kill_all($old);
my $leader = $cluster->wait_for_leader(not => $old);
$leader->safe_psql('postgres', 'UPDATE s SET changed = 1 WHERE id % 2 = 0');
my $from = $cluster->log_size($old);
$cluster->start($old);
ok($cluster->wait_for_log($old, qr/(?:rewound|cloned) and is following in term/, $from), 'an old leader is back');
my $log = $cluster->log_since($old, $from);
like($log, qr/rewound and is following/, '... by a rewind');
unlike($log, qr/pg_rewind: error|was not rewound/, '... at the first attempt');
$cluster->wait_for_replay($old);
is($cluster->ask($old, 'SELECT count(*), sum(changed) FROM s'), '5000|2500', '... and has what the cluster has');
is(readlink $old->data_dir . '/data', $old->data_dir, '... and its own files');

# Recycled WAL segments hold no useful data.  The file list for pg_rewind must omit them, or it would copy them in full.
$leader->safe_psql('postgres', 'CREATE TABLE switched (id int)');
for (1 .. 4)
{
	$leader->safe_psql('postgres', 'INSERT INTO switched VALUES (1)');
	$leader->safe_psql('postgres', 'SELECT pg_switch_wal()');
}
$leader->safe_psql('postgres', 'CHECKPOINT');
my $later = "substr(%s, 9) > substr(pg_walfile_name(pg_current_wal_insert_lsn()), 9)";
my $waiting = $leader->safe_psql('postgres',
	sprintf "SELECT count(*) FROM pg_ls_waldir() WHERE name ~ '^[0-9A-F]{24}\$' AND $later", 'name');
cmp_ok($waiting, '>', 0, 'segments wait to be written');
my @listed = split /\n/,
  $leader->safe_psql(
	'postgres',
	'WITH RECURSIVE files (path, filename, size, isdir) AS (SELECT 1, 2, 3, 4) SELECT 1',
	connstr => $leader->connstr('postgres') . ' application_name=pg_quorum');
my $present = $leader->safe_psql('postgres', 'SELECT pg_walfile_name(pg_current_wal_insert_lsn())');
my @segments = grep { defined } map { m{^pg_wal/([0-9A-F]{24})\|} ? $1 : undef } @listed;
ok((grep { $_ eq $present } @segments), 'a rewind is told of the segment that is written');
is_deeply([ grep { substr($_, 8) gt substr($present, 8) } @segments ], [], '... and of none behind it');
my $size = -s $leader->data_dir . "/pg_wal/$present";
ok((grep { m{^pg_wal/$present\|$size\|} } @listed), '... in full, if it does not pad segments');

done_testing();
