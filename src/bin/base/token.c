/*
 * token.c
 *	  Writes and reads the token.
 *
 * A token is base64 of lines "key value", with a check sum, so that one that was cut off
 * while copying is recognised.  It is as secret as the secret in it.
 */
#include "token.h"

#include <ctype.h>
#include <unistd.h>

#include "common/base64.h"
#include "file_io.h"
#include "lib/stringinfo.h"
#include "net/secret_keys.h"
#include "os_user.h"

#define TOKEN_PREFIX "pgq1."
#define TOKEN_BYTES_MAX 16384
#define LINES_BEFORE	8

static const char *kept_source;	/* see token_keep_if_root() */
static const char *kept_text;

/* One row for each line of the text, so that writing and reading cannot differ. */
static const struct
{
	const char *key;
	size_t		offset;
	bool		required;
}			fields[] = {
	{"hosts", offsetof(Token, hosts), true},
	{"ports", offsetof(Token, ports), true},
	{"dbname", offsetof(Token, dbname), true},
	{"user", offsetof(Token, user), true},
	{"password", offsetof(Token, password), false},
	{"secret", offsetof(Token, secret), true},
	{"conninfo", offsetof(Token, conninfo), false},
	{"unverified", offsetof(Token, unverified), false},
};

#define FIELD(token, i) (*(char **) ((char *) (token) + fields[i].offset))

static uint32
checksum(const char *text)
{
	uint32		sum = 2166136261u;	/* FNV-1a: against mishaps, not against people */

	for (; *text != '\0'; text++)
		sum = (sum ^ (unsigned char) *text) * 16777619u;
	return sum;
}

char *
token_encode(const Token *token)
{
	StringInfoData text;
	char	   *encoded;
	int			length;

	initStringInfo(&text);
	for (size_t i = 0; i < lengthof(fields); i++)
	{
		const char *value = FIELD(token, i);

		if (value == NULL || value[0] == '\0')
			continue;
		appendStringInfo(&text, "%s ", fields[i].key);
		/* a file of two secrets has two lines */
		for (; *value != '\0'; value++)
			appendStringInfoChar(&text, *value == '\n' ? '\t' : *value);
		appendStringInfoChar(&text, '\n');
	}
	encoded = pg_malloc(pg_b64_enc_len(text.len) + 1);
	length = pg_b64_encode((const void *) text.data, text.len, encoded,
						   pg_b64_enc_len(text.len));
	if (length < 0)
		pg_fatal("internal error: could not encode the join token in base64");
	encoded[length] = '\0';
	return psprintf(TOKEN_PREFIX "%08x.%s", checksum(encoded), encoded);
}

static pg_noinline void
bad_token(const char *why)
{
	pg_log_error("the token is not valid: %s", why);
	pg_log_error_hint("Copy the whole token, or print it again with \"%s token\" on a member.",
					  progname);
	exit(EXIT_USAGE);
}

/*
 * Append to "raw" up to the byte "last" or the end of the input, and return all of it as text.
 * Exits on failure.
 */
static char *
read_until(FILE *in, int last, const char *name, StringInfo raw)
{
	char	   *text;

	for (int c = 0; c != last && raw->len < TOKEN_BYTES_MAX && (c = getc(in)) != EOF;)
		appendStringInfoChar(raw, (char) c);
	if (ferror(in))
		pg_fatal("could not read %s: %m", name);
	text = normalize_text_input(raw->data, raw->len, name);
	if (text == NULL)
		exit(EXIT_USAGE);
	return text;
}

/*
 * Read one line of standard input: whoever writes it into a pipe may leave that open.  "raw" has
 * the earlier lines, because only the first has the byte order mark.
 */
static char *
read_line(StringInfo raw)
{
	char	   *text = read_until(stdin, '\n', "standard input", raw);
	char	   *line = text + Max(strlen(text), 1) - 1;

	while (line > text && line[-1] != '\n')
		line--;
	return line;
}

/* The sentence that "token" prints before the line with it; a mistyped token has one word. */
static bool
is_before_token(const char *line)
{
	return strstr(line, TOKEN_PREFIX) == NULL &&
		(line[strspn(line, " \t\r\n")] == '\0' || strchr(line, ' ') != NULL);
}

static char *
token_text(const char *given)
{
	FILE	   *in;
	char	   *text;
	StringInfoData raw;

	initStringInfo(&raw);
	if (given == NULL)
		given = getenv("PG_QUORUM_TOKEN");
	if (given == NULL)
	{
		pg_log_error("no token given");
		pg_log_error_hint("Pass the join token as @FILE, as - for standard input, or in "
						  "PG_QUORUM_TOKEN. To print the token, run \"%s token\" on a member.", progname);
		exit(EXIT_USAGE);
	}
	if (kept_source != NULL && strcmp(given, kept_source) == 0)
		return pg_strdup(kept_text);
	if (strcmp(given, "-") == 0)
	{
		if (isatty(STDIN_FILENO))
			fprintf(stderr, "Token: ");
		text = read_line(&raw);
		for (int i = 0; i < LINES_BEFORE && !feof(stdin) && is_before_token(text); i++)
			text = read_line(&raw);
		return text;
	}
	if (given[0] != '@')
		return pg_strdup(given);
	in = fopen_checking_links(given + 1);
	if (in == NULL)
		pg_fatal("could not open \"%s\": %m", given + 1);
	text = read_until(in, EOF, given + 1, &raw);
	fclose(in);
	return text;
}

