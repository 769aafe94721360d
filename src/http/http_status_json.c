/*
 * http_status_json.c
 *	  Render the status of the node and the cluster as JSON.
 *
 * The documents have the same fields as those of Patroni's REST API, so that its clients can read
 * them.  An unknown value is omitted or marked as unknown, never reported as 0.
 */
#include "http.h"

#include <inttypes.h>
#include <string.h>

/*
 * The Patroni version whose fields, roles and states we emulate.  Clients interpret the other
 * fields according to this version.  If we reported one before 3.0.4, they would consider a standby
 * in state "streaming" unhealthy.
 */
#define PATRONI_VERSION		"4.1.4"

/* Append the punctuation in "before", and then "name": "value" with the value escaped. */
static void
add_string_field(HttpBuffer *body, const char *before, const char *name, const char *value)
{
	http_buf_printf(body, "%s\"%s\": \"", before, name);
	http_buf_append_json_escaped(body, value);
	http_buf_append(body, "\"");
}

/* Append a field with a UTC timestamp, or with null if the time is 0. */
static void
add_timestamp_field(HttpBuffer *body, const char *name, int64_t at)
{
	http_buf_printf(body, "\"%s\": ", name);
	if (at == 0)
	{
		http_buf_append(body, "null");
		return;
	}
	http_buf_append(body, "\"");
	http_buf_append_timestamp(body, at, 6);
	http_buf_append(body, "+00:00\"");
}

static const char *
node_state_name(const HttpSnapshot *snapshot, const HttpLiveStatus *live)
{
	if (live->serves || snapshot->server.accepts_queries || strcmp(snapshot->kind, "witness") == 0)
		return "running";
	return snapshot->server.present ? "starting" : "stopped";
}

/*
 * Append the "role" field.  Patroni reports every standby as "replica" here, and marks synchronous
 * standbys with a separate Boolean field.
 */
static void
add_role_fields(const HttpSnapshot *snapshot, const HttpLiveStatus *live, HttpBuffer *body)
{
	HttpRole	role = http_health_local_role(snapshot, live);

	add_string_field(body, ", ", "role", role == HTTP_PRIMARY ? "primary" :
					 role == HTTP_STANDBY_LEADER ? "standby_leader" :
					 role == HTTP_WITNESS ? "witness" : "replica");
	if (role == HTTP_SYNC_STANDBY)
		http_buf_append(body, ", \"sync_standby\": true");
	if (role == HTTP_QUORUM_STANDBY)
		http_buf_append(body, ", \"quorum_standby\": true");
}

/*
 * Append Patroni's "xlog" object with the WAL positions and, on a streaming standby,
 * "replication_state".
 */
static void
add_xlog_fields(const HttpPostgresStatus *server, HttpBuffer *body)
{
	if (!server->recovery)
	{
		http_buf_printf(body, ", \"xlog\": {\"location\": %" PRIu64 "}", server->flushed);
		return;
	}
	http_buf_printf(body, ", \"xlog\": {\"received_location\": %" PRIu64 ", \"replayed_location\": %"
					PRIu64 ", ", server->received, server->replayed);
	add_timestamp_field(body, "replayed_timestamp", server->replayed_at);
	http_buf_printf(body, ", \"paused\": %s}", server->replay_paused ? "true" : "false");
	if (server->streams)
		http_buf_append(body, ", \"replication_state\": \"streaming\"");
}

/*
 * Append the "replication" array, which lists the members that stream from this server.  It is
 * omitted if there are none.
 */
static void
add_replication_array(const HttpSnapshot *snapshot, HttpBuffer *body)
{
	const QuorumView *view = &snapshot->view;
	const char *separator = ", \"replication\": [";

	for (int i = 0; i < view->member_count; i++)
	{
		const QuorumMemberView *member = &view->members[i];

		if (snapshot->members[i].walsender_state == NULL)
			continue;
		http_buf_append(body, separator);
		separator = ", ";
		/* The user name would require catalog access, which this process does not have. */
		add_string_field(body, "{\"usename\": null, ", "application_name", member->member.name);
		add_string_field(body, ", ", "client_addr", member->member.host);
		add_string_field(body, ", ", "state", snapshot->members[i].walsender_state);
		http_buf_printf(body, ", \"sync_state\": \"%s\", \"sync_priority\": %d}",
						member->in_sync_rule ? "quorum" : "async", member->in_sync_rule);
	}
	if (separator[2] == '\0')
		http_buf_append(body, "]");
}

/*
 * Render the status of this node.  This is the response to /patroni, and the body of every health
 * check response.
 */
