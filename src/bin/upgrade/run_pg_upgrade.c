/*
 * run_pg_upgrade.c
 *	  Turns the physical copy, or the server itself, into a server of the new release.
 *
 * pg_upgrade links the files of the tables, so this takes as long as there are tables, not as they
 * are large.  The result gets its name at the end: a directory of that name is complete.
 */
#include "prepare.h"

#include <fcntl.h>
#include <signal.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#define END_MS			120000
#define AHEAD			256		/* in 4 GB, so 1 TB */

/* ---- pg_upgrade ------------------------------------------------------------------------- */

/* Held by whoever has this descriptor, so also by pg_upgrade and its servers when we are killed. */
static int
open_lock(const Prepare *prepare)
{
	int			fd = open(prepare->work, O_RDONLY);

	if (fd < 0)
		pg_fatal("could not open directory \"%s\": %m", prepare->work);
	return fd;
}

/* In place the server of the cluster may run in the old directory; it has sockets of its own. */
static void
stop_server_of_upgrade(const Prepare *prepare, const char *directory, bool any)
{
	char	   *host;
	char	   *port;

	if (server_address(directory, &host, &port) && (any || strcmp(host, prepare->sockets) == 0))
		(void) kill(atoi(pid_file_line(directory, 1)), SIGINT);
}

/* What an interrupted run has started would go on with these files. */
static void
end_earlier_upgrade(const Prepare *prepare, const char *old)
{
	int			fd = open_lock(prepare);
	int64		until = monotonic_ms() + END_MS;

	while (flock(fd, LOCK_EX | LOCK_NB) != 0)
	{
		if (monotonic_ms() > until)
			pg_fatal("an earlier run of pg_upgrade still uses \"%s\"", old);
		stop_server_of_upgrade(prepare, old, !prepare->major.in_place);
		stop_server_of_upgrade(prepare, prepare_path(prepare->work, "new"), true);
		pg_usleep(200 * 1000);
	}
	close(fd);
}

/* What a run has left that was interrupted here: the old files are as they were. */
void
convert_clear_away(const Prepare *prepare, const char *old)
{
	char	   *control = prepare_path(old, "global/pg_control");

	end_earlier_upgrade(prepare, old);
	place_remove(prepare_path(prepare->work, "new"));
	place_remove_tablespaces(old, psprintf("PG_%d_*", prepare->major.release), false);
	if (access(control, F_OK) != 0)
		(void) rename(psprintf("%s.old", control), control);
}

bool
convert_upgrade(const Prepare *prepare, const char *old, const char *directory)
{
	char	   *old_bindir = pg_strdup(program("postgres"));
	int			jobs = Min((int) sysconf(_SC_NPROCESSORS_ONLN), prepare->database_count + 1);
	const char *arguments[] = {psprintf("%s/pg_upgrade", prepare->major.bindir), "--link",
		"--old-bindir", old_bindir, "--new-bindir", prepare->major.bindir,
		"--old-datadir", old, "--new-datadir", directory,
		"--old-port", "50432", "--new-port", "50433", "--jobs", psprintf("%d", jobs),
		"--username", prepare->owner, "--socketdir", prepare->sockets,
		prepare->major.in_place ? "--old-options" : NULL,
		psprintf("-c config_file=%s/old.conf", prepare->work),
	prepare->major.release >= 17 ? "--new-options" : NULL, "-c event_triggers=off", NULL};
	int			lock = open_lock(prepare);
	char	   *complaint;

	*strrchr(old_bindir, '/') = '\0';
	printf("%s: pg_upgrade %d\n", prepare->major.in_place ? "upgrading the server" : "upgrading the copy",
		   prepare->major.release);
	if (chdir(prepare->work) != 0 || flock(lock, LOCK_SH | LOCK_NB) != 0)
		pg_fatal("could not work in directory \"%s\": %m", prepare->work);
	complaint = major_run_upgrade(arguments, directory, "");
	close(lock);
	if (chdir("/") != 0 || complaint == NULL)
		return complaint == NULL;
	if (!interrupted())
	{
		pg_log_error("pg_upgrade %d refuses the %s: %s", prepare->major.release,
					 prepare->major.in_place ? "server" : "copy", complaint);
		if (!prepare->major.in_place)
			pg_log_error_hint("The cluster is as it was. Correct the cause there, then run this with --remove, "
						  "and again without.");
	}
	return false;
}

