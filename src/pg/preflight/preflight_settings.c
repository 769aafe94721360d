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

static bool check_membership_settings(const ConfigVariable *settings, char *problem);
static bool check_reserved_connections(const ConfigVariable *settings, char *problem);
static bool check_slot_settings(const ConfigVariable *settings, char *problem);
static bool check_unix_socket_settings(const ConfigVariable *settings, char *problem);
static bool check_listen_addresses(const ConfigVariable *settings, char *problem);
static bool is_local_address(const char *address, bool resolve_names);
static bool check_log_file_writable(const ConfigVariable *settings, char *problem);
static double extra_session_shmem_bytes(const ConfigVariable *settings);
static bool check_huge_pages_available(const ConfigVariable *settings, char *problem);
static long read_proc_number(const char *path, const char *key);

bool
pgq_preflight_check_requirements(const ConfigVariable *settings, char *problem)
{
	return check_membership_settings(settings, problem) &&
		check_reserved_connections(settings, problem) && check_slot_settings(settings, problem) &&
		check_unix_socket_settings(settings, problem) && check_listen_addresses(settings, problem) &&
		check_log_file_writable(settings, problem) && check_huge_pages_available(settings, problem);
}

/* ---- a member ----------------------------------------------------------------- */

/* ALTER SYSTEM RESET ALL, for example, takes away what `pg_quorum init` has written. */
static bool
check_membership_settings(const ConfigVariable *settings, char *problem)
{
	const char *libraries = pgq_config_get_string(settings, "shared_preload_libraries", "");
	PgqReport	report;

	if (strstr(libraries, "pg_quorum") == NULL)
		return pgq_because(problem, "shared_preload_libraries is \"%.60s\", which would make it no member",
						   libraries);
	if (pgq_guc_check_next_start(settings, &report))
		return true;
	return pgq_because(problem, "%s", report.message);
}

/* ---- each other, and the data -------------------------------------------------- */

static bool
check_reserved_connections(const ConfigVariable *settings, char *problem)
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
check_slot_settings(const ConfigVariable *settings, char *problem)
{
	const char *level = pgq_config_get_string(settings, "wal_level", "replica");
	bool		logical = pg_strcasecmp(level, "logical") == 0 ||
		PGQ_LOGICAL_WAL_LEVEL <= WAL_LEVEL_REPLICA;
	int			max_slots = pgq_config_get_int(settings, "max_replication_slots", 10);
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
	else if (max_slots < count)
		snprintf(problem, QUORUM_REASON_SIZE, "max_replication_slots is %d, and %d are needed",
				 max_slots, count);
	else
		return true;
	return false;
}

/* ---- this host ---------------------------------------------------------------- */

