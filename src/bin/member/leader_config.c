/*
 * leader_config.c
 *	  Give a new member the leader's settings and access rules, wherever either keeps its files.
 *
 * A base backup lacks the files outside the data directory, and a Debian cluster ignores those
 * inside it.  We write the leader's settings at the top of the member's postgresql.conf, so that
 * all other lines take precedence, and disable the lines that a package has generated for them.
 * What the administrator of this host has set is kept.
 */
#include "clone_by_basebackup.h"

#include <fnmatch.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "bin/base/config_syntax.h"
#include "bin/base/parallel_query.h"
#include "bin/host/member_config_files.h"
#include "bin/host/member_keys.h"
#include "bin/host/setup.h"
#include "net/messages_matched_by_cli.h"

#define SQLSTATE_UNDEFINED_FUNCTION "42883"
#define SQLSTATE_UNDEFINED_TABLE "42P01"
#define SQLSTATE_INSUFFICIENT_PRIVILEGE "42501"
#define INCLUDE_DEPTH_MAX	10	/* as in PostgreSQL */
#define DISABLED			"# disabled by pg_quorum join: "

/* Patterns for the settings that describe one host, or its role as a standby. */
static const char *const host_settings[] = {
	"port", "listen_addresses", "unix_socket_directories", "unix_socket_group", "cluster_name",
	"bonjour_name", "data_directory", "config_file", "hba_file", "ident_file", "external_pid_file",
	"ssl_cert_file", "ssl_key_file", "ssl_passphrase_command*", "primary_*", "recovery_target*",
	"recovery_min_apply_delay", "restore_command", "promote_trigger_file",
	"synchronous_standby_names", "quorum.node_name", "quorum.address", "quorum.secret_file",
	"quorum.priority", "quorum.http_address", "quorum.replay_delay", "quorum.serve_reads", NULL
};

/* Patterns for the lines that initdb and pg_createcluster write, with one space between fields. */
static const char *const generated_settings[] = {
	"max_connections 100", "shared_buffers 128MB", "dynamic_shared_memory_type posix",
	"max_wal_size 1GB", "min_wal_size 80MB", "autovacuum_worker_slots 16", "log_timezone *",
	"timezone *", "datestyle iso, *", "lc_*", "default_text_search_config pg_catalog.*",
	"log_line_prefix %m \\[%p] %q%u@%d ", NULL
};
static const char *const generated_rules[] = {
	"local all postgres peer", "local all all peer", "local replication all peer",
	"host all all 127.0.0.1/32 scram-sha-256", "host all all ::1/128 scram-sha-256",
	"host replication all 127.0.0.1/32 scram-sha-256", "host replication all ::1/128 scram-sha-256",
	NULL
};

/* Every member applies the cluster-wide settings itself.  An empty value is returned as NULL. */
static const char configuration_sql[] =
"SELECT CASE WHEN source = 'auto' AND lower(name) IN (SELECT lower(s.name) FROM quorum.settings s)"
" THEN 'cluster' ELSE source END AS source, name, coalesce(value, '') AS value, in_backup"
" FROM quorum.get_configuration()";

/*
 * The substitute if the extension is older than 1.7, or our role may not call that function.  $1 is
 * false if we use the copied files.
 */
static const char old_configuration_sql[] =
"SELECT 'file' AS source, name, reset_val AS value, false AS in_backup FROM pg_settings"
" WHERE source = 'command line' OR sourcefile !~ '/postgresql.auto.conf$'"
" AND ($1 OR NOT starts_with(sourcefile, current_setting('data_directory') || '/'))";

/* What we have read from the leader.  Each list has only the last value of a setting. */
static struct
{
	PGresult   *rows;
	bool		is_complete;	/* the rows are those of configuration_sql */
	Settings	files;			/* all but postgresql.auto.conf */
	Settings	altered;		/* by ALTER SYSTEM */
	Settings	effective;
	Settings	in_backup;
}			leader;

