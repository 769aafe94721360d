apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "pg-quorum.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "pg-quorum.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "pg-quorum.selectorLabels" . | nindent 6 }}
