# QuorumMajorUpgrade.pm
#	  Helpers for tests of major upgrades.
#
# The target is a newer major version of PostgreSQL with pg_quorum installed, as provided by `make releases
# RELEASES=15+18`. If there is none, wrapper scripts make the current version pose as the next one.  pg_upgrade
# accepts this as long as there are no tablespaces.
package QuorumMajorUpgrade;

use strict;
use warnings;

use File::Basename qw(basename);
use IPC::Run ();
use PostgreSQL::Test::Utils;
use QuorumByCommand;
use QuorumDumps;
use QuorumPreload;
use QuorumQuery;
use QuorumRows;
use QuorumStrict;
use Test::More;

sub major { my ($major) = `pg_config --version` =~ /(\d+)/; return $major }
sub bindir { my ($release) = @_; return "/usr/lib/postgresql/$release/bin" }

# Return the lowest newer major version that is installed with pg_quorum, or undef.
sub release
{
	my $major = major();
	my ($found) = grep { $_ > $major && -x bindir($_) . '/pg_upgrade' && -x bindir($_) . '/pg_quorum' } 15 .. 30;
	return $found;
}

# Return the path of a program of the newer major version, or just its name if no such version is installed.
sub program { my ($name) = @_; my $release = release(); return $release ? bindir($release) . "/$name" : $name }

sub why_not
{
	return
	  'no newer release of PostgreSQL with pg_quorum is installed beside this one: make releases RELEASES=15+18 has both';
}

# Return the options that the old cluster needs.  The short retry interval restarts logical replication workers
# quickly; with the default of 5 s, the tests would spend most of their time waiting.
sub settings
{
	return ('--set=wal_level=logical', '--set=wal_retrieve_retry_interval=500ms');
}

sub make_program
{
	my ($path, $text) = @_;
	unlink $path;
	open(my $to, '>', $path) or die "$path: $!";
	print {$to} "#!/bin/sh\n$text\n";
	close $to;
	return chmod 0755, $path;
}

# Fill $directory with programs that pose as the next major version, and return that version.
#
# The initdb wrapper passes the old cluster's encoding and locale, which pg_upgrade copies only from PostgreSQL
# 16 on.  It also caches its result, because an upgrade runs initdb twice.
sub stand_in
{
	my ($directory, $encoding, $locale) = @_;
	my $next = major() + 1;
	my $bin = `pg_config --bindir`;

	chomp $bin;
	symlink $_, "$directory/" . basename($_) for glob "$bin/*";
	make_program("$directory/postgres",
		qq{[ "\$1" != --version ] || { echo "postgres (PostgreSQL) $next.1"; exit; }\nexec $bin/postgres "\$@"});
	make_program("$directory/initdb", <<"END");
[ "\$1" = -D ] || exec $bin/initdb "\$@"
made=$directory/made.\$(echo "\$@" | sed 's/^-D [^ ]*//' | cksum | tr ' ' .) target=\$2
shift 2
[ -d "\$made" ] || $bin/initdb -D "\$made" "\$@" --encoding=$encoding --locale=$locale || exit
mkdir -p "\$target" && cp -a "\$made/." "\$target"
END
	return $next;
}

# Return a --new-bindir option for a directory in which the program $name is replaced by the shell script $text.
# The script finds the original programs in $BIN.
sub replaced
{
	my ($release, $option, $name, $text) = @_;
	my $directory = PostgreSQL::Test::Utils::tempdir();
	my $bin = $option ? $option =~ s/^[^=]*=//r : bindir($release);

	symlink $_, "$directory/" . basename($_) for glob "$bin/*";
	make_program("$directory/$name", "BIN='$bin'\n$text");
	return "--new-bindir=$directory";
}

# Return a --new-bindir option whose servers report a different ICU collation version, or nothing if PostgreSQL
# was built without ICU.
sub with_other_icu
{
	my ($release, $option) = @_;
	my $bin = $option ? $option =~ s/^[^=]*=//r : bindir($release);
	my ($function) =
	  `grep -aoh 'ucol_getVersion[_0-9]*' \$(readlink -f $bin/pg_ctl | sed 's/pg_ctl\$/postgres/')` =~ /(\w+)/
	  or return;
	my $library = QuorumPreload::library('icu', <<"END");
#define _GNU_SOURCE
#include <dlfcn.h>
void $function(const void *collator, unsigned char *version)
{
	void (*next)(const void *, unsigned char *) = dlsym(RTLD_NEXT, "$function");
	next(collator, version);
	version[1]++;
}
END
	# Wrap both programs that start servers.
	$option = replaced($release, $option, $_, qq{LD_PRELOAD=$library exec "\$BIN/$_" "\$@"}) for qw(pg_ctl pg_quorum);
	return $option;
}

