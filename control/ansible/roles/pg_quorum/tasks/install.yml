---
- name: Check that the package files are complete
  ansible.builtin.assert:
    that: pg_quorum_own_package_files | length == pg_quorum_packages | length
    fail_msg: pg_quorum_package_files must have exactly one file for each of {{ pg_quorum_packages | join(', ') }}.
    quiet: true
  when: pg_quorum_package_files | length > 0

- name: Copy the package files
  ansible.builtin.copy:
    src: "{{ item }}"
    dest: "{{ pg_quorum_package_cache }}/"
    mode: "0644"
  loop: "{{ pg_quorum_own_package_files }}"

- name: Install with apt
  when: pg_quorum_layout == 'debian'
  block:
    - name: Install Debian's tools for PostgreSQL
      ansible.builtin.apt:
        name: postgresql-common
        cache_valid_time: 86400

    - name: Keep the PostgreSQL package from creating a server
      ansible.builtin.lineinfile:
        path: /etc/postgresql-common/createcluster.conf
        regexp: ^create_main_cluster\b
        line: create_main_cluster = off

    - name: Install the Debian package files
      ansible.builtin.apt:
        deb: "{{ item }}"
      loop: "{{ pg_quorum_copied_package_files }}"

    - name: Install the Debian packages from a repository
      ansible.builtin.apt:
        name: "{{ pg_quorum_packages }}"
      when: pg_quorum_package_files | length == 0

# Files that were built locally are not signed.
- name: Install with dnf
  ansible.builtin.dnf:
    name: "{{ pg_quorum_copied_package_files or pg_quorum_packages }}"
    disable_gpg_check: "{{ pg_quorum_package_files | length > 0 }}"
  when: pg_quorum_layout == 'pgdg'

- name: Install further packages
  ansible.builtin.package:
    name: "{{ pg_quorum_server_packages }}"
  when: pg_quorum_server_packages | length > 0 and not pg_quorum_is_witness
