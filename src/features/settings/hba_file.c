/*
 * hba_file.c
 *	  Maintain the cluster-wide rules in this server's pg_hba.conf.
 *
 * The rules form a managed block at the end of the file, between the marker lines PGQ_HBA_BEGIN and
 * PGQ_HBA_END.  All other lines belong to the operator and are preserved.  On PostgreSQL 16 and
 * later, the block holds only an include directive and the rules are in RULES_FILE.
 *
 * PostgreSQL uses the first rule that matches a connection.  Because the block comes last, a
 * cluster-wide rule cannot lock out a client, or another member, that a local line accepts.
 *
 * Validation runs in backends.  The file is written by whichever process applies a broadcast
 * payload or a canary test (settings_apply.c, canary_apply.c), under AutoFileLock.
 */
#include "postgres.h"

#include <ctype.h>
#include <fcntl.h>
#include <unistd.h>

#include "access/xact.h"
#include "miscadmin.h"
#include "storage/fd.h"
#include "storage/lwlock.h"
#include "utils/memutils.h"

#include "base/compat.h"
#include "base/config_file.h"
#include "base/files.h"
#include "base/libpq_backend.h"
#include "net/messages_matched_by_cli.h"
#include "preflight/preflight.h"
#include "settings.h"

#define RULES_FILE	"pg_quorum.hba"	/* relative to the data directory */

/* The rules that transaction added_xid has added, as String nodes in its TopTransactionContext. */
static List *added_rules = NIL;
static TransactionId added_xid = InvalidTransactionId;

static void validate_rule_syntax(const char *path);
static char *resolve_hba_path(void);
static void validate_file_with_rules(const char *path, const char *contents, const char *rules,
									 const List *added);
static char *join_rules(const List *settings);

/*
 * Return true if the rule has a token that starts with "@", which PostgreSQL would read from a
 * file.  A token can follow a comma or any whitespace character.
 */
bool
pgq_hba_has_file_reference(const char *rule)
{
	for (const char *at = strchr(rule, '@'); at != NULL; at = strchr(at + 1, '@'))
	{
		if (at > rule && (isspace((unsigned char) at[-1]) || at[-1] == ','))
			return true;
	}
	return false;
}

/*
 * Raise an error unless the rule can be added as a cluster-wide pg_hba.conf rule.
 *
 * It must be a single line that this server can parse, both on its own and as part of the complete
 * file.  It must not refer to a file, which could differ between hosts, or contain a password,
 * which would end up in every copy of the data.  No own line of this server may hide a "reject"
 * rule.
 */
void
pgq_hba_validate_rule(const char *rule)
{
	static const char *const password_options[] = {"ldapbindpasswd", "radiussecrets"};
	char	   *path = psprintf("pg_quorum/hba.%d", MyProcPid);

	if (strpbrk(rule, "\n\r") != NULL ||
		(strncmp(rule, "host", 4) != 0 && strncmp(rule, "local", 5) != 0))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("\"%s\" is not a valid access rule", rule),
				 errhint("Write the rule as in pg_hba.conf, for example: host shop app 10.0.0.0/24 "
						 "scram-sha-256")));
	if (pgq_hba_has_file_reference(rule))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("a cluster-wide access rule cannot refer to a file"),
				 errdetail("The file may differ between hosts, or be missing on some."),
				 errhint("List the database or role names in the rule itself, instead of using @file.")));
	if (rule[strlen(rule) - 1] == '\\')
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("an access rule cannot end with a backslash"),
				 errdetail("PostgreSQL would join the rule with the next line of pg_hba.conf."),
				 errhint("Write the whole rule in one line.")));
	for (int i = 0; i < (int) lengthof(password_options); i++)
	{
		if (strstr(rule, password_options[i]) != NULL)
			ereport(ERROR,
					(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
					 errmsg("a cluster-wide access rule cannot contain \"%s\"", password_options[i]),
					 errdetail("Every backup and standby would contain the password."),
					 errhint("Add this rule directly to pg_hba.conf on each member.")));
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
							 psprintf("%s%s\n", join_rules(pgq_broadcast_last_items()), rule), NIL);

	/* Its position among the cluster-wide rules is not known yet, but our own lines precede it. */
	validate_file_with_rules(path, pgq_text_file_read(path), psprintf("%s\n", rule),
							 list_make1(makeString(pstrdup(rule))));
}

