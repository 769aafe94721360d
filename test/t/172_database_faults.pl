# Test how members detect and report faults in their databases.
#
# A leader with missing files hands over to a member that has them (G7).  It remains the leader if all members
# have the fault (G9), if PostgreSQL has reached a limit, or if an unprivileged role caused the error.
# quorum.status and quorum.check() must name the cause.

use QuorumTest;
use QuorumProcesses;

# Use a longer lease, because the chosen successor has only half of it to win before others may become
# candidates.
my $cluster = QuorumCluster->new('database_faults', nodes => 3, lease => 2000, conf => "max_connections = 12");
my $leader = $cluster->leader;
my $term;

sub reason { my ($node) = @_; return $cluster->on($node, 'SELECT reason FROM quorum.status') }
# Return the "clients" findings of quorum.check().  They may come from a cached inspection, so poll for new
# ones.
sub findings
{
	my ($node) = @_;
	return $cluster->on($node,
		q{SELECT string_agg(concat_ws(' ', severity, what, detail), E'\n') FROM quorum.check() WHERE topic = 'clients'}
	);
}

sub note_term
{
	$cluster->wait_for_followers;
	$leader = $cluster->leader;
	$term = $cluster->on($leader, 'SELECT term FROM quorum.status');
	return;
}
sub leader_has_moved { return $cluster->on($leader, 'SELECT term FROM quorum.status') ne $term }

# Run SQL in a new session, and return its error messages.
sub errors_of
{
	my ($node, $connection, $sql) = @_;
	my ($out, $err) = ('', '');
	IPC::Run::run([ 'psql', '-XAtq', '-d', $node->connstr('postgres') . " $connection", '-c', $sql ],
		'<', \'', '>', \$out, '2>', \$err);
	return $err;
}

sub reason_becomes
{
	my ($node, $pattern, $what) = @_;
	return ok($cluster->wait_until($what, sub { reason($node) =~ $pattern }), $what);
}

sub move_file
{
	my ($node, $from, $to) = @_;
	rename $node->data_dir . "/$from", $node->data_dir . "/$to" or die "$from: $!";
	return;
}

# Create the test objects and checkpoint all members, so that no background process needs the files removed
# below.
$cluster->on($leader, $_)
  for 'CREATE ROLE tenant LOGIN CREATEDB', 'CREATE DATABASE shop', 'CREATE DATABASE own OWNER tenant';
$leader->safe_psql('shop', 'CREATE TABLE orders (id int)');
my $orders = $leader->safe_psql('shop', q{SELECT pg_relation_filepath('orders')});
my ($directory) = $orders =~ m{^(.*)/};
$cluster->on($leader, 'CHECKPOINT');
$cluster->wait_for_replay($_) for $cluster->followers;
$cluster->on($_, 'CHECKPOINT') for $cluster->followers;
note_term();

# ---- errors that a role provokes ----

# If pg_hba.conf has no local replication rule, the health probe connects to the database "postgres".
$cluster->on($leader, 'ALTER DATABASE postgres OWNER TO tenant');
my $holder = $cluster->session($leader);
$holder->ask('SELECT 1');
my ($standby) = $cluster->followers;
$standby->append_conf('postgresql.auto.conf', 'log_min_messages = debug1');
my $hba = $standby->data_dir . '/pg_hba.conf';
my $rules = slurp_file($hba);
open(my $file, '>', $hba) or die "$hba: $!";
print $file $rules =~ s/^local\s+replication.*$//mgr;
close $file;
is(errors_of($leader, 'user=tenant', q{ALTER DATABASE postgres SET local_preload_libraries = 'missing'}),
	'', 'the owner of database postgres makes its logins fail');
