/*
 * compression_offer.h
 *	  The server options with which a replication client offers to decompress what it receives.
 *
 * No library defines this setting.  PostgreSQL stores it as a placeholder, so a server that does
 * not know the offer ignores it.
 */
#ifndef PGQ_COMPRESSION_OFFER_H
#define PGQ_COMPRESSION_OFFER_H

#include "pg_config.h"

#ifdef USE_ZSTD
#define PGQ_OFFER_COMPRESSED_WAL	" -c pg_quorum.zstd=wal"
#define PGQ_OFFER_COMPRESSED_COPY	" -c pg_quorum.zstd=copy"
#else
#define PGQ_OFFER_COMPRESSED_WAL	""
#define PGQ_OFFER_COMPRESSED_COPY	""
#endif

#endif							/* PGQ_COMPRESSION_OFFER_H */
