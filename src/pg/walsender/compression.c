/*
 * compression.c
 *	  Compress what a walsender sends to another member while their link is the limit.
 *
 * If the client has offered it (compression_offer.h), an XLogData message may be replaced by one of
 * type 'z', which has the same header and one zstd frame.  This is the lowest wrapper at both ends,
 * so all other code sees the plain protocol.
 *
 * The option --compress of pg_basebackup would have to be chosen before anything is known about the
 * link.  For join and clones, we instead announce each archive as a .tar.zst file, which
 * pg_basebackup decompresses, and choose the level for each frame.
 *
 * The size of a frame depends on its contents, and TLS does not hide sizes.  An attacker who writes
 * rows and watches the link can thus test guesses of a secret in the same frame.  Frames are
 * therefore independent, and by default no WAL is compressed that is younger than the stream.
 *
 * Each walsender writes its own statistics to shared memory, as atomics.
 */
#include "postgres.h"

#ifdef USE_ZSTD
#include <zstd.h>
#endif

#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "common/string.h"
#include "lib/stringinfo.h"
#include "miscadmin.h"
#include "replication/walsender.h"
#include "storage/ipc.h"
#include "storage/proc.h"
#include "utils/guc.h"
#include "utils/memutils.h"

#include "base/compat.h"
#include "base/server_layout.h"
#include "base/shmem.h"
#include "compression.h"
#include "link_limit.h"
#include "shared/compression_offer.h"
#include "xlogdata_message.h"

#define HEADER_SIZE			PGQ_XLOGDATA_HEADER_SIZE
#define FRAME_MIN			4096	/* smaller messages wait for latency, not for bandwidth */
#define FRAME_MAX			(512 * 1024)	/* the limit of the decoder, in bytes of WAL */
#define COPY_FRAME_SIZE		(128 * 1024)
#define LEVEL				1
#define BACKLOG_SEGMENTS	3	/* "catch_up" ignores a smaller backlog */

#define SECOND_US			UINT64CONST(1000000)
#define ADVICE_AFTER_US		(3 * SECOND_US) /* so long must new WAL wait for the link */
#define ADVICE_VALID_US		(3600 * SECOND_US)

enum
{
	COMPRESS_OFF,
	COMPRESS_DEFAULT,			/* like "catch_up", but the user has not chosen it */
	COMPRESS_CATCH_UP,
	COMPRESS_ON
};

typedef struct Sender
{
	pg_atomic_uint32 pid;		/* 0 if the entry is unused */
	pg_atomic_uint64 wal_bytes;
	pg_atomic_uint64 sent_bytes;
	pg_atomic_uint64 advise_until;	/* monotonic time */
} Sender;

static int	mode = COMPRESS_DEFAULT;
static Sender *senders = NULL;	/* by proc number */

/*
 * Define quorum.stream_compression and request shared memory.  Called from _PG_init() in the
 * postmaster, before the GUC prefix is reserved.
 */
void
pgq_compression_init(void)
{
	static const PgqBlock block = {"pg_quorum compression", &senders, 0, sizeof(Sender), NULL};
	static const struct config_enum_entry options[] = {
		{"off", COMPRESS_OFF, false},
		{"catch_up", COMPRESS_CATCH_UP, false},
		{"catch_up", COMPRESS_DEFAULT, true},	/* for display; input finds the first entry */
		{"on", COMPRESS_ON, false},
		{NULL, 0, false}
	};

	DefineCustomEnumVariable("quorum.stream_compression",
							 "Compresses what this server sends to other members over a slow link.",
							 "\"catch_up\" compresses no WAL that is younger than the stream.",
							 &mode, COMPRESS_DEFAULT, options, PGC_SIGHUP, 0, NULL, NULL, NULL);
	pgq_shmem_register_block(&block);
}

/* Return the statistics of the walsender with this PID.  They are zero if it cannot compress. */
PgqCompressionStats
pgq_compression_get_stats(pid_t pid)
{
	for (int i = 0; senders != NULL && pid != 0 && i < MaxBackends; i++)
	{
		Sender	   *sender = &senders[i];
		double		sent = (double) pg_atomic_read_u64(&sender->sent_bytes);

		if (pg_atomic_read_u32(&sender->pid) == (uint32) pid && sent > 0)
			return (PgqCompressionStats) {
				.ratio = (double) pg_atomic_read_u64(&sender->wal_bytes) / sent,
				.would_help = mode == COMPRESS_DEFAULT &&
				pgq_now_mono() < pg_atomic_read_u64(&sender->advise_until)
			};
	}
	return (PgqCompressionStats) {0};
}

#ifdef USE_ZSTD

