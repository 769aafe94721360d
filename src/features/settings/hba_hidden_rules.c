/*
 * hba_hidden_rules.c
 *	  Find cluster-wide pg_hba.conf rules that an earlier line hides.
 *
 * PostgreSQL uses the first line that matches a connection.  A rule has no effect if one earlier
 * line matches all of its connections.  A "reject" rule is also reported if an earlier line accepts
 * some of its connections, because the operator would believe that those clients are locked out.
 *
 * The comparison is textual and conservative: role membership, regular expressions, host names and
 * keywords such as "samenet" are not resolved, and count only if both lines have the same text.
 * Runs in the backend that calls quorum.get_hidden_hba_rules().
 */
#include "postgres.h"

#include "funcapi.h"
#include "storage/fd.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/tuplestore.h"

#include "base/compat.h"
#include "base/valid_text.h"
#include "settings.h"

/* libpq's backend headers would otherwise need the GSSAPI headers, which may not be installed. */
#undef ENABLE_GSS
#include "libpq/hba.h"
#include "libpq/ifaddr.h"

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

/* Compare the database fields, or the role fields, of two lines. */
static Coverage
compare_names(const List *earlier, const List *later, bool databases)
{
	bool		all = true;
	bool		some = false;
	ListCell   *wanted;

	foreach(wanted, later)
	{
		bool		included = false;
		ListCell   *given;

		foreach(given, earlier)
		{
			included |= token_includes(lfirst(given), lfirst(wanted), databases);
			some |= included || token_includes(lfirst(wanted), lfirst(given), databases);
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

static Coverage
compare_lines(const HbaLine *earlier, const HbaLine *later)
{
	Coverage	types = compare_connection_types(earlier->conntype, later->conntype);
	Coverage	databases = compare_names(earlier->databases, later->databases, true);
	Coverage	roles = compare_names(earlier->roles, later->roles, false);
	Coverage	addresses = address_includes(earlier, later) ? COVERS_ALL :
		address_includes(later, earlier) ? COVERS_SOME : COVERS_NONE;

	return Min(Min(types, databases), Min(roles, addresses));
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
	ListCell   *cell;

	*completely = false;
	foreach(cell, earlier)
	{
		const HbaLine *line = lfirst(cell);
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

/*
 * SQL function quorum.get_hidden_hba_rules(): return a row for each cluster-wide rule that an
 * earlier line of this server's pg_hba.conf hides.  Requires a superuser or REPLICATION, because
 * the result quotes the file.
 */
Datum
pgq_get_hidden_hba_rules(PG_FUNCTION_ARGS)
{
	const ReturnSetInfo *result = (const ReturnSetInfo *) fcinfo->resultinfo;
	List	   *lines = NIL;
	List	   *earlier = NIL;
	ListCell   *cell;
	FILE	   *file;

	pgq_require_superuser_or_replication();
	InitMaterializedSRF(fcinfo, 0);
	file = pgq_hba_open(HbaFileName);
	if (file == NULL)
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not open file \"%s\": %m", HbaFileName)));
	pgq_hba_read(HbaFileName, file, &lines);
	foreach(cell, lines)
	{
		TokenizedAuthLine *tokens = lfirst(cell);
		HbaLine    *rule = tokens->err_msg == NULL ? parse_hba_line(tokens, DEBUG3) : NULL;
		const HbaLine *hiding;
		bool		completely;

		if (rule == NULL)
			continue;
		hiding = find_hiding_line(earlier, rule, &completely);
		if (hiding != NULL && pgq_hba_file_has_rule(rule->rawline))
		{
			Datum		values[] = {CStringGetTextDatum(rule->rawline),
			pgq_valid_text_datum(hiding->rawline), BoolGetDatum(completely)};
			bool		nulls[lengthof(values)] = {false};

			tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
		}
		earlier = lappend(earlier, rule);
	}
	pgq_hba_close(file);
	return (Datum) 0;
}
