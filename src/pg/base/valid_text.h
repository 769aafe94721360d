/*
 * valid_text.h
 *	  Turn a message of unknown encoding into a valid SQL value.
 */
#ifndef PGQ_VALID_TEXT_H
#define PGQ_VALID_TEXT_H

#include "postgres.h"

extern Datum pgq_valid_text_datum(const char *message);

#endif							/* PGQ_VALID_TEXT_H */
