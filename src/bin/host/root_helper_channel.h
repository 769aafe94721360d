/*
 * root_helper_channel.h
 *	  The socket pair between the command and its root helper.
 */
#ifndef PGQ_ROOT_HELPER_CHANNEL_H
#define PGQ_ROOT_HELPER_CHANNEL_H

#include "local_server_control.h"

#define REQUEST_SIZE	320
#define POLL_MS			20

/*
 * Requests have the form "ACTION UNIT", except for this one and INSTALL_TOKEN_REQUEST.  The helper
 * answers each request with "y" or "n".  A cancel request ends the wait for systemctl, and has no
 * answer of its own.
 */
#define CANCEL_REQUEST	"cancel"

extern int	helper_socket;		/* either end of the socket pair; -1 = no helper */

extern bool send_root_request(const char *request, const LocalServer *starting);

#endif							/* PGQ_ROOT_HELPER_CHANNEL_H */
