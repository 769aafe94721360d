/*
 * memory_limit.c
 *	  How much memory this server may fill with pages of files, and whether others need it.
 *
 * The system may have more than the group of processes that a unit (MemoryMax) or a container puts
 * the server into.  A container sees its own group as the first one, or the path that it has on
 * the host, which does not exist there.
 */
#include "postgres.h"

#include "base/files.h"
#include "prewarm.h"

#define CGROUP_ROOT			"/sys/fs/cgroup"

/* Percent of the last ten seconds in which somebody waited for memory. */
#define PRESSURE_MAX	10.0

/* The two versions of the kernel's groups. */
typedef struct CgroupLayout
{
	const char *line;			/* how its line in /proc/self/cgroup begins, behind the number */
	const char *directory;
	const char *limit;
	const char *used[2];		/* in memory.stat: what cannot be given back */
} CgroupLayout;

static const CgroupLayout cgroup_layouts[] = {
	{"::/", CGROUP_ROOT, "memory.max", {"\nanon ", "\nshmem "}},
	{":memory:/", CGROUP_ROOT "/memory", "memory.limit_in_bytes", {"\ntotal_rss ", "\ntotal_shmem "}},
};

/* A number behind a word in one of the kernel's lists; -1 = it is not there. */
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

/* What is left in that group, of its limit. */
static int64
cgroup_available_bytes(const CgroupLayout *version, const char *group)
{
	char		path[MAXPGPATH];
	int64		left;

	snprintf(path, sizeof(path), "%s%s/%s", version->directory, group, version->limit);
	left = read_keyed_number(path, "\n");
	if (left < 0)
		return PG_INT64_MAX;	/* none, or "max" */
	snprintf(path, sizeof(path), "%s%s/memory.stat", version->directory, group);
	for (size_t i = 0; i < lengthof(version->used); i++)
		left -= Max(0, read_keyed_number(path, version->used[i]));
	return Max(0, left);
}

/* Also in the groups above: each has a limit of its own. */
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

bool
pgq_memory_is_under_pressure(void)
{
	char		text[256];
	const char *value;

	return pgq_file_read("/proc/pressure/memory", text, sizeof(text)) > 0 &&
		(value = strstr(text, "avg10=")) != NULL && strtod(value + strlen("avg10="), NULL) >= PRESSURE_MAX;
}

/* What could be had without swapping. */
int64
pgq_memory_available_for_cache(void)
{
	int64		bytes = read_keyed_number("/proc/meminfo", "\nMemAvailable:") * 1024;

	for (size_t i = 0; i < lengthof(cgroup_layouts); i++)
		bytes = Min(bytes, cgroup_path_available_bytes(&cgroup_layouts[i]));
	return Max(0, bytes);
}
