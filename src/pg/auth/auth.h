/*
 * auth.h
 *	  Protect the replication role and its password, and delegate superuser authentication between
 *	  members.
 */
#ifndef PGQ_AUTH_H
#define PGQ_AUTH_H

#include "postgres.h"

#include "libpq/crypt.h"

#include "shared/member_rules.h"

struct Port;

#define PGQ_PROXY_ROLE	PROXY_ROLE

/* ---- reject_repl_password_change.c ------------------------------------------------- */

extern void pgq_reject_mismatched_replication_password(const char *role, const char *new_password,
													   PasswordType type);

extern char *pgq_password_get_verifier(const char *role);
extern void pgq_password_set(const char *role, const char *statement, const char *password);

extern void pgq_reject_stale_password_on_delayed_standby(struct Port *port) pg_attribute_hot;

extern bool pgq_repl_password_differs_from_catalog(char *role, char *source);

extern bool pgq_find_configured_password(const char *role, char *password, char *source);

/* ---- forming_cluster.c -------------------------------------------------- */

struct QuorumMemberSet;

extern bool pgq_cluster_is_forming(void) pg_attribute_hot;
extern void pgq_forming_end_if_complete(const struct QuorumMemberSet *set);
extern bool pgq_forming_has_ended(void);
extern void pgq_forming_end(void);
extern void pgq_reject_client_while_forming(const char *user_name) pg_attribute_hot;

/* ---- own_session.c ------------------------------------------------------ */

extern bool pgq_own_session_has_name(const char *application) pg_attribute_hot;
extern void pgq_own_session_disable_triggers(const struct Port *port) pg_attribute_hot;
extern void pgq_own_session_allow_reserved_connection(const struct Port *port) pg_attribute_hot;

/* ---- protect_role.c ----------------------------------------------------- */

extern void pgq_reject_breaking_replication_role(Oid role);
extern void pgq_reject_dropping_replication_role(Oid role);
extern const char *pgq_password_expiry_date(const char *role);

/* ---- warn_rejoin_database.c --------------------------------------------- */

extern void pgq_warn_if_rejoin_database_is_altered(Oid database);
extern void pgq_warn_if_rejoin_database_is_dropped(Oid class_id, Oid object_id);

/* ---- cross_member_superuser_login.c --------------------------------------------------- */

extern void pgq_delegated_auth_define_guc(void);

extern const char *pgq_change_author_name(void);

extern void pgq_become_superuser_on_valid_owner_proof(struct Port *port) pg_attribute_hot;

#endif							/* PGQ_AUTH_H */
