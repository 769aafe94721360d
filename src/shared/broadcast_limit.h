/*
 * broadcast_limit.h
 *	  The limit for all cluster-wide settings and access rules together.
 *
 * The server enforces it at commit.  The command uses it to refuse a large file at once.
 */
#ifndef PGQ_BROADCAST_LIMIT_H
#define PGQ_BROADCAST_LIMIT_H

/* Maximum size of the configuration text in one WAL record, in bytes. */
#define PGQ_BROADCAST_PAYLOAD_SIZE	65536

#endif							/* PGQ_BROADCAST_LIMIT_H */
