/*
 * watchdog.h
 *	  Runs a command that has to end in time, whatever becomes of this program.
 */
#ifndef PGQ_WATCHDOG_H
#define PGQ_WATCHDOG_H

#include "command.h"

/* When a command is asked to end, and when it is killed; by boottime_us(). */
typedef struct WatchdogDeadline
{
	uint64		term_at;
	uint64		kill_at;
} WatchdogDeadline;

/* A command that runs, as seen from the program that allows it to. */
typedef struct Watchdog
{
	pid_t		pid;			/* of the process that watches over it */
	pid_t		command_pid;		/* leads a process group of its own */
	int			deadline_fd;			/* to that process: another limit */
	int			status_fd;		/* from it; readable when the command has ended */
	WatchdogDeadline	deadline;
	bool		has_terminal;	/* the command, until it ends */
} Watchdog;

/* Exits when there can be no process. */
extern void watchdog_start_command(Watchdog *watchdog, char **command, WatchdogDeadline deadline);

/* Another limit from now on. */
extern void watchdog_set_deadline(Watchdog *watchdog, WatchdogDeadline deadline);

/* Has the command ended, within so many milliseconds?  A signal ends the wait, too. */
extern bool watchdog_wait_for_exit(const Watchdog *watchdog, int timeout_ms);

/* Nothing of the command runs any more, then: its exit code, 128 + the number of a signal. */
extern int	watchdog_kill_and_reap(Watchdog *watchdog);

#endif							/* PGQ_WATCHDOG_H */
