/*
 * client_work.c
 *	  What a client does: small transactions of known meaning, each with its line.
 *
 * The lines are explained in client.c.  Values and ids are never used twice.
 */
#include "client_work.h"

#include <stdarg.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "client_server.h"

#define LINE_SIZE 65536
#define KEYS 5					/* lists, and registers, that are written at one time */
#define EPOCH_US 4000000		/* then come others, so that none gets long */
#define ACCOUNTS 8
#define RETRY_US 20000			/* between two servers */
#define TOKENS 16				/* of transactions whose outcome may be asked for */
#define TOKEN_SIZE 96
#define LOCK_TTL_MS 400			/* much less than the lease of a leader */

typedef enum Kind
{
	LIST,
	LEDGER,
	BANK,
	SEQUENCE,
	REGISTER,
	LOCK,
	CLOCK,
	OUTCOME,
	AGE,
	OWN
} Kind;

static int	number;
static bool standby;
static bool reader;				/* on the leader, or on a standby */
static bool resident;
static long long lock_token;	/* of the application lock; 0 = not held */
static uint64_t dice;
static int64_t next_value;
static int64_t seen_key[KEYS];	/* of each register: which one, and what was in it last */
static int64_t seen_value[KEYS];
static char tokens[TOKENS][TOKEN_SIZE];
static int	token_count;

/* The last value of a list that was written; 0 = none.  The first is of this transaction. */
static struct
{
	long long	key;
	long long	value;
	char		position[TOKEN_SIZE];	/* of its commit; empty: it was read already */
}			written, own;

static char line[LINE_SIZE];
static size_t used;

void
work_init(int of_client, uint64_t seed, const char *of_kind)
{
	number = of_client;
	reader = of_kind[0] != '\0';
	standby = strcmp(of_kind, "standby") == 0;
	resident = strcmp(of_kind, "resident") == 0;
	dice = seed * UINT64_C(0x9E3779B97F4A7C15) + (uint64_t) number + 1;
}

/* xorshift64* */
int
draw(int n)
{
	dice ^= dice >> 12;
	dice ^= dice << 25;
	dice ^= dice >> 27;
	return (int) ((dice * UINT64_C(2685821657736338717) >> 33) % (uint64_t) n);
}

static void note(const char *format,...) __attribute__((format(printf, 1, 2)));

static void
note(const char *format,...)
{
	va_list		args;
	int			length;

	va_start(args, format);
	length = vsnprintf(line + used, sizeof(line) - used, format, args);
	va_end(args);
	if (length > 0 && used + (size_t) length < sizeof(line))
		used += (size_t) length;
}

static long long
new_value(void)
{
	return (long long) number * 10000000 + ++next_value;
}

static int64_t
epoch(void)
{
	return now_us() / EPOCH_US;
}

static Answer
list_operation(long long key, bool append)
{
	static char vals[LINE_SIZE / 8];
	char		sql[256];
	Answer		answer;

	if (append)
	{
		long long	value = new_value();

		snprintf(sql, sizeof(sql), "INSERT INTO lists VALUES (%lld, '%lld') ON CONFLICT (key) "
				 "DO UPDATE SET vals = lists.vals || ',' || excluded.vals", key, value);
		note(" a:%lld:%lld", key, value);
		written.key = key;
		written.value = value;
		return server_run(sql, NULL, 0);
	}
	snprintf(sql, sizeof(sql), "SELECT vals FROM lists WHERE key = %lld", key);
	answer = server_run(sql, vals, sizeof(vals));
	if (answer == ANSWERED)
		note(" r:%lld:%s", key, vals);
	return answer;
}

/* The transaction is given a name, by which its outcome can be asked for. */
static Answer
take_token(void)
{
	char	   *token = tokens[token_count % TOKENS];
	Answer		answer = server_run("SELECT quorum.transaction()", token, TOKEN_SIZE);

	if (answer == ANSWERED)
		note(" T::%s", token);
	else
		token[0] = '\0';
	token_count++;
	return answer;
}

static Answer
lists(void)
{
	Answer		answer = ANSWERED;
	int			operations = 1 + draw(4);

	if (!reader && draw(3) == 0)
		answer = take_token();
	for (int i = 0; i < operations && answer == ANSWERED; i++)
		answer = list_operation(epoch() * KEYS + draw(KEYS), !reader && draw(2) == 0);
	return answer;
}

