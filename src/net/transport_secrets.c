/*
 * transport_secrets.c
 *	  Manage the current and retired cluster secrets of the transport.
 *
 * The first secret in the file decides how this node connects: in clear text with format 1, and
 * otherwise with TLS and a derived key.  It accepts the keys of every secret in the file.
 *
 * A TLS connection is closed when its key is no longer accepted.  Connections in clear text survive
 * a change of the file as long as it has any format 1 secret.  To detect a mismatch before
 * connections have to be reopened, each node advertises a fingerprint of its current secret
 * (QuorumReport.secret).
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

/* Derive the TLS key of this kind from one secret.  Returns false if the secret has none. */
static bool
derive_tls_key(PgqTlsKey *key, int secret, PgqTlsKeyKind kind)
{
	PgqKeyPurpose purpose = kind == PGQ_TLS_KEY_MEMBER ? PGQ_KEY_MEMBER_PORT :
		kind == PGQ_TLS_KEY_WITNESS ? PGQ_KEY_WITNESS_PORT : PGQ_KEY_MIGRATION;
	uint8		material[PGQ_KEY_SIZE];
	bool		good = pgq_secrets_derive_key(material, &pgq_transport->secrets, secret, purpose) &&
		pgq_tls_key_init(key, kind, material);

	explicit_bzero(material, sizeof(material));
	return good;
}

/* Return the kind of key with which this node connects to the peer; NONE means clear text. */
PgqTlsKeyKind
pgq_usual_key_for_peer(const PgqPeer *peer)
{
	if (pgq_secrets_format(&pgq_transport->secrets, 0) == PGQ_SECRET_FORMAT_1)
		return PGQ_TLS_KEY_NONE;
	return pgq_transport->witness || pgq_peer_is_witness(peer) ?
		PGQ_TLS_KEY_WITNESS : PGQ_TLS_KEY_MEMBER;
}

/* Derive the key of this kind from the secret in use.  Returns false if it has none. */
bool
pgq_get_dialling_key(PgqTlsKeyKind kind, PgqTlsKey *key)
{
	if (kind != PGQ_TLS_KEY_RETIRED)
		return derive_tls_key(key, 0, kind);
	return pgq_transport->former.count > 0 &&
		pgq_tls_key_init(key, kind, pgq_transport->former.item[0].bytes);
}

/*
 * Find the key with this PSK identity among those of the accepted secrets and the retired keys.
 * Returns false, with *key erased, if there is none.
 */
bool
pgq_find_accepted_key(const uint8 *id, PgqTlsKey *key)
{
	for (int i = 0; i < pgq_transport->secrets.count; i++)
	{
		for (PgqTlsKeyKind kind = PGQ_TLS_KEY_MEMBER; kind <= PGQ_TLS_KEY_MIGRATION; kind++)
			if (derive_tls_key(key, i, kind) && memcmp(key->id, id, sizeof(key->id)) == 0)
				return true;
	}
	for (int i = 0; i < pgq_transport->former.count; i++)
	{
		if (pgq_tls_key_init(key, PGQ_TLS_KEY_RETIRED, pgq_transport->former.item[i].bytes) &&
			memcmp(key->id, id, sizeof(key->id)) == 0)
			return true;
	}
	explicit_bzero(key, sizeof(*key));
	return false;
}

/*
 * Mark a connection as broken if the secret file no longer has its key.  Otherwise the holder of a
 * revoked key could keep its connection indefinitely (rule K7).  The event loop closes it.
 */
static void
break_link_if_key_revoked(PgqLink *link)
{
	PgqTlsKey	key;
	bool		accepted = false;

	if (link->tls.key.kind != PGQ_TLS_KEY_NONE)
		accepted = pgq_find_accepted_key(link->tls.key.id, &key);
	else if (link->phase != PGQ_LINK_UP && link->phase != PGQ_LINK_WELCOME)
		return;					/* no key has been chosen yet */
	else
	{
		for (int i = 0; i < pgq_transport->secrets.lines && !accepted; i++)
			accepted = pgq_secrets_format(&pgq_transport->secrets, i) == PGQ_SECRET_FORMAT_1;
	}
	if (!accepted)
		link->broken = true;
	explicit_bzero(&key, sizeof(key));
}

/*
 * Make the secrets fit this node.  A witness keeps only the witness key of a format 2 secret.  A
 * server needs the secret itself; if it has a witness key, fills in the report and returns false.
 */
static bool
adapt_secrets_to_node(PgqSecrets *secrets, const char *path, PgqReport *report)
{
	for (int i = 0; i < secrets->lines; i++)
	{
		PgqSecretFormat format = pgq_secrets_format(secrets, i);
		char		line[PGQ_SECRET_LINE_SIZE];

		if (format == PGQ_SECRET_WITNESS_KEY && !pgq_transport->witness)
		{
			pgq_report(report, 0, "the cluster secret file contains a witness key");
			pgq_report_detail(report, "The file is \"%s\".", path);
			pgq_report_hint(report, "Copy the file from a member with data.");
			return false;
		}
		if (format != PGQ_SECRET_FORMAT_2 || !pgq_transport->witness)
			continue;
		if (!pgq_secret_witness_line(line, secrets->item[i].bytes, secrets->item[i].size))
		{
			pgq_report(report, 0, "could not derive the key of the witness");
			return false;
		}
		secrets->item[i].size = strlen(line);
		memcpy(secrets->item[i].bytes, line, secrets->item[i].size);
		explicit_bzero(line, sizeof(line));
		pgq_report(report, 0, "the secret file of this witness gives access to all members");
		pgq_report_detail(report, "\"%s\" contains the secret of the cluster, but a witness needs only its own key.", path);
		pgq_report_hint(report, "Replace its contents with the output of \"pg_quorum token --witness\" on a member.");
		pgq_host_log(report);
	}
	return true;
}

/*
 * Reload the secret file, and close the connections whose key it no longer has.  On failure, fills
 * in the error report, keeps the old secrets and returns false.
 */
bool
pgq_transport_reload_secret(const char *secret_file, PgqReport *report)
{
	PgqSecrets	secrets;
	bool		good = pgq_secrets_load(secret_file, &secrets, report) &&
		adapt_secrets_to_node(&secrets, secret_file, report);

	if (good)
	{
		pgq_transport->secrets = secrets;
		pgq_update_removed_member_keys(&secrets, &pgq_transport->former);
		compute_fingerprints();
		for (int i = 0; i < PGQ_MAX_INCOMING; i++)
			break_link_if_key_revoked(&pgq_transport->in[i]);
		for (int i = 0; i < QUORUM_MAX_NODES; i++)
			break_link_if_key_revoked(&pgq_transport->peers[i].link);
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
	pgq_report_detail(&report, "After a restart with another secret, members that were removed "
							   "while they were down could not be notified of their removal.");
	pgq_report_hint(&report, "Make the file writable, and reload the configuration.");
	pgq_host_log(&report);
}
