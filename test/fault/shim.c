/*
 * shim.c
 *	  Between a server and its C library in a torture: fsync that is slow or fails, what a
 *	  power cut would take away, clocks that are off, sessions that get no process.
 *
 * QUORUM_FSYNC_MS: so many milliseconds more for every fsync of WAL and state, as on a disk that is slow all the time.
 * Not of data: at each start PostgreSQL syncs a thousand files of which most are on disk, which takes no time there.
 *
 * It decides nothing.  The file that QUORUM_FAULTS names is mapped by every process of a node
 * and written by TortureHosts.pm while they run; without it the library is as ever.  All
 * fields are 8 bytes in the order of the machine.
 *
 * A rate changes without a step: the line that gives the clock its new rate begins a moment
 * after it was written, where the old one ends.  Timers of the kernel keep the true rate.
 * An fsync that fails has not been asked of the disk: what it was for may be lost, or not.
 * So it is with one that is lost, but that it says that all is well.
 *
 * The directory that QUORUM_UNDO names has, one file for each inode, how WAL and state looked
 * before they were written to, until an fsync succeeds: what is there when a node is killed is
 * what its host would not have had on its disk (TorturePower.pm).  It may be too little, as a
 * disk may keep more than it was told to: what is written while an fsync runs, zeros that fill
 * a new segment, names that come or go without a rename.
 *
 * With QUORUM_CALL_FAULTS, single file operations of pg_quorum fail; see call_fails().
 */
#undef _FORTIFY_SOURCE			/* it defines some of the functions that we replace */
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <execinfo.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <link.h>
#include <signal.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdio_ext.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/time.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#define LINES_MAX 2000

/* From `true_ns` on the clock shows shown_ns + (true - true_ns) * (1 + ppm / 1,000,000). */
typedef struct Line
{
	int64_t		true_ns;
	int64_t		shown_ns;
	int64_t		ppm;
} Line;

typedef struct Clock
{
	int64_t		count;			/* written last */
	Line		lines[LINES_MAX];
} Clock;

typedef struct Faults
{
	int64_t		places;			/* which fsync: bits of PLACE_... */
	int64_t		delay_us;		/* < 0 = it hangs as long as this is so */
	int64_t		error;			/* errno; 0 = none; < 0 = none is told, and nothing is kept */
	int64_t		wall_offset_ns; /* of CLOCK_REALTIME */
	Clock		mono;
	Clock		boot;
	int64_t		no_sessions;	/* fork() fails for a new connection */
	int64_t		replay_us;		/* recovery needs this long for each page that it reads */
} Faults;

#define PLACE_WAL 1
#define PLACE_STATE 2
#define PLACE_DATA 4			/* whatever is neither */

static const volatile Faults *faults;

static int	(*real_clock_gettime) (clockid_t, struct timespec *);
static int	(*real_fsync) (int);
static int	(*real_fdatasync) (int);
static int	(*real_syncfs) (int);
static int	(*real_rename) (const char *, const char *);
static ssize_t (*real_write) (int, const void *, size_t);
static ssize_t (*real_pwrite) (int, const void *, size_t, off_t);

static const char *calls_dir;
static bool is_own_program;
static const char *undo_dir;
static int64_t always_us;		/* that every fsync of WAL and state takes */

__attribute__((constructor)) static void
shim_init(void)
{
	const char *path = getenv("QUORUM_FAULTS");
	int			fd;
	void	   *map;

	/* dlsym() gives no function pointer that ISO C knows */
	*(void **) &real_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
	*(void **) &real_fsync = dlsym(RTLD_NEXT, "fsync");
	*(void **) &real_fdatasync = dlsym(RTLD_NEXT, "fdatasync");
	*(void **) &real_syncfs = dlsym(RTLD_NEXT, "syncfs");
	*(void **) &real_rename = dlsym(RTLD_NEXT, "rename");
	*(void **) &real_write = dlsym(RTLD_NEXT, "write");
	*(void **) &real_pwrite = dlsym(RTLD_NEXT, "pwrite");

	/* a copy: a server writes what it calls itself over its environment */
	undo_dir = getenv("QUORUM_UNDO");
	undo_dir = undo_dir == NULL ? NULL : strdup(undo_dir);
	if (getenv("QUORUM_CALL_FAULTS") != NULL)
	{
		(void) backtrace(&map, 1);	/* loads the unwinder, which a signal handler must not do */
		is_own_program = strncmp(program_invocation_short_name, "pg_quorum", 9) == 0;
		if (is_own_program || strcmp(program_invocation_short_name, "postgres") == 0)
			calls_dir = strdup(getenv("QUORUM_CALL_FAULTS"));
	}
	if (getenv("QUORUM_FSYNC_MS") != NULL)
		always_us = atoll(getenv("QUORUM_FSYNC_MS")) * 1000;
	if (path == NULL || (fd = open(path, O_RDONLY | O_CLOEXEC)) < 0)
		return;
	map = mmap(NULL, sizeof(Faults), PROT_READ, MAP_SHARED, fd, 0);
	if (map != MAP_FAILED)
		faults = map;
	close(fd);
}

