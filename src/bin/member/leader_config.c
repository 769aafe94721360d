/*
 * leader_config.c
 *	  Give a new member the leader's settings, by the rule in docs/settings.md.
 *
 * No line that a user wrote is changed.  The leader's values that the member's files lack go into
 * INHERITED_CONF, which the first line of postgresql.conf includes.  Only the lines that a package
 * has generated give way to them.  An existing standby gets just what all members must share.
 */
#include "clone_by_basebackup.h"

#include <dirent.h>
#include <fnmatch.h>
#include <grp.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "bin/base/config_syntax.h"
#include "bin/host/member_config_files.h"
#include "bin/host/setup.h"
#include "shared/local_address.h"
#include "shared/setting_classes.h"

#define SQLSTATE_UNDEFINED_FUNCTION "42883"
#define SQLSTATE_UNDEFINED_TABLE "42P01"
#define SQLSTATE_INSUFFICIENT_PRIVILEGE "42501"
#define INCLUDE_DEPTH_MAX	10	/* as in PostgreSQL */

/* A command line in postmaster.opts that does not rely on PGDATA. */
#define LOCATING_OPTIONS "*\"-D*|*config?file=*"

#define TRUE_VALUES		"on|true|yes|1"
#define FALSE_VALUES	"off|false|no|0"

/* Settings that have no effect on a primary. */
#define STANDBY_SETTINGS "hot_standby_feedback|max_standby_*|recovery_*|archive_cleanup_command|sync_replication_slots"

/* The lines that initdb and pg_createcluster write on every host, as name and value. */
#define GENERATED_LINES "max_connections 100|shared_buffers 128MB|dynamic_shared_memory_type posix|" \
	"max_wal_size 1GB|min_wal_size 80MB|autovacuum_worker_slots 16|*timezone *UTC|*timezone GMT|" \
	"datestyle iso, mdy|default_text_search_config pg_catalog.english|ssl_* *ssl-cert-snakeoil*|" \
	"log_line_prefix %m ?%p? %q%u@%d "

#define CERTIFICATE_COLUMN \
	" CASE WHEN current_setting('ssl')::bool THEN current_setting('ssl_cert_file') END AS certificate"

/* Every member applies the cluster-wide settings itself.  An empty value is returned as NULL. */
const char	leader_config_sql[] =
"SELECT CASE WHEN source = 'auto' AND lower(name) IN (SELECT lower(s.name) FROM quorum.settings s)"
" THEN 'cluster' ELSE source END AS source, name, coalesce(value, '') AS value, in_backup,"
CERTIFICATE_COLUMN " FROM quorum.get_configuration()";

/* The substitute if the extension is older than 1.7, or our role may not call that function. */
static const char old_configuration_sql[] =
"SELECT 'file' AS source, name, reset_val AS value,"
" starts_with(sourcefile, current_setting('data_directory') || '/') AS in_backup,"
CERTIFICATE_COLUMN " FROM pg_settings"
" WHERE source = 'command line' OR sourcefile !~ '/postgresql.auto.conf$'";

/* What we have read from the leader.  Each list has only the last value of a setting. */
static struct
{
	PGresult   *rows;
	bool		is_complete;	/* the rows are those of leader_config_sql */
	bool		has_own_certificate;	/* one that clients could verify */
	Settings	files;			/* postgresql.conf and the files that it includes */
	Settings	altered;		/* by ALTER SYSTEM */
	Settings	cluster_wide;
	Settings	command_line;
	Settings	effective;
	Settings	in_backup;
}			leader;

/* The contents of a configuration file of the new member, and of those that it includes. */
typedef struct HostConfig
{
	Settings	effective;
	Settings	own;			/* neither generated nor inherited */
	Settings	external;		/* effective, but NULL if set inside the data directory */
	PQExpBuffer lines;			/* each "\nname value\n" that stays, even if it is overridden */
	PQExpBuffer text;			/* the file, without the generated lines that the leader replaces */
	bool		inherits;		/* it includes INHERITED_CONF */
	const char *missing;		/* an included file that the server could not read, or NULL */
} HostConfig;

/* Return true if the text matches one of the patterns, which are separated by "|". */
static bool
matches(const char *patterns, const char *text)
{
	char	   *rest = pg_strdup(patterns);

	while (rest != NULL)
		if (fnmatch(strsep(&rest, "|"), text, FNM_CASEFOLD) == 0)
			return true;
	return false;
}

