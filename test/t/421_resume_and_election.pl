# Test a race in "pg_quorum resume": the command finds no leader, but one is elected before its request takes effect.

use QuorumTest;
use QuorumByCommand qw(:DEFAULT must);
use QuorumStrict without => ['final_reject'];    # it would hide the cluster-wide rules

my $leaders = q{SELECT count(*) FROM quorum.members WHERE role = 'leader'};

must('pg_quorum', 'init', '--initdb', '--allow=127.0.0.1/32', place(1), @settings, "--token-file=$token");
must('pg_quorum', 'join', place($_), @settings, "\@$token") for 2, 3;
ask(1, "CREATE ROLE dba SUPERUSER LOGIN PASSWORD 'of dba'");

# Wrap quorum.resume() so that it blocks until a leader is elected.
ask(1,
	"ALTER FUNCTION quorum.resume() RENAME TO resume_now; CREATE FUNCTION quorum.resume() RETURNS void LANGUAGE plpgsql AS
	\$\$ BEGIN WHILE ($leaders) = 0 LOOP PERFORM pg_sleep(0.02); END LOOP; PERFORM quorum.resume_now(); END \$\$"
) // BAIL_OUT('no slow function');
must('pg_quorum', 'hba', '-D', directory(1), 'add', 'host all dba 127.0.0.0/8 scram-sha-256');
must('pg_quorum', 'pause', '-D', directory(1));
kill_node(1);
wait_until('no leader', sub { (ask($_, $leaders) // 1) == 0 }) for 2, 3;

local $ENV{PGPASSWORD} = 'of dba';
my $said = '';
my $resume =
  IPC::Run::start([ 'pg_quorum', 'resume', '-D', directory(2), '-U', 'dba' ], '>&', \$said, IPC::Run::timeout(120));
wait_until('its call', sub { ask(2, q{SELECT count(*) FROM pg_stat_activity WHERE query = 'SELECT quorum.resume()'}) });
must('pg_ctl', 'start', '-D', directory(1), '-l', directory(1) . '/server.log');
$resume->finish;
is($said, "automatic failover is on again\n", 'the pause ends although a leader came meanwhile');
is(ask(leader(), 'SELECT paused_until IS NULL FROM quorum.status'), 't', '... on the leader');

done_testing();