void
http_render_node_json(const HttpSnapshot *snapshot, const HttpLiveStatus *live, HttpBuffer *body)
{
	const HttpPostgresStatus *server = &snapshot->server;

	add_string_field(body, "{", "state", node_state_name(snapshot, live));
	add_role_fields(snapshot, live, body);
	if (server->present)
	{
		http_buf_append(body, ", ");
		add_timestamp_field(body, "postmaster_start_time", server->started_at);
		http_buf_printf(body, ", \"server_version\": %d", server->version);
		add_xlog_fields(server, body);
		http_buf_printf(body, ", \"timeline\": %" PRIu32, server->timeline);
		http_buf_printf(body, ", \"database_system_identifier\": \"%" PRIu64 "\"",
						server->system_identifier);
	}
	if (snapshot->is_member)
	{
		add_replication_array(snapshot, body);
		if (snapshot->view.leader == QUORUM_NO_NODE)
			http_buf_append(body, ", \"cluster_unlocked\": true");
		if (snapshot->view.paused_until != 0)
			http_buf_append(body, ", \"pause\": true");
		http_buf_printf(body, ", \"term\": %" PRIu32, snapshot->view.term);
	}
	add_string_field(body, ", \"pg_quorum\": {", "version", snapshot->version);
	add_string_field(body, "}, \"patroni\": {", "version", PATRONI_VERSION);
	add_string_field(body, ", ", "scope", "pg_quorum");
	add_string_field(body, ", ", "name", snapshot->name);
	http_buf_append(body, "}}\n");
}

/*
 * Append the fields "lsn" and "lag" with a name prefix, for example "replay_lsn" and "replay_lag".
 * Missing values are written as "unknown".
 */
static void
add_lsn_and_lag_fields(const char *prefix, uint64_t lsn, bool lag_known, int64_t lag,
					   HttpBuffer *body)
{
	if (lsn == 0)
		http_buf_printf(body, ", \"%slsn\": \"unknown\"", prefix);
	else
		http_buf_printf(body, ", \"%slsn\": \"%X/%X\"", prefix, (unsigned) (lsn >> 32),
						(unsigned) lsn);
	if (lsn == 0 || !lag_known)
		http_buf_printf(body, ", \"%slag\": \"unknown\"", prefix);
	else
		http_buf_printf(body, ", \"%slag\": %" PRId64, prefix, lag);
}

/*
 * Append a standby's LSN and lag fields.  The unprefixed "lsn" and "lag" refer to the received WAL,
 * because WAL that only awaits replay would not be lost in a failover.
 */
static void
add_member_lag_fields(const HttpSnapshot *snapshot, int index, HttpBuffer *body)
{
	const QuorumMemberView *member = &snapshot->view.members[index];
	const QuorumLag *lag = &snapshot->members[index].lag;
	uint64_t	replayed = member->replay_lsn;
	uint64_t	received = member->stream_flush > member->position.lsn ? member->stream_flush :
		member->position.lsn;

	if (member->is_self && snapshot->server.present)
	{
		replayed = snapshot->server.replayed;
		received = snapshot->server.received;
	}
	if (received < replayed)
		received = replayed;
	add_lsn_and_lag_fields("", received, lag->bytes_known, lag->unreceived_bytes, body);
	add_lsn_and_lag_fields("receive_", received, lag->bytes_known, lag->unreceived_bytes, body);
	add_lsn_and_lag_fields("replay_", replayed, lag->bytes_known, lag->bytes, body);
}

static void
add_member_object(const HttpSnapshot *snapshot, const HttpLiveStatus *live, int index,
				  HttpBuffer *body)
{
	static const char *const roles[] = {
		"replica", "leader", "replica", "quorum_standby", "sync_standby", "witness", "standby_leader"
	};
	const QuorumMemberView *member = &snapshot->view.members[index];
	HttpRole	role = http_health_member_role(snapshot, live, index);
	bool		reachable = member->is_self || member->heard;

	add_string_field(body, "{", "name", member->member.name);
	http_buf_printf(body, ", \"role\": \"%s\"", role == HTTP_STANDBY_LEADER ? roles[role] :
					member->is_leader ? "leader" : roles[role]);
	add_string_field(body, ", ", "state", !reachable ? "stopped" : member->recovering ? "starting" :
					 role == HTTP_NOT_READY ? "not ready" :
					 member->is_leader || role == HTTP_WITNESS ||
					 http_member_lacks_stream(snapshot, live, index) ? "running" : "streaming");
	add_string_field(body, ", ", "host", member->member.host);
	if (member->member.pg_port != 0)
		http_buf_printf(body, ", \"port\": %d", member->member.pg_port);
	if (member->position.tli != 0)
		http_buf_printf(body, ", \"timeline\": %" PRIu32, member->position.tli);
	if (!member->is_leader && role != HTTP_WITNESS)
		add_member_lag_fields(snapshot, index, body);
	http_buf_append(body, "}");
}

/*
 * Render the list of members with their roles, states and lags.  This is the response to /cluster.
 */
void
http_render_cluster_json(const HttpSnapshot *snapshot, const HttpLiveStatus *live, HttpBuffer *body)
{
	http_buf_append(body, "{\"members\": [");
	for (int i = 0; snapshot->is_member && i < snapshot->view.member_count; i++)
	{
		http_buf_append(body, i > 0 ? ", " : "");
		add_member_object(snapshot, live, i, body);
	}
	http_buf_append(body, "], \"scope\": \"pg_quorum\"");
	if (snapshot->is_member && snapshot->view.paused_until != 0)
		http_buf_append(body, ", \"pause\": true");
	http_buf_append(body, "}\n");
}
