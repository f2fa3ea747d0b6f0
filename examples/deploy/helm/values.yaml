# docs/operations/kubernetes.md explains how to use the chart.

# 1 is a broker that runs alone, and 3 is a cluster. You can go from 1 to 3, but not back.
replicas: 1
# Whether the nodes of a cluster must run on different machines. Set false only to try a cluster.
separateMachines: true
# true: an upgrade restarts no pod, and a pod gets the new values when you delete it.
manualRestarts: false

image:
  repository: ghcr.io/jonas/qwer-q
  # Empty: the version of the chart's application.
  tag: ""
imagePullSecrets: []

# The secret that has the admin token under the key `token`. Empty: RELEASE-token.
tokenSecret: ""
# The secret that has tls.crt, tls.key and ca.crt. Empty: no TLS.
tlsSecret: ""

# The port for clients of SQS, such as 9324. 0: none.
sqsPort: 0

# The port for clients of gRPC and Connect, such as 9880. 0: none.
grpcPort: 0

# Further flags of `qwer-q serve`, without their dashes, such as `max-bytes: 4GiB`.
settings: {}

# The volume of each broker. Kubernetes refuses a later change of these values.
storage:
  size: 10Gi
  # Empty: the default class. Use block storage, not NFS or SMB.
  className: ""

backup:
  # Your PersistentVolumeClaim for the files. Empty: no backups.
  claim: ""
  # In UTC.
  schedule: "0 3 * * *"
  # After each whole backup, the job deletes all but so many of the newest files.
  keep: 7
  # Kubernetes ends a job after this time, so that one that hangs does not hold up the next ones.
  timeoutSeconds: 21600
  # The image that deletes old files. The broker's image has no shell.
  pruneImage: busybox:1.37.0

# The outbox relay; see docs/operations/outbox-relay.md.
relay:
  # The secret that has the PostgreSQL URL under the key `url`. Empty: no relay.
  databaseSecret: ""
  # A secret with the certificates that the URL names. It is mounted at /database-tls.
  databaseTlsSecret: ""
  # The secret that has a token with the publish permission under the key `token`. Empty: the admin token.
  tokenSecret: ""
  # One relay is active, and the others stand by.
  replicas: 2
  # Further arguments of `qwer-q outbox relay`, such as --schema=qwerq.
  args: []
  resources:
    requests:
      cpu: 100m
      memory: 64Mi
    limits:
      memory: 512Mi
  podAnnotations: {}

resources:
  requests:
    cpu: 500m
    memory: 1Gi
  limits:
    memory: 1Gi

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  # The default would make all files readable for the group at each start.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault

podAnnotations: {}
nodeSelector: {}
tolerations: []
clusterDomain: cluster.local
