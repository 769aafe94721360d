{{- if not .Values.existingSecret }}
{{- $name := include "pg-quorum.name" . }}
{{- $existing := lookup "v1" "Secret" .Release.Namespace $name }}
{{- $inUse := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- range until (int .Values.replicas) }}
{{- $inUse = or $inUse (lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" $name .)) }}
{{- end }}
{{- if and $inUse (not $existing) }}
{{- fail (printf "the Secret %q is missing, but its StatefulSet or volume claims exist: restore the Secret, or set existingSecret" $name) }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "pg-quorum.labels" . | nindent 4 }}
  annotations:
    # The volumes outlive the release, so their Secret does, too.
    helm.sh/resource-policy: keep
# "helm template" cannot read the Secret, and generates other values each time.  The API server must reject them.
immutable: true
data:
  {{- if $existing }}
  {{- toYaml $existing.data | nindent 2 }}
  {{- else }}
  cluster-secret: {{ randAlphaNum 48 | b64enc }}
  superuser-password: {{ randAlphaNum 32 | b64enc }}
  app-password: {{ randAlphaNum 32 | b64enc }}
  create-before: {{ dateInZone "2006-01-02T15:04:05Z" (mustDateModify .Values.bootstrap.window now) "UTC" | b64enc }}
  {{- end }}
{{- end }}
