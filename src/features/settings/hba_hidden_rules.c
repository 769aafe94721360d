/*
 * hba_hidden_rules.c
 *	  Find cluster-wide pg_hba.conf rules that an earlier line hides.
 *
 * PostgreSQL uses the first line that matches a connection.  A rule has no effect if one earlier
 * line matches all of its connections.  A "reject" rule is also reported if an earlier line accepts
 * some of its connections, because the operator would believe that those clients are locked out.
 *
 * Such a "reject" rule cannot be added, unless it is a last rule for all other clients.  Regular
 * expressions, host names, keywords such as "samenet" and the members of two groups are not
 * compared: they hide a rule completely only if both lines have the same text, and otherwise may
 * hide a part of it.  Runs in backends.
 */
#include "postgres.h"

#include "funcapi.h"
#include "libpq/ifaddr.h"
#include "storage/fd.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/tuplestore.h"

#include "base/caller_check.h"
#include "base/compat.h"
#include "base/conninfo.h"
#include "base/guc.h"
#include "base/libpq_backend.h"
#include "base/valid_text.h"
#include "settings.h"

/* How many of a rule's connections an earlier line matches.  Ordered, so that Min() combines. */
typedef enum Coverage
{
	COVERS_NONE,
	COVERS_SOME,
	COVERS_ALL
} Coverage;

/* The kinds of connection that pg_hba.conf distinguishes, as bits. */
#define TRANSPORT_LOCAL		0x01
#define TRANSPORT_CLEAR		0x02
#define TRANSPORT_SSL		0x04
#define TRANSPORT_GSS		0x08

PG_FUNCTION_INFO_V1(pgq_get_hidden_hba_rules);

static Coverage
compare_connection_types(ConnType earlier, ConnType later)
{
	static const int transports[] = {
		[ctLocal] = TRANSPORT_LOCAL,
		[ctHost] = TRANSPORT_CLEAR | TRANSPORT_SSL | TRANSPORT_GSS,
		[ctHostSSL] = TRANSPORT_SSL,
		[ctHostNoSSL] = TRANSPORT_CLEAR | TRANSPORT_GSS,
		[ctHostGSS] = TRANSPORT_GSS,
		[ctHostNoGSS] = TRANSPORT_CLEAR | TRANSPORT_SSL
	};
	int			shared = transports[earlier] & transports[later];

	return shared == transports[later] ? COVERS_ALL : shared != 0 ? COVERS_SOME : COVERS_NONE;
}

static bool
is_keyword(const AuthToken *token, const char *keyword)
{
	return !token->quoted && strcmp(token->string, keyword) == 0;
}

/* Return true if one database or role entry matches everything that another one matches. */
static bool
token_includes(const AuthToken *outer, const AuthToken *inner, bool databases)
{
	/* The database "all" does not match physical replication. */
	if (databases && is_keyword(outer, "replication") != is_keyword(inner, "replication"))
		return false;
	return is_keyword(outer, "all") ||
		(!is_keyword(inner, "all") && strcmp(outer->string, inner->string) == 0);
}

static bool
is_group(const AuthToken *token)
{
	return !token->quoted && token->string[0] == '+';
}

/* Return true if one database or role entry may match a connection that another one names. */
static bool
token_may_match(const AuthToken *pattern, const AuthToken *other, bool databases)
{
	Oid			role;

	if (token_includes(pattern, other, databases))
		return true;
	if (databases)
		return !is_keyword(other, "replication") &&
			(pattern->string[0] == '/' || is_keyword(pattern, "sameuser") ||
			 is_keyword(pattern, "samerole") || is_keyword(pattern, "samegroup"));
	if (!is_group(pattern))
		return pattern->string[0] == '/';
	role = get_role_oid(other->string, true);
	return is_group(other) ||
		(OidIsValid(role) &&
		 is_member_of_role_nosuper(role, get_role_oid(pattern->string + 1, true)));
}

/* Compare the database fields, or the role fields, of two lines. */
static Coverage
compare_names(const List *earlier, const List *later, bool databases)
{
	bool		all = true;
	bool		some = false;

	foreach_ptr(const AuthToken, wanted, later)
	{
		bool		included = false;

		foreach_ptr(const AuthToken, given, earlier)
		{
			included |= token_includes(given, wanted, databases);
			some |= token_may_match(given, wanted, databases) ||
				token_may_match(wanted, given, databases);
		}
		all &= included;
	}
	return all ? COVERS_ALL : some ? COVERS_SOME : COVERS_NONE;
}

