/*
 * server_layout.c
 *	  Compare the running server with the headers that this library was built with.
 *
 * PostgreSQL checks only the major version of a library.  A minor release may still change an
 * internal structure, and we would then read or write the wrong memory without any error.  For
 * example, a commit could count the flush position of another standby.
 *
 * We therefore check the sizes that the server has registered in its shared memory index, the
 * strides of arrays, and fields whose values are known.  If failover depends on the structure, a
 * mismatch prevents the server from starting.  Otherwise it disables the feature that uses it.  A
 * change that keeps all sizes cannot be detected, so quorum.check() also warns of a newer server.
 *
 * The checks run in the postmaster, and child processes inherit the results.  They are skipped in
 * single-user mode and during pg_upgrade.  docs/internals/postgres-internals.md lists them.
 */
#include "postgres.h"

#include <dlfcn.h>
#include <link.h>
#include <openssl/opensslv.h>

#include "access/xact.h"
#include "access/xlog_internal.h"
#include "libpq-fe.h"
#include "miscadmin.h"
#include "replication/slot.h"
#include "replication/walreceiver.h"
#include "replication/walsender.h"
#include "replication/walsender_private.h"
#include "storage/buf_internals.h"
#include "storage/bufmgr.h"
#include "storage/proc.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/pgstat_internal.h"

#include "compat.h"
#include "log_event_watch.h"
#include "server_layout.h"
#include "try_catch.h"

#define REBUILD_HINT \
	"Install a build of pg_quorum for this minor release of PostgreSQL, or the minor release that pg_quorum was built for."

#define OPENSSL_MAJOR_OF(number)	((int) ((number) >> 28))

/* An entry of the shared memory index, and the size that our headers imply. */
typedef struct ShmemEntry
{
	const char *name;
	Size		size;
} ShmemEntry;

/* The private XactCallbackItem of xact.c. */
typedef struct CallbackItem
{
	struct CallbackItem *next;
	XactCallback callback;
	void	   *arg;
} CallbackItem;

bool		pgq_layout_statistics_match = true;
bool		pgq_layout_buffers_match = true;
bool		pgq_layout_has_other_utility_hook = false;

static int
running_version(void)
{
	return atoi(GetConfigOption("server_version_num", false, false));
}

/* Return true if the server is a later minor release than our headers.  Sets both versions. */
bool
pgq_layout_server_is_newer(int *server_version, int *build_version)
{
	*server_version = running_version();
	*build_version = PGQ_BUILD_VERSION_NUM;
	return *server_version > *build_version;
}

/*
 * Report that a structure differs.  If "feature" is NULL, failover depends on the structure and the
 * process exits.  Otherwise we warn that this feature is disabled.
 */
static void
report_mismatch(const char *structure, const char *feature)
{
	int			running = running_version();

	ereport(feature != NULL ? WARNING : FATAL,
			(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
			 feature != NULL ? errmsg("quorum: %s is disabled because pg_quorum was built for a "
									  "different PostgreSQL", feature) :
			 errmsg("quorum: this build of pg_quorum is incompatible with this PostgreSQL server"),
			 errdetail("The layout of %s differs between the running PostgreSQL (%d.%d) and the "
					   "PostgreSQL that pg_quorum was built for (%d.%d).",
					   structure, running / 10000, running % 10000,
					   PGQ_BUILD_VERSION_NUM / 10000, PGQ_BUILD_VERSION_NUM % 10000),
			 errhint(REBUILD_HINT)));
}

/* Raise FATAL.  PostgreSQL calls this in place of a function that our headers do not have. */
void
pgq_layout_unknown_function(void)
{
	report_mismatch("WalReceiverFunctionsType or PQcommMethods", NULL);
}

/*
 * Raise FATAL if the program or library with the given dlopen() handle uses another major version
 * of OpenSSL than our headers.  The proxy calls OpenSSL with objects that these have created.
 */
static void
require_same_openssl(void *handle, const char *user)
{
	unsigned long (*version) (void) =
		handle != NULL ? (unsigned long (*) (void)) dlsym(handle, "OpenSSL_version_num") : NULL;

	if (version != NULL && OPENSSL_MAJOR_OF(version()) != OPENSSL_MAJOR_OF(OPENSSL_VERSION_NUMBER))
		ereport(FATAL,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("quorum: pg_quorum was built with OpenSSL %d, but %s uses OpenSSL %d",
						OPENSSL_MAJOR_OF(OPENSSL_VERSION_NUMBER), user,
						OPENSSL_MAJOR_OF(version())),
				 errhint("Install the OpenSSL headers that PostgreSQL was built with, run \"make clean\", and build pg_quorum again.")));
	if (handle != NULL)
		dlclose(handle);
}

