/*
 * transport_secrets.c
 *	  Manage the current and retired cluster secrets of the transport.
 *
 * Established connections survive a change of the secret file.  To detect a mismatch before they
 * have to be reopened, each node advertises a fingerprint of its current secret
 * (QuorumFacts.secret).
 *
 * A member that was removed while it was down may still use a retired secret.  To tell it that it
 * was removed (rule M8; see transport_handshake.c), we retain a key derived from each secret.  The
 * key is saved as soon as a secret is loaded, because an administrator may replace the secret file
 * while this node is down.
 *
 * The keys are stored in the data directory, wherever the secret file is.  They do not reveal the
 * secrets and cannot be used to authenticate as a member.  They could, however, be used to forge a
 * removal notice, so the file has a name that base backups skip.
 *
 * This code runs in the process that owns the quorum port.
 */
#include <fcntl.h>
#include <unistd.h>

#include "replace_file.h"
#include "transport_frame.h"
#include "transport_peers.h"

/*
 * File with keys derived from current and earlier cluster secrets.  They let us tell a member that
 * still uses an old secret that it has been removed.  The file is next to the state file; a node
 * without that directory has never been a member and needs no keys.
 */
#define RETIRED_KEYS_FILE	"pg_quorum/pgsql_tmp.former"
#define RETIRED_KEYS_TEMP	RETIRED_KEYS_FILE ".tmp"

/* Recompute the fingerprints of all currently accepted secrets. */
static void
compute_fingerprints(void)
{
	for (int i = 0; i < pgq_transport->secrets.count; i++)
		pgq_transport->marks[i] = pgq_secret_mark(&pgq_transport->secrets, i);
}

/*
 * Reload the secret file; only new connections are affected.  On failure, fills in the error
 * report, keeps the old secrets and returns false.
 */
bool
pgq_transport_reload_secret(const char *secret_file, PgqReport *report)
{
	PgqSecrets	secrets;
	bool		good = pgq_secrets_load(secret_file, &secrets, report);

	if (good)
	{
		pgq_transport->secrets = secrets;
		pgq_update_removed_member_keys(&secrets, &pgq_transport->former);
		compute_fingerprints();
	}
	explicit_bzero(&secrets, sizeof(secrets));
	return good;
}

/*
 * Return the currently loaded secrets.  The result points into the transport's state and must not
 * be freed.
 */
const PgqSecrets *
pgq_transport_secrets(void)
{
	return &pgq_transport->secrets;
}

/*
 * Return the fingerprint of the secret with which this node authenticates new connections.
 */
uint64
pgq_transport_secret_fingerprint(void)
{
	return pgq_transport->marks[0];
}

/*
 * Return true if this node would accept a connection authenticated with the secret that has this
 * fingerprint.  A fingerprint of 0 means unknown and is assumed to match.
 */
bool
pgq_transport_accepts_fingerprint(uint64 fingerprint)
{
	for (int i = 0; i < pgq_transport->secrets.count; i++)
		if (pgq_transport->marks[i] == fingerprint)
			return true;
	return fingerprint == 0;
}

/* Append a key to the list, unless it is a duplicate or the list is full. */
static void
append_key(PgqSecrets *keys, const uint8 *key)
{
	for (int i = 0; i < keys->count; i++)
	{
		if (memcmp(keys->item[i].bytes, key, PGQ_MAC_SIZE) == 0)
			return;
	}
	if (keys->count == PGQ_MAX_SECRET_VARIANTS)
		return;
	memcpy(keys->item[keys->count].bytes, key, PGQ_MAC_SIZE);
	keys->item[keys->count++].size = PGQ_MAC_SIZE;
}

/*
 * Append the keys in RETIRED_KEYS_FILE to the list.  A missing or unreadable file is treated as
 * empty.
 */
static void
read_retired_keys(PgqSecrets *keys)
{
	uint8		bytes[PGQ_MAX_SECRET_VARIANTS * PGQ_MAC_SIZE];
	int			fd = pgq_host_open(RETIRED_KEYS_FILE, O_RDONLY);
	ssize_t		size = fd >= 0 ? read(fd, bytes, sizeof(bytes)) : 0;

	if (fd >= 0)
		close(fd);
	for (ssize_t at = 0; at + PGQ_MAC_SIZE <= size; at += PGQ_MAC_SIZE)
		append_key(keys, bytes + at);
}

/*
 * Replace RETIRED_KEYS_FILE with the given keys.  Returns false with errno set on failure.  We do
 * not fsync, because that could delay this process's heartbeats.
 */
static bool
write_retired_keys(const PgqSecrets *keys)
{
	uint8		bytes[PGQ_MAX_SECRET_VARIANTS * PGQ_MAC_SIZE];

	for (int i = 0; i < keys->count; i++)
		memcpy(bytes + (ptrdiff_t) i * PGQ_MAC_SIZE, keys->item[i].bytes, PGQ_MAC_SIZE);
	return pgq_file_replace_via_temp_file(RETIRED_KEYS_TEMP, RETIRED_KEYS_FILE, bytes,
										  (size_t) keys->count * PGQ_MAC_SIZE, false);
}

/*
 * Update *retired, the keys derived from current and earlier cluster secrets, and save them if they
 * have changed.  We use these keys to notify a removed member that still has an old secret.
 *
 * The new list has the keys of the current secrets first, then those already in *retired, then
 * those on disk.  Keys that do not fit are dropped.  A write failure is only logged.
 */
void
pgq_update_removed_member_keys(const PgqSecrets *current, PgqSecrets *retired)
{
	PgqSecrets	keys = {0};
	PgqSecrets	on_disk = {0};
	uint8		key[PGQ_MAC_SIZE];
	PgqReport	report;

	for (int i = 0; i < current->lines; i++)
	{
		if (pgq_former_key(key, current, i))
			append_key(&keys, key);
	}
	for (int i = 0; i < retired->count; i++)
		append_key(&keys, retired->item[i].bytes);
	read_retired_keys(&on_disk);
	for (int i = 0; i < on_disk.count; i++)
		append_key(&keys, on_disk.item[i].bytes);
	*retired = keys;
	if (memcmp(&keys, &on_disk, sizeof(keys)) == 0 || write_retired_keys(&keys) || errno == ENOENT)
		return;
	pgq_report(&report, errno, "could not write file \"%s\": %m", RETIRED_KEYS_FILE);
	pgq_report_detail(&report, "After a restart with another secret, members that were removed while they were away could not be told so.");
	pgq_report_hint(&report, "Correct this, and reload.");
	pgq_host_log(&report);
}
