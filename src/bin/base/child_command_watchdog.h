/*
 * child_command_watchdog.h
 *	  Run a command under a deadline that is enforced even if this process dies.
 */
#ifndef PGQ_CHILD_COMMAND_WATCHDOG_H
#define PGQ_CHILD_COMMAND_WATCHDOG_H

#include "cli_common.h"

/* When the command's process group receives SIGTERM and SIGKILL, as pgq_now_boot() values. */
typedef struct WatchdogDeadline
{
	uint64		term_at;
	uint64		kill_at;
} WatchdogDeadline;

/* The caller's handle for a running command and its watchdog process. */
typedef struct Watchdog
{
	pid_t		pid;			/* PID of the watchdog process */
	pid_t		command_pid;	/* PID of the command; also its process group ID */
	int			deadline_fd;	/* pipe that sends new deadlines to the watchdog */
	int			status_fd;		/* pipe from the watchdog; readable once the command has exited */
	WatchdogDeadline deadline;
	bool		has_terminal;	/* the command is the terminal's foreground process group */
} Watchdog;

extern void note_variables_of_caller(void);

extern void exec_command_or_exit(char **command);

extern void supervised_command_start(Watchdog *watchdog, char **command, WatchdogDeadline deadline);

extern void supervised_command_set_kill_deadline(Watchdog *watchdog, WatchdogDeadline deadline);

extern bool supervised_command_kill_if_overdue_and_wait(const Watchdog *watchdog, int timeout_ms);

extern int	supervised_command_kill_and_reap(Watchdog *watchdog);

#endif							/* PGQ_CHILD_COMMAND_WATCHDOG_H */
