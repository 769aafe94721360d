/*
 * secret_delivery.c
 *	  Deliver a new format 2 secret to all nodes over the quorum port.
 *
 * A backend on the leader stores the new secret in NEXT_SECRET_FILE and posts a request in shared
 * memory.  The quorum worker sends the secret to each node (net/transport_delivery.c) and collects
 * the receipts.  The request and the WAL name the secret only by its fingerprint (rule K8).
 *
 * A server merely stores a delivered secret, and uses it when the broadcast record says so
 * (secret_rotation_apply.c).  A witness receives no WAL, so it applies the step that comes with the
 * delivery.  Each receipt tells which step its sender has loaded.  Nothing is remembered between
 * requests, so any later leader can continue a rotation.
 *
 * The quorum worker must not block, so NEXT_SECRET_FILE is not synced.  The first step makes the
 * secret durable in the secret file, and until then a lost copy is delivered again.
 */
#include "postgres.h"

#include <sys/stat.h>
#include <unistd.h>

#include "storage/spin.h"

#include "base/files.h"
#include "base/guc.h"
#include "base/shmem.h"
#include "credentials/certificate_files.h"
#include "net/replace_file.h"
#include "settings.h"
#include "shared/key_directory.h"

#define NEXT_SECRET_FILE	PGQ_KEY_DIR "/next"
#define POLL_INTERVAL_MS	10
#define RESEND_INTERVAL_US	UINT64CONST(100000)

typedef struct DeliveryRequest
{
	uint64		id;				/* when it was posted; 0 if there has been none */
	uint64		fingerprint;	/* of the secret to deliver */
	PgqRotationStep step;
	int			receipt_count;
	struct
	{
		QuorumNodeId from;
		PgqReceipt	receipt;
	}			receipts[QUORUM_MAX_NODES];	/* the latest one of each node */
} DeliveryRequest;

/* Only one backend at a time posts requests, because it holds a lock on quorum.rotation. */
static struct
{
	slock_t		mutex;			/* protects "request" */
	DeliveryRequest request;
	pg_atomic_uint32 send_wanted;	/* nonzero if the worker should send the request (again) */
}		   *shared = NULL;

static void
init_shared_state(void)
{
	SpinLockInit(&shared->mutex);
}

const PgqBlock pgq_delivery_block =
	{"pg_quorum secret delivery", &shared, sizeof(*shared), 0, init_shared_state};

static void
copy_request(DeliveryRequest *request)
{
	SpinLockAcquire(&shared->mutex);
	*request = shared->request;
	SpinLockRelease(&shared->mutex);
}

/* Return the index of the node's receipt, or receipt_count if there is none. */
static int
find_receipt(const DeliveryRequest *request, QuorumNodeId node)
{
	int			i = 0;

	while (i < request->receipt_count && request->receipts[i].from != node)
		i++;
	return i;
}

/* Return true if the node has reported that it has the secret and has reached the step. */
static bool
has_confirmed(const DeliveryRequest *request, QuorumNodeId node)
{
	int			i = find_receipt(request, node);

	return i < request->receipt_count && request->receipts[i].receipt.stored &&
		request->receipts[i].receipt.step >= request->step;
}

/* ---- the file with the next secret ---- */

static bool
find_secret_in_file(const char *path, uint64 fingerprint, char *line)
{
	PgqSecrets	secrets;
	PgqReport	ignored;
	bool		loaded = pgq_secrets_load(path, &secrets, &ignored);
	bool		found = false;

	for (int i = 0; loaded && !found && i < secrets.lines; i++)
	{
		found = pgq_secrets_format(&secrets, i) == PGQ_SECRET_FORMAT_2 &&
			pgq_secret_mark(&secrets, i) == fingerprint;
		if (found)
			snprintf(line, PGQ_SECRET_LINE_SIZE, "%.*s", (int) secrets.item[i].size,
					 (const char *) secrets.item[i].bytes);
	}
	explicit_bzero(&secrets, sizeof(secrets));
	return found;
}

/*
 * Copy the secret with this fingerprint into line (PGQ_SECRET_LINE_SIZE bytes).  Returns false if
 * this server does not have it.
 *
 * The secret may move to the secret file while we look, so NEXT_SECRET_FILE comes first.  During
 * "pg_quorum encrypt", this process may not have loaded the new quorum.secret_file yet.
 */
bool
pgq_delivery_find_secret(uint64 fingerprint, char *line)
{
	return find_secret_in_file(NEXT_SECRET_FILE, fingerprint, line) ||
		find_secret_in_file(pgq_secret_file, fingerprint, line) ||
		find_secret_in_file(PGQ_KEY_DIR_SECRET, fingerprint, line);
}

/* Store a new secret, unless this server has it.  Logs a message and returns false on failure. */
bool
pgq_delivery_store_secret(const char *line)
{
	char		known[PGQ_SECRET_LINE_SIZE];
	mode_t		mask = umask(S_IRWXG | S_IRWXO);
	bool		stored = pgq_delivery_find_secret(pgq_secret_line_fingerprint(line), known) ||
		(pgq_key_directory_create() &&
		 (pgq_file_replace_via_temp_file(NEXT_SECRET_FILE ".tmp", NEXT_SECRET_FILE, line,
										 strlen(line), false) ||
		  pgq_file_complain("write file", NEXT_SECRET_FILE)));

	(void) umask(mask);
	explicit_bzero(known, sizeof(known));
	return stored;
}

