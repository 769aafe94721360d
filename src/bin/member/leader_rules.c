/*
 * leader_rules.c
 *	  Give a new member the leader's pg_hba.conf and pg_ident.conf.
 *
 * The leader's lines take the place of those that the package has generated.  Apart from the
 * members' rules, which go to the top, nothing is added to a copied file or an existing standby.
 */
#include "clone_by_basebackup.h"

#include <sys/stat.h>
#include <unistd.h>

#include "bin/base/config_syntax.h"
#include "net/messages_matched_by_cli.h"

#define TAKEN_COMMENT	"# Taken from the leader by pg_quorum join."

/* The rules of initdb and pg_createcluster, without the method. */
static const char *const generated_rules[] = {
	"local all postgres", "local all all", "local replication all",
	"host all all 127.0.0.1/32", "host all all ::1/128",
	"host replication all 127.0.0.1/32", "host replication all ::1/128"
};

/* Return the next line of *text that is a rule or encloses the cluster-wide ones, or NULL. */
static char *
next_rule(const char **text)
{
	while (**text != '\0')
	{
		char	   *line = pnstrdup(*text, strcspn(*text, "\n"));

		*text += strlen(line) + ((*text)[strlen(line)] != '\0');
		if (!config_line_is_empty(line) || strstr(line, PGQ_HBA_BEGIN) || strstr(line, PGQ_HBA_END))
			return line;
	}
	return NULL;
}

static bool
is_member_rule(const char *rule)
{
	return strstr(rule, " " REPLICATION_ROLE " ") != NULL || strstr(rule, PROXY_ROLE) != NULL;
}

/* Return the text without the cluster-wide rules, which the server maintains. */
static const char *
without_cluster_rules(const char *text)
{
	const char *begin = strstr(text, PGQ_HBA_BEGIN);
	const char *end = begin != NULL ? strstr(begin, PGQ_HBA_END) : NULL;

	return end == NULL ? text : psprintf("%.*s%s", (int) (begin - text), text, end + strlen(PGQ_HBA_END));
}

/* Return either the members' rules or the others, in a form that strstr() can compare. */
static const char *
canonical_rules(const char *text, bool of_members)
{
	PQExpBuffer result = createPQExpBuffer();

	text = config_join_continued_lines(without_cluster_rules(text));
	for (const char *rule; (rule = next_rule(&text)) != NULL;)
		if (is_member_rule(rule) == of_members && !config_line_is_empty(rule))
			appendPQExpBuffer(result, "\n%s\n", config_hba_canonical_rule(rule));
	return result->data;
}

/* Return true if the new member's HBA_FILE or IDENT_FILE is known to have other rules. */
bool
leader_rules_differ(const Clone *clone, ConfigFile file)
{
	const char *path = server_setting(&clone->server, config_file_settings[file]);
	const char *text = path != NULL ? file_read_text_if_exists(path) : NULL;

	return text != NULL && leader_config_rules("raw hba")[0] != '\0' &&
		strcmp(canonical_rules(text, false),
			   canonical_rules(leader_config_rules(file == HBA_FILE ? "raw hba" : "raw ident"), false)) != 0;
}

/* Return the rules in "text" that "present" lacks. */
static const char *
missing_rules(const char *text, const char *present)
{
	PQExpBuffer result = createPQExpBuffer();

	present = psprintf("%s%s", canonical_rules(present, true), canonical_rules(present, false));
	for (const char *rule; (rule = next_rule(&text)) != NULL;)
		if (config_line_is_empty(rule) ||
			!strstr(present, psprintf("\n%s\n", config_hba_canonical_rule(rule))))
			appendPQExpBuffer(result, "%s\n", rule);
	return result->data;
}

/*
 * Return true if this host has each @file and included file that "text" would need at "path".  That
 * of an include_if_exists is needed only if its name is among the paths in "used", one per line.
 */
static bool
has_referenced_files(const char *text, const char *path, const char *used)
{
	for (const char *rule; (rule = next_rule(&text)) != NULL;)
	{
		const char *at = config_hba_canonical_rule(rule);
		const char *directive = pnstrdup(at, strcspn(at, " "));
		bool		is_optional = strcmp(directive, "include_if_exists") == 0;
		bool		includes = is_optional || clone_requires_included_file(directive);

		for (bool quoted = false; *at != '\0'; at++)
		{
			const char *name = at + 1 + (at[1] == '@');

			quoted ^= *at == '"';
			if (quoted || strchr(" ,", *at) == NULL || (at[1] != '@' && !includes))
				continue;
			name = *name == '"' ? pnstrdup(name + 1, strcspn(name + 1, "\"")) : pnstrdup(name, strcspn(name, " ,"));
			name = resolve_in_directory(parent_directory(path), name);
			if (!file_permits(name, R_OK) &&
				(!is_optional || strstr(used, psprintf("%s\n", last_dir_separator(name))) != NULL))
				return false;
		}
	}
	return true;
}

