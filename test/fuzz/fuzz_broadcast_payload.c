/*
 * fuzz_broadcast_payload.c
 *	  Fuzz target: the text format of broadcast records, which carry cluster-wide settings
 *	  (src/pg/broadcast/payload.c).
 *
 * Valid lines must survive a round trip through parsing and formatting.  Malformed lines are
 * dropped.
 */
#include "server.h"

/* Track allocations to free them later, because the code under test relies on a memory context. */
static void *pieces[2 * FUZZ_INPUT_MAX + 4];
static int	piece_count;

static void *
take(size_t size)
{
	fuzz_require(piece_count < (int) lengthof(pieces));
	return pieces[piece_count++] = malloc(size);
}

#define palloc(size) take(size)
#include "../../src/pg/broadcast/payload.c"	/* NOLINT(bugprone-suspicious-include) */
#undef palloc

/* Minimal replacement for lappend() of PostgreSQL's nodes/list.c. */
List *
lappend(List *list, void *datum)
{
	if (list == NIL)
	{
		list = palloc0(sizeof(List));
		list->type = T_List;
	}
	list->elements = realloc(list->elements, (size_t) (list->length + 1) * sizeof(ListCell));
	list->elements[list->length++].ptr_value = datum;
	return list;
}

static void
let_go(List *list)
{
	if (list != NIL)
		free(list->elements);
	free(list);
}

static List *
parse(const char *text, char **copy, StringInfo again)
{
	List	   *items = pgq_broadcast_parse_items(*copy = strdup(text));

	initStringInfo(again);
	for (int i = 0; items != NIL && i < items->length; i++)
	{
		const PgqBroadcastItem *item = items->elements[i].ptr_value;

		fuzz_require(strpbrk(item->member, "\t\n") == NULL && strpbrk(item->name, "\t\n") == NULL);
		fuzz_require(strpbrk(item->version, "\t\n") == NULL && strchr(item->value, '\n') == NULL);
		fuzz_require(strcmp(pgq_broadcast_find_item(items, item->name)->name, item->name) == 0);
		pgq_broadcast_append_item(again, item);
	}
	return items;
}

bool
fuzz_one(const uint8_t *bytes, size_t size)
{
	char	   *text = strndup((const char *) bytes, size);
	char	   *copies[2];
	StringInfoData again[2];
	List	   *items = parse(text, &copies[0], &again[0]);
	List	   *same = parse(again[0].data, &copies[1], &again[1]);
	bool		found = items != NIL;

	fuzz_require(strcmp(again[0].data, again[1].data) == 0);
	fuzz_require(again[0].len <= (int) strlen(text) + 1);
	let_go(items);
	let_go(same);
	while (piece_count > 0)
		free(pieces[--piece_count]);
	for (int i = 0; i < 2; i++)
	{
		free(copies[i]);
		pfree(again[i].data);
	}
	free(text);
	return found;
}

size_t
fuzz_seed(int number, uint8_t *bytes)
{
	static const char *const texts[] = {
		"\twork_mem\t1\t5MB\n", "beta\twork_mem\t2\t\n\tpg_hba.conf\t1\thost\tall all\t10.0.0.0/8 md5\n",
		"\t(restart)\t7\t60 0\nbroken\n\n\t(secrets)\t\t1 00ff"
	};

	return fuzz_text(texts, number, bytes);
}

size_t
fuzz_refused(int number, uint8_t *bytes)
{
	static const char *const texts[] = {"a\tb\tc", "\t\t1\tx\n", "work_mem = 5MB"};

	return fuzz_text(texts, number, bytes);
}
