# Test that members detect in advance what would keep them from following a new leader: a changed password, a
# pg_hba.conf rule, a missing grant, or a file that cannot be copied.  If a standby is rejected after a
# failover, both it and the waiting leader must report the reason.

use QuorumTest;
use HTTP::Tiny;
use PostgreSQL::Test::Cluster;
use QuorumAlerts;
use QuorumByCommand qw(:DEFAULT wait_for_answer);
use QuorumLostLeader;
use QuorumStrict without => ['login_trigger'];    # a leader that does not serve refuses its query
use QuorumState;
use Time::HiRes qw(time usleep);

# Return the connection probe results (topic "ways") of quorum.check() on a node.
sub ways
{
	my ($number) = @_;
	return ask(
		$number, "SELECT string_agg(concat_ws(': ', severity, what, detail), E'\\n' ORDER BY what) FROM quorum.check()
		WHERE topic = 'ways'") // 'no answer';
}

sub reload
{
	my ($number, $file, $text) = @_;
	write_file($file, $text);
	ask($number, 'SELECT pg_reload_conf()');
	return;
}

three();
is(leader(), 1, 'the first one leads');

# ---- nothing is wrong ----------------------------------------------------------------------------

for my $number (1 .. 3)
{
	is( ways($number),
		'ok: this member could replicate from every member that can become the leader',
		"n$number could follow the others");
}

# ---- pg_hba.conf ---------------------------------------------------------------------------------

my $hba = directory(3) . '/pg_hba.conf';
my $lines = slurp_file($hba);
reload(3, $hba, "host replication all all reject\n$lines");
wait_until('the file is in force', sub { return ways(2) !~ /^ok/ });
like(
	ways(2),
	qr/^error: if n3 became the leader, this member could not replicate from it: n3: FATAL: .*pg_hba\.conf rejects replication connection/,
	'a line that rejects streams');
reload(3, $hba, "host all quorum_replicator all reject\n$lines");
wait_until('the file is in force', sub { return ways(2) !~ /replication connection/ });
like(
	ways(2),
	qr/^error: if n3 became the leader, this member could not be rewound from it: n3: FATAL: .*pg_hba\.conf rejects connection/,
	'a line that rejects rewinds');
like(
	(run_it('pg_quorum', 'check', '-D', directory(1)))[1],
	qr/^FAIL n3 rejects our session: .*pg_hba\.conf rejects/m,
	'... and "pg_quorum check"');
reload(3, $hba, $lines);
wait_until('the file is in force', sub { return ways(2) =~ /^ok/ });

# ---- grants --------------------------------------------------------------------------------------

my $grant = 'EXECUTE ON FUNCTION quorum.read_data_file(text, bigint, bigint, boolean)';
ask(1, "REVOKE $grant FROM quorum_replicator");
wait_until('a standby has replayed that', sub { return ways(1) !~ /^ok/ });
like(
	ways(1),
	qr/^error: if n\d became the leader, this member could not be rewound from it: n\d: ERROR: +permission denied for function pg_read_binary_file$/m,
	'a grant is missing');
ask(1, "GRANT $grant TO quorum_replicator");
wait_until('the grant', sub { return ways(1) =~ /^ok/ });
for my $case ([ 'SELECT ON pg_tablespace', 'PUBLIC', 'table pg_tablespace' ],
	[ 'EXECUTE ON FUNCTION pg_ls_dir(text, boolean, boolean)', 'quorum_replicator', 'function pg_ls_dir' ])
{
	my ($privilege, $grantee, $object) = @$case;

	ask(1, "REVOKE $privilege FROM $grantee");
	like_eventually(
		sub { ways(1) },
		qr/^error: .* could not be rewound from it: n\d: ERROR: +permission denied for $object$/m,
		"the probe runs pg_rewind's query of $object");
	ask(1, "GRANT $privilege TO $grantee");
	wait_until('the grant', sub { return ways(1) =~ /^ok/ });
}

# ---- files ---------------------------------------------------------------------------------------

my $file = directory(1) . '/notes';
append_to_file($file, 'x');
chmod 0, $file;
is( ways(1),
	'error: no other member could be cloned from this one: "notes" cannot be read: Permission denied',
	'a file that the server may not read');
unlink $file;
mkdir "$file.d", 0;
like(ways(1), qr/^error: .*"notes\.d" cannot be read/, 'a directory that it may not read');
rmdir "$file.d";
append_to_file("$file.d" . 'x' x 95, 'x');
like(ways(1), qr/^error: .*"notes\.dxxx.*" is a path of more than 99 bytes/, 'a long name');
unlink "$file.d" . 'x' x 95;
mkdir "$file.d";
append_to_file("$file.d/x", 'x');
chmod 0500, "$file.d";
like(
	ways(1),
	qr/^error: .*its owner has no write permission for directory "notes\.d"/,
	'a directory that a copy could not fill');
chmod 0700, "$file.d";
like(ways(1), qr/^ok/, 'nothing is left');

# ---- a rewind that is not possible -----------------------------------------------------------------

my $old = lose_leader();
my $new = leader($old);
my $moved = directory($old) . '/pg_stat';
SKIP:
{
	my @bound = (
		qw(unshare --user --map-current-user --keep-caps --mount sh -c),
		'mount --bind "$0" "$0" && exec setpriv --inh-caps=-all --ambient-caps=-all "$@"', $moved);
	skip 'no directory can be mounted here', 1 if (run_it(@bound, 'true'))[0] != 0;
	run_it(@bound, 'pg_ctl', '-D', directory($old), '-l', directory($old) . '/server.log', 'start');
	wait_until('the mount point',
		sub { return (ask($old, 'SELECT reason FROM quorum.status') // '') =~ /"pg_stat" .* is a mount point/ });
	pass('a bind mount in the data directory is found before the rewind');
	run_it('pg_ctl', '-D', directory($old), 'stop');
}
rename $moved, "$moved.old";
symlink 'nowhere', $moved;
start($old);
my $why = '"pg_stat" in its data directory is a dangling symbolic link';
wait_until('the reason', sub { return (ask($old, 'SELECT reason FROM quorum.status') // '') eq $why });
pass('a node that cannot be rewound says why');
like(ways($old), qr/^error: this member could not be rewound: \Q$why\E$/m, '... also to who looks before');
wait_until('the log of the leader', sub { return log_of($new) =~ /LOG: +quorum: n$old does not follow: \Q$why\E/ });
pass('... and the leader has it in its log');
my $http = PostgreSQL::Test::Cluster::get_free_port();
ask($new, "ALTER SYSTEM SET quorum.http_address = '127.0.0.1:$http'");
ask($new, 'SELECT pg_reload_conf()');
wait_until(
	'QuorumMemberDiverged fires',
	sub {
		my $answer = HTTP::Tiny->new(timeout => 5)->get("http://127.0.0.1:$http/metrics");
		return $answer->{success} && fires('QuorumMemberDiverged', { leader => $answer->{content} });
	});
pass('... and an alert fires');
like(
	(run_it('pg_quorum', 'check', '-D', directory($new)))[1],
	qr/^FAIL n$old\b.*\Q$why\E/m,
	'... whose command names the reason');

my $hurry = directory($old) . '/pg_wal/old';
mkdir $hurry;
append_to_file("$hurry/000000010000000000000001", 'x');
chmod 0500, $hurry;
unlink $moved;
rename "$moved.old", $moved;
$why = '"pg_wal/old" in its data directory belongs to another user: move it away';
wait_until('the next reason', sub { return (ask($old, 'SELECT reason FROM quorum.status') // '') eq $why });
pass('... one after the other: a directory in which root has left WAL');
unlike(log_of($old), qr/pg_rewind: /, '... before anything is touched');
chmod 0700, $hurry;
rename $hurry, directory($old) . '/old';
streams($old);
like(log_of($old), qr/pg_rewind: Done/, 'when that is mended it is rewound');

# ---- the leader keeps rejecting the rewind connection ---------------------------------------

# Edit the rewind journal, so that the last attempt appears to be 50 minutes older.
sub age_journal
{
	my ($number) = @_;
	my $journal = directory($number) . '/pg_quorum/pgsql_tmp.rewind/journal';
	my $text = slurp_file($journal);

	$text =~ s/^asked (\d+)$/'asked ' . ($1 - 50 * 60 * 1_000_000)/me or die $text;
	$text =~ s/^checksum .*\n//m;
	write_file($journal, $text, sprintf("checksum %08X\n", QuorumState::crc32c($text)));
	return;
}

$old = lose_leader();
$new = leader($old);
my %rules = map { $_ => slurp_file(directory($_) . '/pg_hba.conf') } 1 .. 3;
reload($_, directory($_) . '/pg_hba.conf', "host all quorum_replicator all reject\n$rules{$_}")
  for grep { $_ != $old } 1 .. 3;
my $offset = -s directory($old) . '/server.log';
start($old);
wait_until(
	'a refusal',
	sub {
		return (ask($old, 'SELECT reason FROM quorum.status') // '') =~
		  /^n$new: FATAL: +pg_hba\.conf rejects connection/;
	});
my ($rc, $out) = run_it('pg_quorum', 'status', '-D', directory($old));
like($out, qr/n$old .*pg_hba\.conf rejects connection/, 'pg_quorum status says why a member is not rewound');
isnt($rc, 0, '... and that something is wrong');
age_journal($old);
my $attempts = () = log_of($old, $offset) =~ /restarting in place|was not rewound: /g;
my $until = time() + 6;
usleep(100_000)
  while time() < $until && (() = log_of($old, $offset) =~ /restarting in place|was not rewound: /g) == $attempts;
is(scalar(() = log_of($old, $offset) =~ /restarting in place|was not rewound: /g),
	$attempts, 'it does not restart again and again');
reload($_, directory($_) . '/pg_hba.conf', $rules{$_}) for grep { $_ != $old } 1 .. 3;
streams($old);
like(log_of($old, $offset), qr/pg_rewind: Done/, 'when it is let in it is rewound');

# ---- the password is changed on the leader only ---------------------------------------------

sub write_password
{
	my ($number, $password) = (@_, 'changed');
	my $passfile = directory($number) . '/pgsql_tmp.quorum/pgpass';

	write_file($passfile, "*:*:*:quorum_replicator:$password\n");
	return;
}

write_password($new);
ask($new, "ALTER ROLE quorum_replicator PASSWORD 'changed'");
wait_until('the role on the old leader', sub { return ways($old) !~ /^ok/ });
like(
	ways($old),
	qr/^error: if n\d became the leader, this member could not replicate from it: n\d: FATAL: +password authentication failed for user "quorum_replicator"$/m,
	'a forgotten password is found before the failover');
ok( wait_until(
		'the log',
		sub {
			return log_of($old) =~
			  /quorum: after a leader change, this member would be unable to follow the new leader: n\d: FATAL: +password authentication failed/;
		}),
	'... and logged');
kill_node($new);
my @left = grep { $_ != $new } 1 .. 3;
my $next = wait_until(
	'a leader that does not serve',
	sub {
		return (grep { (ask($_, 'SELECT role FROM quorum.status') // '') eq 'leader' } @left)[0];
	});
my ($other) = grep { $_ != $next } @left;
my $reason = 'SELECT reason FROM quorum.status';
wait_until(
	'a reason',
	sub {
		return (ask($other, $reason) // '') =~ /^cannot follow n$next: FATAL: +password authentication failed for user/;
	});
pass('the follower that is refused says why');
wait_for_answer('the reason of the leader',
	$next, $reason, "accepts no writes yet: n$other is running but does not stream; see its reason");
pass('the leader says for whom its gate waits');
wait_until('the log of the follower',
	sub { return log_of($other) =~ /LOG: +quorum: cannot follow n$next: FATAL: +password authentication failed/ });
like(
	log_of($next),
	qr/FATAL: +password authentication failed for user "quorum_replicator"/,
	'it is in the logs of both');
write_password($_) for 1 .. 3;
is(leader(), $next, 'with the new password in the files the cluster serves');
streams($other);
ok(wait_until('no reason', sub { return (ask($other, $reason) // 'no answer') eq '' }), 'nothing is wrong any more');

# ---- a switchover is refused if the old leader could not replicate --------------------------

wait_for_answer('the killed member is no candidate',
	$next, "SELECT reachable FROM quorum.members WHERE name = 'n$new'", 'f');
write_password($next, 'wrong');
like(
	(QuorumQuery::ask($sockets, $port{$next}[0], $database, 'SELECT quorum.switchover()', 180))[1],
	qr/the current leader would be unable to replicate from "n\d" afterwards/,
	'a switchover is refused');
is(leader(), $next, '... and the leader serves on');
write_password($next);
append_to_file(directory($next) . '/pg_hba.conf', "host all all app.test/32 reject\n");
like(ways($next), qr/^error: .*pg_hba\.conf/m, 'an invalid line in the rules of the leader is found');
isnt(ask($next, 'SELECT quorum.switchover()'), undef, 'a switchover works when the members could follow each other');
streams($next);
like(
	ask($next, $reason),
	qr/^could not be restarted: .*pg_hba\.conf/,
	'... and the former leader still reports the line');

done_testing();
