/*
 * member_rules.h
 *	  The members' roles, and the text of their rules in pg_hba.conf.
 */
#ifndef PGQ_MEMBER_RULES_H
#define PGQ_MEMBER_RULES_H

#include <stdbool.h>

#define REPLICATION_ROLE	"quorum_replicator"	/* the role that members use for each other */

/*
 * Role that a member logs in as when it forwards a client session to the leader (see
 * src/features/proxy).  The name has the maximum length, NAMEDATALEN - 1, so that the leader can
 * overwrite it in place with the name of any client role.
 */
#define PROXY_ROLE "quorum_members_log_in_by_this_name_with_the_session_of_a_client"

/* Precedes the pg_hba.conf rules for these two roles. */
#define HBA_MEMBERS_COMMENT "# members of the cluster, written by pg_quorum"

/* What REPLICATION_ROLE may execute for pg_rewind: without encryption, and with it. */
#define READ_ANY_FILE_FUNCTIONS \
	"pg_catalog.pg_read_binary_file(text), pg_catalog.pg_read_binary_file(text, bigint, bigint, boolean)"
#define READ_DATA_FILE_FUNCTIONS \
	"quorum.read_data_file(text), quorum.read_data_file(text, bigint, bigint, boolean)"

extern char *pgq_rules_quote_name(const char *name);
extern bool pgq_rules_contain_lines(const char *text, const char *lines);
extern bool pgq_rules_are_managed(const char *text);
extern const char *pgq_rules_prepend(const char *rules, const char *text);
extern char *pgq_rules_format(const char *type, const char *dbname, const char *role,
							  const char *address);
extern const char *pgq_rules_missing_rejections(const char *text);
extern const char *pgq_rules_missing_for_networks(const char *text, const char *user,
												  const char *dbname, const char *const *networks,
												  int count);

#endif							/* PGQ_MEMBER_RULES_H */
