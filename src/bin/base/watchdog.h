/*
 * watchdog.h
 *	  Runs a command that has to end in time, whatever becomes of this program.
 */
#ifndef PGQ_WATCHDOG_H
#define PGQ_WATCHDOG_H

#include "command.h"

/* When a command is asked to end, and when it is killed; by boot_clock(). */
typedef struct GuardLimit
{
	uint64		term_at;
	uint64		kill_at;
} GuardLimit;

/* A command that runs, as seen from the program that allows it to. */
typedef struct Guard
{
	pid_t		pid;			/* of the process that watches over it */
	pid_t		command;		/* leads a process group of its own */
	int			orders;			/* to that process: another limit */
	int			answers;		/* from it; readable when the command has ended */
	GuardLimit	limit;
	bool		has_terminal;	/* the command, until it ends */
} Guard;

/* Exits when there can be no process. */
extern void guard_start(Guard *guard, char **command, GuardLimit limit);

/* Another limit from now on. */
extern void guard_extend(Guard *guard, GuardLimit limit);

/* Has the command ended, within so many milliseconds?  A signal ends the wait, too. */
extern bool guard_ended(const Guard *guard, int ms);

/* Nothing of the command runs any more, then: its exit code, 128 + the number of a signal. */
extern int	guard_finish(Guard *guard);

#endif							/* PGQ_WATCHDOG_H */
