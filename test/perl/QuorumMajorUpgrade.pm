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
use PostgreSQL::Test::Utils;
use QuorumByCommand;
use QuorumDumps;
use QuorumPreload;
use QuorumQuery;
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

# Create a cluster of $members members (one or two, default two) with a database "shop".  Returns the target
# major version, and the command that upgrades the first member.
sub cluster
{
	my ($members) = @_;
	my $release = release();
	my @programs;

	# PostgreSQL 16 cannot pose as 17, because the upgrade would then set event_triggers, which 16 lacks.
	plan skip_all => why_not() if !$release && major() == 16;
	my @initdb = unusual_settings();
	push @settings, '--set=wal_level=logical', '--set=wal_retrieve_retry_interval=500ms';
	my $http = '--http=127.0.0.1:' . PostgreSQL::Test::Cluster::get_free_port();
	is( (run_it(
			'pg_quorum', 'init', '--initdb', @initdb, $http, place(1), '--allow=127.0.0.1/32',
			"--token-file=$token", @settings))[0],
		0,
		'a cluster');
	is((run_it('pg_quorum', 'join', place(2), @settings, "\@$token"))[0], 0, 'of two') if ($members // 2) == 2;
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
	return ($release, 'pg_quorum', 'upgrade', '--in-place', '-D', directory(1), "--to=$release", @programs);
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

# Run the upgrade command, and check that the databases are unchanged.  Returns what the command has printed.
sub in_place
{
	my ($upgrade, @databases) = @_;
	my %before = map { $_ => dump_of($port{1}[0], $_) } @databases;
	my ($rc, $out, $err) = run_it(@$upgrade, '--yes');
	is($rc, 0, 'the server is upgraded in place') or diag($out, $err);
	diag($1) if $out =~ /(after \d+ s)/;
	QuorumDumps::same($before{$_}, dump_of($port{1}[0], $_), "... with all of $_") for @databases;
	return $out . $err;
}

1;
