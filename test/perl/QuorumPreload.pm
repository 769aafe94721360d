# QuorumPreload.pm
#	  A library between servers and their C library, made of a few lines of C: a disk or a
#	  resolver that fails while a file says so.
package QuorumPreload;

use strict;
use warnings;

use PostgreSQL::Test::Utils ();

# For LD_PRELOAD, or with more flags for the server itself.  Dies if the code does not compile.
sub library
{
	my ($name, $code, @flags) = @_;
	my $directory = PostgreSQL::Test::Utils::tempdir();

	PostgreSQL::Test::Utils::append_to_file("$directory/$name.c", $code);
	my @compile = ('gcc', '-shared', '-fPIC', '-O1', @flags, '-o', "$directory/$name.so", "$directory/$name.c", '-ldl');
	system(@compile) == 0 or die "could not compile $name.c\n";
	return "$directory/$name.so";
}

# Return C code that adds the C expression $wall to the seconds of the time of day, and $monotonic to those of the
# monotonic clock.  $code defines what they need.
sub clock_code
{
	my ($code, $wall, $monotonic) = @_;

	return <<"C";
#define _GNU_SOURCE
#include <dlfcn.h>
#include <string.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>
$code
/* Signal handlers read the clock too, and dlsym() could deadlock there.  So it is called only once. */
int clock_gettime(clockid_t clock, struct timespec *now)
{
	static int (*next)(clockid_t, struct timespec *);
	if (!next)
		next = dlsym(RTLD_NEXT, "clock_gettime");
	int result = next(clock, now);
	if (clock == CLOCK_REALTIME)
		now->tv_sec += $wall;
	if (clock == CLOCK_MONOTONIC)
		now->tv_sec += $monotonic;
	return result;
}
int gettimeofday(struct timeval *restrict now, void *restrict zone)
{
	static int (*next)(struct timeval *, void *);
	if (!next)
		next = dlsym(RTLD_NEXT, "gettimeofday");
	int result = next(now, zone);
	now->tv_sec += $wall;
	return result;
}
C
}

# Tells servers another time of day while one of these files is in their data directory.  With minute_has_passed
# their processes that watch the archiver have waited for a minute more.
sub clock
{
	my $waited = 'watches_archiver() && access("minute_has_passed", F_OK) == 0 ? 61 : 0';

	return library('clock', clock_code(<<'C', 'AHEAD', $waited));
#define AHEAD (access("clock_is_back", F_OK) == 0 ? -7200 : access("clock_is_ahead", F_OK) == 0 ? 7200 : \
	access("clock_is_a_week_ahead", F_OK) == 0 ? 7 * 86400 : 0)
static int watches_archiver(void)
{
	static const char **worker;

	if (!worker)
		worker = dlsym(RTLD_DEFAULT, "MyBgworkerEntry");
	return worker && *worker && strcmp(*worker, "pg_quorum archive") == 0;
}
C
}

# Return C code that makes the next promotion of a server last longer, once the file "slow_promotion" is in its data
# directory.  The promotion removes that file.
sub slow_promotion_code
{
	my ($ms) = @_;

	return <<"C";
#include <fcntl.h>
#include <string.h>
#include <unistd.h>
int unlink(const char *path)
{
	if (strcmp(path, "standby.signal") == 0 && unlinkat(AT_FDCWD, "slow_promotion", 0) == 0)
		usleep($ms * 1000);
	return unlinkat(AT_FDCWD, path, 0);
}
C
}

sub slow_promotion { my ($ms) = @_; return library('slow_promotion', slow_promotion_code($ms)) }

# Return C code that runs $statements after each successful statvfs().  They can read "path" and change "space".
sub disk_space_code
{
	my ($statements) = @_;

	return <<"C";
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/statvfs.h>
#include <unistd.h>
int statvfs(const char *path, struct statvfs *space)
{
	int result = ((int (*)(const char *, struct statvfs *)) dlsym(RTLD_NEXT, "statvfs"))(path, space);
	if (result != 0)
		return result;
$statements
	return result;
}
C
}

# Return C code that reports no free disk space while the C expression $condition is true.
sub full_disk_code { my ($condition) = @_; return disk_space_code("if ($condition) space->f_bavail = 0;") }

# Return C code that reports as many megabytes of free disk space as a file says, while it exists.
sub free_space_code
{
	my ($file) = @_;

	return disk_space_code(<<"C");
	FILE *file = fopen("$file", "r");
	unsigned long mb;
	if (file != NULL && fscanf(file, "%lu", &mb) == 1)
		space->f_bavail = mb * 1024 * 1024 / space->f_frsize;
	if (file != NULL)
		fclose(file);
C
}

# Blocks pg_basebackup when it creates its fifth file, until a signal ends it.
sub blocked_base_backup
{
	return library('blocked_base_backup', <<'C');
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <string.h>
#include <unistd.h>
#define FOPEN(name) \
void *name(const char *path, const char *mode) \
{ \
	static int created; \
	if (strcmp(program_invocation_short_name, "pg_basebackup") == 0 && mode[0] == 'w' && strstr(path, "/base/") && ++created == 5) \
		sleep(60); \
	return ((void *(*)(const char *, const char *)) dlsym(RTLD_NEXT, #name))(path, mode); \
}
FOPEN(fopen)
FOPEN(fopen64)
C
}

1;