/*
 * Raise an error if this server could not write or load its pg_hba.conf after replacing the current
 * cluster-wide rules by those in "settings", a list of PgqBroadcastItem.
 */
void
pgq_hba_validate_file_with_rules(const List *settings)
{
	char	   *path = resolve_hba_path();

	validate_file_with_rules(path, pgq_text_file_read(path), join_rules(settings), NIL);
}

/* Remember for pgq_hba_validate_added_rules() that the current transaction has added this rule. */
void
pgq_hba_remember_added_rule(const char *rule)
{
	List	   *earlier = added_xid == GetTopTransactionId() ? added_rules : NIL;
	MemoryContext caller = MemoryContextSwitchTo(TopTransactionContext);

	added_rules = lappend(earlier, makeString(pstrdup(rule)));
	added_xid = GetTopTransactionId();
	MemoryContextSwitchTo(caller);
}

/*
 * Raise an error if this transaction has added a "reject" rule that an earlier rule in the
 * broadcast payload hides.  Called at pre-commit, when the order is final.
 */
void
pgq_hba_validate_added_rules(const char *payload)
{
	char	   *path = resolve_hba_path();

	if (added_xid == GetTopTransactionId())
		validate_file_with_rules(path, pgq_text_file_read(path),
								 join_rules(pgq_broadcast_parse_items(pstrdup(payload))),
								 added_rules);
}

/*
 * Parse a file that holds one rule with PostgreSQL's own pg_hba.conf parser.  Raises an error
 * unless it contains exactly one valid rule.
 */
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
				 errmsg("the access rule is not valid on this server"),
				 line != NULL && line->err_msg != NULL ? errdetail("%s.", line->err_msg) : 0));
	pgq_hba_close(file);
}

/* Return the pg_hba.conf rules in a list of PgqBroadcastItem as one string, one rule per line. */
static char *
join_rules(const List *settings)
{
	StringInfoData text;

	initStringInfo(&text);
	foreach_ptr(const PgqBroadcastItem, setting, settings)
	{
		if (strcmp(setting->name, PGQ_ITEM_HBA_RULE) == 0)
			appendStringInfo(&text, "%s\n", setting->value);
	}
	return text.data;
}

/* ---- the managed block in pg_hba.conf ---- */

/*
 * Return true if the first line of text equals "line".  Like PostgreSQL, ignore trailing whitespace
 * and carriage returns, which an editor may have added.
 */
static bool
line_equals(const char *text, const char *line)
{
	size_t		length = strcspn(text, "\n");

	while (length > 0 && strchr(" \t\r", text[length - 1]) != NULL)
		length--;
	return length == strlen(line) && strncmp(text, line, length) == 0;
}

/* Return a pointer to the first line in text that equals "line", or NULL.  text may be NULL. */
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

/*
 * Find the two marker lines that enclose the cluster-wide rules in pg_hba.conf.  Returns false if
 * both are absent.  Raises an error if only one is present, because we then cannot tell which lines
 * are ours.
 */
static bool
find_managed_block(char *text, char **begin, char **end)
{
	*begin = find_line(text, PGQ_HBA_BEGIN);
	*end = find_line(*begin != NULL ? *begin : text, PGQ_HBA_END);
	if ((*begin == NULL) != (*end == NULL))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("file \"%s\" lacks one of the two comment lines that enclose the "
						"cluster-wide access rules", HbaFileName),
				 errdetail("The missing line is \"%s\".", *begin == NULL ? PGQ_HBA_BEGIN : PGQ_HBA_END),
				 errhint("Remove the cluster-wide rules and the remaining comment line from the "
						 "file. Then add any rule with \"pg_quorum hba add\". That command writes "
						 "all cluster-wide rules to the file again.")));
	return *begin != NULL;
}

static char *
build_include_directive(const char *file)
{
	return psprintf("include_if_exists \"%s/%s\"", DataDir, file);
}

/*
 * Return true if the include directive that we added to pg_hba.conf points to the rules file of
 * another data directory.  That happens after the data directory was moved or copied.
 */
