/*
 * dump_normalize.h
 *	  The objects of a schema, in words that releases of PostgreSQL have in common.
 */
#ifndef PGQ_DUMP_NORMALIZE_H
#define PGQ_DUMP_NORMALIZE_H

#include "prepare.h"

/* Sorted: the order in a dump is no part of the schema. */
typedef struct SchemaObjects
{
	char	  **texts;			/* each begins with the line that names the object */
	int			count;
} SchemaObjects;

/* Takes the text of a dump apart, and changes it. */
extern SchemaObjects dump_parse_objects(char *dump);

/* query_digest.c: of a view, a rule, or the body of a function in SQL. */
extern uint64 query_digest(const char *query);

#endif							/* PGQ_DUMP_NORMALIZE_H */
