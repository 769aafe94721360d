/*
 * page_digest.h
 *	  The digest of a data page, as quorum.page_digests() returns it to "pg_quorum check --data".
 */
#ifndef PGQ_PAGE_DIGEST_H
#define PGQ_PAGE_DIGEST_H

#define PGQ_DIGEST_DIGITS	8

/* Values of PgqPageDigest.kind. */
#define PGQ_PAGE_ABSENT		'a' /* beyond the end of its relation */
#define PGQ_PAGE_INVALID	'i' /* zeros, a partial page, or a wrong header or checksum */
#define PGQ_PAGE_UNLOGGED	'u' /* this version is not in the WAL, so others need not have it */
#define PGQ_PAGE_BLANK		'b' /* initialized and WAL-logged, but without items */
#define PGQ_PAGE_FILLED		'f'

/* The numbers are hexadecimal.  They are zero unless the page is blank or filled. */
typedef struct PgqPageDigest
{
	char		kind;
	char		lsn[PGQ_DIGEST_DIGITS]; /* low half of the page LSN */
	char		crc[PGQ_DIGEST_DIGITS]; /* of the contents without LSN, checksum and hints */
} PgqPageDigest;

#endif							/* PGQ_PAGE_DIGEST_H */
