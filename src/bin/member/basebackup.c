/*
 * basebackup.c
 *	  Copies the leader with pg_basebackup, then gives the copy its own identity.
 *
 * Not here: the order of joining, and what is asked of the leader (cmd_join.c).
 */
#include "basebackup.h"

#include <sys/mman.h>
#include <unistd.h>

#include "catalog/pg_control.h"
#include "common/controldata_utils.h"
#include "common/file_utils.h"
#include "fe_utils/string_utils.h"
#include "bin/base/connect.h"
#include "bin/base/clean_environment.h"
#include "bin/host/member_files.h"
#include "target_directories.h"
#include "net/join_marker.h"
#include "interrupted_clone.h"

#define AUTO_CONF "postgresql.auto.conf"
#define BAR_CELLS 30

/* Of one node only: a copy must not have them. */
static const char *const node_local_settings[] = {
	"quorum.node_name", "quorum.address", "quorum.secret_file", "quorum.priority",
	"primary_conninfo", "primary_slot_name", "promote_trigger_file", "recovery_target",
	"recovery_target_action", "recovery_target_inclusive", "recovery_target_lsn",
	"recovery_target_name", "recovery_target_time", "recovery_target_xid",
	"synchronous_standby_names", "recovery_target_timeline", "port", "listen_addresses",
	"data_directory", "config_file", "hba_file", "ident_file", "external_pid_file",
	"quorum.http_address", "quorum.replay_delay", NULL
};

/*
 * Of the cluster, or such that a standby may not have less than its primary.  As they were
 * written: quorum.lease_duration is shown as a time, also when it is auto.
 */
static const char leader_settings_sql[] =
"SELECT name, reset_val AS setting FROM pg_catalog.pg_settings WHERE name IN ('shared_preload_libraries',"
" 'wal_level', 'wal_log_hints', 'max_connections', 'max_worker_processes', 'max_wal_senders',"
" 'max_replication_slots', 'max_active_replication_origins', 'max_prepared_transactions',"
" 'max_locks_per_transaction',"
" 'quorum.lease_duration', 'quorum.heartbeat_interval', 'quorum.promotion_limit',"
" 'quorum.death_proof', 'quorum.allow_local_commit', 'quorum.conninfo') AND source <> 'default'"
" ORDER BY name";

bool
clone_read_leader_settings(Clone *clone, PGconn *leader)
{
	PGresult   *rows = query_checked(leader, leader_settings_sql, 0, NULL, 10000);
	PGresult   *mode = query_checked(leader, "SELECT pg_catalog.current_setting('data_directory_mode')"
								" AS mode", 0, NULL, 10000);
	bool		read = rows != NULL && mode != NULL;

	for (int i = 0; read && i < PQntuples(rows); i++)
		settings_add(&clone->leader_settings, pg_strdup(result_field(rows, i, "name")),
					 pg_strdup(result_field(rows, i, "setting")));
	if (read)
		clone->leader_mode = (unsigned int) strtoul(result_field(mode, 0, "mode"), NULL, 8);
	PQclear(rows);
	PQclear(mode);
	return read;
}

static char *
path_in_data_directory(const Clone *clone, const char *name)
{
	return psprintf("%s/%s", clone->server.directory, name);
}

/*
 * The mark of a copy that is no member yet: the name of the node in the first line, then the
 * settings as they were copied, from which a later run begins again.
 */
static void
write_join_marker(const Clone *clone)
{
	char	   *copied = file_read(path_in_data_directory(clone, AUTO_CONF));

	file_write(path_in_data_directory(clone, PGQ_JOIN_MARKER_FILE),
			   psprintf("%s\n%s", clone->name, copied != NULL ? copied : ""));
}

/* The settings as they were copied; NULL when no copy for this node is there. */
static char *
read_settings_from_marker(const Clone *clone)
{
	char	   *marker = file_read(path_in_data_directory(clone, PGQ_JOIN_MARKER_FILE));
	char	   *name = marker != NULL ? strsep(&marker, "\n") : NULL;

	return name != NULL && strcmp(name, clone->name) == 0 ? marker : NULL;
}

bool
clone_has_join_marker(const Clone *clone)
{
	return read_settings_from_marker(clone) != NULL;
}

void
clone_remove_join_marker(const Clone *clone)
{
	(void) unlink(path_in_data_directory(clone, PGQ_JOIN_MARKER_FILE));
	clone_remove_lock_file(clone);		/* a run that was killed may have left that */
}

