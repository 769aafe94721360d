# Test how "pg_quorum sandbox" ends: after signals, with --keep, and when its drill fails.

use QuorumTest;
use QuorumByCommand qw(command wait_until);
use QuorumSandbox;

my $early = QuorumSandbox->start;
wait_until('a copy begins', sub { scalar(() = glob "$early->{parent}/*/beta/*") });
kill 'INT', $early->{pid};
is($early->finish, 130, 'SIGINT ends the creation');
is($early->remains, '', '... and leaves nothing');

my ($terminated, $killed) = map { $_->ready } map { QuorumSandbox->start('--witness') } 1, 2;
kill 'TERM', $terminated->{pid};
is($terminated->finish, 143, 'SIGTERM is forwarded to the command');
is($terminated->remains, '', '... and leaves nothing');
is($killed->sql(q{SELECT name FROM quorum.members WHERE kind = 'witness' AND reachable}),
	'gamma', 'another sandbox keeps running');

# Only the command's background process is out of reach then.
my @background = grep { QuorumProcesses::title($_) =~ /^sleep/ } $killed->processes;
kill $_, $killed->{pid}, $killed->{env}{KEEPER}, @background for qw(STOP KILL);
is_eventually(sub { join ' ', $killed->processes }, '', 'no server survives if the keeper is killed too');
$killed->finish;

like(
	join('|', command(qw(sandbox --drill=kill true))),
	qr/^1\|\|.*no fault took place/,
	'a drill without a fault fails');
like(
	join('|', command(qw(sandbox --drill=kill --set=quorum.automatic_failover=off echo ran))),
	qr/^1\|\|.*automatic failover is off/,
	'an impossible drill fails before the command starts');
like(
	join('|', command('sandbox', '--drill=kill,freeze', 'psql', '-Xc', 'SELECT pg_sleep(300)')),
	qr/^2\|\|.*kill of alpha.*the command ended before the fault "freeze"/s,
	'a client that does not reconnect fails');

# Break a preloaded library, so that the killed leader cannot restart.  Readiness tests load no library.  If one of
# them found the problem, the cluster would be degraded, and the drill would not kill the leader.
my $library = PostgreSQL::Test::Utils::tempdir_short() . '/extra.so';
symlink((run_command([qw(pg_config --pkglibdir)]))[0] . '/pgoutput.so', $library)
  or die "could not create $library: $!";
my $stuck = QuorumSandbox->start('--drill=kill', '--keep', "--set=shared_preload_libraries=$library")->ready;
append_to_file("$library.new", "nonsense\n");
rename "$library.new", $library or die "could not replace $library: $!";
is($stuck->finish, 1, 'a cluster that does not recover ends the command');
like(
	$stuck->{err},
	qr/did not start.*could not load library "\Q$library\E".*the cluster did not recover/s,
	'... with the reason');
is($stuck->remains, $stuck->{directory}, '--keep leaves the files, but no process');

done_testing();
