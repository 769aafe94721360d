# Test a delayed standby that runs low on disk space.  It must replay and remove its WAL immediately, and resume the
# delay when space is available.  If the disk fills anyway, it must stop receiving WAL and keep running.

use QuorumTest;
use QuorumPreload;

my $room = PostgreSQL::Test::Utils::tempdir() . '/room';

# This library makes statvfs() report the number of free megabytes that is stored in the file $room.
my $disk = QuorumPreload::library('room', QuorumPreload::free_space_code($room) . <<"C");
int ftruncate(int file, off_t length)
{
	if (access("$room.refuses", F_OK) == 0)
		return errno = EDQUOT, -1;
	return ((int (*)(int, off_t)) dlsym(RTLD_NEXT, "ftruncate"))(file, length);
}
C

sub has_room
{
	my ($mb) = @_;
	write_file("$room.new", $mb);
	rename "$room.new", $room;
	return;
}

my $cluster = QuorumCluster->new('late_disk', nodes => 1, conf => "max_wal_size = 1GB\nmin_wal_size = 32MB\n");
my $leader = $cluster->leader;
$leader->safe_psql('postgres', 'CREATE TABLE t (id int)');
my $late = $cluster->copy_of_leader(2);
$late->append_conf('postgresql.conf', "quorum.replay_delay = '1h'");
has_room(5000);
{
	local $ENV{LD_PRELOAD} = $disk;
	$late->start;
}
$leader->safe_psql('postgres', "SELECT quorum.add_member('n2', '127.0.0.1:$late->{quorum_port}', kind => 'learner')");

sub on_late { return $cluster->ask($late, $_[0]) // '' }

sub says
{
	my ($what) = @_;
	return $cluster->seen_within(20, sub { on_late('SELECT reason FROM quorum.status') =~ $what });
}

# Insert a row, and write one more record, because a delayed standby replays a record only after the next has arrived.
sub insert
{
	$leader->safe_psql('postgres', $_)
	  for 'INSERT INTO t VALUES (1)', 'SELECT pg_logical_emit_message(true, $$test$$, $$next$$)';
	return $leader->safe_psql('postgres', 'SELECT pg_current_wal_flush_lsn()');
}

sub has
{
	my ($lsn) = @_;
	return $cluster->seen_within(20, sub { on_late("SELECT pg_last_wal_receive_lsn() >= '$lsn'") eq 't' });
}
sub rows { return on_late('SELECT count(*) FROM t') }

ok(says(qr/replays its WAL 1h late/), 'it is late');

sub segments
{
	$leader->safe_psql('postgres', 'SELECT pg_switch_wal() FROM pg_logical_emit_message(true, $$test$$, $$segment$$)')
	  for 1 .. 4;
	return $leader->safe_psql('postgres', 'CHECKPOINT');
}
segments();
my $oldest = on_late('SELECT min(name) FROM pg_ls_waldir()');
ok(has(insert()), 'it has new WAL');
is(rows(), 0, '... and does not replay it');

has_room(400);
ok(says(qr/replays its WAL without delay: disk space is low/), 'short of room it replays at once, and says so');
ok($cluster->seen_within(20, sub { rows() eq 1 }), '... all it has');
ok($cluster->seen_within(20, sub { on_late('SELECT min(name) FROM pg_ls_waldir()') gt $oldest }), '... and removes it');
$oldest = on_late('SELECT min(name) FROM pg_ls_waldir()');
segments();
insert();
ok($cluster->seen_within(20, sub { on_late('SELECT min(name) FROM pg_ls_waldir()') gt $oldest }),
	'... again with each checkpoint');
is(on_late('SELECT count(*) FROM pg_replication_slots'), 0, '... and keeps none for other members');

has_room(10);
ok(says(qr/nearly full: WAL streaming is paused/), 'with a disk that is nearly full it receives no WAL');
my $lsn = insert();
is(on_late("SELECT pg_last_wal_receive_lsn() >= '$lsn'"), 'f', '... indeed');

has_room(5000);
ok(has($lsn), 'when there is room it has the WAL');
ok(says(qr/replays its WAL 1h late/), '... and is late again');
ok(has(insert()), '... with new WAL');
cmp_ok(rows(), '<', 4, '... which it does not replay');

# ---- creating a WAL segment fails ----------------------------------------------------------------

PostgreSQL::Test::Utils::append_to_file("$room.refuses", '');
segments();
$cluster->wait_for_log($late, qr/could not write file "[^"]*receiver"/);
my ($receiver) = $cluster->process($late, qr/pg_quorum late/);
ok( $cluster->seen_within(
		5,
		sub {
			!grep { (readlink($_) // '') =~ /\.receiver\b/ } glob("/proc/$receiver/fd/*");
		}),
	'a new segment that cannot be made is closed');
unlink "$room.refuses";
ok(has(insert()), '... and made when that is possible again');

done_testing();
