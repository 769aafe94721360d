/*
 * text_file.c
 *	  Read a small text file into memory.
 */
#include "postgres.h"

#include "base/files.h"
#include "broadcast.h"

/*
 * Return the contents of a file as a palloc'd string.  Returns NULL if the file does not exist.
 * Also returns NULL, with a WARNING, if it is unreadable or larger than PGQ_TEXT_FILE_SIZE.
 */
char *
pgq_text_file_read(const char *path)
{
	char	   *text = palloc(PGQ_TEXT_FILE_SIZE + 2);
	ssize_t		length = pgq_file_read(path, text, PGQ_TEXT_FILE_SIZE + 2);

	if (length >= 0 && length <= PGQ_TEXT_FILE_SIZE)
		return text;
	if (length > 0 || errno != ENOENT)
		ereport(WARNING,
				(errmsg("quorum: file \"%s\" cannot be read, or has more than %d bytes", path,
						PGQ_TEXT_FILE_SIZE),
				 errhint("Correct that, then set one of the common settings or access rules again.")));
	pfree(text);
	return NULL;
}
