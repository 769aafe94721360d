/*
 * compat_pages.h
 *	  Differences between PostgreSQL major versions in finding a file's relation and a page's buffer.
 */
#ifndef PGQ_COMPAT_PAGES_H
#define PGQ_COMPAT_PAGES_H

#include "storage/buf_internals.h"

#include "base/compat.h"

/* PostgreSQL 16 renamed relfilenodes, and turned the macros for buffer tags into functions. */
#if PG_VERSION_NUM >= 160000
#include "utils/relfilenumbermap.h"
#define pgq_relid_by_file_number(tablespace, number)	RelidByRelfilenumber(tablespace, number)
#define pgq_init_buffer_tag(tag, files, block)	InitBufferTag(&(tag), &(files), MAIN_FORKNUM, block)
#else
#include "utils/relfilenodemap.h"
#define pgq_relid_by_file_number(tablespace, number)	RelidByRelfilenode(tablespace, number)
#define pgq_init_buffer_tag(tag, files, block)	INIT_BUFFERTAG(tag, files, MAIN_FORKNUM, block)
#endif

/* BufferIsDirty() needs a stronger lock than a share lock.  PostgreSQL 19 widened the state word. */
#if PG_VERSION_NUM >= 190000
#define pgq_buffer_is_dirty(buffer) \
	((pg_atomic_read_u64(&GetBufferDescriptor((buffer) - 1)->state) & BM_DIRTY) != 0)
#else
#define pgq_buffer_is_dirty(buffer) \
	((pg_atomic_read_u32(&GetBufferDescriptor((buffer) - 1)->state) & BM_DIRTY) != 0)
#endif

#endif							/* PGQ_COMPAT_PAGES_H */
