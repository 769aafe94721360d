/*
 * fuzz_conninfo.c
 *	  Fuzz target: connection strings (src/pg/base/conninfo.c, src/pg/rejoin/rejoin_peer.c).
 *
 * An accepted string is one that libpq parses and whose values fit our buffers.  The string built
 * from it for client programs must preserve the user's values, apply our overrides, and contain no
 * secret.
 */
#include "server.h"

#include "../../src/shared/conninfo_builder.c"	/* NOLINT(bugprone-suspicious-include) */
#include "../../src/pg/base/conninfo.c"
#undef SYNTAX_HINT
#include "../../src/pg/rejoin/rejoin_peer.c"

#include "libpq-fe.h"

char	   *pgq_conninfo;

/* The usual one: none were noted. */
void
pgq_database_list_load_candidates(PgqDatabaseList *databases, const char *preferred)
{
	(void) preferred;
	databases->count = 1;
	strlcpy(databases->names[0], "postgres", NAMEDATALEN);
}

static const char *const keywords[] = {
	"user", "sslmode", "host", "hostaddr", "port", "dbname", "options", "application_name",
	"connect_timeout", "passfile"
};

static const char *
value_in(const PQconninfoOption *options, const char *keyword)
{
	for (; options->keyword != NULL; options++)
		if (strcmp(options->keyword, keyword) == 0)
			return options->val != NULL ? options->val : "";
	return "";
}

/* A value that is too long for us is none: nobody may think it was read. */
static void
check_values(const char *text, const PQconninfoOption *options)
{
	char	   *value = malloc(PGQ_CONNINFO_VALUE_SIZE);

	for (size_t i = 0; i < lengthof(keywords); i++)
	{
		pgq_conninfo_get_value(text, keywords[i], value, PGQ_CONNINFO_VALUE_SIZE);
		fuzz_require(strcmp(value, value_in(options, keywords[i])) == 0);
	}
	free(value);
}

/* As the server does it (postinit.c, pg_split_opts): one option after the other, each with its end. */
static size_t
split_options(const char *text, char *into)
{
	size_t		length = 0;

	while (*text != '\0')
	{
		while (isspace((unsigned char) *text))
			text++;
		if (*text == '\0')
			break;
		for (; *text != '\0' && !isspace((unsigned char) *text); text++)
		{
			if (*text != '\\')
				into[length++] = *text;
			else if (*++text != '\0')
				into[length++] = *text;
			else
				break;
		}
		into[length++] = '\0';
	}
	return length;
}

/* The settings that a rewind needs are the last ones, whatever the user's own look like. */
static void
check_options(const char *options)
{
	static char all[4 * PGQ_CONNINFO_VALUE_SIZE];
	static char own[PGQ_CONNINFO_VALUE_SIZE];
	size_t		length = split_options(options, all);
	size_t		expected = split_options(SESSION_SETTINGS ROLE_OVERRIDE_OPTIONS " -c jit=off"
										 " -c quorum.read_consistency=local"
										 " -c quorum.read_timeout=5000" PGQ_OFFER_COMPRESSED_COPY, own);

	fuzz_require(length >= expected);
	fuzz_require(length == expected || all[length - expected - 1] == '\0');
	fuzz_require(memcmp(all + length - expected, own, expected) == 0);
}

/* What libpq hides is in no argument, and not lost: the first line of a service file counts. */
static void
check_secrets(const char *text, const PgqSource *source, const PQconninfoOption *shown)
{
	PQconninfoOption *options = PQconninfoParse(text, NULL);

	for (PQconninfoOption *o = options; o != NULL && o->keyword != NULL; o++)
	{
		char		line[PGQ_CONNINFO_KEYWORD_SIZE + PGQ_CONNINFO_VALUE_SIZE + 2];
		const char *found;

		if (o->dispchar[0] != '*')
			continue;
		fuzz_require(strcmp(value_in(shown, o->keyword), "") == 0);
		if (o->val == NULL)
			continue;
		if (strcmp(o->keyword, "password") == 0)
		{
			fuzz_require(strcmp(source->secrets.password, o->val) == 0);
			continue;
		}
		snprintf(line, sizeof(line), "%s=", o->keyword);
		found = strstr(source->secrets.service, line);
		snprintf(line, sizeof(line), "%s=%s\n", o->keyword, o->val);
		fuzz_require(found != NULL && strncmp(found, line, strlen(line)) == 0);
	}
	PQconninfoFree(options);
}

