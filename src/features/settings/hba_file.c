/*
 * hba_file.c
 *	  Common access rules in pg_hba.conf of this server.
 *
 * They are its last lines, between two marks; all others are people's and stay as they are.  From
 * 16 on the rules themselves are in a file of their own, which is included there.  The
 * first rule that fits a connection counts.  So a common rule locks out nobody whom a line of the
 * member's own lets in, the other members least of all.
 */
#include "postgres.h"

#include <ctype.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "miscadmin.h"
#include "storage/fd.h"

#include "base/compat.h"
#include "base/files.h"
#include "net/shared_strings.h"
#include "preflight/preflight.h"
#include "settings.h"

/* What these include wants the GSSAPI headers, which a build need not have. */
#undef ENABLE_GSS
#include "libpq/hba.h"
#include "libpq/libpq.h"

#define RULES_FILE	"pg_quorum.hba"	/* in the data directory */

static void validate_rule_syntax(const char *path);
static char *resolve_hba_path(void);
static char *replace_managed_block(const char *text, const char *rules, const char *file);
static bool replace_preserving_mode(const char *path, const char *text);
static void validate_file_with_rules(const char *path, const char *contents, const char *rules);
static char *join_rules(const List *settings);

/* PostgreSQL reads a word that begins with "@" from a file; a blank is not only " ". */
static bool
has_file_reference(const char *rule)
{
	for (const char *at = strchr(rule, '@'); at != NULL; at = strchr(at + 1, '@'))
	{
		if (at > rule && (isspace((unsigned char) at[-1]) || at[-1] == ','))
			return true;
	}
	return false;
}

void
pgq_hba_validate_rule(const char *rule)
{
	static const char *const password_options[] = {"ldapbindpasswd", "radiussecrets"};
	char	   *path = psprintf("pg_quorum/hba.%d", MyProcPid);

	if (strpbrk(rule, "\n\r") != NULL ||
		(strncmp(rule, "host", 4) != 0 && strncmp(rule, "local", 5) != 0))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("\"%s\" is no access rule", rule),
				 errhint("Write it as in pg_hba.conf, for example: host shop app 10.0.0.0/24 scram-sha-256")));
	if (has_file_reference(rule))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("a common access rule cannot name a file"),
				 errdetail("Each host may have another one, or none."),
				 errhint("Write the names themselves into the rule.")));
	if (rule[strlen(rule) - 1] == '\\')
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("an access rule cannot end with a backslash"),
				 errdetail("PostgreSQL would join it with the next line."),
				 errhint("Write the whole rule in one line.")));
	for (int i = 0; i < (int) lengthof(password_options); i++)
	{
		if (strstr(rule, password_options[i]) != NULL)
			ereport(ERROR,
					(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
					 errmsg("a common access rule cannot have \"%s\"", password_options[i]),
					 errdetail("Every copy of the data would have the password."),
					 errhint("Write this line into pg_hba.conf of each member.")));
	}
	if (!pgq_file_replace(path, rule, strlen(rule)))
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not write file \"%s\"", path)));
	PG_TRY();
	{
		validate_rule_syntax(path);
	}
	PG_FINALLY();
	{
		(void) unlink(path);
	}
	PG_END_TRY();
	path = resolve_hba_path();
	validate_file_with_rules(path, pgq_text_file_read(path),
				   psprintf("%s%s\n", join_rules(pgq_broadcast_last_items()), rule));
}

void
pgq_hba_validate_rules(const List *settings)
{
	char	   *path = resolve_hba_path();

	validate_file_with_rules(path, pgq_text_file_read(path), join_rules(settings));
}

/* As a server reads it. */
static void
validate_rule_syntax(const char *path)
{
	FILE	   *file = pgq_hba_open(path);
	List	   *lines = NIL;
	TokenizedAuthLine *line;

	if (file == NULL)
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not open file \"%s\": %m", path)));
	pgq_hba_read(path, file, &lines);
	line = lines != NIL ? linitial(lines) : NULL;
	if (line == NULL || list_length(lines) != 1 || line->err_msg != NULL ||
		parse_hba_line(line, DEBUG1) == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_CONFIG_FILE_ERROR),
				 errmsg("this server cannot use that access rule"),
				 line != NULL && line->err_msg != NULL ? errdetail("%s.", line->err_msg) : 0));
	pgq_hba_close(file);
}

