---
# pg_createcluster always runs initdb, but pg_quorum up needs an empty directory.  initdb therefore gets a
# scratch directory, so that the role never has to delete anything in the real one.
- name: Create the configuration in /etc/postgresql
  ansible.builtin.command:
    cmd: >-
      pg_createcluster {{ pg_quorum_postgresql_version }} main --port={{ pg_quorum_port }}
      --datadir={{ pg_quorum_directory }}.ansible-scratch -- --no-sync
    creates: /etc/postgresql/{{ pg_quorum_postgresql_version }}/main/postgresql.conf

- name: Name the real data directory
  ansible.builtin.replace:
    path: /etc/postgresql/{{ pg_quorum_postgresql_version }}/main/postgresql.conf
    regexp: \.ansible-scratch'
    replace: "'"

- name: Remove the scratch directory
  ansible.builtin.file:
    path: "{{ pg_quorum_directory }}.ansible-scratch"
    state: absent