static void
check_source(const char *text)
{
	static PgqSource source;
	PQconninfoOption *options;
	char	   *error = NULL;
	char		value[PGQ_CONNINFO_VALUE_SIZE];

	pgq_conninfo = unconstify(char *, text);
	if (!pgq_rejoin_peer_init_conninfo(&source, "n2", "10.0.0.1", 5432))
		return;
	options = PQconninfoParse(source.conninfo.text, &error);
	PQfreemem(error);
	fuzz_require(options != NULL);
	fuzz_require(strcmp(value_in(options, "host"), "10.0.0.1") == 0);
	fuzz_require(strcmp(value_in(options, "hostaddr"), "") == 0);
	fuzz_require(strcmp(value_in(options, "port"), "5432") == 0);
	fuzz_require(strcmp(value_in(options, "dbname"), "postgres") == 0);
	fuzz_require(strcmp(value_in(options, "target_session_attrs"), "primary") == 0);
	check_options(value_in(options, "options"));
	check_secrets(text, &source, options);
	pgq_conninfo_get_value(text, "user", value, sizeof(value));
	fuzz_require(strcmp(value_in(options, "user"), value) == 0);
	PQconninfoFree(options);
}

bool
fuzz_one(const uint8_t *bytes, size_t size)
{
	char	   *text = malloc(size + 1);
	const char *why_not = NULL;
	const char *hint = NULL;
	bool		valid;

	memcpy(text, bytes, size);
	text[size] = '\0';
	valid = pgq_conninfo_is_valid(text, &why_not, &hint);
	fuzz_require(valid || (why_not != NULL && hint != NULL));
	if (valid)
	{
		PQconninfoOption *options = PQconninfoParse(text, NULL);

		fuzz_require(options != NULL);
		check_values(text, options);
		PQconninfoFree(options);
		check_source(text);
	}
	free(text);
	return valid;
}

size_t
fuzz_seed(int number, uint8_t *bytes)
{
	static const char *const texts[] = {
		" ", "user=u", " user = 'a b' sslmode=require\tpassfile='it\\'s' ",
		"user=\\'x\\ y host=h port=1,2 password=p user=z", "options='-c a=\\\\b' dbname=''",
		"connect_timeout=10 application_name=n hostaddr=::1", "options='-c work_mem=5MB\\\\'",
		"sslpassword=first password=p sslpassword=' the\\'last'", "options=-ca=\\\\\\\\ sslpassword=''"
	};

	return fuzz_text(texts, number, bytes);
}

size_t
fuzz_refused(int number, uint8_t *bytes)
{
	static const char *const texts[] = {
		"postgres://h/d", "postgresql://h", "user", "=u", "user='", "user=u 'x'", "user='a",
		"postgresql://h/d?user=u", "user=u pasword=p"
	};
	size_t		length;

	if (number < (int) lengthof(texts))
		return fuzz_text(texts, number, bytes);
	if (number > (int) lengthof(texts) + 1)
		return 0;
	/* a value that is too long, also if a later one overrides it */
	length = 5 + PGQ_CONNINFO_VALUE_SIZE;
	memset(bytes, 'v', length);
	memcpy(bytes, "user=", 5);
	memcpy(bytes + length, number == (int) lengthof(texts) ? " host=x" : " user=x", 7);
	return length + 7;
}