/* Remove the delivered copy of a secret that is now in the secret file. */
void
pgq_delivery_forget_secret(const char *line)
{
	char		stored[PGQ_SECRET_LINE_SIZE];

	if (find_secret_in_file(NEXT_SECRET_FILE, pgq_secret_line_fingerprint(line), stored))
		(void) unlink(NEXT_SECRET_FILE);
	explicit_bzero(stored, sizeof(stored));
}

/* ---- in the quorum worker ---- */

/* Send the secret to the nodes that have not confirmed it, if a backend has asked for that. */
void
pgq_delivery_send_if_requested(const QuorumView *view)
{
	static uint64 previous_id = 0;
	DeliveryRequest request;
	PgqDelivery delivery;

	if (pg_atomic_exchange_u32(&shared->send_wanted, 0) == 0 || view->role != QUORUM_ROLE_LEADER)
		return;
	copy_request(&request);
	delivery.request = request.id;
	delivery.step = request.step;
	if (!pgq_delivery_find_secret(request.fingerprint, delivery.line))
		return;
	for (int i = 0; i < view->member_count; i++)
	{
		QuorumNodeId node = view->members[i].member.id;

		if (has_confirmed(&request, node))
			continue;
		if (view->members[i].is_self)
		{
			pgq_delivery_on_receipt(node, &(PgqReceipt) {request.id,
									pgq_transport_rotation_step(delivery.line), true});
			continue;
		}
		/* Reconnect only once for each request, because a node may keep refusing TLS. */
		if (request.id != previous_id)
			pgq_transport_require_tls(node);
		pgq_transport_deliver(node, &delivery);
	}
	previous_id = request.id;
	explicit_bzero(&delivery, sizeof(delivery));
}

/* Record a node's answer to the current request.  Answers to earlier ones are ignored. */
void
pgq_delivery_on_receipt(QuorumNodeId from, const PgqReceipt *receipt)
{
	DeliveryRequest *request = &shared->request;
	int			i;

	SpinLockAcquire(&shared->mutex);
	i = find_receipt(request, from);
	if (receipt->request == request->id && i < QUORUM_MAX_NODES)
	{
		request->receipts[i].from = from;
		request->receipts[i].receipt = *receipt;
		request->receipt_count = Max(request->receipt_count, i + 1);
	}
	SpinLockRelease(&shared->mutex);
}

/* ---- in a backend on the leader ---- */

static void
append_name(StringInfo names, const char *name)
{
	appendStringInfo(names, "%s%s", names->len > 0 ? ", " : "", name);
}

/* Compute the result of the current request from the receipts so far. */
static void
evaluate_receipts(PgqDeliveryResult *result)
{
	static QuorumView view;
	DeliveryRequest request;

	copy_request(&request);
	if (!pgq_shmem_copy_view(&view))
		elog(ERROR, "could not read the list of members");
	resetStringInfo(&result->missing);
	resetStringInfo(&result->missing_reachable);
	result->needs_broadcast = false;
	for (int i = 0; i < view.member_count; i++)
	{
		const QuorumMemberView *node = &view.members[i];
		int			at = find_receipt(&request, node->member.id);

		if (has_confirmed(&request, node->member.id))
			continue;
		append_name(&result->missing, node->member.name);
		if (node->heard || node->is_self)
			append_name(&result->missing_reachable, node->member.name);
		if (at < request.receipt_count && request.receipts[at].receipt.stored &&
			request.receipts[at].receipt.step == PGQ_ROTATION_NONE)
			result->needs_broadcast = true;
	}
}

/*
 * Deliver the secret with this fingerprint, and wait until all reachable nodes have it and have
 * reached the step, or timeout_us has passed.  The caller must hold a lock on quorum.rotation.
 */
void
pgq_delivery_run(uint64 fingerprint, PgqRotationStep step, uint64 timeout_us,
				 PgqDeliveryResult *result)
{
	uint64		started_at = pgq_now_mono();
	uint64		send_at = started_at;

	initStringInfo(&result->missing);
	initStringInfo(&result->missing_reachable);
	SpinLockAcquire(&shared->mutex);
	shared->request = (DeliveryRequest)
		{.id = started_at, .fingerprint = fingerprint, .step = step};
	SpinLockRelease(&shared->mutex);
	do
	{
		if (pgq_now_mono() >= send_at)
		{
			send_at = pgq_now_mono() + RESEND_INTERVAL_US;
			pg_atomic_write_u32(&shared->send_wanted, 1);
			pgq_shmem_wake_worker();
		}
		pgq_latch_sleep(POLL_INTERVAL_MS);
		evaluate_receipts(result);
	} while (result->missing_reachable.len > 0 && pgq_now_mono() < started_at + timeout_us);
}
