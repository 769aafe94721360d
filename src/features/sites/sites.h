/*
 * sites.h
 *	  Entry points of the multi-site feature.
 */
#ifndef PGQ_SITES_H
#define PGQ_SITES_H

#include "check/check.h"

/* ---- site_lag_view.c ----------------------------------------------------- */

extern void pgq_check_remote_site_lag(PgqReportFinding found, const QuorumView *view);

#endif							/* PGQ_SITES_H */