/* Return true for an absolute path that cannot be read here, and that the copy cannot create. */
static bool
is_missing(const Clone *clone, const char *path)
{
	return is_absolute_path(path) && !path_is_prefix_of_path(clone->server.directory, path) &&
		!file_permits(path, R_OK);
}

/* Return true if this value of the leader suits the new member. */
static bool
is_inheritable(const Clone *clone, const char *name, const char *value)
{
	/* The server creates this directory if it can. */
	if (matches("log_directory", name) && file_permits(parent_directory(value), W_OK))
		value = "";

	/* A certificate is useless without its key.  In the data directory, both are the leader's. */
	if (matches("ssl_cert_file|ssl_key_file", name) && is_absolute_path(value))
		value = psprintf("\"%s\", \"%s\", \"%s\"", value, clone->leader_cert_file, clone->leader_key_file);
	for (const char *path; pgq_setting_is(name, JOIN_PATH) && (path = next_name(&value)) != NULL;)
		if (is_missing(clone, path) ||
			(matches("ssl_*", name) && path_is_prefix_of_path(clone->leader_directory, path)))
			return false;
	if (matches("unix_socket_group", name) && value[0] != '\0')
		return getgrnam(value) != NULL;
	return !pgq_setting_is(name, JOIN_IDENTITY | JOIN_HOST) &&
		(!clone_is_existing_standby(clone) || matches("quorum.*", name) ||
		 (matches("ssl", name) && is_same_value(settings_get(&leader.altered, name), "on")));
}

static bool
is_own_certificate(const char *path)
{
	return path != NULL && !is_snakeoil_certificate(path) &&
		strcmp(path, PGQ_KEY_DIR_SERVER_PEM) != 0;
}

/* Return true if the new member's postgresql.conf comes with the copy of another member. */
static bool
is_copied(const Clone *clone)
{
	return !clone->restored && !clone_is_existing_standby(clone) &&
		path_is_prefix_of_path(clone->server.directory, server_config_file(&clone->server));
}

/*
 * Read the leader's configuration.  On failure, returns false and keeps what was read before.  The
 * error is logged only if there is nothing to keep.
 */
bool
leader_config_read(PGconn *conn)
{
	PGresult   *rows = query(conn, leader_config_sql, 0, NULL, STATEMENT_TIMEOUT_MS, NULL, NULL);
	bool		is_complete = !has_sqlstate(rows, SQLSTATE_UNDEFINED_FUNCTION) &&
		!has_sqlstate(rows, SQLSTATE_UNDEFINED_TABLE) &&
		!has_sqlstate(rows, SQLSTATE_INSUFFICIENT_PRIVILEGE);

	if (!is_complete)
		rows = query(conn, old_configuration_sql, 0, NULL, STATEMENT_TIMEOUT_MS, NULL, NULL);
	if (PQresultStatus(rows) != PGRES_TUPLES_OK)
	{
		if (leader.rows == NULL && rows != NULL)
			report_sql_error(rows);
		return false;
	}
	memset(&leader, 0, sizeof(leader));
	leader.rows = rows;
	leader.is_complete = is_complete;
	leader.has_own_certificate = is_own_certificate(result_field(rows, 0, "certificate"));
	for (int i = 0; i < PQntuples(rows); i++)
	{
		const char *source = result_field(rows, i, "source");
		const char *name = result_field(rows, i, "name");
		const char *value = result_field(rows, i, "value");

		if (name == NULL || value == NULL)
			continue;
		settings_put(&leader.effective, name, value);
		settings_put(matches("auto", source) ? &leader.altered : matches("file", source) ? &leader.files :
					 matches("cluster", source) ? &leader.cluster_wide : &leader.command_line, name,
					 value);
		if (is_true(result_field(rows, i, "in_backup")))
			settings_put(&leader.in_backup, name, value);
	}
	return true;
}

/* Return the lines of the leader's rows whose source begins with this word. */
const char *
leader_config_rules(const char *source)
{
	PQExpBuffer text = createPQExpBuffer();

	for (int i = 0; i < PQntuples(leader.rows); i++)
		if (strncmp(result_field(leader.rows, i, "source"), source, strlen(source)) == 0)
			appendPQExpBuffer(text, "%s\n", result_field(leader.rows, i, "value"));
	return text->data;
}

