# Differential test of reads.  Three sessions send the same protocol messages: one on the leader, one that a lagging
# member forwards to the leader, and one on that member with quorum.read_max_age = 0.  Before each read the leader
# acknowledges DDL or a role change that the member has not replayed.  The answers must be equal.  The standby may
# instead raise QR003 where docs/configuration.md allows it, and must then give the leader's answer when asked again.
#
# Each round uses the next protocol path, with a random change and fault.  ROUNDS=5000 SEED=7 runs longer with another
# seed.

use QuorumTest;
use Digest::MD5 qw(md5);
use IO::Select;
use QuorumQuery;
use QuorumStrict admit => ['host postgres reader 127.0.0.1/32 trust'];
use Time::HiRes qw(time);

my $SEED = $ENV{SEED} // 1;
my $ROUNDS = $ENV{ROUNDS} // 96;
my $LAG_SECONDS = 0.04;    # how long a fault lasts after the read was sent
my $ROUNDS_PER_DISRUPTION = 70;
my $LO_GET = 3458;    # OID of lo_get(oid)

my $cluster = QuorumCluster->new('equal', nodes => 3, conf => "autovacuum = off\nquorum.read_timeout = 60s");
my ($leader, $lagging, $spare) = ($cluster->leader, $cluster->followers);
my ($admin, $replay_control, %session);
my $round = 0;

# ---- protocol ----