/*
 * Callback of dl_iterate_phdr(), whose first object is the server's executable.  Returns 1 if the
 * read-only segments contain the promotion message, and otherwise -1, which also ends the
 * iteration.
 */
static int
find_promotion_message(struct dl_phdr_info *object, size_t size, void *arg)
{
	/* The constants follow the code, so searching backward avoids reading that. */
	for (int i = object->dlpi_phnum - 1; i >= 0; i--)
	{
		const ElfW(Phdr) *segment = &object->dlpi_phdr[i];

		if (segment->p_type == PT_LOAD && (segment->p_flags & (PF_R | PF_W)) == PF_R &&
			memmem((const void *) (object->dlpi_addr + segment->p_vaddr), segment->p_filesz,
				   PGQ_PROMOTION_MESSAGE, strlen(PGQ_PROMOTION_MESSAGE)) != NULL)
			return 1;
	}
	return -1;
}

/*
 * Raise FATAL if the server lacks the log message on which the promotion guard in promote.c
 * depends.  A member with damaged WAL could otherwise be promoted without commits that it has
 * acknowledged.
 */
static void
require_promotion_message(void)
{
	if (dl_iterate_phdr(find_promotion_message, NULL) != 1)
		ereport(FATAL,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("quorum: this release of pg_quorum cannot check promotions on this PostgreSQL server"),
				 errdetail("pg_quorum checks a promotion when the server logs \"%s\", but the server does not have that message.",
						   PGQ_PROMOTION_MESSAGE),
				 errhint("Install a later release of pg_quorum, or the previous minor release of PostgreSQL.")));
}

static bool
statistics_kind_matches(PgStat_Kind kind, Size size, Size data_offset, Size data_size)
{
	const PgStat_KindInfo *info = pgstat_get_kind_info(kind);

	return info != NULL && info->shared_size == size && info->shared_data_off == data_offset &&
		info->shared_data_len == data_size;
}

/*
 * Run the checks that need no shared memory.  Raises FATAL if the server must not start.  Called
 * from _PG_init() in the postmaster, before any file or function table is changed.
 */
void
pgq_layout_check_at_load(void)
{
	Dl_info		libpq;

	require_same_openssl(dlopen(NULL, RTLD_LAZY), "the server");
	if (dladdr((void *) PQconnectStart, &libpq) != 0)
		require_same_openssl(dlopen(libpq.dli_fname, RTLD_LAZY | RTLD_NOLOAD), "libpq");

	if (RmgrTable[RM_XACT_ID].rm_desc != xact_desc)
		report_mismatch("RmgrData", NULL);
	require_promotion_message();

	pgq_layout_statistics_match =
		statistics_kind_matches(PGSTAT_KIND_RELATION, sizeof(PgStatShared_Relation),
								offsetof(PgStatShared_Relation, stats),
								sizeof(PgStat_StatTabEntry)) &&
		statistics_kind_matches(PGSTAT_KIND_DATABASE, sizeof(PgStatShared_Database),
								offsetof(PgStatShared_Database, stats),
								sizeof(PgStat_StatDBEntry));
	if (!pgq_layout_statistics_match)
		report_mismatch("the cumulative statistics", "the transfer of statistics");
}

/*
 * Return the head of PostgreSQL's private list of transaction callbacks, or NULL on failure.  We
 * let it allocate an item in a chunk that we have just freed, and check what it has written there.
 */
static CallbackItem *
find_xact_callbacks(void)
{
	CallbackItem *item = MemoryContextAllocExtended(TopMemoryContext, sizeof(CallbackItem),
													MCXT_ALLOC_ZERO | MCXT_ALLOC_NO_OOM);
	CallbackItem *head;

	if (item == NULL)
		return NULL;
	pfree(item);
	RegisterXactCallback(NULL, &head);
	head = item->callback == NULL && item->arg == &head ? item->next : NULL;
	UnregisterXactCallback(NULL, &head);
	return head;
}

