# Alerts for a pg_quorum cluster; docs/monitoring.md tells how to load them.
# Every member and witness is a target of a job whose name begins with "pg_quorum".  Clusters are told apart by
# their job, or by a label "cluster".  runbook_url is a page of this manual: put the address of your copy in front of it.
groups:
  - name: pg_quorum
    rules:
      - alert: QuorumNoPrimary
        # Servers that are down have no metrics: the job itself says so then, or is gone.
        expr: >-
          sum by (job, cluster) (pg_quorum_serves) == 0
          or max by (job, cluster) (up{job=~"pg_quorum.*"}) == 0
          or absent(up{job="pg_quorum"}) and on () absent(up{job=~"pg_quorum.*"})
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: No server of the cluster accepts writes.
          description: A majority of the voters must be running and able to reach each other. Run "pg_quorum status" on any member to see which are missing.
          runbook_url: docs/runbook.md#quorumnoprimary

      - alert: QuorumTwoPrimaries
        expr: sum by (job, cluster) (pg_quorum_serves) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Two servers of one cluster accept writes.
          description: Either two clusters share a Prometheus job without a label that distinguishes them, or an old leader is still running after "pg_quorum force" (split brain).
          runbook_url: docs/runbook.md#quorumtwoprimaries

      - alert: QuorumNodeDown
        expr: up{job=~"pg_quorum.*"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer."
          runbook_url: docs/runbook.md#quorumnodedown

      - alert: QuorumVoterLost
        expr: max by (job, cluster) (pg_quorum_voters - pg_quorum_voters_reachable and on (job, cluster, instance) pg_quorum_serves == 1) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} of the voters cannot be reached by the leader."
          description: If one more fails, the cluster may stop.
          runbook_url: docs/runbook.md#quorumvoterlost

      - alert: QuorumDegraded
        expr: max by (job, cluster) (pg_quorum_cluster_health and on (job, cluster, instance) pg_quorum_serves == 1) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The cluster has been degraded for five minutes.
          description: Another failure may stop it. Run "pg_quorum status" on any member for the cause and the fix.
          runbook_url: docs/runbook.md#quorumdegraded

      - alert: QuorumCheckError
        expr: max by (job, cluster, instance, topic) (pg_quorum_check_findings{severity="error"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "quorum.check() finds an error on {{ $labels.instance }}, topic {{ $labels.topic }}."
          description: Clients may not be affected until the next failover. Run "pg_quorum check" on that member for the cause and the fix.
          runbook_url: docs/runbook.md#quorumcheckerror

      - alert: QuorumCheckStopped
        expr: time() - pg_quorum_check_time_seconds > 600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "quorum.check() has stopped running on {{ $labels.instance }}."
          description: Its findings are out of date. The check needs a free background worker slot (max_worker_processes).
          runbook_url: docs/runbook.md#quorumcheckstopped

      - alert: QuorumCheckWarning
        expr: max by (job, cluster, instance, topic) (pg_quorum_check_findings{severity="warning"}) > 0
        for: 1h
        labels: {severity: info}
        annotations:
          summary: "quorum.check() has a warning on {{ $labels.instance }}, topic {{ $labels.topic }}."
          description: For example a certificate that expires soon, or a setting that requires a restart. Run "pg_quorum check" on that member for the cause and the fix.
          runbook_url: docs/runbook.md#quorumcheckwarning

      - alert: QuorumMemberBehind
        expr: max by (job, cluster, member) (pg_quorum_member_lag_bytes and on (job, cluster, instance) pg_quorum_serves == 1) > 256 * 1024 * 1024
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} is {{ $value | humanize1024 }}B behind the leader."
          runbook_url: docs/runbook.md#quorummemberbehind

      - alert: QuorumMemberReceivesNoWal
        expr: min by (job, cluster, member) (pg_quorum_member_receives_wal and on (job, cluster, instance) pg_quorum_serves == 1) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} receives no WAL."
          description: It cannot become the leader or, if it is a delayed standby, be used for "pg_quorum undo". Run "pg_quorum status" for the cause.
          runbook_url: docs/runbook.md#quorummemberreceivesnowal

      - alert: QuorumSlotLow
        expr: min by (job, cluster, member) (pg_quorum_slot_remaining_seconds and on (job, cluster, instance) pg_quorum_serves == 1) < 2 * 24 * 3600
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} is unreachable or far behind. The WAL that it needs will be removed in {{ $value | humanizeDuration }}."
          description: After that, the member has to be cloned. Start it if it is down. Otherwise raise max_slot_wal_keep_size, or free disk space on the leader.
          runbook_url: docs/runbook.md#quorumslotlow

      - alert: QuorumMemberDiverged
        expr: max by (job, cluster, member) (pg_quorum_member_diverged) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} cannot follow the leader."
          description: It has WAL that the leader does not have, and its rewind fails. Run "pg_quorum check" on that member for the cause.
          runbook_url: docs/runbook.md#quorummemberdiverged

      - alert: QuorumMemberDamaged
        expr: max by (job, cluster, member) (pg_quorum_member_damaged) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} is damaged."
          description: It has an invalid page or WAL record, lacks a file, or has another collation library. "pg_quorum check" names the cause and the repair, usually "pg_quorum rejoin --clone".
          runbook_url: docs/runbook.md#quorummemberdamaged

      - alert: QuorumFailover
        # increase() misses a server that restarts, and wins again before the next scrape.
        expr: >-
          max by (job, cluster) (increase(pg_quorum_unplanned_elections_won_total[15m]) > 0
          or pg_quorum_unplanned_elections_won_total > 0 and resets(pg_quorum_frames_sent_total[15m]) > 0)
        labels: {severity: warning}
        annotations:
          summary: The leader has failed, and a new one was elected.
          description: The last lines of "pg_quorum history" show the cause, and for how long writes stopped.
          runbook_url: docs/runbook.md#quorumfailover

      - alert: QuorumManyElections
        expr: sum by (job, cluster) (increase(pg_quorum_unplanned_elections_won_total[1h])) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} unplanned leader changes within an hour."
          description: Look for crashes, and for pauses of hosts, disks or the network. "pg_quorum history" has the reasons.
          runbook_url: docs/runbook.md#quorummanyelections

      - alert: QuorumFailoverWithheld
        expr: sum by (job, cluster) (increase(pg_quorum_withheld_failovers_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: A failover would have happened, but automatic failover is off.
          description: If there is no leader, start the last one or run "pg_quorum failover". "pg_quorum history" has the cause.
          runbook_url: docs/runbook.md#quorumfailoverwithheld

      - alert: QuorumPaused
        expr: max by (job, cluster) (pg_quorum_paused) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: Automatic failover has been paused for an hour.
          runbook_url: docs/runbook.md#quorumpaused

      - alert: QuorumArchiveFails
        expr: max by (job, cluster) (pg_quorum_archive_failing) == 1
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: WAL cannot be archived.
          description: quorum.check() on the leader names the file.
          runbook_url: docs/runbook.md#quorumarchivefails

      - alert: QuorumArchiveIncomplete
        expr: max by (job, cluster, instance, file) (pg_quorum_archive_incomplete) == 1
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "The WAL archive is incomplete{{ with $labels.file }}: {{ $labels.instance }} cannot read {{ . }}{{ end }}."
          description: A restore would end early. "pg_quorum check" says whether to repair a host or to take a new base backup.
          runbook_url: docs/runbook.md#quorumarchiveincomplete

      - alert: QuorumBackupOld
        expr: min by (job, cluster) (pg_quorum_backup_age_seconds) > 8 * 24 * 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The last base backup ended {{ $value | humanizeDuration }} ago."
          description: Check the backup job, and take a base backup.
          runbook_url: docs/runbook.md#quorumbackupold

      - alert: QuorumArchiveFillsDisk
        expr: min by (job, cluster, instance) (pg_quorum_archive_remaining_seconds) < 2 * 24 * 3600
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "The WAL archive fails or is behind. The disk of {{ $labels.instance }} will be full in {{ $value | humanizeDuration }} at the earliest."
          description: Another member will then take over, and the archive will lack WAL.
          runbook_url: docs/runbook.md#quorumarchivefillsdisk
