---
- name: Check the variables
  ansible.builtin.assert:
    that:
      - inventory_hostname in pg_quorum_server_hosts + pg_quorum_witness_hosts
      - pg_quorum_witness_hosts | length <= 1
      - ansible_forks >= ansible_play_batch | length
    fail_msg: Each host must be a server or the only witness, and --forks must allow all hosts to run at the same time.
    quiet: true

- name: Install the packages
  ansible.builtin.include_tasks: install.yml
  when: pg_quorum_install

- name: Register the server with Debian's tools
  ansible.builtin.include_tasks: debian_cluster.yml
  when: pg_quorum_layout == 'debian' and not pg_quorum_is_witness

# pg_quorum up creates a data directory itself, as postgres, who can write its parent.
- name: Create the directory of the witness
  ansible.builtin.command:
    cmd: install -d -m 0700 -o postgres -g postgres {{ pg_quorum_directory }}
    creates: "{{ pg_quorum_directory }}"
  when: pg_quorum_is_witness

- name: Install the certificates
  ansible.builtin.include_tasks: certificates.yml
  when: pg_quorum_tls_directory | length > 0

- name: Set up backups
  ansible.builtin.include_tasks: backups.yml
  when: pg_quorum_pgbackrest | length > 0 and not pg_quorum_is_witness

- name: Check whether the witness has joined
  ansible.builtin.stat:
    path: "{{ pg_quorum_directory }}/pg_quorum/state"
    get_checksum: false
  register: pg_quorum_witness_state
  when: pg_quorum_is_witness

- name: Make this host a member
  block:
    - name: Write the secret
      ansible.builtin.copy:
        content: "{{ pg_quorum_secret }}\n"
        dest: "{{ pg_quorum_secret_file }}"
        owner: root
        group: "{{ 'root' if pg_quorum_is_witness else 'postgres' }}"  # for pg_quorum check
        mode: "0640"
      register: pg_quorum_secret_copy
      changed_when: pg_quorum_secret_copy.changed and not pg_quorum_is_witness
      no_log: true
      when: not (pg_quorum_is_witness and pg_quorum_witness_state.stat.exists)

    - name: Start, join, replace or create
      ansible.builtin.command:
        argv: "{{ [pg_quorum_paths.bindir + '/pg_quorum', 'up'] + pg_quorum_arguments | flatten }}"
      register: pg_quorum_up
      changed_when: pg_quorum_up.stdout_lines[-1:] == ['changed']
  always:
    - name: Remove the cluster secret from the witness
      ansible.builtin.file:
        path: "{{ pg_quorum_secret_file }}"
        state: absent
      changed_when: false
      when: pg_quorum_is_witness

# Debian's generator starts each server that is registered.
- name: Start the member with its host
  ansible.builtin.systemd:
    name: "{{ pg_quorum_unit }}"
    enabled: true
  when: pg_quorum_layout != 'debian' or pg_quorum_is_witness
