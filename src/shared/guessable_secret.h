/*
 * guessable_secret.h
 *	  Recognize a cluster secret that is a placeholder or a simple pattern.
 */
#ifndef PGQ_GUESSABLE_SECRET_H
#define PGQ_GUESSABLE_SECRET_H

#include "c.h"

extern const char *pgq_secret_find_guessable_part(const char *text);

#endif							/* PGQ_GUESSABLE_SECRET_H */