/* ---- single calls ----------------------------------------------------------------------- */

#if __GLIBC_PREREQ(2, 35)		/* for _dl_find_object() */

#define OWN_FRAMES		4		/* return addresses in pg_quorum that identify a call site */
#define FOREIGN_FRAMES	7		/* of this file and of PostgreSQL, between pg_quorum and the call */

/* Print the innermost return addresses in pg_quorum.  Returns false if the call is not its own. */
static bool
describe_callers(char *text)
{
	void	   *stack[FOREIGN_FRAMES + 2 * OWN_FRAMES];
	int			depth = backtrace(stack, FOREIGN_FRAMES + 2 * OWN_FRAMES);
	int			own = 0;

	for (int i = 0; i < depth && own < OWN_FRAMES && (own > 0 || i < FOREIGN_FRAMES); i++)
	{
		struct dl_find_object object;
		const char *module;

		if (_dl_find_object(stack[i], &object) != 0)
			break;
		module = object.dlfo_link_map->l_name;
		if (module[0] != '\0' ? strstr(module, "/pg_quorum.so") == NULL : !is_own_program)
			continue;
		if (own++ == 0)
			text = stpcpy(text, is_own_program ? program_invocation_short_name : "pg_quorum.so");
		text += sprintf(text, " %lx", (uintptr_t) stack[i] - object.dlfo_link_map->l_addr - 1);
	}
	return own > 0;
}

/* Print the file's name with "N" for each number.  Returns false if it is not on a disk. */
static bool
describe_file(const char *path, int fd, char *text)
{
	char		target[PATH_MAX] = "";

	if (path == NULL)
	{
		sprintf(text, "/proc/self/fd/%d", fd);
		if (fd <= STDERR_FILENO || readlink(text, target, sizeof(target) - 1) < 0 || *target != '/')
			return false;
		path = target;
	}
	if (fnmatch("/@(proc|sys|usr)?(/*)", path, FNM_EXTMATCH) == 0)
		return false;
	path = strrchr(path, '/') != NULL ? strrchr(path, '/') + 1 : path;
	for (int i = 0; *path != '\0' && i < NAME_MAX; i++)
	{
		size_t		digits = *path <= '9' ? strspn(path, "0123456789ABCDEF") : 0;

		*text++ = digits > 0 ? 'N' : *path;
		path += digits > 0 ? digits : 1;
	}
	*text = '\0';
	return true;
}

/* Record a site as the target of a symbolic link.  Returns false if it is in that list already. */
static bool
record_site(const char *list, const char *site)
{
	char		path[PATH_MAX];
	uint64_t	hash = 0;

	for (const char *c = site; *c != '\0'; c++)
		hash = (hash ^ (uint8_t) *c) * UINT64_C(0x100000001b3);
	snprintf(path, sizeof(path), "%s/%s.%llx", calls_dir, list, (unsigned long long) hash);
	return symlink(site, path) == 0;
}

/*
 * Return true, with errno set, if this call on a path or descriptor is to fail.
 *
 * A call site is the text "CALL FILE MODULE ADDRESS...".  QuorumCallFaults.pm creates the symbolic
 * link "rule" in calls_dir, with the target "ERRNO LASTING PATTERN".  Each site that matches the
 * pattern fails once, or always if LASTING is 1.  With ERRNO 0, all sites are recorded instead.
 */
