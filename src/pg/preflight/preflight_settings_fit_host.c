/*
 * preflight_settings_fit_host.c
 *	  Check the settings of the next start against each other and against the host.
 *
 * preflight.c validates each value on its own, but valid values can still prevent a start (hazard
 * H242).  A running server already has its sockets, log file and memory.  A starting one exits if,
 * for example, the socket directory is gone or there are more replication slots than
 * max_replication_slots.  It may also start but be unable to act as a member.
 *
 * These checks do not resolve host names, which could block.
 */
#include "postgres.h"

#include <arpa/inet.h>
#include <grp.h>
#include <math.h>
#include <sys/socket.h>
#include <sys/sysinfo.h>
#include <time.h>
#include <unistd.h>

#include "access/twophase.h"
#include "common/controldata_utils.h"
#include "miscadmin.h"
#include "pgtime.h"
#include "postmaster/postmaster.h"
#include "replication/slot.h"
#include "replication/walsender.h"
#include "storage/lock.h"
#include "utils/varlena.h"

#include "base/compat.h"
#include "base/config_file.h"
#include "base/files.h"
#include "base/guc.h"
#include "preflight.h"
#include "shared/local_address.h"

#define MB	(1024 * 1024)

static bool check_membership_settings(const ConfigVariable *settings, char *problem);
static bool check_reserved_connections(const ConfigVariable *settings, char *problem);
static bool check_slot_settings(const ConfigVariable *settings, char *problem);
static bool check_unix_sockets(const ConfigVariable *settings, const ConfigVariable *changes,
							   char *problem);
static bool check_listen_addresses(const ConfigVariable *settings, char *problem);
static bool check_new_port_is_free(const ConfigVariable *settings, char *problem);
static bool check_log_file_writable(const ConfigVariable *settings, char *problem);
static bool check_memory_size(const ConfigVariable *settings, char *problem);
static bool check_huge_pages_available(const ConfigVariable *settings, char *problem);
static long read_proc_number(const char *path, const char *key);

/*
 * Return true if "settings", the parsed configuration files, are valid for a member, consistent
 * with each other, and usable on this host.  Otherwise "problem" (QUORUM_REASON_SIZE bytes)
 * receives the first problem.  "changes" are those of the settings that are about to be written.
 */
bool
pgq_preflight_check_setting_values(const ConfigVariable *settings, const ConfigVariable *changes,
								   char *problem)
{
	return check_membership_settings(settings, problem) &&
		check_reserved_connections(settings, problem) && check_slot_settings(settings, problem) &&
		check_unix_sockets(settings, changes, problem) && check_memory_size(settings, problem) &&
		check_listen_addresses(settings, problem) && check_new_port_is_free(settings, problem) &&
		check_log_file_writable(settings, problem) && check_huge_pages_available(settings, problem);
}

/* ---- requirements of a member ------------------------------------------------------------ */

/*
 * Check that pg_quorum will be preloaded and has the settings that a member needs.  ALTER SYSTEM
 * RESET ALL, for example, removes what "pg_quorum init" wrote.
 */
static bool
check_membership_settings(const ConfigVariable *settings, char *problem)
{
	const char *libraries = pgq_config_get_next_start_string(settings, "shared_preload_libraries", "");
	PgqReport	report;

	if (strstr(libraries, "pg_quorum") == NULL)
		return pgq_because(problem, "shared_preload_libraries is \"%.60s\", which does not include pg_quorum",
						   libraries);
	if (pgq_guc_next_start_allows_membership(settings, &report))
		return true;
	return pgq_because(problem, "%s", report.message);
}

/* ---- consistency with other settings and with the data ----------------------------------- */

/* Check that the reserved connections are fewer than max_connections, and that all fit. */
static bool
check_reserved_connections(const ConfigVariable *settings, char *problem)
{
	int			all = pgq_config_get_next_start_int(settings, "max_connections", 100);
	int			reserved = pgq_config_get_next_start_int(settings, "superuser_reserved_connections", 3) +
		pgq_config_get_next_start_int(settings, "reserved_connections", 0);

	if (all + pgq_config_get_next_start_int(settings, "max_wal_senders", 0) >= (int) MAX_BACKENDS)
		return pgq_because(problem, "max_connections is %d, which makes too many processes", all);
	return reserved < all || pgq_because(problem, "max_connections is %d, and %d are reserved", all, reserved);
}

/*
 * Check that wal_level and max_replication_slots allow the existing replication slots.  An operator
 * who lowers wal_level may have forgotten a logical slot.  Takes ReplicationSlotControlLock.
 */