/*
 * If nothing on this host has told where its configuration is, assume that its service resembles
 * the leader's: use the files that exist here under the same paths, unless they belong to another
 * server.
 */
void
leader_config_locate(Clone *clone, PGconn *conn)
{
	LocalServer *server = &clone->server;
	const char *recorded = !clone_is_existing_standby(clone) ? NULL :
		file_read_text_if_exists(psprintf("%s/postmaster.opts", server->directory));

	/* A standby's last command line has told, unless it relied on PGDATA. */
	if (server->config_directory != NULL || server->files[MAIN_FILE] != NULL ||
		(recorded != NULL && matches(LOCATING_OPTIONS, recorded)) ||
		pgq_is_local_address(PQhostaddr(conn), false))
		return;
	for (int i = 0; i < CONFIG_FILES; i++)
	{
		const char *path = clone->leader_files[i];
		const char *data = "/";

		if (path_is_prefix_of_path(clone->leader_directory, path) ||
			(server->files[MAIN_FILE] != NULL ? clone_config_sets(clone, config_file_settings[i]) :
			 is_same_value(path, settings_get(&leader.files, config_file_settings[i]))))
			continue;
		if (i == MAIN_FILE)
			data = setting_with_options(data, psprintf("\"--config_file=%s\"", path), "data_directory");
		if (file_permits(path, R_OK) && data != NULL &&
			((strcmp(data, "/") == 0 && (recorded == NULL || server->files[MAIN_FILE] != NULL)) ||
			 strcmp(data, server->directory) == 0 || is_same_directory(data, server->directory)))
		{
			printf("using %s, as the leader does\n", server->files[i] = path);
			continue;
		}
		if (i == IDENT_FILE)
			break;				/* a server starts without that file */
		pg_log_warning("the leader uses \"%s\", but this member will use a file in its data directory", path);
		pg_log_warning_detail("On this host, that file is missing, is not valid, or names another data directory.");
		pg_log_warning_hint("If the service of this host reads other files, name their directory with --config-dir.");
		break;
	}
}

/* ---- the files of this host ---- */

static void read_host_file(const Clone *clone, const char *path, int depth, HostConfig *host);

/* Unlike alphasort(), ignore the locale, as PostgreSQL does. */
static int
compare_names(const struct dirent **one, const struct dirent **other)
{
	return strcmp((*one)->d_name, (*other)->d_name);
}

/* Return true if a line that begins with this word, in any configuration file, needs its file. */
bool
clone_requires_included_file(const char *directive)
{
	return matches("include|include_dir", directive);
}

/* Read the files that an include directive names. */
static void
read_included(const Clone *clone, const char *directive, const char *path, int depth,
			  HostConfig *host)
{
	struct dirent **entries = NULL;
	int			count = 0;

	if (matches("*/" INHERITED_CONF, path))
		host->inherits = true;
	else if (!file_permits(path, R_OK))
	{
		if (clone_requires_included_file(directive))
			host->missing = path;
		return;
	}
	if (!matches("include_dir", directive))
		read_host_file(clone, path, depth + 1, host);
	else if ((count = scandir(path, &entries, NULL, compare_names)) < 0)
		pg_fatal("could not read directory \"%s\": %m", path);
	for (int i = 0; i < count; i++)
	{
		const char *file = psprintf("%s/%s", path, entries[i]->d_name);

		if (fnmatch("*.conf", entries[i]->d_name, FNM_PERIOD) == 0 && pg_check_dir(file) <= 0)
			read_host_file(clone, file, depth + 1, host);
	}
}

/*
 * Return true if a line of the postgresql.conf in "directory" is as initdb wrote it.  initdb takes
 * the time zone of the host and one locale for everything, from which two more settings follow.
 */
