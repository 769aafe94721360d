/*
 * config_file.h
 *	  Read and compare the settings in the configuration files.
 */
#ifndef PGQ_CONFIG_FILE_H
#define PGQ_CONFIG_FILE_H

#include "postgres.h"

#include "utils/guc.h"

extern ConfigVariable *pgq_config_read_files(void);

extern ConfigVariable *pgq_config_read_for_next_start(void);

extern bool pgq_config_auto_is_unreadable(void);

extern ConfigVariable *pgq_config_read_auto_file(void);

extern ConfigVariable *pgq_config_prepend(const char *name, const char *value,
										  ConfigVariable *next);

extern const char *pgq_config_find_value(const ConfigVariable *settings, const char *name);

extern bool pgq_config_list_has(const ConfigVariable *changes, const char *name);

extern bool pgq_config_values_equal(const char *name, const char *a, const char *b);

extern void pgq_config_note_command_line(const char *name, const char *value);
extern const char *pgq_config_find_on_command_line(const char *name);
extern const char *pgq_config_correct_hint(const char *hint);
extern const char *pgq_config_get_next_start_string(const ConfigVariable *settings,
													const char *name, const char *fallback);
extern int	pgq_config_get_next_start_int(const ConfigVariable *settings, const char *name,
										  int fallback);
extern bool pgq_config_get_next_start_bool(const ConfigVariable *settings, const char *name,
										   bool fallback);

extern void pgq_config_raise(const char *name, int value, const char *reason);
extern bool pgq_config_is_raised(const char *name);
extern ConfigVariable *pgq_config_list_pending_restart(void);

extern void pgq_config_update_auto_file(const ConfigVariable *changes);
extern bool pgq_config_replace_file(const char *path, const char *text);

#endif							/* PGQ_CONFIG_FILE_H */