static bool
check_slot_settings(const ConfigVariable *settings, char *problem)
{
	const char *level = pgq_config_get_next_start_string(settings, "wal_level", "replica");
	bool		logical = pg_strcasecmp(level, "logical") == 0 ||
		PGQ_LOGICAL_WAL_LEVEL <= WAL_LEVEL_REPLICA;
	int			max_slots = pgq_config_get_next_start_int(settings, "max_replication_slots", 10);
	int			count = 0;
	char		name[NAMEDATALEN] = "";

	/* A starting postmaster has not loaded the slots yet. */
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
				 "wal_level is \"%s\", but logical replication slot \"%s\" exists", level, name);
	else if (max_slots < count)
		snprintf(problem, QUORUM_REASON_SIZE, "max_replication_slots is %d, and %d are needed",
				 max_slots, count);
	else
		return true;
	return false;
}

/* ---- requirements on the host ------------------------------------------------------------ */

/*
 * Check the group, permissions and directories of the Unix sockets.  Directories under /run and
 * /tmp are often removed by cleanup jobs.  Names that start with "@" are abstract sockets and need
 * no directory.
 */
static bool
check_unix_sockets(const ConfigVariable *settings, const ConfigVariable *changes, char *problem)
{
	char	   *directory_list = pstrdup(pgq_config_get_next_start_string(settings, "unix_socket_directories",
										   DEFAULT_PGSOCKET_DIR));
	const char *group = pgq_config_get_next_start_string(settings, "unix_socket_group", "");
	int			mode = pgq_config_get_next_start_int(settings, "unix_socket_permissions", 0777);
	List	   *directories = NIL;

	/* This catches 777 written without the leading 0, which is read as decimal. */
	if ((mode & S_IWUSR) == 0 && pgq_config_list_has(changes, "unix_socket_permissions"))
		return pgq_because(problem, "unix_socket_permissions is %04o, which would reject all local clients",
						   (unsigned) mode);
	(void) SplitDirectoriesString(directory_list, ',', &directories);
	foreach_ptr(const char, directory, directories)
	{
		if (directory[0] == '@')
			continue;
		if (access(directory, W_OK | X_OK) != 0)
			return pgq_because(problem, "unix_socket_directories names \"%.80s\": %m", directory);

		/* PostgreSQL accepts a numeric group ID without looking it up. */
		if (group[strspn(group, "0123456789")] != '\0' && getgrnam(group) == NULL)
			return pgq_because(problem, "unix_socket_group is \"%.60s\", which does not exist on this host", group);
	}
	return true;
}

static bool
check_listen_addresses(const ConfigVariable *settings, char *problem)
{
	char	   *missing =
		pgq_find_missing_listen_address(pgq_config_get_next_start_string(settings, "listen_addresses", "localhost"),
										pgq_config_get_next_start_string(settings, "quorum.address", ""),
										false);

	if (missing == NULL)
		return true;
	return pgq_because(problem, "listen_addresses names \"%.60s\", which is not an address of this host",
					   missing);
}

/*
 * If the port changes, check that no program listens on the new one.  We try the host of
 * quorum.address if that is an IPv4 address, or else all addresses if the server listens on all.
 */
static bool
check_new_port_is_free(const ConfigVariable *settings, char *problem)
{
	int			port = pgq_config_get_next_start_int(settings, "port", PostPortNumber);
	struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons((uint16) port)};
	char		host[QUORUM_HOST_SIZE];
	uint16		quorum_port;
	int			on = 1;
	int			test = port != PostPortNumber ? socket(AF_INET, SOCK_STREAM, 0) : -1;
	bool		is_free;

	if (test < 0)
		return true;
	(void) setsockopt(test, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on));
	is_free = (!(pgq_guc_split_address(pgq_address, host, &quorum_port) &&
				 inet_pton(AF_INET, host, &address.sin_addr) == 1) &&
			   strcmp(pgq_config_get_next_start_string(settings, "listen_addresses", ""), "*") != 0) ||
		bind(test, (struct sockaddr *) &address, sizeof(address)) == 0 ||
		errno == EADDRNOTAVAIL || pgq_because(problem, "port is %d: %m", port);
	close(test);
	return is_free;
}

/*
 * Return an entry of listen_addresses that is required but is not an address of this host, as a
 * palloc'd string.  Returns NULL if there is none.
 *
 * PostgreSQL starts if it can listen on any one entry, and never retries the others.  A missing
 * entry therefore matters in two cases: if no other entry is usable, or if it is the host in
 * own_address (host:port, as in quorum.address), which standbys stream from.
 *
 * Host names are checked only if resolve_names is true, because resolving them can block.
 */
