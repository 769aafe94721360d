/*
 * stream_wait.h
 *	  Make physical streams to servers and tools outside the cluster wait for the quorum.
 */
#ifndef PGQ_STREAM_WAIT_H
#define PGQ_STREAM_WAIT_H

extern void pgq_stream_wait_install(const char *application);
extern bool pgq_stream_wait_is_delivering(void);

#endif							/* PGQ_STREAM_WAIT_H */
