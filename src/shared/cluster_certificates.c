/*
 * cluster_certificates.c
 *	  Create the root certificate that is derived from a cluster secret, and server certificates.
 *
 * Every member computes the same P-256 root key from the secret (HKDF, then FIPS 186-5 A.2.1), and
 * signs its own random key with it.  So no key is distributed, and the root key is never stored.
 * All certificates are valid from 1970 to 9999 (RFC 5280, 4.1.2.5): they need no renewal and do not
 * depend on a correct clock.  The curve is not Ed25519, because libpq cannot compute the channel
 * binding for such a certificate.
 *
 * The same object file is linked into the library and the command, so it uses only libc and
 * OpenSSL.  Certificates are passed as PEM text in buffers of PGQ_PEM_SIZE bytes.
 */
#define OPENSSL_API_COMPAT 0x10100000L	/* EC_KEY is the only interface common to 1.1.1 and 3 */

#include "cluster_certificates.h"

#include <openssl/bn.h>
#include <openssl/ec.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <string.h>

#define ROOT_NAME_SIZE		64
#define ROOT_SEED_SIZE		40	/* 64 bits more than the group order, against modulo bias */
#define SERVER_NAME			"pg_quorum member"

/* Set the key pair whose private key is (seed mod (n - 1)) + 1, where n is the group order. */
static bool
set_key_from_seed(EC_KEY *key, const uint8_t *seed)
{
	const EC_GROUP *group = EC_KEY_get0_group(key);
	EC_POINT   *point = EC_POINT_new(group);
	BIGNUM	   *limit = BN_dup(EC_GROUP_get0_order(group));
	BIGNUM	   *scalar = BN_new();
	BN_CTX	   *context = BN_CTX_new();
	bool		ok = point != NULL && limit != NULL && scalar != NULL && context != NULL;

	if (ok)
		BN_set_flags(scalar, BN_FLG_CONSTTIME);
	ok = ok && BN_bin2bn(seed, ROOT_SEED_SIZE, scalar) != NULL && BN_sub_word(limit, 1) &&
		BN_mod(scalar, scalar, limit, context) && BN_add_word(scalar, 1) &&
		EC_POINT_mul(group, point, scalar, NULL, NULL, context) &&
		EC_KEY_set_private_key(key, scalar) && EC_KEY_set_public_key(key, point);
	BN_CTX_free(context);
	BN_clear_free(scalar);
	BN_free(limit);
	EC_POINT_free(point);
	return ok;
}

/* Expand the root key material of a secret for one use. */
static bool
derive_from_root_key(uint8_t *result, size_t size, const char *secret, const char *label)
{
	uint8_t		key[PGQ_KEY_SIZE];
	bool		ok = pgq_secret_derive_key(key, secret, strlen(secret), PGQ_KEY_ROOT) &&
		pgq_hkdf(result, size, key, sizeof(key), label);

	OPENSSL_cleanse(key, sizeof(key));
	return ok;
}

/* Return the root key pair of a secret, or a random one if secret is NULL; NULL on failure. */
static EVP_PKEY *
make_key_pair(const char *secret)
{
	uint8_t		seed[ROOT_SEED_SIZE];
	EC_KEY	   *ec = EC_KEY_new_by_curve_name(NID_X9_62_prime256v1);
	EVP_PKEY   *key = EVP_PKEY_new();
	bool		ok = ec != NULL && key != NULL;

	if (secret == NULL)
		ok = ok && EC_KEY_generate_key(ec);
	else
		ok = ok && derive_from_root_key(seed, sizeof(seed), secret, "P-256") &&
			set_key_from_seed(ec, seed);
	ok = ok && EVP_PKEY_set1_EC_KEY(key, ec);
	OPENSSL_cleanse(seed, sizeof(seed));
	EC_KEY_free(ec);
	if (ok)
		return key;
	EVP_PKEY_free(key);
	return NULL;
}

/* Each root has its own name, so that OpenSSL picks the right one from a file with two. */
static bool
make_root_name(char *name, const char *secret)
{
	uint8_t		id[8];
	int			length = snprintf(name, ROOT_NAME_SIZE, "pg_quorum root ");

	if (!derive_from_root_key(id, sizeof(id), secret, "name"))
		return false;
	for (size_t i = 0; i < sizeof(id); i++)
		length += snprintf(name + length, ROOT_NAME_SIZE - length, "%02x", id[i]);
	return true;
}

/* Set the issuer or the subject of a certificate, depending on "setter", to a common name. */
static bool
set_common_name(X509 *cert, __typeof__(X509_set_subject_name) *setter, const char *text)
{
	X509_NAME  *name = X509_NAME_new();
	bool		ok = name != NULL &&
		X509_NAME_add_entry_by_txt(name, "CN", MBSTRING_ASC, (const uint8_t *) text, -1, -1, 0) &&
		setter(cert, name);

	X509_NAME_free(name);
	return ok;
}

