/*
 * config_file.h
 *	  What the configuration files say, beside what is in force.
 */
#ifndef PGQ_CONFIG_FILE_H
#define PGQ_CONFIG_FILE_H

#include "postgres.h"

#include "utils/guc.h"

/* postgresql.conf and what it includes, then postgresql.auto.conf. */
extern ConfigVariable *pgq_configured_read(void);

/* The same as the next start sees it: a setting whose line has gone since has its usual value. */
extern ConfigVariable *pgq_configured_read_next(void);

/* Is postgresql.auto.conf there, but not for this server?  errno says why. */
extern bool pgq_configured_auto_hidden(void);

/* postgresql.auto.conf alone; an error when it cannot be read or understood. */
extern ConfigVariable *pgq_configured_read_auto(void);

/* A line before the others; a value of NULL removes the one that is there. */
extern ConfigVariable *pgq_configured_line(const char *name, const char *value,
										   ConfigVariable *next);

/* The last line for a name counts; NULL = there is none. */
extern const char *pgq_configured_value(const ConfigVariable *settings, const char *name);

/* "1GB" and "1024MB" are the same value. */
extern bool pgq_configured_same(const char *name, const char *one, const char *other);

/*
 * The value of the next start.  settings: all that the files say, or NULL for what is in force;
 * usual: when the files leave it to the server, or have no value of that kind.
 */
extern const char *pgq_configured_next(const ConfigVariable *settings, const char *name,
									   const char *usual);
extern int	pgq_configured_number(const ConfigVariable *settings, const char *name, int usual);
extern bool pgq_configured_switch(const ConfigVariable *settings, const char *name, bool usual);

/* The settings that a restart would change: names, and the values that are in force. */
extern ConfigVariable *pgq_configured_pending(void);

/*
 * Writes postgresql.auto.conf as ALTER SYSTEM does: what it has now, with these changes.  An error
 * when that fails.  The caller has the lock, if there are others.
 */
extern void pgq_configured_change(const ConfigVariable *changes);

#endif							/* PGQ_CONFIG_FILE_H */
