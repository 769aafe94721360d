/*
 * preflight_settings.c
 *	  What the settings of the next start need: of each other, of this host, and of a member.
 *
 * Each value is fine by itself (preflight.c), and the server that runs does not miss anything:
 * it has its sockets, its log and its memory.  One that starts ends when the directory of a socket
 * is gone or there are more slots than it may have; or it starts, and takes no part.
 *
 * Names of hosts are not looked up here, which may take long, and ports are not tried.
 *
 * Rules: H242.
 */
#include "postgres.h"

#include <grp.h>
#include <math.h>
#include <netdb.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "access/twophase.h"
#include "common/controldata_utils.h"
#include "miscadmin.h"
#include "pgtime.h"
#include "replication/slot.h"
#include "replication/walsender.h"
#include "storage/lock.h"
#include "utils/builtins.h"
#include "utils/varlena.h"

#include "base/compat.h"
#include "base/config_file.h"
#include "base/files.h"
#include "base/guc.h"
#include "preflight.h"

static bool takes_part(const ConfigVariable *settings, char *problem);
static bool connections_left(const ConfigVariable *settings, char *problem);
static bool slots_fit(const ConfigVariable *settings, char *problem);
static bool sockets_possible(const ConfigVariable *settings, char *problem);
static bool addresses_here(const ConfigVariable *settings, char *problem);
static bool is_here(const char *address, bool names);
static bool log_possible(const ConfigVariable *settings, char *problem);
static double sessions_memory(const ConfigVariable *settings);
static bool pages_free(const ConfigVariable *settings, char *problem);
static long number_in(const char *path, const char *key);

bool
pgq_config_needs_met(const ConfigVariable *settings, char *problem)
{
	return takes_part(settings, problem) &&
		connections_left(settings, problem) && slots_fit(settings, problem) &&
		sockets_possible(settings, problem) && addresses_here(settings, problem) &&
		log_possible(settings, problem) && pages_free(settings, problem);
}

/* ---- a member ----------------------------------------------------------------- */

/* ALTER SYSTEM RESET ALL, for example, takes away what `pg_quorum init` has written. */
static bool
takes_part(const ConfigVariable *settings, char *problem)
{
	const char *libraries = pgq_config_get_string(settings, "shared_preload_libraries", "");
	PgqReport	why;

	if (strstr(libraries, "pg_quorum") == NULL)
		return pgq_because(problem, "shared_preload_libraries is \"%.60s\", which would make it no member",
						   libraries);
	if (pgq_guc_check_next_start(settings, &why))
		return true;
	return pgq_because(problem, "%s", why.message);
}

/* ---- each other, and the data -------------------------------------------------- */

static bool
connections_left(const ConfigVariable *settings, char *problem)
{
	int			all = pgq_config_get_int(settings, "max_connections", 100);
	int			reserved = pgq_config_get_int(settings, "superuser_reserved_connections", 3) +
		pgq_config_get_int(settings, "reserved_connections", 0);

	if (reserved < all)
		return true;
	return pgq_because(problem, "max_connections is %d, and %d are reserved", all, reserved);
}

/* Who does without logical replication lowers wal_level, and may forget a slot. */
static bool
slots_fit(const ConfigVariable *settings, char *problem)
{
	const char *level = pgq_config_get_string(settings, "wal_level", "replica");
	bool		logical = pg_strcasecmp(level, "logical") == 0 ||
		PGQ_LOGICAL_WAL_LEVEL <= WAL_LEVEL_REPLICA;
	int			most = pgq_config_get_int(settings, "max_replication_slots", 10);
	int			count = 0;
	char		name[NAMEDATALEN] = "";

	/* a postmaster that boots has none yet */
	if (ReplicationSlotCtl == NULL)
		return true;
	LWLockAcquire(ReplicationSlotControlLock, LW_SHARED);
	for (int i = 0; i < max_replication_slots; i++)
	{
		const ReplicationSlot *slot = &ReplicationSlotCtl->replication_slots[i];

		if (!slot->in_use || slot->data.persistency != RS_PERSISTENT)
			continue;
		count++;
		if (SlotIsLogical(slot))
			strlcpy(name, NameStr(slot->data.name), sizeof(name));
	}
	LWLockRelease(ReplicationSlotControlLock);
	if (name[0] != '\0' && !logical)
		snprintf(problem, QUORUM_REASON_SIZE,
				 "wal_level is \"%s\", and there is the logical slot \"%s\"", level, name);
	else if (most < count)
		snprintf(problem, QUORUM_REASON_SIZE, "max_replication_slots is %d, and %d are needed",
				 most, count);
	else
		return true;
	return false;
}

