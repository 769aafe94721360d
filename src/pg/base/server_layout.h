/*
 * server_layout.h
 *	  Compare the running server with the headers that this library was built with.
 */
#ifndef PGQ_SERVER_LAYOUT_H
#define PGQ_SERVER_LAYOUT_H

#include "postgres.h"

#include "access/xact.h"

/*
 * Declares a variable for a modified copy of one of PostgreSQL's function tables, whose size cannot
 * be checked.  If a minor release has appended a member, PostgreSQL reads past the end of "copy".
 * It then finds a function that reports this, instead of an arbitrary address.
 */
#define PGQ_FUNCTION_TABLE(type, name) \
	struct { type copy; void (*appended[3]) (void); } name = {.appended = { \
		pgq_layout_unknown_function, pgq_layout_unknown_function, pgq_layout_unknown_function}}

/* Whether the structures that only optional features use are as in our headers. */
extern bool pgq_layout_statistics_match;
extern bool pgq_layout_buffers_match;

/* Whether a utility statement of this process returns to the hook of another library. */
extern bool pgq_layout_has_other_utility_hook;

extern void pgq_layout_check_at_load(void);
extern void pgq_layout_check_shmem(void);
extern void pgq_layout_register_last_xact_callback(XactCallback callback);
extern bool pgq_layout_other_library_sees_commit(void);
extern bool pgq_layout_server_is_newer(int *server_version, int *build_version);
extern void pgq_layout_unknown_function(void);

#endif							/* PGQ_SERVER_LAYOUT_H */