# Return an LD_PRELOAD library that redirects reads of /proc/*/cgroup to $file.
sub group_of_processes
{
	my ($file) = @_;
	return QuorumPreload::library('group', <<"END");
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fnmatch.h>
#include <stdio.h>
FILE *fopen(const char *path, const char *mode)
{
	FILE *(*next)(const char *, const char *) = dlsym(RTLD_NEXT, "fopen");
	return next(fnmatch("/proc/*/cgroup", path, 0) == 0 ? "$file" : path, mode);
}
END
}

# Make servers created from now on write German messages, using a copy of the C.UTF-8 locale named de_DE.UTF-8.
# Returns false if that locale cannot be copied.
sub speak_german
{
	my $languages = PostgreSQL::Test::Utils::tempdir();
	my ($locale) = glob '/usr/lib/locale/C.[uU]*8';

	return 0 if !$locale || (run_it('cp', '-R', $locale, "$languages/de_DE.UTF-8"))[0] != 0;
	$ENV{LOCPATH} = $languages;
	push @settings, '--set=lc_messages=de_DE.UTF-8';
	return 1;
}

# With UNUSUAL=1, enable settings that are known to complicate an upgrade: German messages and
# allow_alter_system = off.  Returns additional options for initdb.
sub unusual_settings
{
	return if !$ENV{UNUSUAL};
	speak_german() or die "no locale C.UTF-8 to make a German one of\n";
	push @settings, '--set=allow_alter_system=off' if `postgres --describe-config` =~ /^allow_alter_system\t/m;
	return qw(--locale=de_DE.UTF-8 --encoding=UTF8);
}

# With UNUSUAL=1, require passwords for local connections, create eleven subscriptions in the database $in, and
# give that database a collation version mismatch.
sub make_unusual
{
	my ($in) = @_;

	return if !$ENV{UNUSUAL};
	$ENV{PGPASSWORD} = 'known';
	for my $node (1, 2)
	{
		my $hba = directory($node) . '/pg_hba.conf';
		my $rules = slurp_file($hba) =~ s/^(local\s.*\s)\w[\w-]*$/$1scram-sha-256/mgr;
		unlink $hba;
		append_to_file($hba, $rules);
		ask($node, 'SELECT pg_reload_conf()');
	}
	local $QuorumByCommand::database = $in;
	ask(1,
		"SET client_min_messages = error; CREATE SUBSCRIPTION s$_ CONNECTION 'dbname=elsewhere' PUBLICATION p WITH (connect = false)"
	) for 1 .. 11;
	is(ask(1, q{SELECT count(*) FROM pg_subscription WHERE subname ~ '^s\d'}), 11, 'eleven subscriptions');
	ask(1,
		q{UPDATE pg_database SET datcollversion = '2.17' WHERE datname = current_database() AND datlocprovider = 'c'});
	like((run_it('psql', '-Xw', '-d', "host=$sockets port=$port{1}[0] dbname=$in", '-c', ''))[2],
		qr/2\.17/, 'each session is warned of another libc');
	return;
}

my $host = 2;    # the member on whose host the upgraded copy is created

# Create a cluster of $members members (one or two, default two) with a database "shop".  Returns the target
# major version, the port for the upgraded copy, and the command that upgrades from the last member.
sub cluster
{
	my ($members) = @_;
	my $release = release();
	my ($port, @programs) = $port{3}[0];

	# PostgreSQL 16 cannot pose as 17, because the upgrade would then set event_triggers, which 16 lacks.
	plan skip_all => why_not() if !$release && major() == 16;
	QuorumStrict->import(without => ['final_reject']);    # it would hide the cluster-wide rules that the upgrade adds
	my @initdb = unusual_settings();
	my $http = '--http=127.0.0.1:' . PostgreSQL::Test::Cluster::get_free_port();
	is( (run_it(
			'pg_quorum', 'init', '--initdb', @initdb, $http, place(1), '--allow=127.0.0.1/32',
			"--token-file=$token", settings(), @settings))[0],
		0,
		'a cluster');
	$host = $members // 2;
	is((run_it('pg_quorum', 'join', place(2), settings(), @settings, "\@$token"))[0], 0, 'of two') if $host == 2;
	if (!$release)
	{
		my $directory = PostgreSQL::Test::Utils::tempdir();
		$release = stand_in($directory, split /\|/,
			ask(1, q{SELECT pg_encoding_to_char(encoding), datcollate FROM pg_database WHERE datname = 'template0'}));
		@programs = ("--new-bindir=$directory");
	}
	ask(1, q{ALTER ROLE CURRENT_USER PASSWORD 'known'});
	ask(1, 'CREATE DATABASE shop');
	$database = 'shop';
	return ($release, $port, 'pg_quorum', 'upgrade', '-D', directory($host), "--to=$release", "--new-port=$port",
		"--address=127.0.0.1:$port{3}[1]",
		'--trust-table-owners', @programs);
}

