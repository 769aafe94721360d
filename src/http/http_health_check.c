/*
 * http_health_check.c
 *	  Compute the HTTP status code of a health check.
 *
 * The paths, query parameters and status codes are compatible with Patroni's REST API, so existing
 * load balancer configurations keep working.  docs/monitoring.md describes them.  When in doubt, a
 * check returns 503.
 */
#include "http.h"

#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "core/quorum_members.h"

#define DEFAULT_READINESS_LAG_BYTES	(1024 * 1024)	/* lag limit of /readiness without a "lag"
													 * parameter */

/* Bitmasks of HttpRole values, used to list the roles for which a path returns 200. */
#define PRIMARY			(1 << HTTP_PRIMARY)
#define ASYNC			(1 << HTTP_REPLICA)
#define QUORUM			(1 << HTTP_QUORUM_STANDBY)
#define SYNC			(1 << HTTP_SYNC_STANDBY)
#define STANDBY			(ASYNC | QUORUM | SYNC)
#define STANDBY_LEADER	(1 << HTTP_STANDBY_LEADER)

static const struct
{
	const char *path;
	int			roles;
}			checks[] = {
	{"/", PRIMARY},
	{"/primary", PRIMARY},
	{"/leader", PRIMARY | STANDBY_LEADER},
	{"/master", PRIMARY},
	{"/read-write", PRIMARY},
	{"/replica", STANDBY},
	{"/read-only", STANDBY | PRIMARY | STANDBY_LEADER},
	{"/synchronous", SYNC},
	{"/sync", SYNC},
	{"/read-only-sync", SYNC | PRIMARY},
	{"/read-only-synchronous", SYNC | PRIMARY},
	{"/quorum", QUORUM | SYNC},
	{"/read-only-quorum", QUORUM | SYNC | PRIMARY},
	{"/asynchronous", ASYNC},
	{"/async", ASYNC},
	{"/standby-leader", STANDBY_LEADER},
	{"/standby_leader", STANDBY_LEADER},
};

/*
 * Return true if a commit must be confirmed by every synchronous standby, so that each of them has
 * all acknowledged commits.
 */
static bool
commits_need_all_standbys(const QuorumView *view)
{
	static QuorumMemberSet set;
	QuorumSyncRule rule;

	memset(&set, 0, sizeof(set));
	set.count = view->member_count;
	for (int i = 0; i < view->member_count; i++)
		set.members[i] = view->members[i].member;
	quorum_members_sync_rule(&set, view->leader, &rule);
	return rule.need > 0 && rule.need == rule.count;
}

/*
 * Return the role of the member snapshot->view.members[index], as far as this node knows it.
 */
HttpRole
http_health_member_role(const HttpSnapshot *snapshot, const HttpLiveStatus *live, int index)
{
	const QuorumView *view = &snapshot->view;
	const QuorumMemberView *member = &view->members[index];
	bool		counted;

	if (member->member.kind == QUORUM_WITNESS)
		return HTTP_WITNESS;
	if (member->is_self && live->serves)
		return live->standby_cluster ? HTTP_STANDBY_LEADER : HTTP_PRIMARY;
	if (member->is_leader && !member->is_self && view->leader_serves)
		return view->standby_cluster ? HTTP_STANDBY_LEADER : HTTP_PRIMARY;
	if (member->is_leader)
		return HTTP_NOT_READY;
	if (view->leader == QUORUM_NO_NODE || member->diverged || member->recovering ||
		!(member->is_self || member->heard))
		return HTTP_NOT_READY;
	counted = member->member.kind == QUORUM_VOTER && !member->member.left_out &&
		(!member->is_self || snapshot->server.counts_for_quorum);
	return !counted ? HTTP_REPLICA :
		commits_need_all_standbys(view) ? HTTP_SYNC_STANDBY : HTTP_QUORUM_STANDBY;
}

/*
 * Return the role of this node.  A standby is HTTP_NOT_READY until its PostgreSQL server accepts
 * read-only queries.
 */
