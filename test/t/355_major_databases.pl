# Upgrade a cluster with hundreds of databases or thousands of tables, and switch back:
# DATABASES=300 make test ONLY=355, or DATABASES=1 TABLES=10000.

use QuorumTest;
use QuorumByCommand;
use QuorumMajorUpgrade;
use Time::HiRes qw(time);

my $count = $ENV{DATABASES} or plan skip_all => 'DATABASES says how many';

# Allow as many slots and workers as "upgrade --check" requires, counting the databases "postgres" and "shop" too.
my $places = $count + 12;
@settings = grep { !/max_wal_senders/ } @settings;
push @settings,
  map { "--set=$_=$places" }
  qw(max_wal_senders max_replication_slots max_logical_replication_workers max_worker_processes);
push @settings, '--set=synchronous_commit=off';
push @settings, "--set=max_locks_per_transaction=$ENV{TABLES}" if $ENV{TABLES};
push @settings, "--set=max_active_replication_origins=$places"
  if `postgres --describe-config` =~ /^max_active_replication_origins\t/m;
my ($release, $new_port, @upgrade) = QuorumMajorUpgrade::cluster();

sub at
{
	my ($port, $in, $sql) = @_;
	my ($rc, $out, $err) = run_it('psql', '-XAtqw', '-d', "host=$sockets port=$port dbname=$in", '-c', $sql);
	chomp $out;
	return $out . $err;
}
# Run a command with a two-hour timeout, and print each line of its output with the elapsed seconds.
sub timed
{
	my ($what, @command) = @_;
	my ($begin, $out, $err) = (time(), '', '');
	my $hear = sub {
		$out .= $_[0];
		diag(map { sprintf "%4.0f s %s\n", time() - $begin, $_ } split /\n/, $_[0]);
		return;
	};

	IPC::Run::run(\@command, '<', \'', '>', $hear, '2>', \$err, IPC::Run::timeout(7200));
	my $rc = $? >> 8;
	diag(sprintf '%s: %.0f s', $what, time() - $begin);
	return ($rc, $out, $err);
}

at($port{1}[0], 'shop', 'CREATE TABLE t (id serial PRIMARY KEY, at int)');
if ($ENV{TABLES})
{
	my $tables =
	  "SELECT format('CREATE TABLE many%s (i serial %s)', n, CASE WHEN n % 10 > 0 THEN 'PRIMARY KEY' END) FROM generate_series(1, $ENV{TABLES}) n \\gexec";
	is((run_it(\$tables, 'psql', '-XAtqw', '-d', "host=$sockets port=$port{1}[0] dbname=shop"))[0], 0, 'many tables');
}
at($port{1}[0], 'postgres', "CREATE DATABASE d$_ TEMPLATE shop") for 1 .. $count;
is(at($port{1}[0], 'postgres', q{SELECT count(*) FROM pg_database WHERE datname ~ '^d\d'}), $count, "$count databases");

my ($rc, $out, $err) = timed('the copy', @upgrade);
is($rc, 0, 'the copy is ready') or diag($out, $err);
QuorumMajorUpgrade::add_standby($release);
for my $to ([ $port{1}[0], $new_port ], [ $new_port, $port{1}[0], '--back' ])
{
	my ($from_port, $to_port, @back) = @$to;
	at($from_port, "d$_", "INSERT INTO t (at) VALUES ($from_port)") for 1, $count;
	my $seconds = int(($count + 2 + 5) / 10);
	like(
		(run_it(@upgrade, @back))[2],
		qr/Writes will pause for about $seconds seconds\./,
		'the question counts the databases') if @back && $seconds > 1;
	($rc, $out, $err) = timed('a change', @upgrade, '--yes', @back);
	is($rc, 0, 'clients change') or diag($out, $err);
	diag($1) if $out =~ /(accepts writes after a pause of \S+ s)/;
	is(at($to_port, "d$_", 'SELECT max(id) FROM t'), @back ? 2 : 1, "... and database $_ has its rows") for 1, $count;
}

done_testing();
