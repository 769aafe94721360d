/*
 * database_list.h
 *	  The databases through which a member may be asked: any of them will do.
 */
#ifndef PGQ_DATABASE_LIST_H
#define PGQ_DATABASE_LIST_H

#include "postgres.h"

#define PGQ_DATABASES_MAX	16

typedef struct PgqDatabaseList
{
	int			count;
	char		names[PGQ_DATABASES_MAX][NAMEDATALEN];
} PgqDatabaseList;

/*
 * What to try, the likeliest first: the preferred one ("": none), that of the configuration, those
 * that were noted, and the usual ones.
 */
extern void pgq_database_list_load(PgqDatabaseList *databases, const char *preferred);

/*
 * In a process that has shared catalogs: note those of this cluster that let somebody in, for a
 * time when no catalog can be read.
 */
extern void pgq_database_list_save(void);

#endif							/* PGQ_DATABASE_LIST_H */
