/*
 * offline_settings_repair.h
 *	  Remove the cluster-wide settings and pg_hba.conf rules from one server's files.
 */
#ifndef PGQ_OFFLINE_SETTINGS_REPAIR_H
#define PGQ_OFFLINE_SETTINGS_REPAIR_H

extern int	remove_cluster_wide_config_from_datadir(const char *directory);

#endif							/* PGQ_OFFLINE_SETTINGS_REPAIR_H */
