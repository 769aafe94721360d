# Test that the cluster's secrets do not leak, and that old credentials stop working after a rotation, even on a delayed
# standby.

use QuorumTest;
use QuorumByCommand qw(:DEFAULT file_of);
use QuorumStrict without => ['final_reject'];    # it would hide the cluster-wide rules

my ($rc, $out, $err) =
  run_it('pg_quorum', 'init', '--initdb', '--no-encrypt', place(1), "--token-file=$token", '--allow=127.0.0.1/32',
	@settings);
is($rc, 0, 'a cluster') or BAIL_OUT($out . $err . log_of(1));
($rc, $out, $err) = run_it('pg_quorum', 'join', place(2), '--delay=1h', '--allow=127.0.0.1/32', @settings, "\@$token");
is($rc, 0, 'with a late member') or BAIL_OUT($out . $err . log_of(2));
like(
	$err,
	qr/"pg_quorum undo" could not connect to this delayed standby\n.*from the host of n1\..*\n.*pg_quorum hba add/,
	'... where no superuser has a password, which join says') or diag($out, $err);

sub says
{
	my ($sql) = @_;
	return join '', (run_it('psql', '-XAtq', '-h', $sockets, '-p', $port{1}[0], '-d', $database, '-c', $sql))[ 1, 2 ];
}

# ---- error messages must not reveal the contents of files ----------------------------------------

chomp(my $secret = file_of(1, 'pg_quorum.secret'));
is(says('CREATE ROLE watcher IN ROLE pg_monitor'), '', 'a role that watches');
for my $blank ('\r', '\t', ' ', 'x,')
{
	my $answer = says(qq{SELECT quorum.hba_try(E'local all all$blank\@../pg_quorum.secret')});
	like(
		$answer,
		qr/cannot refer to a file|is not a valid access rule/,
		"a rule that is tried names no file, behind \"$blank\"");
	unlike($answer, qr/\Q$secret\E/, '... nor does the answer quote one');
}
like(
	says('SET ROLE watcher; ' . $_),
	qr/must be superuser or have the REPLICATION/,
	"a role that watches learns nothing of the files: $_")
  for q{SELECT quorum.hba_try('local all all trust')},
  q{SELECT quorum.settings_try('{shared_preload_libraries}', '{/etc/shadow}')};
like(says("SELECT quorum.takeover_vote('n1', NULL)"), qr/must not be null/, 'a vote is not taken by NULL');

like(
	says("SELECT quorum.settings_set('archive_command', '$_')"),
	qr/cannot be a cluster-wide setting/,
	"every copy of the data would have it: $_"
) for 'curl -u backup:geheim -T %p https://wal/%f', 'AWS_SECRET_ACCESS_KEY=wJalr aws s3 cp %p s3://wal/%f';

# ---- new secrets, settings and access rules on a delayed standby ---------------------------------

my $old = PostgreSQL::Test::Utils::tempdir() . '/old.pgpass';
append_to_file($old, file_of(2, 'pg_quorum.pgpass'));
chmod 0600, $old;

sub with_password
{
	my ($number, $file) = @_;
	local $ENV{PGPASSFILE} = $file;
	return join '',
	  (run_it(
		'psql', '-XAtqw', '-d', "host=127.0.0.1 port=$port{$number}[0] dbname=$database user=quorum_replicator",
		'-c', 'SELECT 1'))[ 1, 2 ];
}
is(with_password(2, $old), "1\n", 'the password of the members, on the late member');

# A delayed standby scans unreplayed WAL for settings records.  It must ignore user data that contains their magic
# string, and find records that cross a page boundary.
is( says(
		"CREATE TABLE looks (t text); INSERT INTO looks SELECT 'pgqsett1' || repeat('x', n) FROM generate_series(1, 3000) n"
	),
	'',
	'rows that look like the record');
says("SELECT quorum.settings_set('work_mem', '${_}MB')") for 5 .. 30;
wait_until('the last of many settings', sub { return (ask(2, 'SHOW work_mem') // '') eq '30MB' });
says(q{SELECT quorum.hba_add('host shop app 10.9.0.0/16 scram-sha-256')});
wait_until('an access rule',
	sub { return (ask(2, q{SELECT count(*) FROM pg_hba_file_rules WHERE 'shop' = ANY (database)}) // '') eq '1' });
($rc, $out, $err) = run_it('pg_quorum', 'rotate', '-D', directory(1), '--yes');
is($rc, 0, 'new secrets, with a late member') or diag($out, $err, log_of(2));
is(file_of(2, 'pg_quorum.secret'), file_of(1, 'pg_quorum.secret'), '... which has the new one');
unlike(file_of(2, 'pg_quorum.secret'), qr/\Q$secret\E/, '... and not the old one');
like(with_password(1, $old), qr/authentication failed/, 'the old password is refused');
like(with_password(2, $old), qr/use a different password/, '... by the late member, too, whose data still have it');
is(ask(2, q{SELECT to_regclass('looks') IS NULL}), 't', '... as it has replayed nothing of all that');
my $replaced = file_of(1, 'pg_quorum.secret');
($rc, $out, $err) = run_it('pg_quorum', 'rotate', '-D', directory(1), '--yes');
is($rc, 0, 'new secrets once more, which the late member cannot be asked about') or diag($out, $err, log_of(2));
isnt(file_of(1, 'pg_quorum.secret'), $replaced, '... are new');
wait_until('the late member has them', sub { file_of(2, 'pg_quorum.secret') eq file_of(1, 'pg_quorum.secret') });

# ---- malformed user input ------------------------------------------------------------------------

my $other = PostgreSQL::Test::Utils::tempdir() . '/other';
my @init =
  ('pg_quorum', 'init', '--initdb', '--no-encrypt', '-D', $other, '--name=n9', "--port=$port{3}[0]", @settings);
($rc, $out, $err) = run_it(@init, "--address=127.0.0.1:$port{3}[1]", '--allow=10.0.0');
like($err, qr/"10\.0\.0" is not a valid network/, 'a part of an address is no network');
($rc, $out, $err) = run_it(@init, "--address=no-such-host.invalid:$port{3}[1]");
like($err, qr/could not resolve host "no-such-host\.invalid" of --address/, 'a host that nobody knows is refused');
ok(!-e $other, '... before a server is made');

my $shown = (run_it('pg_quorum', 'token', '-D', directory(1)))[1];
my $passwords = file_of(1, 'pg_quorum.pgpass') =~ s/\n/\r\n/gr;
open(my $file, '>', directory(1) . '/pg_quorum.pgpass') or die "open: $!";
print $file $passwords;
close $file;
is((run_it('pg_quorum', 'token', '-D', directory(1)))[1], $shown, 'a password file with the line ends of Windows');

SKIP:
{
	skip 'IO::Pty is missing', 3 if !eval { require IO::Pty; 1 };
	my $seen = '';
	my $run = IPC::Run::start([ 'pg_quorum', "a\e]0;title\ab\xc2\x9b1mc\e[1mname\e[8m\e[1;30m" ],
		'>pty>', \$seen, IPC::Run::timer(60));
	$run->finish;
	like($seen, qr/unknown subcommand "a\?\]0;title\?b/, 'a terminal gets text, and nothing that it obeys');
	like($seen, qr/\xc2\?1mc\e\[1mname/, '... but colours');
	like($seen, qr/name\?\[8m\?\[1;30m/, '... except those that hide text');
}

done_testing();
