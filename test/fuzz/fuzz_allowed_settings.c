/*
 * fuzz_allowed_settings.c
 *	  Fuzz target: validation of cluster-wide settings (src/features/settings/settings_funcs.c).
 *
 * These settings are stored in every copy of the data, one per line.  The validation must therefore
 * reject newlines, and must detect a plaintext password in any surrounding text.
 */
#include "server.h"

#include <setjmp.h>

static jmp_buf refused;

#undef ereport
#undef elog
#define ereport(level, ...) ((void) (level), (void) sizeof(__typeof__((__VA_ARGS__, 0))), longjmp(refused, 1))
#define elog(...) longjmp(refused, 1)
#include "base/compat.h"
/* Treat every name as a known parameter. */
#undef pgq_find_setting
static const struct config_generic known_setting = {.context = PGC_SIGHUP};
#define pgq_find_setting(name) (&known_setting)
#include "../../src/features/settings/settings_funcs.c" /* NOLINT(bugprone-suspicious-include) */

void
pgq_settings_require_known(const char *name)
{
}

/* Typical ways in which a password appears in a shell command. */
static const char *const secrets[] = {
	"PGPASSWORD=geheim", "password = 'geheim'", "AWS_SECRET_ACCESS_KEY=ab12", "--repo1-cipher-pass=ab12",
	"--token=ab12", "postgresql://app:geheim@db1/shop", "curl -u app:geheim", "curl --user=app:geheim"
};

static bool
is_allowed(const char *name, const char *value)
{
	const PgqBroadcastItem setting = {"", name, "", value};

	if (setjmp(refused) != 0)
		return false;
	require_setting_allowed(&setting);
	return true;
}

/* The input has the form name=value.  Returns true if the setting is accepted. */
bool
fuzz_one(const uint8_t *bytes, size_t size)
{
	char	   *value = strndup((const char *) bytes, size);
	char	   *name = strsep(&value, "=");
	bool		allowed = value != NULL && is_allowed(name, value);

	for (size_t i = 0; allowed && i < lengthof(secrets); i++)
	{
		char	   *with = psprintf("%s %s %s", value, secrets[i], value);

		fuzz_require(!is_allowed(name, with));
		pfree(with);
	}
	fuzz_require(!allowed || (strpbrk(name, "\t\n ='\"#") == NULL && strchr(value, '\n') == NULL));
	free(name);
	return allowed;
}

size_t
fuzz_seed(int number, uint8_t *bytes)
{
	static const char *const texts[] = {
		"work_mem=5MB", "archive_command=cp %p /archive/%f", "archive_command=pgbackrest --repo1-cipher-pass-file=/etc/pass archive-push %p",
		"archive_command=curl -u $USER:$WORD -T %p ftp://backup@host/%f", "x.y=keys = /etc/keys", "quorum.site_max_lag=5s",
		"archive_command=PGPASSFILE=/etc/pass tool http://a@b/ -u x %p"
	};

	return fuzz_text(texts, number, bytes);
}

size_t
fuzz_refused(int number, uint8_t *bytes)
{
	static const char *const texts[] = {
		"Port=5433", "quorum.node_name=a", "a b=1", "work_mem=5MB\nport = 1", "archive_command=PGPASSWORD=a tool",
		"archive_command=tool postgresql://a:b@c"
	};

	return fuzz_text(texts, number, bytes);
}
