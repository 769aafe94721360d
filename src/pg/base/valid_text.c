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
#include "mb/pg_wchar.h"
#include "utils/builtins.h"

#include "http/http.h"
#include "valid_text.h"

static int
count_non_ascii_bytes(const char *string)
{
	int			count = 0;

	for (; *string != '\0'; string++)
		count += IS_HIGHBIT_SET(*string) ? 1 : 0;
	return count;
}

/* Convert a string, with "?" for each character that is invalid or has no equivalent. */
static char *
convert_or_replace(const char *string, int from, int to)
{
	Oid			function = FindDefaultConversion(PG_CATALOG_NAMESPACE, from, to);
	const char *end = string + strlen(string);
	StringInfoData result;

	initStringInfo(&result);
	while (string < end)
	{
		char		converted[MAX_MULTIBYTE_CHAR_LEN * MAX_CONVERSION_GROWTH + 1] = "";
		int			length = pg_encoding_verifymbchar(from, string, (int) (end - string));

		if (!IS_HIGHBIT_SET(*string))
			converted[0] = *string;
		else if (length > 0 && OidIsValid(function))
			(void) pg_do_encoding_conversion_buf(function, from, to,
												 (unsigned char *) unconstify(char *, string),
												 length, (unsigned char *) converted,
												 sizeof(converted), true);
		appendStringInfoString(&result, converted[0] != '\0' ? converted : "?");
		string += Max(length, 1);
	}
	return result.data;
}

/*
 * Return the message as a text value that is valid in the database's encoding, and can be sent to a
 * UTF-8 client.  Other characters become "?".  Must be called in a transaction.
 *
 * The message is taken as UTF-8 if over two thirds of its non-ASCII bytes fit that, which is rare
 * by chance.  Otherwise it is taken to be in the database's encoding.
 */
Datum
pgq_valid_text_datum(const char *message)
{
	int			encoding = GetDatabaseEncoding();
	int			non_ascii = count_non_ascii_bytes(message);
	char	   *utf8;

	if (non_ascii == 0)
		return CStringGetTextDatum(message);
	utf8 = http_replace_invalid_utf8(pstrdup(message));
	if (encoding == PG_UTF8 || encoding == PG_SQL_ASCII)
		return CStringGetTextDatum(utf8);
	if (3 * count_non_ascii_bytes(utf8) <= 2 * non_ascii)
		utf8 = convert_or_replace(message, encoding, PG_UTF8);
	return CStringGetTextDatum(convert_or_replace(utf8, PG_UTF8, encoding));
}
