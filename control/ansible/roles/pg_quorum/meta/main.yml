---
galaxy_info:
  role_name: pg_quorum
  namespace: pg_quorum
  author: The pg_quorum developers
  description: A PostgreSQL cluster with automatic failover
  license: PostgreSQL
  min_ansible_version: "2.14"
  platforms:
    - name: Debian
      versions: [bookworm]
    - name: EL
      versions: ["9"]
  galaxy_tags: [database, postgresql]
dependencies: []