static bool
is_generated(const char *directory, const char *name, const char *value)
{
	const char *zone = getenv("TZ") != NULL ? getenv("TZ") : realpath("/etc/localtime", NULL);
	const char *locale = config_value(directory, matches("lc_numeric", name) ? "lc_messages" : "lc_numeric");

	return matches(GENERATED_LINES, psprintf("%s %s", name, value)) ||
		(matches("*timezone", name) && zone != NULL && matches(psprintf("*%s", value), zone)) ||
		(matches("lc_*", name) && is_same_value(value, locale)) ||
		(matches("datestyle|default_text_search_config", name) && matches("iso, *|pg_catalog.*", value) &&
		 locale != NULL && !matches("C|C.*|en_US*", locale));
}

static void
read_host_file(const Clone *clone, const char *path, int depth, HostConfig *host)
{
	char	   *text = depth <= INCLUDE_DEPTH_MAX ? file_read_text_if_exists(path) : NULL;
	const char *sample_end = text != NULL && depth == 0 ? strstr(text, "\n# CUSTOMIZED OPTIONS") : NULL;
	char	   *line;

	while ((line = strsep(&text, "\n")) != NULL && (text != NULL || line[0] != '\0'))
	{
		char	   *name;
		char	   *value;
		bool		is_setting = config_parse_setting(line, true, &name, &value) == NULL;
		bool		stays = true;

		if (is_setting && matches("include|include_dir|include_if_exists", name))
			read_included(clone, name, resolve_in_directory(parent_directory(path), value), depth,
						  host);
		else if (is_setting)
		{
			const char *wanted = settings_get(&leader.command_line, name);

			wanted = wanted != NULL ? wanted : settings_get(&leader.files, name);
			settings_put(&host->effective, name, value);
			settings_put(&host->external, name,
						 path_is_prefix_of_path(clone->server.directory, path) ? NULL : value);
			if (matches("*/" INHERITED_CONF, path))
				continue;
			if (sample_end == NULL || line > sample_end ||
				!is_generated(parent_directory(path), name, value))
				settings_put(&host->own, name, value);
			else if (wanted == NULL)
				stays = !leader.is_complete || (matches("ssl_*", name) && !leader.has_own_certificate);
			else
				stays = strcmp(wanted, value) == 0 || !is_inheritable(clone, name, wanted);
			if (stays)
				appendPQExpBuffer(host->lines, "\n%s %s\n", name, value);
		}
		if (depth == 0)
			appendPQExpBuffer(host->text, "%s%s\n", stays ? "" : REPLACED_PREFIX, line);
	}
}

/* Read postgresql.conf, postgresql.auto.conf or both. */
static HostConfig *
read_host_config(const Clone *clone, bool main_file, bool auto_file)
{
	HostConfig *host = pg_malloc0(sizeof(HostConfig));

	host->lines = createPQExpBuffer();
	host->text = createPQExpBuffer();
	if (main_file)
		read_host_file(clone, server_config_file(&clone->server), 0, host);
	if (auto_file)
		read_host_file(clone, psprintf("%s/postgresql.auto.conf", clone->server.directory), 1, host);
	return host;
}

/* Return true if a configuration file of the new member sets this parameter. */
bool
clone_config_sets(const Clone *clone, const char *name)
{
	return settings_get(&read_host_config(clone, true, true)->effective, name) != NULL;
}

/*
 * Return the value that --set or this host gives to a setting, or NULL.  The files in the data
 * directory come from another host, unless it holds an existing standby.
 */
const char *
clone_host_setting(const Clone *clone, const char *name)
{
	const char *directory = clone->server.directory;
	const char *value = settings_get(&clone->extra, name);
	const char *recorded;

	if (value != NULL)
		return value;
	if (!clone_is_existing_standby(clone))
		return settings_get(&read_host_config(clone, true, false)->external, name);

	/* The last command line outranks the files, unless it leads to another server. */
	recorded = file_read_text_if_exists(psprintf("%s/postmaster.opts", directory));
	if (recorded != NULL && matches(LOCATING_OPTIONS, recorded))
		value = setting_with_options(directory, recorded, "data_directory");
	return value != NULL && is_same_directory(value, directory) ?
		setting_with_options(directory, recorded, name) : server_setting(&clone->server, name);
}

/* ---- checks before the copy ---- */

static bool
refuse_value(const char *name, const char *value, const char *problem)
{
	pg_log_error("the server could not start on this host with the leader's %s = '%s'", name, value);
	pg_log_error_detail("%s", problem);
	pg_log_error_hint("Provide it on this host, or choose another value with --set=%s=VALUE.", name);
	return false;
}

