# Test the faults lost-reply and lost-host of "pg_quorum sandbox --drill": they must expose faulty clients, and pass
# correct ones.  Also test the summary, and the examples in drill.md.  RUNS=10 repeats the faulty clients.

use QuorumTest;
use FindBin;
use IO::Socket::INET;
use QuorumByCommand qw(run_it);
use QuorumSandbox;
use Socket qw(IPPROTO_IP IPPROTO_TCP IP_TTL TCP_USER_TIMEOUT);

my $scratch = PostgreSQL::Test::Utils::tempdir();

# Run a shell script in a drill.  Returns the exit code and both outputs, separated by "|".
sub drill
{
	my ($faults, $script) = @_;
	return join '|',
	  run_it(qw(pg_quorum sandbox --set=quorum.lease_duration=5s), "--drill=$faults", 'sh', '-c', $script);
}

# ---- lost-reply -------------------------------------------------------------------------------

# Each kind of write is repeated blindly after its first failure.  The statements before it must not set off the fault.
my $blind = <<'END';
sql() { psql -XAtq -v ON_ERROR_STOP=1 "$DATABASE_URL?sslmode=require" "$@"; }
until sql -c 'CREATE TABLE IF NOT EXISTS t (kind text, id int)' \
	-c 'CREATE OR REPLACE FUNCTION put(int) RETURNS void LANGUAGE sql AS $$ INSERT INTO t VALUES ($k$function$k$, $1) $$'
do :; done
autocommit() { sql -c 'SELECT 1' -c "INSERT INTO t VALUES ('autocommit', $1)"; }
commit() { sql -c 'BEGIN; SELECT 1; COMMIT' -c "BEGIN; INSERT INTO t VALUES ('rollback', 0)" -c ROLLBACK \
	-c BEGIN -c "INSERT INTO t VALUES ('commit', $1)" -c COMMIT; }
select_function() { sql -c 'SELECT 1' -c "SELECT FROM put($1)"; }
for write in autocommit commit select_function; do
	id=1
	while $write $id >/dev/null; do id=$((id + 1)); sleep 1; done
	$write $id >/dev/null
done
sql -c 'SELECT kind, count(*) - count(DISTINCT id) FROM t GROUP BY 1 ORDER BY 1'
END

# ---- lost-host --------------------------------------------------------------------------------

my $without_timeouts = q{while echo 'SELECT 1;'; do sleep 0.2; done | psql -XAtq "$DATABASE_URL" >/dev/null};

