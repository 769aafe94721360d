/*
 * http.h
 *	  The HTTP port of a node: what it answers, out of a snapshot of what the node knows.
 */
#ifndef PGQ_HTTP_H
#define PGQ_HTTP_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <time.h>

#include "core/quorum_types.h"
#include "http_health_input.h"

/* ---- http_snapshot.h ---------------------------------------------------- */

/*
 * It holds no secret, no text of a query and no data, so that nothing here can give one away.
 */

#define HTTP_EVENTS_MAX		96
#define HTTP_FINDINGS_MAX	40
#define HTTP_FINDING_SIZE	320

/* What is true at the moment of the answer, whatever the age of the rest. */
typedef struct HttpLiveStatus
{
	bool		serves;			/* gate open, lease valid, postmaster alive */
	bool		standby_cluster;	/* but clients write to another cluster */
	int64_t		lease_left_us;	/* 0 = none */
	bool		worker_alive;			/* the worker that speaks for this node has turned lately */
} HttpLiveStatus;

/* What a member is to this node beside what its view says; of the same index as there. */
typedef struct HttpMemberStats
{
	bool		lag_known;
	int64_t		lag_bytes;		/* WAL of the leader that it has not replayed */
	bool		delay_known;
	int64_t		delay_us;		/* the same as time */
	bool		needs_wal;		/* on the leader: a standby, which has to get WAL */
	const char *walsender_state;			/* on the leader: state of its walsender; NULL = none */
	const char *wal_status;		/* what its slot here keeps for it; NULL = no slot */
	bool		wal_limited;	/* by max_slot_wal_keep_size, or by the room on the disk */
	int64_t		wal_seconds;	/* until it is gone; INT64_MAX = not known */
	int64_t		wal_left;		/* limited: bytes until that is lost */
	char		unelectable_reason[QUORUM_REASON_SIZE];	/* why it could not lead; empty: it could, or unknown */
} HttpMemberStats;

/* One line of quorum.history. */
typedef struct HttpEvent
{
	int64_t		at;				/* microseconds since 1970 */
	QuorumTerm	term;			/* 0 = none */
	double		phase_ms;		/* since the previous event of the same election; < 0 = none */
	char		event[24];
	char		node[QUORUM_NAME_SIZE];
	char		detail[QUORUM_REASON_SIZE];
} HttpEvent;

/* One row of quorum.check(). */
typedef struct HttpFinding
{
	char		severity[8];	/* ok, warning, error */
	char		topic[16];
	char		what[HTTP_FINDING_SIZE];
	char		detail[HTTP_FINDING_SIZE];	/* may be empty, like the next one */
	char		hint[HTTP_FINDING_SIZE];
} HttpFinding;

/* Since this server started. */
typedef struct HttpCounts
{
	uint64_t	candidacies;	/* elections that this node stood in */
	uint64_t	elections;		/* ... and won */
	uint64_t	unplanned;		/* ... though its leader neither handed over nor was stopped */
	uint64_t	leaders_lost;
	uint64_t	rewinds;
	uint64_t	clones;
	uint64_t	refused_commits;
	uint64_t	frames_in;		/* of the quorum port */
	uint64_t	frames_out;
	uint64_t	rejected_frames;
} HttpCounts;

/* PostgreSQL here; a witness and a deputy have none. */
typedef struct HttpPostgresStatus
{
	bool		present;
	bool		accepts_queries;			/* takes queries */
	bool		recovery;
	bool		streams;		/* standby: receives WAL of the leader */
	bool		counts_for_quorum;		/* standby: its acknowledgements count for commits */
	bool		replay_paused;
	int			version;		/* 150016 */
	int64_t		started_at;		/* microseconds since 1970, like the next one */
	int64_t		replayed_at;	/* commit time of what was replayed last; 0 = none */
	uint32_t	timeline;
	uint64_t	flushed;		/* end of the log on disk */
	uint64_t	received;		/* standby: likewise, as streamed */
	uint64_t	replayed;		/* standby */
	uint64_t	system_identifier;
	bool		archives;
	bool		archive_known;	/* ... how far it is complete */
	uint64_t	archived;		/* up to here */
	bool		archive_has_gap;	/* WAL is missing that nobody had any more */
	bool		archive_fails;	/* the last try failed */
	int64_t		archive_seconds;	/* room for what it does not take; INT64_MAX = it does */
} HttpPostgresStatus;

