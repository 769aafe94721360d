# Test that the next leader has every slot whose creation was acknowledged, and the slot of an initial copy for as long
# as its subscriber may need it (T8).

use QuorumTest;
use IO::Select;
use IO::Socket::UNIX;

# A long lease keeps the leader in office while its standbys receive nothing.
my $cluster = QuorumCluster->new('acked', nodes => 3, lease => 10000, conf => 'wal_level = logical');
my $leader = $cluster->leader;

sub slots
{
	return $cluster->on(
		$leader, q{SELECT string_agg(slot_name, ' ' ORDER BY slot_name) FROM pg_replication_slots
		WHERE slot_type = 'logical' AND slot_name <> 'pg_quorum_pending_copies'});
}

# ---- a minimal subscriber ----

# Read messages up to one of the given type.  Returns false at an error or the end of the connection.
sub read_until
{
	my ($server, $wanted) = @_;

	local $SIG{ALRM} = sub { die "no message $wanted\n" };
	alarm 60;
	while ((read($server, my $head, 5) // 0) == 5)
	{
		my ($type, $length) = unpack('a N', $head);
		read($server, my $body, $length - 4);
		return alarm(0) && $type eq $wanted if $type eq $wanted || $type eq 'E';
	}
	return alarm(0) && 0;
}

sub put { my ($server, $type, $body) = @_; return print {$server} $type, pack('N', length($body) + 4), $body }
sub command { my ($server, $text) = @_; return put($server, 'Q', "$text\0") }
sub has_answered { my ($server, $seconds) = @_; return scalar IO::Select->new($server)->can_read($seconds) }

sub connect_to_leader
{
	my $server = IO::Socket::UNIX->new(Peer => $leader->host . '/.s.PGSQL.' . $leader->port) or die "connect: $!";
	my @options = (user => scalar getpwuid($>), database => 'postgres', replication => 'database');

	put($server, '', pack('N', 196608) . join("\0", @options) . "\0\0");
	read_until($server, 'Z') or die 'no login';
	return $server;
}

sub stream
{
	my ($slot) = @_;
	my $server = connect_to_leader();

	command($server, qq{START_REPLICATION SLOT "$slot" LOGICAL 0/0});
	return read_until($server, 'W') && $server;
}

# ---- a delayed slot logger ----

my ($logger) = $cluster->process($leader, qr/slot logger/);
$leader->safe_psql('postgres', "SELECT pg_create_logical_replication_slot('$_', 'test_decoding')") for qw(main dropped);
QuorumProcesses::suspend($logger);
my ($by_command, $by_function, $by_copy) = (connect_to_leader(), map { $cluster->session($leader) } 1, 2);
command(my $dropper = connect_to_leader(), 'DROP_REPLICATION_SLOT dropped');
command($by_command, 'CREATE_REPLICATION_SLOT by_command LOGICAL test_decoding NOEXPORT_SNAPSHOT');
$by_function->send(q{SELECT pg_create_logical_replication_slot('by_function', 'test_decoding')});
$by_copy->send(q{SELECT pg_copy_logical_replication_slot('main', 'by_copy')});
is_eventually(\&slots, 'by_command by_copy by_function main', 'the leader changes slots without its slot logger');
ok(!has_answered($by_command, 3), '... but does not acknowledge the command');
ok(!has_answered($dropper, 0), '... or the removal of a slot');
ok(!$by_function->finished(0) && !$by_copy->finished(0), '... or the SQL functions');
kill 'CONT', $logger;
ok(read_until($by_command, 'Z') && read_until($dropper, 'Z') && $by_function->finished(60) && $by_copy->finished(60),
	'... until it has logged them');

# ---- initial copies whose end is interrupted by a failover ----

my ($finished, $interrupted, $copying) = map { "pg_16400_sync_1639${_}_7000000000000000000" } 1 .. 3;
for my $slot ($finished, $interrupted, $copying)
{
	command($by_command, "CREATE_REPLICATION_SLOT $slot LOGICAL test_decoding NOEXPORT_SNAPSHOT");
	read_until($by_command, 'Z') or die "$slot was not created";
}
my %worker = map { $_ => stream($_) } $finished, $interrupted;
put($_, 'c', '') && read_until($_, 'Z') || die 'a stream did not end' for values %worker;

QuorumProcesses::suspend(split /\n/,
	$leader->safe_psql('postgres', q{SELECT pid FROM pg_stat_replication WHERE application_name ~ '^quorum_'}));
command($worker{$finished}, "DROP_REPLICATION_SLOT $finished WAIT");
ok(has_answered($worker{$finished}, 20) && read_until($worker{$finished}, 'Z'),
	'the slot of a finished copy is dropped without a wait, because a lost reply would stop its subscriber');
my $list = $leader->data_dir . '/pg_logical/quorum_slots';
$cluster->wait_until('a list without that slot', sub { slurp_file($list) !~ /^\+$finished$/m });
like(slurp_file($list), qr/^\.$finished$/m, '... and stays marked, in case the standbys receive only the list');
undef $_ for $by_function, $by_copy;
$cluster->kill_all($leader);
$leader = $cluster->wait_for_leader(not => $leader);
is( slots(),
	"by_command by_copy by_function main $finished $interrupted $copying",
	'the next leader has every acknowledged slot');

# The subscriber returns, and resumes the copy for which it has received no reply.
ok(my $resumed = stream($interrupted), 'an interrupted copy resumes');
$leader->safe_psql('postgres', "SELECT pg_drop_replication_slot('$_')")
  for qw(by_command by_copy by_function), $copying;
$leader->safe_psql('postgres', q{SELECT pg_replication_slot_advance('main', pg_current_wal_lsn())});
is($cluster->seen_within(12, sub { slots() ne "main $finished $interrupted" }),
	undef, 'the leader drops no slot while a copy is running');
put($resumed, 'c', '') && read_until($resumed, 'Z') && command($resumed, "DROP_REPLICATION_SLOT $interrupted WAIT");
is_eventually(\&slots, 'main', '... but afterwards that of the finished copy');
is($cluster->on($leader, q{SELECT count(*) FROM quorum.check() AS c WHERE c::text ~ 'lost logical'}),
	0, '... and reports no slot as lost');

done_testing();
