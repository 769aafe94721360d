# QuorumSlowClock.pm
#	  A monotonic clock, shared by all servers of a test, that the test can slow down.
#
# A switchover gives clients and backends fractions of a second to act, which a busy machine does
# not always grant.  While the clock is slow, all such limits are ten times as long.
#
#	my $clock = QuorumSlowClock->new;
#	local $ENV{LD_PRELOAD} = $clock->library;	# whenever a server is started
#	$clock->slow;
#	$clock->normal;
package QuorumSlowClock;

use strict;
use warnings;

use Carp;
use PostgreSQL::Test::Utils ();
use QuorumPreload;

# Build the LD_PRELOAD library.  $more_code is C code to append to it, which may set shared->slow.
sub new
{
	my ($class, $more_code) = @_;
	my $file = PostgreSQL::Test::Utils::tempdir() . '/clock';

	PostgreSQL::Test::Utils::append_to_file($file, "\0" x 24);
	my $library = QuorumPreload::library('slow_clock', <<"C" . ($more_code // ''));
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
static struct { _Atomic long long slow, real_ns, shown_ns; } *shared = MAP_FAILED;
__attribute__((constructor)) static void attach(void)
{
	int fd = open("$file", O_RDWR);
	shared = mmap(NULL, sizeof(*shared), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	close(fd);
}
/* The HTTP process unmaps all shared memory that it does not know. */
int munmap(void *address, size_t length)
{
	return address == (void *) shared ? 0 : syscall(SYS_munmap, address, length);
}
int clock_gettime(clockid_t clock, struct timespec *now)
{
	static int (*real)(clockid_t, struct timespec *);
	long long ns, before;
	if (real == NULL)
		real = (int (*)(clockid_t, struct timespec *)) dlsym(RTLD_NEXT, "clock_gettime");
	if (shared == MAP_FAILED || (clock != CLOCK_MONOTONIC && clock != CLOCK_BOOTTIME))
		return real(clock, now);
	real(CLOCK_MONOTONIC, now);
	ns = now->tv_sec * 1000000000LL + now->tv_nsec;
	before = shared->real_ns;
	while (before < ns && !atomic_compare_exchange_weak(&shared->real_ns, &before, ns))
		;
	if (before < ns)
		shared->shown_ns += (ns - before) / (shared->slow ? 10 : 1);
	ns = shared->shown_ns;
	now->tv_sec = ns / 1000000000;
	now->tv_nsec = ns % 1000000000;
	return 0;
}
C
	return bless { file => $file, library => $library }, $class;
}

sub library { my ($self) = @_; return $self->{library} }
sub slow { my ($self) = @_; return $self->_set_slow(1) }
sub normal { my ($self) = @_; return $self->_set_slow(0) }

sub _set_slow
{
	my ($self, $slow) = @_;

	open(my $out, '+<', $self->{file}) or croak "$self->{file}: $!";
	print {$out} chr $slow;
	close $out or croak "$self->{file}: $!";
	return;
}

1;