/*
 * A subscriber that has seen a position of the old cluster would skip whatever the new one writes
 * below it: so the new log begins 1 TB behind it.  Queues of applications remember numbers of
 * transactions (xid8) in the same way, and replication uses fewer of them than the old cluster: the
 * next epoch is ahead of these.
 */
static bool
set_ahead(const Prepare *prepare, const char *directory)
{
	unsigned int high;
	unsigned int low;
	const char *epoch = sql_get_value(prepare->major.leader,
									  "SELECT pg_catalog.div(pg_catalog.pg_snapshot_xmax("
									  "pg_catalog.pg_current_snapshot())::text::numeric, 4294967296) + 1");
	const char *arguments[] = {psprintf("%s/pg_resetwal", prepare->major.bindir), "-l", NULL, "-e", epoch,
	directory, NULL};

	if (epoch == NULL || sscanf(prepare->position, "%X/%X", &high, &low) != 2)
		return false;
	arguments[2] = psprintf("00000001%08X00000001", high + AHEAD);
	return run_program(arguments, NULL, NULL);
}

/* ---- configuration ---------------------------------------------------------------------- */

/*
 * What somebody has set in the old cluster.  Two clusters must not write into one archive, so the
 * new one has none.
 */
#define SETTINGS_QUESTION \
"SELECT name, pg_catalog.current_setting(name) AS value FROM pg_catalog.pg_settings" \
" WHERE source IN ('configuration file', 'command line') AND context <> 'internal'" \
" AND name !~ '(_file|_directories)$' AND name !~ '^((quorum.)?restore_|archive_|recovery_|primary_)'" \
" AND name <> ALL ('{port,data_directory,synchronous_standby_names," \
"synchronized_standby_slots,promote_trigger_file,quorum.node_name,quorum.address," \
"max_logical_replication_workers,max_worker_processes,max_replication_slots," \
"default_transaction_read_only}')" \
/* Debian's default is release and name */ \
" AND (name <> 'cluster_name' OR setting !~ '^[0-9]+/')"

/* Two servers on one host share nothing of it. */
#define NOT_OF_HOST \
" AND name !~ '_directory$' AND name <> ALL ('{listen_addresses,cluster_name," \
"quorum.http_address,quorum.priority}')"

const char convert_settings_question[] = SETTINGS_QUESTION NOT_OF_HOST;

/* Each database has a worker here that follows the old one, and a position that it has reached. */
static void
add_needs(const Prepare *prepare, Settings *settings)
{
	static const char *const names[] = {"max_logical_replication_workers", "max_worker_processes",
	"max_replication_slots"};

	int			more = prepare->major.in_place ? 0 : prepare->database_count + 2;
	char	   *slots;
	PGresult   *row;

	for (size_t i = 0; i < lengthof(names); i++)
		settings_add(settings, names[i],
					 sql_get_value(prepare->major.leader,
								   psprintf("SELECT pg_catalog.current_setting('%s')::int4 + %d", names[i],
											more)));
	slots = prepare->major.release < 18 ? NULL :
		sql_get_value(prepare->major.leader, "SELECT w.setting FROM pg_catalog.pg_settings w WHERE w.name = 'autovacuum_max_workers'"
					  " AND w.setting::int4 > coalesce(pg_catalog.current_setting('autovacuum_worker_slots', true)::int4, 16)");
	if (slots != NULL)			/* the limit of these workers, whose default is 16 */
		settings_add(settings, "autovacuum_worker_slots", slots);
	if (prepare->major.release >= 18)
		settings_add(settings, "max_active_replication_origins",
					 sql_get_value(prepare->major.leader,
								   psprintf("SELECT greatest(pg_catalog.current_setting("
											"'max_active_replication_origins', true)::int4,"
											" %d + pg_catalog.count(*)) FROM pg_catalog.pg_subscription",
											prepare->database_count + 10)));
	row = sql_get_rows(prepare->major.leader, major_data_question);
	if (row != NULL && major_knows_setting(&prepare->major, "output_plugin_libraries"))
		settings_add(settings, "output_plugin_libraries", pg_strdup(result_field(row, 0, "plugins")));
	PQclear(row);
}

