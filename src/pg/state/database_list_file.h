/*
 * database_list_file.h
 *	  Cached list of databases that accept connections.
 */
#ifndef PGQ_DATABASE_LIST_FILE_H
#define PGQ_DATABASE_LIST_FILE_H

#include "postgres.h"

#include "access/htup.h"

#define PGQ_DATABASES_MAX	16

typedef struct PgqDatabaseList
{
	int			count;
	char		names[PGQ_DATABASES_MAX][NAMEDATALEN];
} PgqDatabaseList;

extern void pgq_database_list_load_candidates(PgqDatabaseList *databases, const char *preferred);

extern bool pgq_database_is_meant_for_members(HeapTuple tuple);

extern void pgq_database_list_save(void);

#endif							/* PGQ_DATABASE_LIST_FILE_H */
