/*
 * site_state_file.c
 *	  Which sites were given up, for the next start of this server.
 *
 * Who is elected before a leader has told it the bound would let a site count that was lost, and
 * all commits would wait for it.  A site that nobody gave up counts, as ever: with
 * quorum.site_lag_timeout = 0 commits wait for it after a power cut of all sites, too.
 */
#include "postgres.h"

#include <unistd.h>

#include "base/files.h"
#include "worker.h"

#define NOTED_FILE	"pg_quorum/sites"	/* since when (wall), and a site, in each line */
#define NOTED_SIZE	(QUORUM_MAX_SITES * (QUORUM_SITE_SIZE + 24) + 1)

static char noted[NOTED_SIZE] = "";

void
pgq_site_keep(const QuorumSiteBound *bound)
{
	char		text[NOTED_SIZE] = "";

	for (int i = 0; i < bound->count; i++)
	{
		size_t		length = strlen(text);

		if (bound->sites[i].given_up_at != 0)
			snprintf(text + length, NOTED_SIZE - length, INT64_FORMAT " %s\n",
					 (int64) bound->sites[i].given_up_at, bound->sites[i].site);
	}
	if (strcmp(text, noted) == 0)
		return;
	strlcpy(noted, text, sizeof(noted));
	if (text[0] != '\0')
		(void) pgq_file_replace(NOTED_FILE, text, strlen(text));
	else
		(void) unlink(NOTED_FILE);
}

/* A name may be empty. */
void
pgq_site_keep_boot(QuorumSiteBound *bound)
{
	const char *line = noted;
	const char *name;

	(void) pgq_file_read(NOTED_FILE, noted, sizeof(noted));
	while (bound->count < QUORUM_MAX_SITES && (name = strchr(line, ' ')) != NULL)
	{
		QuorumSiteLag *site = &bound->sites[bound->count];
		size_t		length = strcspn(++name, "\n");

		site->given_up_at = strtoll(line, NULL, 10);
		strlcpy(site->site, name, Min(length + 1, sizeof(site->site)));
		bound->count += site->given_up_at > 0;
		line = name + length;
	}
}
