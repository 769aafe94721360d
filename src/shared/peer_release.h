/*
 * peer_release.h
 *	  SQL conditions that test which release of the library another server runs.
 *
 * Each use of these macros marks code that can be deleted when support for the older releases ends.
 */
#ifndef PGQ_PEER_RELEASE_H
#define PGQ_PEER_RELEASE_H

/*
 * A release is recognized by a setting that it introduced and that every role may read.  That works
 * in any database, including one without the extension.
 */
#define PGQ_SQL_HAS_SETTING(name)	"(pg_catalog.current_setting('" name "', true) IS NOT NULL)"

#define PGQ_SQL_RUNS_1_2_OR_LATER	PGQ_SQL_HAS_SETTING("quorum.switchover_check")
#define PGQ_SQL_RUNS_1_3_OR_LATER	PGQ_SQL_HAS_SETTING("quorum.read_max_age")
#define PGQ_SQL_RUNS_1_4_OR_LATER	PGQ_SQL_HAS_SETTING("quorum.automatic_failover")

/* For a session in the extension's database, where the server reports its release itself. */
#define PGQ_SQL_REPORTS_1_3_OR_EARLIER	"quorum.library_version() ~ '^1[.][0-3]([^0-9]|$)'"
#define PGQ_SQL_REPORTS_1_5_OR_EARLIER	"quorum.library_version() ~ '^1[.][0-5]([^0-9]|$)'"

#endif							/* PGQ_PEER_RELEASE_H */
