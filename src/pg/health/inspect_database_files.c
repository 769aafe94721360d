/*
 * inspect_database_files.c
 *	  Verify that this host has the files that one database needs.
 *
 * A background worker connects to the database and looks for the files of its permanent relations.
 * If one is missing, or the catalogs cannot be read, the database is damaged (rule G7).  The worker
 * then looks for files that replication does not copy: libraries of C functions, files of text
 * search dictionaries, and locales of collations.  Users choose those, so a missing one is only
 * reported by quorum.check().  A missing library of an extension also lowers this member's rank.
 *
 * The database may belong to an untrusted role.  The worker therefore runs no SQL and loads no
 * library.  Its owner can make the worker fail, for example with a setting or a lock, so only a
 * storage error counts as damage.  inspection_scheduler.c starts the worker and receives its
 * verdict.
 */
#include "postgres.h"

#include <locale.h>
#include <unistd.h>

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "catalog/dependency.h"
#include "catalog/pg_collation.h"
#include "catalog/pg_depend.h"
#include "catalog/pg_language.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_ts_dict.h"
#include "catalog/pg_ts_template.h"
#include "commands/defrem.h"
#include "common/hashfn.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "storage/lmgr.h"
#include "tcop/tcopprot.h"
#include "tsearch/ts_public.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"

#include "base/background_worker.h"
#include "health.h"
#include "preflight/preflight.h"
#include "relation_lookup.h"

/* A role that holds a lock on a catalog must not delay the inspection of other databases. */
#define LOCK_TIMEOUT_SETTING	"1s"

/* Return a description of what the object in this catalog row lacks, or NULL. */
typedef const char *(*RowInspector) (HeapTuple row, TupleDesc descriptor);

static bool is_database_worker = false;
static PgqMissingLibraries missing_libraries;

/* RowInspector for pg_class. */
static const char *
inspect_relation(HeapTuple row, TupleDesc descriptor)
{
	Form_pg_class relation = (Form_pg_class) GETSTRUCT(row);
	const char *problem = NULL;
	const char *path;

	if (relation->relpersistence != RELPERSISTENCE_PERMANENT ||
		!RELKIND_HAS_STORAGE(relation->relkind))
		return NULL;
	path = pgq_relation_lookup_path(relation->oid);
	if (path == NULL || access(path, R_OK | W_OK) == 0)
		return NULL;

	/* The relation may have been dropped or rewritten meanwhile.  Look again, with a lock. */
	if (!ConditionalLockRelationOid(relation->oid, AccessShareLock))
		return NULL;
	path = pgq_relation_lookup_path(relation->oid);
	if (path != NULL && access(path, R_OK | W_OK) != 0)
		problem = psprintf("could not access file \"%s\" of \"%s\": %m", path,
						   NameStr(relation->relname));
	UnlockRelationOid(relation->oid, AccessShareLock);
	return problem;
}

/* RowInspector for pg_index.  A mismatch is recorded at once, and does not end the inspection. */
static const char *
inspect_index(HeapTuple row, TupleDesc descriptor)
{
	pgq_collation_check_index(row);
	return NULL;
}

/* Return the library that the function in this row of pg_proc needs, or NULL. */
static const char *
get_library(HeapTuple row)
{
	bool		null = true;
	Datum		name = ((Form_pg_proc) GETSTRUCT(row))->prolang != ClanguageId ? (Datum) 0 :
		SysCacheGetAttr(PROCOID, row, Anum_pg_proc_probin, &null);

	return null ? NULL : TextDatumGetCString(name);
}

/* Return true if libraries were missing, and none of the needed ones has come or gone since. */
static bool
are_unchanged(const PgqMissingLibraries *libraries)
{
	for (int hash = 0; hash < PGQ_LIBRARY_HASHES; hash++)
	{
		bool		was_missing = (libraries->hashes >> hash & 1) != 0;
		HeapTuple	row;
		const char *library;

		if (!OidIsValid(libraries->functions[hash]))
			continue;
		row = SearchSysCacheCopy1(PROCOID, ObjectIdGetDatum(libraries->functions[hash]));
		library = row != NULL ? get_library(row) : NULL;
		if (library == NULL || pgq_library_exists(library, Dynamic_library_path) == was_missing)
			return false;
	}
	return libraries->hashes != 0;
}

