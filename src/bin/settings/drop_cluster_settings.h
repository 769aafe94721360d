/*
 * drop_cluster_settings.h
 *	  Remove the cluster-wide settings and pg_hba.conf rules from one server's files.
 */
#ifndef PGQ_DROP_CLUSTER_SETTINGS_H
#define PGQ_DROP_CLUSTER_SETTINGS_H

extern int	remove_cluster_wide_config_from_datadir(const char *directory);

#endif							/* PGQ_DROP_CLUSTER_SETTINGS_H */
