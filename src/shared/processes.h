/*
 * processes.h
 *	  Wait for, inspect and notify other processes.
 *
 * These functions use only libc, so the postmaster, the command and the witness can call them.
 */
#ifndef PGQ_PROCESSES_H
#define PGQ_PROCESSES_H

#include <sys/stat.h>

/* Fields of /proc/PID/stat. */
typedef struct PgqProcessStat
{
	char		state;
	pid_t		parent;
	unsigned long long started; /* in clock ticks since boot */
} PgqProcessStat;

extern int	pgq_wait_for_child(pid_t pid);
extern bool pgq_process_stat(pid_t pid, PgqProcessStat *stat);
extern uint64 pgq_process_context_switches(pid_t pid, char *state);
extern bool pgq_process_has_file_open(pid_t pid, const struct stat *file);
extern void pgq_close_inherited_files(int kept);
extern void pgq_notify_service_manager(const char *text);

#endif							/* PGQ_PROCESSES_H */
