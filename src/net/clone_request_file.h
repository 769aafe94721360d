/*
 * clone_request_file.h
 *	  The file through which "pg_quorum rejoin --clone" asks a server to clone itself.
 *
 * A file works even if the server is stopped or its catalogs are damaged, and only the owner of the
 * data directory can write it.  Base backups and pg_rewind skip names that start with "pgsql_tmp".
 *
 * The first line is one of the words below.  The rest of the file is a reason.
 */
#ifndef PGQ_CLONE_REQUEST_FILE_H
#define PGQ_CLONE_REQUEST_FILE_H

#define PGQ_CLONE_REQUEST_FILE	"pg_quorum/pgsql_tmp.clone_request"

/* Requests of the operator.  A running server reads the file when it reloads its configuration. */
#define PGQ_CLONE_REQUEST_RUNNING	"running\n"
#define PGQ_CLONE_REQUEST_STOPPED	"stopped\n"	/* clone before recovery starts */

/* Request of the server itself, after its recovery has failed twice. */
#define PGQ_CLONE_REQUEST_RECOVERY	"recovery\n"

/* The server replaces a request of the operator with its result. */
#define PGQ_CLONE_REQUEST_DONE		"done\n"
#define PGQ_CLONE_REQUEST_FAILED	"failed\n"

/* The server's PGQ_CLONE_COMMAND_MARKER: the member has not yet caught up from a backup. */
#define PGQ_CLONE_UNCONFIRMED_FILE	"pg_quorum/pgsql_tmp.rewind/from_backup"

#endif							/* PGQ_CLONE_REQUEST_FILE_H */