/* If the function belongs to an extension, add its library to missing_libraries. */
static void
note_library(Oid function, const char *library, bool is_missing)
{
	uint32		hash = string_hash(library, MAXPGPATH) % PGQ_LIBRARY_HASHES;

	if ((!is_missing && OidIsValid(missing_libraries.functions[hash])) ||
		!OidIsValid(getExtensionOfObject(ProcedureRelationId, function)))
		return;
	missing_libraries.functions[hash] = function;
	missing_libraries.hashes |= (uint64) is_missing << hash;
}

/* RowInspector for pg_proc. */
static const char *
inspect_function(HeapTuple row, TupleDesc descriptor)
{
	Form_pg_proc function = (Form_pg_proc) GETSTRUCT(row);
	const char *library = get_library(row);
	bool		is_missing = library != NULL && !pgq_library_exists(library, Dynamic_library_path);

	if (library != NULL)
		note_library(function->oid, library, is_missing);
	if (!is_missing)
		return NULL;
	return psprintf("function \"%s\" needs library \"%s\"", NameStr(function->proname), library);
}

/*
 * Return the extension of the file that an option of a dictionary names, or NULL if the option
 * names no file.  Covers the templates of PostgreSQL and its contrib modules.
 */
static const char *
dictionary_file_extension(Oid template, const char *option)
{
	static const char *const extensions[][3] = {
		{"ispell", "dictfile", "dict"}, {"ispell", "afffile", "affix"},
		{"ispell", "stopwords", "stop"}, {"simple", "stopwords", "stop"},
		{"snowball", "stopwords", "stop"}, {"synonym", "synonyms", "syn"},
		{"thesaurus", "dictfile", "ths"}, {"unaccent", "rules", "rules"},
		{"xsyn_template", "rules", "rules"}
	};
	HeapTuple	row = SearchSysCacheCopy1(TSTEMPLATEOID, ObjectIdGetDatum(template));

	for (int i = 0; i < (int) lengthof(extensions) && row != NULL; i++)
	{
		if (namestrcmp(&((Form_pg_ts_template) GETSTRUCT(row))->tmplname, extensions[i][0]) == 0 &&
			strcmp(option, extensions[i][1]) == 0)
			return extensions[i][2];
	}
	return NULL;
}

/* RowInspector for pg_ts_dict. */
static const char *
inspect_dictionary(HeapTuple row, TupleDesc descriptor)
{
	Form_pg_ts_dict dictionary = (Form_pg_ts_dict) GETSTRUCT(row);
	bool		null;

	/* In the headers of 15.20, heap_getattr() calls a function that older minor versions lack. */
	Datum		text = fastgetattr(row, Anum_pg_ts_dict_dictinitoption, descriptor, &null);
	List	   *options = null ? NIL : deserialize_deflist(text);

	foreach_ptr(DefElem, option, options)
	{
		const char *extension = dictionary_file_extension(dictionary->dicttemplate,
														  option->defname);

		if (extension != NULL &&
			access(get_tsearch_config_filename(defGetString(option), extension), R_OK) != 0)
			return psprintf("text search dictionary \"%s\" needs file \"tsearch_data/%s.%s\"",
							NameStr(dictionary->dictname), defGetString(option), extension);
	}
	return NULL;
}

/* RowInspector for pg_depend.  Most collations are imported by initdb and never used. */
static const char *
inspect_used_collation(HeapTuple row, TupleDesc descriptor)
{
	Form_pg_depend dependency = (Form_pg_depend) GETSTRUCT(row);
	HeapTuple	collation = dependency->refclassid != CollationRelationId ? NULL :
		SearchSysCacheCopy1(COLLOID, ObjectIdGetDatum(dependency->refobjid));
	bool		null;
	Datum		locale;

	if (collation == NULL ||
		((Form_pg_collation) GETSTRUCT(collation))->collprovider != COLLPROVIDER_LIBC)
		return NULL;
	locale = SysCacheGetAttr(COLLOID, collation, Anum_pg_collation_collcollate, &null);
	if (null || !pgq_health_locale_is_missing(LC_COLLATE, TextDatumGetCString(locale)))
		return NULL;
	return psprintf("collation \"%s\" needs locale \"%s\"",
					NameStr(((Form_pg_collation) GETSTRUCT(collation))->collname),
					TextDatumGetCString(locale));
}

