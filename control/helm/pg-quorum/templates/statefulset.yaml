{{- $name := include "pg-quorum.name" . }}
{{- $selector := include "pg-quorum.selectorLabels" . | fromYaml }}
{{- $annotations := deepCopy .Values.podAnnotations }}
{{- if .Values.metrics.podAnnotations }}
{{- $annotations = merge $annotations (dict "prometheus.io/scrape" "true" "prometheus.io/port" "8008") }}
{{- end }}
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
  # persistentVolumeClaimRetentionPolicy keeps its default.  With "whenScaled: Delete", scaling to 0 would delete all data.
  selector:
    matchLabels:
      {{- toYaml $selector | nindent 6 }}
  template:
    metadata:
      labels:
        {{- toYaml (merge (dict) $selector .Values.podLabels) | nindent 8 }}
      {{- with $annotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # As process 1, the postmaster would inherit the orphans of "kubectl exec", and restart if one of them is killed.
      shareProcessNamespace: true
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      securityContext:
        {{- $restricted := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") }}
        {{- toYaml (mergeOverwrite $restricted (default (dict) .Values.podSecurityContext)) | nindent 8 }}
      affinity:
        podAntiAffinity:
          {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" $selector) }}
          {{- if eq .Values.podAntiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            {{- toYaml (list $term) | nindent 12 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- toYaml (list (dict "weight" 100 "podAffinityTerm" $term)) | nindent 12 }}
          {{- end }}
      {{- range $key := list "imagePullSecrets" "nodeSelector" "priorityClassName" "tolerations" "topologySpreadConstraints" }}
      {{- with get $.Values $key }}
      {{- toYaml (dict $key .) | nindent 6 }}
      {{- end }}
      {{- end }}
      containers:
        - name: postgres
          image: {{ printf "%s:%s" .Values.image.repository .Values.image.tag | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - postgres
            {{- range $setting, $value := .Values.settings }}
            {{- /* toJson keeps a large number out of exponential notation. */}}
            - {{ printf "--%s=%s" $setting (kindIs "string" $value | ternary $value (toJson $value)) | quote }}
            {{- end }}
          envFrom:
            - configMapRef: {name: {{ $name }}-members}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - {name: PG_QUORUM_ADDRESS, value: "$(POD_NAME).{{ $name }}-members"}
            - {name: PG_QUORUM_SECRET_FILE, value: /etc/pg_quorum/cluster-secret}
            - name: PG_QUORUM_CREATE_BEFORE
              valueFrom:
                secretKeyRef: {name: {{ include "pg-quorum.secretName" . | quote }}, key: create-before, optional: true}
            - {name: PG_QUORUM_APP_USER, value: {{ .Values.bootstrap.user | quote }}}
            - {name: PG_QUORUM_APP_PASSWORD_FILE, value: /etc/pg_quorum/app-password}
            - {name: POSTGRES_PASSWORD_FILE, value: /etc/pg_quorum/superuser-password}
            - {name: POSTGRES_DB, value: {{ .Values.bootstrap.database | quote }}}
            - {name: POSTGRES_INITDB_ARGS, value: {{ .Values.bootstrap.initdbArgs | quote }}}
            # The role for psql in "kubectl exec", whatever the user ID is.
            - {name: PGUSER, value: postgres}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: postgresql, containerPort: 5432}
            - {name: quorum, containerPort: 7432}
            - {name: http, containerPort: 8008}
          # /liveness also succeeds while the member waits for the others, copies their data or recovers.
          livenessProbe:
            httpGet: {path: /liveness, port: http}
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
            preStop:
              exec: {command: [sleep, "5"]}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/postgresql/data}
            - {name: secret, mountPath: /etc/pg_quorum, readOnly: true}
            - {name: socket, mountPath: /run/postgresql}
            - {name: tmp, mountPath: /tmp}
            - {name: shm, mountPath: /dev/shm}
            {{- if .Values.bootstrap.scripts }}
            - {name: bootstrap, mountPath: /docker-entrypoint-initdb.d, readOnly: true}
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
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- if kindIs "string" .Values.persistence.storageClass }}
        storageClassName: {{ .Values.persistence.storageClass | quote }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.persistence.size | quote }}}