HttpRole
http_health_local_role(const HttpSnapshot *snapshot, const HttpLiveStatus *live)
{
	if (live->serves)
		return live->standby_cluster ? HTTP_STANDBY_LEADER : HTTP_PRIMARY;
	if (!snapshot->is_member)
		return HTTP_NOT_READY;
	for (int i = 0; i < snapshot->view.member_count; i++)
	{
		HttpRole	role;

		if (!snapshot->view.members[i].is_self)
			continue;
		role = http_health_member_role(snapshot, live, i);
		if (role != HTTP_WITNESS &&
			!(snapshot->server.accepts_queries && snapshot->server.recovery))
			return HTTP_NOT_READY;
		return role;
	}
	return HTTP_NOT_READY;
}

/* Maximum acceptable lag of a standby, as a size or a duration.  -1 means no limit. */
typedef struct LagLimit
{
	int64_t		bytes;
	int64_t		us;
} LagLimit;

typedef struct Unit
{
	const char *name;
	double		factor;
} Unit;

static const Unit sizes[] = {{"", 1}, {"B", 1}, {"kB", 1024}, {"MB", 1048576}, {"GB", 1073741824.0},
{"TB", 1099511627776.0}, {NULL, 0}};
static const Unit times[] = {{"ms", 1e3}, {"s", 1e6}, {"min", 6e7}, {"h", 3.6e9}, {NULL, 0}};

/*
 * Parse a number followed by one of the given units, such as "1048576", "1024kB" or "1.5MB".
 * Returns the value in base units, or -1 if it is invalid.  We avoid strtod(), because its decimal
 * separator depends on the locale.
 */
static int64_t
parse_with_unit(const char *text, const Unit *units)
{
	const char *at = text;
	double		number = 0;
	double		factor = 1;

	for (; *at >= '0' && *at <= '9'; at++)
		number = number * 10 + (*at - '0');
	if (*at == '.')
		for (at++; *at >= '0' && *at <= '9'; at++)
			number += (*at - '0') * (factor /= 10);
	if (at == text || (at == text + 1 && *text == '.'))
		return -1;
	while (*at == ' ')
		at++;
	while (units->name != NULL && strcasecmp(at, units->name) != 0)
		units++;
	number *= units->factor;
	return units->name != NULL && number < (double) (INT64_C(1) << 62) ?
		(int64_t) (number + 0.5) : -1;
}

/*
 * Return the limit given by the "lag" query parameter, or default_bytes if there is none.  Like
 * Patroni, we ignore a value that is neither a size nor a duration.
 */
static LagLimit
get_lag_limit(const HttpRequest *request, int64_t default_bytes)
{
	char		text[32];
	LagLimit	limit = {-1, -1};

	if (http_request_get_parameter(request, "lag", text, sizeof(text)))
		limit = (LagLimit) {parse_with_unit(text, sizes), parse_with_unit(text, times)};
	if (limit.bytes < 0 && limit.us < 0)
		limit.bytes = default_bytes;
	return limit;
}

/*
 * Return true if the request filters by a Patroni tag (tag_NAME=VALUE).  Our nodes have no tags, so
 * such a filter never matches.
 */
static bool
has_tag_parameter(const HttpRequest *request)
{
	return strncmp(request->query, "tag_", 4) == 0 || strstr(request->query, "&tag_") != NULL;
}

/*
 * Return true if there is no limit, or this standby's lag is known and within it.  If
 * received_counts is true, a limit in bytes is compared with the WAL that the standby has not
 * received yet, instead of the WAL that it has not replayed.
 */
static bool
is_within_lag_limit(const HttpSnapshot *snapshot, LagLimit limit, bool received_counts)
{
	const QuorumView *view = &snapshot->view;

	if (limit.bytes < 0 && limit.us < 0)
		return true;
	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumLag *lag = &snapshot->members[i].lag;

		if (!view->members[i].is_self)
			continue;
		if (limit.us >= 0)
			return lag->time_known && lag->time_us <= limit.us;
		return lag->bytes_known &&
			(received_counts ? lag->unreceived_bytes : lag->bytes) <= limit.bytes;
	}
	return false;
}

