---
# Three servers.  For two servers and a witness, move the third host to the second group.
pg_quorum_servers:
  hosts:
    alpha:
      ansible_host: 10.0.0.1
    beta:
      ansible_host: 10.0.0.2
    gamma:
      ansible_host: 10.0.0.3
pg_quorum_witness:
  hosts: {}