static bool
includes_foreign_rules_file(const char *text)
{
	char	   *begin = PGQ_HBA_INCLUDES ? find_line(pstrdup(text), PGQ_HBA_BEGIN) : NULL;

	return begin != NULL && strncmp(next_line(begin), "include", strlen("include")) == 0 &&
		!line_equals(next_line(begin), build_include_directive(RULES_FILE));
}

/*
 * Return a copy of the pg_hba.conf text in which the block of cluster-wide rules is replaced: any
 * existing block is removed, and a new one is appended unless "rules" is empty.  On PostgreSQL 16
 * and later the block holds an include directive for "file" instead of the rules themselves.
 */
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

/* Find the block of cluster-wide rules in the text.  If it has none, both results are its end. */
void
pgq_hba_locate_managed_block(char *text, char **begin, char **end)
{
	if (find_managed_block(text, begin, end))
		*end = next_line(*end);
	else
		*begin = *end = text + strlen(text);
}

/* Raise an error saying that the cluster-wide rules cannot be written to this file. */
static void
report_unwritable_file(const char *path)
{
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("this server cannot write cluster-wide access rules"),
			 errdetail("File \"%s\" cannot be written.", path),
			 errhint("Check the permissions of the file and its directory, and whether the file "
					 "system is read-only or full.")));
}

/*
 * Raise an error if the pg_hba.conf at "path" cannot be written, or could no longer be loaded with
 * these cluster-wide rules.  A file that is already invalid is not blamed on the rules.  Also
 * raise an error if one of the rules in "added" is a hidden "reject" rule.
 *
 * "contents" is the current text of the file; if it is NULL, nothing is checked.  The test copy is
 * created next to the original, because included files are looked up relative to that directory.
 */
static void
validate_file_with_rules(const char *path, const char *contents, const char *rules,
						 const List *added)
{
	char	   *temp_path = psprintf("%s.pg_quorum_%d", path, MyProcPid);
	char	   *file = psprintf(RULES_FILE "_%d", MyProcPid);
	char		problem[QUORUM_REASON_SIZE];
	bool		written;
	bool		usable;
	const List *lines;

	if (contents == NULL)
		return;
	if (strcmp(replace_managed_block(contents, rules, RULES_FILE), contents) != 0 &&
		access(path, W_OK) != 0)
		report_unwritable_file(path);
	contents = replace_managed_block(contents, rules, file);
	written = (!PGQ_HBA_INCLUDES || pgq_file_replace(file, rules, strlen(rules))) &&
		pgq_file_replace(temp_path, contents, strlen(contents));
	usable = written &&
		(pgq_preflight_check_hba(temp_path, problem) || !pgq_preflight_check_hba(path, NULL));
	lines = usable && added != NIL ? pgq_hba_parse_file(temp_path) : NIL;
	(void) unlink(temp_path);
	if (PGQ_HBA_INCLUDES)
		(void) unlink(file);
	if (!written)
		report_unwritable_file(temp_path);
	if (!usable)
		ereport(ERROR,
				(errcode(ERRCODE_CONFIG_FILE_ERROR),
				 errmsg("this server could not load pg_hba.conf after adding the cluster-wide access rules"),
				 errdetail("%s.", problem)));
	pgq_hba_require_reject_rules_in_force(lines, rules, added);
}

/*
 * Return true if two lists of PgqBroadcastItem contain the same pg_hba.conf rules, in the same
 * order and with the same added_at timestamps.
 */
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

/*
 * Write the cluster-wide pg_hba.conf rules in "settings", a list of PgqBroadcastItem, to this
 * server's pg_hba.conf.  Returns true if a file was changed; the caller must then request a reload.
 *
 * "written" is the list that was applied last.  If it has the same rules, the file is left alone.
 * Raises an error if the file cannot be written or would become invalid.  The caller must hold
 * AutoFileLock, unless it is the postmaster at startup.
 */
