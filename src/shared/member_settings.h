/*
 * member_settings.h
 *	  Decide which settings a server needs to become the first member of a cluster.
 */
#ifndef PGQ_MEMBER_SETTINGS_H
#define PGQ_MEMBER_SETTINGS_H

#include <stdbool.h>
#include <string.h>

/* A server whose settings are being planned. */
typedef struct PgqSettingsPlan PgqSettingsPlan;
struct PgqSettingsPlan
{
	const char *(*get) (const PgqSettingsPlan *plan, const char *name); /* "" if it is unknown */
	void		(*change) (PgqSettingsPlan *plan, const char *name, const char *value);
	void	   *arg;			/* for the two functions */
};

/* Return true if the host name or address refers to the loopback interface. */
static inline bool
is_loopback_host(const char *host)
{
	return strcmp(host, "localhost") == 0 || strncmp(host, "127.", 4) == 0 ||
		strcmp(host, "::1") == 0;
}

/*
 * Return the listen_addresses value that lets other members reach this server at "host", or NULL if
 * the current value can stay.  Only an empty value, or "localhost" with a non-loopback host, is
 * replaced.
 */
static inline const char *
listen_addresses_override_for_host(const char *host, const char *current)
{
	if (current[0] != '\0' && (is_loopback_host(host) || strcmp(current, "localhost") != 0))
		return NULL;
	return is_loopback_host(host) ? host : "*";
}

/*
 * Return true for the certificate that Debian configures by default.  All hosts that were made from
 * one image share its key, so we replace it.  path may be NULL.
 */
static inline bool
is_snakeoil_certificate(const char *path)
{
	return path != NULL && strstr(path, "ssl-cert-snakeoil") != NULL;
}

extern void pgq_plan_value(PgqSettingsPlan *plan, const char *name, const char *value);
extern void pgq_plan_identity(PgqSettingsPlan *plan, const char *name, const char *address,
							  const char *host);
extern void pgq_plan_durability(PgqSettingsPlan *plan);
extern void pgq_plan_recovery(PgqSettingsPlan *plan, const char *archive_mode);
extern void pgq_plan_certificate(PgqSettingsPlan *plan, bool ssl_is_configured,
								 bool has_default_file);
extern const char *pgq_plan_secret_file(const char *configured, bool exists);
extern const char *pgq_plan_conninfo(const char *given, bool uses_key_directory, bool uses_tls,
									 bool uses_scram);
extern bool pgq_conninfo_requires_tls(const char *conninfo);

#endif							/* PGQ_MEMBER_SETTINGS_H */
