---
- name: Configure pgBackRest
  ansible.builtin.copy:
    content: |
      [global]
      {% for option, value in pg_quorum_pgbackrest.items() %}
      {{ option }}={{ value }}
      {% endfor %}

      [main]
      pg1-path={{ pg_quorum_directory }}
      pg1-port={{ pg_quorum_port }}
    dest: /etc/pgbackrest.conf
    owner: root
    group: postgres
    mode: "0640"
  no_log: true

- name: Write the service that takes a backup
  ansible.builtin.copy:
    content: |
      [Unit]
      Description=pgBackRest backup (%i), if this member is the leader

      [Service]
      Type=oneshot
      User=postgres
      # Exit code 1 skips the backup, because another member leads.  Only 255 makes the unit fail.
      ExecCondition=sh -c 'case $$({{ pg_quorum_paths.bindir }}/psql -p {{ pg_quorum_port }} -XAtc \
        "SELECT CASE WHEN quorum.is_leader() THEN true WHEN leader_id <> node_id THEN false END FROM quorum.status") \
        in t) exit 0 ;; f) exit 1 ;; *) exit 255 ;; esac'
      # The backup must fail on a host that does not see the repository, so the job never creates one.
      ExecStart=pgbackrest --stanza=main backup --type=%i
    dest: /etc/systemd/system/pg_quorum-backup@.service
    mode: "0644"

- name: Write the timers
  ansible.builtin.copy:
    content: |
      [Timer]
      OnCalendar={{ item.value }}

      [Install]
      WantedBy=timers.target
    dest: /etc/systemd/system/pg_quorum-backup@{{ item.key }}.timer
    mode: "0644"
  loop: "{{ pg_quorum_backup_schedule | dict2items }}"

- name: Start the timers
  ansible.builtin.systemd:
    name: pg_quorum-backup@{{ item }}.timer
    daemon_reload: true
    enabled: true
    state: started
  loop: "{{ pg_quorum_backup_schedule | list }}"
