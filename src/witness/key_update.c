/*
 * key_update.c
 *	  Apply a step of a secret rotation to the secret file of a witness.
 *
 * A witness receives no WAL, so the leader delivers its new key and each step over the quorum port
 * (net/transport_delivery.c).  Each step defines the resulting contents of the file, so applying it
 * twice is harmless.  The file is durable before the witness confirms the step.
 */
#include "witness.h"

#include <fcntl.h>
#include <limits.h>
#include <unistd.h>

#include "net/replace_file.h"
#include "net/secret_file.h"
#include "net/transport_log.h"
#include "shared/key_directory.h"

/*
 * Return true for a data directory or its key directory.  A witness on the host of a member may
 * have been given that member's own secret file, which it must never overwrite.
 */
static bool
belongs_to_server(const char *directory)
{
	char		path[MAXPGPATH];

	snprintf(path, sizeof(path), "%s/PG_VERSION", directory);
	return access(path, F_OK) == 0 || errno != ENOENT || strstr(directory, "/" PGQ_KEY_DIR) != NULL;
}

/* Append a line to text, and return the new length. */
static size_t
append_line(char *text, size_t length, const void *line, size_t size)
{
	memcpy(text + length, line, size);
	text[length + size] = '\n';
	return length + size + 1;
}

/*
 * Store the contents of the secret file for this step in text, and return their length.  The
 * witness must be at an earlier step, so that its first line is the old one if that is needed.
 */
static size_t
build_contents(char *text, const PgqDelivery *delivery)
{
	const PgqSecrets *loaded = pgq_transport_secrets();
	size_t		length = 0;

	if (delivery->step == PGQ_ROTATION_NEW_ACCEPTED)
		length = append_line(text, length, loaded->item[0].bytes, loaded->item[0].size);
	length = append_line(text, length, delivery->line, strlen(delivery->line));
	if (delivery->step == PGQ_ROTATION_NEW_IN_USE)
		length = append_line(text, length, loaded->item[0].bytes, loaded->item[0].size);
	return length;
}

/* Durably replace the file at path, which is in directory.  Returns false with errno set. */
static bool
write_secret_file(const char *path, const char *directory, const PgqDelivery *delivery)
{
	char		text[PGQ_SECRET_MAX + PGQ_SECRET_LINE_SIZE + 1];
	char		temp[MAXPGPATH];
	int			fd = open(directory, O_RDONLY | O_CLOEXEC);
	bool		written;

	snprintf(temp, sizeof(temp), "%s.tmp", path);
	written = fd >= 0 &&
		pgq_file_replace_via_temp_file(temp, path, text, build_contents(text, delivery), true) &&
		fsync(fd) == 0;
	explicit_bzero(text, sizeof(text));
	if (fd >= 0)
		close(fd);
	return written;
}

static bool
report_failure(const char *secret_file)
{
	PgqReport	report;

	pgq_report(&report, errno, "could not write the new key to file \"%s\": %m", secret_file);
	pgq_report_hint(&report, "Make the directory of the file writable, or write the output of "
							 "\"pg_quorum token --witness\" to the file and reload the witness.");
	pgq_log_report(PGQ_LOG_AUTH, &report);
	return false;
}

/*
 * Bring the secret file to the step of a delivery, and reload it.  Before the first step, only
 * check that this will be possible.  Logs a message and returns false on failure.
 */
bool
witness_apply_delivery(const char *secret_file, const PgqDelivery *delivery)
{
	char		path[PATH_MAX];
	char		directory[PATH_MAX];
	PgqReport	report;

	if (delivery->step != PGQ_ROTATION_NONE &&
		pgq_transport_rotation_step(delivery->line) >= delivery->step)
		return true;
	if (realpath(secret_file, path) == NULL)
		return report_failure(secret_file);
	strlcpy(directory, path, sizeof(directory));
	get_parent_directory(directory);
	if (delivery->step == PGQ_ROTATION_NONE)
		return access(directory, W_OK) == 0 || report_failure(secret_file);
	if (!belongs_to_server(directory) && !write_secret_file(path, directory, delivery))
		return report_failure(secret_file);
	if (pgq_transport_reload_secret(secret_file, &report))
		return true;
	pgq_log_report(PGQ_LOG_AUTH, &report);
	return false;
}