static const PQcommMethods *real_methods;
static Sender *my_sender;
static XLogRecPtr backlog_end;	/* the end of the WAL when the stream began */
static bool is_first_message;
static bool is_in_archive = false;	/* of a base backup, and announced as compressed */
static StringInfoData unsent;	/* data of that archive for the next frame */

/*
 * Return a message that consists of "header" and a frame with the *size bytes of data, at most
 * FRAME_MAX.  Sets *size to the size of the message, which is valid until the next call.
 */
static char *
make_frame(const char *header, size_t header_size, int level, const char *data, size_t *size)
{
	static ZSTD_CCtx *context = NULL;
	static char *message = NULL;

	if (message == NULL)
		message = MemoryContextAlloc(TopMemoryContext, HEADER_SIZE + ZSTD_COMPRESSBOUND(FRAME_MAX));
	if (context == NULL && (context = ZSTD_createCCtx()) == NULL)
		ereport(ERROR, (errcode(ERRCODE_OUT_OF_MEMORY), errmsg("out of memory")));

	/* A standby acknowledges WAL before it verifies the records, so its frames need a checksum. */
	(void) ZSTD_CCtx_setParameter(context, ZSTD_c_checksumFlag, level == LEVEL);
	(void) ZSTD_CCtx_setParameter(context, ZSTD_c_compressionLevel, level);
	*size = ZSTD_compress2(context, message + header_size, ZSTD_COMPRESSBOUND(FRAME_MAX), data,
						   *size);
	if (ZSTD_isError(*size))
		elog(ERROR, "could not compress data: %s", ZSTD_getErrorName(*size));
	memcpy(message, header, header_size);
	*size += header_size;
	return message;
}

/* Note that new WAL waits for the link.  If that lasts, quorum.check() suggests "on". */
static void
note_uncompressed_wait(void)
{
	static uint64 first = 0;
	static uint64 last = 0;
	uint64		now = pgq_now_mono();

	if (now - last > ADVICE_AFTER_US / 2)
		first = now;
	last = now;
	if (now - first >= ADVICE_AFTER_US)
		pg_atomic_write_u64(&my_sender->advise_until, now + ADVICE_VALID_US);
}

static bool
should_compress_wal(XLogRecPtr start, XLogRecPtr end)
{
	if (is_first_message && start + (uint64) BACKLOG_SEGMENTS * wal_segment_size > backlog_end)
		backlog_end = InvalidXLogRecPtr;
	is_first_message = false;
	if (mode == COMPRESS_OFF || end - start < FRAME_MIN || end - start > FRAME_MAX ||
		!pgq_link_is_limit(MyProcPort->sock))
		return false;
	if (mode == COMPRESS_ON || end <= backlog_end)
		return true;
	note_uncompressed_wait();
	return false;
}

/* Wrapper for pq_putmessage() that notices the start of a stream. */
static int
wal_putmessage(char type, const char *data, size_t size)
{
	if (type == 'W')			/* CopyBothResponse */
	{
		backlog_end = RecoveryInProgress() ? GetXLogReplayRecPtr(NULL) : GetFlushRecPtr(NULL);
		is_first_message = true;
	}
	return real_methods->putmessage(type, data, size);
}

/* Wrapper for pq_putmessage_noblock(), through which all WAL is sent. */
static void
wal_putmessage_noblock(char type, const char *data, size_t size)
{
	XLogRecPtr	start;
	XLogRecPtr	end;

	if (pgq_xlogdata_parse(type, data, size, &start, &end))
	{
		if (should_compress_wal(start, end))
		{
			size_t		new_size = end - start;
			char	   *message = make_frame(data, HEADER_SIZE, LEVEL, data + HEADER_SIZE,
											 &new_size);

			message[0] = 'z';
			if (new_size < size)
			{
				data = message;
				size = new_size;
			}
		}
		(void) pg_atomic_fetch_add_u64(&my_sender->wal_bytes, (int64) (end - start));
		(void) pg_atomic_fetch_add_u64(&my_sender->sent_bytes, (int64) (size - HEADER_SIZE));
	}
	real_methods->putmessage_noblock(type, data, size);
}

/* Send the collected data of the archive.  The lowest level of zstd does little more than copy. */
static int
put_copy_frame(void)
{
	size_t		size = unsent.len;
	int			level = pgq_link_is_limit(MyProcPort->sock) ? LEVEL : ZSTD_minCLevel();
	const char *message = make_frame("d", 1, level, unsent.data, &size);

	resetStringInfo(&unsent);
	return real_methods->putmessage('d', message, size);
}

/* Announce a new archive with the suffix .zst.  The message has its name, and then a path. */
static int
put_renamed_archive(const char *data, size_t size)
{
	size_t		name_end = strlen(data);
	StringInfoData message;

	initStringInfo(&message);
	appendStringInfo(&message, "%s.zst", data);
	appendBinaryStringInfo(&message, data + name_end, (int) (size - name_end));
	is_in_archive = true;
	return real_methods->putmessage('d', message.data, message.len);
}