typedef struct HttpSnapshot
{
	const char *kind;			/* "member", "witness", "deputy" */
	const char *version;		/* of pg_quorum */
	const char *membership;		/* as in quorum.status */
	char		name[QUORUM_NAME_SIZE];
	char		notice[QUORUM_REASON_SIZE]; /* what is wrong with this node; empty = nothing */
	char		restart_progress[QUORUM_REASON_SIZE];	/* how far a rolling restart is; empty = none */
	char		problem_suffix[QUORUM_REASON_SIZE + 2];	/* what of the notice degrades it, behind the
											 * name of this node; empty = nothing */
	char		successor_problems[2 * QUORUM_REASON_SIZE]; /* what stops clients on who would lead next */
	const char *directory;		/* of the data; NULL = there is none */
	int64_t		taken_at;		/* microseconds since 1970 */
	bool		is_member;		/* else there is no view */
	QuorumView	view;
	const char *lease_reason;	/* why the lease is that long; NULL: this node does not lead */
	HttpMemberStats	members[QUORUM_MAX_NODES];
	HttpPostgresStatus	server;
	HttpCounts	counts;

	/* Only when everything was asked for. */
	int			event_count;	/* oldest first */
	HttpEvent	events[HTTP_EVENTS_MAX];
	int64_t		checked_at;		/* when the findings were found; 0 = not yet */
	int			finding_count;
	HttpFinding findings[HTTP_FINDINGS_MAX];
} HttpSnapshot;

/* ---- http_buffer.c -------------------------------------------------------- */

typedef struct HttpBuffer
{
	char	   *bytes;
	size_t		size;			/* of bytes */
	size_t		length;			/* used */
	bool		overflowed;			/* something was left out */
} HttpBuffer;

extern void http_buf_init(HttpBuffer *buf, char *bytes, size_t size);
extern void http_buf_append(HttpBuffer *buf, const char *data);
extern void http_buf_append_bytes(HttpBuffer *buf, const char *data, size_t length);
extern void http_buf_printf(HttpBuffer *buf, const char *format,...)
			__attribute__((format(printf, 2, 3)));

/*
 * What comes from the cluster, such that it stays text where it is put: between the quotes of a
 * JSON string, between the quotes of a label of Prometheus, in HTML.
 */
extern void http_buf_append_json(HttpBuffer *buf, const char *value);
extern void http_buf_append_label(HttpBuffer *buf, const char *value);
extern void http_buf_append_html(HttpBuffer *buf, const char *value);

/* A moment in UTC, in microseconds since 1970, with so many digits behind the seconds. */
extern void http_buf_append_timestamp(HttpBuffer *buf, int64_t wall_us, int digits);

/* Likewise as headers of HTTP have it. */
extern void http_buf_append_http_date(HttpBuffer *buf, time_t at);

/* ---- http_address.c ----------------------------------------------------- */

#define HTTP_ADDRESSES_MAX	8

typedef struct HttpAddress
{
	char		host[128];		/* empty = every address of this machine */
	char		port[6];
} HttpAddress;

/* How many there are; 0 = the text is empty; -1 = it makes no sense. */
extern int	http_address_parse_list(const char *text, HttpAddress *addresses);

/* ---- http_request.c ----------------------------------------------------- */

/* Request line and headers together; a browser with its cookies stays below. */
#define HTTP_REQUEST_MAX	8192
#define HTTP_PATH_SIZE		64
#define HTTP_QUERY_SIZE		256

typedef enum HttpMethod
{
	HTTP_GET,
	HTTP_HEAD,
	HTTP_OPTIONS
} HttpMethod;

typedef struct HttpRequest
{
	HttpMethod	method;
	bool		keep_alive;		/* the client wants to send more on this connection */
	char		path[HTTP_PATH_SIZE];
	char		query[HTTP_QUERY_SIZE]; /* behind the ?, as it came; empty = none */
} HttpRequest;

/*
 * Read the request that `bytes` begin with.  0: it is not complete yet; 200: it is good, and has
 * `used` bytes; else the status to refuse it with, after which nothing on this connection can be
 * told apart any more.
 */
extern int	http_request_parse(const char *bytes, size_t length, HttpRequest *request,
							   size_t *used);

/* A parameter of the query, decoded; false: it is not there, or does not fit into `value`. */
extern bool http_request_get_parameter(const HttpRequest *request, const char *name, char *value,
								   size_t size);

/* ---- http_router.c ------------------------------------------------------ */

/* The longest answer: a page about a full cluster and its history. */
#define HTTP_RESPONSE_MAX		(512 * 1024)

