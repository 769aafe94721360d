/*
 * relation_lookup.h
 *	  Find the relation that a file belongs to, in any database.
 */
#ifndef PGQ_RELATION_LOOKUP_H
#define PGQ_RELATION_LOOKUP_H

#include "base/compat.h"

extern char *pgq_relation_lookup_path(Oid relation);

extern char *pgq_relation_lookup_name(PgqRelFileLocator files, const char *path);

extern PGDLLEXPORT void pgq_relation_lookup_main(Datum arg);

#endif							/* PGQ_RELATION_LOOKUP_H */
