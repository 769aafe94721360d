/*
 * compression.h
 *	  Compress what a walsender sends to another member while their link is the limit.
 */
#ifndef PGQ_COMPRESSION_H
#define PGQ_COMPRESSION_H

#include "postgres.h"

/* What the walsender of a stream has measured. */
typedef struct PgqCompressionStats
{
	double		ratio;			/* bytes of WAL for each byte that was sent; 0 if unknown */
	bool		would_help;		/* by default, new WAL has recently waited for the link */
} PgqCompressionStats;

extern void pgq_compression_init(void);
extern void pgq_compression_accept_offer(const char *options);
extern int	pgq_compression_expand(char **message, int length);
extern PgqCompressionStats pgq_compression_get_stats(pid_t pid);

#endif							/* PGQ_COMPRESSION_H */
