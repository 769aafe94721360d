/*
 * check.h
 *	  What quorum.check() looks at.
 */
#ifndef PGQ_CHECK_H
#define PGQ_CHECK_H

#include "postgres.h"

#include "core/quorum_types.h"

/* ---- check_archive.c --------------------------------------------------- */

/* Tells one finding; detail and hint may be NULL. */
typedef void (*PgqFound) (const char *severity, const char *detail, const char *hint,
						  const char *format,...) pg_attribute_printf(4, 5);

/* Topic archive. */
extern void pgq_check_archive(PgqFound found);

/* Topic slots: those that are not the cluster's. */
extern void pgq_check_idle_slots(PgqFound found);
extern void pgq_check_logical_slots(PgqFound found, const QuorumView *view);

/* ---- check_certificates.c ---------------------------------------------- */

/* Topic certificates. */
extern void pgq_check_certificates(PgqFound found);

/* ---- check_members.c --------------------------------------------------- */

/* Topic clients. */
extern void pgq_check_clients(PgqFound found, const QuorumView *view);

/* ---- check_members.c ------------------------------------------------ */

/* Topic members. */
extern void pgq_check_identities(PgqFound found, const QuorumView *view);

/* ---- check_logical.c --------------------------------------------- */

/* Of a leader. */
extern void pgq_check_subscriptions(PgqFound found);

/* ---- check_histories.c ------------------------------------------------- */

extern void pgq_check_histories(PgqFound found);

#endif							/* PGQ_CHECK_H */