/* ---- copying ---------------------------------------------------------------------------- */

/*
 * "  1234/56789 kB (2%), 0/1 tablespace", as pg_basebackup --progress writes it.  What the server
 * says begins with a severity, in any language, and two blanks: then its disk is full, not ours.
 */
static bool
process_basebackup_line(const char *line, void *arg)
{
	bool	   *disk_full = arg;
	unsigned long long done;
	unsigned long long total;
	char		bar[BAR_CELLS + 1];
	int			percent;

	*disk_full |= strstr(line, strerror(ENOSPC)) != NULL && strstr(line, ":  ") == NULL;
	if (sscanf(line, " %llu/%llu kB (%d%%)", &done, &total, &percent) != 3)
		return strncmp(line, "waiting for checkpoint", 22) == 0;
	if (!isatty(STDERR_FILENO))
		return true;
	for (int i = 0; i < BAR_CELLS; i++)
		bar[i] = i * 100 < percent * BAR_CELLS ? '#' : '.';
	bar[BAR_CELLS] = '\0';
	fprintf(stderr, "\r  %s %3d %%  %llu of %llu MB", bar, Min(percent, 100), done / 1024,
			total / 1024);
	return true;
}

/*
 * Connection options for libpq; a password never appears among them.  What else libpq takes for
 * secret goes to `secrets` instead, as lines of a service file, unless that is NULL.
 */
static char *
build_source_conninfo(const Clone *clone, const Token *token, const char *passfile, PQExpBuffer secrets)
{
	PQExpBuffer text = createPQExpBuffer();
	PQconninfoOption *options =
		PQconninfoParse(token->conninfo != NULL ? token->conninfo : "", NULL);

	for (PQconninfoOption *o = options; o != NULL && o->keyword != NULL; o++)
	{
		if (o->val == NULL || strcmp(o->keyword, "user") == 0 ||
			strcmp(o->keyword, "passfile") == 0 || strcmp(o->keyword, "password") == 0)
			continue;
		if (secrets != NULL && strcmp(o->dispchar, "*") == 0)
		{
			appendPQExpBuffer(secrets, "%s=%s\n", o->keyword, o->val);
			continue;
		}
		appendPQExpBuffer(text, "%s=", o->keyword);
		appendConnStrVal(text, o->val);
		appendPQExpBufferChar(text, ' ');
	}
	PQconninfoFree(options);
	appendPQExpBufferStr(text, "host=");
	appendConnStrVal(text, clone->source_host);
	appendPQExpBufferStr(text, " port=");
	appendConnStrVal(text, clone->source_port);
	appendPQExpBufferStr(text, " user=");
	appendConnStrVal(text, token->user);
	if (passfile != NULL)
	{
		appendPQExpBufferStr(text, " passfile=");
		appendConnStrVal(text, passfile);
	}
	return text->data;
}

static void
set_or_unset_env(const char *name, const char *value)
{
	if (value != NULL)
		setenv(name, value, 1);
	else
		unsetenv(name);
}

/* What the service that conninfo or the environment names stands for, as lines of such a file. */
static void
append_service_options(PQExpBuffer text, const char *conninfo)
{
	const char *named = getenv("PGSERVICE");
	char	   *before = named != NULL ? pg_strdup(named) : NULL;
	PQconninfoOption *given = PQconninfoParse(conninfo, NULL);
	PQconninfoOption *options;

	for (PQconninfoOption *o = given; o != NULL && o->keyword != NULL; o++)
	{
		if (strcmp(o->keyword, "service") == 0 && o->val != NULL)
			setenv("PGSERVICE", o->val, 1);
	}
	options = getenv("PGSERVICE") != NULL ? PQconndefaults() : NULL;
	set_or_unset_env("PGSERVICE", before);
	for (PQconninfoOption *o = options; o != NULL && o->keyword != NULL; o++)
	{
		if (o->val != NULL && o->val[0] != '\0' && strncmp(o->keyword, "service", 7) != 0)
			appendPQExpBuffer(text, "%s=%s\n", o->keyword, o->val);
	}
	PQconninfoFree(given);
	PQconninfoFree(options);
}

/*
 * Everyone on this host sees the arguments of a program.  Secrets among the options are in a
 * service file of its own: one in memory, without a name, which ends with the processes that have
 * it open.  Libpq reads one service file only, so what another one says has to be in it, too.
 */
