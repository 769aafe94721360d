{{- $name := include "pg-quorum.name" . }}
{{- $selector := include "pg-quorum.selectorLabels" . | fromYaml }}
{{- /* "helm upgrade --reuse-values" omits the defaults that an older chart did not have. */}}
{{- $tls := default (dict) .Values.tls }}
{{- $backup := default (dict) .Values.backup }}
{{- $wal := default (dict) .Values.persistence.wal }}
{{- $pooler := include "pg-quorum.poolerHosts" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "pg-quorum.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}-members
  replicas: {{ .Values.replicas }}
  # No member is ready before a majority runs.
  podManagementPolicy: Parallel
  {{- if eq (toString .Values.updateStrategy) "OnDelete" }}
  updateStrategy: {type: OnDelete, rollingUpdate: null}
  {{- else }}
  updateStrategy: {type: RollingUpdate}
  {{- end }}
  # persistentVolumeClaimRetentionPolicy keeps its default.  With "whenScaled: Delete", scaling to 0 would delete all data.
  selector:
    matchLabels:
      {{- toYaml $selector | nindent 6 }}
  template:
    metadata:
      {{- include "pg-quorum.memberMetadata" (list . (merge (dict "pg-quorum/kind" "database") $selector)) | nindent 6 }}
    spec:
      {{- include "pg-quorum.podSpec" . | nindent 6 }}
      # As process 1, the postmaster would inherit the orphans of "kubectl exec", and restart if one of them is killed.
      shareProcessNamespace: true
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      {{- include "pg-quorum.placement" (list . $selector) | nindent 6 }}
      containers:
        - name: postgres
          {{- include "pg-quorum.container" . | nindent 10 }}
          args:
            - postgres
            {{- range $setting, $value := include "pg-quorum.settings" . | fromJson }}
            - {{ include "pg-quorum.literal" (printf "--%s=%s" $setting $value) }}
            {{- end }}
          envFrom:
            - configMapRef: {name: {{ $name }}-members}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - {name: PG_QUORUM_ADDRESS, value: "$(POD_NAME).{{ $name }}-members"}
            - {name: PG_QUORUM_SECRET_FILE, value: /etc/pg_quorum/cluster-secret}
            {{- include "pg-quorum.createBefore" . | nindent 12 }}
            - {name: PG_QUORUM_APP_USER, value: {{ .Values.bootstrap.user | quote }}}
            - {name: PG_QUORUM_APP_PASSWORD_FILE, value: /etc/pg_quorum/app-password}
            - {name: POSTGRES_PASSWORD_FILE, value: /etc/pg_quorum/superuser-password}
            - {name: POSTGRES_DB, value: {{ .Values.bootstrap.database | quote }}}
            - {name: POSTGRES_INITDB_ARGS, value: {{ include "pg-quorum.literal" (default "" .Values.bootstrap.initdbArgs) }}}
            {{- if $wal.size }}
            - {name: POSTGRES_INITDB_WALDIR, value: /var/lib/postgresql/wal/pg_wal}
            {{- end }}
            # The role for psql in "kubectl exec", whatever the user ID is.
            - {name: PGUSER, value: postgres}
            {{- if $backup.existingSecret }}
            - {name: PGBACKREST_STANZA, value: main}
            - {name: PGBACKREST_PG1_PATH, value: /var/lib/postgresql/data/pgdata}
            - {name: PGBACKREST_PG1_USER, value: postgres}
            - {name: PGBACKREST_LOG_LEVEL_FILE, value: "off"}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: postgresql, containerPort: 5432}
            - {name: quorum, containerPort: 7432}
            - {name: http, containerPort: 8008}
          # /liveness also succeeds while the member waits for the others, copies their data or recovers.  A pod
          # that was started for repairs has no HTTP server.
          livenessProbe:
            exec:
              command:
                - bash
                - -c
                - >-
                  [[ ,$PG_QUORUM_REPAIR, = *,$HOSTNAME,* ]] || { exec 3<>/dev/tcp/127.0.0.1/8008 &&
                  printf 'GET /liveness HTTP/1.0\r\n\r\n' >&3 && read -r _ status _ <&3 && [ $status = 200 ]; }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # After an outage, the Services have no endpoint until this probe succeeds.  A failover is shorter than five
          # periods, so the standbys stay in the Services and hold new sessions for the next leader.
          readinessProbe:
            httpGet: {path: /readiness, port: http}
            periodSeconds: 1
            failureThreshold: 5
          # The server keeps running until every node has removed the pod from the Services.
          lifecycle:
            {{- if $pooler }}
            postStart:
              exec: {command: [bash, -c, {{ .Files.Get "files/pooler-password.sh" | quote }}]}
            # Only a requested switchover pauses the poolers.  A standby that has just restarted may not be a successor yet.
            preStop:
              exec:
                command:
                  - bash
                  - -c
                  - >-
                    while [ $SECONDS -lt 30 ] && [ "$(psql -XAtc 'SELECT quorum.is_leader()')" = t ]; do
                    psql -Xc 'SELECT quorum.switchover()' || sleep 1; done; sleep 5
            {{- else }}
            preStop:
              exec: {command: [sleep, "5"]}
            {{- end }}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/postgresql/data}
            {{- if $wal.size }}
            - {name: wal, mountPath: /var/lib/postgresql/wal}
            {{- end }}
            - {name: secret, mountPath: /etc/pg_quorum, readOnly: true}
            - {name: socket, mountPath: /run/postgresql}
            - {name: tmp, mountPath: /tmp}
            - {name: shm, mountPath: /dev/shm}
            {{- if .Values.bootstrap.scripts }}
            - {name: bootstrap, mountPath: /docker-entrypoint-initdb.d, readOnly: true}
            {{- end }}
            {{- if $tls.existingSecret }}
            - {name: pg-quorum-tls, mountPath: /etc/pg_quorum-tls, readOnly: true}
            {{- end }}
            {{- if $backup.existingSecret }}
            - {name: pg-quorum-backup, mountPath: /etc/pgbackrest, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: secret
          secret: {secretName: {{ include "pg-quorum.secretName" . | quote }}, defaultMode: 0440}
        - {name: socket, emptyDir: {}}
        - {name: tmp, emptyDir: {}}
        # Parallel queries need more than the 64 MB that a container has by default.
        - {name: shm, emptyDir: {medium: Memory}}
        {{- if .Values.bootstrap.scripts }}
        - {name: bootstrap, configMap: {name: {{ $name }}-bootstrap}}
        {{- end }}
        {{- range $volume, $secret := dict "tls" $tls.existingSecret "backup" $backup.existingSecret }}
        {{- if $secret }}
        - name: pg-quorum-{{ $volume }}
          secret: {secretName: {{ $secret | quote }}, defaultMode: 0440}
        {{- end }}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    {{- include "pg-quorum.claim" (list "data" .Values.persistence.size .Values.persistence) | nindent 4 }}
    {{- if $wal.size }}
    {{- include "pg-quorum.claim" (list "wal" $wal.size (kindIs "string" $wal.storageClass | ternary $wal .Values.persistence)) | nindent 4 }}
    {{- end }}
