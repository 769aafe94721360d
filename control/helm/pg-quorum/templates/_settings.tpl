{{/* A value as text.  toJson keeps a large number out of exponential notation. */}}
{{- define "pg-quorum.text" -}}
{{ kindIs "string" . | ternary . (toJson .) }}
{{- end }}

{{/* A string for "args" or "env", where Kubernetes would expand $(NAME) and reduce $$ to $. */}}
{{- define "pg-quorum.literal" -}}
{{ replace "$" "$$" . | quote }}
{{- end }}

{{/* The settings of the members, as a JSON object of strings. */}}
{{- define "pg-quorum.settings" -}}
{{- $name := include "pg-quorum.name" . }}
{{- $tls := default (dict) .Values.tls }}
{{- $backup := default (dict) .Values.backup }}
{{- $settings := dict }}
{{- if $tls.existingSecret }}
{{- $settings = merge $settings (dict "ssl_cert_file" "/etc/pg_quorum-tls/tls.crt" "ssl_key_file" "/etc/pg_quorum-tls/tls.key") }}
{{- end }}
{{- $verifying := "sslmode=verify-full sslrootcert=/etc/pg_quorum-tls/ca.crt" }}
{{- $verify := $tls.verify }}
{{- if and $tls.existingSecret (not (kindIs "bool" $verify)) }}
{{- /* Running members that do not verify each other may still present other certificates. */}}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $verify = or (not $running) (contains $verifying (toJson $running.spec)) }}
{{- end }}
{{- if $verify }}
{{- $_ := required "tls.verify requires tls.existingSecret" $tls.existingSecret }}
{{- $_ = set $settings "quorum.conninfo" $verifying }}
{{- end }}
{{- if and $backup.existingSecret (not $backup.restoreOnly) }}
{{- $settings = merge $settings (dict "archive_mode" "on" "archive_command" "pgbackrest archive-push %p" "archive_timeout" "5min") }}
{{- $_ := set $settings "quorum.restore_command" "pgbackrest archive-get %f %p" }}
{{- end }}
{{- $consoles := list }}
{{- range include "pg-quorum.poolerHosts" . | splitList " " | compact }}
{{- $consoles = append $consoles (printf "host=%s port=6432 user=quorum_pooler passfile=/tmp/pooler.pgpass sslmode=require" .) }}
{{- $_ := set $settings "quorum.pgbouncer" (join "; " $consoles) }}
{{- end }}
{{- range $setting, $value := .Values.settings }}
{{- $_ := set $settings $setting (include "pg-quorum.text" $value) }}
{{- end }}
{{- if $backup.restoreOnly }}
{{- $_ := set $settings "archive_mode" "off" }}
{{- end }}
{{- toJson $settings }}
{{- end }}