static bool
run_with_secret_service_file(const char **arguments, int conninfo_index, PQExpBuffer secrets, bool *disk_full)
{
	const char *file = getenv("PGSERVICEFILE");
	char	   *before = file != NULL ? pg_strdup(file) : NULL;
	int			fd = memfd_create("pg_quorum", 0);
	PQExpBuffer text = createPQExpBuffer();
	bool		done;

	appendPQExpBuffer(text, "[pg_quorum]\n%s", secrets->data);
	append_service_options(text, arguments[conninfo_index]);
	if (fd < 0 || write(fd, text->data, text->len) != (ssize_t) text->len)
		pg_fatal("could not write to memory: %m");
	arguments[conninfo_index] = psprintf("%s service=pg_quorum", arguments[conninfo_index]);
	setenv("PGSERVICEFILE", psprintf("/proc/self/fd/%d", fd), 1);
	done = run_program(arguments, process_basebackup_line, disk_full);
	set_or_unset_env("PGSERVICEFILE", before);
	close(fd);
	destroyPQExpBuffer(text);
	return done;
}

static bool
run_pg_basebackup(Clone *clone, const Token *token)
{
	PQExpBuffer secrets = createPQExpBuffer();
	const char *arguments[FORWARDED_OPTIONS_MAX + 16] = {program("pg_basebackup"), "-d",
		build_source_conninfo(clone, token, NULL, secrets), "-D", clone->server.directory, "-X",
	"stream", "-c", "fast", "--progress", "--no-password", "--label", clone_create_lock_file(clone)};
	int			count = 13;
	bool		copied;

	for (int i = 0; i < clone->basebackup_options.count; i++)
		arguments[count++] = clone->basebackup_options.arguments[i];
	if (clone->wal_directory != NULL)
		arguments[count++] = psprintf("--waldir=%s", clone->wal_directory);

	/* Only its owner sees the environment of a process, and it leaves no file behind. */
	libpq_env_hide();
	if (token->password != NULL)
		setenv("PGPASSWORD", token->password, 1);
	clone->disk_full = false;
	copied = secrets->len == 0 ? run_program(arguments, process_basebackup_line, &clone->disk_full) :
		run_with_secret_service_file(arguments, 2, secrets, &clone->disk_full);
	unsetenv("PGPASSWORD");
	libpq_env_restore();
	if (isatty(STDERR_FILENO))
		fputc('\n', stderr);
	destroyPQExpBuffer(secrets);
	return copied;
}

/* ---- its own identity ------------------------------------------------------------------- */

static void
remove_source_member_files(const Clone *clone)
{
	/* State, journal and history belong to the node the copy was made of. */
	static const char *const names[] = {"pg_quorum", "server.log", "server.log.1",
	"postmaster.opts"};

	for (size_t i = 0; i < lengthof(names); i++)
	{
		const char *arguments[] = {"/bin/rm", "-rf", path_in_data_directory(clone, names[i]), NULL};

		(void) run_program(arguments, NULL, NULL);
	}
}

/* True when they differ from those that are there. */
static bool
write_auto_conf(const Clone *clone, const Token *token)
{
	static const char *const restore_command[] = {"restore_command", NULL};
	char	   *before = file_read(path_in_data_directory(clone, AUTO_CONF));
	Settings	settings = clone->leader_settings;
	Settings	none = {0};
	const char *listen = "";

	file_write(path_in_data_directory(clone, AUTO_CONF), read_settings_from_marker(clone));
	conf_update_file(path_in_data_directory(clone, AUTO_CONF), node_local_settings, &none);
	/* A backup may begin before what the leader still has: its tool has the way to the archive. */
	if (!clone->restored)
		conf_update_file(path_in_data_directory(clone, AUTO_CONF), restore_command, &none);
	if (clone->server.config_directory != NULL)
		listen = server_setting(&clone->server, "listen_addresses");
	listen = needed_listen_addresses(clone->host, listen != NULL ? listen : "localhost");
	if (listen != NULL)
		settings_add(&settings, "listen_addresses", listen);
	settings_add(&settings, "port", psprintf("%d", clone->pg_port));
	settings_add(&settings, "quorum.node_name", clone->name);
	settings_add(&settings, "quorum.address", clone->address);
	settings_add(&settings, "quorum.secret_file", SECRET_FILE);
	settings_add(&settings, "primary_conninfo",
				 build_source_conninfo(clone, token, token->password != NULL ? PASSWORD_FILE : NULL,
								 NULL));
	log_add_collector_settings(&clone->server, &settings);
	for (int i = 0; i < clone->extra.count; i++)
		settings_add(&settings, clone->extra.names[i], clone->extra.values[i]);
	conf_update_file(path_in_data_directory(clone, AUTO_CONF), NULL, &settings);
	return before == NULL || strcmp(before, file_read(path_in_data_directory(clone, AUTO_CONF))) != 0;
}