/* ---- this host ---------------------------------------------------------------- */

/* Below /run and /tmp somebody cleans up.  A name that begins with "@" is no file. */
static bool
sockets_possible(const ConfigVariable *settings, char *problem)
{
	char	   *names = pstrdup(pgq_config_get_string(settings, "unix_socket_directories",
										   DEFAULT_PGSOCKET_DIR));
	const char *group = pgq_config_get_string(settings, "unix_socket_group", "");
	int			mode = pgq_config_get_int(settings, "unix_socket_permissions", 0777);
	List	   *directories = NIL;
	ListCell   *cell;

	/* a number is taken as it is */
	if (group[strspn(group, "0123456789")] != '\0' && getgrnam(group) == NULL)
		return pgq_because(problem, "unix_socket_group is \"%.60s\", which this host has not", group);

	/* 777 without a 0 before it is another number */
	if ((mode & S_IWUSR) == 0)
		return pgq_because(problem, "unix_socket_permissions is %04o, which would let no local client in",
						   (unsigned) mode);
	(void) SplitDirectoriesString(names, ',', &directories);
	foreach(cell, directories)
	{
		const char *directory = lfirst(cell);

		if (directory[0] == '@' || access(directory, W_OK | X_OK) == 0)
			continue;
		return pgq_because(problem, "unix_socket_directories names \"%.80s\": %s", directory,
						   strerror(errno));
	}
	return true;
}

static bool
addresses_here(const ConfigVariable *settings, char *problem)
{
	char	   *missing = pgq_address_missing(pgq_config_get_string(settings, "listen_addresses", "localhost"),
											  pgq_config_get_string(settings, "quorum.address", ""), false);

	if (missing == NULL)
		return true;
	return pgq_because(problem, "listen_addresses names \"%.60s\", which this host has not",
					   missing);
}

/*
 * A server that starts does with any of them, and never tries the others again: without the one by
 * which it is known nobody could ever stream from it.
 */
char *
pgq_address_missing(const char *listen_addresses, const char *own_address, bool names)
{
	char	   *list = pstrdup(listen_addresses);
	char	   *missing = NULL;
	List	   *addresses = NIL;
	ListCell   *cell;
	char		own[QUORUM_HOST_SIZE] = "";
	uint16		port;
	bool		known_here = false;

	(void) pgq_guc_split_address(own_address, own, &port);
	(void) SplitGUCList(list, ',', &addresses); /* as the postmaster does */
	foreach(cell, addresses)
	{
		const char *address = lfirst(cell);

		if (is_here(address, names))
			known_here = true;
		else if (missing == NULL || pg_strcasecmp(address, own) == 0)
			missing = pstrdup(address);
	}
	if (missing != NULL && known_here && pg_strcasecmp(missing, own) != 0)
		missing = NULL;
	list_free(addresses);
	pfree(list);
	return missing;
}

/* names: looks them up, as the server does when it starts; otherwise each of them is here. */
static bool
is_here(const char *address, bool names)
{
	struct addrinfo wanted = {.ai_flags = names ? AI_PASSIVE : AI_NUMERICHOST,
	.ai_socktype = SOCK_STREAM};
	struct addrinfo *found;
	bool		here = false;

	if (strcmp(address, "*") == 0)
		return true;
	if (getaddrinfo(address, NULL, &wanted, &found) != 0)
		return !names;
	for (const struct addrinfo *one = found; one != NULL && !here; one = one->ai_next)
	{
		int			test = socket(one->ai_family, one->ai_socktype, 0);

		here = test < 0 || bind(test, one->ai_addr, one->ai_addrlen) == 0 ||
			errno != EADDRNOTAVAIL;
		if (test >= 0)
			close(test);
	}
	freeaddrinfo(found);
	return here;
}

/*
 * The collector that runs has its file open, whatever became of the directory.  The next one makes
 * the last directory of the path, but none above it.
 */