static bool
call_fails(const char *call, const char *path, int fd)
{
	static __thread bool inside = false;
	char		rule[512] = "";
	char		site[PATH_MAX];
	char		file[NAME_MAX + 1];
	char		callers[NAME_MAX + 128];
	int			saved_errno = errno;
	int			error = 0;
	int			lasting;
	int			pattern;
	bool		fails = false;

	if (calls_dir == NULL || inside)
		return false;
	inside = true;
	snprintf(site, sizeof(site), "%s/rule", calls_dir);
	if (readlink(site, rule, sizeof(rule) - 1) > 0 &&
		sscanf(rule, "%d %d %n", &error, &lasting, &pattern) == 2 &&
		(error == 0 || strncmp(rule + pattern, call, strlen(call)) == 0) &&
		describe_callers(callers) && describe_file(path, fd, file))
	{
		snprintf(site, sizeof(site), "%s %s %s", call, file, callers);
		if (error == 0)
			(void) record_site("seen", site);
		else if (fnmatch(rule + pattern, site, 0) == 0)
			fails = record_site("failed", site) || lasting;
	}
	inside = false;
	errno = fails ? error : saved_errno;
	return fails;
}

#define REAL(f) ({ static __typeof__(f) *real; real ? real : (real = dlsym(RTLD_NEXT, #f)); })
#define WRAP(type, f, parameters, arguments, call, path, fd, failure) \
	type f parameters { return call_fails(call, path, fd) ? failure : REAL(f) arguments; }
#define MODE ({ va_list v; va_start(v, flags); int mode = va_arg(v, int); va_end(v); mode; })
#define OPEN (flags & O_CREAT ? "create" : "open")

typedef const char *Path;

WRAP(int, open, (Path p, int flags,...), (p, flags, MODE), OPEN, p, -1, -1)
WRAP(FILE *, fopen, (Path p, Path m), (p, m), *m == 'r' ? "open" : "create", p, -1, NULL)
WRAP(ssize_t, read, (int fd, void *b, size_t n), (fd, b, n), "read", NULL, fd, -1)
WRAP(ssize_t, readlink, (Path p, char *b, size_t n), (p, b, n), "readlink", p, -1, -1)
WRAP(ssize_t, copy_file_range, (int a, off64_t *x, int b, off64_t *y, size_t n, unsigned flags),
	 (a, x, b, y, n, flags), "write", NULL, b, -1)
WRAP(int, ftruncate, (int fd, off_t n), (fd, n), "truncate", NULL, fd, -1)
WRAP(int, link, (Path a, Path b), (a, b), "link", b, -1, -1)
WRAP(int, linkat, (int d, Path a, int e, Path b, int f), (d, a, e, b, f), "link", b, -1, -1)
WRAP(int, symlink, (Path a, Path b), (a, b), "link", b, -1, -1)
WRAP(int, unlink, (Path p), (p), "unlink", p, -1, -1)
WRAP(int, mkdir, (Path p, mode_t m), (p, m), "mkdir", p, -1, -1)
WRAP(int, stat, (Path p, struct stat *s), (p, s), "stat", p, -1, -1)
WRAP(int, lstat, (Path p, struct stat *s), (p, s), "stat", p, -1, -1)
WRAP(int, statx, (int d, Path p, int f, unsigned m, struct statx *s), (d, p, f, m, s), "stat",
	 *p != '\0' ? p : NULL, d, -1)
WRAP(int, access, (Path p, int m), (p, m), "stat", p, -1, -1)
WRAP(DIR *, opendir, (Path p), (p), "opendir", p, -1, NULL)
WRAP(struct dirent *, readdir, (DIR *d), (d), "readdir", NULL, dirfd(d), NULL)

/* Only a file that was open for writing can report an error here.  It is closed all the same. */
int
close(int fd)
{
	bool		fails = calls_dir != NULL && (fcntl(fd, F_GETFL) & O_ACCMODE) != O_RDONLY &&
		call_fails("close", NULL, fd);

	return REAL(close) (fd) != 0 || fails ? -1 : 0;
}

/* A stream fails only where it would ask the kernel. */
static bool
stream_read_fails(FILE *file)
{
	if (file->_IO_read_ptr < file->_IO_read_end || feof(file) ||
		!call_fails("read", NULL, file->_fileno))
		return false;
	file->_flags |= _IO_ERR_SEEN;
	return true;
}

char *
fgets(char *buffer, int size, FILE *file)
{
	return stream_read_fails(file) ? NULL : REAL(fgets) (buffer, size, file);
}

