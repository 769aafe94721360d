/*
 * fuzz_restart_revert.c
 *	  Fuzz target: the file that saves the settings from before a restart
 *	  (src/pg/preflight/fallback_settings.c).
 *
 * A server that fails to start reverts to these settings.  Each must fit on one line, and the file
 * must survive a round trip.
 */
#include "server.h"

#include <sys/stat.h>

#include "utils/guc.h"

#define palloc0(size) server_piece(size)
#define pstrdup(text) memcpy(server_piece(strlen(text) + 1), (text), strlen(text) + 1)
#include "../../src/pg/preflight/fallback_settings.c"	/* NOLINT(bugprone-suspicious-include) */

char	   *DataDir = "/data";

/* As src/pg/base/config_file.c has it. */
ConfigVariable *
pgq_config_prepend(const char *name, const char *value, ConfigVariable *next)
{
	ConfigVariable *variable = palloc0(sizeof(ConfigVariable));

	variable->name = pstrdup(name);
	variable->value = value != NULL ? pstrdup(value) : NULL;
	variable->next = next;
	return variable;
}

static bool
is_same_text(const char *one, const char *other)
{
	return one != NULL && other != NULL ? strcmp(one, other) == 0 : one == other;
}

/*
 * Return true if the lists have the same settings in opposite order.  Reading reverses the order.
 */
static bool
is_reverse(const ConfigVariable *one, const ConfigVariable *other, int count)
{
	for (; one != NULL; one = one->next)
	{
		const ConfigVariable *same = other;

		for (int i = --count; i > 0 && same != NULL; i--)
			same = same->next;
		if (same == NULL || strcmp(one->name, same->name) != 0 || !is_same_text(one->value, same->value))
			return false;
	}
	return count == 0;
}

bool
fuzz_one(const uint8_t *bytes, size_t size)
{
	FallbackFile		note;
	FallbackFile		again;
	int			count = 0;
	bool		found;

	fuzz_enter_directory();
	(void) mkdir("pg_quorum", 0700);
	fuzz_write_file(FALLBACK_FILE, bytes, size);
	found = read_fallback_file(&note);
	for (const ConfigVariable *setting = note.saved_settings; setting != NULL; setting = setting->next)
	{
		fuzz_require(setting->name[0] != '\0' && strpbrk(setting->name, "\t\n") == NULL);
		fuzz_require(setting->value == NULL || strchr(setting->value, '\n') == NULL);
		count++;
	}
	if (found)
	{
		fuzz_require(write_fallback_file(&note.step, note.state, note.saved_settings));
		fuzz_require(read_fallback_file(&again));
		/* Padding is zeroed in both.  NOLINTNEXTLINE(bugprone-suspicious-memory-comparison) */
		fuzz_require(memcmp(&again.step, &note.step, sizeof(note.step)) == 0 && again.state == note.state);
		fuzz_require(size >= LINE_SIZE / 2 || is_reverse(note.saved_settings, again.saved_settings, count));
	}
	server_release();
	return found;
}

size_t
fuzz_seed(int number, uint8_t *bytes)
{
	static const char *const texts[] = {
		"7 60 0 1\nmax_connections\t100\nshared_preload_libraries\tpg_quorum, x\n", "0 0 1 2\n",
		"18446744073709551615 2147483647 1 0\narchive_command\tcp\t%p\nx\t\nwithout_a_line\n"
	};

	return fuzz_text(texts, number, bytes);
}

size_t
fuzz_refused(int number, uint8_t *bytes)
{
	static const char *const texts[] = {"max_connections\t100\n", "7 60\nmax_connections\t100\n"};

	return fuzz_text(texts, number, bytes);
}
