/*
 * valid_text.c
 *	  Turn a message of unknown encoding into a valid SQL value.
 *
 * Reasons and findings quote file names and translated errors.  They may come from another member
 * or from a process without a database, and a buffer may have cut them inside a character.
 * PostgreSQL trusts the result of a C function, so the client would get invalid text, or an error
 * from the conversion to its own encoding.
 *
 * This code runs in processes that are connected to a database.
 */
#include "postgres.h"

#include "catalog/pg_conversion.h"
#include "catalog/pg_namespace.h"
#include "common/string.h"
#include "mb/pg_wchar.h"
#include "utils/builtins.h"

#include "http/http.h"
#include "valid_text.h"

/* Convert from UTF-8, with "?" for each character that is invalid or has no equivalent. */
static char *
convert_or_replace(const char *string, int to)
{
	Oid			function = FindDefaultConversion(PG_CATALOG_NAMESPACE, PG_UTF8, to);
	const char *end = string + strlen(string);
	StringInfoData result;

	initStringInfo(&result);
	while (string < end)
	{
		char		converted[MAX_MULTIBYTE_CHAR_LEN * MAX_CONVERSION_GROWTH + 1] = "";
		int			length = pg_encoding_verifymbchar(PG_UTF8, string, (int) (end - string));

		if (!IS_HIGHBIT_SET(*string))
			converted[0] = *string;
		else if (length > 0 && OidIsValid(function))
			(void) pg_do_encoding_conversion_buf(function, PG_UTF8, to,
												 (unsigned char *) unconstify(char *, string),
												 length, (unsigned char *) converted,
												 sizeof(converted), true);
		appendStringInfoString(&result, converted[0] != '\0' ? converted : "?");
		string += Max(length, 1);
	}
	return result.data;
}

/*
 * Return the message, which is taken to be UTF-8, as a text value in the database's encoding.
 * Invalid bytes, and characters that this encoding lacks, become "?".  Must be called in a
 * transaction.
 */
Datum
pgq_valid_text_datum(const char *message)
{
	int			encoding = GetDatabaseEncoding();

	if (pg_is_ascii(message))
		return CStringGetTextDatum(message);
	if (encoding == PG_UTF8 || encoding == PG_SQL_ASCII)
		return CStringGetTextDatum(http_replace_invalid_utf8(pstrdup(message)));
	return CStringGetTextDatum(convert_or_replace(message, encoding));
}
