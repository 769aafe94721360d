/*
 * uri_format.h
 *	  How to reach the cluster, in the words of a driver, a pool or a load balancer.
 */
#ifndef PGQ_URI_FORMAT_H
#define PGQ_URI_FORMAT_H

#include "survey.h"

/* What an application wants to connect to. */
typedef struct UriTarget
{
	const Member *members[MEMBERS_MAX]; /* with data, the leader first */
	int			count;
	const char *database;
	const char *user;			/* NULL = not named */
	const char *check_database; /* has the extension; for a load balancer */
	bool		proxy_supported;		/* members may pass sessions on: a check has to say that it stays */
	bool		read_only;
	int			http_port;		/* of every member; 0 = none */
} UriTarget;

/* Text without a line feed at its end; false when there is no such format. */
extern bool uri_format(PQExpBuffer text, const char *format, UriTarget *target);

/* The names of all formats, for messages. */
extern void uri_append_format_names(PQExpBuffer text);

extern void append_percent_encoded(PQExpBuffer text, const char *value);

/* keyword='value', as libpq reads it, with a blank before it unless it is the first. */
extern void append_conninfo_keyword(PQExpBuffer text, const char *keyword, const char *value);

#endif							/* PGQ_URI_FORMAT_H */
