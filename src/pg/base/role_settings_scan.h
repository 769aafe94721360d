/*
 * role_settings_scan.h
 *	  Read pg_db_role_setting in a process that has not selected a database.
 */
#ifndef PGQ_ROLE_SETTINGS_SCAN_H
#define PGQ_ROLE_SETTINGS_SCAN_H

#include "utils/guc.h"

/* Stands for all roles, or all databases. */
#define PGQ_ANY_OID		OID_MAX

typedef void (*PgqRoleSettingCallback) (const char *name, const char *value, GucSource source,
										void *arg);

extern void pgq_role_settings_scan(Oid role, Oid database, PgqRoleSettingCallback callback,
								   void *arg);

#endif							/* PGQ_ROLE_SETTINGS_SCAN_H */