$cluster->wait_until('the standby has the setting', sub { errors_of($standby, '', 'SELECT 1') =~ /missing/ });
my $size = $cluster->log_size($standby);
$standby->restart;
$cluster->wait_for_log($standby, qr/this server accepts the health check connection of its quorum worker/, $size);
my ($probe) = $cluster->log_since($standby, $size) =~ /\[(\d+)\].* accepts the health check connection/;
$cluster->wait_until('the probe session to end', sub { !QuorumProcesses::runs($probe) });
$cluster->wait_until('the standby streams',
	sub { ($holder->ask('SELECT count(*) FROM pg_stat_replication') // 0) == 2 });
unlike(
	$cluster->log_since($standby, $size),
	qr/could not access file "\S*missing"|\[$probe\].* FATAL:/,
	'... which the health probe does not notice');
$holder->ask('ALTER DATABASE postgres RESET ALL');
undef $holder;
$cluster->wait_until('the standby accepts sessions', sub { errors_of($standby, '', 'SELECT 1') eq '' });
$cluster->on($standby, 'ALTER SYSTEM RESET log_min_messages');
$standby->reload;

my $tenant = 'user=tenant dbname=own';
like(
	errors_of($leader, $tenant, qq{DO \$\$ BEGIN RAISE 'could not open file "$orders"' USING ERRCODE = '$_'; END \$\$}),
	qr/could not open file/,
	"a role raises $_") for qw(58P01 XX001 54000 53300);
my $locale = 'C.' . '+' x 70 . 'utf8';
note('this host does not accept a long locale name')
  if errors_of($leader, $tenant, "CREATE DATABASE long_locale TEMPLATE template0 ENCODING 'UTF8' LOCALE '$locale'") ne
  '';
errors_of($leader, $tenant, "CREATE DATABASE odd_locale TEMPLATE template0 ENCODING 'UTF8' LOCALE 'C.utf8\@a;b'");
errors_of($leader, 'user=tenant', q{ALTER DATABASE own SET local_preload_libraries = 'missing'});
like(errors_of($leader, $tenant, 'SELECT 1'), qr/could not access file/,
	'a role makes the logins to its database fail');

# Newer PostgreSQL versions accept these locale names in CREATE DATABASE, but then reject logins to the
# database.
my $unusable =
  grep { errors_of($leader, "dbname=$_", 'SELECT 1') =~ /could not create locale/ } qw(long_locale odd_locale);
like(
	findings($leader),
	$unusable ? qr/^warning the files of $unusable of the databases on \S+ could not be inspected[^\n]*$/ : qr/^$/,
	'none of that is a fault, nor is a long locale name or one with a semicolon');
is(reason($leader), '', '... or a reason');
ok(!leader_has_moved(), '... and the leader stays');
$cluster->on($leader, "DROP DATABASE IF EXISTS $_ (FORCE)") for qw(long_locale odd_locale);
$cluster->wait_until('an inspection without those databases', sub { findings($leader) eq '' });

# ---- files that replication does not copy ----

$leader->safe_psql('shop',
	q{CREATE TEXT SEARCH DICTIONARY words (TEMPLATE = ispell, DictFile = ispell_sample, AffFile = ispell_sample)});
is(findings($leader), '', 'a dictionary whose files exist is no finding');
for my $need (
	[
		q{UPDATE pg_ts_dict SET dictinitoption = 'dictfile = ''ispell_sample'', afffile = ''absent''' WHERE dictname = 'words'},
		'DROP TEXT SEARCH DICTIONARY words',
		'text search dictionary "words" needs file "tsearch_data/absent.affix"'
	],
	[
		q{CREATE FUNCTION f() RETURNS language_handler LANGUAGE c AS '$libdir/plpgsql', 'plpgsql_call_handler'; UPDATE pg_proc SET probin = '$libdir/absent' WHERE proname = 'f'},
		'DROP FUNCTION f',
		'function "f" needs library "$libdir/absent"'
	],
	[
		q{CREATE COLLATION sorted (LOCALE = 'C'); CREATE DOMAIN word AS text COLLATE sorted; UPDATE pg_collation SET collcollate = 'xx_XX' WHERE collname = 'sorted'},
		'DROP COLLATION sorted CASCADE',
		'collation "sorted" needs locale "xx_XX"'
	])
{
	my ($create, $drop, $text) = @$need;
	$leader->safe_psql('shop', $create);
	like_eventually(
		sub { findings($leader) },
		qr/^warning $leader->{quorum_name} lacks a file: database "shop": \Q$text\E/,
		"check names the member and the file: $text");
	is(reason($leader), '', '... which is no fault of the leader');
	$leader->safe_psql('shop', $drop);
}

# ---- limits of PostgreSQL ----

my @sessions;
$holder = $cluster->session($leader);
$holder->ask('SELECT 1');
push @sessions, $cluster->session($leader) and $sessions[-1]->ask('SELECT 1') for 1 .. 9;
like(
	errors_of($leader, 'user=tenant', 'SELECT 1'),
	qr/connection slots|too many clients/,
	'no connection is left for ordinary roles');
ok( $cluster->wait_until(
		'the reason',
		sub {
			($holder->ask('SELECT reason FROM quorum.status') // '') =~ /refuses logins or writes: .*max_connections/;
		}),
	'... which the leader reports');
@sessions = ();
undef $holder;
reason_becomes($leader, qr/^$/, '... until there are free ones');

$cluster->on($leader, 'ALTER SYSTEM SET default_transaction_read_only = on');
$leader->reload;
reason_becomes($leader, qr/refuses logins or writes: default_transaction_read_only/, 'a read-only leader reports it');
$cluster->on($leader, 'ALTER SYSTEM RESET default_transaction_read_only');
$leader->reload;
reason_becomes($leader, qr/^$/, '... until the setting is reset');

# The lock keeps autovacuum from correcting datfrozenxid.
my $locker = IPC::Run::start(
	[ 'psql', '-Xq', '-d', $leader->connstr('template1'), '-c', 'BEGIN; LOCK pg_class; SELECT pg_sleep(600)' ],
	'<', \'', '>&', \my $ignored);
my $sleeper = $cluster->wait_until('the lock',
	sub { $cluster->on($leader, q{SELECT pid FROM pg_stat_activity WHERE wait_event = 'PgSleep'}) });
$cluster->on($leader,
	q{UPDATE pg_database SET datfrozenxid = (txid_current() + 2147483648 + 1000000)::text::xid WHERE datname = 'template1'}
);
$cluster->on($leader, 'VACUUM (FREEZE)');
like(
	errors_of($leader, '', 'SELECT txid_current()'),
	qr/to avoid wraparound/,
	'PostgreSQL assigns no more transaction IDs');
reason_becomes($leader, qr/refuses logins or writes: transaction ID wraparound/, '... which the leader reports');
like(
	findings($leader),
	qr/^error .* Cause: transaction ID wraparound.* A leader change would not help/m,
	'... and so does check');
like_eventually(
	sub { findings($leader) },
	qr/^warning the files of 1 of the databases .* could not be inspected/m,
	'a locked catalog is no damage, and check does not wait for it');
ok(!leader_has_moved(), 'limits move no leader');
$cluster->on($leader, "SELECT pg_terminate_backend($sleeper)");
$locker->finish;
$leader->safe_psql('template1', 'SET client_min_messages = error; VACUUM (FREEZE)');
reason_becomes($leader, qr/^$/, 'VACUUM ends the wraparound');

# ---- members that are read-only by default ----

sub set_read_only
{
	my ($value, @nodes) = @_;
	for my $node (@nodes)
	{
		$node->append_conf('postgresql.conf', "default_transaction_read_only = $value");
		$node->reload;
		reason_becomes(
			$node,
			$value eq 'on' ? qr/refuses logins or writes/ : qr/^$/,
			"$node->{quorum_name} reports default_transaction_read_only = $value");
	}
	return;
}

my ($target, $third) = $cluster->followers;
my $switchover = "SELECT quorum.switchover('$target->{quorum_name}')";
set_read_only('on', $target);
$cluster->wait_until(
	'the leader knows',
	sub {
		$cluster->on($leader, "SELECT reason FROM quorum.members WHERE name = '$target->{quorum_name}'") =~
		  /refuses logins/;
	});
like(
	$cluster->on_leader($switchover),
	qr/switchover refused: .*refuses logins or writes/s,
	'a switchover to a read-only standby is refused');
set_read_only('on', $leader, $third);
unlike($cluster->on_leader($switchover), qr/switchover refused/, '... but not if the leader is read-only too');
is($cluster->wait_for_leader(not => $leader), $target, '... and the target leads');
note_term();
set_read_only('off', $cluster->nodes);

# ---- a file that all members lack ----

$cluster->wait_for_replay($_) for $cluster->followers;
move_file($_, $orders, "$orders.away") for $cluster->nodes;
like(errors_of($leader, 'dbname=shop', 'TABLE orders'), qr/could not open file/, 'a table has no file on any member');
reason_becomes(
	$leader,
	qr/files are missing or damaged: database "shop": could not access file "$orders" of "orders"/,
	'the error of a session makes the leader report it');
reason_becomes($_, qr/files are missing or damaged/, '... and a standby inspect its own files') for $cluster->followers;
like_eventually(
	sub { findings($leader) },
	qr/^error $leader->{quorum_name} lacks a file: database "shop": .*"orders"/m,
	'... and check names the cause');
ok(!$cluster->seen_within(5, \&leader_has_moved), 'G9: the leader stays');

# ---- the file is restored on one standby ----------------------------------------------------

my ($lacking, $whole) = $cluster->followers;
move_file($whole, "$orders.away", $orders);
is($cluster->wait_for_leader(not => $leader), $whole, 'G7: the member that has the file takes over');
ok( $cluster->wait_until(
		'the old leader remembers',
		sub { $cluster->on($leader, 'SELECT reason FROM quorum.status WHERE pg_is_in_recovery()') =~ /"orders"/ }),
	'... and the old leader still reports the file after its restart');

# A lock on a catalog keeps the standbys from inspecting that database.
my %lock_holders = map { $_ => $cluster->session($whole) } qw(shop template1);
defined $lock_holders{$_}->ask("\\connect $_\nBEGIN; LOCK pg_proc") or die "no lock in $_" for keys %lock_holders;
$cluster->on($whole, 'CHECKPOINT');
$cluster->wait_for_replay($leader);
$leader->stop;
move_file($_, "$orders.away", $orders) for $leader, $lacking;
$cluster->start($leader);
like_eventually(
	sub { findings($leader) },
	qr/^warning the files of 2 of the databases .* could not be inspected/m,
	'two databases cannot be inspected');
like(reason($leader), qr/"orders"/, '... so the damage in one of them is still reported');
$lock_holders{shop}->ask('COMMIT');
$cluster->wait_for_replay($leader);
$leader->stop;
$cluster->start($leader);
reason_becomes($leader, qr/^$/, 'a repaired member is not kept damaged by another database');
%lock_holders = ();
note_term();
reason_becomes($_, qr/^$/, 'a member that has the file again reports nothing') for $cluster->followers;

# ---- a database that no client uses ----

move_file($lacking, "$directory/pg_filenode.map", 'away');
reason_becomes($lacking, qr/database "shop"/, 'the health probe of a standby finds an unusable database');
move_file($lacking, 'away', "$directory/pg_filenode.map");
reason_becomes($lacking, qr/^$/, '... until it is repaired');
note_term();

# ---- a database directory that the leader lacks ----

$cluster->on($leader, 'CHECKPOINT');    # flush the database's dirty buffers first
move_file($leader, $directory, 'away');
like(
	errors_of($leader, 'dbname=shop', 'SELECT 1'),
	qr/subdirectory .* is missing/,
	'the directory of a database is gone');
my $next = $cluster->wait_for_leader(not => $leader);
reason_becomes(
	$leader,
	qr/database "shop": could not access "$directory/,
	'after its restart the old leader finds that out without a client');
move_file($leader, 'away', $directory);
is(errors_of($next, 'dbname=shop', 'INSERT INTO orders VALUES (1)'), '', 'the new leader accepts writes');

# ---- a standby with an empty pg_authid, which rejects all logins ----------------------------

my $roles = $cluster->on($next, q{SELECT pg_relation_filepath('pg_authid')});
$leader->stop;
truncate($leader->data_dir . "/$roles", 0) or die "$roles: $!";
$size = $cluster->log_size($leader);
$leader->start;
like_eventually(
	sub { $cluster->log_since($leader, $size) },
	qr/"pg_authid" has lost the bootstrap superuser/,
	'the health probe finds that all roles are lost');

done_testing();