static void
write_hba_and_missing_config(const Clone *clone, const Token *token)
{
	char	   *directory = pg_strdup(clone->server.config_directory ?
									 clone->server.config_directory : clone->server.directory);
	char	   *hba = psprintf("%s/pg_hba.conf", directory);

	/* only a copy of the leader has its lines: restored data may be those of an old standby */
	bool		own_hba = access(hba, F_OK) != 0 || clone->server.config_directory != NULL ||
		clone->restored;

	conf_create_missing_files(directory);
	(void) hba_allow_members(hba, token->user, token->dbname, clone->networks,
					 clone->network_count + (own_hba ? clone->member_count : 0));
}

bool
clone_take_base_backup(Clone *clone, const Token *token)
{
	if (!run_pg_basebackup(clone, token))
	{
		(void) clone_clean_up_interrupted(clone);
		target_dirs_remove_partial(clone);
		return false;
	}
	remove_source_member_files(clone);
	file_write(path_in_data_directory(clone, "standby.signal"), "");
	write_join_marker(clone);
	clone_remove_lock_file(clone);
	return true;
}

/* Only recovery from the backup's label, or one that went on before, leads to the leader's log. */
static bool
check_restored_backup(const Clone *clone, const char *system_id)
{
	const char *directory = clone->server.directory;
	bool		intact = false;
	ControlFileData *control = access(path_in_data_directory(clone, "global/pg_control"), R_OK) == 0 ?
		get_controlfile(directory, &intact) : NULL;

	if (control == NULL || !intact)
		return refuse("there is no backup in \"%s\"",
					  "Restore one there first, or leave --restored out to copy the leader.",
					  directory);
	if (control->system_identifier != strtoull(system_id, NULL, 10))
	{
		pg_log_error("the backup in \"%s\" is that of another cluster", directory);
		pg_log_error_detail("Its system identifier is " UINT64_FORMAT ", that of the leader is %s.",
							control->system_identifier, system_id);
		pg_log_error_hint("Restore one of this cluster, or leave --restored out to copy the leader.");
		return false;
	}
	if (access(path_in_data_directory(clone, "backup_label"), F_OK) == 0 ||
		control->state == DB_SHUTDOWNED_IN_RECOVERY || control->state == DB_IN_ARCHIVE_RECOVERY)
		return true;
	pg_log_error("what is in \"%s\" is no backup that was restored", directory);
	pg_log_error_detail("It has no backup_label, and was a primary when it ended.");
	pg_log_error_hint("Leave --restored out, and use --overwrite, to copy the leader.");
	return false;
}

bool
clone_adopt_restored_backup(const Clone *clone, PGconn *leader)
{
	PGresult   *rows = query_checked(leader, "SELECT system_identifier FROM pg_catalog.pg_control_system()",
								0, NULL, 10000);
	char	   *host;
	char	   *port;
	bool		valid;

	if (rows == NULL)
		return false;
	if (server_address(clone->server.directory, &host, &port))
		return refuse("a server runs in \"%s\"", "Stop it first.", clone->server.directory);
	valid = check_restored_backup(clone, result_field(rows, 0, "system_identifier"));
	PQclear(rows);
	if (!valid)
		return false;
	remove_source_member_files(clone);
	(void) unlink(path_in_data_directory(clone, "recovery.signal"));
	file_write(path_in_data_directory(clone, "standby.signal"), "");
	write_join_marker(clone);
	return true;
}

bool
clone_configure(const Clone *clone, const Token *token)
{
	char	   *secret = psprintf("%s\n", token->secret);
	char	   *before = file_read(path_in_data_directory(clone, SECRET_FILE));
	bool		changed = write_auto_conf(clone, token) || before == NULL ||
		strcmp(before, secret) != 0;

	file_write_secret(path_in_data_directory(clone, SECRET_FILE), secret);
	if (token->password != NULL)
		passfile_write(clone->server.directory, token->user, token->password);
	write_hba_and_missing_config(clone, token);
	return changed;
}
