{{- if .Values.metrics.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "pg-quorum.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "pg-quorum.labels" . | nindent 4 }}
    {{- with .Values.metrics.podMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "pg-quorum.selectorLabels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      path: /metrics
      # The rules in alerts.yml expect this prefix, and one job for each cluster.
      relabelings:
        - {action: replace, targetLabel: job, replacement: "pg_quorum/{{ .Release.Namespace }}/{{ include "pg-quorum.name" . }}"}
      interval: {{ .Values.metrics.podMonitor.interval }}
{{- end }}
