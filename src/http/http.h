/*
 * http.h
 *	  HTTP server for health checks, metrics and the status page.
 *
 * Members, witnesses and deputies all use this code, in a dedicated child process.  It does not
 * depend on the PostgreSQL server.  Responses are built from an HttpSnapshot and an HttpLiveStatus,
 * which the embedding program supplies through HttpCallbacks.
 */
#ifndef PGQ_HTTP_H
#define PGQ_HTTP_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <time.h>

#include "core/quorum_types.h"
#include "problems/classify.h"

/* ---- status data ---- */

/*
 * The structures below contain no secrets, query texts or table data, so no response can leak any.
 */

#define HTTP_EVENTS_MAX		24
#define HTTP_FINDINGS_MAX	40
#define HTTP_FINDING_SIZE	320

/* Status that is read afresh for every response, whereas the snapshot may be cached. */
typedef struct HttpLiveStatus
{
	bool		serves;			/* this node is the leader and accepts commits: its lease is valid
								 * and the postmaster is alive */
	bool		standby_cluster;	/* clients write to another cluster, as in a major upgrade; this
									 * one rejects their writes even if "serves" is set */
	int64_t		lease_left_us;	/* remaining time of the leader lease; 0 = no lease */
	bool		worker_alive;	/* the consensus main loop of this node has run recently */
} HttpLiveStatus;

/*
 * Replication statistics of one member, which supplement the QuorumMemberView with the same index.
 */
typedef struct HttpMemberStats
{
	QuorumLag	lag;
	bool		needs_wal;		/* we are the leader and this standby should be receiving WAL */
	const char *walsender_state;	/* state of the member's walsender on this server; NULL =
									 * none */
	const char *wal_status;		/* WAL status of the member's slot on this server; NULL = no slot */
	bool		wal_limited;	/* max_slot_wal_keep_size or free disk space limits the slot */
	int64_t		wal_seconds;	/* estimated seconds until the slot is lost; INT64_MAX = unknown */
	int64_t		wal_left;		/* if wal_limited: bytes of WAL until the slot is lost */
	QuorumReason unelectable_reason;	/* empty if it is electable, or if that is unknown */
} HttpMemberStats;

/* A row of quorum.history with the event leader_changed, drill or hand_over_failed. */
typedef struct HttpEvent
{
	int64_t		at;				/* microseconds since the Unix epoch */
	QuorumTerm	term;			/* 0 if the event has no term */
	double		phase_ms;		/* how long writes stopped; negative = not known */
	char		event[24];
	char		node[QUORUM_NAME_SIZE];
	char		detail[QUORUM_REASON_SIZE + QUORUM_NAME_SIZE];
} HttpEvent;

/* One result row of quorum.check(), without its detail, its hint and the values in its message. */
typedef struct HttpFinding
{
	char		severity[8];	/* "ok", "warning" or "error" */
	char		topic[16];
	char		what[HTTP_FINDING_SIZE];	/* empty = only counted, not shown */
} HttpFinding;

/* Event counters, cumulative since this server started. */
typedef struct HttpCounts
{
	uint64_t	candidacies;	/* elections in which this node was a candidate */
	uint64_t	elections;		/* elections that this node won */
	uint64_t	unplanned;		/* elections won after the leader failed (no switchover or
								 * shutdown) */
	uint64_t	leaders_lost;
	uint64_t	rewinds;
	uint64_t	clones;
	uint64_t	refused_commits;
	uint64_t	withheld_failovers;
	uint64_t	frames_in;		/* frames received on the quorum port */
	uint64_t	frames_out;
	uint64_t	rejected_frames;
} HttpCounts;

/*
 * Status of the local PostgreSQL server.  All zero if this process has none: on a witness, and in
 * the deputy process that stands in for a member whose server is stopped.
 */
