/*
 * check.h
 *	  Declarations of the individual checks behind quorum.check().
 */
#ifndef PGQ_CHECK_H
#define PGQ_CHECK_H

#include "postgres.h"

#include "core/quorum_types.h"

/*
 * Callback that reports one finding of quorum.check().  severity is "ok", "warning" or "error";
 * detail and hint may be NULL.
 */
typedef void (*PgqReportFinding) (const char *severity, const char *detail, const char *hint,
								  const char *format,...) pg_attribute_printf(4, 5);

/* ---- check_archive_and_unused_slots.c --------------------------------------------------- */

extern void pgq_check_archive(PgqReportFinding report);

extern void pgq_check_inactive_nonmember_slots(PgqReportFinding report);
/* ---- check_certificates.c ---------------------------------------------- */

extern void pgq_check_remember_ssl_files(void);
extern void pgq_check_certificates(PgqReportFinding report);
extern void pgq_check_encryption(PgqReportFinding report);

/* ---- check_archive_settings.c ------------------------------------------------ */

extern void pgq_check_archive_settings(PgqReportFinding report, bool is_leader);
extern void pgq_check_restored_copy_archiving(PgqReportFinding report);
extern void pgq_check_warn_about_archive_settings(void);

/* ---- check_member_faults.c --------------------------------------------------- */

extern void pgq_check_voters_degraded_as_leader(PgqReportFinding report, const QuorumView *view);

extern void pgq_check_duplicate_members_and_secrets(PgqReportFinding report,
													const QuorumView *view);

extern void pgq_check_patroni_session(PgqReportFinding report);

/* ---- check_logical.c --------------------------------------------- */

extern void pgq_check_logical_slots_survive_failover(PgqReportFinding report,
													 const QuorumView *view);

extern void pgq_check_all_tables_publications(PgqReportFinding report);
extern void pgq_check_subscription_workers_allowed(PgqReportFinding report);

/* ---- check_replay.c --------------------------------------------- */

extern void pgq_check_replay(PgqReportFinding report, const QuorumView *view);

/* ---- check_sync_time.c --------------------------------------------------------- */

extern void pgq_check_sync_time(PgqReportFinding report, const QuorumView *view);
extern void pgq_check_longest_link(PgqReportFinding report, const QuorumView *view);
extern void pgq_check_link_rate(PgqReportFinding report, const QuorumView *view);

/* ---- check_timeline_history_size.c ------------------------------------------------- */

extern void pgq_check_history_file_size(PgqReportFinding report);

#endif							/* PGQ_CHECK_H */
