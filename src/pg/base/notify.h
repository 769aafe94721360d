/*
 * notify.h
 *	  Notifications to systemd, in addition to those that PostgreSQL sends.
 */
#ifndef PGQ_NOTIFY_H
#define PGQ_NOTIFY_H

#include "postgres.h"

/*
 * Unset NOTIFY_SOCKET in the postmaster, so that systemd is not told about the shutdown that is
 * part of an in-place restart.
 */
extern void pgq_notify_mute(void);

/*
 * Restore NOTIFY_SOCKET, so that the postmaster can notify systemd again after it has re-executed
 * itself.
 */
extern void pgq_notify_unmute(void);

/* Write external_pid_file now.  PostgreSQL itself writes it only after opening its ports. */
extern void pgq_notify_pid(void);

/*
 * Extend systemd's start timeout; call this frequently during a long startup step such as a rewind.
 * The first call also writes external_pid_file and sets a status text for systemctl status, which
 * pgq_notify_done() clears.
 */
extern void pgq_notify_busy(void);
extern void pgq_notify_done(void);

#endif							/* PGQ_NOTIFY_H */
