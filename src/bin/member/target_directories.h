/*
 * target_directories.h
 *	  The directories of this host that a copy of the leader needs.
 */
#ifndef PGQ_TARGET_DIRECTORIES_H
#define PGQ_TARGET_DIRECTORIES_H

#include "basebackup.h"

/* Where the leader has its tablespaces and its WAL: false with a message. */
extern bool target_dirs_read_leader_layout(Clone *clone, PGconn *leader);

/* --tablespace-mapping=OLD=NEW; false with a message. */
extern bool target_dirs_add_mapping(Clone *clone, const char *mapping);

/* The argument of pg_basebackup for it. */
extern const char *format_tablespace_mapping(const char *old_path, const char *new_path);

/*
 * Another member than the leader is copied, which may have its tablespaces elsewhere: here they are
 * where those of the leader would be.  False with a message.
 */
extern bool target_dirs_map_from_standby(Clone *clone, PGconn *member);

/* False with a message when the directory belongs to another user, and is no use here. */
extern bool target_dirs_check_owner(const Clone *clone, bool overwrite);

/*
 * May the copy be made there?  What is in its directories is in the way, unless overwrite: then
 * target_dirs_prepare() keeps it under another name.
 */
extern bool target_dirs_check(Clone *clone, bool overwrite);
extern bool target_dirs_prepare(const Clone *clone);

/*
 * A backup was restored there: false with a message when one of its tablespaces is that of a server
 * which runs on this host.  The others are printed.
 */
extern bool target_dirs_check_tablespace_links(const char *directory);

/*
 * Recovery will make this tablespace, which the backup has not: says where, or false with a message
 * when it cannot.
 */
extern bool target_dirs_check_new_tablespace(const char *directory, uint32 oid, const char *path);

/* Away with what a copy has left that did not come to its end. */
extern void target_dirs_remove_partial(const Clone *clone);
extern void remove_directory_contents(const char *directory);

#endif							/* PGQ_TARGET_DIRECTORIES_H */