/* Check that the files and directories exist without which the server would not start. */
static bool
check_paths(const Clone *clone, const Settings *settings, bool uses_ssl)
{
	const char *sockets = settings_get(settings, "unix_socket_directories");

	for (int i = 0; uses_ssl && !is_snakeoil_certificate(settings_get(settings, "ssl_cert_file")) &&
		 i < settings->count; i++)
	{
		if (matches("ssl_c*_file|ssl_key_file", settings->names[i]) &&
			is_missing(clone, settings->values[i]))
			return refuse_value(settings->names[i], settings->values[i], "The file does not exist.");
	}
	for (char *directory; sockets != NULL && (directory = next_name(&sockets)) != NULL;)
	{
		if (is_missing(clone, directory))
			return refuse_value("unix_socket_directories", directory, "The directory does not exist.");
	}
	return true;
}

/* Return what "postgres -C" makes of a setting in the open file, or NULL after logging an error. */
static char *
parse_with_postgres(int fd, const char *name)
{
	const char *arguments[] = {program("postgres"), "-C", name, "-D", "/",
	psprintf("--config_file=/proc/self/fd/%d", fd), "--log_line_prefix=", NULL};
	char	   *value = NULL;

	if (ask_program(arguments, &value))
		return value != NULL ? value : "";
	(void) run_program(arguments, NULL, NULL);
	(void) refuse("the server could not start on this host with the leader's settings",
				  "Install what is missing, such as a locale, or choose another value with --set=NAME=VALUE.");
	return NULL;
}

/* Return true if the kernel grants this much shared memory.  A child's exit releases all of it. */
static bool
can_map(size_t size, int flags)
{
	pid_t		child = fork();
	int			status = 0;

	if (child == 0)
		_exit(mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS | flags,
				   -1, 0) == MAP_FAILED);
	return child < 0 || waitpid(child, &status, 0) != child || status == 0;
}

/* Let PostgreSQL check the values, and the kernel the size of the buffers. */
static bool
check_values(const Settings *settings)
{
	const char *text = conf_text_with_settings("", settings);
	int			fd = memfd_create("pg_quorum", 0);
	const char *blocks;
	const char *huge_pages;
	size_t		size;

	if (fd < 0 || write(fd, text, strlen(text)) != (ssize_t) strlen(text))
		pg_fatal("could not write the leader's settings to a file in memory: %m");
	blocks = parse_with_postgres(fd, "shared_buffers");
	huge_pages = blocks != NULL ? parse_with_postgres(fd, "huge_pages") : NULL;
	close(fd);
	if (huge_pages == NULL || settings_get(settings, "shared_buffers") == NULL ||
		settings_get(settings, "huge_page_size") != NULL)
		return huge_pages != NULL;

	/* Free huge pages do not count as ordinary memory, so "try" needs both attempts. */
	size = strtoul(blocks, NULL, 10) * BLCKSZ;
	if (strcmp(huge_pages, "off") != 0 && can_map(size, MAP_HUGETLB))
		return true;
	if (strcmp(huge_pages, "on") == 0)
		return refuse_value("huge_pages", huge_pages, "This host has too few free huge pages.");
	return can_map(size, 0) ||
		refuse_value("shared_buffers", settings_get(settings, "shared_buffers"),
					 "This host has too little memory.");
}

/* Return true if the new member's postgresql.conf does not come from the leader. */
static bool
has_own_config_file(const Clone *clone)
{
	return clone_is_existing_standby(clone) ||
		!path_is_prefix_of_path(clone->server.directory, server_config_file(&clone->server));
}

/*
 * Return true if the new member needs no listen_addresses from the leader.  The host's own list
 * stays, unless it excludes other hosts or is a copy of the leader's.
 */
static bool
keeps_listen_addresses(const Clone *clone, const HostConfig *host)
{
	const char *listen = settings_get(&host->effective, "listen_addresses");

	if (settings_get(&clone->extra, "listen_addresses") != NULL ||
		is_same_value(listen, clone->listen_addresses))
		return true;
	return has_own_config_file(clone) &&
		listen_addresses_override_for_host(clone->host, listen != NULL ? listen : "localhost") == NULL &&
		(clone->listen_addresses == NULL || is_loopback_host(clone->host) ||
		 !is_same_value(listen, settings_get(&leader.effective, "listen_addresses")));
}

