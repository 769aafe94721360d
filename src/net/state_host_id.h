/*
 * state_host_id.h
 *	  Record the disk and machine on which the node's state file was written.
 */
#ifndef PGQ_STATE_HOST_ID_H
#define PGQ_STATE_HOST_ID_H

#include "host.h"

extern void pgq_host_id_save_hardware_ids(uint64 machine);

extern bool pgq_host_id_is_same_hardware(uint64 machine);

extern bool pgq_host_id_is_other_disk(uint64 machine);

#endif							/* PGQ_STATE_HOST_ID_H */
