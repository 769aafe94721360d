# Test how a member is marked as damaged (G10): which errors count as evidence, where the state is reported, how
# it is cleared, and how it affects the choice of leader.

use QuorumTest;
use QuorumAdvice;
use QuorumAlerts;
use QuorumHttp;

# Specify UTF8, because ICU collations do not work with SQL_ASCII, the default in the C locale.  Use a longer
# lease, because a chosen successor has only half of it to win before others may become candidates.
my $cluster = QuorumCluster->new(
	'damage',
	nodes => 3,
	lease => 2000,
	initdb => [ '--locale=C', '--encoding=UTF8' ],
	conf => "autovacuum = off");
my $leader = $cluster->leader;
my ($damaged, $sound) = $cluster->followers;
my $term;

sub reason { my ($node) = @_; return $cluster->on($node, 'SELECT reason FROM quorum.status') }
# Return the "clients" findings of quorum.check().  They may come from a cached inspection, so poll for new
# ones.
sub findings
{
	my ($node) = @_;
	return $cluster->on($node,
		q{SELECT string_agg(concat_ws(' ', severity, what, hint), E'\n') FROM quorum.check() WHERE topic = 'clients'});
}

sub note_term
{
	$cluster->wait_for_followers;
	$leader = $cluster->leader;
	$term = $cluster->on($leader, 'SELECT term FROM quorum.status');
	return;
}
sub leader_has_moved { return $cluster->on($leader, 'SELECT term FROM quorum.status') ne $term }
sub clear { my ($node) = @_; return $cluster->on($node, 'SELECT quorum.clear_damage()') }

sub output_of
{
	IPC::Run::run([@_], '<', \'', '>&', \my $output);
	return $output;
}

sub status { my ($node) = @_; return output_of('pg_quorum', 'status', '-D', $node->data_dir) }

sub as_tenant
{
	my ($sql) = @_;
	return output_of('psql', '-XAtq', '-d', $leader->connstr('postgres') . ' user=tenant', '-c', $sql);
}

sub reason_becomes
{
	my ($node, $pattern, $what) = @_;
	return ok($cluster->wait_until($what, sub { reason($node) =~ $pattern }), $what);
}

# Invert a byte in the middle of a block.  A second call repairs it.
sub flip { my ($node, $path, $block) = @_; return flip_bits($node->data_dir . "/$path", $block * 8192 + 4000, "\xff") }

$cluster->on($leader, $_)
  for 'CREATE ROLE tenant LOGIN CREATEDB', 'GRANT ALL ON SCHEMA public TO tenant', 'GRANT pg_monitor TO tenant',
  'CREATE TABLE t AS SELECT generate_series(1, 5000) n', 'CREATE INDEX ON t (n)', 'VACUUM (FREEZE) t', 'CHECKPOINT';
my $table = $cluster->on($leader, q{SELECT pg_relation_filepath('t')});
my $page = "block 7 of relation $table is invalid";
my $has_icu = $cluster->on($leader, q{SELECT count(*) FROM pg_collation WHERE collname = 'en-x-icu'}) eq '1';
$cluster->wait_for_replay($_) for $cluster->followers;
$cluster->on($_, 'CHECKPOINT') for $cluster->followers;
note_term();

# ---- an unprivileged role cannot fake or clear damage ---------------------------------------

like(
	as_tenant(qq{DO \$\$ BEGIN RAISE 'invalid page in block 7 of relation $table' USING ERRCODE = 'XX001'; END \$\$}),
	qr/invalid page/,
	'a role imitates the error');
