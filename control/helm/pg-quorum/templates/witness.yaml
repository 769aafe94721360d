{{- with $host := include "pg-quorum.witnessHost" . }}
{{- $name := include "pg-quorum.name" $ }}
{{- $members := include "pg-quorum.selectorLabels" $ | fromYaml }}
{{- $selector := merge (dict "app.kubernetes.io/component" "witness") $members }}
{{- $tls := default (dict) $.Values.tls }}
{{- $settings := include "pg-quorum.settings" $ | fromJson }}
{{- $settings = pick $settings "quorum.lease_duration" "quorum.death_proof" "quorum.conninfo" "ssl_cert_file" }}
# The pod has the labels of the members, so that their DNS names, disruption budget, anti-affinity and PodMonitor include it.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}-witness
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "pg-quorum.labels" $ | nindent 4 }}
spec:
  serviceName: {{ $name }}-members
  replicas: 1
  # Kubernetes would update both StatefulSets at once, and so stop two of the three voters.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels:
      {{- toYaml $selector | nindent 6 }}
  template:
    metadata:
      {{- include "pg-quorum.memberMetadata" (list $ $selector) | nindent 6 }}
    spec:
      {{- include "pg-quorum.podSpec" $ | nindent 6 }}
      {{- include "pg-quorum.placement" (list $ $members) | nindent 6 }}
      # Only this container has the cluster secret.  It adds a new witness to the cluster, and leaves it its own key.
      initContainers:
        - name: join
          {{- include "pg-quorum.smallContainer" $ | nindent 10 }}
          args:
            - bash
            - -c
            - >-
              [ -e "$PGDATA/pg_quorum/state" ] || exec pg_quorum up --members="$PG_QUORUM_MEMBERS" --witness={{ $host }}
              --secret-file=/etc/pg_quorum/cluster-secret --create-before="$PG_QUORUM_CREATE_BEFORE" --wait=86400 "$@"
            - join
            - --address={{ $host }}
            - --set=quorum.listen_all=on
            {{- range $setting, $value := $settings }}
            - {{ include "pg-quorum.literal" (printf "--set=%s=%s" $setting $value) }}
            {{- end }}
          env:
            {{- include "pg-quorum.createBefore" $ | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/postgresql/data}
            - {name: secret, mountPath: /etc/pg_quorum, readOnly: true}
            - {name: join-tmp, mountPath: /tmp}
            {{- if $tls.existingSecret }}
            - {name: ca, mountPath: /etc/pg_quorum-tls, readOnly: true}
            {{- end }}
      containers:
        - name: witness
          {{- include "pg-quorum.smallContainer" $ | nindent 10 }}
          args:
            - postgres
            {{- range $setting, $value := $settings }}
            - {{ include "pg-quorum.literal" (printf "--%s=%s" $setting $value) }}
            {{- end }}
          env:
            - {name: PG_QUORUM_ADDRESS, value: {{ $host }}}
            - {name: PG_QUORUM_SECRET_FILE, value: /etc/pg_quorum/cluster-secret}
          ports:
            - {name: quorum, containerPort: 7432}
            - {name: http, containerPort: 8008}
          livenessProbe:
            httpGet: {path: /liveness, port: http}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readiness, port: http}
            periodSeconds: 1
            failureThreshold: 5
          volumeMounts:
            - {name: data, mountPath: /var/lib/postgresql/data}
      volumes:
        - name: secret
          secret:
            secretName: {{ include "pg-quorum.secretName" $ | quote }}
            items: [{key: cluster-secret, path: cluster-secret}]
            defaultMode: 0440
        - {name: join-tmp, emptyDir: {medium: Memory}}
        {{- if $tls.existingSecret }}
        - name: ca
          secret: {secretName: {{ $tls.existingSecret | quote }}, items: [{key: ca.crt, path: ca.crt}], optional: true}
        {{- end }}
  volumeClaimTemplates:
    {{- include "pg-quorum.claim" (list "data" "1Gi" $.Values.persistence) | nindent 4 }}
{{- end }}
