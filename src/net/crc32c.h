/*
 * crc32c.h
 *	  The CRC-32C of a buffer.
 */
#ifndef PGQ_CRC32C_H
#define PGQ_CRC32C_H

#include "port/pg_crc32c.h"

static inline pg_crc32c
pgq_crc32c(const void *bytes, size_t size)
{
	pg_crc32c	crc;

	INIT_CRC32C(crc);
	COMP_CRC32C(crc, bytes, size);
	FIN_CRC32C(crc);
	return crc;
}

#endif							/* PGQ_CRC32C_H */
