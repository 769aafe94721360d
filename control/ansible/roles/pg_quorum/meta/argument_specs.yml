---
argument_specs:
  main:
    short_description: Install pg_quorum, and make each host a member of one cluster
    options:
      pg_quorum_secret:
        description: The cluster secret, at least 32 characters.
        type: str
        required: true
        no_log: true
      pg_quorum_create_before:
        description:
          - A new cluster may be created until this time, such as 2027-01-31T18:00:00Z, if all servers are empty.
          - Store a fixed time with the secret. A computed time would create an empty cluster after all data are lost.
        type: str
      pg_quorum_server_hosts:
        description:
          - Inventory names of the servers. The first one creates the cluster.
          - The address of a host is its variable pg_quorum_address, otherwise ansible_host, otherwise its name.
        type: list
        elements: str
      pg_quorum_witness_hosts:
        description: Inventory name of the witness, if there is one.
        type: list
        elements: str
      pg_quorum_postgresql_version:
        description: Major version of PostgreSQL.
        type: int
      pg_quorum_layout:
        description: Paths and systemd unit of Debian's packages, or of the RPMs of PGDG.
        type: str
        choices: [debian, pgdg]
      pg_quorum_install:
        description: Whether to install the packages.
        type: bool
      pg_quorum_package_files:
        description: Package files on the control node. Without them, the packages come from the repositories of the host.
        type: list
        elements: path
      pg_quorum_extra_packages:
        description: Further packages for the servers, such as extensions.
        type: list
        elements: str
      pg_quorum_port:
        description: Port of PostgreSQL. The quorum port is 2000 higher.
        type: int
      pg_quorum_allow:
        description: Networks from which members may connect. By default, all addresses.
        type: list
        elements: str
      pg_quorum_http:
        description: HOST:PORT for load balancers and monitoring.
        type: str
      pg_quorum_settings:
        description: PostgreSQL settings of each member. A change reloads the server, but does not restart it.
        type: dict
      pg_quorum_tls_directory:
        description: Directory on the control node with ca.crt, and with HOST.crt and HOST.key for each server.
        type: str
      pg_quorum_tls_verify:
        description: Whether the members verify each other with ca.crt. By default, a new cluster does, and an existing one does not change.
        type: bool
      pg_quorum_pgbackrest:
        description: The global options of pgBackRest. They turn on WAL archiving and backups.
        type: dict
        no_log: true
      pg_quorum_backup_schedule:
        description: A calendar event of systemd for each type of backup.
        type: dict
      pg_quorum_wait:
        description: Seconds to wait for the other hosts.
        type: int
      pg_quorum_extra_arguments:
        description: Further arguments of pg_quorum up.
        type: list
        elements: str