/* For a file with that relative path. */
static void
make_parent(const char *directory, const char *name)
{
	char	   *parent = prepare_path(directory, name);

	get_parent_directory(parent);
	if (pg_mkdir_p(parent, S_IRWXU) != 0 && errno != EEXIST)
		pg_fatal("could not create directory \"%s\": %m", parent);
}

/* Certificates, as far as the member has its own. */
static void
add_certificates(const Prepare *prepare, const char *directory, Settings *settings)
{
	static const char *const names[] = {"ssl_cert_file", "ssl_key_file", "ssl_ca_file", "ssl_crl_file",
	"ssl_dh_params_file", "krb_server_keyfile"};

	for (size_t i = 0; i < lengthof(names); i++)
	{
		const char *value = server_setting(&prepare->major.server, names[i]);
		char	   *text;

		if (value == NULL || value[0] == '\0')
			continue;
		text = value[0] == '/' ? NULL :
			file_read_if_possible(prepare_path(prepare->major.server.directory, value));
		if (text != NULL)
		{
			make_parent(directory, value);
			file_write_secret(prepare_path(directory, value), text);
		}
		if (value[0] == '/' || text != NULL)
			settings_add(settings, names[i], value);
	}
}

static void copy_named_files(const char *beside, const char *directory, const char *text);

/* What is there already has been copied, and may name itself. */
static void
copy_named_file(const char *beside, const char *directory, const char *name)
{
	const char *arguments[] = {"/bin/cp", "-Rp", prepare_path(beside, name), prepare_path(directory, name),
	NULL};
	char	   *text;

	if (name[0] == '\0' || name[0] == '/' || access(arguments[2], R_OK) != 0 ||
		access(arguments[3], F_OK) == 0)
		return;
	make_parent(directory, name);
	text = run_program(arguments, NULL, NULL) ? file_read_if_possible(arguments[3]) : NULL;
	if (text != NULL)
		copy_named_files(beside, directory, text);
}

/* Beside the rules: a list of roles or databases (@admins), and more rules (include more.conf). */
static void
copy_named_files(const char *beside, const char *directory, const char *text)
{
	char	   *rest = pg_strdup(text);
	char	   *line;

	while ((line = strsep(&rest, "\n")) != NULL)
	{
		bool		includes = strncmp(line + strspn(line, " \t"), "include", strlen("include")) == 0;
		char	   *word;

		while ((word = strsep(&line, " \t\r,\"")) != NULL && word[0] != '#')
		{
			if (word[0] == '@' || includes)
				copy_named_file(beside, directory, word + (word[0] == '@' ? 1 : 0));
		}
	}
}

/* The same where Debian has put the rules: PostgreSQL looks beside them. */
void
convert_move_rules(const char *from, const char *to)
{
	static const char *const files[] = {"pg_hba.conf", "pg_ident.conf"};

	for (size_t i = 0; i < lengthof(files); i++)
	{
		char	   *text = file_read_if_possible(prepare_path(to, files[i]));

		if (text != NULL)
			copy_named_files(from, to, text);
	}
}

/*
 * The common rules themselves, instead of a line that includes them from the old data directory:
 * that is removed one day.
 */
