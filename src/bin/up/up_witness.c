/*
 * up_witness.c
 *	  Configure and add the witness of a declared cluster.
 *
 * The witness adds itself through SQL, for which the command needs the cluster secret.  Only the
 * witness key is stored, so the secret file can be removed from the host afterwards.
 */
#include "up.h"

#include <signal.h>
#include <unistd.h>

#include "bin/cluster/member_survey.h"
#include "bin/member/inherit_attributes.h"

#define CHANGE_SECONDS		60

static void
reload_witness(const Up *up)
{
	if (up_witness_is_running(up))
		(void) kill(atoi(file_read_if_possible(up_path(up, "witness.pid"))), SIGHUP);
}

/*
 * Write the declared settings to witness.conf, and reload a running witness.  Returns true if the
 * file has changed.
 */
bool
up_witness_configure(const Up *up)
{
	static const char *const shared[] = {"lease_duration", "death_proof", "http_address", "listen_all"};
	const char *path = up_path(up, "witness.conf");
	const char *before = file_read_text_if_exists(path);
	Settings	settings = {0};

	settings_add(&settings, "name", up->setup.name);
	settings_add(&settings, "address", up->self.address);
	for (size_t i = 0; i < lengthof(shared); i++)
	{
		const char *value = setup_given_value(&up->setup, psprintf("quorum.%s", shared[i]), NULL);

		if (value != NULL)
			settings_add(&settings, shared[i], value);
	}
	conf_update_file(path, NULL, &settings);
	if (before != NULL && strcmp(before, file_read_text_if_exists(path)) == 0)
		return false;
	reload_witness(up);
	return true;
}

static bool
change_membership(PGconn *leader, const char *sql, int count, const char *const *values)
{
	return result_check_and_clear(change_membership_with_retry(leader, sql, count, values,
															   CHANGE_SECONDS, NULL));
}

/*
 * Start a witness that has no state, and add it to the cluster.  With "replace", the lost witness
 * of that name is removed first.  Logs an error and returns false, or exits, on failure.
 */
bool
up_witness_join(const Up *up, bool replace)
{
	CommonOptions common = {.token = token_encode(up_make_token(up)), .no_prompt = true};
	const char *values[] = {up->setup.name, up->self.address};
	Survey	   *survey;
	PGconn	   *leader = survey_connect_leader_or_exit(&survey, &common, 0);
	const Member *old = replace ? survey_find_member(survey, up->setup.name) : NULL;

	if (old != NULL && old->pg_port != NULL)
		return refuse("cannot add a witness named \"%s\", because a database server has that member name",
					  "Choose another name for the witness with --name.", old->name);
	(void) up_witness_configure(up);
	file_write_secret(up_path(up, PGQ_PLAIN_SECRET), token_convert_to_witness_keys(up->secret));
	reload_witness(up);
	if (old != NULL && !change_membership(leader, "SELECT quorum.remove_member($1)", 1, values))
		return false;
	if (!up_start_server(up))
		return false;
	printf("adding this host to the cluster as witness \"%s\"\n", up->setup.name);
	return change_membership(leader, "SELECT quorum.add_member($1, $2, 'witness')", 2, values);
}
