/*
 * setting_classes.h
 *	  Look up how the subcommands treat a setting.
 *
 * Each group of classes is a column of the table in setting_classes.c.  The comment above a group
 * states what happens to a setting that has none of its classes.
 */
#ifndef PGQ_SETTING_CLASSES_H
#define PGQ_SETTING_CLASSES_H

#include "c.h"

typedef enum PgqSettingClass
{
	/* "settings" stores the value for all members.  It refuses each of these classes. */
	SETTINGS_IGNORED = 1 << 0,	/* has no effect on a member, so "sandbox" refuses it too */
	SETTINGS_MANAGED = 1 << 1,	/* pg_quorum needs a certain value on a member */
	SETTINGS_PER_HOST = 1 << 2,
	SETTINGS_PER_SESSION = 1 << 3,
	SETTINGS_SECRET = 1 << 4,	/* the value may contain a password */

	/* "join" takes the leader's value, unless the new host has its own. */
	JOIN_IDENTITY = 1 << 5,		/* "join" replaces or removes it */
	JOIN_HOST = 1 << 6,			/* never copied from another host's files */
	JOIN_PATH = 1 << 7,			/* copied only if the path is usable on the new host */
	JOIN_SHARED = 1 << 8,		/* the running leader's value outranks the new host's own */

	/* "upgrade" copies the value to the new server, and finally reports a difference. */
	UPGRADE_REPLACED = 1 << 9,	/* the new server has its own; neither copied nor compared */
	UPGRADE_OMITTED = 1 << 10,	/* not copied, and the user is told so */
	UPGRADE_FILE = 1 << 11,		/* copied together with the file that it names */
	UPGRADE_UNCOMPARED = 1 << 12,	/* the upgrade or the session changes it */

	/* "restore" keeps the line in postgresql.auto.conf. */
	RESTORE_DROP_BEFORE = 1 << 13,	/* removed before recovery */
	RESTORE_DROP_AFTER = 1 << 14,	/* removed when recovery has finished */

	/* "sandbox" accepts it in --set. */
	SANDBOX_RESERVED = 1 << 15, /* refused, because it could lead outside the sandbox */

	/* "check" lets it differ between the members, as those for memory, planning and logging may. */
	CHECK_MEMBERS = 1 << 16,	/* decides how the cluster behaves */
	CHECK_VOTERS = 1 << 17,		/* changes the results of queries, or the work of a leader */
	CHECK_LIMIT = 1 << 18		/* a standby needs at least the leader's value */
} PgqSettingClass;

pg_nodiscard extern bool pgq_setting_is(const char *name, int classes);
extern const char *const *pgq_setting_names(int classes);

#endif							/* PGQ_SETTING_CLASSES_H */
