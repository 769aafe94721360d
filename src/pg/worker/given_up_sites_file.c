/*
 * given_up_sites_file.c
 *	  Persist which remote sites commits no longer wait for.
 *
 * A member may be elected after a restart before any leader has sent it the site state.  Without
 * this file it would treat a lost site as active, and all commits would wait for that site.  A site
 * that was never given up stays active, so with quorum.site_lag_timeout = 0 commits wait for it
 * even after a power failure at all sites.
 *
 * Used by site_lag_watch.c in the quorum worker.
 */
#include "postgres.h"

#include <unistd.h>

#include "base/files.h"
#include "worker.h"

#define SITE_STATE_FILE			"pg_quorum/sites"	/* one line per site: since when (wall clock)
													 * commits do not wait for it, and its name */
#define SITE_STATE_FILE_SIZE	(QUORUM_MAX_SITES * (QUORUM_SITE_SIZE + 24) + 1)

static char saved_contents[SITE_STATE_FILE_SIZE] = "";

/*
 * Save the list of remote sites that commits no longer wait for, or remove the file if there are
 * none.  Does nothing if the list is unchanged.
 *
 * An outdated file could exempt a site that commits must wait for, so it is removed if it cannot be
 * replaced.  If that fails too, the next call tries again.
 */
void
pgq_site_state_save_given_up_sites(const QuorumSiteBound *bound)
{
	char		text[SITE_STATE_FILE_SIZE] = "";

	for (int i = 0; i < bound->count; i++)
	{
		size_t		length = strlen(text);

		if (bound->sites[i].given_up_at != 0)
			snprintf(text + length, SITE_STATE_FILE_SIZE - length, INT64_FORMAT " %s\n",
					 (int64) bound->sites[i].given_up_at, bound->sites[i].site);
	}
	if (strcmp(text, saved_contents) == 0)
		return;
	if ((text[0] != '\0' && pgq_file_try_replace(SITE_STATE_FILE, text, strlen(text))) ||
		unlink(SITE_STATE_FILE) == 0 || errno == ENOENT)
		strlcpy(saved_contents, text, sizeof(saved_contents));
}

/*
 * Read the saved list of remote sites that commits no longer wait for, and add them to *bound,
 * setting only their names and given_up_at.  A site name can be empty.
 */
void
pgq_site_state_load_given_up_sites(QuorumSiteBound *bound)
{
	const char *line = saved_contents;
	const char *name;

	(void) pgq_file_read(SITE_STATE_FILE, saved_contents, sizeof(saved_contents));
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
