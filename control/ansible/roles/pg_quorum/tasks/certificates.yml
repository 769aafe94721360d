---
# The server notices a changed file, and reloads it.  A witness needs only the authority, to join.
- name: Create the directory for the certificates
  ansible.builtin.file:
    path: "{{ pg_quorum_tls_path }}"
    state: directory
    owner: root
    mode: "0755"

- name: Copy the certificates and the key
  ansible.builtin.copy:
    src: "{{ pg_quorum_tls_directory }}/{{ item | replace('server', inventory_hostname) }}"
    dest: "{{ pg_quorum_tls_path }}/{{ item }}"
    owner: root
    group: postgres
    mode: "0640"
  diff: false
  loop: "{{ ['ca.crt'] + ([] if pg_quorum_is_witness else ['server.key', 'server.crt']) }}"

- name: Check whether this host is a member that does not verify the others
  ansible.builtin.shell:
    cmd: >-
      test -e {{ pg_quorum_directory | quote }}/pg_quorum/state &&
      ! grep -q '^quorum.conninfo.*sslrootcert={{ pg_quorum_tls_path }}/' {{ pg_quorum_directory | quote }}/postgresql.auto.conf
  register: pg_quorum_unverifying
  changed_when: false
  failed_when: false
  check_mode: false
  when: not pg_quorum_is_witness
