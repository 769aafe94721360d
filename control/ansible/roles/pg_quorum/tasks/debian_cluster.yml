---
# pg_createcluster always runs initdb, but pg_quorum up needs an empty directory.  initdb therefore gets a
# scratch directory, so that the role never has to delete anything in the real one.
#
# The user postgres can write all of these directories, so the commands do not run as root.
- name: Create the configuration in /etc/postgresql
  ansible.builtin.command:
    cmd: >-
      runuser -u postgres -- pg_createcluster {{ pg_quorum_postgresql_version }} main --port={{ pg_quorum_port }}
      --datadir={{ pg_quorum_directory }}.ansible-scratch -- --no-sync
    chdir: /
    creates: /etc/postgresql/{{ pg_quorum_postgresql_version }}/main/postgresql.conf

- name: Name the real data directory, and remove the scratch directory
  ansible.builtin.command:
    argv:
      - runuser
      - --user=postgres
      - --
      - sh
      - -c
      - sed -i "s/[.]ansible-scratch'/'/" "$1" && rm -rf "$2"
      - sh
      - /etc/postgresql/{{ pg_quorum_postgresql_version }}/main/postgresql.conf
      - "{{ pg_quorum_directory }}.ansible-scratch"
    chdir: /
    removes: "{{ pg_quorum_directory }}.ansible-scratch"
  register: pg_quorum_registration

- name: Make systemd aware of the server
  ansible.builtin.systemd:
    daemon_reload: true
  when: pg_quorum_registration.changed  # noqa: no-handler
