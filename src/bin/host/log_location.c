/*
 * log_location.c
 *	  Where the logs of servers go that the command starts.
 */
#include "member_files.h"

#include <sys/stat.h>

static bool
is_directory(const char *log)
{
	struct stat status;

	return log != NULL && ((stat(log, &status) == 0 && S_ISDIR(status.st_mode)) ||
						   log[strlen(log) - 1] == '/');
}

char *
log_prepare_startup_file(const LocalServer *server)
{
	/* what the server says before it has read where its log goes */
	if (is_directory(server->log))
	{
		if (mkdir(server->log, S_IRWXU) != 0 && errno != EEXIST)
			pg_fatal("could not create directory \"%s\": %m", server->log);
		return psprintf("%s/start.log", server->log);
	}
	return server->log != NULL ? pg_strdup(server->log) :
		psprintf("%s/server.log", server->directory);
}

void
log_add_collector_settings(const LocalServer *server, Settings *settings)
{
	char	   *directory;

	if (!is_directory(server->log))
		return;
	directory = pg_strdup(server->log);
	canonicalize_path(directory);
	settings_add(settings, "logging_collector", "on");
	settings_add(settings, "log_directory", directory);
	settings_add(settings, "log_filename", "postgresql-%a.log");
	settings_add(settings, "log_rotation_age", "1d");
	settings_add(settings, "log_rotation_size", "0");
	settings_add(settings, "log_truncate_on_rotation", "on");
}
