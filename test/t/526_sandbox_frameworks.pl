# Test real clients in "pg_quorum sandbox".  The frameworks in test/frameworks migrate with DATABASE_URL alone, and write
# after a kill.  Those driver examples of docs/clients.md that are installed must pass lost-reply and lost-host.

use QuorumTest;
use FindBin;
use QuorumByCommand qw(run_it);
use QuorumDrivers;
use QuorumSandbox;

plan skip_all => 'the frameworks are not installed: FRAMEWORKS=1 test/install-deps.sh does it'
  if !$ENV{FRAMEWORKS} && !-d "$QuorumDrivers::node_modules/knex";

my $sources = "$FindBin::RealBin/../frameworks";
my $scratch = PostgreSQL::Test::Utils::tempdir();
local $ENV{NODE_PATH} = $QuorumDrivers::node_modules;
local $ENV{GOCACHE} = $ENV{GOCACHE} // "$scratch/go";

# ---- frameworks -------------------------------------------------------------------------------

system_or_bail(qw(env GO111MODULE=off GOPATH=/usr/share/gocode go build -o), "$scratch/sql", "$sources/sql.go");

# The table that each client writes to, and its command.
my %clients = (
	'node-postgres' => [ 'node_postgres', 'node', "$sources/node_postgres.js" ],
	Knex => [ 'knex', 'node', "$sources/knex.js" ],
	Django => [ 'auth_group', '/usr/bin/python3', "$sources/with_django.py" ],
	'SQLAlchemy with Alembic' => [ 'alembic', '/usr/bin/python3', "$sources/with_alembic.py" ],
	ActiveRecord => [ 'records', 'ruby', "$sources/with_active_record.rb" ],
	'lib/pq' => [ 'go_postgres', "$scratch/sql", 'postgres' ],
	pgx => [ 'go_pgx', "$scratch/sql", 'pgx' ]);
my $sandbox = do
{
	delete local @ENV{qw(PGLOCALEDIR PGSYSCONFDIR)};
	QuorumSandbox->start('--set=quorum.lease_duration=5s')->ready;
};

sub client_succeeds
{
	my ($name, $action, $test) = @_;
	my (undef, @command) = @{ $clients{$name} };
	my ($rc, $out, $err) = $sandbox->run(@command, $action);

	return is($rc, 0, "$name $test") || diag("$out$err");
}

client_succeeds('ActiveRecord', 'reset', 'drops and creates the database');
client_succeeds($_, 'migrate', 'migrates') for sort keys %clients;
like(
	$sandbox->sql(q{SELECT quorum.drill('kill')}, 'postgres'),
	qr/connection to server was lost/,
	'the leader is killed');
for my $name (sort keys %clients)
{
	client_succeeds($name, 'write', 'writes after the kill');
	is($sandbox->sql("SELECT count(*) FROM $clients{$name}[0]"), 1, '... one row');
}
$sandbox->finish(0);

# ---- the manual's clients ---------------------------------------------------------------------

my @drivers = QuorumDrivers::installed(split ' ', $ENV{ONLY_DRIVERS} // '');
my $programs = QuorumDrivers->new(
	examples => "$FindBin::RealBin/../../docs/examples/clients",
	dir => $scratch,
	pg_config => 'pg_config');
my %commands = map { $_ => [ $programs->command($_) ] } @drivers;

# Each client writes a row for each line of its input, and prints its number.  The script stops the client once that has
# written after both faults, and then compares the numbers.
my $script = <<'END';
sql() { until timeout 10 psql -XAtq -c "$1" 2>/dev/null; do sleep 0.2; done; }
sql 'CREATE TABLE IF NOT EXISTS driven (driver text, id int, PRIMARY KEY (driver, id))'
export NAME=client DATABASE="$(pg_quorum uri --format="$FORMAT" --user="$PGUSER" 2>/dev/null)"
[ "$FORMAT" != conninfo ] || DATABASE="$DATABASE sslmode=disable password=$PGPASSWORD" # Rust: no TLS crate, no variables
rm -f "$0/stop"
while echo; do sleep 0.2; done | "$@" >"$0/numbers" &
until [ "$(cat "$PG_QUORUM_SANDBOX"/*/server.log | grep -c 'now accepting writes')" -ge 3 ]; do sleep 0.2; done
before=$(wc -l <"$0/numbers")
until [ "$(wc -l <"$0/numbers")" -gt $((before + 1)) ] || ! kill -0 $!; do sleep 0.1; done
touch "$0/stop"
wait $! && test "$(sql 'SELECT count(*) FROM driven')" = "$(wc -l <"$0/numbers")"
END

for my $driver (@drivers)
{
	local $ENV{FORMAT} = QuorumDrivers::uri_format($driver);
	my @sandbox = (qw(pg_quorum sandbox), '--drill=lost-reply,lost-host');

	like(
		join('|', run_it(@sandbox, 'sh', '-c', $script, $scratch, @{ $commands{$driver} })),
		qr/^0\|\|.* lost-reply of [^\n]*; [1-9]\d* connections? ended\n.* lost-host of [^\n]*; [1-9]/s,
		"the example for $driver passes both faults");
}

done_testing();
