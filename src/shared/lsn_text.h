/*
 * lsn_text.h
 *	  Parse an LSN as PostgreSQL prints it.
 */
#ifndef PGQ_LSN_TEXT_H
#define PGQ_LSN_TEXT_H

/* Return the LSN at the start of "text", or 0 if there is none or "text" is NULL. */
static inline uint64
pgq_parse_lsn(const char *text)
{
	uint32		high;
	uint32		low;

	return text != NULL && sscanf(text, "%X/%X", &high, &low) == 2 ? (uint64) high << 32 | low : 0;
}

#endif							/* PGQ_LSN_TEXT_H */
