/*
 * site_lag.h
 *	  In every backend: commits wait while another site is too far behind (quorum.site_max_lag).
 */
#ifndef PGQ_SITE_LAG_H
#define PGQ_SITE_LAG_H

#include "postgres.h"

/* Milliseconds; 0 = no bound, and a bound that is never given up. */
extern int	pgq_site_max_lag;
extern int	pgq_site_lag_timeout;

/* Defines the settings, and asks for shared memory; from _PG_init in the postmaster. */
extern void pgq_site_lag_init(void);

/* May a commit be acknowledged now?  The one place that answers. */
extern bool pgq_site_lag_is_within_limit(void) pg_attribute_hot;

/* Before the commit record: wait for that.  Whoever is cancelled has not committed. */
extern void pgq_site_lag_wait(void) pg_attribute_hot;

/* From the worker: commits may be acknowledged until then (mono); PG_UINT64_MAX = always. */
extern void pgq_site_lag_publish_deadline(uint64 until);

#endif							/* PGQ_SITE_LAG_H */
