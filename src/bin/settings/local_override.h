/*
 * local_override.h
 *	  Remove the cluster-wide settings and pg_hba.conf rules from one server's files.
 */
#ifndef PGQ_LOCAL_OVERRIDE_H
#define PGQ_LOCAL_OVERRIDE_H

extern int	remove_cluster_wide_config_from_datadir(const char *directory);

#endif							/* PGQ_LOCAL_OVERRIDE_H */
