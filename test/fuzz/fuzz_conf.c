/*
 * fuzz_conf.c
 *	  Fuzz target: editing of configuration files (src/bin/host/member_*.c).  Unrelated
 *	  lines must be preserved, and PostgreSQL must read new values as intended.
 *
 * The input consists of a setting's value, a role name on the second line, and then the file.
 */
#include "postgres_fe.h"

#include "pqexpbuffer.h"

/* Track PQExpBuffers to free them later, because the code under test does not free all of them. */
static PQExpBuffer buffers[4096];
static int	buffer_count;

static PQExpBuffer
take_buffer(void)
{
	if (buffer_count == lengthof(buffers))
		abort();
	return buffers[buffer_count++] = createPQExpBuffer();
}

#define createPQExpBuffer take_buffer
#define destroyPQExpBuffer(buffer) ((void) (buffer))
/* included for access to its static functions */
#include "bin/host/member_access_rules.c"	/* NOLINT(bugprone-suspicious-include) */
#include "bin/host/member_config_files.c"	/* NOLINT(bugprone-suspicious-include) */
#include "bin/host/member_password_file.c"	/* NOLINT(bugprone-suspicious-include) */
#undef destroyPQExpBuffer

#include "fuzz.h"

#define MAIN_FILE "postgresql.conf"

static char *file;				/* contents of the simulated file; NULL = it does not exist */

bool
file_exists(const char *path)
{
	return file != NULL;
}

bool
file_permits(const char *path, int mode)
{
	return file_exists(path);
}

char *
file_read_text_if_exists(const char *path)
{
	return file != NULL ? pg_strdup(file) : NULL;
}

void
file_write_durably_or_exit(const char *path, const char *text)
{
	file = pg_strdup(text);
}

void
file_write_secret(const char *path, const char *text)
{
	file_write_durably_or_exit(path, text);
}

/* ---- Reference parser that follows PostgreSQL's rules ----------------------------------------- */

static bool
is_letter(char c)
{
	return isalpha((unsigned char) c) || c == '_' || IS_HIGHBIT_SET(c);
}

/* Find the parameter name in a line, as guc-file.l does.  Returns its length, or 0 if none. */
static size_t
name_of(const char *line, const char **name)
{
	size_t		length = 0;
	size_t		longer;

	line += strspn(line, " \t\r");
	*name = line;
	while (is_letter(line[length]) || (length > 0 && isdigit((unsigned char) line[length])))
		length++;
	for (longer = length; length > 0 && (is_letter(line[longer]) || isdigit((unsigned char) line[longer]) ||
										 (line[longer] != '\0' && strchr("-._:/", line[longer]) != NULL));)
		longer++;
	return longer == length ? length : 0;
}

/* Return true if PostgreSQL would read the line as an assignment to this setting. */
static bool
sets(const char *line, const char *setting)
{
	const char *name;
	size_t		length = name_of(line, &name);

	return length == strlen(setting) && pg_strncasecmp(name, setting, length) == 0 &&
		name[length] != '\0' && strchr("= \t\r'+", name[length]) != NULL;
}

/* Return the unescaped value of a line of the form name = 'value', as GUC_scanstr() would. */
static char *
value_of_line(const char *line)
{
	PQExpBuffer value = take_buffer();
	const char *c = strchr(line, '\'');

	fuzz_require(c != NULL);
	for (c++; *c != '\'' || c[1] == '\''; c++)
	{
		fuzz_require(*c != '\0' && *c != '\n');
		if (*c == '\'' || *c == '\\')
			c++;
		appendPQExpBufferChar(value, *c);
	}
	fuzz_require(c[1] == '\n');
	return value->data;
}

/* ---- Checks ----------------------------------------------------------------------------------- */

static const char *
next_line(const char *line)
{
	const char *end = strchr(line, '\n');

	return end != NULL ? end + 1 : line + strlen(line);
}

/* Return true if the line begins with the setting's name, even if the rest is invalid. */
static bool
names_it(const char *line, const char *setting)
{
	line += strspn(line, " \t\r");
	return pg_strncasecmp(line, setting, strlen(setting)) == 0 &&
		!isalnum((unsigned char) line[strlen(setting)]) && line[strlen(setting)] != '_';
}