static bool
log_possible(const ConfigVariable *settings, char *problem)
{
	const char *directory = pgq_config_get_string(settings, "log_directory", "log");
	const char *pattern = pgq_config_get_string(settings, "log_filename", "");
	char		place[MAXPGPATH];
	char		name[MAXPGPATH];
	pg_time_t	now = (pg_time_t) time(NULL);

	if (!pgq_config_get_bool(settings, "logging_collector", false))
		return true;
	strlcpy(place, directory, sizeof(place));
	if (!pgq_file_exists(place))
	{
		get_parent_directory(place);
		if (place[0] == '\0')
			strlcpy(place, ".", sizeof(place));
	}
	if (access(place, W_OK | X_OK) != 0)
		return pgq_because(problem, "log_directory is \"%.80s\": %s", directory, strerror(errno));

	/* made by root, for example, when it rotated the log */
	pg_strftime(name, sizeof(name), pattern, pg_localtime(&now, log_timezone));
	snprintf(place, sizeof(place), "%s/%s", directory, name);
	if (pattern[0] == '\0' || access(place, W_OK) == 0 || errno == ENOENT)
		return true;
	return pgq_because(problem, "the log would be \"%.80s\": %s", place, strerror(errno));
}

/*
 * What the next start takes for sessions and locks, beyond that of today.  A standby has as many as
 * its WAL asks for, whatever the files say (boot/recovery_settings.c).
 */
static double
sessions_memory(const ConfigVariable *settings)
{
	bool		whole;
	const ControlFileData *control = get_controlfile(DataDir, &whole);
	const struct
	{
		const char *name;
		int			now;
		int			needed;
	}			parts[] = {
		{"max_connections", MaxConnections, control->MaxConnections},
		{"max_worker_processes", max_worker_processes, control->max_worker_processes},
		{"max_wal_senders", max_wal_senders, control->max_wal_senders},
		{"max_prepared_transactions", max_prepared_xacts, control->max_prepared_xacts}
	};
	double		now = MaxBackends + max_prepared_xacts;
	double		next = now;
	int			locks = pgq_config_get_int(settings, "max_locks_per_transaction", 64);

	if (!whole)
		return 0;
	for (int i = 0; i < (int) lengthof(parts); i++)
		next += Max(pgq_config_get_int(settings, parts[i].name, 0), parts[i].needed) -
			parts[i].now;
	locks = Max(locks, control->max_locks_per_xact);
	return next * PGQ_SHMEM_BYTES_PER_SESSION(locks) - now * PGQ_SHMEM_BYTES_PER_SESSION(max_locks_per_xact);
}

/* What this server has of them is free when it ends. */
static bool
pages_free(const ConfigVariable *settings, char *problem)
{
	long		size = number_in("/proc/meminfo", "Hugepagesize:") * 1024;
	long		now = atol(GetConfigOption("shared_memory_size_in_huge_pages", false, false));
	long		there = number_in("/proc/meminfo", "HugePages_Free:") -
		number_in("/proc/meminfo", "HugePages_Rsvd:") -
		number_in("/proc/meminfo", "HugePages_Surp:") +
		number_in("/proc/sys/vm/nr_overcommit_hugepages", "");
	double		more;
	long		needed;
	int			buffers = NBuffers;

	/* pages of another size are somewhere else */
	if (!pgq_config_get_bool(settings, "huge_pages", false) || size <= 0 || now <= 0 ||
		pgq_config_get_int(settings, "huge_page_size", 0) != 0)
		return true;
	if (number_in("/proc/self/status", "HugetlbPages:") > 0)
		there += now;
	(void) parse_int(pgq_config_get_string(settings, "shared_buffers", ""), &buffers, GUC_UNIT_BLOCKS, NULL);
	more = ((double) buffers - NBuffers) * BLCKSZ +
		sessions_memory(settings);
	needed = now + (long) ceil(more / size);
	if (needed <= there)
		return true;
	return pgq_because(problem, "huge_pages is on, and of %ld pages this host has %ld", needed,
					   Max(there, 0));
}

/* Of the first line that begins with it; 0 when there is none. */
static long
number_in(const char *path, const char *key)
{
	FILE	   *file = fopen(path, "r");
	char		line[256];
	long		number = 0;

	while (file != NULL && fgets(line, sizeof(line), file) != NULL)
	{
		if (strncmp(line, key, strlen(key)) != 0)
			continue;
		number = strtol(line + strlen(key), NULL, 10);
		break;
	}
	if (file != NULL)
		fclose(file);
	return number;
}
