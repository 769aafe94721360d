/*
 * root_helper_channel.c
 *	  Send requests to the root helper, which drop_root_privileges.c starts and serves.
 */
#include "root_helper_channel.h"

#include <poll.h>
#include <sys/socket.h>

#include "bin/base/timing.h"

int			helper_socket = -1;

/* Return true if root started this command, so that root_helper_request() can succeed. */
bool
has_root_helper(void)
{
	return helper_socket >= 0;
}

/*
 * Send a request to the root helper and wait for the answer.  Returns false if the request fails or
 * we are interrupted.  If "starting" is not NULL, returns true as soon as that server counts as
 * started.
 */
bool
send_root_request(const char *request, const LocalServer *starting)
{
	struct pollfd reply = {helper_socket, POLLIN, 0};
	bool		cleaning_up = interrupted();
	bool		started = false;
	int64		since = monotonic_ms();
	char		answer = 'n';

	if (!has_root_helper() || strlen(request) >= REQUEST_SIZE ||
		send(helper_socket, request, strlen(request), MSG_NOSIGNAL) < 0)
		return false;
	while (poll(&reply, 1, POLL_MS) <= 0)
	{
		started = server_listens_as_standby(starting, since);
		if (started || (interrupted() && !cleaning_up))
		{
			(void) send(helper_socket, CANCEL_REQUEST, strlen(CANCEL_REQUEST), MSG_NOSIGNAL);
			break;
		}
	}
	while (recv(helper_socket, &answer, 1, 0) < 0 && errno == EINTR)
		;
	return started || answer == 'y';
}

/*
 * Have the root helper apply an action to a unit: start, stop, restart, or one of the macros
 * that end in _ACTION.  "starting" is the server that the action starts, or NULL.  Returns false
 * if the action fails or there is no helper.
 */
bool
root_helper_request(const char *action, const char *unit, const LocalServer *starting)
{
	return send_root_request(psprintf("%s %s", action, unit), starting);
}