static Answer
ledger(void)
{
	Answer		answer = ANSWERED;
	int			rows = 1 + draw(3);

	for (int i = 0; i < rows && answer == ANSWERED; i++)
	{
		char		sql[96];
		long long	id = new_value();

		snprintf(sql, sizeof(sql), "INSERT INTO ledger VALUES (%lld)", id);
		note(" l:%lld", id);
		answer = server_run(sql, NULL, 0);
	}
	return answer;
}

static Answer
transfer(void)
{
	int			from = draw(ACCOUNTS);
	int			to = draw(ACCOUNTS);
	int			amount = 1 + draw(9);
	char		sql[160];
	Answer		answer;

	note(" t:%d:%d:%d", from, to, amount);
	snprintf(sql, sizeof(sql), "UPDATE accounts SET balance = balance - %d WHERE id = %d", amount, from);
	answer = server_run(sql, NULL, 0);
	snprintf(sql, sizeof(sql), "UPDATE accounts SET balance = balance + %d WHERE id = %d", amount, to);
	return answer == ANSWERED ? server_run(sql, NULL, 0) : answer;
}

static Answer
bank_total(void)
{
	char		total[64];
	Answer		answer = server_run("SELECT sum(balance) FROM accounts", total, sizeof(total));

	if (answer == ANSWERED)
		note(" sum:%s", total);
	return answer;
}

static Answer
sequence(void)
{
	char		value[64];
	Answer		answer = server_run("INSERT INTO drawn VALUES (nextval('numbers')) RETURNING n", value, sizeof(value));

	if (answer == ANSWERED)
		note(" n:%s", value);
	return answer;
}

/* One statement, which is a transaction of its own: it takes effect at one instant. */
static Answer
register_operation(void)
{
	int			slot = draw(KEYS);
	long long	key = epoch() * KEYS + slot;
	long long	value = new_value();
	int			die = reader ? 2 : draw(3);
	char		sql[256];
	char		found[64];
	Answer		answer;

	if (seen_key[slot] != key)
		seen_value[slot] = 0;
	seen_key[slot] = key;
	if (die == 0)
	{
		note(" W:%lld:%lld", key, value);
		snprintf(sql, sizeof(sql), "INSERT INTO registers VALUES (%lld, %lld) ON CONFLICT (key) "
				 "DO UPDATE SET value = excluded.value", key, value);
		answer = server_run(sql, NULL, 0);
		if (answer == ANSWERED)
			seen_value[slot] = value;
		return answer;
	}
	if (die == 1 && seen_value[slot] != 0)
	{
		note(" C:%lld:%lld:%lld:", key, (long long) seen_value[slot], value);
		snprintf(sql, sizeof(sql), "UPDATE registers SET value = %lld WHERE key = %lld AND value = %lld RETURNING 1",
				 value, key, (long long) seen_value[slot]);
		answer = server_run(sql, found, sizeof(found));
		if (answer == ANSWERED)
		{
			note("%d", found[0] != '\0');
			seen_value[slot] = found[0] != '\0' ? value : 0;
		}
		return answer;
	}
	snprintf(sql, sizeof(sql), "SELECT value FROM registers WHERE key = %lld", key);
	answer = server_run(sql, found, sizeof(found));
	if (answer == ANSWERED)
	{
		note(" R:%lld:%s", key, found);
		(void) sscanf(found, "%lld", &value);
		seen_value[slot] = found[0] != '\0' ? value : 0;
	}
	return answer;
}

/* Acquire or renew the application lock.  Now and then it is left to expire. */
static Answer
hold_lock(void)
{
	char		sql[128];
	char		value[64];
	Answer		answer;

	if (lock_token == 0 || draw(500) == 0)
		snprintf(sql, sizeof(sql), "SELECT quorum.acquire('torture', '%d ms')", LOCK_TTL_MS);
	else
		snprintf(sql, sizeof(sql), "SELECT %lld WHERE quorum.renew('torture', %lld)", lock_token, lock_token);
	answer = server_run(sql, value, sizeof(value));
	lock_token = answer == ANSWERED ? strtoll(value, NULL, 10) : 0;
	if (lock_token != 0)
		note(" k:%lld:%d", lock_token, LOCK_TTL_MS * 1000);
	return answer;
}