for (1 .. $ENV{RUNS} // 1)
{
	like(
		drill('lost-reply', $blind),
		qr/^0\|autocommit\|1\ncommit\|1\nfunction\|1\n\|.*(?:lost-reply of [^\n]*; [1-9]\d* connections? ended\n.*){3}/s,
		'each lost reply makes a blind client write a duplicate');
	like(
		drill('lost-host', $without_timeouts),
		qr/^1\|\|.*lost-host of alpha[^\n]*; 1 connection ended\n.*the command hangs: it has waited for a lost host for 45 s/s,
		'a client without timeouts hangs, and fails the drill');
}

# The first client waits for a reply, and has only keepalives.  The second one sends after the fault, and
# starts again if a fault hits its login.
my $with_timeouts = <<'END';
psql -XAtq "$(pg_quorum uri --format=libpq) tcp_user_timeout=0" -c 'SELECT pg_sleep(300)' 2>&1 | grep -o -m 1 'timed out'
until echo "$said" | grep -qx 1; do
	said=$(while echo 'SELECT 1 FROM pg_sleep(0);'; do sleep 0.5; done 2>/dev/null |
		timeout 30 psql -XAtq "$DATABASE_URL?tcp_user_timeout=2000&keepalives_idle=9&keepalives_interval=1" 2>&1)
done
echo "$said" | grep -o -m 1 'timed out' || echo "$said"
until timeout 10 psql -XAtq "$DATABASE_URL" -c 'SELECT quorum.is_leader()'; do :; done
END
like(
	drill('lost-host', $with_timeouts),
	qr/^0\|timed out\ntimed out\nt\n\|/,
	'TCP timeouts expire as for a lost host, and new connections reach the new leader');

# ---- the summary ------------------------------------------------------------------------------

# The command reads a server log, so that it needs no connection to notice the fault.
like(
	drill('kill', 'until grep -qs "accepting writes" "$PG_QUORUM_SANDBOX"/[bg]*/server.log; do sleep 0.2; done'),
	qr/^0\|\|.*; 0 connections ended\n.*warning: no fault has ended a connection of the command/s,
	'a drill warns about a command that does not connect');
like(
	drill(
		'kill',
		'for url in "$DATABASE_URL" "$DATABASE_PROXY_URL"; do until psql -X "$url" -c "SELECT pg_sleep(300)" 2>&1 | grep -q "was lost"; do :; done & done; wait'
	),
	qr/^0\|\|.*; [12] connections? ended\n\z/s,
	'... but not about one that does');
like(
	drill('lost-reply,kill', 'psql -Xc "SELECT pg_sleep(300)"'),
	qr/^2\|\|.*skipping the fault "lost-reply", because no write has committed for 60 s.* kill of alpha/s,
	'a drill continues if the command does not write');

# ---- faults that the command requests ---------------------------------------------------------

like(drill('kill', 'pg_quorum drill --fault=lost-host'), qr/^1\|\|.*without --drill/s, '--drill accepts no requests');

my $sandbox = QuorumSandbox->start->ready;
like(
	join('|', $sandbox->run(qw(pg_quorum drill --fault=lost-reply --wait=1))),
	qr/^1\|\|.*has not completed the fault "lost-reply"/s,
	'without a write, a request for lost-reply fails');

# The next request is served only when that one has been withdrawn.  The client sends with the highest time to live.
my $client = IO::Socket::INET->new("127.0.0.1:$sandbox->{env}{PGPORT}") // die "connect: $!\n";
$client->setsockopt(IPPROTO_IP, IP_TTL, 255);
$client->setsockopt(IPPROTO_TCP, TCP_USER_TIMEOUT, 1000);
$client->syswrite(pack 'NN', 8, 80877103) or die "SSLRequest: $!\n";
$client->sysread(my $reply, 1) or die "SSLRequest: $!\n";
is(($sandbox->run(qw(pg_quorum drill --fault=lost-host --wait=50)))[0], 0, '... and is withdrawn');
$client->syswrite('x');
vec(my $readable = '', fileno $client, 1) = 1;
ok(select($readable, undef, undef, 30) && !$client->sysread($reply, 1) && $!{ETIMEDOUT},
	'a lost host acknowledges nothing, whatever the time to live');
kill 'TERM', $sandbox->{pid};
$sandbox->finish;

# ---- the manual's examples --------------------------------------------------------------------

my $example = `cd '$FindBin::RealBin/../..' && sh test/deploy/pages/block.sh drill.md 'FROM orders'`;
my $command = `cd '$FindBin::RealBin/../..' && sh test/deploy/pages/block.sh drill.md 'sh orders.sh'`;

sub run_example
{
	my ($script) = @_;

	unlink "$scratch/orders.sh";
	append_to_file("$scratch/orders.sh", $script);
	return join '|', run_it('sh', '-c', "cd '$scratch' && $command");
}

like(run_example($example), qr/^0\|\|.* lost-reply of /s, "the manual's example passes");
like(run_example($example =~ s/ PRIMARY KEY//r =~ s/^test "(.*)" = 100$/echo "$1"\n$&/mr),
	qr/^1\|10[1-9]\n\|/, '... and fails without its primary key');

# This server opens its port only after the time at which --drill would cause its first fault.
my $port = PostgreSQL::Test::Cluster::get_free_port();
append_to_file("$scratch/server", "#!$^X\nmy \$port = $port;\n" . <<'END');
use IO::Socket::INET;
system 'psql', '-Xq', $ENV{DATABASE_URL}, '-c', 'CREATE TABLE orders (id int PRIMARY KEY); SELECT pg_sleep(4)' and die;
my $listener = IO::Socket::INET->new(LocalAddr => "127.0.0.1:$port", Listen => 5) or die;
while (my $client = $listener->accept)
{
	my ($id) = <$client> =~ m{^GET /(\d+)};
	1 until <$client> =~ /^\s*$/;
	1 while $id
	  && system 'timeout', 5, 'psql', '-Xq', $ENV{DATABASE_URL}, '-c', "INSERT INTO orders VALUES ($id) ON CONFLICT DO NOTHING";
	print $client "HTTP/1.0 200 OK\r\n\r\n";
}
END
append_to_file("$scratch/place-orders", <<"END");
for id in \$(seq 100); do curl -sf http://127.0.0.1:$port/\$id; sleep 0.1; done
until timeout 10 psql -XAt -c 'SELECT count(*) FROM orders'; do :; done
END
chmod 0755, "$scratch/server", "$scratch/place-orders";
my $slow = `cd '$FindBin::RealBin/../..' && sh test/deploy/pages/block.sh drill.md './server'`;
like(
	join('|', run_it(qw(pg_quorum sandbox -- sh -c), "cd '$scratch'\n" . $slow =~ s/:3000/:$port/r)),
	qr/^0\|(?=.*^at [^\n]* lost-reply of .*^at [^\n]* lost-host of )(?=.*^100$)/ms,
	'a script can wait for a server that starts slowly');

done_testing();