/* Return true if the address field of one line matches every client that the other one matches. */
static bool
address_includes(const HbaLine *outer, const HbaLine *inner)
{
	if (outer->conntype == ctLocal || outer->ip_cmp_method == ipCmpAll)
		return true;
	if (outer->ip_cmp_method != inner->ip_cmp_method)
		return false;
	if (outer->ip_cmp_method != ipCmpMask)
		return true;
	if (outer->hostname != NULL || inner->hostname != NULL)
		return outer->hostname != NULL && inner->hostname != NULL &&
			pg_strcasecmp(outer->hostname, inner->hostname) == 0;

	/* The second test, of one mask against the other, requires that "outer" is no narrower. */
	return outer->addr.ss_family == inner->addr.ss_family &&
		pg_range_sockaddr(&inner->addr, &outer->addr, &outer->mask) &&
		pg_range_sockaddr(&inner->mask, &outer->mask, &outer->mask);
}

static bool
has_numeric_address(const HbaLine *line)
{
	return line->ip_cmp_method == ipCmpMask && line->hostname == NULL;
}

static Coverage
compare_lines(const HbaLine *earlier, const HbaLine *later)
{
	Coverage	types = compare_connection_types(earlier->conntype, later->conntype);
	Coverage	databases = compare_names(earlier->databases, later->databases, true);
	Coverage	roles = compare_names(earlier->roles, later->roles, false);
	Coverage	addresses = address_includes(earlier, later) ? COVERS_ALL :
		address_includes(later, earlier) || !has_numeric_address(earlier) ||
		!has_numeric_address(later) ? COVERS_SOME : COVERS_NONE;

	return Min(Min(types, databases), Min(roles, addresses));
}

/* Return true if the line's address is "all", 0.0.0.0/0 or ::/0, or if it has none. */
static bool
matches_any_address(const HbaLine *line)
{
	struct sockaddr_storage zero = {.ss_family = line->addr.ss_family};

	/* Only an empty mask is in the network that it gives to the address zero. */
	return line->conntype == ctLocal || line->ip_cmp_method == ipCmpAll ||
		(has_numeric_address(line) && pg_range_sockaddr(&line->mask, &zero, &line->mask));
}

/*
 * Return true if the line at "index" is the customary last rule, which rejects everything that the
 * earlier lines do not accept.  Those are then meant as exceptions.
 */
static bool
rejects_all_others(const List *lines, int index)
{
	const HbaLine *rule = list_nth(lines, index);
	const AuthToken *database = linitial(rule->databases);

	for (int i = index; i < list_length(lines); i++)
	{
		const HbaLine *later = list_nth(lines, i);

		if (later->auth_method != uaReject && compare_lines(rule, later) != COVERS_NONE)
			return false;
	}
	return rule->conntype != ctHostNoSSL && rule->conntype != ctHostNoGSS &&
		(is_keyword(database, "all") || is_keyword(database, "replication")) &&
		is_keyword(linitial(rule->roles), "all") &&
		matches_any_address(rule);
}

/*
 * Return the line among "earlier" that hides the rule, or NULL.  That is the first line that hides
 * it completely.  Otherwise, for a "reject" rule, it is the last line that accepts some of its
 * connections: the first ones are usually those of the members themselves.
 */
static const HbaLine *
find_hiding_line(const List *earlier, const HbaLine *rule, bool *completely)
{
	const HbaLine *found = NULL;

	*completely = false;
	foreach_ptr(const HbaLine, line, earlier)
	{
		Coverage	coverage = compare_lines(line, rule);

		*completely = coverage == COVERS_ALL;
		if (*completely)
			return line;
		if (coverage == COVERS_SOME && rule->auth_method == uaReject &&
			line->auth_method != uaReject)
			found = line;
	}
	return found;
}

/* Return the valid lines of a pg_hba.conf file as a list of HbaLine, or raise an error. */
List *
pgq_hba_parse_file(const char *path)
{
	FILE	   *file = pgq_hba_open(path);
	List	   *tokenized = NIL;
	List	   *lines = NIL;

	if (file == NULL)
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not open file \"%s\": %m", path)));
	pgq_hba_read(path, file, &tokenized);
	foreach_ptr(TokenizedAuthLine, tokens, tokenized)
	{
		HbaLine    *line = tokens->err_msg == NULL ? parse_hba_line(tokens, DEBUG3) : NULL;

		if (line != NULL)
			lines = lappend(lines, line);
	}
	pgq_hba_close(file);
	return lines;
}

/* Return true for the lines with which initdb accepts all roles from the server's own host. */
static bool
is_default_loopback_line(const HbaLine *line)
{
	const struct sockaddr_in *address = (const struct sockaddr_in *) &line->addr;
	const struct sockaddr_in *mask = (const struct sockaddr_in *) &line->mask;

	if (!is_keyword(linitial(line->roles), "all"))
		return false;
	if (line->addr.ss_family == AF_INET6)
		return IN6_IS_ADDR_LOOPBACK(&((const struct sockaddr_in6 *) &line->addr)->sin6_addr);
	return address->sin_addr.s_addr == htonl(INADDR_LOOPBACK) &&
		mask->sin_addr.s_addr == UINT32_MAX;
}

