# Test that "pg_quorum join" keeps the configuration files that are included, and that "pg_quorum replace" works with
# restored data.

use QuorumTest;
use QuorumAdvice;
use QuorumByCommand qw(:DEFAULT command_output command_or_bail file_of pg_ctl);
use QuorumStrict admit => ['local replication all peer'];

my $etc = PostgreSQL::Test::Utils::tempdir();

sub add { my ($number, $name, $text) = @_; return append_to_file(directory($number) . "/$name", $text) }
sub run { my (@arguments) = @_; return join ' ', command_output(@arguments, @settings, "\@$token") }
sub id_of { my ($name) = @_; return ask(1, "SELECT node_id FROM quorum.members WHERE name = '$name'") }

sub renamed
{
	my ($number) = @_;
	return join ' ', map { m{([^/]+)$} } glob directory($number) . '/*.unused';
}

sub lose
{
	my ($number) = @_;
	kill_node($number);
	wait_until("n$number is unreachable",
		sub { ask(1, "SELECT reachable FROM quorum.members WHERE name = 'n$number'") eq 'f' });
	return;
}

sub back_up_to
{
	my ($number, @options) = @_;
	system_or_bail('rm', '-rf', directory($number));
	system_or_bail('pg_basebackup', '-D', directory($number), '-h', $sockets, '-p', $port{1}[0], qw(-N -c fast),
		@options);
	return;
}

command_or_bail('init', '--initdb', place(1), @settings, '--set=wal_keep_size=1GB', '--allow=127.0.0.1/32',
	"--token-file=$token");
my $has_includes = ask(1, 'SHOW server_version_num') >= 160000;
my @files = ('postgresql.conf', $has_includes ? qw(pg_hba.conf pg_ident.conf) : ());

chmod 0300, directory(1) . '/pg_quorum';
like(
	run('join', place(3)),
	qr/^1 .*could not ask the leader/s,
	'a leader whose damage marks are unreadable is not copied');
chmod 0700, directory(1) . '/pg_quorum';

# ---- include_if_exists ----

add(1, $_, $_ eq 'postgresql.conf' ? "include_if_exists 'absent.conf'\n" : "include_if_exists absent.conf\n")
  for @files;
add(1, 'pg_ident.conf', "included_users anna anna\n");
like(run('join', place(3), '--kind=learner'), qr/^0 (?!.*(?:differs|lacks|not used))/s,
	'a join without optional files');
