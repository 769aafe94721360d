/*
 * export_configuration.c
 *	  SQL function quorum.get_configuration(), from which join and upgrade take the configuration.
 *
 * A base backup lacks the files outside the data directory.  pg_settings is no substitute: it omits
 * settings such as "app.tenant", and hides a value that the session or pg_quorum overrides.  So we
 * read the files with PostgreSQL's parsers, which also resolve included files.
 */
#include "postgres.h"

#include <sys/stat.h>

#include "catalog/pg_proc.h"
#include "miscadmin.h"
#include "storage/fd.h"
#include "utils/acl.h"
#include "utils/fmgroids.h"

#include "base/compat.h"
#include "base/config_file.h"
#include "base/conninfo.h"
#include "base/files.h"
#include "base/guc.h"
#include "base/libpq_backend.h"
#include "settings.h"
#include "sql/sql.h"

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

	if (!pgq_hba_has_file_reference(line->raw_line))
		return line->raw_line;
	initStringInfo(&text);
	foreach_ptr(const List, field, line->fields)
	{
		foreach_ptr(const AuthToken, token, field)
		{
			if (text.len > 0)
				appendStringInfoChar(&text, foreach_current_index(token) > 0 ? ',' : ' ');
			append_token(&text, token);
		}
	}
	return text.data;
}

/*
 * Emit the lines in "text", a part of the pg_hba.conf or pg_ident.conf at "path", with included
 * files resolved and named.  Raises an error for a rule with which no server would start.
 */
static void
emit_auth_lines(FunctionCallInfo fcinfo, const char *path, char *text, bool is_hba)
{
	FILE	   *file = pgq_hba_open(path);
	FILE	   *stream;
	List	   *lines = NIL;

	if (file == NULL)
		return;
	text = psprintf("%s\n", text);
	stream = fmemopen(text, strlen(text), "r");
	if (stream == NULL)
		ereport(ERROR, (errcode(ERRCODE_OUT_OF_MEMORY), errmsg("out of memory")));
	pgq_hba_read(path, stream, &lines);
	(void) fclose(stream);
	foreach_ptr(TokenizedAuthLine, line, lines)
	{
		bool		leaves_directory = strstr(line->raw_line, "@/") || strstr(line->raw_line, "@..");

		if (strcmp(file_of_line(line, path), path) != 0)
			emit(fcinfo, "included file", NULL, file_of_line(line, path), NULL);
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
 * Emit pg_hba.conf or pg_ident.conf as written, and line by line for a host that lacks the included
 * files.  The cluster-wide rules get a source of their own, because every member maintains them.
 */
static void
emit_auth_file(FunctionCallInfo fcinfo, const char *path, bool is_hba)
{
	char	   *text = pgq_text_file_read(path);
	char	   *begin;
	char	   *end;

	if (text == NULL)
		return;
	emit(fcinfo, is_hba ? "raw hba" : "raw ident", NULL, text, path);
	pgq_hba_locate_managed_block(text, &begin, &end);
	emit_auth_lines(fcinfo, path, pnstrdup(text, begin - text), is_hba);
	if (begin == end)
		return;
	emit(fcinfo, "hba block", NULL, pnstrdup(begin, end - begin), path);

	/* Blank out what was emitted, so that errors have the right line numbers. */
	for (char *c = text; c < end; c++)
		*c = *c == '\n' ? '\n' : ' ';
	emit_auth_lines(fcinfo, path, text, is_hba);
}

/* Return true for the members' role, and for a role to which PostgreSQL shows all these files. */
static bool
may_read_configuration(void)
{
	static const Oid readers[] = {F_PG_SHOW_ALL_FILE_SETTINGS, F_PG_HBA_FILE_RULES,
		F_PG_IDENT_FILE_MAPPINGS};
	char		user[NAMEDATALEN];
	bool		is_shown = true;

	for (size_t i = 0; i < lengthof(readers); i++)
		is_shown &= pgq_function_aclcheck(readers[i], GetUserId(), ACL_EXECUTE) == ACLCHECK_OK;
	pgq_conninfo_get_value(pgq_conninfo ? pgq_conninfo : "", "user", user, sizeof(user));
	return has_rolreplication(GetUserId()) &&
		(is_shown || strcmp(user, GetUserNameFromId(GetUserId(), false)) == 0);
}

/*
 * Return the value that the server's command line gives a setting, or NULL.  The locations of the
 * server's own files do not count: PostgreSQL overrides them with absolute paths, and a restart in
 * place adds them to the command line.
 */
static const char *
command_line_value(const struct config_generic *guc)
{
	bool		is_location = guc->context == PGC_POSTMASTER && guc->vartype == PGC_STRING &&
		guc->reset_source == PGC_S_OVERRIDE;
	const char *value = is_location ? NULL : pgq_config_find_on_command_line(guc->name);

	/* A SET in this session hides the value of a short option such as -S. */
	return value == NULL && guc->reset_source == PGC_S_ARGV ?
		GetConfigOptionResetString(guc->name) : value;
}

/*
 * Return this server's settings in the order in which it applies them, then its access rules and
 * user name mappings.  They may contain passwords, which not even a base backup need have.
 */
Datum
pgq_get_configuration(PG_FUNCTION_ARGS)
{
	char	   *auto_file = psprintf("%s/" PG_AUTOCONF_FILENAME, DataDir);
	int			count;
	struct config_generic **all = pgq_all_settings(&count);

	if (!superuser() && !may_read_configuration())
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("permission denied to read the configuration files"),
				 errdetail("Only the members' role may read them, and a role with the REPLICATION attribute that "
						   "may read pg_file_settings, pg_hba_file_rules and pg_ident_file_mappings.")));
	InitMaterializedSRF(fcinfo, 0);
	for (const ConfigVariable *item = pgq_config_read_files(); item != NULL; item = item->next)
	{
		if (item->name != NULL)
			emit(fcinfo, strcmp(item->filename, auto_file) == 0 ? "auto" : "file", item->name,
				 item->value, item->filename);
	}
	for (int i = 0; i < count; i++)
	{
		const char *value = command_line_value(all[i]);

		if (value != NULL)
			emit(fcinfo, "command line", all[i]->name, value, NULL);
	}
	emit_auth_file(fcinfo, HbaFileName, true);
	emit_auth_file(fcinfo, IdentFileName, false);
	return (Datum) 0;
}
