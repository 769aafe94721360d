/*
 * decoding_wait.h
 *	  Make logical decoding wait until a quorum has flushed each WAL record.
 */
#ifndef PGQ_DECODING_WAIT_H
#define PGQ_DECODING_WAIT_H

extern void pgq_decoding_wait_install(void);

#endif							/* PGQ_DECODING_WAIT_H */