static char *
include_common_rules(const char *text)
{
	static const char include[] = "include_if_exists \"";
	static const char file[] = "/pg_quorum.hba\"";
	PQExpBuffer result = createPQExpBuffer();
	char	   *rest = pg_strdup(text);
	char	   *line;

	while ((line = strsep(&rest, "\n")) != NULL)
	{
		char	   *name = line + strlen(include);
		char	   *end = strstr(line, file);
		char	   *rules = NULL;

		if (strncmp(line, include, strlen(include)) == 0 && end != NULL)
			rules = file_read_if_possible(pnstrdup(name, end + strlen(file) - 1 - name));
		if (rules != NULL)
			appendPQExpBufferStr(result, rules);
		else
			appendPQExpBuffer(result, "%s%s", line, rest != NULL ? "\n" : "");
	}
	return result->data;
}

/* Whoever may come in there may come in here; this user does so in any case, as the owner. */
static void
write_access(const Prepare *prepare, const char *directory)
{
	const char *const names[] = {"hba_file", "ident_file"};
	const char *const files[] = {"pg_hba.conf", "pg_ident.conf"};

	for (size_t i = 0; i < lengthof(names); i++)
	{
		const char *path = server_setting(&prepare->major.server, names[i]);
		char	   *text = path != NULL ? file_read_if_possible(path) : NULL;
		char	   *beside = pg_strdup(path != NULL ? path : "");

		file_write(prepare_path(directory, files[i]),
				   text != NULL ? include_common_rules(text) : "");
		get_parent_directory(beside);
		if (text != NULL)
			copy_named_files(beside, directory, text);
	}
	hba_allow_owner(directory, prepare->owner);
}

bool
convert_configure(const Prepare *prepare, const char *directory)
{
	PGresult   *rows = sql_get_rows(prepare->major.leader, prepare->major.in_place ?
									SETTINGS_QUESTION : convert_settings_question);
	char	   *host;
	char	   *port;
	Settings	settings = {0};
	PQExpBuffer text = createPQExpBuffer();

	if (rows == NULL || !server_address(prepare->major.server.directory, &host, &port))
		return false;
	for (int i = 0; i < PQntuples(rows); i++)
	{
		settings.count = 0;
		settings_add(&settings, PQgetvalue(rows, i, 0), PQgetvalue(rows, i, 1));
		conf_append(text, &settings);
	}
	settings.count = 0;
	settings_add(&settings, "port", psprintf("%d", prepare->port));
	if (!prepare->major.in_place)
		settings_add(&settings, "listen_addresses", needed_listen_addresses(prepare->host, ""));
	if (host[0] == '/')
		settings_add(&settings, "unix_socket_directories", host);
	settings_add(&settings, "quorum.node_name", prepare->name);
	settings_add(&settings, "quorum.address", format_address(prepare->host, prepare->quorum_port));
	/* Applications that look for a server which takes writes pass it by. */
	settings_add(&settings, "default_transaction_read_only", "on");
	add_needs(prepare, &settings);
	add_certificates(prepare, directory, &settings);
	conf_append(text, &settings);
	file_write(prepare_path(directory, "postgresql.auto.conf"), text->data);
	write_access(prepare, directory);
	setup_secrets(&(Setup) {.server.directory = directory});
	if (!prepare->major.in_place)
		file_write_secret(prepare_path(directory, UPGRADE_PASSFILE),
						  psprintf("*:*:*:" UPGRADE_NAME ":%s\n", prepare->password));
	PQclear(rows);
	destroyPQExpBuffer(text);
	return true;
}

/* ------------------------------------------------------------------------------------------ */

bool
convert(Prepare *prepare)
{
	char	   *directory = prepare_path(prepare->work, "new");
	PGresult   *row = sql_get_rows(prepare->major.leader, major_data_question);
	bool		made;

	if (row == NULL)
		return false;
	convert_clear_away(prepare, prepare->clone.server.directory);
	made = major_make_empty(&prepare->major, directory, row) &&
		convert_upgrade(prepare, prepare->clone.server.directory, directory) &&
		set_ahead(prepare, directory) && convert_configure(prepare, directory);
	PQclear(row);
	if (!made)
		return false;
	file_write(prepare_path(directory, UPGRADE_MARK), psprintf("%s\n", prepare->position));
	place_rename(directory, prepare->server.directory);
	return true;
}