bool
pgq_hba_file_write_rules(const List *settings, const List *written)
{
	char	   *path = resolve_hba_path();
	char	   *contents = pgq_text_file_read(path);
	char	   *rules = join_rules(settings);
	const char *included = PGQ_HBA_INCLUDES ? pgq_text_file_read(RULES_FILE) : NULL;
	const char *text;
	char	   *begin;
	char	   *end;
	bool		changed;

	Assert(!IsUnderPostmaster || LWLockHeldByMeInMode(AutoFileLock, LW_EXCLUSIVE));
	if (contents == NULL)
		return false;

	/* The rules are unchanged: preserve local edits, and only repair an outdated include path. */
	if (rules[0] != '\0' && pgq_hba_rules_equal(settings, written))
	{
		if (!includes_foreign_rules_file(contents))
			return false;
		rules = included != NULL ? pstrdup(included) : rules;
	}

	/* A new member's block stays where the leader has it, because the order of rules matters. */
	pgq_hba_locate_managed_block(contents, &begin, &end);
	if ((join_rules(written)[0] != '\0' && !pgq_hba_rules_equal(settings, written)) ||
		find_line(end, PGQ_HBA_BEGIN) != NULL || find_line(end, PGQ_HBA_END) != NULL)
		end += strlen(end);
	text = psprintf("%s%s", replace_managed_block(pnstrdup(contents, end - contents), rules,
												  RULES_FILE), end);
	changed = PGQ_HBA_INCLUDES && strcmp(included != NULL ? included : "", rules) != 0;
	if (!changed && strcmp(text, contents) == 0)
		return false;
	validate_file_with_rules(path, contents, rules, NIL);
	if (changed && !pgq_file_replace(RULES_FILE, rules, strlen(rules)))
		report_unwritable_file(RULES_FILE);
	if (strcmp(text, contents) != 0 && !pgq_config_replace_file(path, text))
		report_unwritable_file(path);
	return true;
}

/*
 * Return the cluster-wide pg_hba.conf rules currently in this server's files, one per line.
 * Returns NULL if pg_hba.conf lacks the marker lines around them, or includes them from another
 * data directory.  A failed read is reported at elevel.
 */
static char *
read_managed_rules(int elevel)
{
	char	   *text = pgq_text_file_read_extended(resolve_hba_path(), elevel);
	char	   *begin = text != NULL ? find_line(text, PGQ_HBA_BEGIN) : NULL;
	char	   *end = begin != NULL ? find_line(begin, PGQ_HBA_END) : NULL;

	if (end == NULL || includes_foreign_rules_file(text))
		return NULL;
	*end = '\0';
	return PGQ_HBA_INCLUDES ? pgq_text_file_read_extended(RULES_FILE, elevel) : next_line(begin);
}

/*
 * Append the cluster-wide rules currently in this server's pg_hba.conf to the buffer, serialized as
 * PgqBroadcastItems.  They can differ from those that the leader last distributed if an operator
 * has edited the file.
 */
void
pgq_hba_file_serialize_rules(StringInfo text)
{
	char	   *rules = read_managed_rules(ERROR);
	char	   *line;

	while ((line = strsep(&rules, "\n")) != NULL)
	{
		if (line[0] != '\0')
			pgq_broadcast_append_item(text, &(PgqBroadcastItem) {"", PGQ_ITEM_HBA_RULE, "", line});
	}
}

/*
 * If pg_hba.conf has only one of the two marker lines around the cluster-wide rules, return the
 * missing one.  Otherwise return NULL.
 */
const char *
pgq_hba_file_missing_marker(void)
{
	char	   *text = pgq_text_file_read_extended(resolve_hba_path(), WARNING);
	bool		begins = find_line(text, PGQ_HBA_BEGIN) != NULL;

	if (begins == (find_line(text, PGQ_HBA_END) != NULL))
		return NULL;
	return begins ? PGQ_HBA_END : PGQ_HBA_BEGIN;
}

/*
 * Return true if the rule is among the cluster-wide rules in this server's pg_hba.conf.  Trailing
 * whitespace is ignored.
 */
bool
pgq_hba_file_has_rule(const char *rule)
{
	char	   *trimmed = pstrdup(rule);

	for (size_t length = strlen(trimmed);
		 length > 0 && strchr(" \t\r", trimmed[length - 1]) != NULL; length--)
		trimmed[length - 1] = '\0';
	return find_line(read_managed_rules(WARNING), trimmed) != NULL;
}

/*
 * Return the path of pg_hba.conf with symbolic links resolved, so that we replace the file and not
 * the link.
 */
static char *
resolve_hba_path(void)
{
	char	   *found = realpath(HbaFileName, NULL);
	char	   *path = pstrdup(found != NULL ? found : HbaFileName);

	free(found);
	return path;
}