static char *
join_rules(const List *settings)
{
	StringInfoData text;
	ListCell   *cell;

	initStringInfo(&text);
	foreach(cell, settings)
	{
		const PgqBroadcastItem *setting = lfirst(cell);

		if (strcmp(setting->name, PGQ_ITEM_HBA_RULE) == 0)
			appendStringInfo(&text, "%s\n", setting->value);
	}
	return text.data;
}

/* ---- the file as a whole --------------------------------------------------------------------- */

/* Without its end, which an editor may have changed: PostgreSQL does not mind. */
static bool
line_equals(const char *text, const char *line)
{
	size_t		length = strcspn(text, "\n");

	while (length > 0 && strchr(" \t\r", text[length - 1]) != NULL)
		length--;
	return length == strlen(line) && strncmp(text, line, length) == 0;
}

static char *
find_line(char *text, const char *line)
{
	while (text != NULL && !line_equals(text, line))
	{
		text = strchr(text, '\n');
		text = text != NULL && text[1] != '\0' ? text + 1 : NULL;
	}
	return text;
}

static char *
next_line(char *line)
{
	return line + strcspn(line, "\n") + (strchr(line, '\n') != NULL);
}

/* False when there are none.  An error when nobody can tell which lines they are. */
static bool
find_managed_block(char *text, char **begin, char **end)
{
	*begin = find_line(text, PGQ_HBA_BEGIN);
	*end = find_line(*begin != NULL ? *begin : text, PGQ_HBA_END);
	if ((*begin == NULL) != (*end == NULL))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("file \"%s\" has lost a line that belongs to the common access rules", HbaFileName),
				 errdetail("It lacks the line \"%s\".", *begin == NULL ? PGQ_HBA_BEGIN : PGQ_HBA_END),
				 errhint("Remove the common rules and the line that is left from the file. Then add a rule again with \"pg_quorum hba add\".")));
	return *begin != NULL;
}

static char *
build_include_directive(const char *file)
{
	return psprintf("include_if_exists \"%s/%s\"", DataDir, file);
}

/* Does the file include the rules of another data directory, from before a move or a copy? */
static bool
includes_foreign_rules_file(const char *text)
{
	char	   *begin = PGQ_HBA_INCLUDES ? find_line(pstrdup(text), PGQ_HBA_BEGIN) : NULL;

	return begin != NULL && strncmp(next_line(begin), "include", strlen("include")) == 0 &&
		!line_equals(next_line(begin), build_include_directive(RULES_FILE));
}

/* Other lines stay as they are.  file: where the rules are, if they are included. */
static char *
replace_managed_block(const char *text, const char *rules, const char *file)
{
	StringInfoData result;
	char	   *copy = pstrdup(text);
	char	   *begin;
	char	   *end;

	while (find_managed_block(copy, &begin, &end))
	{
		end = next_line(end);
		memmove(begin, end, strlen(end) + 1);
	}
	initStringInfo(&result);
	appendStringInfoString(&result, copy);
	if (rules[0] == '\0')
		return result.data;
	if (PGQ_HBA_INCLUDES)
		rules = psprintf("%s\n", build_include_directive(file));
	appendStringInfo(&result, "%s" PGQ_HBA_BEGIN "\n%s" PGQ_HBA_END "\n",
					 result.len > 0 && result.data[result.len - 1] != '\n' ? "\n" : "", rules);
	return result.data;
}

static void
report_unwritable_file(const char *path)
{
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("this server cannot write common access rules"),
			 errdetail("File \"%s\" cannot be written.", path)));
}

/*
 * An error when these rules are why a server could not read the file.  What it includes is found
 * from its own directory.
 */
static void
validate_file_with_rules(const char *path, const char *contents, const char *rules)
{
	char	   *temp_path = psprintf("%s.pg_quorum_%d", path, MyProcPid);
	char	   *file = psprintf(RULES_FILE "_%d", MyProcPid);
	char		problem[QUORUM_REASON_SIZE];
	bool		written;
	bool		usable;

	if (contents == NULL)
		return;
	if (strcmp(replace_managed_block(contents, rules, RULES_FILE), contents) != 0 && access(path, W_OK) != 0)
		report_unwritable_file(path);
	contents = replace_managed_block(contents, rules, file);
	written = (!PGQ_HBA_INCLUDES || pgq_file_replace(file, rules, strlen(rules))) &&
		pgq_file_replace(temp_path, contents, strlen(contents));
	usable = written && (pgq_preflight_check_hba(temp_path, problem) || !pgq_preflight_check_hba(path, NULL));
	(void) unlink(temp_path);
	if (PGQ_HBA_INCLUDES)
		(void) unlink(file);
	if (!written)
		report_unwritable_file(temp_path);
	if (!usable)
		ereport(ERROR,
				(errcode(ERRCODE_CONFIG_FILE_ERROR),
				 errmsg("this server could not read its pg_hba.conf with the common access rules"),
				 errdetail("%s.", problem)));
}