like(as_tenant('SELECT quorum.clear_damage()'), qr/permission denied/, 'a role cannot clear damage');
if ($has_icu)
{
	as_tenant($_)
	  for
	  q{CREATE DATABASE own TEMPLATE template0 ENCODING 'UTF8' LOCALE_PROVIDER icu ICU_LOCALE 'en' COLLATION_VERSION '1'},
	  q{CREATE COLLATION mine (PROVIDER = icu, LOCALE = 'en', VERSION = '1'); CREATE TABLE words (a text COLLATE mine UNIQUE)};
	$cluster->on($leader, q{CREATE COLLATION common (PROVIDER = icu, LOCALE = 'en', VERSION = '1')});
	as_tenant('CREATE TABLE names (a text COLLATE common UNIQUE)');
	like_eventually(
		sub { findings($leader) },
		qr/^warning \S+ has a different collation library version: index "names_a_key"[^\n]*$/,
		'the outdated collation of its index is only a warning');
	is($cluster->on($leader, q{SELECT datcollversion FROM pg_database WHERE datname = 'own'}),
		'1', '... and it has recorded a wrong version for its database');
}
is(reason($leader), '', 'a role cannot mark a member as damaged');
$cluster->on($leader, $_) for $has_icu ? ('DROP TABLE words, names', 'DROP DATABASE own') : ();

# ---- an invalid page on a standby -----------------------------------------------------------