/* The contents of the new member's configuration files, except for postgresql.auto.conf. */
typedef struct HostConfig
{
	bool		is_own;			/* no fresh copy; the administrator may have edited them */
	Settings	own;			/* to be kept */
	Settings	replaceable;	/* generated or copied lines of postgresql.conf */
	PQExpBuffer text;			/* postgresql.conf, with the obsolete lines disabled */
} HostConfig;

static bool
matches(const char *const *patterns, const char *text)
{
	while (*patterns != NULL && fnmatch(*patterns, text, FNM_CASEFOLD) != 0)
		patterns++;
	return *patterns != NULL;
}

static bool
is_same_value(const char *one, const char *other)
{
	return one != NULL && other != NULL && strcmp(one, other) == 0;
}

/* Return true for an absolute path that does not exist here, and that the copy cannot create. */
static bool
is_missing(const Clone *clone, const char *path)
{
	return is_absolute_path(path) && !path_is_prefix_of_path(clone->server.directory, path) &&
		access(path, F_OK) != 0;
}

static bool
is_host_setting(const Clone *clone, const char *name, const char *value)
{
	static const char *const log_location[] = {"logging_collector", "log_destination", "log_directory",
	"log_filename", NULL};

	return matches(host_settings, name) ||
		(matches(log_location, name) && clone_is_existing_standby(clone)) ||
		(pg_strcasecmp(name, "log_directory") == 0 && is_missing(clone, value));
}

/*
 * Read the leader's configuration.  On failure, returns false and keeps what was read before.  The
 * error is logged only if there is nothing to keep.
 */
bool
leader_config_read(const Clone *clone, PGconn *conn)
{
	const char *has_own_files = clone->server.config_directory != NULL ? "true" : "false";
	PGresult   *rows = query(conn, configuration_sql, 0, NULL, STATEMENT_TIMEOUT_MS, NULL, NULL);
	bool		is_complete = !has_sqlstate(rows, SQLSTATE_UNDEFINED_FUNCTION) &&
		!has_sqlstate(rows, SQLSTATE_UNDEFINED_TABLE) &&
		!has_sqlstate(rows, SQLSTATE_INSUFFICIENT_PRIVILEGE);

	if (!is_complete)
		rows = query(conn, old_configuration_sql, 1, &has_own_files, STATEMENT_TIMEOUT_MS, NULL,
					 NULL);
	if (PQresultStatus(rows) != PGRES_TUPLES_OK)
	{
		if (leader.rows == NULL && rows != NULL)
			report_sql_error(rows);
		return false;
	}
	memset(&leader, 0, sizeof(leader));
	leader.rows = rows;
	leader.is_complete = is_complete;
	for (int i = 0; i < PQntuples(rows); i++)
	{
		const char *source = result_field(rows, i, "source");
		const char *name = result_field(rows, i, "name");
		const char *value = result_field(rows, i, "value");

		if (name == NULL || value == NULL)
			continue;
		settings_put(&leader.effective, name, value);
		if (strcmp(source, "cluster") != 0)
			settings_put(strcmp(source, "auto") == 0 ? &leader.altered : &leader.files, name, value);
		if (is_true(result_field(rows, i, "in_backup")))
			settings_put(&leader.in_backup, name, value);
	}
	return true;
}

/* ---- the files of this host ---- */

static void read_host_file(const Clone *clone, const char *path, int depth, HostConfig *host);

/* Read the files that an include directive names.  Returns false if the server would miss them. */
static bool
read_included(const Clone *clone, const char *from, const char *directive, const char *target,
			  int depth, HostConfig *host)
{
	char	   *path = pg_strdup(from);
	char	  **names;

	get_parent_directory(path);
	path = resolve_in_directory(path, target);
	if (access(path, F_OK) != 0)
		return pg_strcasecmp(directive, "include_if_exists") == 0;
	if (pg_strcasecmp(directive, "include_dir") != 0)
		read_host_file(clone, path, depth + 1, host);
	else if ((names = pgfnames(path)) != NULL)
	{
		size_t		count = 0;

		while (names[count] != NULL)
			count++;
		qsort(names, count, sizeof(char *), pg_qsort_strcmp);
		for (size_t i = 0; i < count; i++)
			if (fnmatch("*.conf", names[i], FNM_PERIOD) == 0)
				read_host_file(clone, psprintf("%s/%s", path, names[i]), depth + 1, host);
	}
	return true;
}