char *
pgq_find_missing_listen_address(const char *listen_addresses, const char *own_address,
								bool resolve_names)
{
	char	   *list = pstrdup(listen_addresses);
	char	   *missing = NULL;
	List	   *addresses = NIL;
	char		own[QUORUM_HOST_SIZE] = "";
	uint16		port;
	bool		any_local = false;

	(void) pgq_guc_split_address(own_address, own, &port);
	(void) SplitGUCList(list, ',', &addresses);	/* same parsing as in PostmasterMain() */
	foreach_ptr(const char, address, addresses)
	{
		if (pgq_is_local_address(address, resolve_names))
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

/*
 * Check that the next logging collector could open its log file.  The running collector has its
 * file open and does not notice if the directory is gone.  A new one appends to an existing file,
 * and creates the last component of log_directory, but no parent directories.
 */
static bool
check_log_file_writable(const ConfigVariable *settings, char *problem)
{
	const char *directory = pgq_config_get_next_start_string(settings, "log_directory", "log");
	const char *pattern = pgq_config_get_next_start_string(settings, "log_filename", "postgresql-%Y-%m-%d_%H%M%S.log");
	char		path[MAXPGPATH];
	char		name[MAXPGPATH];
	pg_time_t	now = (pg_time_t) time(NULL);

	if (!pgq_config_get_next_start_bool(settings, "logging_collector", false))
		return true;
	pg_strftime(name, sizeof(name), pattern, pg_localtime(&now, log_timezone));
	snprintf(path, sizeof(path), "%s/%s", directory, name);
	if (access(path, W_OK) == 0)
		return true;
	if (pgq_file_is_visible(path))
		return pgq_because(problem, "the log file would be \"%.80s\": %s", path, strerror(EACCES));
	if (!pgq_file_is_visible(directory))
		strlcpy(path, directory, sizeof(path));
	get_parent_directory(path);
	return access(path[0] != '\0' ? path : ".", W_OK | X_OK) == 0 ||
		pgq_because(problem, "log_directory is \"%.80s\": %m", directory);
}

/*
 * Estimate how much more shared memory the next start needs than the running server.  A standby
 * uses at least the values in "control", whatever is configured (see boot/recovery_settings.c).
 */
static double
extra_shmem_bytes(const ConfigVariable *settings, const ControlFileData *control)
{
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
	int			locks = pgq_config_get_next_start_int(settings, "max_locks_per_transaction", 64);

	for (int i = 0; i < (int) lengthof(parts); i++)
		next += Max(pgq_config_get_next_start_int(settings, parts[i].name, 0), parts[i].needed) -
			parts[i].now;
	locks = Max(locks, control->max_locks_per_xact);
	return ((double) pgq_config_get_next_start_int(settings, "shared_buffers", NBuffers) - NBuffers) * BLCKSZ +
		next * PGQ_SHMEM_BYTES_PER_SESSION(locks) -
		now * PGQ_SHMEM_BYTES_PER_SESSION(max_locks_per_xact);
}

/*
 * Check that the shared memory does not outgrow the host's memory and swap, as it might after a
 * typo.  A size with which this server is running passes.
 */
static bool
check_memory_size(const ConfigVariable *settings, char *problem)
{
	static const ControlFileData no_minimum;
	double		now = (double) NBuffers * BLCKSZ;
	double		next = now + extra_shmem_bytes(settings, &no_minimum);
	struct sysinfo host = {0};
	double		size;

	(void) sysinfo(&host);
	size = ((double) host.totalram + host.totalswap) * host.mem_unit;
	if (size == 0 || next <= size || (IsUnderPostmaster && next <= now))
		return true;
	if ((double) pgq_config_get_next_start_int(settings, "shared_buffers", 0) * BLCKSZ > size)
		return pgq_because(problem, "shared_buffers is \"%s\", but this host has only %.0f MB of memory",
						   pgq_config_get_next_start_string(settings, "shared_buffers", ""), size / MB);
	return pgq_because(problem, "its limits for connections and locks need %.0f MB of memory, but this host has only %.0f MB",
					   next / MB, size / MB);
}

/*
 * With huge_pages = on, check that the host has enough huge pages for the next start.  The pages
 * that this server uses now count as available, because it frees them on exit.
 */
static bool
check_huge_pages_available(const ConfigVariable *settings, char *problem)
{
	long		size = read_proc_number("/proc/meminfo", "Hugepagesize:") * 1024;
	long		now = atol(GetConfigOption("shared_memory_size_in_huge_pages", false, false));
	long		available = read_proc_number("/proc/meminfo", "HugePages_Free:") -
		read_proc_number("/proc/meminfo", "HugePages_Rsvd:") -
		read_proc_number("/proc/meminfo", "HugePages_Surp:") +
		read_proc_number("/proc/sys/vm/nr_overcommit_hugepages", "");
	long		needed;
	bool		crc_ok;

	/*
	 * /proc/meminfo counts only pages of the default size, so we cannot check another
	 * huge_page_size.
	 */
	if (!pgq_config_get_next_start_bool(settings, "huge_pages", false) || size <= 0 || now <= 0 ||
		pgq_config_get_next_start_int(settings, "huge_page_size", 0) != 0)
		return true;
	if (read_proc_number("/proc/self/status", "HugetlbPages:") > 0)
		available += now;
	needed = now +
		(long) ceil(extra_shmem_bytes(settings, get_controlfile(DataDir, &crc_ok)) / size);
	if (needed <= available || !crc_ok)
		return true;
	return pgq_because(problem, "huge_pages is on and %ld pages are needed, but this host has %ld", needed,
					   Max(available, 0));
}

/*
 * Return the number that follows "key" on the first line of the file that starts with it, or 0 if
 * there is no such line.
 */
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