/*
 * Log an error and return false if we cannot tell on which addresses the new member is to listen.
 * Listening on all of them could expose the data to a network that cannot reach the leader.
 */
static bool
check_listen_addresses(const Clone *clone, const HostConfig *host)
{
	return clone->listen_addresses != NULL || keeps_listen_addresses(clone, host) ||
		refuse("the leader's listen_addresses has no known equivalent on this host",
			   "Specify the addresses of this host with --set=listen_addresses=LIST.");
}

/*
 * Store in *inherited the leader's values that will take effect on the new member.  Returns false
 * after logging an error if the server could not start with them on this host.
 */
bool
leader_config_check(const Clone *clone, Settings *inherited)
{
	bool		will_copy = is_copied(clone) && !clone_has_join_marker(clone);
	const HostConfig *host = read_host_config(clone, !will_copy, clone->restored);

	for (int i = 0; i < leader.effective.count; i++)
	{
		const char *name = leader.effective.names[i];
		const char *value = leader.effective.values[i];
		bool		is_in_copy = will_copy && matches("ssl_*_file|unix_socket_directories", name) &&
			is_same_value(settings_get(&leader.in_backup, name), value);

		/* The limit for max_stack_depth is that of the service, which we do not know. */
		if (settings_get(&host->own, name) == NULL && settings_get(&clone->extra, name) == NULL &&
			(is_in_copy || is_inheritable(clone, name, value)) && !matches("max_stack_depth", name))
			settings_add(inherited, name, value);
	}
	return server_is_running(clone->server.directory) ||
		(check_paths(clone, inherited, clone->leader_has_ssl) &&
		 check_values(inherited) && check_listen_addresses(clone, host));
}

/* ---- writing ---- */

/* Values may contain passwords, so we print only names. */
static void
print_names(const char *title, const Settings *settings)
{
	for (int i = 0; i < settings->count; i++)
		printf("%s%s%s", i == 0 ? title : ", ", settings->names[i], i + 1 == settings->count ? "\n" : "");
}

/* Return true if a copied file names a location that is missing here, or is the leader's own. */
static bool
is_foreign_location(const Clone *clone, const char *path)
{
	return path != NULL && !path_is_prefix_of_path(clone->server.directory, path) &&
		(is_missing(clone, path) || path_is_prefix_of_path(clone->leader_directory, path));
}

/*
 * Write the leader's values that the member's files lack to INHERITED_CONF, and include that file.
 * Returns true if a file has changed.
 */
static bool
write_inherited_file(const Clone *clone)
{
	const char *path = server_config_file(&clone->server);
	const char *copied = path_is_prefix_of_path(clone->server.directory, path) ? path :
		resolve_in_directory(clone->server.directory, config_file_names[MAIN_FILE]);
	const char *inherited = conf_inherited_path(&clone->server);
	const HostConfig *host = read_host_config(clone, true, false);
	const char *data = settings_get(&host->effective, "data_directory");
	PQExpBuffer text = createPQExpBuffer();
	Settings	taken = {0};
	bool		is_beside = is_same_directory(parent_directory(path), parent_directory(inherited));
	bool		is_intact_copy;

	if (file_exists(copied) &&
		(host->missing != NULL ||
		 (data != NULL && !is_same_directory(data, clone->server.directory))))
	{
		printf("the copied postgresql.conf is not used, because it names %s\n", host->missing ? host->missing : data);
		clone_set_aside_file(copied);
		host = read_host_config(clone, true, false);
	}
	is_intact_copy = is_copied(clone) && host->text->len > 0 && !host->inherits;
	for (int i = 0; i < PQntuples(leader.rows); i++)
	{
		const char *name = result_field(leader.rows, i, "name");
		const char *value = result_field(leader.rows, i, "value");

		/* A value that the host has too would come back when its line is deleted. */
		if (matches(is_intact_copy ? "file" : "file|command line", result_field(leader.rows, i, "source")) &&
			is_inheritable(clone, name, value) &&
			!strstr(host->lines->data, psprintf("\n%s %s\n", name, value)) &&
			!(is_intact_copy &&
			  (is_true(result_field(leader.rows, i, "in_backup")) || settings_get(&host->own, name))))
			settings_put(&taken, name, value);
	}
	if (file_exists(path) && !file_permits(path, W_OK))
	{
		print_names(psprintf("not taken from the leader, because %s is read-only: ", path), &taken);
		return false;
	}
	appendPQExpBufferStr(text, "# The leader's settings, written by pg_quorum join.  postgresql.conf overrides them.\n");
	for (int i = 0; i < taken.count; i++)
		conf_append_line(text, taken.names[i], taken.values[i], "\\n");
	if (host->inherits ? is_same_value(text->data, file_read_text_if_exists(inherited)) :
		taken.count == 0 &&
		(is_intact_copy || is_same_value(host->text->data, file_read_text_if_exists(path))))
		return false;
	join_rollback_save(clone, inherited);
	join_rollback_save(clone, path);

	/* A backup tool may read the data directory as a member of its group. */
	if (path_is_prefix_of_path(clone->server.directory, inherited))
		file_write_durably_or_exit(inherited, text->data);
	else
		file_write_secret(inherited, text->data);
	resetPQExpBuffer(text);
	if (!host->inherits)
		conf_append_line(text, "include", is_beside ? INHERITED_CONF : inherited, " ");
	file_write_durably_or_exit(path, psprintf("%s%s", text->data, host->text->data));
	print_names(psprintf("taken from the leader, in %s: ", inherited), &taken);
	return true;
}