/* Add a line of postgresql.conf to *host.  Returns false if the line has to be disabled. */
static bool
add_main_setting(const Clone *clone, const char *name, const char *value, HostConfig *host)
{
	static const char *const locations[] = {"data_directory", "hba_file", "ident_file", NULL};
	const char *wanted = settings_get(&leader.files, name);

	if (!host->is_own && matches(locations, name) &&
		!path_is_prefix_of_path(clone->server.directory, value) &&
		(is_missing(clone, value) || path_is_prefix_of_path(clone->leader_directory, value)))
		return false;
	if (matches(host_settings, name) ||
		(host->is_own && (settings_get(&host->replaceable, name) != NULL ||
						  !matches(generated_settings, psprintf("%s %s", name, value)))))
	{
		settings_put(&host->own, name, value);
		return true;
	}
	settings_put(&host->replaceable, name, value);
	return wanted != NULL ? strcmp(wanted, value) == 0 : !leader.is_complete;
}

static void
read_host_file(const Clone *clone, const char *path, int depth, HostConfig *host)
{
	static const char *const directives[] = {"include", "include_dir", "include_if_exists", NULL};
	char	   *text = depth <= INCLUDE_DEPTH_MAX ? file_read_if_possible(path) : NULL;
	char	   *line;

	while ((line = strsep(&text, "\n")) != NULL && (text != NULL || line[0] != '\0'))
	{
		char	   *name;
		char	   *value;
		bool		stays = true;

		if (config_parse_setting(line, true, &name, &value) != NULL)
			name = NULL;
		else if (matches(directives, name))
			stays = read_included(clone, path, name, value, depth, host) ||
				clone->server.config_directory != NULL;
		else if (depth == 0)
			stays = add_main_setting(clone, name, value, host);
		else
			settings_put(&host->own, name, value);
		if (depth == 0)
			appendPQExpBuffer(host->text, "%s%s\n", stays ? "" : DISABLED, line);
	}
}

static HostConfig *
read_host_config(const Clone *clone, const char *path)
{
	HostConfig *host = pg_malloc0(sizeof(HostConfig));

	host->is_own = clone->has_own_config;
	host->text = createPQExpBuffer();
	read_host_file(clone, path, 0, host);
	return host;
}

