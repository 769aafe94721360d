/*
 * host.c
 *	  What src/net needs of the server: its log, its counters, its memory.
 *
 * Used by the worker; the part of state.c also by the postmaster, before there is
 * shared memory.
 */
#include "postgres.h"

#include "access/xlog.h"
#include "common/hmac.h"
#include "storage/fd.h"
#include "utils/memutils.h"
#include "utils/resowner.h"

#include "shmem.h"

void
pgq_host_log(const PgqReport *report)
{
	int			saved = errno;

	ereport(report->is_warning ? WARNING : LOG,
			(errmsg("%s", report->message),
			 report->detail[0] != '\0' ? errdetail("%s", report->detail) : 0,
			 report->hint[0] != '\0' ? errhint("%s", report->hint) : 0));
	errno = saved;
}

void
pgq_host_count(PgqCounter counter)
{
	pg_atomic_fetch_add_u64(&pgq_shared->transport_counters[counter], 1);
}

void *
pgq_host_alloc(size_t size)
{
	return MemoryContextAllocZero(TopMemoryContext, size);
}

int
pgq_host_open(const char *path, int flags)
{
	return BasicOpenFile(path, flags | PG_BINARY);
}

/*
 * The server's HMAC contexts belong to a resource owner, and a worker without a
 * database connection has none: make one, for this single context.
 */
pg_hmac_ctx *
pgq_host_hmac(void)
{
	static ResourceOwner owner;
	ResourceOwner saved = CurrentResourceOwner;
	pg_hmac_ctx *context;

	if (owner == NULL)
		owner = ResourceOwnerCreate(NULL, "pg_quorum transport");
	CurrentResourceOwner = owner;
	context = pg_hmac_create(PG_SHA256);
	CurrentResourceOwner = saved;
	return context;
}

uint64
pgq_host_system_identifier(void)
{
	return GetSystemIdentifier();
}