$damaged->append_conf('postgresql.conf', 'quorum.priority = 110');
$damaged->stop;
flip($damaged, $table, 7);
flip($damaged, "${table}_vm", 0);
$cluster->start($damaged);
$cluster->wait_for_followers;
my $size = $cluster->log_size($damaged);
$cluster->on($damaged, 'SET enable_seqscan = off; SELECT n FROM t WHERE n = 1');    # an index-only scan
$cluster->wait_for_log($damaged, qr/_vm"?; zeroing out page/, $size);
ok(!$cluster->seen_within(2, sub { reason($damaged) ne '' }),
	'a page of the visibility map, which PostgreSQL rebuilds, is no evidence');
$cluster->on($damaged, 'SET ignore_checksum_failure = on; SELECT max(ctid) FROM t');
my $evidence = $damaged->pg_version->major >= 18 ? $page : 'pg_stat_database counts checksum failures';    # PostgreSQL 18 logs the block
reason_becomes($damaged, qr/^files are missing or damaged: $evidence/, 'an ignored checksum failure is evidence');
is(clear($damaged), 't', 'an operator clears it');
$cluster->wait_until('the worker has noticed that', sub { reason($damaged) eq '' });
ok(!$cluster->seen_within(2, sub { reason($damaged) ne '' }), '... and the old count does not bring it back');

$damaged->restart;
$cluster->wait_for_followers;
$cluster->on($damaged, 'SELECT max(ctid) FROM t');
is_eventually(sub { reason($damaged) }, "files are missing or damaged: $page", 'a failed read is evidence');
ok($cluster->wait_for_log($damaged, qr/WARNING: .*quorum: this member is damaged: $page/, $size),
	'... which is logged');
$damaged->stop('immediate');
$cluster->start($damaged);
$cluster->wait_for_followers;
is(reason($damaged), "files are missing or damaged: $page", '... and survives a restart');
like(
	findings($damaged),
	qr/^error $damaged->{quorum_name} is damaged \(page\): $page Run "pg_quorum rejoin --clone"/,
	'check names the page and the command');
like_eventually(
	sub { findings($leader) },
	qr/^error $damaged->{quorum_name} reports that it is damaged/,
	'... and the leader knows of it');
my $checked = output_of('pg_quorum', 'check', '-D', $leader->data_dir) =~ s/\n +/ /gr;
is(scalar(() = $checked =~ /^FAIL.*damaged/mg), 1, 'the command reports the page once') or diag($checked);
is($cluster->on($leader, $checked =~ /In database "postgres", "(SELECT .*?)"/),
	't', '... with a query for the name of the table');
like_eventually(
	sub { status($leader) },
	qr/degraded.*! $damaged->{quorum_name}: .*$page.*pg_quorum rejoin --clone -D /s,
	'so does status');
http_open($cluster, $leader);
ok( $cluster->wait_until(
		'the alert', sub { fires('QuorumMemberDamaged', { leader => (http_get($leader, '/metrics'))[1] }) }),
	'the alert fires');

$cluster->wait_for_replay($_) for $damaged, $sound;
$cluster->kill_all($leader);
ok($cluster->wait_until('the sound member', sub { $cluster->on($sound, 'SELECT quorum.is_leader()') eq 't' }),
	'E14: the sound member leads, in spite of its lower priority');
$cluster->start($leader);
note_term();

# ---- a page that is invalid on all members ----

flip($damaged, $table, 7);
clear($damaged);
flip($_, $table, 9) for $cluster->nodes;
$page =~ s/7/9/;
like(
	output_of('pg_basebackup', '-d', $leader->connstr('postgres'), qw(-t blackhole -X none -c fast)),
	qr/checksum verification failed/,
	'a copy of the leader fails');
reason_becomes($leader, qr/$page/, '... which is evidence');
reason_becomes($_, qr/$page/, 'a standby verifies its own copy of that page') for $cluster->followers;
ok(!$cluster->seen_within(6, \&leader_has_moved), 'G10: the leader stays');

my ($repaired, $other) = $cluster->followers;
flip($repaired, $table, 9);
clear($repaired);
is($cluster->wait_for_leader(not => $leader), $repaired, 'G10: a repaired member takes over');
$cluster->wait_for_followers;
like(reason($leader), qr/$page/, '... and the old leader is still damaged');
flip($other, $table, 9);
clear($other);
follow_advice(
	'damage', problem_in(status($repaired), qr/^ ! $leader->{quorum_name}:/),
	with => { DIRECTORY => $leader->data_dir },
	solved => sub { $cluster->on($leader, 'SELECT count(ctid) FROM t') eq '5000' && reason($leader) eq '' });
note_term();

# ---- files that the server needs to start ----

my $data = $other->data_dir;
rename "$data/pg_notify", "$data/away" or die "pg_notify: $!";
clear($other);    # triggers a health probe
reason_becomes(
	$other,
	qr/could not access directory "pg_notify"/,
	'a directory that the server needs to start is missing');
rename "$data/away", "$data/pg_notify" or die "pg_notify: $!";
reason_becomes($other, qr/^$/, '... and the damage ends when it is back');

# ---- collation versions ----

SKIP:
{
	skip 'PostgreSQL was built without ICU', 10 if !$has_icu;
	$cluster->on($leader, 'CREATE TABLE names (a text COLLATE common UNIQUE)');
	$cluster->wait_for_replay($_) for $cluster->followers;
	like_eventually(
		sub { findings($leader) },
		qr/^error \S+ is damaged \(collation\): index "names_a_key" in database "postgres" needs version 1, .*REINDEX/m,
		'an index was built with another library');
	reason_becomes($_, qr/^its collation library does not match/, '... which the standbys find too')
	  for $cluster->followers;
	follow_advice(
		'collation', problem_in(status($leader), qr/: its collation/),
		status => 1,
		solved => sub { $_[0] =~ /index "names_a_key".*REINDEX/ });
	follow_advice(
		'degraded-successor',
		$cluster->wait_until('the forecast', sub { problem_in(status($leader), qr/cannot serve clients fully/) }),
		status => 1,
		solved => sub { $_[0] =~ /^FAIL $other->{quorum_name}: .*index "names_a_key"/m });
	$cluster->on($leader, $_) for 'REINDEX TABLE names', 'ALTER COLLATION common REFRESH VERSION';
	# The pause between two inspections is 100 times their duration, which grows with the machine's load.
	ok( $cluster->wait_until(
			'the end',
			sub {
				!grep { reason($_) ne '' } $cluster->nodes;
			},
			300),
		'a refresh ends the damage');
	ok(!leader_has_moved(), '... and the leader has stayed');
	$cluster->on($leader,
		q{CREATE DATABASE old TEMPLATE template0 ENCODING 'UTF8' LOCALE_PROVIDER icu ICU_LOCALE 'en' COLLATION_VERSION '1'}
	);
	like_eventually(
		sub { findings($leader) },
		qr/^error \S+ is damaged \(collation\): database "old" needs version 1,/m,
		'the default collation of a database counts too');
}

done_testing();
