/*
 * config_file.h
 *	  What the configuration files say, beside what is in force.
 */
#ifndef PGQ_CONFIG_FILE_H
#define PGQ_CONFIG_FILE_H

#include "postgres.h"

#include "utils/guc.h"

/* postgresql.conf and what it includes, then postgresql.auto.conf. */
extern ConfigVariable *pgq_config_read_files(void);

/* The same as the next start sees it: a setting whose line has gone since has its usual value. */
extern ConfigVariable *pgq_config_read_for_next_start(void);

/* Is postgresql.auto.conf there, but not for this server?  errno says why. */
extern bool pgq_config_auto_is_unreadable(void);

/* postgresql.auto.conf alone; an error when it cannot be read or understood. */
extern ConfigVariable *pgq_config_read_auto_file(void);

/* A line before the others; a value of NULL removes the one that is there. */
extern ConfigVariable *pgq_config_prepend(const char *name, const char *value,
										   ConfigVariable *next);

/* The last line for a name counts; NULL = there is none. */
extern const char *pgq_config_find_value(const ConfigVariable *settings, const char *name);

/* "1GB" and "1024MB" are the same value. */
extern bool pgq_config_values_equal(const char *name, const char *a, const char *b);

/*
 * The value of the next start.  settings: all that the files say, or NULL for what is in force;
 * usual: when the files leave it to the server, or have no value of that kind.
 */
extern const char *pgq_config_get_string(const ConfigVariable *settings, const char *name,
									   const char *fallback);
extern int	pgq_config_get_int(const ConfigVariable *settings, const char *name, int fallback);
extern bool pgq_config_get_bool(const ConfigVariable *settings, const char *name, bool fallback);

/* The settings that a restart would change: names, and the values that are in force. */
extern ConfigVariable *pgq_config_list_pending_restart(void);

/*
 * Writes postgresql.auto.conf as ALTER SYSTEM does: what it has now, with these changes.  An error
 * when that fails.  The caller has the lock, if there are others.
 */
extern void pgq_config_update_auto_file(const ConfigVariable *changes);

#endif							/* PGQ_CONFIG_FILE_H */