/* initdb explains "trust" in a comment if it has chosen that method; otherwise a user has. */
static bool
is_generated_rule(const char *line, const char *text)
{
	const char *rule = config_hba_canonical_rule(line);

	for (size_t i = 0; i < lengthof(generated_rules); i++)
	{
		if (strcmp(rule, psprintf("%s %s", generated_rules[i], rule[0] == 'l' ? "peer" : "scram-sha-256")) == 0 ||
			(strcmp(rule, psprintf("%s trust", generated_rules[i])) == 0 && strstr(text, "\n# CAUTION: ")))
			return strstr(text, "# PostgreSQL Client Authentication Configuration File") != NULL;
	}
	return false;
}

/*
 * Return "text" with the rules in "wanted" at the place of its first generated rule, and without
 * the others.  If it has none, they are appended if "appends" is true.  Otherwise returns NULL.
 */
static const char *
replace_generated_rules(const char *text, const char *wanted, bool appends)
{
	PQExpBuffer parts[2] = {createPQExpBuffer(), createPQExpBuffer()};
	char	   *rest = pg_strdup(text);
	bool		found = false;
	const char *end = strstr(wanted, PGQ_HBA_END);
	const char *all;
	const char *tail;

	for (const char *line; (line = strsep(&rest, "\n")) != NULL && (rest != NULL || line[0] != '\0');)
	{
		bool		is_generated = is_generated_rule(line, text);

		found |= is_generated;
		appendPQExpBuffer(parts[found], "%s%s\n", is_generated ? REPLACED_PREFIX : "", line);
	}

	/* The server appends the cluster-wide rules, so they need a place only if lines follow. */
	if (strstr(text, PGQ_HBA_BEGIN) != NULL || end == NULL ||
		canonical_rules(end, false)[0] == '\0')
		wanted = without_cluster_rules(wanted);

	/* Do not repeat the rules that the administrator has appended on both hosts. */
	all = canonical_rules(wanted, false);
	tail = canonical_rules(parts[1]->data, false);
	if (strlen(tail) <= strlen(all) && strcmp(all + strlen(all) - strlen(tail), tail) == 0)
		wanted = missing_rules(wanted, parts[1]->data);
	return !found && !appends ? NULL : psprintf("%s" TAKEN_COMMENT "\n%s%s", parts[0]->data,
												missing_rules(wanted, parts[0]->data),
												parts[1]->data);
}

/*
 * Complete the new member's HBA_FILE or IDENT_FILE at "path", and report if it then differs from
 * the leader's.  The rules may contain passwords, so they are not printed.
 */
void
leader_rules_write(const Clone *clone, ConfigFile file, const char *path)
{
	const char *expanded = leader_config_rules(file == HBA_FILE ? "hba" : "ident");
	const char *written =
		config_join_continued_lines(leader_config_rules(file == HBA_FILE ? "raw hba" : "raw ident"));
	const char *wanted = written[0] != '\0' &&
		has_referenced_files(written, path, leader_config_rules("included file")) ? written : expanded;
	const char *text = file_read_text_if_exists(path);
	bool		is_standby = clone_is_existing_standby(clone);
	bool		is_copy = !is_standby && path_is_prefix_of_path(clone->server.directory, path);
	const char *changed = NULL;

	if (text != NULL && is_copy && expanded[0] != '\0' && !has_referenced_files(text, path, ""))
	{
		printf("the copied %s needs files that this host lacks\n", config_file_names[file]);
		clone_set_aside_file(path);
		text = NULL;
	}
	join_rollback_save(clone, path);
	if (text == NULL)
		file_write_durably_or_exit(path, wanted[0] != '\0' || file == IDENT_FILE ? wanted :
								   MINIMAL_HBA_RULES);
	else if (file == HBA_FILE)
		(void) hba_prepend_member_rules(path, missing_rules(canonical_rules(wanted, true), text));
	text = file_read_text_if_exists(path);
	if (expanded[0] == '\0' ||
		strcmp(canonical_rules(text, false), canonical_rules(wanted, false)) == 0)
		return;

	/* The order of user name mappings does not matter. */
	if (!is_standby && (!is_copy || clone->restored) && strstr(text, TAKEN_COMMENT) == NULL)
		changed = replace_generated_rules(text, wanted, file == IDENT_FILE ||
										  canonical_rules(text, false)[0] == '\0');
	if (changed != NULL && file_permits(path, W_OK) &&
		((!strstr(wanted, "ldapbindpasswd") && !strstr(wanted, "radiussecret")) || is_copy ||
		 chmod(path, S_IRUSR | S_IWUSR) == 0))
	{
		file_write_durably_or_exit(path, text = changed);
		printf("taken from the leader: the rules in %s\n", path);
	}
	if (strcmp(canonical_rules(text, false), canonical_rules(wanted, false)) != 0)
		printf("differs from the leader: %s; see \"%s check\"\n", path, progname);
}
