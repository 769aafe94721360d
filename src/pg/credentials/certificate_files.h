/*
 * certificate_files.h
 *	  Maintain the certificates in the key directory, and make PostgreSQL use them by default.
 */
#ifndef PGQ_CERTIFICATE_FILES_H
#define PGQ_CERTIFICATE_FILES_H

#include "postgres.h"

#include "nodes/pg_list.h"

#include "net/secret_file.h"

extern bool pgq_key_directory_create(void);
extern void pgq_certificate_files_init(void);
extern bool pgq_certificate_files_update(const PgqSecrets *secrets);
extern bool pgq_certificate_is_default(void);
extern void pgq_certificate_set_guc_defaults(void);
extern bool pgq_certificate_read_hosts_file(List **lines);
extern const char *pgq_certificate_select_for_members(List *lines);
extern const char *pgq_certificate_get_presented(void);
extern bool pgq_certificate_is_custom(void);
extern bool pgq_certificate_is_foreign(void);
extern bool pgq_conninfo_uses_cluster_root(void);
extern bool pgq_certificate_verification_is_off(void);
extern void pgq_certificate_set_verification(bool enabled, const PgqSecrets *secrets);

#endif							/* PGQ_CERTIFICATE_FILES_H */
