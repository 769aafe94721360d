#!/usr/bin/perl
# typed_by_root.pl
#	  Test "sudo pg_quorum init" and "join" with servers that systemd manages.  Each command must continue as
#	  the server's owner, but start or restart the unit as root.
#
# A mock systemctl replaces systemd.  Like the real one, it waits until the unit is up, ignores the start of a
# running unit, reports the main PID, and accepts changes only from root.  The test needs root, and mounts
# private file systems over the directories that Debian and systemd use.
#
# usage: unshare --mount --propagation private typed_by_root.pl BINDIR
use strict;
use warnings;
use File::Path ();
use File::Temp ();
use FindBin ();
use lib "$FindBin::RealBin/../perl";
use QuorumNodes;
use Test::More;
use Time::HiRes qw(sleep);

my ($bindir) = @ARGV;
(defined $bindir && $> == 0) || die "usage, as root: unshare --mount --propagation private typed_by_root.pl BINDIR\n";
my ($owner, $uid, $gid) = QuorumNodes::unprivileged_user();
my $other = getpwnam('nobody');
my ($major) = `'$bindir/postgres' --version` =~ /(\d+)/;
-d or plan skip_all => "there is no $_" for '/etc/postgresql', '/etc/systemd';
system('mount', '-t', 'tmpfs', 'tmpfs', $_) == 0
  or die "cannot mount $_\n"
  for '/etc/postgresql', '/run', '/etc/systemd';
File::Path::make_path('/etc/systemd/system', '/run/systemd/system', "/etc/postgresql/$major");

my $base = File::Temp::mkdtemp(($ENV{TMPDIR} || '/tmp') . '/pg_quorum-root-XXXX');
my %port;
@port{qw(one two)} = map { [ $_, $_ + 1 ] } (QuorumNodes::free_ports(4))[ 0, 2 ];
mkdir "$base/$_" for qw(bin home sockets);
chown $uid, $gid, $base, "$base/sockets";
chmod 0755, $base;
chmod 0700, "$base/home";    # root's private home directory, like /root
delete @ENV{ grep { /^(PG|SUDO)/ } keys %ENV };
@ENV{qw(PATH LC_ALL)} = ("$base/bin:$bindir:$ENV{PATH}", 'C');

