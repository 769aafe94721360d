/*
 * walfiles.h
 *	  Manage the history files in pg_wal, so that recovery chooses a timeline that this member can
 *	  follow.
 *
 * A term without a leader has no timeline.  It gets a placeholder: a history file that consists of
 * one comment line.
 */
#ifndef PGQ_WALFILES_H
#define PGQ_WALFILES_H

#include "postgres.h"

#include "access/xlog_internal.h"
#include "access/xlogdefs.h"

/*
 * Return the highest timeline that has a history file in pg_wal, or 1 if there is none.  If
 * real_only is true, placeholder files are ignored.
 */
extern TimeLineID pgq_walfiles_newest(bool real_only);

/*
 * Return true if timeline tli's history file is a placeholder, which names no parent timeline.  A
 * leader writes one for each term that had no leader (rule R15).
 */
extern bool pgq_walfiles_is_placeholder(TimeLineID tli);

/*
 * pgq_walfiles_placeholder() writes the contents of timeline tli's placeholder file into a buffer
 * of this size, and returns their length.
 */
#define PGQ_PLACEHOLDER_SIZE	64
extern int	pgq_walfiles_placeholder(TimeLineID tli, char *text);

/*
 * Durably create a placeholder history file, which holds only a comment, for each timeline from 2
 * to "last" that has no history file.  A walreceiver fails if one is missing (hazard H41).  On
 * failure, logs the error and returns false.
 */
extern bool pgq_walfiles_fill(TimeLineID last);

/*
 * Remove history files that would make recovery choose a wrong timeline (rule R16): those of
 * timelines above log_tli that have no WAL here, and placeholder files above the newest real one.
 * log_tli is the timeline that the local WAL has reached according to pg_control.
 */
extern void pgq_walfiles_clean(TimeLineID log_tli);

extern void pgq_walfiles_remove_unused_placeholders(TimeLineID log_tli);

/*
 * Remove the history files and segments of all timelines above "keep".  Used when a leader died
 * before any of its WAL arrived here (hazard V6, case ii).
 */
extern void pgq_walfiles_forget_above(TimeLineID keep);

/*
 * Path prefix for temporary files that are renamed once complete.  PostgreSQL removes xlogtemp.*
 * files during crash recovery.
 */
#define PGQ_WALFILES_TEMP	XLOGDIR "/xlogtemp.quorum"

#endif							/* PGQ_WALFILES_H */
