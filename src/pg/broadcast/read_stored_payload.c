/*
 * read_stored_payload.c
 *	  Read the stored broadcast payload.
 *
 * broadcast_record.c replaces the payload file atomically, so any process can read it without a
 * lock.  The features do so while they validate or apply a payload; nothing here calls them.
 */
#include "postgres.h"

#include "base/files.h"
#include "broadcast.h"
#include "shared/lsn_text.h"

/*
 * Parse the two header lines of the payload file.  Returns the name of the member that wrote it,
 * and sets *end to the record's end LSN.  *contents is advanced to the payload, or set to NULL if
 * the file is malformed.
 */
const char *
pgq_broadcast_parse_header(char **contents, XLogRecPtr *end)
{
	const char *source = strsep(contents, "\n");
	const char *position = *contents != NULL ? strsep(contents, "\n") : "";

	*end = pgq_parse_lsn(position);
	return source;
}

/*
 * Return the text of the last broadcast record, which is the current cluster-wide configuration,
 * from PGQ_BROADCAST_FILE.  Returns NULL if there is none.
 */
char *
pgq_broadcast_last_payload(void)
{
	char	   *contents = pgq_text_file_read(PGQ_BROADCAST_FILE);
	XLogRecPtr	end;

	if (contents != NULL)
		(void) pgq_broadcast_parse_header(&contents, &end);
	return contents;
}

/*
 * Return the items of the last broadcast record, which make up the current cluster-wide
 * configuration, as a list of PgqBroadcastItem.  Returns NIL if there is none.
 */
List *
pgq_broadcast_last_items(void)
{
	char	   *payload = pgq_broadcast_last_payload();

	return payload != NULL ? pgq_broadcast_parse_items(payload) : NIL;
}
