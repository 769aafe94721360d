---
pg_quorum_is_witness: "{{ inventory_hostname in pg_quorum_witness_hosts }}"

pg_quorum_layouts:
  debian:
    bindir: /usr/lib/postgresql/{{ pg_quorum_postgresql_version }}/bin
    directory: /var/lib/postgresql/{{ pg_quorum_postgresql_version }}/main
    unit: postgresql@{{ pg_quorum_postgresql_version }}-main
    packages: [pg-quorum, "postgresql-{{ pg_quorum_postgresql_version }}-quorum"]
    witness_package: pg-quorum-witness
  pgdg:
    bindir: /usr/pgsql-{{ pg_quorum_postgresql_version }}/bin
    directory: /var/lib/pgsql/{{ pg_quorum_postgresql_version }}/data
    unit: postgresql-{{ pg_quorum_postgresql_version }}
    packages: [pg_quorum-common, "pg_quorum_{{ pg_quorum_postgresql_version }}"]
    witness_package: pg_quorum-witness
pg_quorum_paths: "{{ pg_quorum_layouts[pg_quorum_layout] }}"

pg_quorum_directory: "{{ '/var/lib/pg_quorum' if pg_quorum_is_witness else pg_quorum_paths.directory }}"
pg_quorum_unit: "{{ 'pg_quorum-witness' if pg_quorum_is_witness else pg_quorum_paths.unit }}"

# A witness stores only its own key.  It has the cluster secret only in memory, and only while it joins.
pg_quorum_secret_file: "{{ '/run' if pg_quorum_is_witness else '/etc' }}/pg_quorum.secret"

pg_quorum_packages: "{{ pg_quorum_paths.packages + ([pg_quorum_paths.witness_package] if pg_quorum_is_witness else []) }}"
pg_quorum_server_packages: "{{ pg_quorum_extra_packages + (['pgbackrest'] if pg_quorum_pgbackrest else []) }}"
pg_quorum_package_cache: /var/cache/pg_quorum

# In the order of their dependencies.  A file name has the package name, "_" (Debian) or "-" (RPM), and the version.
pg_quorum_own_package_files: >-
  {%- set files = [] -%}
  {%- for package in pg_quorum_packages -%}
  {%- set _ = files.extend(pg_quorum_package_files | select('search', '/' + package + '(_[0-9][^/]*[.]deb|-[0-9][^/]*[.]rpm)$')) -%}
  {%- endfor -%}
  {{ files }}
pg_quorum_copied_package_files: "{{ pg_quorum_own_package_files | map('basename') | map('regex_replace', '^', pg_quorum_package_cache + '/') | list }}"

pg_quorum_addresses: >-
  {%- set addresses = {} -%}
  {%- for host in pg_quorum_server_hosts + pg_quorum_witness_hosts -%}
  {%- set address = hostvars[host].pg_quorum_address | default(hostvars[host].ansible_host) | default(host) -%}
  {%- set _ = addresses.update({host: '[' + address + ']' if ':' in address else address}) -%}
  {%- endfor -%}
  {{ addresses }}

pg_quorum_tls_path: /etc/pg_quorum-tls
pg_quorum_tls_arguments:
  - --set=ssl_cert_file={{ pg_quorum_tls_path }}/server.crt
  - --set=ssl_key_file={{ pg_quorum_tls_path }}/server.key
# Members that do not verify each other may still present other certificates.  certificates.yml registers the result.
pg_quorum_has_unverifying_member: >-
  {{ 0 in pg_quorum_server_hosts | map('extract', hostvars) | selectattr('pg_quorum_unverifying.rc', 'defined')
     | map(attribute='pg_quorum_unverifying.rc') | list }}
pg_quorum_verify_arguments:
  - --set=quorum.conninfo=sslmode=verify-full sslrootcert={{ pg_quorum_tls_path }}/ca.crt
pg_quorum_archive_arguments:
  - --set=archive_mode=on
  - --set=archive_command=pgbackrest --stanza=main archive-push %p
  - --set=archive_timeout=5min
  - --set=quorum.restore_command=pgbackrest --stanza=main archive-get %f %p

pg_quorum_arguments:
  - --pgdata={{ pg_quorum_directory }}
  - --unit={{ pg_quorum_unit }}
  - --members={{ pg_quorum_server_hosts | map('extract', pg_quorum_addresses) | join(',') }}
  - "{{ pg_quorum_witness_hosts | map('extract', pg_quorum_addresses) | map('regex_replace', '^', '--witness=') | list }}"
  - --address={{ pg_quorum_addresses[inventory_hostname] }}
  - --port={{ pg_quorum_port }}
  - --secret-file={{ pg_quorum_secret_file }}
  - --create-before={{ pg_quorum_create_before }}
  - --wait={{ pg_quorum_wait }}
  - "{{ pg_quorum_allow | map('regex_replace', '^', '--allow=') | list }}"
  - "{{ ['--http=' + pg_quorum_http] if pg_quorum_http else [] }}"
  - "{{ pg_quorum_tls_arguments if pg_quorum_tls_directory else [] }}"
  - "{{ pg_quorum_verify_arguments if pg_quorum_tls_verify | bool else [] }}"
  - "{{ pg_quorum_archive_arguments if pg_quorum_pgbackrest else [] }}"
  - "{{ pg_quorum_settings.items() | map('join', '=') | map('regex_replace', '^', '--set=') | list }}"
  - "{{ pg_quorum_extra_arguments }}"
