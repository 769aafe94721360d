# docs/kubernetes.md describes the installation and the operations.

# The number of database pods.  With 2, a witness pod is the third voter.  Its init container reads the cluster secret, but the
# witness cannot.  Before a change deletes a pod, remove its member with "pg_quorum remove".
replicas: 3

# The name of the StatefulSet and of the Service for writes.  Default: the name of the release.
fullnameOverride: ""

# Build the image from control/container/Dockerfile, and push it to your registry.
image:
  repository: pg-quorum
  tag: 2.1-pg15
  pullPolicy: IfNotPresent
imagePullSecrets: []

# These values apply only when the cluster is created.
bootstrap:
  database: app
  # An ordinary role that owns the database.  Every member forwards its sessions to the leader.
  user: app
  # Options for initdb, such as "--locale=C.UTF-8".
  initdbArgs: ""
  # File names and contents for /docker-entrypoint-initdb.d.  They run as the superuser, in the database above.
  scripts: {}
  # How long after the installation empty members may create a cluster.  The time is stored in the generated Secret.
  # With 0s they never do, whatever the Secret says.
  window: 1h

# A Secret with the keys cluster-secret, superuser-password, app-password and, for a new cluster, create-before.
# If empty, the chart generates one.  Required with "helm template" and Argo CD, which cannot read the generated one.
existingSecret: ""

# Settings of PostgreSQL and pg_quorum, such as "shared_buffers: 2GB".  A change restarts the members one by one.
settings: {}

# With OnDelete, a changed pod restarts only when you delete it.
updateStrategy: RollingUpdate

# Pods that run without PostgreSQL after their next start, such as [pg-1].
repair: []

tls:
  # A Secret with the keys tls.crt, tls.key and ca.crt.  If empty, the cluster issues its own certificates.
  existingSecret: ""
  # Whether the members verify each other with ca.crt.  By default, a new cluster does, and an existing one does not change.
  # In an existing cluster, turn this on when all members present tls.crt.
  verify: null

backup:
  # A Secret with the key pgbackrest.conf.  It turns on WAL archiving and backups.  The image must contain pgBackRest.
  existingSecret: ""
  # Only read the repository, because it belongs to another release.
  restoreOnly: false
  # A CronJob for each type of backup: full, diff or incr.
  schedule:
    full: 0 2 * * 0
    incr: 0 2 * * 1-6

persistence:
  size: 10Gi
  # null selects the default storage class.
  storageClass: null
  wal:
    # With a size such as 4Gi, each database pod has a second volume, for pg_wal.
    size: ""
    # null selects the storage class of the data.
    storageClass: null

# pgbouncer in transaction mode.  Its clients wait during a switchover or a rollout.  The chart creates the role quorum_pooler,
# which reads the password verifiers of ordinary roles every two seconds.
pooler:
  enabled: false
  replicas: 2
  # Settings of pgbouncer, such as "default_pool_size: 40".  The pods reload them.
  settings: {}
  # For each of a pod's two containers, pgbouncer and HAProxy.
  resources:
    requests:
      cpu: 50m
      memory: 32Mi

resources:
  requests:
    cpu: 100m
    memory: 256Mi

service:
  write:
    type: ClusterIP
    annotations: {}
  read:
    type: ClusterIP
    annotations: {}
  pooler:
    type: ClusterIP
    annotations: {}

# Each member serves /metrics on port 8008.  These values make it known to Prometheus.
metrics:
  # The prometheus.io/* annotations on the pods.
  podAnnotations: false
  # A PodMonitor for the Prometheus Operator.
  podMonitor:
    enabled: false
    labels: {}
    interval: 15s

# "required" allows one member per node, and is the right choice for production.  "preferred" also fits fewer nodes.
podAntiAffinity: preferred
topologySpreadConstraints: []
nodeSelector: {}
tolerations: []
priorityClassName: ""
podLabels: {}
podAnnotations: {}

# The image runs under any user ID.  If the platform assigns the IDs, set these three to null.
podSecurityContext:
  runAsUser: 999
  runAsGroup: 999
  fsGroup: 999

# Before it stops, a leader hands over, a standby writes a checkpoint, and a pooler waits for running transactions.
terminationGracePeriodSeconds: 300

extraEnv: []
extraVolumes: []
extraVolumeMounts: []
