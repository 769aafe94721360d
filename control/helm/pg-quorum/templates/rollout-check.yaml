{{- if ne (toString .Values.updateStrategy) "OnDelete" }}
{{- $name := include "pg-quorum.name" . }}
# A rollout ignores the disruption budget, and replaces the highest pod even if a lower one is down.  This pod has no
# labels of the members, because their Services would select it.
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-rollout-check
  namespace: {{ .Release.Namespace }}
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  {{- include "pg-quorum.podSpec" . | nindent 2 }}
  restartPolicy: Never
  containers:
    - name: check
      {{- include "pg-quorum.smallContainer" . | nindent 6 }}
      args: [bash, -c, {{ .Files.Get "files/rollout-check.sh" | quote }}, check, {{ include "pg-quorum.rolloutChecksum" . | quote }}]
{{- end }}
