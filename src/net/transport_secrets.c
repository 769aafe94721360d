/*
 * transport_secrets.c
 *	  Which secrets this node proves and accepts on new connections.
 *
 * Connections last through a change of the file.  So that one that does not fit is noticed before
 * they break, each node tells the others what stands for its secret (QuorumFacts.secret).
 *
 * How this node knows secrets that were in force here before: removed members have them.
 *
 * Such members are told that they were removed (transport_handshake.c).  A person may replace the
 * file with the secret while this node is down, so each secret is noted as soon as it is in force.
 *
 * The notes are in the data directory wherever the secret is, and no secret is among them.  Each is
 * a key that was made of a secret, and is good for that answer alone.  Who finds it proves nothing
 * with it.  In the place of a member he could tell others that they were removed, so the file has a
 * name that base backups leave out.
 *
 * Rules: M8.
 */
#include <fcntl.h>
#include <unistd.h>

#include "transport_frame.h"
#include "transport_peers.h"

/* Beside the state: who has none was in no cluster. */
#define RETIRED_KEYS_FILE		"pg_quorum/pgsql_tmp.former"
#define RETIRED_KEYS_TEMP		RETIRED_KEYS_FILE ".tmp"

/* Of the present secrets. */
static void
compute_fingerprints(void)
{
	for (int i = 0; i < pgq_transport->secrets.count; i++)
		pgq_transport->marks[i] = pgq_secret_mark(&pgq_transport->secrets, i);
}

bool
pgq_transport_reload_secret(const char *secret_file, PgqReport *report)
{
	PgqSecrets	secrets;
	bool		good = pgq_secrets_load(secret_file, &secrets, report);

	if (good)
	{
		pgq_transport->secrets = secrets;
		pgq_retired_keys_update(&secrets, &pgq_transport->former);
		compute_fingerprints();
	}
	explicit_bzero(&secrets, sizeof(secrets));
	return good;
}

const PgqSecrets *
pgq_transport_secrets(void)
{
	return &pgq_transport->secrets;
}

uint64
pgq_transport_secret_fingerprint(void)
{
	return pgq_transport->marks[0];
}

bool
pgq_transport_accepts_fingerprint(uint64 fingerprint)
{
	for (int i = 0; i < pgq_transport->secrets.count; i++)
		if (pgq_transport->marks[i] == fingerprint)
			return true;
	return fingerprint == 0;
}

/* Behind those that are there, if it is new, and there is room. */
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

/* Without any fsync, for which the heartbeats of this process would wait. */
static bool
write_retired_keys(const PgqSecrets *keys)
{
	uint8		bytes[PGQ_MAX_SECRET_VARIANTS * PGQ_MAC_SIZE];
	ssize_t		size = (ssize_t) keys->count * PGQ_MAC_SIZE;
	int			fd = pgq_host_open(RETIRED_KEYS_TEMP, O_WRONLY | O_CREAT | O_TRUNC);
	bool		written;

	for (int i = 0; i < keys->count; i++)
		memcpy(bytes + (ptrdiff_t) i * PGQ_MAC_SIZE, keys->item[i].bytes, PGQ_MAC_SIZE);
	errno = fd >= 0 ? ENOSPC : errno;	/* what a short write means */
	written = fd >= 0 && write(fd, bytes, size) == size;
	if (fd >= 0)
		close(fd);
	return written && rename(RETIRED_KEYS_TEMP, RETIRED_KEYS_FILE) == 0;
}

void
pgq_retired_keys_update(const PgqSecrets *current, PgqSecrets *retired)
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
