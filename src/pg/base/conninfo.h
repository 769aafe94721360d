/*
 * conninfo.h
 *	  Parse quorum.conninfo, and build connection strings from it.
 */
#ifndef PGQ_CONNINFO_H
#define PGQ_CONNINFO_H

#include "postgres.h"

#include "utils/guc.h"

#include "shared/conninfo_builder.h"

extern bool pgq_conninfo_is_valid(const char *text, const char **error, const char **hint);

extern bool pgq_conninfo_get_value(const char *text, const char *keyword, char *value, size_t size);

extern void pgq_conninfo_build_start(PgqConninfo *builder, PgqConninfoSecrets *secrets);
extern bool pgq_conninfo_build_finish(PgqConninfo *builder, const char *settings);

extern bool pgq_conninfo_check_hook(char **value, void **extra, GucSource source);

#endif							/* PGQ_CONNINFO_H */
