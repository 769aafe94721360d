/*
 * server_startup.h
 *	  Prepare the start of a server that was killed, and explain a start that has failed.
 */
#ifndef PGQ_SERVER_STARTUP_H
#define PGQ_SERVER_STARTUP_H

#include "local_server_control.h"

/* The end of a log file before a start. */
typedef struct StartupLog
{
	const char *path;
	off_t		offset;
	time_t		since;
} StartupLog;

extern int	startup_old_segment(const char *directory);
extern bool startup_segment_is_in_use(int segment);
extern void startup_remove_locks_of_zombie(const LocalServer *server);

extern StartupLog startup_log_mark(const char *path);
extern void startup_log_quote(const StartupLog *log, const char *directory);

#endif							/* PGQ_SERVER_STARTUP_H */
