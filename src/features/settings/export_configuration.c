/*
 * export_configuration.c
 *	  SQL function quorum.get_configuration(), from which a new member takes its configuration.
 *
 * A base backup lacks the files outside the data directory.  pg_settings is no substitute: it omits
 * settings such as "app.tenant", and hides a value that the session or pg_quorum overrides.  So we
 * read the files with PostgreSQL's parsers, which also resolve included files.
 */
#include "postgres.h"

#include <sys/stat.h>

#include "miscadmin.h"
#include "storage/fd.h"

#include "base/compat.h"
#include "base/config_file.h"
#include "base/files.h"
#include "settings.h"
#include "sql/sql.h"

/* libpq's backend headers would otherwise need the GSSAPI headers, which may not be installed. */
#undef ENABLE_GSS
#include "libpq/hba.h"

PG_FUNCTION_INFO_V1(pgq_get_configuration);

#if PGQ_HBA_INCLUDES
#define file_of_line(line, path)	((line)->file_name)
#else
#define file_of_line(line, path)	(path)
#endif

/* "file" is the origin of the value, or NULL if a base backup certainly lacks it. */
static void
emit(FunctionCallInfo fcinfo, const char *source, const char *name, const char *value,
	 const char *file)
{
	PgqRow		row = {0};
	struct stat status;

	pgq_row_add_text(&row, source);
	pgq_row_add_raw_text(&row, name);
	pgq_row_add_raw_text(&row, value);
	pgq_row_add_bool(&row, file != NULL && path_is_prefix_of_path(DataDir, file) &&
					 lstat(file, &status) == 0 && S_ISREG(status.st_mode), true);
	pgq_row_emit(&row, fcinfo);
}

/*
 * Append a token so that it reads the same again.  A quote at its start would take the meaning from
 * a keyword or a +group, so a token that had none is quoted from its second character on.
 */
static void
append_token(StringInfo text, const AuthToken *token)
{
	const char *c = token->string;
	bool		quotes = token->quoted || strpbrk(c, " \t,#\"") != NULL;

	if (quotes && !token->quoted)
		appendStringInfoChar(text, *c++);
	appendStringInfoString(text, quotes ? "\"" : "");
	for (; *c != '\0'; c++)
		appendStringInfo(text, *c == '"' ? "\"%c" : "%c", *c);
	appendStringInfoString(text, quotes ? "\"" : "");
}

/* Return the line with the contents of each @file in place of its name. */
static const char *
expanded_line(const TokenizedAuthLine *line)
{
	StringInfoData text;
	ListCell   *field;
	ListCell   *token;

	if (!pgq_hba_has_file_reference(line->raw_line))
		return line->raw_line;
	initStringInfo(&text);
	foreach(field, line->fields)
	{
		foreach(token, (List *) lfirst(field))
		{
			if (text.len > 0)
				appendStringInfoChar(&text, foreach_current_index(token) > 0 ? ',' : ' ');
			append_token(&text, lfirst(token));
		}
	}
	return text.data;
}

/*
 * Emit the lines of pg_hba.conf or pg_ident.conf, except for the cluster-wide rules, which every
 * member applies itself.  Raises an error for a rule with which no server would start.
 */
static void
emit_auth_file(FunctionCallInfo fcinfo, const char *path, bool is_hba)
{
	char	   *text = pgq_text_file_read(path);
	FILE	   *file = text != NULL ? pgq_hba_open(path) : NULL;
	FILE	   *stream;
	List	   *lines = NIL;
	ListCell   *cell;

	if (file == NULL)
		return;
	text = psprintf("%s\n", pgq_hba_without_managed_block(text));
	stream = fmemopen(text, strlen(text), "r");
	if (stream == NULL)
		ereport(ERROR, (errcode(ERRCODE_OUT_OF_MEMORY), errmsg("out of memory")));
	pgq_hba_read(path, stream, &lines);
	(void) fclose(stream);
	foreach(cell, lines)
	{
		TokenizedAuthLine *line = lfirst(cell);
		bool		leaves_directory = strstr(line->raw_line, "@/") || strstr(line->raw_line, "@..");

		if (line->err_msg == NULL && (!is_hba || parse_hba_line(line, DEBUG3) != NULL))
			emit(fcinfo, is_hba ? "hba" : "ident", NULL, expanded_line(line),
				 leaves_directory ? NULL : file_of_line(line, path));
		else if (is_hba)
			ereport(ERROR,
					(errcode(ERRCODE_CONFIG_FILE_ERROR),
					 errmsg("line %d of file \"%s\" on the leader is not valid", line->line_num,
							file_of_line(line, path)),
					 errhint("Correct the errors that pg_hba_file_rules shows.")));
	}
	pgq_hba_close(file);
}

/*
 * Return this server's settings in the order in which it applies them, then its access rules and
 * user name mappings.  They may contain passwords, so the caller must be allowed to take a backup.
 */
Datum
pgq_get_configuration(PG_FUNCTION_ARGS)
{
	char	   *auto_file = psprintf("%s/" PG_AUTOCONF_FILENAME, DataDir);
	int			count;
	struct config_generic **all = pgq_all_settings(&count);

	if (!superuser() && !has_rolreplication(GetUserId()))
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("permission denied to read the configuration files"),
				 errdetail("Only roles with the REPLICATION attribute may read them.")));
	InitMaterializedSRF(fcinfo, 0);
	for (const ConfigVariable *item = pgq_config_read_files(); item != NULL; item = item->next)
	{
		if (item->name != NULL)
			emit(fcinfo, strcmp(item->filename, auto_file) == 0 ? "auto" : "file", item->name,
				 item->value, item->filename);
	}
	for (int i = 0; i < count; i++)
	{
		if (all[i]->reset_source == PGC_S_ARGV)
			emit(fcinfo, "command line", all[i]->name, GetConfigOptionResetString(all[i]->name), NULL);
	}
	emit_auth_file(fcinfo, HbaFileName, true);
	emit_auth_file(fcinfo, IdentFileName, false);
	return (Datum) 0;
}
