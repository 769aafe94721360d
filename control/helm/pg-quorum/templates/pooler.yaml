{{- with $hosts := include "pg-quorum.poolerHosts" . }}
{{- $name := include "pg-quorum.name" $ }}
{{- $selector := dict "app.kubernetes.io/name" (print $.Chart.Name "-pooler") "app.kubernetes.io/instance" $.Release.Name }}
{{- $labels := merge (dict) $selector (include "pg-quorum.labels" $ | fromYaml) }}
{{- $pooler := $.Values.pooler }}
{{- $service := default (dict) $.Values.service.pooler }}
{{- $tls := default (dict) $.Values.tls }}
{{- $conninfo := get (include "pg-quorum.settings" $ | fromJson) "quorum.conninfo" }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-pooler
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- toYaml $labels | nindent 4 }}
data:
  settings.ini: |
    {{- range $setting, $value := $pooler.settings }}
    {{ $setting }} = {{ include "pg-quorum.text" $value }}
    {{- end }}
{{- $ports := dict }}
{{- range $.Values.replicas | int | until }}
{{- $_ := set $ports (printf "%s-%d" $name .) (dict "postgresql" 5432 "http" 8008) }}
{{- end }}
{{- range splitList " " $hosts }}
{{- $_ := set $ports . (dict "pgbouncer" 6432 "haproxy" 5000) }}
{{- end }}
{{- range $pod, $numbers := $ports }}
---
# The poolers and the leader reach each other at fixed addresses, because DNS returns a recreated pod's old one for 30 seconds.
apiVersion: v1
kind: Service
metadata:
  name: {{ $pod }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- toYaml $labels | nindent 4 }}
spec:
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: {{ $pod }}}
  ports:
    {{- range $port, $number := $numbers }}
    - {name: {{ $port }}, port: {{ $number }}}
    {{- end }}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-pooler
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- toYaml $labels | nindent 4 }}
  {{- with $service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- include "pg-quorum.serviceType" (default "ClusterIP" $service.type) | nindent 2 }}
  selector:
    {{- toYaml $selector | nindent 4 }}
  ports:
    - {name: postgresql, port: 5432, targetPort: pgbouncer}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}-pooler
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- toYaml $labels | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- toYaml $selector | nindent 6 }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}-pooler
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- toYaml $labels | nindent 4 }}
spec:
  serviceName: {{ $name }}-pooler
  replicas: {{ splitList " " $hosts | len }}
  podManagementPolicy: Parallel
  # A restart disconnects the clients, so the user chooses its time.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels:
      {{- toYaml $selector | nindent 6 }}
  template:
    metadata:
      labels:
        {{- toYaml (merge (dict) $selector $.Values.podLabels) | nindent 8 }}
      annotations:
        {{- toYaml (merge (dict "kubectl.kubernetes.io/default-container" "pgbouncer") $.Values.podAnnotations) | nindent 8 }}
    spec:
      {{- include "pg-quorum.podSpec" $ | nindent 6 }}
      terminationGracePeriodSeconds: {{ $.Values.terminationGracePeriodSeconds }}
      {{- include "pg-quorum.placement" (list $ $selector) | nindent 6 }}
      # Only this container has the Secret.
      initContainers:
        - name: setup
          {{- include "pg-quorum.smallContainer" $ | nindent 10 }}
          args:
            - bash
            - -c
            - {{ include "pg-quorum.literal" (print ($.Files.Get "files/pooler-password.sh") ($.Files.Get "files/pooler-setup.sh")) }}
            - setup
            - {{ $name }}
            - {{ contains "sslrootcert=/etc/pg_quorum-tls/ca.crt" $conninfo | ternary "verify-ca" "require" }}
          volumeMounts:
            - {name: secret, mountPath: /etc/pg_quorum, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            {{- if $tls.existingSecret }}
            - {name: tls, mountPath: /etc/pg_quorum-tls, readOnly: true}
            {{- end }}
      containers:
        - name: pgbouncer
          {{- include "pg-quorum.container" $ | nindent 10 }}
          args: [bash, -c, {{ include "pg-quorum.literal" ($.Files.Get "files/pooler-run.sh") }}]
          ports:
            - {name: pgbouncer, containerPort: 6432}
          # The passwords are read through pgbouncer, so the time of the last success tells whether it reaches the leader.
          readinessProbe:
            exec: {command: [sh, -c, "find /tmp/fetched -newermt '15 seconds ago' | grep -q ."]}
            periodSeconds: 2
            timeoutSeconds: 5
          livenessProbe:
            tcpSocket: {port: pgbouncer}
            timeoutSeconds: 5
          # pgbouncer keeps running until every node has removed the pod from the Service.  It then lets transactions finish.
          lifecycle:
            preStop:
              exec: {command: [sleep, "5"]}
          resources:
            {{- toYaml (default (dict) $pooler.resources) | nindent 12 }}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            - {name: settings, mountPath: /etc/pgbouncer, readOnly: true}
            {{- if $tls.existingSecret }}
            - {name: tls, mountPath: /etc/pg_quorum-tls, readOnly: true}
            {{- end }}
        - name: haproxy
          {{- include "pg-quorum.container" $ | nindent 10 }}
          args: [haproxy, -W, -db, -f, /tmp/haproxy.cfg]
          # HAProxy must outlive pgbouncer.
          lifecycle:
            preStop:
              exec: {command: [flock, /tmp, "true"]}
          resources:
            {{- toYaml (default (dict) $pooler.resources) | nindent 12 }}
          volumeMounts:
            - {name: tmp, mountPath: /tmp, readOnly: true}
      volumes:
        - name: secret
          secret: {secretName: {{ include "pg-quorum.secretName" $ | quote }}, defaultMode: 0440}
        - {name: tmp, emptyDir: {medium: Memory}}
        - {name: settings, configMap: {name: {{ $name }}-pooler}}
        {{- if $tls.existingSecret }}
        - name: tls
          secret: {secretName: {{ $tls.existingSecret | quote }}, defaultMode: 0440}
        {{- end }}
{{- end }}