/* Remove the lines from postgresql.auto.conf that belong to another server or role. */
static void
clean_auto_file(const Clone *clone)
{
	const Settings *old = &read_host_config(clone, false, true)->effective;
	const char *dropped[SETTINGS_MAX + 1] = {NULL};
	bool		is_standby = clone_is_existing_standby(clone);
	int			count = 0;

	for (int i = 0; i < old->count; i++)
	{
		const char *name = old->names[i];

		/* A restored backup may need archived WAL that the leader no longer has. */
		bool		is_own = is_standby || (clone->restored && matches("restore_command", name));
		bool		is_rebuilt = !clone->restored && leader.is_complete &&
			settings_get(&leader.cluster_wide, name) == NULL;

		if (pgq_setting_is(name, JOIN_IDENTITY) ||
			(!is_own && (is_rebuilt || pgq_setting_is(name, JOIN_HOST))))
			dropped[count++] = name;
	}
	conf_update_file(psprintf("%s/postgresql.auto.conf", clone->server.directory), dropped, &(Settings) {0});
}

/* Add the leader's values that have to outrank the member's files, as they do on the leader. */
static void
add_overriding_settings(const Clone *clone, const HostConfig *host, Settings *settings)
{
	const Settings *kept = &read_host_config(clone, false, true)->effective;

	for (int i = 0; i < leader.effective.count; i++)
	{
		const char *name = leader.effective.names[i];
		const char *value = leader.effective.values[i];
		const char *own = is_copied(clone) ? NULL : settings_get(&host->own, name);
		bool		outranks = settings_get(&leader.command_line, name) != NULL ||
			(clone_is_existing_standby(clone) && settings_get(&leader.cluster_wide, name) == NULL);

		/* The host's own line wins, unless it is the same line that the leader overrides. */
		if ((settings_get(&leader.altered, name) != NULL ||
			 (outranks && !is_same_value(value, settings_get(&host->effective, name)))) &&
			is_inheritable(clone, name, value) && settings_get(kept, name) == NULL &&
			(own == NULL || is_same_value(own, settings_get(&leader.files, name))))
			settings_put(settings, name, value);
	}
	for (int i = 0; i < clone->leader_settings.count; i++)
	{
		const char *name = clone->leader_settings.names[i];
		const char *here = settings_get(settings, name);

		here = here != NULL ? here : settings_get(&host->effective, name);
		if (strcmp(here != NULL ? here : "", clone->leader_settings.values[i]) != 0)
			settings_put(settings, name, clone->leader_settings.values[i]);
	}
}

/*
 * Write the leader's settings to the new member's files.  Adds those to *settings that the caller
 * has to write to postgresql.auto.conf.  Returns true if another file has changed.
 */