/*
 * If running as root, read the token now, so that token_read() still has it after root privileges
 * are dropped.  "given" is as for token_read(), but NULL does nothing.
 */
void
token_keep_if_root(const char *given)
{
	if (geteuid() != 0 || given == NULL)
		return;
	kept_text = token_text(given);
	kept_source = given;
}

static void
parse_line(Token *token, char *line)
{
	char	   *value = strchr(line, ' ');

	if (value == NULL)
		return;
	*value++ = '\0';
	for (size_t i = 0; i < lengthof(fields); i++)
	{
		if (strcmp(line, fields[i].key) != 0)
			continue;
		FIELD(token, i) = pg_strdup(value);
	}
	/* elsewhere a tab is a tab */
	while (token->secret != NULL && (value = strchr(token->secret, '\t')) != NULL)
		*value = '\n';
}

/*
 * Line breaks that a terminal or a mail put into it do not count.  It ends at an empty line: behind
 * that a person may have kept what "token" prints besides.
 */
static void
join_lines(char *text)
{
	size_t		length = 0;
	int			breaks = 0;

	for (const char *c = text; *c != '\0'; c++)
	{
		if (!isspace((unsigned char) *c))
		{
			text[length++] = *c;
			breaks = 0;
			continue;
		}
		if (*c != '\n' || ++breaks != 2)
			continue;
		text[length] = '\0';
		if (strstr(text, TOKEN_PREFIX) != NULL)
			return;
	}
	text[length] = '\0';
}

static Token *
parse_token(char *text)
{
	Token	   *token = pg_malloc0(sizeof(Token));
	char	   *encoded;
	char	   *line;
	char	   *decoded;
	int			length = 0;

	join_lines(text);
	/* quotes and what else stands around it do not count, either */
	text = strstr(text, TOKEN_PREFIX);
	if (text == NULL)
		bad_token("it does not begin with " TOKEN_PREFIX);
	text[strspn(text, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/=.")] = '\0';
	encoded = strchr(text + strlen(TOKEN_PREFIX), '.');
	if (encoded == NULL || checksum(encoded + 1) !=
		(uint32) strtoul(text + strlen(TOKEN_PREFIX), NULL, 16))
		bad_token("its checksum is wrong, so it was modified or truncated");
	encoded++;
	length = pg_b64_dec_len((int) strlen(encoded));
	decoded = pg_malloc0(length + 1);
	length = pg_b64_decode(encoded, (int) strlen(encoded), (void *) decoded, length);
	if (length < 0)
		bad_token("it is not base64");
	decoded[length] = '\0';
	while ((line = strsep(&decoded, "\n")) != NULL)
		parse_line(token, line);
	for (size_t i = 0; i < lengthof(fields); i++)
		if (fields[i].required && FIELD(token, i) == NULL)
			bad_token(psprintf("it lacks the field \"%s\"", fields[i].key));
	return token;
}

Token *
token_read(const char *given)
{
	return parse_token(token_text(given));
}

/*
 * Return the contents of a witness's secret file, given those of a member's.  Each format 2 secret
 * is replaced by its witness key, and other lines are kept.  Exits if a key cannot be derived.
 */
char *
token_convert_to_witness_keys(const char *secrets)
{
	char	   *rest = pg_strdup(secrets);
	char	   *line;
	StringInfoData result;

	initStringInfo(&result);
	while ((line = strsep(&rest, "\n")) != NULL)
	{
		const char *secret = strstr(line, PGQ_SECRET_PREFIX);	/* may be quoted or indented */
		char		key[PGQ_SECRET_LINE_SIZE];

		if (secret != NULL && !pgq_secret_witness_line(key, secret, strcspn(secret, " \t\r\"'")))
			pg_fatal("could not derive the witness key from the cluster secret");
		if (line[0] != '\0')
			appendStringInfo(&result, "%s\n", secret != NULL ? key : line);
	}
	return result.data;
}

/*
 * Return the contents of a witness's secret file.  "given" is as for token_read(), but may also
 * lead to the output of "pg_quorum token --witness".  Exits if it is neither.
 */
char *
token_read_witness_keys(const char *given)
{
	char	   *text = token_text(given);
	size_t		length = strcspn(text, " \t\r\n");

	return token_convert_to_witness_keys(pgq_secret_format(text, length) == PGQ_SECRET_WITNESS_KEY ?
										 text : parse_token(text)->secret);
}
