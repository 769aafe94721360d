/*
 * key_directory.h
 *	  Names of the files that hold a member's secrets, relative to its data directory.
 *
 * pg_basebackup, pgBackRest and Barman skip every name that starts with "pgsql_tmp", but WAL-G
 * skips only that exact name.  The key directory is therefore in a directory "pgsql_tmp", and its
 * documented name is a symbolic link.  PostgreSQL removes such names at startup only below base/
 * and in tablespaces.
 */
#ifndef PGQ_KEY_DIRECTORY_H
#define PGQ_KEY_DIRECTORY_H

#include <stdbool.h>

#define PGQ_KEY_DIR				"pgsql_tmp.quorum"
#define PGQ_KEY_DIR_PARENT		"pgsql_tmp"
#define PGQ_KEY_DIR_TARGET		PGQ_KEY_DIR_PARENT "/" PGQ_KEY_DIR
#define PGQ_KEY_DIR_SECRET		PGQ_KEY_DIR "/secret"
#define PGQ_KEY_DIR_PASSFILE	PGQ_KEY_DIR "/pgpass"
#define PGQ_KEY_DIR_SERVER_PEM	PGQ_KEY_DIR "/server.pem"	/* certificate and private key */
#define PGQ_KEY_DIR_ROOT_CERT	PGQ_KEY_DIR "/root.crt"
#define PGQ_KEY_DIR_README		PGQ_KEY_DIR "/README"

/* Exists instead of root.crt while a member uses a certificate that the cluster has not issued. */
#define PGQ_KEY_DIR_UNVERIFIED	PGQ_KEY_DIR "/unverified"

/* Where a cluster without encryption keeps its secret and password, as releases 1.0 to 1.3 do. */
#define PGQ_PLAIN_SECRET		"pg_quorum.secret"
#define PGQ_PLAIN_PASSFILE		"pg_quorum.pgpass"

/* PostgreSQL's defaults for ssl_cert_file and ssl_key_file. */
#define PGQ_DEFAULT_CERT_FILE	"server.crt"
#define PGQ_DEFAULT_KEY_FILE	"server.key"

/*
 * Options of quorum.conninfo that encrypt connections and verify the server with the derived root.
 */
#define TLS_CONNINFO_OPTIONS	"sslmode=require gssencmode=disable sslrootcert=" PGQ_KEY_DIR_ROOT_CERT
#define CHANNEL_BINDING_OPTION	"channel_binding=require"

/* The advice for a copy of a member that lacks these files.  Takes the data directory. */
#define PGQ_COPY_WITHOUT_KEYS_HINT \
	"A base backup lacks the cluster secret. To use it in place of a lost member, stop this server, and run " \
	"\"pg_quorum replace NAME -D %s -p PORT --address=ADDRESS --restored @token\", with the token that " \
	"\"pg_quorum token\" prints on a member. To add a member, use \"pg_quorum join\" with these options."

#define PGQ_KEY_DIR_README_TEXT \
	"Do not delete this directory: it is not temporary.  It holds the secrets of this\n" \
	"pg_quorum member.  Its name keeps it out of base backups.  See docs/security.md.\n"

extern bool pgq_key_directory_link(const char *data_directory);
extern bool pgq_keys_create(const char *secret_file, const char *passfile, bool encrypted,
							void (*write_file) (const char *path, const char *text));

#endif							/* PGQ_KEY_DIRECTORY_H */