static Answer
tell_time(void)
{
	char		value[64];
	Answer		answer = server_run("SELECT (extract(epoch FROM quorum.clock()) * 1000000)::int8", value, sizeof(value));

	if (answer == ANSWERED)
		note(" c:%s", value);
	return answer;
}

/* ---- on any member ------------------------------------------------------------------------ */

static Answer
ask_outcome(void)
{
	const char *token = tokens[draw(token_count < TOKENS ? token_count : TOKENS)];
	char		sql[TOKEN_SIZE + 64];
	char		value[64];
	Answer		answer;

	if (token[0] == '\0')
		return REFUSED;
	snprintf(sql, sizeof(sql), "SELECT replace(quorum.outcome('%s'), ' ', '_')", token);
	answer = server_run(sql, value, sizeof(value));
	if (answer == ANSWERED)
		note(" o:%s:%s", value, token);
	return answer;
}

/* With no age at all it has to see whatever was acknowledged to anybody, or is refused. */
static Answer
read_new(void)
{
	static const char *const ways[][4] = {
		{"SET quorum.read_max_age = 0"},
		{"SELECT set_config('quorum.read_max_age', '0', false)"},
		{"SET quorum.read_max_age = 0", "BEGIN ISOLATION LEVEL REPEATABLE READ", "SAVEPOINT s"},
		{"BEGIN ISOLATION LEVEL REPEATABLE READ", "SELECT 1", "SET quorum.read_max_age = 0", "SAVEPOINT s"},
		{"BEGIN ISOLATION LEVEL REPEATABLE READ", "SELECT set_config('quorum.read_max_age', '0', false)"}
	};
	const char *const *way = ways[draw(5)];
	Answer		answer = ANSWERED;

	for (int i = 0; i < 4 && way[i] != NULL && answer == ANSWERED; i++)
		answer = server_run(way[i], NULL, 0);
	return answer == ANSWERED ? list_operation(epoch() * KEYS + draw(KEYS), false) : answer;
}

static Answer
read_own(void)
{
	char		sql[TOKEN_SIZE + 96];
	char		code[TOKEN_SIZE];
	Answer		answer;

	note(" w:%lld:%lld", own.key, own.value);
	snprintf(sql, sizeof(sql), draw(3) == 0 ? "SELECT set_config('quorum.read_after', '%s', false)" :
			 draw(2) == 0 ? "BEGIN ISOLATION LEVEL REPEATABLE READ; SET quorum.read_after = '%s'" :
			 "SET quorum.read_after = '%s'", own.position);
	own.position[0] = '\0';
	answer = server_run(sql, code, sizeof(code));
	if (answer == REFUSED)
		note(" e:%s", code);
	return answer == ANSWERED ? list_operation(own.key, false) : answer;
}

/* What was prepared must still be there, whoever leads by then: nobody else decides it. */
static Answer
commit_prepared_later(const char *sql)
{
	bool		asked = false;
	char		code[64];

	server_disconnect();
	while (!server_input_ended())
	{
		Answer		answer;

		if (!server_connected() && !server_find())
		{
			server_disconnect();
			server_pause(RETRY_US);
			continue;
		}
		answer = server_run(sql, code, sizeof(code));
		if (answer == ANSWERED)
			return ANSWERED;
		if (answer == REFUSED && strcmp(code, "42704") == 0)
		{
			if (!asked)
				note(" p:gone");
			return SILENT;
		}

		/* without an answer, or with that of a server that ends, it may be committed */
		if (answer == SILENT || strncmp(code, "57", 2) == 0)
			asked = true;
		server_disconnect();
		server_pause(RETRY_US);
	}
	return SILENT;
}

/* Prepare the transaction and commit it; if "later" is set, through a new connection. */
static Answer
commit_in_two_phases(const char *gid, bool later)
{
	char		sql[96];
	Answer		answer;

	snprintf(sql, sizeof(sql), "PREPARE TRANSACTION '%s'", gid);
	answer = server_run(sql, NULL, 0);
	if (answer != ANSWERED)
		return answer;
	snprintf(sql, sizeof(sql), "COMMIT PREPARED '%s'", gid);
	if (later)
		return commit_prepared_later(sql);

	/* From here on a refusal does not undo anything: somebody may decide it later. */
	return server_run(sql, NULL, 0) == ANSWERED ? ANSWERED : SILENT;
}