/* Return true if the line matches only the roles with which members connect to each other. */
static bool
is_for_members(const HbaLine *line)
{
	char		user[NAMEDATALEN];
	AuthToken	roles[] = {{.string = user}, {.string = PGQ_PROXY_ROLE}};

	pgq_conninfo_get_value(pgq_conninfo, "user", user, sizeof(user));
	return compare_names(list_make2(&roles[0], &roles[1]), line->roles, false) == COVERS_ALL;
}

/*
 * Return true if an earlier line that accepts clients is an intended exception to a "reject" rule:
 * the members' access, unless the rule is about just that, or a narrower rule that is added
 * together with it.  A rule that requires TLS is not meant for connections within a host.
 */
static bool
is_exception(const HbaLine *line, const HbaLine *rule, const char *rules, const List *added)
{
	if (is_for_members(line) && !is_for_members(rule))
		return true;
	if (strstr(rules, line->rawline) == NULL)
		return rule->conntype == ctHostNoSSL && is_default_loopback_line(line) &&
			!address_includes(line, rule);
	return list_member(added, makeString(line->rawline)) &&
		compare_lines(rule, line) == COVERS_ALL && compare_lines(line, rule) != COVERS_ALL;
}

/*
 * Raise an error if an earlier line may accept a client of a "reject" rule that is being added.
 * "lines" is from pgq_hba_parse_file(), "rules" is the text of the cluster-wide rules among them,
 * and "added" lists those being added, as String nodes.
 */
void
pgq_hba_require_reject_rules_in_force(const List *lines, const char *rules, const List *added)
{
	foreach_ptr(const HbaLine, rule, lines)
	{
		Coverage	tolerated;

		if (rule->auth_method != uaReject || !list_member(added, makeString(rule->rawline)))
			continue;
		tolerated = rejects_all_others(lines, foreach_current_index(rule)) ?
			COVERS_SOME : COVERS_NONE;
		for (int i = 0; i < foreach_current_index(rule); i++)
		{
			const HbaLine *line = list_nth(lines, i);
			Coverage	coverage = compare_lines(line, rule);

			if (line->auth_method == uaReject && coverage == COVERS_ALL)
				break;
			if (line->auth_method != uaReject && coverage > tolerated &&
				!is_exception(line, rule, rules, added))
				ereport(ERROR,
						(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
						 errmsg("rule \"%s\" would not reject all matching connections", rule->rawline),
						 strstr(rules, line->rawline) != NULL ?
						 errdetail("The earlier rule \"%s\" takes precedence.", line->rawline) :
						 errdetail("Line %d of this member's pg_hba.conf takes precedence.", line->linenumber),
						 strstr(rules, line->rawline) != NULL ?
						 errhint("Add the rule with --first. To keep exceptions, add them and the "
								 "rule together with --first and --file.") :
						 errhint("A member's own lines precede the cluster-wide rules. Edit its "
								 "pg_hba.conf, or limit the rule to the network of the clients. To lock a "
								 "role out everywhere, use ALTER ROLE ... NOLOGIN.")));
		}
	}
}

/*
 * SQL function quorum.get_hidden_hba_rules(): return a row for each cluster-wide rule that an
 * earlier line of this server's pg_hba.conf hides.  Requires a superuser or REPLICATION, because
 * the result quotes the file.
 */
Datum
pgq_get_hidden_hba_rules(PG_FUNCTION_ARGS)
{
	const ReturnSetInfo *result = (const ReturnSetInfo *) fcinfo->resultinfo;
	List	   *lines;
	List	   *earlier = NIL;

	pgq_require_superuser_or_replication(PGQ_TEST_CONFIGURATION);
	InitMaterializedSRF(fcinfo, 0);
	lines = pgq_hba_parse_file(HbaFileName);
	foreach_ptr(HbaLine, rule, lines)
	{
		bool		completely;
		const HbaLine *hiding = find_hiding_line(earlier, rule, &completely);

		if (hiding != NULL && pgq_hba_file_has_rule(rule->rawline) &&
			(completely || !rejects_all_others(lines, foreach_current_index(rule))))
		{
			Datum		values[] = {CStringGetTextDatum(rule->rawline),
			pgq_valid_text_datum(hiding->rawline), BoolGetDatum(completely)};
			bool		nulls[lengthof(values)] = {false};

			tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
		}
		earlier = lappend(earlier, rule);
	}
	return (Datum) 0;
}