/* Check that removing settings preserves all other lines and their order. */
static void
check_without(const char *text, const char *const *names)
{
	const char *kept = conf_text_without_settings(text, names);

	for (const char *line = text; *line != '\0'; line = next_line(line))
	{
		size_t		length = (size_t) (next_line(line) - line);
		bool		must_go = false;
		bool		may_go = false;

		for (int i = 0; names[i] != NULL; i++)
		{
			must_go |= sets(line, names[i]);
			may_go |= names_it(line, names[i]);
		}
		if (!must_go && strncmp(kept, line, length) == 0)
			kept += length;
		else
			fuzz_require(may_go);
	}
	fuzz_require(*kept == '\0');
}

static void
check_change(const char *text, const char *value)
{
	Settings	settings = {{"port"}, {value}, 1};
	char	   *last;

	file = text != NULL ? pg_strdup(text) : NULL;
	conf_update_file(MAIN_FILE, NULL, &settings);
	last = strstr(file, "port = '");
	for (char *next = last; next != NULL; next = strstr(next + 1, "\nport = '"))
		last = next;
	fuzz_require(last != NULL && strcmp(value_of_line(last), value) == 0);
	last = file;
	conf_update_file(MAIN_FILE, NULL, &settings);
	fuzz_require(strcmp(file, last) == 0);
}

/* Check that the members' pg_hba.conf rules are added before the existing text, and only once. */
static void
check_allow(const char *text, const char *name)
{
	const char *networks[] = {"10.0.0.0/8", "fe80::1", "10.0.0.0/8"};
	size_t		length = strlen(text);
	char	   *rule = psprintf("host replication %s 10.0.0.0/8 scram-sha-256\n", pgq_rules_quote_name(name));
	char	   *tls_rule = psprintf("hostssl%s", rule + strlen("host"));
	const char *line;

	file = pg_strdup(text);
	if (hba_allow_members("pg_hba.conf", name, name, networks, lengthof(networks)))
	{
		fuzz_require(strlen(file) > length);
		fuzz_require(strcmp(file + strlen(file) - length, text) == 0);
	}
	for (line = file; strncmp(line, rule, strlen(rule)) != 0 && strncmp(line, tls_rule, strlen(tls_rule)) != 0;
		 line = next_line(line))
		fuzz_require(*line != '\0');
	fuzz_require(!hba_allow_members("pg_hba.conf", name, name, networks, lengthof(networks)));
}

/*
 * Check that a password survives a round trip through the password file.  Skip one that ends in a
 * carriage return, which libpq treats as part of the line ending.
 */
static void
check_password(const char *password)
{
	if (password[0] != '\0' && password[strlen(password) - 1] == '\r')
		return;
	passfile_write(".", PGQ_PLAIN_PASSFILE, "user:name", password);
	fuzz_require(strcmp(passfile_read_password(".", "user:name"), password) == 0);
	fuzz_require(passfile_read_password(".", "name") == NULL);
}

bool
fuzz_one(const uint8_t *bytes, size_t size)
{
	static const char *const names[] = {"port", "recovery_target", NULL};
	char	   *text = pnstrdup((const char *) bytes, size);
	char	   *value = strsep(&text, "\n");
	char	   *name = text != NULL ? strsep(&text, "\n") : NULL;

	if (text != NULL && strlen(value) < 1024 && strlen(name) < 64)
	{
		check_without(text, names);
		check_change(text, value);
		check_allow(text, name);
		check_password(value);
	}
	while (buffer_count > 0)
		destroyPQExpBuffer(buffers[--buffer_count]);
	fuzz_release();
	return text != NULL;
}

size_t
fuzz_seed(int number, uint8_t *bytes)
{
	static const char *const texts[] = {
		"5432\nall\n# comment\nport = 5433\nPort'5434'\n\trecovery_target_time = 'x'\nports = 1\n",
		"it's a\\b\nmy \"db\"\nport=1\r\nrecovery_target immediate\r\n#port = 2\r\ninclude 'more.conf'",
		("x\nu\n# members of the cluster, written by pg_quorum\n"
		 "#host replication u 10.0.0.0/8 scram-sha-256\nhost u u 10.0.0.0/8 scram-sha-256\n"),
		"\n/name\n"
	};

	return fuzz_text(texts, number, bytes);
}
