/*
 * dump_normalize.h
 *	  Normalize pg_dump output, so that schemas can be compared across major versions.
 */
#ifndef PGQ_DUMP_NORMALIZE_H
#define PGQ_DUMP_NORMALIZE_H

#include "upgrade.h"

/*
 * Normalized definitions of the objects in a database.  The array is sorted, because the order of
 * objects in a dump is irrelevant for the comparison.
 */
typedef struct SchemaObjects
{
	char	  **texts;			/* each starts with pg_dump's "-- Name:" line */
	int			count;
} SchemaObjects;

/* dump_normalize.c */
extern SchemaObjects dump_split_into_normalized_objects(char *dump);

/* deparsed_query_hash.c */
extern uint64 hash_dumped_query_text(const char *query);

#endif							/* PGQ_DUMP_NORMALIZE_H */
