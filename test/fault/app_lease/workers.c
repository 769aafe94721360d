/*
 * workers.c
 *	  Let many threads compete for a few application locks, and print when each held one.
 *
 * usage: workers CONNINFO WORKERS NAMES TTL_MS     until SIGTERM
 *
 * Each acquisition yields one line: the lock name, the token, and the start and end of the holding
 * period in microseconds.  All threads use the same clock, so overlapping periods mean that two
 * held the lock.  Workers renew, release or abandon their locks, and write in transactions that
 * call quorum.assert_lease(), sometimes until after the lock's expiry.
 */
#include <libpq-fe.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define WORKERS_MAX 1000
#define ANSWER_MS 3000

typedef struct Worker
{
	PGconn	   *conn;
	unsigned int seed;
	char		name[16];
	char		token[32];
	int64_t		begin;			/* send time of the last acquisition or renewal */
	int64_t		from;			/* time at which the acquisition was confirmed */
} Worker;

static const char *conninfo;
static int	names;
static int	ttl_ms;
static volatile sig_atomic_t stopping = 0;

static int64_t
now_us(void)
{
	struct timespec now;

	clock_gettime(CLOCK_BOOTTIME, &now);
	return (int64_t) now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

static void
nap(int64_t us)
{
	struct timespec length = {us / 1000000, us % 1000000 * 1000};

	if (us > 0)
		nanosleep(&length, NULL);
}

static int
draw(Worker *worker, int below)
{
	return (int) (rand_r(&worker->seed) % (unsigned int) below);
}

static int64_t
end_of(const Worker *worker)
{
	return worker->begin + (int64_t) ttl_ms * 1000;
}

/* Run a query, reconnecting if needed.  Returns the first value, malloc'd, or NULL if none. */
static char *
ask(Worker *worker, const char *sql, int count, const char *const *values, int extra_ms)
{
	int64_t		give_up_at = now_us() + (ANSWER_MS + extra_ms) * 1000LL;
	char	   *answer = NULL;
	PGresult   *result;

	if (worker->conn == NULL || PQstatus(worker->conn) != CONNECTION_OK)
	{
		PQfinish(worker->conn);
		worker->conn = PQconnectdb(conninfo);
		if (PQstatus(worker->conn) != CONNECTION_OK)
		{
			nap((200 + draw(worker, 800)) * 1000LL);
			return NULL;
		}
	}
	worker->begin = now_us();
	if (!PQsendQueryParams(worker->conn, sql, count, NULL, values, NULL, NULL, 0))
		return NULL;
	while (PQisBusy(worker->conn))
	{
		struct pollfd fd = {PQsocket(worker->conn), POLLIN, 0};

		if (now_us() >= give_up_at || (poll(&fd, 1, 100) > 0 && !PQconsumeInput(worker->conn)))
		{
			PQfinish(worker->conn);
			worker->conn = NULL;
			return NULL;
		}
	}
	while ((result = PQgetResult(worker->conn)) != NULL)
	{
		if (PQresultStatus(result) == PGRES_TUPLES_OK && PQntuples(result) > 0 &&
			!PQgetisnull(result, 0, 0) && answer == NULL)
			answer = strdup(PQgetvalue(result, 0, 0));
		PQclear(result);
	}
	return answer;
}

static int
renew(Worker *worker)
{
	const char *values[] = {worker->name, worker->token};
	int64_t		before = worker->begin;
	char	   *answer = ask(worker, "SELECT quorum.renew($1, $2)", 2, values, 0);
	int			renewed = answer != NULL && answer[0] == 't';

	if (!renewed)
		worker->begin = before;
	free(answer);
	return renewed;
}

static int
acquire(Worker *worker)
{
	char		ttl[32];
	const char *values[] = {worker->name, ttl, draw(worker, 2) ? "2s" : "0"};
	char	   *answer;

	snprintf(worker->name, sizeof(worker->name), "name%d", draw(worker, names));
	snprintf(ttl, sizeof(ttl), "%d ms", ttl_ms);
	answer = ask(worker, "SELECT quorum.acquire($1, ttl => $2, wait => $3)", 3, values, 2000);
	if (answer == NULL)
		return 0;
	snprintf(worker->token, sizeof(worker->token), "%s", answer);
	free(answer);
	worker->from = now_us();
	return worker->from < end_of(worker) || (renew(worker) && (worker->from = now_us()) < end_of(worker));
}

/* Run a statement in the open transaction.  Returns 0, without reconnecting, if there is none. */
static int
go_on(Worker *worker, const char *sql, int count, const char *const *values)
{
	if (worker->conn == NULL || PQtransactionStatus(worker->conn) != PQTRANS_INTRANS)
		return 0;
	free(ask(worker, sql, count, values, 0));
	return 1;
}

/*
 * Write under quorum.assert_lease().  The column "late" records a fencing violation: a write after
 * that of a newer lock holder.
 */
static void
write_fenced(Worker *worker)
{
	const char *values[] = {worker->name, worker->token};
	int64_t		before = worker->begin;

	free(ask(worker, "BEGIN", 0, NULL, 0));
	if (go_on(worker, "SELECT quorum.assert_lease($1, $2)", 2, values))
	{
		if (draw(worker, 4) == 0)
			nap(ttl_ms * 1500LL);
		(void) go_on(worker, "UPDATE fenced SET late = late OR token > $2, token = $2, writes = writes + 1 WHERE name = $1",
					 2, values);
		(void) go_on(worker, "COMMIT", 0, NULL);
	}
	if (worker->conn != NULL && PQtransactionStatus(worker->conn) != PQTRANS_IDLE)
		free(ask(worker, "ROLLBACK", 0, NULL, 0));
	worker->begin = before;
}

static void
hold(Worker *worker)
{
	const char *values[] = {worker->name, worker->token};
	int64_t		until;
	int			give_back = draw(worker, 2);

	for (int times = draw(worker, 5); times > 0; times--)
	{
		nap(draw(worker, ttl_ms / 3) * 1000LL);
		if (draw(worker, 3) == 0)
			write_fenced(worker);
		if (now_us() >= end_of(worker) || !renew(worker))
		{
			give_back = 0;
			break;
		}
	}
	until = end_of(worker);
	if (give_back && now_us() < until)
		until = now_us();
	printf("%s %s %lld %lld\n", worker->name, worker->token, (long long) worker->from, (long long) until);
	if (give_back)
		free(ask(worker, "SELECT quorum.release($1, $2)", 2, values, 0));
}

static void *
work(void *arg)
{
	Worker	   *worker = arg;

	while (!stopping)
	{
		if (acquire(worker))
			hold(worker);
		else
			nap((100 + draw(worker, 300)) * 1000LL);
	}
	PQfinish(worker->conn);
	return NULL;
}

static void
on_term(int number)
{
	(void) number;
	stopping = 1;
}

int
main(int argc, char **argv)
{
	static Worker all[WORKERS_MAX];
	static pthread_t threads[WORKERS_MAX];
	int			workers;

	if (argc != 5)
		return 2;
	conninfo = argv[1];
	workers = atoi(argv[2]);
	names = atoi(argv[3]);
	ttl_ms = atoi(argv[4]);
	signal(SIGTERM, on_term);
	signal(SIGPIPE, SIG_IGN);
	if (workers > WORKERS_MAX)
		return 2;
	for (int i = 0; i < workers; i++)
	{
		all[i].seed = (unsigned int) i + 1;
		if (pthread_create(&threads[i], NULL, work, &all[i]) != 0)
			return 1;
	}
	for (int i = 0; i < workers; i++)
		pthread_join(threads[i], NULL);
	return fflush(stdout) != 0;
}
