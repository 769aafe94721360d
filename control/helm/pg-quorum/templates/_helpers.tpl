{{/* The name must be valid for a Service, and leave space for suffixes and the hash of a StatefulSet revision. */}}
{{- define "pg-quorum.name" -}}
{{- $name := default .Release.Name .Values.fullnameOverride -}}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,38}[a-z0-9])?$" $name) -}}
{{- fail (printf "the name %q must begin with a letter and have at most 40 lower-case letters, digits and hyphens: set fullnameOverride" $name) -}}
{{- end -}}
{{- $name -}}
{{- end }}

{{- define "pg-quorum.secretName" -}}
{{ default (include "pg-quorum.name" .) .Values.existingSecret }}
{{- end }}

{{/* The host name of the witness, or nothing. */}}
{{- define "pg-quorum.witnessHost" -}}
{{- if eq (int .Values.replicas) 2 }}{{ include "pg-quorum.name" . }}-witness-0.{{ include "pg-quorum.name" . }}-members{{ end }}
{{- end }}

{{/* The host names of the poolers, with spaces, or nothing. */}}
{{- define "pg-quorum.poolerHosts" -}}
{{- $name := include "pg-quorum.name" . }}
{{- $pooler := default (dict) .Values.pooler }}
{{- range $pooler.enabled | default false | ternary (default 2 $pooler.replicas) 0 | int | until }}
{{- if . }} {{ end }}{{ $name }}-pooler-{{ . }}
{{- end }}
{{- end }}

{{- define "pg-quorum.selectorLabels" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "pg-quorum.labels" -}}
{{ include "pg-quorum.selectorLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version | replace "+" "_" }}
{{- end }}

{{/* The parts of a pod specification that all pods share. */}}
{{- define "pg-quorum.podSpec" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  {{- $restricted := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") }}
  {{- toYaml (mergeOverwrite $restricted (default (dict) .Values.podSecurityContext)) | nindent 2 }}
{{- range $key := list "imagePullSecrets" "nodeSelector" "priorityClassName" "tolerations" }}
{{- with get $.Values $key }}
{{ toYaml (dict $key .) }}
{{- end }}
{{- end }}
{{- end }}

{{/* The labels and annotations of a database pod or the witness.  Arguments: the context, and the labels that select the pod. */}}
{{- define "pg-quorum.memberMetadata" -}}
{{- $values := (first .).Values }}
{{- $annotations := deepCopy $values.podAnnotations }}
{{- if $values.metrics.podAnnotations }}
{{- $annotations = merge $annotations (dict "prometheus.io/scrape" "true" "prometheus.io/port" "8008") }}
{{- end -}}
labels:
  {{- toYaml (merge (dict) (last .) $values.podLabels) | nindent 2 }}
{{- with $annotations }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/* Spreads pods over the nodes.  Arguments: the context, and the labels of those pods. */}}
{{- define "pg-quorum.placement" -}}
{{- $values := (first .).Values -}}
affinity:
  podAntiAffinity:
    {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (last .)) }}
    {{- if eq $values.podAntiAffinity "required" }}
    requiredDuringSchedulingIgnoredDuringExecution:
      {{- toYaml (list $term) | nindent 6 }}
    {{- else }}
    preferredDuringSchedulingIgnoredDuringExecution:
      {{- toYaml (list (dict "weight" 100 "podAffinityTerm" $term)) | nindent 6 }}
    {{- end }}
{{- with $values.topologySpreadConstraints }}
topologySpreadConstraints:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/* A volume claim template.  Arguments: its name, its size, and the values that have its storageClass. */}}
{{- define "pg-quorum.claim" -}}
- apiVersion: v1
  kind: PersistentVolumeClaim
  metadata:
    name: {{ first . }}
  spec:
    accessModes: [ReadWriteOnce]
    {{- if kindIs "string" (last .).storageClass }}
    storageClassName: {{ (last .).storageClass | quote }}
    {{- end }}
    resources:
      requests: {storage: {{ index . 1 | quote }}}
{{- end }}

{{- define "pg-quorum.createBefore" -}}
{{- if ne .Values.bootstrap.window "0s" -}}
- name: PG_QUORUM_CREATE_BEFORE
  valueFrom:
    secretKeyRef: {name: {{ include "pg-quorum.secretName" . | quote }}, key: create-before, optional: true}
{{- end }}
{{- end }}

{{- define "pg-quorum.container" -}}
image: {{ printf "%s:%s" .Values.image.repository .Values.image.tag | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* A container that runs a shell script or the witness.  A namespace with a quota requires its resources. */}}
{{- define "pg-quorum.smallContainer" -}}
{{ include "pg-quorum.container" . }}
resources:
  requests: {cpu: 10m, memory: 32Mi}
  limits: {cpu: 500m, memory: 128Mi}
envFrom:
  - configMapRef: {name: {{ include "pg-quorum.name" . }}-members, optional: true}
{{- end }}

{{/* Changes if Kubernetes would restart pods. */}}
{{- define "pg-quorum.rolloutChecksum" -}}
{{- $spec := (include (print .Template.BasePath "/statefulset.yaml") . | fromYaml).spec -}}
{{ list $spec.template $spec.updateStrategy | toJson | sha256sum }}
{{- end }}
