/*
 * local_address.h
 *	  Test whether a server on this host could listen on an address or a port.
 */
#ifndef PGQ_LOCAL_ADDRESS_H
#define PGQ_LOCAL_ADDRESS_H

extern bool pgq_is_local_address(const char *address, bool resolve_names);
extern bool pgq_port_is_free(int port);

#endif							/* PGQ_LOCAL_ADDRESS_H */
