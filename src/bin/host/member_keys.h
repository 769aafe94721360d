/*
 * member_keys.h
 *	  Locate and create a member's secret files, and configure TLS for its connections.
 */
#ifndef PGQ_MEMBER_KEYS_H
#define PGQ_MEMBER_KEYS_H

#include "member_config_files.h"
#include "bin/base/token.h"
#include "shared/key_directory.h"

extern bool conninfo_uses_cluster_root(const char *conninfo);

extern bool secret_enables_encryption(const char *text);

extern void key_directory_create(const char *directory);
extern void member_keys_remove(const char *directory);

extern void settings_add_cluster_certificate(Settings *settings);

extern const char *token_root_certificate_path(const Token *token);

#endif							/* PGQ_MEMBER_KEYS_H */
