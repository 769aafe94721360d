apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "pg-quorum.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "pg-quorum.labels" . | nindent 4 }}
spec:
  # All voters except one.  maxUnavailable would not count the witness while its pod does not exist.
  minAvailable: {{ sub (max .Values.replicas 3) 1 }}
  selector:
    matchLabels:
      {{- include "pg-quorum.selectorLabels" . | nindent 6 }}