size_t
fread(void *buffer, size_t size, size_t count, FILE *file)
{
	return stream_read_fails(file) ? 0 : REAL(fread) (buffer, size, count, file);
}

int
fclose(FILE *file)
{
	bool		fails = __fpending(file) > 0 && call_fails("write", NULL, file->_fileno);

	if (fails)
		__fpurge(file);
	return REAL(fclose) (file) != 0 || fails ? EOF : 0;
}

#else
#define call_fails(call, path, fd) false
#endif

/* ---- clocks ----------------------------------------------------------------------------- */

static int64_t
shown(const volatile Clock *clock, int64_t true_ns)
{
	int64_t		count = __atomic_load_n(&clock->count, __ATOMIC_ACQUIRE);

	for (int64_t i = (count < LINES_MAX ? count : LINES_MAX) - 1; i >= 0; i--)
	{
		const volatile Line *line = &clock->lines[i];

		if (true_ns >= line->true_ns)
			return line->shown_ns + (true_ns - line->true_ns) +
				(int64_t) ((__int128) (true_ns - line->true_ns) * line->ppm / 1000000);
	}
	return true_ns;
}

int
clock_gettime(clockid_t clock, struct timespec *ts)
{
	int64_t		ns;

	/* before the constructor, in that of another library */
	if (real_clock_gettime == NULL)
		*(void **) &real_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
	if (real_clock_gettime(clock, ts) != 0)
		return -1;
	if (faults == NULL)
		return 0;
	ns = (int64_t) ts->tv_sec * 1000000000 + ts->tv_nsec;
	if (clock == CLOCK_REALTIME)
		ns += faults->wall_offset_ns;
	else if (clock == CLOCK_MONOTONIC)
		ns = shown(&faults->mono, ns);
	else if (clock == CLOCK_BOOTTIME)
		ns = shown(&faults->boot, ns);
	else
		return 0;
	ts->tv_sec = ns / 1000000000;
	ts->tv_nsec = ns % 1000000000;
	return 0;
}

int
gettimeofday(struct timeval *restrict tv, void *restrict zone)
{
	struct timespec ts;

	(void) zone;
	if (clock_gettime(CLOCK_REALTIME, &ts) != 0)
		return -1;
	tv->tv_sec = ts.tv_sec;
	tv->tv_usec = ts.tv_nsec / 1000;
	return 0;
}

time_t
time(time_t *result)
{
	struct timespec ts;

	if (clock_gettime(CLOCK_REALTIME, &ts) != 0)
		return (time_t) -1;
	if (result != NULL)
		*result = ts.tv_sec;
	return ts.tv_sec;
}

/* ---- sessions --------------------------------------------------------------------------- */

static bool has_accepted;		/* a connection, since the last fork() */

int
accept(int fd, __SOCKADDR_ARG address, socklen_t *restrict length)
{
	has_accepted = true;
	return accept4(fd, address, length, 0);
}

pid_t
fork(void)
{
	bool		for_session = has_accepted;
	pid_t		(*real_fork) (void);

	has_accepted = false;
	if (for_session && faults != NULL && faults->no_sessions != 0)
	{
		errno = EAGAIN;
		return -1;
	}
	*(void **) &real_fork = dlsym(RTLD_NEXT, "fork");
	return real_fork();
}

/* ---- disks ------------------------------------------------------------------------------ */

static int64_t
place_of_path(const char *path)
{
	size_t		length = strlen(path);

	if (strstr(path, "/pg_wal") != NULL)
		return PLACE_WAL;
	return strstr(path, "/pg_quorum/") != NULL || (length > 10 && strcmp(path + length - 10, "/pg_quorum") == 0) ?
		PLACE_STATE : PLACE_DATA;
}

static int64_t
place_of(int fd)
{
	char		link[64];
	char		path[PATH_MAX];
	ssize_t		length;

	snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
	length = readlink(link, path, sizeof(path) - 1);
	if (length < 0)
		return PLACE_DATA;
	path[length] = '\0';
	return place_of_path(path);
}

/* ---- what is not on disk yet ------------------------------------------------------------ */

enum
{
	UNDO_BYTES = 1,				/* `length` bytes were at `offset` of a file of `size` bytes */
	UNDO_RENAME					/* from, to, where the old file is kept; each with its zero */
};

typedef struct Undo
{
	int64_t		kind;
	int64_t		offset;
	int64_t		size;
	int64_t		length;			/* of what follows */
} Undo;