/*
 * Wrapper for pq_putmessage(), through which a base backup is sent.  Its CopyData messages are of
 * the kinds 'n' (new archive), 'm' (manifest), 'd' (data of either) and 'p' (progress).
 */
static int
copy_putmessage(char type, const char *data, size_t size)
{
	int			kind = type == 'd' && size > 0 ? data[0] : 0;

	/* An error can interrupt this function, and discards the backup. */
	if (type == 'E')
	{
		is_in_archive = false;
		resetStringInfo(&unsent);
	}
	if (is_in_archive && kind == 'd')
	{
		appendBinaryStringInfo(&unsent, data + 1, (int) size - 1);
		return unsent.len >= COPY_FRAME_SIZE ? put_copy_frame() : 0;
	}
	if (kind == 'n' || kind == 'm' || type == 'c')
	{
		is_in_archive = false;
		if (unsent.len > 0 && put_copy_frame() != 0)
			return EOF;
	}
	if (kind == 'n' && mode != COMPRESS_OFF && pg_str_endswith(data, ".tar"))
		return put_renamed_archive(data, size);
	return real_methods->putmessage(type, data, size);
}

static void
release_sender(int code, Datum arg)
{
	pg_atomic_write_u32(&my_sender->pid, 0);
	pg_atomic_write_u64(&my_sender->wal_bytes, 0);
	pg_atomic_write_u64(&my_sender->sent_bytes, 0);
	pg_atomic_write_u64(&my_sender->advise_until, 0);
}

/*
 * Wrap PqCommMethods if the client's server options, which may be NULL, contain an offer.  Called
 * at the login of a walsender, before any other wrapper is installed.
 */
void
pgq_compression_accept_offer(const char *options)
{
	static PGQ_FUNCTION_TABLE(PQcommMethods, wrapped);

	real_methods = PqCommMethods;
	wrapped.copy = *real_methods;
	if (options != NULL && strstr(options, PGQ_OFFER_COMPRESSED_WAL) != NULL)
	{
		my_sender = &senders[pgq_my_proc_number()];
		pg_atomic_write_u32(&my_sender->pid, MyProcPid);
		before_shmem_exit(release_sender, (Datum) 0);
		wrapped.copy.putmessage = wal_putmessage;
		wrapped.copy.putmessage_noblock = wal_putmessage_noblock;
	}
	else if (options != NULL && strstr(options, PGQ_OFFER_COMPRESSED_COPY) != NULL &&
			 !am_db_walsender)
	{
		MemoryContext caller = MemoryContextSwitchTo(TopMemoryContext);

		initStringInfo(&unsent);
		MemoryContextSwitchTo(caller);
		wrapped.copy.putmessage = copy_putmessage;
	}
	else
		return;
	PqCommMethods = &wrapped.copy;
}

/*
 * Store the XLogData message for a message of type 'z' in "plain", which has space for FRAME_MAX
 * bytes of WAL.  Returns its length, or 0 and the reason.
 */
static int
decode_message(const char *message, int length, char *plain, const char **reason)
{
	size_t		size = 0;

	if (length > HEADER_SIZE)
		size = ZSTD_decompress(plain + HEADER_SIZE, FRAME_MAX, message + HEADER_SIZE,
							   length - HEADER_SIZE);
	if (size == 0 || ZSTD_isError(size))
	{
		*reason = size == 0 ? "the message is empty" : ZSTD_getErrorName(size);
		return 0;
	}
	memcpy(plain, message, HEADER_SIZE);
	plain[0] = 'w';
	return HEADER_SIZE + (int) size;
}

/*
 * If this result of walrcv_receive() is a compressed message, replace it with its XLogData message,
 * which is valid until the next call.  Returns the new length.  Raises an error if it is damaged.
 */
int
pgq_compression_expand(char **message, int length)
{
	static char *plain = NULL;
	const char *reason = NULL;

	if (length <= 0 || (*message)[0] != 'z')
		return length;
	if (plain == NULL)
		plain = MemoryContextAlloc(TopMemoryContext, HEADER_SIZE + FRAME_MAX);
	length = decode_message(*message, length, plain, &reason);
	if (length == 0)
		ereport(ERROR,
				(errcode(ERRCODE_PROTOCOL_VIOLATION),
				 errmsg("quorum: could not decompress the received WAL: %s", reason),
				 errdetail("The message was discarded. Streaming will resume automatically.")));
	*message = plain;
	return length;
}

#else

/* Without zstd, no offer is accepted. */
void
pgq_compression_accept_offer(const char *options)
{
}

/* Without zstd, no offer was made. */
int
pgq_compression_expand(char **message, int length)
{
	return length;
}

#endif							/* USE_ZSTD */