/* Return true if a configuration file of the new member sets this parameter. */
bool
clone_config_sets(const Clone *clone, const char *name)
{
	const HostConfig *host = read_host_config(clone, server_config_file(&clone->server));

	return settings_get(&host->own, name) != NULL ||
		config_system_value(clone->server.directory, name) != NULL;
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
	static const char *const ssl_files[] = {"ssl_ca_file", "ssl_crl_file", "ssl_cert_file", "ssl_key_file", NULL};
	const char *sockets = settings_get(settings, "unix_socket_directories");

	for (int i = 0; uses_ssl && !is_snakeoil_certificate(settings_get(settings, "ssl_cert_file")) &&
		 i < settings->count; i++)
	{
		if (matches(ssl_files, settings->names[i]) && is_missing(clone, settings->values[i]))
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
	PQExpBuffer text = createPQExpBuffer();
	int			fd = memfd_create("pg_quorum", 0);
	const char *blocks;
	const char *huge_pages;
	size_t		size;

	conf_append_settings(text, settings);
	if (fd < 0 || write(fd, text->data, text->len) != (ssize_t) text->len)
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

/*
 * Store in *inherited the leader's values that will take effect on the new member.  Returns false
 * after logging an error if the server could not start with them on this host.
 */
bool
leader_config_check(const Clone *clone, PGconn *conn, Settings *inherited)
{
	static const char *const copied_paths[] = {"ssl_*_file", "unix_socket_directories", NULL};
	const char *path = clone->has_own_config ? server_config_file(&clone->server) : "";
	const HostConfig *host = read_host_config(clone, path);
	char	   *ignored;

	for (int i = 0; i < leader.effective.count; i++)
	{
		const char *name = leader.effective.names[i];
		const char *value = leader.effective.values[i];
		bool		is_copied = !clone->has_own_config && matches(copied_paths, name) &&
			is_same_value(settings_get(&leader.in_backup, name), value);
		const char *altered =
			clone->restored ? config_system_value(clone->server.directory, name) : NULL;

		/* An existing standby keeps what ALTER SYSTEM has set there. */
		if (altered != NULL && strcmp(altered, value) != 0)
			continue;

		/* The limit for max_stack_depth is that of the service, which we do not know. */
		if (settings_get(&host->own, name) == NULL && settings_get(&clone->extra, name) == NULL &&
			(is_copied || !is_host_setting(clone, name, value)) && pg_strcasecmp(name, "max_stack_depth") != 0)
			settings_add(inherited, name, value);
	}
	return server_address(clone->server.directory, &ignored, &ignored) ||
		(check_paths(clone, inherited, is_true(sql_get_value(conn, "SELECT current_setting('ssl')::bool"))) &&
		 check_values(inherited));
}

/* ---- writing ---- */

/* Values may contain passwords, so we print only names. */
static void
print_names(const char *title, const Settings *settings)
{
	for (int i = 0; i < settings->count; i++)
		printf("%s%s%s", i == 0 ? title : ", ", settings->names[i], i + 1 == settings->count ? "\n" : "");
}

/* Do in postgresql.auto.conf what ALTER SYSTEM has done on the leader, except to own settings. */
static void
inherit_altered(const Clone *clone, const HostConfig *host, Settings *kept, Settings *settings)
{
	const char *dropped[SETTINGS_MAX + 1] = {NULL};
	Settings	added = {0};
	bool		is_conf_writable = access(server_config_file(&clone->server), W_OK) == 0;
	int			count = 0;

	for (int i = 0; i < leader.altered.count; i++)
	{
		const char *name = leader.altered.names[i];
		const char *value = leader.altered.values[i];
		const char *own = host->is_own ? settings_get(&host->own, name) : NULL;

		if (is_host_setting(clone, name, value) ||
			settings_get(&clone->leader_settings, name) != NULL)
			continue;

		/* Without a Debian cluster, the own files may be a copy that the leader overrides too. */
		if (own != NULL && clone->server.config_directory != NULL && !clone->restored &&
			!is_same_value(own, settings_get(&leader.files, name)))
		{
			dropped[count++] = name;
			settings_put(kept, name, own);
		}
		else if (config_system_value(clone->server.directory, name) == NULL &&
				 (own == NULL || is_same_value(own, settings_get(&leader.files, name))))
			settings_add(&added, name, value);
	}
	conf_update_file(psprintf("%s/postgresql.auto.conf", clone->server.directory), dropped, &added);
	print_names("taken from the leader, in postgresql.auto.conf: ", &added);

	/* The values that all members must share outrank the files, but only if those differ. */
	for (int i = 0; i < clone->leader_settings.count; i++)
	{
		const char *name = clone->leader_settings.names[i];
		const char *here = config_system_value(clone->server.directory, name);

		if (here == NULL && (here = settings_get(&host->own, name)) == NULL)
			here = settings_get(&leader.files, name);
		if (!is_conf_writable || matches(host_settings, name) ||
			!is_same_value(here, clone->leader_settings.values[i]))
			settings_add(settings, name, clone->leader_settings.values[i]);
	}
}

/* Name the settings that may contain a password, if every user can read the file. */
static void
print_exposed_names(const char *path, const Settings *taken)
{
	static const char *const confidential[] = {"*_command", "*.*", NULL};
	Settings	exposed = {0};
	struct stat status;

	if (stat(path, &status) != 0 || (status.st_mode & S_IROTH) == 0)
		return;
	for (int i = 0; i < taken->count; i++)
	{
		if (matches(confidential, taken->names[i]))
			settings_add(&exposed, taken->names[i], taken->values[i]);
	}
	print_names("every user can read that file, so move these if they contain secrets: ", &exposed);
}

/*
 * Write the leader's settings to the new member's files, and print their names.  Adds those to
 * *settings that the caller has to write to postgresql.auto.conf.  Returns true if postgresql.conf
 * has changed.
 */
bool
leader_config_write_settings(const Clone *clone, Settings *settings)
{
	const char *path = server_config_file(&clone->server);
	const HostConfig *host = read_host_config(clone, path);
	PQExpBuffer text = createPQExpBuffer();
	Settings	taken = {0};
	Settings	kept = {0};
	Settings	left_out = {0};
	bool		changed;

	for (int i = 0; i < leader.files.count; i++)
	{
		const char *name = leader.files.names[i];
		const char *value = leader.files.values[i];
		const char *own = settings_get(&host->own, name);

		if (is_same_value(own != NULL ? own : settings_get(&host->replaceable, name), value))
			continue;
		if (is_host_setting(clone, name, value))
			settings_add(&left_out, name, value);
		else if (own == NULL || settings_get(&clone->leader_settings, name) == NULL)
			settings_add(own == NULL ? &taken : &kept, name, value);
	}
	if (taken.count > 0)
		appendPQExpBufferStr(text, "# Taken from the leader by pg_quorum join.  Later lines take precedence.\n");
	conf_append_settings(text, &taken);
	appendPQExpBuffer(text, "%s%s", taken.count > 0 ? "\n" : "", host->text->data);
	changed = !is_same_value(text->data, file_read_text_if_exists(path));
	if (changed && access(path, W_OK) != 0 && errno != ENOENT)
	{
		print_names(psprintf("not taken from the leader, because %s is read-only: ", path), &taken);
		changed = false;
	}
	else if (changed)
	{
		file_write_durably_or_exit(path, text->data);
		print_names(psprintf("taken from the leader, in %s: ", path), &taken);
		print_exposed_names(path, &taken);
	}
	inherit_altered(clone, host, &kept, settings);
	print_names("kept as set on this host: ", &kept);
	print_names("left out as specific to a host: ", &left_out);
	return changed;
}

/* Return the first row of that source from "start" on that equals "line" (NULL = any), or -1. */
static int
find_rule(const char *source, const char *line, int start)
{
	for (int i = start; i < PQntuples(leader.rows); i++)
	{
		if (strcmp(result_field(leader.rows, i, "source"), source) == 0 &&
			(line == NULL || config_hba_rules_equal(result_field(leader.rows, i, "value"), line)))
			return i;
	}
	return -1;
}

/* Append the leader's lines before row "end" that are not marked in "present", and mark them. */
static int
append_missing_rules(PQExpBuffer text, const char *source, bool *present, int end)
{
	int			count = 0;

	for (int i = -1; (i = find_rule(source, NULL, i + 1)) >= 0 && i < end; present[i] = true)
	{
		if (!present[i])
			appendPQExpBuffer(text, "%s\n", result_field(leader.rows, i, "value"));
		count += !present[i];
	}
	return count;
}

/* Mark the leader's lines that are in "text".  Returns false at a line that refers to a file. */
static bool
mark_present_rules(const char *source, const char *text, bool allow_files, bool *present)
{
	char	   *rest = pg_strdup(text);
	char	   *line;

	while ((line = strsep(&rest, "\n")) != NULL)
	{
		if (!allow_files && config_hba_line_refers_to_file(line))
			return false;
		for (int i = -1; !config_line_is_empty(line) && (i = find_rule(source, line, i + 1)) >= 0;)
			present[i] = true;
	}
	return true;
}

/* Append the missing rules for the members' own roles, which no rule of this host may shadow. */
static int
append_member_rules(PQExpBuffer text, bool *present)
{
	int			count = 0;

	for (int i = -1; (i = find_rule("hba", NULL, i + 1)) >= 0;)
	{
		const char *rule = result_field(leader.rows, i, "value");

		if (present[i] ||
			(strstr(rule, " " REPLICATION_ROLE " ") == NULL && strstr(rule, PROXY_ROLE) == NULL))
			continue;
		appendPQExpBuffer(text, "%s\n", rule);
		present[i] = true;
		count++;
	}
	return count;
}

static bool
is_generated_rule(const char *line)
{
	for (int i = 0; generated_rules[i] != NULL; i++)
		if (config_hba_rules_equal(line, generated_rules[i]))
			return true;
	return false;
}

/*
 * Add the leader's lines to the pg_hba.conf or pg_ident.conf at "path"; "source" is "hba" or
 * "ident".  The first matching rule wins, so each one goes before the next line that both files
 * have.  Lines that the leader lacks are disabled if they were generated, or are an outdated copy.
 */
void
leader_config_write_rules(const Clone *clone, const char *source, const char *path)
{
	const char *old = file_read_text_if_exists(path);
	char	   *rest = config_join_continued_lines(old != NULL ? old : "");
	const char *block = strstr(rest, PGQ_HBA_BEGIN);
	char	   *lines = block != NULL ? pnstrdup(rest, block - rest) : rest;
	bool	   *present = pg_malloc0(PQntuples(leader.rows) + 1);
	PQExpBuffer text = createPQExpBuffer();
	bool		is_copy = !clone->has_own_config &&
		path_is_prefix_of_path(clone->server.directory, path);
	const char *leader_path = settings_get(&leader.effective, psprintf("%s_file", source));
	bool		is_outdated = is_copy && leader_path != NULL && strcmp(leader_path, path) != 0;
	int			taken = 0;
	int			disabled = 0;
	char	   *line;

	if (find_rule(source, NULL, 0) < 0)
	{
		if (!leader.is_complete && clone->server.config_directory != NULL &&
			strcmp(source, "hba") == 0)
			printf("not taken from the leader, because quorum.get_configuration() is not available: "
				   "pg_hba.conf, pg_ident.conf\n");
		return;
	}
	for (int i = -1; is_copy && (i = find_rule(source, NULL, i + 1)) >= 0;)
		is_outdated |= !is_true(result_field(leader.rows, i, "in_backup"));

	/* We do not know which rules the other files have.  "pg_quorum check" compares them. */
	if (!mark_present_rules(source, lines, is_outdated, present))
	{
		if (!is_copy)
			printf("kept as set on this host: %s, which includes other files\n", path);
		return;
	}
	if (block != NULL && strstr(block, PGQ_HBA_END) != NULL)
		(void) mark_present_rules(source, strstr(block, PGQ_HBA_END), true, present);
	if (strcmp(source, "hba") == 0 && !is_copy)
		taken = append_member_rules(text, present);
	for (rest = lines; (line = strsep(&rest, "\n")) != NULL && (rest != NULL || line[0] != '\0');)
	{
		int			row = config_line_is_empty(line) ? 0 : find_rule(source, line, 0);
		bool		is_obsolete = row < 0 && (is_outdated || is_generated_rule(line));

		taken += append_missing_rules(text, source, present, row);
		disabled += is_obsolete;
		appendPQExpBuffer(text, "%s%s\n", is_obsolete ? DISABLED : "", line);
	}
	taken += append_missing_rules(text, source, present, PQntuples(leader.rows));
	if (taken + disabled == 0)
		return;
	if (!is_copy && old != NULL && access(path, W_OK) != 0)
	{
		printf("not taken from the leader, because %s is read-only: %d line%s\n", path, taken, taken == 1 ? "" : "s");
		return;
	}
	file_write_durably_or_exit(path, psprintf("%s%s", text->data, block != NULL ? block : ""));
	printf("taken from the leader, in %s: %d line%s\n", path, taken, taken == 1 ? "" : "s");
}
