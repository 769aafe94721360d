/*
 * debian.c
 *	  Servers that pg_createcluster made: configuration in one place, data in another.
 *
 * Not here: how they are started (server_control.c).
 */
#include "local_server_control.h"

#include <sys/stat.h>
#include <unistd.h>

#include "bin/base/config_syntax.h"
#include "bin/base/file_io.h"
#include "shared/directory_scan.h"

static char *
value_in(const char *path, const char *name)
{
	char	   *text = file_read_text_if_exists(path);
	char	   *line;
	char	   *value = NULL;

	while (text != NULL && (line = strsep(&text, "\n")) != NULL)
	{
		char	   *setting;
		char	   *found;

		if (config_parse_setting(line, true, &setting, &found) == NULL &&
			pg_strcasecmp(setting, name) == 0)
			value = found;
	}
	return value;
}

char *
config_value(const char *config_directory, const char *name)
{
	return value_in(psprintf("%s/postgresql.conf", config_directory), name);
}

char *
config_system_value(const char *directory, const char *name)
{
	return value_in(psprintf("%s/postgresql.auto.conf", directory), name);
}

/* Return true if both paths exist and lead to the same directory or file. */
bool
is_same_directory(const char *a, const char *b)
{
	struct stat of_a;
	struct stat of_b;

	return stat(a, &of_a) == 0 && stat(b, &of_b) == 0 &&
		of_a.st_dev == of_b.st_dev && of_a.st_ino == of_b.st_ino;
}

char *
debian_find_cluster(const char *directory)
{
	const char *root = getenv("PG_CLUSTER_CONF_ROOT");	/* as in postgresql-common */
	char	   *of_version = psprintf("%s/%d", root != NULL ? root : "/etc/postgresql",
									  PG_VERSION_NUM / 10000);

	foreach_readable_dir_entry(entry, of_version)
	{
		char	   *config = psprintf("%s/%s", of_version, entry->d_name);
		char	   *data;

		if (entry->d_name[0] == '.' ||
			access(psprintf("%s/postgresql.conf", config), R_OK) != 0)
			continue;
		data = config_value(config, "data_directory");
		if (data != NULL && is_same_directory(data, directory))
			return config;
	}
	return NULL;
}
