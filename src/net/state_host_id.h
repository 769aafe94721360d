/*
 * state_host_id.h
 *	  Remembers on which disk and in which machine the state of this node was written.
 */
#ifndef PGQ_STATE_HOST_ID_H
#define PGQ_STATE_HOST_ID_H

#include "host.h"

/* After the state was read or written here.  machine: hash of the machine-id; 0 = there is none. */
extern void pgq_host_id_save(uint64 machine);

/* Is the disk here the one that was used under that machine-id? */
extern bool pgq_host_id_is_same_hardware(uint64 machine);

/* The machine-id says nothing against it, or there is none: is this another disk all the same? */
extern bool pgq_host_id_is_other_disk(uint64 machine);

#endif							/* PGQ_STATE_HOST_ID_H */
