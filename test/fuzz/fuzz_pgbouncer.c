/*
 * fuzz_pgbouncer.c
 *	  Fuzz target: the connection strings of quorum.pgbouncer (src/pg/sql/pgbouncer_control.c).
 *
 * Monitoring roles can read the setting, and any OS user can see it in process arguments.  An
 * accepted string must therefore contain nothing that libpq parses as a password.
 */
#include "server.h"

#include "libpq-fe.h"

#include "../../src/shared/conninfo_builder.c"	/* NOLINT(bugprone-suspicious-include) */
#include "../../src/pg/base/conninfo.c" /* NOLINT(bugprone-suspicious-include) */
#undef SYNTAX_HINT
#undef GUC_check_errdetail
#define GUC_check_errdetail(...) ((void) 0)
#include "../../src/pg/sql/pgbouncer_control.c"	/* NOLINT(bugprone-suspicious-include) */

static bool
hides_nothing(const char *console)
{
	char	   *text = psprintf("dbname=pgbouncer %s", console);	/* as in bin/cluster/pgbouncer_pause.c */
	PQconninfoOption *options = PQconninfoParse(text, NULL);

	for (PQconninfoOption *o = options; o != NULL && o->keyword != NULL; o++)
		fuzz_require(o->dispchar[0] != '*' || o->val == NULL);
	PQconninfoFree(options);
	pfree(text);
	return options != NULL;
}

bool
fuzz_one(const uint8_t *bytes, size_t size)
{
	char	   *value = strndup((const char *) bytes, size);
	char	   *rest = value;
	char	   *console;
	void	   *extra = NULL;
	int			count = 0;

	if (check_pgbouncer_setting(&value, &extra, PGC_S_FILE))
	{
		while ((console = next_conninfo(&rest)) != NULL && hides_nothing(console))
			count++;
		fuzz_require(count <= POOLERS_MAX);
	}
	free(value);
	return count > 0;
}

size_t
fuzz_seed(int number, uint8_t *bytes)
{
	static const char *const texts[] = {
		"host=pool1 port=6432 user=admin", "host=a;host=b ; host = 'c d' ;", "user='o\\'neil' host=::1\n"
	};

	return fuzz_text(texts, number, bytes);
}

size_t
fuzz_refused(int number, uint8_t *bytes)
{
	static const char *const texts[] = {
		"host=a password=b", "host=a;host=b sslpassword = 'c'", "postgresql://u:p@h/pgbouncer", "pool1",
		"host=a password=''", "host=a pasword=b",
		"port=;port=;port=;port=;port=;port=;port=;port=;port=;port=;port=;port=;port=;port=;port=;port=;port=;"
	};

	return fuzz_text(texts, number, bytes);
}
