{{- $name := include "pg-quorum.name" . }}
{{- $members := list }}
{{- range until (int .Values.replicas) }}
{{- $members = append $members (printf "%s-%d.%s-members" $name . $name) }}
{{- end }}
# The list has every pod, so that any remaining volume prevents a second cluster.  It is not part of the pod template,
# so that scaling and repairs restart no other member.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-members
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "pg-quorum.labels" . | nindent 4 }}
data:
  PG_QUORUM_ROLLOUT: {{ include "pg-quorum.rolloutChecksum" . | quote }}
  PG_QUORUM_MEMBERS: {{ join "," $members }}
  PG_QUORUM_WITNESS: {{ include "pg-quorum.witnessHost" . | quote }}
  PG_QUORUM_REPAIR: {{ join "," .Values.repair | quote }}
{{- with .Values.bootstrap.scripts }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-bootstrap
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "pg-quorum.labels" $ | nindent 4 }}
data:
  {{- toYaml . | nindent 2 }}
{{- end }}