/* Below /run and /tmp somebody cleans up.  A name that begins with "@" is no file. */
static bool
check_unix_socket_settings(const ConfigVariable *settings, char *problem)
{
	char	   *directory_list = pstrdup(pgq_config_get_string(settings, "unix_socket_directories",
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
	(void) SplitDirectoriesString(directory_list, ',', &directories);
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
check_listen_addresses(const ConfigVariable *settings, char *problem)
{
	char	   *missing = pgq_find_missing_listen_address(pgq_config_get_string(settings, "listen_addresses", "localhost"),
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
pgq_find_missing_listen_address(const char *listen_addresses, const char *own_address, bool resolve_names)
{
	char	   *list = pstrdup(listen_addresses);
	char	   *missing = NULL;
	List	   *addresses = NIL;
	ListCell   *cell;
	char		own[QUORUM_HOST_SIZE] = "";
	uint16		port;
	bool		any_local = false;

	(void) pgq_guc_split_address(own_address, own, &port);
	(void) SplitGUCList(list, ',', &addresses); /* as the postmaster does */
	foreach(cell, addresses)
	{
		const char *address = lfirst(cell);

		if (is_local_address(address, resolve_names))
			any_local = true;
		else if (missing == NULL || pg_strcasecmp(address, own) == 0)
			missing = pstrdup(address);
	}
	if (missing != NULL && any_local && pg_strcasecmp(missing, own) != 0)
		missing = NULL;
	list_free(addresses);
	pfree(list);
	return missing;
}

/* names: looks them up, as the server does when it starts; otherwise each of them is here. */
static bool
is_local_address(const char *address, bool resolve_names)
{
	struct addrinfo wanted = {.ai_flags = resolve_names ? AI_PASSIVE : AI_NUMERICHOST,
	.ai_socktype = SOCK_STREAM};
	struct addrinfo *found;
	bool		here = false;

	if (strcmp(address, "*") == 0)
		return true;
	if (getaddrinfo(address, NULL, &wanted, &found) != 0)
		return !resolve_names;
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
check_log_file_writable(const ConfigVariable *settings, char *problem)
{
	const char *directory = pgq_config_get_string(settings, "log_directory", "log");
	const char *pattern = pgq_config_get_string(settings, "log_filename", "");
	char		path[MAXPGPATH];
	char		name[MAXPGPATH];
	pg_time_t	now = (pg_time_t) time(NULL);

	if (!pgq_config_get_bool(settings, "logging_collector", false))
		return true;
	strlcpy(path, directory, sizeof(path));
	if (!pgq_file_exists(path))
	{
		get_parent_directory(path);
		if (path[0] == '\0')
			strlcpy(path, ".", sizeof(path));
	}
	if (access(path, W_OK | X_OK) != 0)
		return pgq_because(problem, "log_directory is \"%.80s\": %s", directory, strerror(errno));

	/* made by root, for example, when it rotated the log */
	pg_strftime(name, sizeof(name), pattern, pg_localtime(&now, log_timezone));
	snprintf(path, sizeof(path), "%s/%s", directory, name);
	if (pattern[0] == '\0' || access(path, W_OK) == 0 || errno == ENOENT)
		return true;
	return pgq_because(problem, "the log would be \"%.80s\": %s", path, strerror(errno));
}

/*
 * What the next start takes for sessions and locks, beyond that of today.  A standby has as many as
 * its WAL asks for, whatever the files say (boot/recovery_settings.c).
 */
static double
extra_session_shmem_bytes(const ConfigVariable *settings)
{
	bool		crc_ok;
	const ControlFileData *control = get_controlfile(DataDir, &crc_ok);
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

	if (!crc_ok)
		return 0;
	for (int i = 0; i < (int) lengthof(parts); i++)
		next += Max(pgq_config_get_int(settings, parts[i].name, 0), parts[i].needed) -
			parts[i].now;
	locks = Max(locks, control->max_locks_per_xact);
	return next * PGQ_SHMEM_BYTES_PER_SESSION(locks) - now * PGQ_SHMEM_BYTES_PER_SESSION(max_locks_per_xact);
}

/* What this server has of them is free when it ends. */
static bool
check_huge_pages_available(const ConfigVariable *settings, char *problem)
{
	long		size = read_proc_number("/proc/meminfo", "Hugepagesize:") * 1024;
	long		now = atol(GetConfigOption("shared_memory_size_in_huge_pages", false, false));
	long		available = read_proc_number("/proc/meminfo", "HugePages_Free:") -
		read_proc_number("/proc/meminfo", "HugePages_Rsvd:") -
		read_proc_number("/proc/meminfo", "HugePages_Surp:") +
		read_proc_number("/proc/sys/vm/nr_overcommit_hugepages", "");
	double		extra_bytes;
	long		needed;
	int			buffers = NBuffers;

	/* pages of another size are somewhere else */
	if (!pgq_config_get_bool(settings, "huge_pages", false) || size <= 0 || now <= 0 ||
		pgq_config_get_int(settings, "huge_page_size", 0) != 0)
		return true;
	if (read_proc_number("/proc/self/status", "HugetlbPages:") > 0)
		available += now;
	(void) parse_int(pgq_config_get_string(settings, "shared_buffers", ""), &buffers, GUC_UNIT_BLOCKS, NULL);
	extra_bytes = ((double) buffers - NBuffers) * BLCKSZ +
		extra_session_shmem_bytes(settings);
	needed = now + (long) ceil(extra_bytes / size);
	if (needed <= available)
		return true;
	return pgq_because(problem, "huge_pages is on, and of %ld pages this host has %ld", needed,
					   Max(available, 0));
}

/* Of the first line that begins with it; 0 when there is none. */
static long
read_proc_number(const char *path, const char *key)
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
