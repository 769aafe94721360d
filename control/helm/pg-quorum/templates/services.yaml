{{- $name := include "pg-quorum.name" . }}
# Gives each pod a DNS name.  Members need these names before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-members
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "pg-quorum.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "pg-quorum.selectorLabels" . | nindent 4 }}
  ports:
    - {name: postgresql, port: 5432, targetPort: postgresql}
    - {name: quorum, port: 7432, targetPort: quorum}
    - {name: http, port: 8008, targetPort: http}
{{- range $suffix, $service := dict "" .Values.service.write "-read" .Values.service.read }}
---
# Selects every ready member.  The member forwards the session according to quorum.connect_to, so no label has to follow
# the leader.  The witness is left out, because it has no port named "postgresql".
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}{{ $suffix }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "pg-quorum.labels" $ | nindent 4 }}
  {{- with $service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $service.type }}
  selector:
    {{- include "pg-quorum.selectorLabels" $ | nindent 4 }}
  ports:
    - {name: postgresql, port: 5432, targetPort: postgresql}
{{- end }}
