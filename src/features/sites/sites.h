/*
 * sites.h
 *	  What other parts ask about the sites of a cluster.
 */
#ifndef PGQ_SITES_H
#define PGQ_SITES_H

#include "check/check.h"

/* ---- sites.c ----------------------------------------------------- */

/* Topic sites. */
extern void pgq_check_sites(PgqReportFinding found, const QuorumView *view);

#endif							/* PGQ_SITES_H */
