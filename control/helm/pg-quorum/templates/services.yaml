{{- /*
The type of a Service for clients.  A cancel request is a new connection, and must reach the pod of its session.  Some cloud
providers, such as AWS, refuse to maintain a load balancer with affinity.
*/}}
{{- define "pg-quorum.serviceType" -}}
type: {{ . }}
{{- if ne . "LoadBalancer" }}
sessionAffinity: ClientIP
sessionAffinityConfig: {clientIP: {timeoutSeconds: 86400}}
{{- end }}
{{- end }}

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
{{- /*
"kubectl port-forward" picks any pod that a Service selects, even the witness.  Database pods of chart 2.0 lack the label that
tells them apart, so the Services require it only if Helm sees that no such pod remains.
*/}}
{{- $selector := include "pg-quorum.selectorLabels" . | fromYaml }}
{{- with and (include "pg-quorum.witnessHost" .) (lookup "v1" "Pod" .Release.Namespace "") }}
{{- $_ := set $selector "pg-quorum/kind" "database" }}
{{- range .items }}
{{- if and (regexMatch (printf "^%s-[0-9]$" $name) .metadata.name) (not (hasKey .metadata.labels "pg-quorum/kind")) }}
{{- $_ := unset $selector "pg-quorum/kind" }}
{{- end }}
{{- end }}
{{- end }}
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
  {{- include "pg-quorum.serviceType" $service.type | nindent 2 }}
  selector:
    {{- toYaml $selector | nindent 4 }}
  ports:
    - {name: postgresql, port: 5432, targetPort: postgresql}
{{- end }}
