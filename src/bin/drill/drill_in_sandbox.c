/*
 * drill_in_sandbox.c
 *	  Have the sandbox that runs "pg_quorum drill" cause faults for the application.
 *
 * The faults lost-reply and lost-host need the sandbox's relay, so its drill process causes them.
 * A request is a connection to that process with one byte, the DrillFault.  The reply is one line
 * after the recovery, or nothing after a failure.  Closing the connection withdraws the request.
 */
#include "cmd_drill.h"

#include <poll.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#define REPLY_POLL_MS	20

/* Return a socket that listens for requests, or is connected for one.  Returns -1 on failure. */
int
drill_in_sandbox_open(bool listens)
{
	struct sockaddr_un address = {.sun_family = AF_UNIX};
	int			fd = socket(AF_UNIX, SOCK_SEQPACKET, 0);

	snprintf(address.sun_path, sizeof(address.sun_path), "%s/drill", getenv(SANDBOX_VARIABLE));
	if (!listens)
		return connect(fd, (struct sockaddr *) &address, sizeof(address)) == 0 ? fd : -1;
	return bind(fd, (struct sockaddr *) &address, sizeof(address)) == 0 &&
		listen(fd, SOMAXCONN) == 0 ? fd : -1;
}

/* Request one fault, and print its result.  Returns false if interrupted, or after an error. */
bool
drill_in_sandbox_request(DrillFault fault, int wait_seconds)
{
	struct pollfd request = {drill_in_sandbox_open(false), POLLIN, 0};
	char		line[256] = {(char) fault};
	ssize_t		length;

	if (request.fd < 0 || send(request.fd, line, 1, MSG_NOSIGNAL) != 1)
		return refuse("could not request a fault from the sandbox: %m",
					  "Start the sandbox without --drill, and run this command as the same user.");
	for (Retry retry = retry_for(wait_seconds * INT64CONST(1000), REPLY_POLL_MS);
		 retry_next(&retry) && poll(&request, 1, 0) <= 0;)
		continue;
	length = recv(request.fd, line, sizeof(line), MSG_DONTWAIT);
	close(request.fd);
	if (length > 0)
		return printf("%.*s", (int) length, line) > 0;
	return !interrupted() &&
		refuse("the sandbox has not completed the fault \"%s\"",
			   fault == DRILL_LOST_REPLY ? "The application must write through DATABASE_URL while this command waits." : NULL,
			   drill_fault_names[fault]);
}