static void
undo_path(const struct stat *of, char *path)
{
	snprintf(path, PATH_MAX, "%s/%llu-%llu", undo_dir, (unsigned long long) of->st_dev,
			 (unsigned long long) of->st_ino);
}

/* A disk without room for it keeps everything. */
static void
remember(const struct stat *of, const Undo *undo, const void *what)
{
	char		path[PATH_MAX];
	struct iovec parts[2] = {{(void *) undo, sizeof(*undo)}, {(void *) what, (size_t) undo->length}};
	int			fd;

	undo_path(of, path);
	fd = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
	if (fd < 0)
		return;
	if (writev(fd, parts, 2) != (ssize_t) sizeof(*undo) + undo->length && ftruncate(fd, 0) != 0)
		(void) unlink(path);
	close(fd);
}

static void
forget(int fd)
{
	struct stat of;
	char		path[PATH_MAX];
	int			error = errno;

	if (undo_dir == NULL || fstat(fd, &of) != 0)
		return;
	undo_path(&of, path);
	(void) unlink(path);
	errno = error;
}

static void
forget_all(void)
{
	DIR		   *dir = undo_dir == NULL ? NULL : opendir(undo_dir);
	struct dirent *entry;

	while (dir != NULL && (entry = readdir(dir)) != NULL)
		(void) unlinkat(dirfd(dir), entry->d_name, 0);
	if (dir != NULL)
		closedir(dir);
}

/* offset < 0: where the file stands. */
static void
remember_bytes(int fd, size_t length, off_t offset)
{
	struct stat of;
	char		again[64];
	void	   *bytes = NULL;
	Undo		undo = {UNDO_BYTES, offset, 0, 0};
	int			error = errno;

	if (undo_dir == NULL || fstat(fd, &of) != 0 || !S_ISREG(of.st_mode) ||
		(place_of(fd) & (PLACE_WAL | PLACE_STATE)) == 0)
		return;
	if (offset < 0)
		undo.offset = (fcntl(fd, F_GETFL) & O_APPEND) != 0 ? of.st_size : lseek(fd, 0, SEEK_CUR);
	undo.size = of.st_size;
	if (undo.offset < of.st_size)
	{
		int			old;

		snprintf(again, sizeof(again), "/proc/self/fd/%d", fd);
		old = open(again, O_RDONLY | O_CLOEXEC);
		bytes = malloc(length);
		if (old >= 0 && bytes != NULL)
			undo.length = pread(old, bytes, length, undo.offset);
		if (old >= 0)
			close(old);
	}
	if (undo.length >= 0)
		remember(&of, &undo, bytes);
	free(bytes);
	errno = error;
}

ssize_t
write(int fd, const void *buffer, size_t length)
{
	if (real_write == NULL)
		*(void **) &real_write = dlsym(RTLD_NEXT, "write");
	if (call_fails("write", NULL, fd))
		return -1;
	remember_bytes(fd, length, -1);
	return real_write(fd, buffer, length);
}

/* Slow replay down, as a database that is larger than memory does.  Other processes keep their speed. */
ssize_t
pread(int fd, void *buffer, size_t length, off_t offset)
{
	static ssize_t (*real_pread) (int, void *, size_t, off_t);
	static const bool *in_recovery;

	if (real_pread == NULL)
	{
		*(void **) &real_pread = dlsym(RTLD_NEXT, "pread");
		in_recovery = dlsym(RTLD_DEFAULT, "InRecovery");
	}
	if (faults != NULL && faults->replay_us > 0 && in_recovery != NULL && *in_recovery)
		usleep((useconds_t) faults->replay_us);
	return call_fails("read", NULL, fd) ? -1 : real_pread(fd, buffer, length, offset);
}

ssize_t
pwrite(int fd, const void *buffer, size_t length, off_t offset)
{
	if (call_fails("write", NULL, fd))
		return -1;
	remember_bytes(fd, length, offset);
	return real_pwrite(fd, buffer, length, offset);
}

/* The directory of a path, and the path without links and dots. */
static bool
place_in_directory(const char *name, char *whole, struct stat *directory)
{
	char		parent[PATH_MAX];
	const char *base = strrchr(name, '/');
	size_t		length = base == NULL ? 0 : (size_t) (base - name);

	if (length >= sizeof(parent))
		return false;
	memcpy(parent, base == NULL ? "." : name, base == NULL ? 2 : length);
	if (base != NULL)
		parent[length] = '\0';
	if (realpath(parent, whole) == NULL || stat(whole, directory) != 0)
		return false;
	length = strlen(whole);
	return (size_t) snprintf(whole + length, PATH_MAX - length, "/%s", base == NULL ? name : base + 1) < PATH_MAX - length;
}