/*
 * Register a transaction callback that runs after those of all other libraries, or raise FATAL.
 * PostgreSQL can only prepend one.  Called once, from _PG_init(), when the list is not empty.
 */
void
pgq_layout_register_last_xact_callback(XactCallback callback)
{
	static CallbackItem last;
	CallbackItem *item = find_xact_callbacks();

	if (item == NULL)
	{
		report_mismatch("XactCallbackItem", NULL);
		pg_unreachable();
	}
	while (item->next != NULL)
		item = item->next;
	last.callback = callback;
	item->next = &last;
}

/* Return true unless the function belongs to the server, to PL/pgSQL or to this library. */
static bool
is_of_other_library(void *function)
{
	Dl_info		its;
	Dl_info		server;
	Dl_info		ours;

	return !dladdr(function, &its) || !dladdr((void *) RegisterXactCallback, &server) ||
		!dladdr((void *) is_of_other_library, &ours) ||
		(its.dli_fbase != server.dli_fbase && its.dli_fbase != ours.dli_fbase &&
		 strstr(its.dli_fname, "/plpgsql.so") == NULL);
}

/*
 * Return true if another library would learn that the current commit has returned: it has a
 * transaction callback, or runs the procedure that commits.  PL/pgSQL does not count, because it
 * checks for interrupts before each statement.  Never raises an error.
 */
bool
pgq_layout_other_library_sees_commit(void)
{
	const CallbackItem *item = find_xact_callbacks();
	bool		sees = item == NULL;

	for (; item != NULL; item = item->next)
		sees |= is_of_other_library((void *) item->callback);
	for (const ErrorContextCallback *call = error_context_stack; call; call = call->previous)
		sees |= is_of_other_library((void *) call->callback);
	return sees;
}

/* Raise an ERROR unless the ShmemEntry exists and has the expected size. */
static void
attach_shmem_entry(void *argument)
{
	const ShmemEntry *entry = argument;
	bool		found;

	(void) ShmemInitStruct(entry->name, entry->size, &found);
	if (!found)
		elog(ERROR, "shared memory has no \"%s\"", entry->name);
}

static bool
shmem_size_matches(const char *name, Size size)
{
	ShmemEntry	entry = {name, size};

	return pgq_try_catch(attach_shmem_entry, &entry) == NULL;
}

/*
 * The array of PGPROCs has no index entry of its own.  Its stride follows from the address of the
 * prepared transactions, and an empty list near the end of the structure points to itself.
 */
static bool
proc_array_matches(void)
{
	const dlist_head *list = &ProcGlobal->allProcs[0].lockGroupMembers;

	return PreparedXactProcs == &ProcGlobal->allProcs[MaxBackends + NUM_AUXILIARY_PROCS] &&
		list->head.next == &list->head;
}

/*
 * Check PostgreSQL's structures in shared memory.  Raises FATAL if the server must not start.
 * Called from shmem_startup_hook in the postmaster, before we access any of them.
 */
void
pgq_layout_check_shmem(void)
{
	if (!shmem_size_matches("Wal Sender Ctl",
							offsetof(WalSndCtlData, walsnds) + max_wal_senders * sizeof(WalSnd)))
		report_mismatch("WalSnd", NULL);
	if (!shmem_size_matches("Wal Receiver Ctl", sizeof(WalRcvData)))
		report_mismatch("WalRcvData", NULL);
	if (max_replication_slots > 0 &&
		!shmem_size_matches("ReplicationSlot Ctl",
							offsetof(ReplicationSlotCtlData, replication_slots) +
							PGQ_ALLOCATED_SLOTS * sizeof(ReplicationSlot)))
		report_mismatch("ReplicationSlot", NULL);
	if (!shmem_size_matches("Proc Header", sizeof(PROC_HDR)) || !proc_array_matches())
		report_mismatch("PGPROC", NULL);

	/* Buffer descriptors are padded, so a new field need not change their size. */
	pgq_layout_buffers_match =
		shmem_size_matches("Buffer Descriptors", NBuffers * sizeof(BufferDescPadded)) &&
		GetBufferDescriptor(NBuffers - 1)->buf_id == NBuffers - 1;
	if (!pgq_layout_buffers_match)
		report_mismatch("BufferDesc", "prewarming from the list of shared buffers");
}
