# Set all of libpq's environment variables to unsuitable values whenever a member is created or started.  They must
# affect neither the connections between members, nor init, join and restore (H273).

use QuorumTest;
use QuorumByCommand;
use QuorumStrict admit => ['local replication all peer'];

my $base = PostgreSQL::Test::Utils::tempdir();
my ($archive, $backup) = ("$base/archive", "$base/backup");

# The variables of PostgreSQL 15 to 19.  No value points to another host.  PGDATESTYLE and PGCLIENTENCODING must be
# valid, because the server itself reads them.
my %shell = (
	PGHOST => '/nowhere',
	PGHOSTADDR => '127.0.0.2',
	PGPORT => 1,
	PGDATABASE => 'app',
	PGUSER => 'app',
	PGPASSWORD => 'wrong',
	PGPASSFILE => '/nowhere',
	PGSERVICE => 'app',
	PGSERVICEFILE => '/nowhere',
	PGSYSCONFDIR => '/nowhere',
	PGREQUIREAUTH => 'none',
	PGCHANNELBINDING => 'require',
	PGOPTIONS => '-c nonsense=1',
	PGAPPNAME => 'app',
	PGSSLMODE => 'verify-full',
	PGREQUIRESSL => 1,
	PGSSLCERTMODE => 'require',
	PGSSLCOMPRESSION => 1,
	PGSSLCERT => '/nowhere',
	PGSSLKEY => '/nowhere',
	PGSSLROOTCERT => '/nowhere',
	PGSSLCRL => '/nowhere',
	PGSSLCRLDIR => '/nowhere',
	PGSSLSNI => 0,
	PGSSLNEGOTIATION => 'direct',
	PGSSLMINPROTOCOLVERSION => 'TLSv1.3',
	PGSSLMAXPROTOCOLVERSION => 'TLSv1.3',
	PGREQUIREPEER => 'app',
	PGMINPROTOCOLVERSION => 'latest',
	PGMAXPROTOCOLVERSION => '3.0',
	PGGSSENCMODE => 'require',
	PGGSSDELEGATION => 1,
	PGKRBSRVNAME => 'app',
	PGGSSLIB => 'gssapi',
	PGCONNECT_TIMEOUT => 1,
	PGCLIENTENCODING => 'LATIN1',
	PGTARGETSESSIONATTRS => 'prefer-standby',
	PGLOADBALANCEHOSTS => 'random',
	PGDATESTYLE => 'German',
	PGTZ => 'nowhere',
	PGGEQO => 'nonsense');

sub from_shell
{
	local @ENV{ keys %shell } = values %shell;
	return run_it(@_);
}

sub made
{
	my ($what, @command) = @_;
	my ($rc, $out, $err) = from_shell(@command);
	is($rc, 0, $what) or BAIL_OUT($out . $err);
	return;
}

sub streams
{
	my ($leader) = @_;
	return (ask($leader, q{SELECT count(*) FROM quorum.replication WHERE direction = 'to' AND state = 'streaming'})
		  // '') eq '2';
}

mkdir $archive or die "mkdir: $!";
made('init', 'pg_quorum', 'init', '--initdb', place(1), @settings, '--allow=127.0.0.1/32', "--token-file=$token",
	'--set=archive_mode=on', "--set=archive_command=cp %p $archive/%f.tmp && mv $archive/%f.tmp $archive/%f");
made("join of n$_", 'pg_quorum', 'join', place($_), @settings, "\@$token") for 2, 3;
ok(defined ask(1, 'CREATE TABLE t AS SELECT 1 AS id'), 'a row');
wait_until('two streams', sub { return streams(1) });

# Take a backup for the restore test at the end.
is( (run_it(
		'pg_basebackup', '-D', $backup, '-d', "host=$sockets port=$port{1}[0] dbname=postgres",
		'-X', 'none', '-c', 'fast'))[0],
	0,
	'a backup');
my $wal = ask(1, 'SELECT pg_walfile_name(pg_switch_wal() - 1)');
wait_until("$wal in the archive", sub { return -f "$archive/$wal" });

# Let the leader's WAL diverge before killing it.  The rewind then exercises the connections of both pg_rewind and the
# server.
QuorumProcesses::suspend(grep { QuorumProcesses::file($_, 'cmdline') =~ /walsender/ }
	  QuorumProcesses::of(QuorumProcesses::postmaster_of(directory(1))));
run_it(
	'psql', '-XAtqw',
	'-d', "host=$sockets port=$port{1}[0] dbname=postgres",
	'-c', 'SET statement_timeout = 500',
	'-c', 'INSERT INTO t SELECT generate_series(1, 10000)');
kill_node(1);
my $leader = leader(1);
made('the old leader starts', 'pg_ctl', '-D', directory(1), '-l', directory(1) . '/server.log', '-w', 'start');
wait_until('two streams from the next leader', sub { return streams($leader) });
wait_until('the old leader is consistent', sub { return defined ask(1, 'SELECT 1') });
is(ask($leader, 'SELECT count(*) FROM t'), 1, 'it follows, with the rows of all');
is( ask(1,
		q{SELECT string_agg(what || coalesce(': ' || detail, ''), '; ') FROM quorum.check() WHERE topic = 'ways' AND severity <> 'ok'}
	),
	'',
	'it could follow every other member, and be rewound');
my @status;
is_eventually(sub { (@status = from_shell('pg_quorum', 'status', '-D', directory(1)))[0] },
	0, 'status says that all is well')
  or diag(@status[ 1, 2 ]);

made('restore', 'pg_quorum', 'restore', place(4), @settings, "--from=cp $archive/%f %p",
	'--no-archive', "--token-file=$base/token4", '--command=cp -a ' . $backup . ' ' . directory(4));
is(ask(4, 'SELECT count(*) FROM t'), 1, '... has the row');

done_testing();
