/*
 * guc.h
 *	  Every setting of the extension, and their translation into the core's configuration.
 */
#ifndef PGQ_GUC_H
#define PGQ_GUC_H

#include "shmem.h"

extern char *pgq_node_name;		/* quorum.node_name */
extern char *pgq_address;		/* quorum.address: host:port of the quorum port */
extern bool pgq_listen_all;	/* quorum.listen_all */
extern char *pgq_secret_file;	/* quorum.secret_file, relative to the data directory */
extern char *pgq_conninfo;		/* quorum.conninfo: libpq options for streams between members */
extern char *pgq_lease_setting; /* quorum.lease_duration as it was written */
extern int	pgq_lease_duration; /* ... in ms */
extern int	pgq_heartbeat_interval; /* quorum.heartbeat_interval, ms; 0 = a tenth of the lease */
extern int	pgq_promotion_limit;	/* quorum.promotion_limit, ms */
extern int	pgq_priority;		/* quorum.priority */
extern int	pgq_take_back_after;	/* quorum.take_back_after, s */
extern bool pgq_death_proof;	/* quorum.death_proof: refused ports prove death */
extern bool pgq_optimize_recovery;	/* quorum.optimize_recovery */
extern bool pgq_allow_local_commit; /* quorum.allow_local_commit */
extern bool pgq_strict;			/* quorum.strict */
extern bool pgq_auto_rewind;	/* quorum.auto_rewind */
extern int	pgq_min_free_space; /* quorum.min_free_space, MB; 0 = off */
extern bool pgq_auto_clone;		/* quorum.auto_clone */
extern int	pgq_rollback_keep_size; /* quorum.rollback_keep_size, MB */
extern int	pgq_rollback_keep_age;	/* quorum.rollback_keep_age, minutes */
extern char *pgq_keep_slots;	/* quorum.keep_slots: names, with these between them */
extern bool pgq_keep_logical_slots; /* quorum.keep_logical_slots */
extern char *pgq_http_address;	/* quorum.http_address: host:port,host:port */
extern bool pgq_allow_drills;	/* quorum.allow_drills */
extern bool pgq_automatic_failover; /* quorum.automatic_failover */
extern bool pgq_serve_reads;	/* quorum.serve_reads */
#define PGQ_SLOT_SEPARATORS ", \t\n"
extern char *pgq_restore_command;	/* quorum.restore_command */
extern int	pgq_backup_max_age; /* quorum.backup_max_age, seconds; 0 = no limit */
extern char *pgq_clone_command; /* quorum.clone_command */
extern int	pgq_replay_delay;	/* quorum.replay_delay, seconds; 0 = at once */

/* Of walsenders and of slots: a cluster of three, and room for a base backup (H94). */
#define PGQ_STREAMS_MIN 4

/* From _PG_init; preloaded = in shared_preload_libraries (else only what backends may see). */
extern void pgq_guc_init(void (*on_reload) (void));

/* From _PG_init of a member: what the extension manages itself, overridden in memory. */
/* ID of the member that quorum.bootstrap() creates. */
#define PGQ_BOOTSTRAP_NODE_ID	1

extern void pgq_guc_override_replication_settings(QuorumNodeId node_id);
extern void pgq_guc_override_settings_after_bootstrap(void) pg_attribute_hot;
extern void pgq_guc_override_stream_timeouts(void);

/*
 * Are the settings fit for taking part?  When not, why says so to a person.  Usable in the
 * postmaster.
 */
extern bool pgq_guc_current_values_allow_membership(PgqReport *why);
extern bool pgq_guc_check_identity(const char *name, const char *address, int pg_port,
								   PgqReport *report);

/* The same for all that the files say; NULL = what is in force. */
struct ConfigVariable;
extern bool pgq_guc_next_start_allows_membership(const struct ConfigVariable *next, PgqReport *why);

extern const char *pgq_guc_lease_reason(void);

/* quorum.lease_duration as it is written. */
extern int	pgq_guc_parse_lease_ms(const char *value);

/* Is this slot one of quorum.keep_slots? */
extern bool pgq_guc_is_in_keep_slots(const char *name);

/* May a node have this name? */
extern bool pgq_guc_is_valid_node_name(const char *name);

/* Split quorum.address; host has QUORUM_HOST_SIZE bytes. */
extern bool pgq_guc_split_address(const char *address, char *host, uint16 *port);

extern void pgq_guc_build_core_config(QuorumConfig *config);

/* quorum.heartbeat_interval, or what stands for its 0. */
extern QuorumTime pgq_guc_heartbeat_us(void);

#endif							/* PGQ_GUC_H */
