/*
 * site_lag_throttle.h
 *	  Delay commits while another site lags by more than quorum.site_max_lag.
 */
#ifndef PGQ_SITE_LAG_THROTTLE_H
#define PGQ_SITE_LAG_THROTTLE_H

#include "postgres.h"

/*
 * GUCs, in milliseconds.  quorum.site_max_lag = 0 disables the limit.  quorum.site_lag_timeout = 0
 * makes commits wait indefinitely for a site that receives no WAL.
 */
extern int	pgq_site_max_lag;
extern int	pgq_site_lag_timeout;

extern void pgq_site_lag_init(void);

extern bool pgq_site_lag_is_within_limit(void) pg_attribute_hot;

extern void pgq_site_lag_wait(void) pg_attribute_hot;

extern void pgq_site_lag_allow_commits_until(uint64 until);

#endif							/* PGQ_SITE_LAG_THROTTLE_H */