/*
 * COMMIT, in two phases now and then.
 *
 * torture.pl does not decide a prepared transaction while a file has its gid as the name.  The
 * file must go when we give up, because a PREPARE without an answer may have succeeded.
 */
static Answer
commit(bool two_phase)
{
	bool		later = draw(3) == 0;
	char		gid[48];
	FILE	   *claim;
	Answer		answer;

	if (!two_phase)
		return server_run("COMMIT", NULL, 0);
	snprintf(gid, sizeof(gid), "%d_%lld", number, (long long) ++next_value);
	claim = later ? fopen(gid, "w") : NULL;
	if (later && (claim == NULL || fclose(claim) != 0))
	{
		perror(gid);
		exit(1);
	}
	answer = commit_in_two_phases(gid, later);
	if (later)
		remove(gid);
	return answer;
}

/* From BEGIN to COMMIT. */
static Answer
block(Kind kind, int level, bool reads_only)
{
	static const char *const levels[] = {"READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"};
	char		sql[96];
	Answer		answer;

	snprintf(sql, sizeof(sql), "BEGIN ISOLATION LEVEL %s", levels[level]);
	answer = server_run(sql, NULL, 0);
	if (answer == ANSWERED)
	{
		answer = kind == LIST ? lists() : kind == LEDGER ? ledger() : kind == SEQUENCE ? sequence()
			: reads_only ? bank_total() : transfer();
	}
	if (answer == ANSWERED)
		return commit(!reads_only && draw(6) == 0);

	/* what was never asked to commit has no effect, whatever became of the connection */
	if (answer == SILENT)
		server_disconnect();
	else
		(void) server_run("ROLLBACK", NULL, 0);
	return REFUSED;
}

/* One statement, or what needs another member. */
static Answer
single(Kind kind)
{
	if (kind == REGISTER)
		return register_operation();
	if (kind == LOCK)
		return hold_lock();
	if (kind == CLOCK)
		return tell_time();
	if (!server_visit())
		return REFUSED;
	return kind == OUTCOME ? ask_outcome() : kind == AGE ? read_new() : read_own();
}

static Kind
some_kind(void)
{
	int			die = standby ? 0 : draw(20);

	if (resident)
	{
		static int	turn = 0;

		reader = lock_token != 0;
		return turn++ % 3 == 0 ? LIST : LOCK;
	}
	if (!reader && draw(10) == 0)
		return CLOCK;
	if (!reader && draw(20) == 0)
		return own.position[0] != '\0' && draw(2) == 0 ? OWN : token_count > 0 && draw(2) == 0 ? OUTCOME : AGE;
	if (reader)
		return die < 10 ? LIST : die < 14 ? BANK : REGISTER;
	return die < 10 ? LIST : die < 12 ? LEDGER : die < 15 ? BANK : die < 16 ? SEQUENCE : REGISTER;
}

void
work_transaction(void)
{
	static const char *const answers[] = {"ok", "failed", "unknown"};
	static const char *const kinds[] = {"list", "ledger", "bank", "seq", "register", "lock", "clock", "outcome", "list", "own"};
	Kind		kind = some_kind();
	bool		reads_only = reader || (kind == BANK && draw(3) == 0);
	int			level = draw(3);
	int64_t		start = now_us();
	Answer		answer;

	if (kind >= REGISTER)
		level = 0;
	else if (kind == BANK && reads_only)
		level = 1;
	else if (standby && level == 2)
		level = 1;				/* there is no serializable on a standby */
	used = 0;
	line[0] = '\0';
	if (kind == LIST)
		written.value = 0;
	answer = kind >= REGISTER ? single(kind) : block(kind, level, reads_only);
	if (kind == LIST && answer == ANSWERED && written.value != 0)
	{
		own = written;
		snprintf(own.position, sizeof(own.position), "%s", server_position());
	}
	printf("%lld %lld %s %d %s %s %s%s\n", (long long) start, (long long) now_us(), answers[answer],
		   level, server_port(), server_term(), kinds[kind], line);
	fflush(stdout);

	/* After an error it may be another server's turn. */
	if (server_connected() && (kind > CLOCK || answer == SILENT || !server_idle() || (answer == REFUSED && draw(4) == 0)))
		server_disconnect();
}
