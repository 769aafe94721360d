/*
 * config_syntax.h
 *	  Parse user input in the syntax of postgresql.conf and pg_hba.conf.
 */
#ifndef PGQ_CONFIG_SYNTAX_H
#define PGQ_CONFIG_SYNTAX_H

#include "cli_common.h"

extern bool config_line_is_empty(const char *line);
extern const char *config_parse_setting(const char *line, bool in_file, char **name, char **value);

extern char *config_join_continued_lines(const char *text);
extern char *config_trim(const char *text);
extern bool config_hba_rule_has_typographic_quote(const char *rule);
extern char *config_hba_canonical_rule(const char *rule);
extern bool config_hba_rules_equal(const char *one, const char *other);

extern char *config_escape(const char *text, const char *special, char escape);

/* The next name of a list such as shared_preload_libraries; NULL at its end. */
extern char *next_name(const char **list);

#endif							/* PGQ_CONFIG_SYNTAX_H */