# Join server 5 to the upgraded copy, as the cutover of a cluster of two requires.  It leads only as a last resort.
sub add_standby
{
	my ($release) = @_;
	my $command = program('pg_quorum');

	run_it($command, 'token', '-D', directory($host) . ".$release", "--token-file=$token.new");
	my ($rc, $out, $err) = run_it($command, 'join', place(5), '--set=quorum.priority=0', "\@$token.new");
	return is($rc, 0, 'a standby joins the copy') || diag($out, $err);
}

# Skip the upgrade's slow initial checks, by creating the state of a run that was interrupted after them.  Tests
# 340 and 341 cover the checks.
sub pass_checks
{
	my ($release) = @_;
	my $work = directory($host) . ".$release.work";
	mkdir $work or die "$work: $!";
	return append_to_file("$work/pg_quorum.upgrade", '');
}

# Run $sql in a single session in the database $in, and return the result or the error message.
sub at
{
	my ($port, $in, $sql) = @_;
	my ($answer, $error) = QuorumQuery::ask($sockets, $port, $in, $sql, 180, $QuorumByCommand::kept);
	return $answer // $error if defined $error;
	my ($rc, $out, $err) =
	  run_it(\$sql, 'psql', '-XAtqw', '-v', 'ON_ERROR_STOP=1', '-d', "host=$sockets port=$port dbname=$in");
	chomp $out;
	return $rc == 0 ? $out : "$out$err";
}

# Dump a database with the newer version's pg_dump.
sub dump_of { my ($port, $in) = @_; return QuorumDumps::of(program('pg_dump'), $port, $in) }

# Remove the upgraded copy, upgrade the leader in place, and check that the databases are unchanged.  Returns
# the dumps taken just before the in-place upgrade.
sub in_place
{
	my ($release, $upgrade, @databases) = @_;
	my ($rc, $out, $err) = run_it(@$upgrade, '--remove', '--yes');
	is($rc, 0, 'the copy is removed') or diag($out, $err);
	my %before = map { $_ => dump_of($port{1}[0], $_) } @databases;
	($rc, $out, $err) = run_it(qw(pg_quorum upgrade --in-place --yes -D),
		directory(1), "--to=$release", grep { /^--new-bindir/ } @$upgrade);
	is($rc, 0, 'the server is upgraded in place') or diag($out, $err);
	diag($1) if $out =~ /(after \d+ s)/;
	QuorumDumps::same($before{$_}, dump_of($port{1}[0], $_), "... with all of $_") for @databases;
	return \%before;
}

# ---- clients that write to whichever cluster accepts writes ---------------------------------

# Use trust authentication for the role "writer".  It connects once per row, and a password check would double
# the cost.  The upgraded copy inherits this pg_hba.conf.
sub let_writers_in
{
	my (@nodes) = @_;
	for my $node (@nodes)
	{
		my $hba = directory($node) . '/pg_hba.conf';
		my $rules = slurp_file($hba);
		unlink $hba;
		append_to_file($hba, "host shop writer 127.0.0.1/32 trust\n$rules");
		ask($node, 'SELECT pg_reload_conf()');
	}
	return;
}

# Start three clients that insert into the tables "orders" and "keyless".  Each row contains the client's number
# and a sequence number.
sub clients
{
	my (@ports) = @_;
	local $QuorumRows::pause = 500;    # shorter than a cutover, so every client tries to write during one
	return QuorumRows->new(
		'host='
		  . join(',', ('127.0.0.1') x @ports)
		  . ' port='
		  . join(',', @ports)
		  . ' dbname=shop user=writer password=known target_session_attrs=read-write connect_timeout=10',
		map {
			"BEGIN; INSERT INTO orders (writer, number, place) VALUES ($_, \$n, current_setting('server_version_num')); INSERT INTO keyless VALUES ($_, \$n); COMMIT"
		} 1 .. 3);
}

sub more
{
	my ($clients) = @_;
	my $before = $clients->done;
	return wait_until('more rows', sub { $clients->done >= $before + 6 });
}

1;