/* Pass every row of the catalog to the inspector, and return the first problem, or NULL. */
static const char *
inspect_catalog(Oid catalog_oid, RowInspector inspect)
{
	MemoryContext row_context = AllocSetContextCreate(CurrentMemoryContext, "inspected row",
													  ALLOCSET_DEFAULT_SIZES);
	Relation	catalog = table_open(catalog_oid, AccessShareLock);
	SysScanDesc scan = systable_beginscan(catalog, InvalidOid, false, NULL, 0, NULL);
	const char *problem = NULL;
	HeapTuple	row;

	while ((row = systable_getnext(scan)) != NULL)
	{
		MemoryContext caller;
		const char *found;

		CHECK_FOR_INTERRUPTS();
		MemoryContextReset(row_context);
		caller = MemoryContextSwitchTo(row_context);
		found = inspect(row, RelationGetDescr(catalog));
		MemoryContextSwitchTo(caller);
		if (problem == NULL && found != NULL)
			problem = pstrdup(found);
	}
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
	return problem;
}

/* Connect to the database, inspect it, and submit the verdict. */
static void
connect_and_inspect(Oid database)
{
	static const struct
	{
		Oid			catalog;
		RowInspector inspect;
	}			steps[] = {
		{RelationRelationId, inspect_relation},
		{IndexRelationId, inspect_index},
		{ProcedureRelationId, inspect_function},
		{TSDictionaryRelationId, inspect_dictionary},
		{DependRelationId, inspect_used_collation}
	};

	/*
	 * The first setting covers the login; pgq_bgworker_connect_db_as_superuser() resets it
	 * afterwards.
	 */
	SetConfigOption("lock_timeout", LOCK_TIMEOUT_SETTING, PGC_SUSET, PGC_S_OVERRIDE);
	pgq_bgworker_connect_db_as_superuser(NULL, database);
	SetConfigOption("lock_timeout", LOCK_TIMEOUT_SETTING, PGC_SUSET, PGC_S_OVERRIDE);
	StartTransactionCommand();
	(void) GetTransactionSnapshot();
	if (are_unchanged(pgq_inspection_get_libraries_to_recheck()))
		return;
	for (int i = 0; i < (int) lengthof(steps); i++)
	{
		const char *problem = inspect_catalog(steps[i].catalog, steps[i].inspect);

		if (problem != NULL)
		{
			pgq_inspection_store_db_verdict(steps[i].catalog == RelationRelationId,
											&missing_libraries, problem);
			return;
		}
	}
	pgq_inspection_store_db_verdict(false, &missing_libraries, "");
}

/*
 * In the worker that inspects a database, submit a storage error as the verdict.  Returns true if
 * the message should be left out of the server log: the coordinator reports damage only once, and
 * warnings about the settings of the database are not news.  Called from emit_log_hook.
 */
bool
pgq_inspection_store_error_as_verdict(const ErrorData *edata)
{
	if (!is_database_worker || edata->elevel == PANIC)
		return false;
	if (edata->elevel >= ERROR && edata->message != NULL && pgq_health_is_storage_error(edata))
	{
		pgq_inspection_store_db_verdict(true, &(PgqMissingLibraries) {0}, edata->message);
		return true;
	}
	return edata->elevel == WARNING;
}

/*
 * Main function of the worker.  "arg" is the OID of the database.
 */
void
pgq_inspection_database_main(Datum arg)
{
	pgq_bgworker_handle_signals(die);
	is_database_worker = true;

	/* emit_log_hook sees only messages that would be logged. */
	SetConfigOption("log_min_messages", "warning", PGC_SUSET, PGC_S_OVERRIDE);

	/* The postmaster would log an exit code of 1 for each repetition. */
	PG_TRY();
	{
		connect_and_inspect(DatumGetObjectId(arg));
	}
	PG_CATCH();
	{
		HOLD_INTERRUPTS();
		EmitErrorReport();
		FlushErrorState();
	}
	PG_END_TRY();

	/*
	 * Our scans may have WAL-logged hint bits, and we exit without a commit, so nothing would flush
	 * the last record.  Standbys could then not replay up to the leader's flush position, and reads
	 * with quorum.read_max_age would time out.
	 */
	if (XactLastRecEnd != InvalidXLogRecPtr)
		XLogFlush(XactLastRecEnd);
	proc_exit(0);
}
