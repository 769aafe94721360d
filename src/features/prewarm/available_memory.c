/*
 * available_memory.c
 *	  Memory available for the page cache, including cgroup limits.
 *
 * A systemd unit (MemoryMax, MemoryHigh) or a container may give the server less memory than the
 * host has.  Inside a container, the server's cgroup appears as the root, and /proc/self/cgroup may
 * show a host path that does not exist there.  We therefore check the root as well as every level
 * of that path.  Runs in the prewarm background worker.
 */
#include "postgres.h"

#include "base/files.h"
#include "prewarm.h"

#define CGROUP_ROOT			"/sys/fs/cgroup"

/*
 * Memory pressure threshold: the percentage of the last ten seconds in which some task was stalled
 * on memory (PSI avg10).
 */
#define PRESSURE_MAX	10.0

/* File names and keys of one cgroup limit (v2 or v1) above which the kernel reclaims the cache. */
typedef struct CgroupLayout
{
	const char *line;			/* start of its line in /proc/self/cgroup, after the hierarchy ID */
	const char *directory;
	const char *limit;
	const char *used[2];		/* keys in memory.stat for unreclaimable memory */
} CgroupLayout;

static const CgroupLayout cgroup_layouts[] = {
	{"::/", CGROUP_ROOT, "memory.max", {"\nanon ", "\nshmem "}},
	{"::/", CGROUP_ROOT, "memory.high", {"\nanon ", "\nshmem "}},
	{":memory:/", CGROUP_ROOT "/memory", "memory.limit_in_bytes", {"\ntotal_rss ", "\ntotal_shmem "}},
};

/*
 * Return the number that follows "key" in a kernel file, or -1.  A newline at the start of the key
 * also matches the start of the file.
 */
static int64
read_keyed_number(const char *path, const char *key)
{
	char		text[8192] = "\n";
	const char *line;
	char	   *end;
	int64		value;

	if (pgq_file_read(path, text + 1, sizeof(text) - 1) < 0 || (line = strstr(text, key)) == NULL)
		return -1;
	line += strlen(key);
	value = strtoll(line, &end, 10);
	return end == line ? -1 : value;
}

/*
 * Return a cgroup's memory limit minus its unreclaimable memory, or PG_INT64_MAX if it has no
 * limit.
 */
static int64
cgroup_available_bytes(const CgroupLayout *version, const char *group)
{
	char		path[MAXPGPATH];
	int64		left;

	snprintf(path, sizeof(path), "%s%s/%s", version->directory, group, version->limit);
	left = read_keyed_number(path, "\n");
	if (left < 0)
		return PG_INT64_MAX;	/* the file is missing or contains "max" */
	snprintf(path, sizeof(path), "%s%s/memory.stat", version->directory, group);
	for (size_t i = 0; i < lengthof(version->used); i++)
		left -= Max(0, read_keyed_number(path, version->used[i]));
	return Max(0, left);
}

/*
 * Return the minimum available memory over this process's cgroup and its ancestors, each of which
 * has its own limit.
 */
static int64
cgroup_path_available_bytes(const CgroupLayout *version)
{
	char		text[8192];
	char	   *group;
	int64		left = cgroup_available_bytes(version, "");

	if (pgq_file_read("/proc/self/cgroup", text, sizeof(text)) < 0 ||
		(group = strstr(text, version->line)) == NULL)
		return left;
	group += strlen(version->line) - 1;
	group[strcspn(group, "\n")] = '\0';
	for (; group[0] != '\0'; *strrchr(group, '/') = '\0')
		left = Min(left, cgroup_available_bytes(version, group));
	return left;
}

/*
 * Return true if tasks on this host have recently been stalled on memory, according to
 * /proc/pressure/memory.  Returns false if that file is unavailable.
 */
bool
pgq_memory_is_under_pressure(void)
{
	char		text[256];
	const char *value;

	return pgq_file_read("/proc/pressure/memory", text, sizeof(text)) > 0 &&
		(value = strstr(text, "avg10=")) != NULL && strtod(value + strlen("avg10="), NULL) >= PRESSURE_MAX;
}

/*
 * Return how many bytes of page cache this server can use without causing swapping: MemAvailable,
 * or less if a cgroup limits it.
 */
int64
pgq_memory_available_for_cache(void)
{
	int64		bytes = read_keyed_number("/proc/meminfo", "\nMemAvailable:") * 1024;

	for (size_t i = 0; i < lengthof(cgroup_layouts); i++)
		bytes = Min(bytes, cgroup_path_available_bytes(&cgroup_layouts[i]));
	return Max(0, bytes);
}