/* Write a certificate for server_key that the root signs, or the root's own if that is NULL. */
static bool
write_certificate(BIO *output, const char *secret, EVP_PKEY *server_key)
{
	bool		is_root = server_key == NULL;
	char		root_name[ROOT_NAME_SIZE];
	EVP_PKEY   *root_key = make_key_pair(secret);
	X509	   *cert = X509_new();
	BIGNUM	   *serial = BN_new();
	X509_EXTENSION *constraints =
		X509V3_EXT_conf_nid(NULL, NULL, NID_basic_constraints,
							is_root ? "critical,CA:TRUE,pathlen:0" : "critical,CA:FALSE");
	bool		ok = root_key != NULL && cert != NULL && serial != NULL && constraints != NULL &&
		make_root_name(root_name, secret) && X509_set_version(cert, 2) &&
		BN_rand(serial, 127, BN_RAND_TOP_ONE, BN_RAND_BOTTOM_ANY) &&
		BN_to_ASN1_INTEGER(serial, X509_get_serialNumber(cert)) != NULL &&
		ASN1_TIME_set_string(X509_getm_notBefore(cert), "700101000000Z") &&
		ASN1_TIME_set_string(X509_getm_notAfter(cert), "99991231235959Z") &&
		set_common_name(cert, X509_set_issuer_name, root_name) &&
		set_common_name(cert, X509_set_subject_name, is_root ? root_name : SERVER_NAME) &&
		X509_set_pubkey(cert, is_root ? root_key : server_key) &&
		X509_add_ext(cert, constraints, -1) && X509_sign(cert, root_key, EVP_sha256()) > 0 &&
		PEM_write_bio_X509(output, cert);

	X509_EXTENSION_free(constraints);
	BN_free(serial);
	X509_free(cert);
	EVP_PKEY_free(root_key);
	return ok;
}

/* If ok, copy what was written to output into pem.  Frees output, and returns true on success. */
static bool
finish_pem(BIO *output, bool ok, char *pem)
{
	int			length = ok && BIO_pending(output) < PGQ_PEM_SIZE ?
		BIO_read(output, pem, PGQ_PEM_SIZE - 1) : 0;

	if (length > 0)
		pem[length] = '\0';
	BIO_free(output);
	ERR_clear_error();
	return length > 0;
}

/* Return the private key in a PEM text, or NULL.  Never prompts for a passphrase. */
static EVP_PKEY *
read_private_key(const char *pem)
{
	BIO		   *input = BIO_new_mem_buf(pem, -1);
	EVP_PKEY   *key = input != NULL ? PEM_read_bio_PrivateKey(input, NULL, NULL, "") : NULL;

	BIO_free(input);
	return key;
}

/* Return true if the certificate names the root of this secret as its issuer. */
static bool
is_issued_by(const X509 *cert, const char *secret)
{
	char		expected[ROOT_NAME_SIZE];
	char		found[ROOT_NAME_SIZE];

	return make_root_name(expected, secret) &&
		X509_NAME_get_text_by_NID(X509_get_issuer_name(cert), NID_commonName, found,
								  sizeof(found)) > 0 && strcmp(found, expected) == 0;
}

/*
 * Append a line of the secret file to *roots, if it is a format 2 secret that is not listed yet.
 */
void
pgq_root_secrets_add(PgqRootSecrets *roots, const void *line, size_t size)
{
	if (roots->count == PGQ_ROOTS_MAX || pgq_secret_format(line, size) != PGQ_SECRET_FORMAT_2 ||
		(roots->count > 0 && memcmp(roots->line[0], line, size) == 0))
		return;
	memcpy(roots->line[roots->count], line, size);
	roots->line[roots->count++][size] = '\0';
}

/*
 * Write one root certificate for each secret into pem.  Returns false if OpenSSL fails.
 */
bool
pgq_root_certificates_make(const PgqRootSecrets *roots, char *pem)
{
	BIO		   *output = BIO_new(BIO_s_mem());
	bool		ok = output != NULL;

	for (int i = 0; ok && i < roots->count; i++)
		ok = write_certificate(output, roots->line[i], NULL);
	return finish_pem(output, ok, pem);
}

/*
 * Return true if pem contains the root certificates of exactly these secrets.
 */
bool
pgq_root_certificates_are_current(const PgqRootSecrets *roots, const char *pem)
{
	BIO		   *input = BIO_new_mem_buf(pem, -1);
	X509	   *cert;
	int			count = 0;
	bool		ok = input != NULL;

	while (ok && (cert = PEM_read_bio_X509(input, NULL, NULL, NULL)) != NULL)
	{
		ok = count < roots->count && is_issued_by(cert, roots->line[count++]);
		X509_free(cert);
	}
	BIO_free(input);
	ERR_clear_error();
	return ok && count == roots->count;
}

/*
 * Replace the text in pem by a server certificate that the root of this secret signs, followed by
 * its private key.  Returns false if OpenSSL fails.
 *
 * A private key that pem already contains is reused.  PostgreSQL opens the file once for the
 * certificate and once for the key, and they must match even if the file is replaced in between.
 */
bool
pgq_server_certificate_make(const char *secret, char *pem)
{
	BIO		   *output = BIO_new(BIO_s_secmem());
	EVP_PKEY   *key = read_private_key(pem);
	bool		ok;

	if (key == NULL)
		key = make_key_pair(NULL);
	ok = output != NULL && key != NULL && write_certificate(output, secret, key) &&
		PEM_write_bio_PrivateKey(output, key, NULL, NULL, 0, NULL, NULL);
	EVP_PKEY_free(key);
	return finish_pem(output, ok, pem);
}

/*
 * Return true if pem contains a certificate with its private key, and the root of this secret has
 * issued it.  If secret is NULL, any issuer is accepted.
 */
bool
pgq_server_certificate_is_current(const char *secret, const char *pem)
{
	BIO		   *input = BIO_new_mem_buf(pem, -1);
	X509	   *cert = input != NULL ? PEM_read_bio_X509(input, NULL, NULL, NULL) : NULL;
	EVP_PKEY   *key = read_private_key(pem);
	bool		ok = cert != NULL && key != NULL && X509_check_private_key(cert, key) &&
		(secret == NULL || is_issued_by(cert, secret));

	EVP_PKEY_free(key);
	X509_free(cert);
	BIO_free(input);
	ERR_clear_error();
	return ok;
}
