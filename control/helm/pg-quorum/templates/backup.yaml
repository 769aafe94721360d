{{- $name := include "pg-quorum.name" . }}
{{- $backup := default (dict) .Values.backup }}
{{- range $type, $schedule := $backup.schedule }}
{{- if and $schedule $backup.existingSecret (not $backup.restoreOnly) }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-backup-{{ $type }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "pg-quorum.labels" $ | nindent 4 }}
spec:
  schedule: {{ $schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      template:
        spec:
          {{- include "pg-quorum.podSpec" $ | nindent 10 }}
          restartPolicy: Never
          containers:
            - name: backup
              {{- include "pg-quorum.smallContainer" $ | nindent 14 }}
              args: [bash, -c, {{ $.Files.Get "files/backup.sh" | quote }}, backup, {{ $type }}]
              env:
                - name: PGPASSWORD
                  valueFrom:
                    secretKeyRef: {name: {{ include "pg-quorum.secretName" $ | quote }}, key: superuser-password}
{{- end }}
{{- end }}