/* How much of a snapshot an answer is made of. */
typedef enum HttpSnapshotLevel
{
	HTTP_SNAPSHOT_NONE,				/* nothing but HttpLiveStatus */
	HTTP_SNAPSHOT_BASIC,
	HTTP_SNAPSHOT_FULL,				/* events and findings, too */
	HTTP_SNAPSHOT_WITH_CHECK			/* ... and findings shall not be old */
} HttpSnapshotLevel;

extern HttpSnapshotLevel http_required_snapshot_level(const HttpRequest *request);

/* snapshot: NULL = not known now, which only answers that need it show. */
extern void http_build_response(const HttpRequest *request, const HttpSnapshot *snapshot,
						const HttpLiveStatus *live, HttpBuffer *response);

/* To what is no good request; the connection ends behind it. */
extern void http_build_error_response(int status, HttpMethod method, HttpBuffer *response);

/* ---- http_server.c -------------------------------------------------------- */

/* What the port needs of the process that it lives in. */
typedef struct HttpCallbacks
{
	void		(*get_live_status) (HttpLiveStatus *live);
	const HttpSnapshot *(*get_snapshot) (HttpSnapshotLevel need);	/* NULL = not known now */
	void		(*log_message) (const char *text);	/* one line for the log */
} HttpCallbacks;

/*
 * In a child that has just been forked: it forgets the signals of its parent, and ends with it.  It
 * always ends of its own accord, since a postmaster that is process 1 inherits it, and takes an
 * orphan that a signal has killed for a crashed backend.
 */
extern void http_server_setup_signals(void);

/*
 * Answer on these addresses until the other end of `lifeline` is closed.  It is the whole life of a
 * process: what it is asked for it does one after the other, and waits for nobody.
 */
extern void http_server_run(const char *addresses, int lifeline, const HttpCallbacks *host);

/* ---- http_health.c ------------------------------------------------------ */

/* What a node is to those who look for one. */
typedef enum HttpRole
{
	HTTP_NOT_READY,				/* no member, not ready, or without a leader to follow */
	HTTP_PRIMARY,				/* serves */
	HTTP_REPLICA,				/* commits do not wait for it */
	HTTP_QUORUM_STANDBY,		/* commits wait for some standbys, of which it is one */
	HTTP_SYNC_STANDBY,			/* every acknowledged commit is on its disk */
	HTTP_WITNESS,				/* votes, has no data */
	HTTP_STANDBY_LEADER			/* leads a cluster that follows another one */
} HttpRole;

extern HttpRole http_health_local_role(const HttpSnapshot *snapshot, const HttpLiveStatus *live);

/* Likewise of any member, as this node knows. */
extern HttpRole http_health_member_role(const HttpSnapshot *snapshot, const HttpLiveStatus *live, int index);

/* 200 or 503; 0 = this path is no health check. */
extern int	http_health_status_code(const HttpRequest *request, const HttpSnapshot *snapshot,
							   const HttpLiveStatus *live);

/* Can it be answered from `live` alone? */
extern bool http_health_needs_no_snapshot(const HttpRequest *request);

/* ---- http_health_input.c ----------------------------------------------------- */

/* Of its names only the leader's lives as long as the snapshot: the texts are copies. */
extern void http_build_health_report(const HttpSnapshot *snapshot, const HttpLiveStatus *live, HttpHealthReport *report);

/* Or nobody can know. */
extern bool http_member_is_reachable(const QuorumView *view, const QuorumMemberView *member);

/* ---- http_failover.c ---------------------------------------------------- */

typedef struct HttpFailover
{
	int			first;			/* of snapshot->events: the leader is lost, or asked to go */
	int			last;			/* the gate is open, or the next leader is followed */
	bool		took_over;		/* this node did */
	int64_t		length_us;		/* from the first to the last */
} HttpFailover;

/* The newest `limit` of them that are over, newest first; how many there are. */
extern int	http_find_failovers(const HttpSnapshot *snapshot, HttpFailover *failovers, int limit);

/* Does this event belong to a change of the leader? */
extern bool http_is_failover_event(const HttpEvent *event);

/* ---- http_json.c -------------------------------------------------------- */

/* /patroni, and the body of every health check */
extern void http_render_node_json(const HttpSnapshot *snapshot, const HttpLiveStatus *live, HttpBuffer *body);

/* /cluster */
extern void http_render_cluster_json(const HttpSnapshot *snapshot, const HttpLiveStatus *live, HttpBuffer *body);

/* ---- http_metrics.c ----------------------------------------------------- */

extern void http_render_metrics(const HttpSnapshot *snapshot, const HttpLiveStatus *live, HttpBuffer *body);

#endif							/* PGQ_HTTP_H */
