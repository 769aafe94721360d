/*
 * target_directories.h
 *	  Check, map and prepare the directories that a base backup will be written to.
 */
#ifndef PGQ_TARGET_DIRECTORIES_H
#define PGQ_TARGET_DIRECTORIES_H

#include "clone_by_basebackup.h"

/* A relative location is that of an in-place tablespace, which is inside the data directory. */
#define TABLESPACES_SQL \
	"SELECT spcname AS name, l AS location FROM pg_catalog.pg_tablespace," \
	" pg_catalog.pg_tablespace_location(oid) l WHERE l LIKE '/%'"
#define WAL_DIRECTORY_SQL "SELECT quorum.get_wal_directory() AS path"

extern bool target_dirs_read_leader_layout(Clone *clone, PGconn *leader);

extern bool target_dirs_add_mapping(Clone *clone, const char *mapping);

extern bool target_dirs_add_standby_tablespace_maps(Clone *clone, PGconn *member);

extern bool target_dirs_check_owner(const Clone *clone, bool overwrite);

extern bool target_dirs_clean_up_and_check_usable(Clone *clone, bool overwrite);
extern bool target_dirs_move_aside_nonempty(const Clone *clone);

extern bool target_dirs_check_tablespaces_not_in_use(const char *directory);

extern bool target_dirs_check_new_tablespace(const char *directory, uint32 oid, const char *path);

extern bool are_on_different_mounts(const char *one, const char *other);

extern bool move_directory_entries(const char *from, const char *to);

#endif							/* PGQ_TARGET_DIRECTORIES_H */