sub message { my ($type, $body) = @_; return $type . pack('N', 4 + length($body // '')) . ($body // '') }
sub numbered { return $_[0] =~ s/#/$round/gr }
sub query { return message('Q', numbered(join '; ', @_) . "\0") }
sub parse { my ($sql, $name) = @_; return message('P', ($name // '') . "\0" . numbered($sql) . "\0\0\0") }
sub describe { my ($kind, $name) = @_; return message('D', $kind . ($name // '') . "\0") }
sub execute { my ($limit) = @_; return message('E', "\0" . pack('N', $limit // 0)) }
sub synced { return join '', @_, message('S') }

sub bind_to
{
	my ($name, @values) = @_;
	return message('B',
		"\0" . ($name // '') . "\0" . pack('nn(N/a*)*', 0, scalar @values, map { numbered($_) } @values) . "\0\0");
}
sub extended { my ($sql, @values) = @_; return parse($sql) . bind_to(undef, @values) . describe('P') . execute() }

sub send_requests
{
	my ($session, @requests) = @_;
	local $SIG{PIPE} = 'IGNORE';
	$session->{socket}->syswrite(join '', @requests);
	$session->{outstanding} = @requests;
	return;
}

# Read the responses to all outstanding requests, and return as text the parts that must be equal on all servers.
sub transcript
{
	my ($session) = @_;
	my @lines;

	while ($session->{outstanding} > 0)
	{
		my ($type, $body) = $session->message(time() + 90) or return join "\n", @lines, 'connection lost';
		my %field = $type =~ /[EN]/ ? map { substr($_, 0, 1) => substr $_, 1 } split /\0/, $body : ();

		$session->{outstanding}-- if $type eq 'Z';
		next if $type =~ /[SKR]/;
		push @lines,
		  "$type "
		  . (
			  %field ? "$field{C} $field{M}"
			: $type eq 'D' ? QuorumQuery::row($body)
			: $body =~ s/[^ -~]/sprintf '\\%o', ord $&/ger);
	}
	return join "\n", @lines;
}

sub exchange { my ($session, @requests) = @_; send_requests($session, @requests); return transcript($session) }

sub must_run
{
	my ($session, @sql) = @_;
	for (@sql)
	{
		my $answer = exchange($session, query($_));
		die "$_:\n$answer\n" if $answer =~ /^(E |connection lost)/m;
	}
	return;
}

sub open_session
{
	my ($node, $user, $options) = @_;
	local $ENV{PGOPTIONS} = $options;
	local $ENV{PGUSER} = $user // getpwuid $<;

	return $cluster->wait_until(
		"a session on $node->{quorum_name}",
		sub {
			my $session = QuorumQuery::begin($node->host, $node->port, time() + 10) // return;
			return exchange($session, QuorumQuery::startup('postgres')) eq 'Z I' && $session;
		});
}

sub open_sessions
{
	$admin = open_session($leader, undef, '-cclient_min_messages=error');
	$replay_control = open_session($lagging, undef, '');
	$cluster->wait_for_replay($lagging);
	%session = (
		leader => open_session($leader, 'reader', '-cquorum.read_max_age=0'),
		proxied => open_session($lagging, 'reader', '-cquorum.read_max_age=0 -cquorum.connect_to=leader'),
		standby => open_session($lagging, 'reader', '-cquorum.read_max_age=0'));
	for (sort keys %session)
	{
		my $expected = $_ eq 'standby' ? 't' : 'f';
		exchange($session{$_}, query('SELECT pg_is_in_recovery()')) =~ /^D $expected$/m
		  or die "session \"$_\" is on the wrong server\n";
	}
	return;
}

sub close_sessions { %session = (); undef $_ for $admin, $replay_control; return }

# ---- changes and protocol paths ------------------------------------------------------------------

# In all SQL below, # stands for the round number.  "setup" is replayed everywhere before the read; "change" is not yet
# replayed on the lagging member.  "repeats" allows one QR003, because the statement looks up the changed object before
# it can wait.  "unlocked" means that the read locks no table, so within a transaction even the leader may use stale
# cache entries.
my $table = 'CREATE TABLE t# AS SELECT generate_series(1, 3) AS n';
my @CHANGES = (
	{ name => 'rows', setup => $table, change => 'UPDATE t# SET n = n + 10; INSERT INTO t# VALUES (#)' },
	{ name => 'new table', change => $table },
	{ name => 'dropped table', setup => $table, change => 'DROP TABLE t#' },
	{
		name => 'swapped table',
		setup => $table,
		change => 'ALTER TABLE t# RENAME TO old#; CREATE TABLE t# AS SELECT # AS n'
	},
	{ name => 'truncation', setup => $table, change => 'TRUNCATE t#; INSERT INTO t# VALUES (#)' },
	{ name => 'new column', setup => $table, change => 'ALTER TABLE t# ADD m int DEFAULT #' },
	{
		name => 'attached partition',
		setup =>
		  'CREATE TABLE t# (n int) PARTITION BY LIST (n); CREATE TABLE a# PARTITION OF t# FOR VALUES IN (1); CREATE TABLE b# (n int)',
		change => 'ALTER TABLE t# ATTACH PARTITION b# FOR VALUES IN (2); INSERT INTO t# VALUES (1), (2)'
	},
	{
		name => 'new child',
		setup => $table,
		change => 'CREATE TABLE child# () INHERITS (t#); INSERT INTO child# VALUES (#)'
	},
	{
		name => 'replaced view',
		setup => 'CREATE VIEW t# AS SELECT 0 AS n',
		change => 'CREATE OR REPLACE VIEW t# AS SELECT # AS n'
	},
	{
		name => 'policy',
		setup => $table,
		change => 'ALTER TABLE t# ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON t# USING (n = 2)'
	},
	{ name => 'revoked privilege', setup => $table, change => 'REVOKE ALL ON t# FROM reader' },
	{
		name => 'granted role',
		setup => "$table; REVOKE ALL ON t# FROM reader; CREATE ROLE r#; GRANT SELECT ON t# TO r#",
		change => 'GRANT r# TO reader'
	},
	{
		name => 'revoked role',
		setup => "$table; REVOKE ALL ON t# FROM reader; CREATE ROLE r# ROLE reader; GRANT SELECT ON t# TO r#",
		change => 'REVOKE r# FROM reader'
	},
	{
		name => 'inlined function',
		unlocked => 1,
		read => 'SELECT f#()',
		setup => 'CREATE FUNCTION f#() RETURNS int IMMUTABLE RETURN 0',
		change => 'CREATE OR REPLACE FUNCTION f#() RETURNS int IMMUTABLE RETURN #'
	},
	{
		name => 'privilege function',
		unlocked => 1,
		read => q{SELECT has_table_privilege('public.t#', 'SELECT')},
		setup => $table,
		change => 'REVOKE ALL ON t# FROM reader'
	},
	{
		name => 'new schema',
		unlocked => 1,
		repeats => 1,
		read => 'SELECT n FROM s#.t',
		change => 'CREATE SCHEMA s#; GRANT USAGE ON SCHEMA s# TO reader; CREATE TABLE s#.t AS SELECT # AS n'
	},
	{
		name => 'revoked schema',
		unlocked => 1,
		repeats => 1,
		read => 'SELECT n FROM s#.t',
		setup => 'CREATE SCHEMA s#; GRANT USAGE ON SCHEMA s# TO reader; CREATE TABLE s#.t AS SELECT # AS n',
		change => 'REVOKE USAGE ON SCHEMA s# FROM reader'
	},
	{
		name => 'schema in the search path',
		unlocked => 1,
		repeats => 1,
		setup => "DROP SCHEMA IF EXISTS reader CASCADE; $table",
		change => 'CREATE SCHEMA AUTHORIZATION reader; CREATE TABLE reader.t# AS SELECT # AS n'
	});

# A path is a way to send the read.  It returns the requests for before and after the change.  "own" replaces the random
# change with a specific one.
my @PATHS = (
	{ name => 'simple query', requests => sub { [], [ query($_) ] } },
	{ name => 'cached catalogs', requests => sub { [ query($_) ], [ query($_) ] } },
	{ name => 'several statements', requests => sub { [], [ query('SELECT 1', $_, 'SHOW timezone', $_) ] } },
	{
		name => 'SET in the same query',
		requests => sub { [ query('SET quorum.read_max_age = -1') ], [ query('SET quorum.read_max_age = 0', $_) ] }
	},
	{ name => 'extended query', requests => sub { [], [ synced(extended($_)) ] } },
	{
		name => 'pipeline',
		requests => sub { [], [ synced(extended('SELECT 1'), extended($_), extended($_)), synced(extended($_)) ] }
	},
	{ name => 'Describe', requests => sub { [ synced(parse($_, 'p')) ], [ synced(describe('S', 'p')) ] } },
	{
		name => 'Bind of a cached plan',
		requests =>
		  sub { [ synced(parse($_, 'p'), bind_to('p'), execute()) ], [ synced(bind_to('p'), execute(1), execute()) ] }
	},
	{ name => 'EXECUTE', requests => sub { [ query("PREPARE p AS $_", 'EXECUTE p') ], [ query('EXECUTE p') ] } },
	{ name => 'PREPARE', requests => sub { [], [ query('DEALLOCATE ALL', "PREPARE p AS $_", 'EXECUTE p') ] } },
	{
		name => 'cursor',
		requests => sub { [], [ query('BEGIN'), query("DECLARE c CURSOR FOR $_"), query('FETCH ALL c') ] }
	},
	{ name => 'COPY', requests => sub { [], [ query("COPY ($_) TO STDOUT") ] } },
	{ name => 'extended COPY', requests => sub { [], [ synced(extended("COPY ($_) TO STDOUT")) ] } },
	{ name => 'EXPLAIN', requests => sub { [], [ query("EXPLAIN (VERBOSE, COSTS OFF) $_") ] } },
	{
		name => 'DO',
		requests => sub { [], [ query("DO \$\$ BEGIN RAISE NOTICE '%', (SELECT array_agg(q) FROM ($_) q); END \$\$") ] }
	},
	{ name => 'CALL', requests => sub { [], [ synced(extended('CALL run($1)', $_)) ] } },
	{
		name => 'REPEATABLE READ',
		requests => sub { [], [ query('BEGIN ISOLATION LEVEL REPEATABLE READ'), query($_) ] }
	},
	{
		name => 'SET TRANSACTION',
		requests => sub { [ query('BEGIN') ], [ query('SET TRANSACTION ISOLATION LEVEL REPEATABLE READ', $_) ] },
		needs_lock => 1
	},
	{
		name => 'open transaction',
		requests => sub { [ query('BEGIN', 'SELECT FROM anchor') ], [ query($_) ] },
		needs_lock => 1
	},
	{
		name => 'SET LOCAL',
		requests => sub {
			[ query('SET quorum.read_max_age = -1', 'BEGIN') ],
			  [ query('SET LOCAL quorum.read_max_age = 0'), query($_) ];
		},
		needs_lock => 1
	},
	{
		name => 'empty search path',
		repeats => 1,
		requests => sub {
			[
				query(q{SET search_path = ''}),
				synced(parse(s/\b[tf]#/public.$&/r =~ s/public\.public/public/r, 'p'), bind_to('p'), execute())
			],
			  [ synced(bind_to('p'), execute()) ];
		}
	},
	{
		name => 'fast-path call',
		requests => sub { [], [ message('F', pack('NnnN/a*n', $LO_GET, 0, 1, '900000', 0)) ] },
		own => { name => 'large object', read => '', change => q{SELECT lo_put(900000, 0, 'round #')} }
	},
	{
		name => 'SET ROLE',
		requests => sub { [], [ query('SET ROLE r#', 'SELECT current_user') ] },
		own => { name => 'new role', read => '', change => 'CREATE ROLE r# ROLE reader' }
	},
	{
		name => 'parameter',
		requests => sub { [ synced(parse('SELECT $1::e#', 'p')) ], [ synced(bind_to('p', 'new'), execute()) ] },
		own => {
			name => 'new enum label',
			read => '',
			repeats => 1,
			setup => q{CREATE TYPE e# AS ENUM ('old')},
			change => q{ALTER TYPE e# ADD VALUE 'new'}
		}
	});

sub drawn_number { my ($purpose, $limit) = @_; return unpack('N', md5("$SEED $round $purpose")) % $limit }

# ---- faults ----

sub pause_replay
{
	must_run($replay_control, 'SELECT pg_wal_replay_pause()');
	$cluster->wait_until('paused replay',
		sub { exchange($replay_control, query('SELECT pg_get_wal_replay_pause_state()')) =~ /^D paused$/m });
	return sub { must_run($replay_control, 'SELECT pg_wal_replay_resume()') };
}

sub stop_receiver
{
	my $pid = $cluster->wait_until('a walreceiver', sub { ($cluster->process($lagging, qr/walreceiver/))[0] });
	QuorumProcesses::suspend($pid);
	return sub { kill 'CONT', $pid };
}

# Each function starts a fault, and returns a function that ends it.  "outage" lasts until the standby's wait times out.
my %FAULTS = (
	none => sub {
		sub { }
	},
	'paused replay' => \&pause_replay,
	'stopped walreceiver' => \&stop_receiver,
	outage => \&pause_replay);
my @FAULT_WEIGHTS = ('none', 'outage', ('stopped walreceiver') x 2, ('paused replay') x 6);

# Change the leader or restart the lagging member, and open new sessions.
sub disrupt
{
	close_sessions();
	if (drawn_number('disruption', 3) == 0) { $lagging->restart }
	else { ($leader, $spare) = ($spare, $leader) }
	$cluster->let_lead($leader);
	open_sessions();
	return;
}

# ---- one round ----

my %differences = (proxied => [], standby => []);
my $repeated = 0;

sub compare
{
	my ($name, $title, $expected, $got) = @_;

	return if $got eq $expected && $got !~ /^connection lost/m;
	push @{ $differences{$name} }, $title;
	diag("$title\n-- leader:\n$expected\n-- $name:\n$got");
	return;
}

sub run_round
{
	my $path = $PATHS[ $round % @PATHS ];
	my @candidates = grep { !($path->{needs_lock} && $_->{unlocked}) } @CHANGES;
	my $change = $path->{own} // $candidates[ drawn_number('change', scalar @candidates) ];
	my $fault = $FAULT_WEIGHTS[ drawn_number('fault', scalar @FAULT_WEIGHTS) ];
	my $title = "round $round of SEED=$SEED: $path->{name}, $change->{name}, $fault";
	my ($before, $after) = map { $path->{requests}->() } $change->{read} // 'SELECT * FROM t# ORDER BY 1';

	must_run($admin, $change->{setup}) if $change->{setup};
	for my $session (values %session)
	{
		exchange($session, query('DISCARD ALL'), query('SELECT FROM anchor'));
		exchange($session, @$before) if @$before;
	}
	exchange($session{standby}, query('SET quorum.read_timeout = 20')) if $fault eq 'outage';

	my $end_fault = $FAULTS{$fault}->();
	must_run($admin, $change->{change});
	my %answer = map { $_ => exchange($session{$_}, @$after) } 'leader', 'proxied';
	send_requests($session{standby}, @$after);
	$answer{standby} = transcript($session{standby}) if $fault eq 'outage';
	Time::HiRes::sleep($LAG_SECONDS) if $fault !~ /^(none|outage)$/;
	$end_fault->();
	$answer{standby} //= transcript($session{standby});
	compare('proxied', $title, @answer{qw(leader proxied)});

	# Retry once for each permitted cause of QR003: an outage, and a change or path marked "repeats".  Both may occur in
	# turn.
	for my $cause (grep { $_ } $fault eq 'outage', $change->{repeats} || $path->{repeats})
	{
		last if $answer{standby} !~ /^E QR003 /m;
		$repeated++;
		for my $name ('leader', 'standby')
		{
			exchange($session{$name}, query('ROLLBACK'),
				query('RESET quorum.read_timeout', 'SET quorum.read_max_age = 0'));
			$answer{$name} = exchange($session{$name}, @$after);
		}
	}
	compare('standby', $title, @answer{qw(leader standby)});
	exchange($_, query('ROLLBACK')) for values %session;
	return;
}

$leader->safe_psql('postgres', <<'SQL');
CREATE ROLE reader LOGIN;
ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO reader;
CREATE TABLE anchor ();
SELECT lo_create(900000);
GRANT SELECT ON LARGE OBJECT 900000 TO reader;
CREATE PROCEDURE run(INOUT sql text) LANGUAGE plpgsql AS $$ BEGIN EXECUTE format('SELECT array_agg(q) FROM (%s) q', sql) INTO sql; END $$;
SQL
open_sessions();
for (1 .. $ROUNDS)
{
	$round = $_;
	disrupt() if $round % $ROUNDS_PER_DISRUPTION == 0;
	run_round();
}
is_deeply($differences{proxied}, [], "a session through a lagging member gets the leader's answers");
is_deeply($differences{standby}, [], "a standby with read_max_age = 0 gives the leader's answers");
note("figure: $ROUNDS rounds, $repeated repetitions after QR003");

# CURRENT_TIMESTAMP(9) raises a warning during parse analysis, whose SQLSTATE must not be mistaken for a failed lookup.
my %warned = map { $_ => exchange($session{$_}, query('SELECT CURRENT_TIMESTAMP(9) IS NULL')) } 'leader', 'standby';
is($warned{standby}, $warned{leader}, 'a statement continues after a warning in its analysis');

# The first statement of a pipeline reads no data and does not wait.  Its snapshot must not block the replay of a VACUUM,
# for which the second statement waits, and its portal must remain usable.
must_run($admin, 'CREATE TABLE vacuumed AS SELECT 1 AS n');
$cluster->wait_for_replay($lagging);
my $resume = pause_replay();
must_run($admin, 'UPDATE vacuumed SET n = 2', 'VACUUM vacuumed', 'INSERT INTO vacuumed VALUES (3)');
my $pipeline =
  synced(extended('SELECT 1'), parse('SELECT sum(n) FROM vacuumed'), describe('P'), execute(), bind_to(), execute());
send_requests($session{standby}, $pipeline);
$cluster->wait_until(
	'the second statement waits',
	sub {
		return exchange(
			$replay_control,
			query(
				q{SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Extension' AND query ~ '^SELECT sum'})
		) =~ /^D 1$/m;
	});
$resume->();
is( transcript($session{standby}),
	exchange($session{leader}, $pipeline),
	'a finished statement of a pipeline does not block replay');

# Stop the proxy in the middle of a row.  The leader sends only full buffers, so it holds back the end of the first row
# while it computes the second.
my $socket = $session{proxied}{socket};
my $received = '';
send_requests(
	$session{proxied},
	query(
		q{COPY (SELECT repeat('7', 8240) || CASE WHEN i = 2 THEN pg_sleep(100)::text ELSE '' END FROM generate_series(1, 2) i) TO STDOUT}
	));
sub receive { return IO::Select->new($socket)->can_read(60) && $socket->sysread($received, 65536, length $received) }
1 while length $received < 8192 && receive();
$lagging->stop('immediate');
1 while receive();
is($received =~ s/^.*?7{8000,}//sr, '', 'an immediate shutdown of the proxy puts no notice into a row');

close_sessions();
done_testing();