/*
 * Return true if this standby is fit for reads.  If the request has a lag limit, that limit decides
 * about a standby whose replay is delayed, paused or stalled.
 */
static bool
is_fit_for_reads(const QuorumView *view, LagLimit limit)
{
	for (int i = 0; i < view->member_count; i++)
	{
		QuorumReadObstacle obstacle;

		if (!view->members[i].is_self)
			continue;
		obstacle = quorum_read_obstacle(view, &view->members[i]);
		return obstacle == QUORUM_READS_FIT ||
			((limit.bytes >= 0 || limit.us >= 0) && quorum_read_obstacle_is_replay_lag(obstacle));
	}
	return false;
}

/*
 * Return 200 if this standby is fit for reads and meets the request's "replication_state" and "lag"
 * conditions, otherwise 503.
 */
static int
standby_status_code(const HttpRequest *request, const HttpSnapshot *snapshot)
{
	LagLimit	limit = get_lag_limit(request, -1);
	char		state[32];

	if (http_request_get_parameter(request, "replication_state", state, sizeof(state)) &&
		!(strcmp(state, "streaming") == 0 && snapshot->server.streams))
		return 503;
	if (!is_fit_for_reads(&snapshot->view, limit))
		return 503;
	return is_within_lag_limit(snapshot, limit, false) ? 200 : 503;
}

/*
 * Return the status code for /readiness.  A leader or witness is always ready; a standby must be
 * streaming and within the lag limit.  The running voters must also be able to connect to it,
 * because a rolling update stops the leader as soon as the standbys are ready.
 */
static int
readiness_status_code(const HttpRequest *request, const HttpSnapshot *snapshot, HttpRole role)
{
	LagLimit	limit = get_lag_limit(request, DEFAULT_READINESS_LAG_BYTES);
	char		mode[16] = "apply";

	(void) http_request_get_parameter(request, "mode", mode, sizeof(mode));
	if (role == HTTP_PRIMARY || role == HTTP_STANDBY_LEADER || role == HTTP_WITNESS)
		return 200;
	return ((1 << role) & STANDBY) != 0 && snapshot->server.streams &&
		!snapshot->server.unreachable &&
		is_within_lag_limit(snapshot, limit, strcmp(mode, "write") == 0) ? 200 : 503;
}

/*
 * Return the status code for a health check request, 200 or 503.  Returns 0 if the path is not that
 * of a health check.
 */
int
http_health_status_code(const HttpRequest *request, const HttpSnapshot *snapshot,
						const HttpLiveStatus *live)
{
	HttpRole	role = http_health_local_role(snapshot, live);

	if (strcmp(request->path, "/liveness") == 0)
		return live->worker_alive ? 200 : 503;
	if (strcmp(request->path, "/readiness") == 0)
		return snapshot->server.forming ? 503 : readiness_status_code(request, snapshot, role);
	if (strcmp(request->path, "/health") == 0)
		return (snapshot->server.accepts_queries || role == HTTP_WITNESS) &&
			!has_tag_parameter(request) ? 200 : 503;
	for (size_t i = 0; i < sizeof(checks) / sizeof(checks[0]); i++)
	{
		if (strcmp(request->path, checks[i].path) != 0)
			continue;
		/* Tag filters are ignored on paths that only a leader can match. */
		if ((checks[i].roles & (1 << role)) == 0 ||
			((checks[i].roles & STANDBY) != 0 && has_tag_parameter(request)))
			return 503;
		return role == HTTP_PRIMARY || role == HTTP_STANDBY_LEADER ? 200 :
			standby_status_code(request, snapshot);
	}
	return 0;
}

/*
 * Return true if the status code of this request depends only on HttpLiveStatus.  That is the case
 * for /liveness and for the paths that only a leader can match.
 */
bool
http_health_status_needs_no_snapshot(const HttpRequest *request)
{
	if (strcmp(request->path, "/liveness") == 0)
		return true;
	for (size_t i = 0; i < sizeof(checks) / sizeof(checks[0]); i++)
		if (strcmp(request->path, checks[i].path) == 0)
			return (checks[i].roles & ~(PRIMARY | STANDBY_LEADER)) == 0;
	return false;
}
