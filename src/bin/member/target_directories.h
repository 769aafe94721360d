/*
 * target_directories.h
 *	  The directories of this host that a copy of the leader needs.
 */
#ifndef PGQ_TARGET_DIRECTORIES_H
#define PGQ_TARGET_DIRECTORIES_H

#include "basebackup.h"

/* Where the leader has its tablespaces and its WAL: false with a message. */
extern bool room_read(Clone *clone, PGconn *leader);

/* --tablespace-mapping=OLD=NEW; false with a message. */
extern bool room_map(Clone *clone, const char *mapping);

/* The argument of pg_basebackup for it. */
extern const char *room_mapping(const char *there, const char *here);

/*
 * Another member than the leader is copied, which may have its tablespaces elsewhere: here they are
 * where those of the leader would be.  False with a message.
 */
extern bool room_map_member(Clone *clone, PGconn *member);

/* False with a message when the directory belongs to another user, and is no use here. */
extern bool room_check_owner(const Clone *clone, bool overwrite);

/*
 * May the copy be made there?  What is in its directories is in the way, unless overwrite: then
 * room_make() keeps it under another name.
 */
extern bool room_check(Clone *clone, bool overwrite);
extern bool room_make(const Clone *clone);

/*
 * A backup was restored there: false with a message when one of its tablespaces is that of a server
 * which runs on this host.  The others are printed.
 */
extern bool room_check_links(const char *directory);

/*
 * Recovery will make this tablespace, which the backup has not: says where, or false with a message
 * when it cannot.
 */
extern bool room_check_made(const char *directory, uint32 oid, const char *path);

/* Away with what a copy has left that did not come to its end. */
extern void room_clear(const Clone *clone);
extern void room_empty(const char *directory);

#endif							/* PGQ_TARGET_DIRECTORIES_H */