QuorumNodes::write_file("$base/asked", '>', '');
chmod 0666, "$base/asked";
QuorumNodes::write_file("$base/bin/systemctl", '>', <<"END");
#!/bin/sh
echo "\$(id -u) \$*" >>'$base/asked'
for unit; do :; done
name=\${unit#postgresql\@$major-} name=\${name%.service}
main=\$(cat '$base/'\$name.main 2>/dev/null)
control() { runuser -u $owner -- '$bindir/pg_ctl' -D '$base/'\$name -o "-c config_file=/etc/postgresql/$major/\$name/postgresql.conf" -l '$base/'\$name.log -w "\$\@" >/dev/null; }
is_up() { [ -n "\$main" ] && kill -0 "\$main" 2>/dev/null; }
case "\$*" in
	*MainPID*) echo \${main:-0}; exit ;;
	*=ExecStart*) echo '{ path=/usr/bin/pg_ctlcluster ; }'; exit ;;
	*=Restart*) grep -qs ^Restart=on-failure /etc/systemd/system/\$unit.d/*.conf && echo on-failure || echo no; exit ;;
	show* | list-unit-files*) exit ;;
esac
[ "\$(id -u)" = 0 ] || { echo 'Interactive authentication required.' >&2; exit 4; }
case "\$*" in
	daemon-reload) exit ;;
	*restart*) ! is_up || control -m fast stop ;;
	*start*) ! is_up || exit 0 ;;
	*) exit 1 ;;
esac
control start && head -n 1 '$base/'\$name/postmaster.pid >'$base/'\$name.main
END
chmod 0755, "$base/bin/systemctl";

END
{
	my $status = $?;
	for my $name (defined $base ? qw(one two) : ())
	{
		print map { "# $name: $_\n" } grep { $status } QuorumNodes::read_lines("$base/$name.log");
		my ($pid) = QuorumNodes::read_lines("$base/$name/postmaster.pid") or next;
		kill 'QUIT', $pid;
		for (1 .. 100) { last if !-d "/proc/$pid"; sleep 0.1 }
	}
	File::Path::remove_tree($base) if defined $base;
	$? = $status;
}

# Create a server with its configuration in /etc/postgresql, as pg_createcluster does.
sub create
{
	my ($name) = @_;
	my $etc = "/etc/postgresql/$major/$name";

	system("runuser -u $owner -- '$bindir/initdb' -D '$base/$name' -A trust -k -N >/dev/null") == 0
	  or die "initdb failed\n";
	mkdir $etc;
	system('mv', (map { "$base/$name/$_" } qw(postgresql.conf pg_hba.conf pg_ident.conf)), $etc) == 0 or die;
	QuorumNodes::write_file(
		"$etc/postgresql.conf",
		'>>',
		join "\n",
		"data_directory = '$base/$name'",
		"hba_file = '$etc/pg_hba.conf'",
		"ident_file = '$etc/pg_ident.conf'",
		"port = $port{$name}[0]",
		"unix_socket_directories = '$base/sockets'",
		"listen_addresses = 'localhost'",
		'shared_buffers = 16MB',
		'');
	return;
}

# Run a command in root's private home directory.  Returns its exit code and output.
sub typed
{
	my (@command) = @_;
	my $pid = open(my $out, '-|') // die "fork: $!\n";
	if ($pid == 0)
	{
		open(STDERR, '>&', \*STDOUT);
		open(STDIN, '<', '/dev/null');
		chdir "$base/home";
		{ no warnings 'exec'; exec @command }
		exit 127;
	}
	my $text = join '', <$out>;
	close $out;
	return ($? >> 8, $text);
}

sub of
{
	my ($file) = @_;
	my @is = stat $file;
	return @is ? sprintf('%s %04o', scalar getpwuid($is[4]), $is[2] & 07777) : 'missing';
}

sub asked
{
	return grep { !/^\d+ (?:show|list-unit-files|daemon-reload)\b/ } QuorumNodes::read_lines("$base/asked");
}
sub main_process { my ($name) = @_; return (QuorumNodes::read_lines("$base/$name.main"))[0] }

create($_) for qw(one two);
system('systemctl', 'start', "postgresql\@$major-one.service") == 0 or die "the server does not start\n";
QuorumNodes::write_file("$base/asked", '>', '');

my $before = main_process('one');
my @place = map {
	my $name = $_;
	[ '-D', "$base/$name", "--name=$name", "--address=127.0.0.1:$port{$name}[1]", '--allow=127.0.0.1/32' ]
} qw(one two);
$ENV{SUDO_UID} = $other;
my ($status, $text) = typed('pg_quorum', 'init', @{ $place[0] }, '--token-file=token', '--restart', '--yes');
is($status, 0, 'root makes a cluster with one command') or diag($text);
is_deeply(
	[ asked() ],
	["0 --no-ask-password restart postgresql\@$major-one.service"],
	'... systemd restarts the server, asked by root');
isnt(main_process('one'), $before, '... and knows the new process');
unlike($text, qr/as root/, '... nothing is left to type');
is(of("$base/home/token"), 'nobody 0600', 'the token belongs to the user of sudo');
is(of("$base/one/pgsql_tmp.quorum/secret"), "$owner 0600", '... and the secret to the owner of the server');

QuorumNodes::write_file("$base/asked", '>', '');
chown 0, 0, "$base/home/token";
($status, $text) = typed('pg_quorum', 'join', @{ $place[1] }, '--overwrite', '@token');
is($status, 0, 'root joins another server with one command, and a token that only root can read') or diag($text);
is_deeply(
	[ asked() ],
	["0 --no-ask-password start postgresql\@$major-two.service"],
	'... systemd starts it, asked by root');
unlike($text, qr/as root/, '... nothing is left to type');
is(of("$base/two/pgsql_tmp.quorum/secret"), "$owner 0600", '... and its files belong to the owner of the server');
($status, $text) = typed('runuser', '-u', $owner, '--', "$bindir/pg_quorum", 'status', '-D', "$base/one");
like($text, qr/2 voters/, 'both are members');
is(of("/etc/systemd/system/postgresql\@$major-$_.service.d/10-pg_quorum.conf"),
	'root 0644', "systemd restarts $_ after a crash")
  for qw(one two);

# The command must be able to use root's private files, although it continues as the server's owner.
my @one = ('-D', "$base/one");
typed('pg_quorum', 'psql', @one, '-c', "CREATE ROLE app SUPERUSER LOGIN PASSWORD 'of root'");
QuorumNodes::write_file(
	"/etc/postgresql/$major/one/pg_hba.conf",
	'>', join "\n",
	'local all app scram-sha-256',
	'host all app all scram-sha-256',
	QuorumNodes::read_lines("/etc/postgresql/$major/one/pg_hba.conf"), '');
typed('pg_quorum', 'psql', @one, '-c', 'SELECT pg_reload_conf()');
QuorumNodes::write_file("$base/home/.pgpass", '>', "*:*:*:app:of root\n");
chmod 0600, "$base/home/.pgpass";
{
	local $ENV{HOME} = "$base/home";
	is((typed('pg_quorum', 'psql', @one, '-U', 'app', '-XAtw', '-c', 'SELECT user', '-c', '\! id -un'))[1],
		"app\n$owner\n", "psql runs as the owner, with a password of root's file");
	like((typed('pg_quorum', 'status', @one, '-U', 'app'))[1], qr/2 voters/, '... which status uses too');
	is((typed('pg_quorum', 'hold', @one, '-U', 'app', 'name', 'id'))[1], scalar `id`, 'hold runs its program as root');
}
like((typed('pg_quorum', 'status', @one, '--token=@token'))[1],
	qr/2 voters/, 'status reads a token that only root can read');
is((typed('pg_quorum', 'token', @one, '--witness', '--token-file=key'))[0], 0,
	'token writes where only root can write');

# A symbolic link of the server's owner must not make the command read a file that only root can read.
my $private = "$base/home/private";
QuorumNodes::write_file($private, '>', "1\n/\n0\nPRIVATE\nPRIVATE\n");
mkdir "$base/fake";
chown $uid, $gid, "$base/fake";
system('runuser', '-u', $owner, '--', 'ln', '-s', $private, "$base/fake/postmaster.pid") == 0 or die;
for my $command (
	['status'], [qw(status -U app)], ['token'], ['check'],
	['uri'], ['switchover'], [qw(watch --leader --once)], [qw(undo --list)],
	[qw(hold -n name true)])
{
	($status, $text) = typed('pg_quorum', $command->[0], '-D', "$base/fake", @$command[ 1 .. $#$command ]);
	like(
		$text,
		qr/postmaster.pid": Permission denied/,
		"@$command reads the data directory with the owner's privileges");
}
system('runuser', '-u', $owner, '--', 'ln', '-s', $private, "$base/link") == 0 or die;
like(
	(typed('pg_quorum', 'settings', @one, "--file=$base/link"))[1],
	qr/root does not follow a symbolic link/,
	'root does not read its own file through a link of the owner');

# A symbolic link to another user's directory must not make the command switch to that user.
mkdir "$base/other";
chown $other, -1, "$base/other";
system('runuser', '-u', $owner, '--', 'ln', '-s', "$base/other", "$base/redirected") == 0 or die;
symlink "$base/redirected", "$base/shortcut";
like(
	(typed('pg_quorum', 'uninstall', '-D', "$base/$_", '--dry-run'))[1],
	qr/continuing as user "$owner"/,
	"a link selects no other account: $_") for qw(redirected shortcut);

# Root must not use an sslkey from the owner's configuration: with "engine:key", libpq would load a library.
my ($key, $certificate) = map { "$base/one/server.$_" } qw(key crt);
system("openssl req -x509 -newkey rsa:2048 -nodes -days 9 -subj /CN=one -keyout '$key' -out '$certificate' 2>/dev/null")
  == 0
  or die "no certificate\n";
chown $uid, $gid, $key, $certificate;
chmod 0600, $key;
QuorumNodes::write_file("/etc/postgresql/$major/one/postgresql.conf", '>>', "ssl = on\n");
kill 'HUP', main_process('one');
QuorumNodes::write_file("$base/one/postgresql.auto.conf", '>>',
	"quorum.conninfo = 'user=quorum_replicator passfile=pg_quorum.pgpass sslmode=require sslcert=server.crt sslkey=library:key'\n"
);
for (1 .. 100)
{
	($status, $text) = typed('pg_quorum', 'hold', '-n', @one, 'name', 'true');
	last if $text !~ /does not support SSL/;
	sleep 0.1;
}
like($text, qr/private key/, 'root asks that server') or diag($text);
unlike($text, qr/library/, '... without a library that it has named');

done_testing();
