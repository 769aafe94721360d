---
# Deploys one cluster.  docs/ansible.md explains how to create secret.yml.
- name: Deploy a pg_quorum cluster
  hosts: pg_quorum_servers:pg_quorum_witness
  become: true
  vars_files:
    - secret.yml
  roles:
    - role: pg_quorum
      vars:
        pg_quorum_package_files: "{{ query('fileglob', playbook_dir + '/packages/*') }}"
        pg_quorum_allow: [10.0.0.0/24]
        pg_quorum_http: "*:8008"