typedef struct HttpPostgresStatus
{
	bool		present;
	bool		accepts_queries;	/* it is a primary, or hot standby is active */
	bool		forming;		/* a new cluster that still rejects clients */
	bool		recovery;
	bool		streams;		/* standby only: WAL is being streamed to it */
	bool		counts_for_quorum;	/* standby only: its acknowledgements count toward commits */
	bool		unreachable;	/* standby only: a running voter cannot connect to it */
	bool		replay_paused;
	int			version;		/* server_version_num, such as 150016 */
	int64_t		started_at;		/* postmaster start time, in microseconds since the Unix epoch */
	int64_t		replayed_at;	/* time of the last replayed commit, in microseconds since the Unix
								 * epoch; 0 = none */
	uint32_t	timeline;
	uint64_t	flushed;		/* LSN up to which WAL is flushed */
	uint64_t	received;		/* standby only: LSN up to which WAL was received and flushed */
	uint64_t	replayed;		/* standby only: LSN up to which WAL was replayed */
	uint64_t	system_identifier;
	bool		archives;
	bool		archive_known;	/* the "archived" field is valid */
	uint64_t	archived;		/* LSN up to which the WAL archive is complete */
	bool		archive_has_gap;	/* the archive is missing WAL that no member has anymore */
	char		archive_unreadable[32];	/* a file that this member cannot read back, or empty */
	int64_t		backup_age;		/* seconds since the last base backup; -1 = unknown */
	bool		archive_fails;	/* the last archiving attempt failed */
	int64_t		archive_seconds;	/* seconds until unarchived WAL fills the disk; INT64_MAX = not
									 * expected */
} HttpPostgresStatus;

/* Everything that a node reports about itself and its cluster, as of one point in time. */
typedef struct HttpSnapshot
{
	const char *kind;			/* "member", "witness" or "deputy" (stands in for a member whose
								 * server is stopped) */
	const char *version;		/* version of pg_quorum */
	const char *membership;		/* membership state, as shown in quorum.status */
	char		name[QUORUM_NAME_SIZE];
	QuorumReason notice;		/* this node's current problem; empty = none */
	char		restart_progress[QUORUM_REASON_SIZE];	/* progress of a rolling restart; empty =
														 * none */

	/* why the likely next leader would be unusable for clients; empty = usable */
	char		successor_problems[2 * QUORUM_REASON_SIZE];
	int64_t		taken_at;		/* time of this snapshot, in microseconds since the Unix epoch */
	bool		is_member;		/* if false, the fields "view" and "members" are not valid */
	QuorumView	view;
	const char *lease_reason;	/* why the lease has its current duration; NULL if not the leader */
	HttpMemberStats members[QUORUM_MAX_NODES];
	HttpPostgresStatus server;
	HttpCounts	counts;

	/* The remaining fields are refreshed only for HTTP_SNAPSHOT_FULL and higher levels. */
	int			event_count;	/* number of events, which are ordered oldest first */
	HttpEvent	events[HTTP_EVENTS_MAX];
	int64_t		checked_at;		/* when quorum.check() produced the findings; 0 = not run yet */
	bool		findings_outdated;	/* the cluster has changed since then */
	int			finding_count;
	HttpFinding findings[HTTP_FINDINGS_MAX];
} HttpSnapshot;

/* ---- http_buffer.c -------------------------------------------------------- */

/* Fixed-size output buffer.  The contents are not null-terminated. */
typedef struct HttpBuffer
{
	char	   *bytes;
	size_t		size;			/* allocated size of "bytes" */
	size_t		length;			/* number of bytes used */
	bool		overflowed;		/* an append did not fit; all later appends are ignored */
} HttpBuffer;

extern void http_buf_init(HttpBuffer *buf, char *bytes, size_t size);
extern void http_buf_append(HttpBuffer *buf, const char *data);
extern void http_buf_append_bytes(HttpBuffer *buf, const char *data, size_t length);
extern void http_buf_printf(HttpBuffer *buf, const char *format,...)
			__attribute__((format(printf, 2, 3)));

extern void http_buf_append_json_escaped(HttpBuffer *buf, const char *value);
extern void http_buf_append_prometheus_escaped(HttpBuffer *buf, const char *value);
extern void http_buf_append_html_escaped(HttpBuffer *buf, const char *value);
extern char *http_replace_invalid_utf8(char *text);

extern void http_buf_append_duration(HttpBuffer *buf, int64_t us);

extern void http_buf_append_timestamp(HttpBuffer *buf, int64_t wall_us, int digits);

extern void http_buf_append_http_date(HttpBuffer *buf, time_t at);

/* ---- http_address.c ----------------------------------------------------- */

#define HTTP_ADDRESSES_MAX	8

typedef struct HttpAddress
{
	char		host[128];		/* empty = all local addresses */
	char		port[6];
} HttpAddress;

extern int	http_address_parse_list(const char *text, HttpAddress *addresses);

extern uint16_t http_address_first_port(const char *text);