/* A file that another one takes the name of stays what it is, with another name. */
static void
remember_rename(const char *from, const char *to)
{
	char		names[3 * PATH_MAX];
	char		whole_from[PATH_MAX];
	char		whole_to[PATH_MAX];
	char		kept[PATH_MAX] = "";
	struct stat of;
	struct stat directory;
	struct timespec now;
	Undo		undo = {UNDO_RENAME, 0, 0, 0};
	int			error = errno;

	if (undo_dir == NULL || lstat(from, &of) != 0 || !S_ISREG(of.st_mode) ||
		!place_in_directory(from, whole_from, &directory) || !place_in_directory(to, whole_to, &directory) ||
		(place_of_path(whole_to) & (PLACE_WAL | PLACE_STATE)) == 0)
		return;
	if (lstat(to, &of) == 0)
	{
		real_clock_gettime(CLOCK_MONOTONIC, &now);
		snprintf(kept, sizeof(kept), "%s/kept-%lld.%09ld", undo_dir, (long long) now.tv_sec, now.tv_nsec);
		if (link(to, kept) != 0)
			return;
	}
	undo.length = snprintf(names, sizeof(names), "%s%c%s%c%s", whole_from, '\0', whole_to, '\0', kept) + 1;
	remember(&directory, &undo, names);
	errno = error;
}

int
rename(const char *from, const char *to)
{
	if (call_fails("rename", to, -1))
		return -1;
	remember_rename(from, to);
	return real_rename(from, to);
}

/* ---- fsync ------------------------------------------------------------------------------ */

static void
pause_us(int64_t us)
{
	struct timespec pause = {us / 1000000, us % 1000000 * 1000};

	while (nanosleep(&pause, &pause) != 0 && errno == EINTR)
		;
}

/*
 * Hang as on a failed disk: in uninterruptible sleep, and without a context switch.  The parent of
 * vfork() waits in that way.  The child shares its memory, so it must run no signal handler.
 */
static void
hang(void)
{
	sigset_t	all;
	sigset_t	before;
	pid_t		child;

	sigfillset(&all);
	sigprocmask(SIG_SETMASK, &all, &before);
	child = vfork();
	if (child == 0)
	{
		while (faults->delay_us < 0)
			pause_us(100000);
		_exit(0);
	}
	if (child > 0)
		(void) waitpid(child, NULL, 0);
	sigprocmask(SIG_SETMASK, &before, NULL);
}

/* What is wrong with this fsync: 0, or an errno.  A slow one is slow here. */
static int
fault_of(int fd)
{
	int			error;

	if (call_fails("fsync", NULL, fd))
		return errno;
	if (always_us > 0 && (place_of(fd) & (PLACE_WAL | PLACE_STATE)) != 0)
		pause_us(always_us);
	if (faults == NULL || faults->places == 0 || (place_of(fd) & faults->places) == 0)
		return 0;

	/* a disk that hangs is one that becomes well again in the end */
	error = (int) faults->error;
	if (faults->delay_us < 0)
		hang();
	for (int64_t left = faults->delay_us; left > 0 && faults->delay_us > 0; left -= 10000)
		pause_us(left < 10000 ? left : 10000);
	return error;
}

static int
sync_with(int (*real) (int), int fd)
{
	int			error = fault_of(fd);

	if (error > 0)
	{
		errno = error;
		return -1;
	}
	if (error < 0)
		return 0;
	if (real(fd) != 0)
		return -1;
	forget(fd);
	return 0;
}

int
fsync(int fd)
{
	return sync_with(real_fsync, fd);
}

int
fdatasync(int fd)
{
	return sync_with(real_fdatasync, fd);
}

/* When a server starts, and after a rewind: all of its disk, which is one. */
int
syncfs(int fd)
{
	int			error = fault_of(fd);

	if (error > 0)
	{
		errno = error;
		return -1;
	}
	if (error < 0)
		return 0;
	if (real_syncfs(fd) != 0)
		return -1;
	forget_all();
	return 0;
}
