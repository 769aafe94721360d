---
# meta/argument_specs.yml describes these variables.
pg_quorum_create_before: ""
pg_quorum_server_hosts: "{{ groups['pg_quorum_servers'] }}"
pg_quorum_witness_hosts: "{{ groups['pg_quorum_witness'] | default([]) }}"
pg_quorum_postgresql_version: 15
pg_quorum_layout: "{{ 'debian' if ansible_facts['os_family'] == 'Debian' else 'pgdg' }}"
pg_quorum_install: true
pg_quorum_package_files: []
pg_quorum_extra_packages: []
pg_quorum_port: 5432
pg_quorum_allow: []
pg_quorum_http: ""
pg_quorum_settings: {}
pg_quorum_tls_directory: ""
pg_quorum_tls_verify: "{{ pg_quorum_tls_directory | length > 0 and not pg_quorum_has_unverifying_member }}"
pg_quorum_pgbackrest: {}
pg_quorum_backup_schedule: {full: "Sun 02:00", incr: "Mon..Sat 02:00"}
pg_quorum_wait: 600
pg_quorum_extra_arguments: []