bool
leader_config_write_settings(const Clone *clone, Settings *settings)
{
	bool		is_standby = clone_is_existing_standby(clone);
	bool		is_own = has_own_config_file(clone);
	bool		changed = !is_standby && write_inherited_file(clone);
	const HostConfig *host;

	clean_auto_file(clone);
	host = read_host_config(clone, true, true);
	add_overriding_settings(clone, host, settings);
	for (int i = HBA_FILE; i < CONFIG_FILES && !is_own; i++)
		if (is_foreign_location(clone, settings_get(&host->effective, config_file_settings[i])))
			settings_add(settings, config_file_settings[i],
						 resolve_in_directory(clone->server.directory, config_file_names[i]));

	/* "pg_quorum init" has overridden the line of the leader's postgresql.conf, and so must we. */
	if (!is_standby && is_same_value(settings_get(&leader.altered, "hot_standby"), "on") &&
		settings_get(&host->effective, "hot_standby") != NULL)
		settings_add(settings, "hot_standby", "on");

	if (!keeps_listen_addresses(clone, host))
		settings_add(settings, "listen_addresses",
					 clone->listen_addresses != NULL ? clone->listen_addresses : clone->host);
	return changed;
}

/* Return true if two values of a setting are the same, or two spellings of one Boolean value. */
static bool
is_equivalent(const char *one, const char *other)
{
	return is_same_value(one, other) || (one != NULL && other != NULL &&
		((matches(TRUE_VALUES, one) && matches(TRUE_VALUES, other)) ||
		 (matches(FALSE_VALUES, one) && matches(FALSE_VALUES, other))));
}

/*
 * Add the settings to *differing in which an existing standby's postgresql.conf differs from the
 * leader's, and that would take effect when it leads.  Those that describe a host are left out.
 */
void
leader_config_find_differences_as_leader(const Clone *clone, Settings *differing)
{
	const Settings *here = &read_host_config(clone, true, false)->effective;
	const Settings *altered = &read_host_config(clone, false, true)->effective;

	for (int i = 0; leader.is_complete && i < here->count + leader.files.count; i++)
	{
		const char *name = i < here->count ? here->names[i] : leader.files.names[i - here->count];

		if (!pgq_setting_is(name,
							JOIN_IDENTITY | JOIN_HOST | JOIN_PATH | JOIN_SHARED | UPGRADE_FILE) &&
			!matches("quorum.*|" STANDBY_SETTINGS, name) && settings_get(altered, name) == NULL &&
			settings_get(&clone->extra, name) == NULL &&
			settings_get(&leader.cluster_wide, name) == NULL &&
			!is_equivalent(settings_get(here, name), settings_get(&leader.files, name)))
			settings_put(differing, name, "");
	}
}

/* Print the settings in which the finished configuration differs from the leader's. */
void
leader_config_print_differences(const Clone *clone)
{
	const Settings *here = &read_host_config(clone, true, true)->effective;
	const char *certificate = settings_get(here, "ssl_cert_file");
	Settings	differing = {0};

	for (int i = 0; leader.is_complete && i < leader.effective.count + here->count; i++)
	{
		const char *name = i < here->count ? here->names[i] :
			leader.effective.names[i - here->count];

		if (!pgq_setting_is(name, JOIN_IDENTITY) &&
			settings_get(&leader.cluster_wide, name) == NULL &&
			!(matches("listen_addresses", name) &&
			  is_same_value(settings_get(here, name), clone->listen_addresses)) &&
			!is_equivalent(settings_get(here, name), settings_get(&clone->leader_settings, name)) &&
			!is_equivalent(settings_get(here, name), settings_get(&leader.effective, name)))
			settings_put(&differing, name, "");
	}
	print_names("differs from the leader: ", &differing);
	if (!leader.is_complete)
		printf("the leader's access rules are not known, because quorum.get_configuration() is not available\n");
	if (leader.has_own_certificate && !is_own_certificate(certificate) &&
		(certificate != NULL ||
		 !exists_in_directory(clone->server.directory, PGQ_DEFAULT_CERT_FILE)))
	{
		pg_log_warning("clients that verify the leader's certificate will reject this member");
		pg_log_warning_detail("The leader presents \"%s\", but this member has only a generated certificate.", clone->leader_cert_file);
		pg_log_warning_hint("Install a certificate, set ssl_cert_file and ssl_key_file with ALTER SYSTEM, and reload the server.");
	}
}
