/*
 * query.h
 *	  Run SQL statements with a timeout, and access their results.
 */
#ifndef PGQ_QUERY_H
#define PGQ_QUERY_H

#include "cli_common.h"

#define ENDPOINTS_MAX			48
#define DEFAULT_TIMEOUT_SECONDS	3

extern PGresult *query(PGconn *conn, const char *sql, int count, const char *const *values,
					   int timeout_ms, void (*tick) (void *arg), void *arg);
extern PGresult *query_retry_if_busy(PGconn *leader, const char *sql, int count,
									 const char *const *values, int64 retry_ms, int timeout_ms,
									 void (*tick) (void *arg));

extern PGresult *query_cancel_and_wait(PGconn *conn);

extern PGresult *query_checked(PGconn *conn, const char *sql, int count, const char *const *values,
							   int timeout_ms);

extern bool query_command(PGconn *conn, const char *sql, int count, const char *const *values,
						  int timeout_ms);

extern PGresult *query_rows_if_possible(PGconn *conn, const char *sql, int timeout_ms);
extern PGresult *get_last_result(PGconn *conn);
extern PGresult *query_quietly(PGconn *conn, const char *sql, int timeout_ms);

extern char *query_value(PGconn *conn, const char *sql, int count, const char *const *values,
						 int timeout_ms);

/* Timeout for statements that are not expected to take long. */
#define STATEMENT_TIMEOUT_MS	60000
extern bool session_apply_overrides(PGconn *conn, int timeout_ms);
extern bool sql_exec(PGconn *conn, const char *sql);
extern bool sql_set_password(PGconn *conn, const char *role, const char *sql);
extern bool sql_exec_list(PGconn *conn, const char *const *statements, int count);
extern PGresult *sql_get_rows(PGconn *conn, const char *sql);
extern char *sql_get_value(PGconn *conn, const char *sql);
extern char *sql_get_value_or_exit(PGconn *conn, const char *sql);
extern bool sql_get_optional_value(PGconn *conn, const char *sql, char **value);
extern char *sql_setting_names(int classes);

extern bool sql_exec_statements_from_query(PGconn *source, const char *sql, int count,
										   const char *const *values, PGconn *conn);

extern void query_each(PGconn *const *conns, int conn_count, const char *sql, int count,
					   const char *const *values, int timeout_ms, PGresult **results);
extern void query_in_parallel(PGconn *const *conns, int count, const char *sql, int timeout_ms,
							  PGresult **results);
extern void query_prefetch(PGconn *const *conns, int count, const char *const *statements,
						   int timeout_ms);
extern void report_sql_error(const PGresult *result);
extern bool result_check_and_clear(PGresult *result);
extern bool has_sqlstate(const PGresult *result, const char *sqlstate);
extern bool is_permanent_error(const PGresult *result);

/*
 * How often to retry a query that a standby canceled because of a recovery conflict.  A standby
 * that never delays replay for queries can cancel even our short ones.  A retry is safe, because a
 * query on a standby changes nothing.
 */
#define CONFLICT_RETRIES_MAX	20
extern bool is_recovery_conflict(const PGconn *conn, const PGresult *result);

extern bool is_superuser(const PGconn *conn);

extern const char *result_field(const PGresult *result, int row, const char *column);
extern int	result_find_row(const PGresult *result, const char *column, const char *value);
extern bool result_rows_equal(const PGresult *one, int row, const PGresult *other, int other_row,
							  const char *const *columns);
extern bool is_true(const char *value);

#endif							/* PGQ_QUERY_H */