is(renamed(3), '', '... renames no file');
like(file_of(3, $_), qr/^include_if_exists '?absent/m, "... and keeps the directive in $_") for @files;

SKIP:
{
	skip 'pg_hba.conf has includes from PostgreSQL 16 on', 2 if !$has_includes;

	# A base backup skips symbolic links.
	append_to_file("$etc/optional.conf", "host all leaver all reject\n");
	symlink "$etc/optional.conf", directory(1) . '/optional.conf';
	add(1, 'pg_hba.conf', "include_if_exists optional.conf\n");
	like(
		run('join', place(4), '--kind=learner'),
		qr/^0 .*^differs from the leader: \S+pg_hba.conf/ms,
		'join reports an optional file that only the leader has');
	is(renamed(4), '', '... and keeps the copy');
	ask(1, q{SELECT quorum.remove_member('n4')});
	kill_node(4);
	unlink directory(1) . '/optional.conf';
}

# ---- replace with restored data ----

my $old = id_of('n3');
lose(3);
back_up_to(3);
like(
	run('join', place(3), '--restored'),
	qr/^1 .*"n3" already exists.*pg_quorum replace n3/s,
	'join does not take a backup for the lost member');
like(
	run('replace', place(3), '--restored', '--set=work_mem=invalid', 'n3'),
	qr/^1 .*n3 is no longer a member/s,
	'replace removes that member, but fails later');
like(
	run('replace', place(3), '--restored', 'n3'),
	qr/^0 .*"n3" is now a learner/s,
	'... and continues with the same kind, with the name after the options');
cmp_ok(id_of('n3'), '>', $old, '... under a new ID');

# An interruption just before the end leaves the marker.
$old = id_of('n3');
add(3, 'pg_quorum.joining', "n3\n");
like(run('replace', 'n3', place(3), '--restored', '--kind=learner', '--yes'), qr/^0 /, 'a replace is repeated');
is(id_of('n3'), $old, '... and keeps the member that it has added');

pg_ctl(3, 'stop');
lose(3);
add(3, 'postgresql.auto.conf', "quorum.replay_delay = '1h'\n");
like(
	run('replace', 'n3', place(3), '--restored'),
	qr/^1 .*has quorum.replay_delay set, and would lose its delay/s,
	"replace does not end the delay of the member's own data");
like(
	run('replace', 'n3', place(3), '--restored', '--set=quorum.replay_delay=0'),
	qr/^0 .*no longer a member.*"n3" is now a learner/s,
	"replace accepts the member's own data, and inherits its kind");

# ---- a manual pg_basebackup -R ----

lose(3);
back_up_to(3, '-R');
add(3, 'postgresql.auto.conf', "port = $port{3}[0]\nquorum.address = '127.0.0.1:$port{3}[1]'\n");
truncate directory(3) . '/server.log', 0;
pg_ctl(3, 'start');
like(log_of(3), qr/HINT:  A base backup lacks the cluster secret.*"pg_quorum replace /, 'the log advises replace');
my (undef, $advice) = command_output('rejoin', '-D', directory(3));
pg_ctl(3, 'stop');
follow_advice(
	'rejoin-without-keys',
	$advice,
	nth => 1,
	with => { NAME => 'n3', PORT => $port{3}[0], ADDRESS => "127.0.0.1:$port{3}[1]" },
	cwd => $token =~ s{/token$}{}r,
	solved =>
	  sub { (ask(3, 'SELECT membership, status FROM quorum.status, pg_stat_wal_receiver') // '') eq 'member|streaming' }
);

# ---- a replaced member that is still running ----

like(run('replace', 'n3', (grep { !/^--name/ } place(5)), '--yes'), qr/^0 /, 'another server takes the name n3');
like_eventually(
	sub { (command_output('status', '-D', directory(3)))[1] },
	qr/this member, n3, was removed.*^ n3 [^\n]* streams(?!.*removed)/ms,
	'status on the old host does not blame the replacement');
like(
	join(' ', command_output('remove', 'n3', '--yes', '-D', directory(3))),
	qr/^1 .*"n3" is now another member/s,
	'... and remove does not remove it');
kill_node(3);
ask(1, q{SELECT quorum.remove_member('n3')});
kill_node(5);

# ---- files outside the data directory that include those inside it ----

for my $number (1, 2)
{
	my $data = directory($number);

	mkdir "$etc/$number";
	append_to_file("$etc/$number/postgresql.conf",
		"data_directory = '$data'\ninclude_if_exists '$data/postgresql.conf'\n"
		  . ($has_includes ? '' : "hba_file = '$data/pg_hba.conf'\nident_file = '$data/pg_ident.conf'\n"));
	append_to_file("$etc/$number/$_", "include_if_exists \"$data/$_\"\n") for @files[ 1 .. $#files ];
}

# No setting has this postgresql.conf as its source.
rename directory(1) . '/postgresql.conf', directory(1) . '/nested.conf';
add(1, 'postgresql.conf', "include 'nested.conf'\n");
add(1, 'nested.conf', "work_mem = 7MB\n");
pg_ctl(1, 'stop');
system_or_bail('pg_ctl', '-D', "$etc/1", '-l', directory(1) . '/server.log', 'start');
leader();
append_to_file("$etc/2/postgresql.conf", "include 'port.conf'\n");
append_to_file("$etc/2/port.conf", "port = $port{2}[0]\n");
like(
	run('join', (grep { !/^--port/ } place(2)), "--config-dir=$etc/2", '--kind=learner'),
	qr/^0 .*starting the server on port @{[ $port{2}[0] ]}$/ms,
	'a join with such files takes the port from an included file of this host');
is(renamed(2), '', '... renames none of the included ones');
is( ask(2, q{SELECT sourcefile FROM pg_settings WHERE name = 'work_mem'}),
	directory(2) . '/nested.conf',
	'... and they take effect');

# The copy must not lead the new server into the leader's data directory.
ask(1, q{SELECT quorum.remove_member('n2')});
kill_node(2);
add(1, 'nested.conf', "data_directory = '" . directory(1) . "'\n");
system_or_bail('rm', '-r', directory(2));
like(
	run('join', place(2), "--config-dir=$etc/2", '--kind=learner'),
	qr/^0 .*the copied postgresql.conf is not used/s,
	'an included copy that names another data directory is not used');
is(ask(2, 'SHOW work_mem'), '7MB', '... but its settings are');

done_testing();
