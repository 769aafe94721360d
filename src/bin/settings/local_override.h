/*
 * local_override.h
 *	  A server goes without the common settings and access rules.
 */
#ifndef PGQ_LOCAL_OVERRIDE_H
#define PGQ_LOCAL_OVERRIDE_H

/* In its files alone, without a session.  The exit code. */
extern int	remove_cluster_config_locally(const char *directory);

#endif							/* PGQ_LOCAL_OVERRIDE_H */