bool
pgq_hba_rules_equal(const List *one, const List *other)
{
	StringInfoData texts[2];

	for (int i = 0; i < 2; i++)
	{
		initStringInfo(&texts[i]);
		pgq_settings_serialize(&texts[i], i == 0 ? one : other, true);
	}
	return strcmp(texts[0].data, texts[1].data) == 0;
}

bool
pgq_hba_file_write_rules(const List *settings, const List *written)
{
	char	   *path = resolve_hba_path();
	char	   *contents = pgq_text_file_read(path);
	char	   *rules = join_rules(settings);
	const char *included = PGQ_HBA_INCLUDES ? pgq_text_file_read(RULES_FILE) : NULL;
	const char *text;
	bool		changed;

	if (contents == NULL)
		return false;

	/* what somebody has mended here since stays */
	if (rules[0] != '\0' && pgq_hba_rules_equal(settings, written))
	{
		if (!includes_foreign_rules_file(contents))
			return false;
		rules = included != NULL ? pstrdup(included) : rules;
	}
	text = replace_managed_block(contents, rules, RULES_FILE);
	changed = PGQ_HBA_INCLUDES && strcmp(included != NULL ? included : "", rules) != 0;
	if (!changed && strcmp(text, contents) == 0)
		return false;
	validate_file_with_rules(path, contents, rules);
	if (changed && !pgq_file_replace(RULES_FILE, rules, strlen(rules)))
		report_unwritable_file(RULES_FILE);
	if (strcmp(text, contents) != 0 && !replace_preserving_mode(path, text))
		report_unwritable_file(path);
	return true;
}

/* One a line; NULL when the file has none. */
static char *
read_managed_rules(void)
{
	char	   *text = pgq_text_file_read(resolve_hba_path());
	char	   *begin = text != NULL ? find_line(text, PGQ_HBA_BEGIN) : NULL;
	char	   *end = begin != NULL ? find_line(begin, PGQ_HBA_END) : NULL;

	if (end == NULL || includes_foreign_rules_file(text))
		return NULL;
	*end = '\0';
	return PGQ_HBA_INCLUDES ? pgq_text_file_read(RULES_FILE) : next_line(begin);
}

void
pgq_hba_file_serialize_rules(StringInfo text)
{
	char	   *rules = read_managed_rules();
	char	   *line;

	while ((line = strsep(&rules, "\n")) != NULL)
	{
		if (line[0] != '\0')
			pgq_broadcast_append_item(text, &(PgqBroadcastItem) {"", PGQ_ITEM_HBA_RULE, "", line});
	}
}

const char *
pgq_hba_file_missing_marker(void)
{
	char	   *text = pgq_text_file_read(resolve_hba_path());
	bool		begins = find_line(text, PGQ_HBA_BEGIN) != NULL;

	if (begins == (find_line(text, PGQ_HBA_END) != NULL))
		return NULL;
	return begins ? PGQ_HBA_END : PGQ_HBA_BEGIN;
}

bool
pgq_hba_file_has_rule(const char *rule)
{
	char	   *trimmed = pstrdup(rule);

	for (size_t length = strlen(trimmed);
		 length > 0 && strchr(" \t\r", trimmed[length - 1]) != NULL; length--)
		trimmed[length - 1] = '\0';
	return find_line(read_managed_rules(), trimmed) != NULL;
}

/* The file itself, where a link leads to it. */
static char *
resolve_hba_path(void)
{
	char	   *found = realpath(HbaFileName, NULL);
	char	   *path = pstrdup(found != NULL ? found : HbaFileName);

	free(found);
	return path;
}

/* Whoever could read the file can do so again. */
static bool
replace_preserving_mode(const char *path, const char *text)
{
	struct stat before;
	struct stat after;
	bool		known = stat(path, &before) == 0;

	if (!pgq_file_replace(path, text, strlen(text)))
		return false;
	if (known && stat(path, &after) == 0 && after.st_ino != before.st_ino &&
		(chown(path, (uid_t) -1, before.st_gid) != 0 ||
		 chmod(path, before.st_mode & 07777) != 0))
		(void) pgq_file_complain("set permissions of file", path);
	return true;
}