/* ---- http_request.c ----------------------------------------------------- */

/*
 * Maximum combined size of the request line and headers.  This is enough for a browser that sends
 * cookies.
 */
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
	bool		keep_alive;		/* the client wants to reuse the connection */
	char		path[HTTP_PATH_SIZE];
	char		query[HTTP_QUERY_SIZE];	/* query string without the "?", not yet decoded; empty =
										 * none */
} HttpRequest;

extern int	http_request_parse(const char *bytes, size_t length, HttpRequest *request,
							   size_t *used);

extern bool http_request_get_parameter(const HttpRequest *request, const char *name, char *value,
									   size_t size);

/* ---- http_router.c ------------------------------------------------------ */

/*
 * Maximum size of a response.  The largest is the status page of a maximum-size cluster with a full
 * history.
 */
#define HTTP_RESPONSE_MAX		(512 * 1024)

/* How much of an HttpSnapshot is needed to respond to a request. */
typedef enum HttpSnapshotLevel
{
	HTTP_SNAPSHOT_NONE,			/* HttpLiveStatus alone is sufficient */
	HTTP_SNAPSHOT_BASIC,
	HTTP_SNAPSHOT_FULL,			/* also history events and quorum.check() findings */
	HTTP_SNAPSHOT_WITH_CHECK	/* like FULL, and rerun quorum.check() if it is due */
} HttpSnapshotLevel;

extern HttpSnapshotLevel http_required_snapshot_level(const HttpRequest *request);

extern void http_build_response(const HttpRequest *request, const HttpSnapshot *snapshot,
								const HttpLiveStatus *live, HttpBuffer *response);

extern void http_build_error_response(int status, HttpMethod method, HttpBuffer *response);

/* ---- http_server.c -------------------------------------------------------- */

/* Functions through which the HTTP server gets its data from the embedding program. */
typedef struct HttpCallbacks
{
	void		(*get_live_status) (HttpLiveStatus *live);
	const HttpSnapshot *(*get_snapshot) (HttpSnapshotLevel need);	/* returns NULL if currently
																	 * unavailable */
	void		(*log_message) (const char *text);	/* writes one line to the log */
} HttpCallbacks;

extern void http_server_setup_signals(void);

extern void http_server_run(const char *addresses, int lifeline, const HttpCallbacks *host);

/* ---- http_health_check.c ------------------------------------------------------ */

/* Role of a node, as reported to load balancers and other health check clients. */
typedef enum HttpRole
{
	HTTP_NOT_READY,				/* not a member, not ready, or without a leader */
	HTTP_PRIMARY,				/* leader that accepts writes */
	HTTP_REPLICA,				/* asynchronous standby: commits do not wait for it */
	HTTP_QUORUM_STANDBY,		/* one of several standbys, only some of which must confirm a
								 * commit */
	HTTP_SYNC_STANDBY,			/* standby that must confirm every commit */
	HTTP_WITNESS,				/* votes but has no data */
	HTTP_STANDBY_LEADER			/* leader of a cluster that an upgrade has demoted */
} HttpRole;

extern HttpRole http_health_local_role(const HttpSnapshot *snapshot, const HttpLiveStatus *live);

extern HttpRole http_health_member_role(const HttpSnapshot *snapshot, const HttpLiveStatus *live,
										int index);

extern int	http_health_status_code(const HttpRequest *request, const HttpSnapshot *snapshot,
									const HttpLiveStatus *live);

extern bool http_health_status_needs_no_snapshot(const HttpRequest *request);

/* ---- http_cluster_health_input.c ----------------------------------------------------- */

extern void http_build_health_report(const HttpSnapshot *snapshot, const HttpLiveStatus *live,
									 PgqHealthReport *report);

extern bool http_member_lacks_stream(const HttpSnapshot *snapshot, const HttpLiveStatus *live,
									 int index);

/* ---- http_status_json.c -------------------------------------------------------- */

extern void http_render_node_json(const HttpSnapshot *snapshot, const HttpLiveStatus *live,
								  HttpBuffer *body);

extern void http_render_cluster_json(const HttpSnapshot *snapshot, const HttpLiveStatus *live,
									 HttpBuffer *body);

/* ---- http_metrics.c ----------------------------------------------------- */

extern void http_render_metrics(const HttpSnapshot *snapshot, const HttpLiveStatus *live,
								HttpBuffer *body);

#endif							/* PGQ_HTTP_H */
