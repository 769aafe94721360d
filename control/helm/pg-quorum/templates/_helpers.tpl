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

{{/* The parts of a pod specification that the members share with the pods of jobs. */}}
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

{{- define "pg-quorum.container" -}}
image: {{ printf "%s:%s" .Values.image.repository .Values.image.tag | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The container of a job, which runs a shell script and psql.  A namespace with a quota requires its resources. */}}
{{- define "pg-quorum.jobContainer" -}}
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
