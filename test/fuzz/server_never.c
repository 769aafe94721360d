/*
 * server_never.c
 *	  Functions of the server that the source files under test refer to, but no decoder calls.
 *
 * Without their headers: the linker wants names only.  A target may have its own instead.
 */
extern _Noreturn void fuzz_failed(const char *condition, const char *file, int line);

#define NEVER(name) \
	extern void name(void) __attribute__((weak)); \
	void name(void) { fuzz_failed("a decoder does not call " #name, __FILE__, __LINE__); }

NEVER(errcode)
NEVER(errcode_for_file_access)
NEVER(errdetail)
NEVER(errfinish)
NEVER(errhint)
NEVER(errmsg)
NEVER(errmsg_internal)
NEVER(pgq_relnames_invalidate_tids)
NEVER(pgq_relnames_on_namespace_insert)
NEVER(pgq_tls_write)
NEVER(DataDir)
NEVER(pgq_cached_stat)
NEVER(pgq_controlfile_read)
NEVER(GetConfigOption)
NEVER(IsInParallelMode)
NEVER(SetConfigOption)
NEVER(format_elog_string)
NEVER(parse_int)
NEVER(pgq_layout_unknown_function)
NEVER(pgq_syncfs_reports_errors)
NEVER(pre_format_elog_string)
