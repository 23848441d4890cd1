# See docs/kubernetes.md for the procedures that use these values.

image:
  # There is no public image: build it from the Dockerfile and push it to a registry that your nodes can reach.
  repository: balsa
  # Default: the chart's appVersion.
  tag: ''
  pullPolicy: IfNotPresent
  pullSecrets: []

# The number of voters. Change it with `helm upgrade`, which adds or removes members.
replicas: 3

# Nodes that serve reads but do not vote, behind the service NAME-read.
readReplicas: 0

# Node settings, by their keys in docs/configuration.md.
settings:
  # Services keep routing new clients to a terminating pod until every machine has seen the change.
  drainMs: 10000

# A node sizes itself from its memory limit. 512Mi holds about one million keys, and 2Gi seven million.
# There is no CPU limit, because a leader that is throttled for an election timeout loses its leadership.
resources:
  requests: { cpu: 100m, memory: 256Mi }
  limits: { memory: 512Mi }

# Kubernetes does not allow changing these after the installation.
storage:
  size: 20Gi
  # Use local disks or equally fast ones, because every write waits for an fsync. Default: the cluster's default class.
  className: ''

# While insecure, tls.enabled, tls.clientAuth and auth.enabled are null, an installation keeps what it has, and a new one
# gets TLS and access control. If you render the chart offline, set tls.enabled and auth.enabled.

# Allows nodes without TLS, and callers without a certificate or a login: for a private network or a service mesh.
# A new installation then has TLS and access control only if you enable them.
insecure: null

tls:
  # On its own, this generates a certificate that lasts ten years, in the Secret NAME-tls.
  enabled: null
  # A Secret with ca.crt, tls.crt and tls.key to use instead.
  existingSecret: ''
  certManager:
    # An issuer to use instead, such as { kind: Issuer, name: balsa-ca }. It must provide ca.crt, and serve only this
    # cluster: any of its server certificates can act as a node.
    issuerRef: {}
  # Require a client certificate from the same CA.
  clientAuth: null

auth:
  # Creates the user root and turns on access control. Its password is generated, in the Secret NAME-root.
  enabled: null
  # A Secret with the key `password` to use instead. Requires `enabled`.
  existingSecret: ''
  # Pods that log in with a token for this audience, such as { namespace: shop, name: web, role: web }. Without a name,
  # all accounts of the namespace. A missing role is created without permissions.
  serviceAccounts: []
  audience: balsa

archive:
  # s3://bucket/path, or /archive with existingClaim. Requires auth.enabled. To stop, empty it and run `balsa archive stop`.
  target: ''
  keep: 30d
  lag: 5s
  # Public age keys (age1…) to encrypt to. Emptying the list does not turn encryption off.
  encryptTo: []
  # Turns it off. A target that holds a stopped archive, as after a restore, needs one of the two.
  unencrypted: false
  # Variables for nodes and restore jobs, such as { AWS_REGION: eu-west-1 }.
  env: {}
  # A Secret with more of them, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Not needed with a serviceAccount.
  existingSecret: ''
  # A ReadWriteMany claim, which nodes and maintenance jobs mount at /archive.
  existingClaim: ''

# The service account of nodes and restore jobs, through which IRSA or EKS Pod Identity grants access to the bucket.
# During a restore or recovery, it may also change the ConfigMap NAME-maintenance.
serviceAccount:
  create: false
  # Default: NAME if it is created, otherwise the namespace's default account.
  name: ''
  # For a created account, such as { eks.amazonaws.com/role-arn: 'arn:aws:iam::111122223333:role/balsa' }.
  annotations: {}

# `required` never puts two voters on one machine or spreads them unevenly across zones. `preferred` tries not to.
spread:
  machines: preferred
  zones: preferred
nodeSelector: {}
tolerations: []
priorityClassName: ''
podAnnotations: {}
podLabels: {}

# The image's `node` user, which also gets access to the volume. Any user id works. On OpenShift, set the three ids to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }

# How long a restarted pod must be ready before a rollout stops the next one. A node already waits until the
# majority can spare it. Above 0, a rollout on Kubernetes 1.37 begins by deleting all pods that are not ready for that long.
minReadySeconds: 0
# With OnDelete, a change reaches only the pods that you delete.
updateStrategy: RollingUpdate

podDisruptionBudget:
  enabled: true

networkPolicy:
  # Admits only nodes to the peer port, and only this namespace to the client port.
  enabled: true
  # More clients, such as { namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: web } } }.
  clients: []

monitoring:
  # These two need the Prometheus Operator. The ServiceMonitor also opens the metrics port to all namespaces.
  serviceMonitor: false
  alerts: false
  # A ConfigMap for Grafana's dashboard sidecar.
  dashboard: false
  # Labels for all three, such as the one that your Prometheus selects.
  labels: {}

# While a task is set, all nodes are stopped. A task takes effect on all volumes or on none, and old data is set aside.
maintenance:
  # stop: do nothing else.
  # inspect: print the last log entry on each volume.
  # recover: turn the volume of `node` into a new cluster, which the other nodes then join.
  # restore: the same, but from `source`.
  task: ''
  # A pod name. Default for restore: the first pod.
  node: ''
  # A backup file (/data/… on that pod's volume, or /archive/…), or an archive (s3://bucket/path or /archive).
  source: ''
  # More options for `balsa restore`, separated by spaces, such as --at 2026-12-24T10:31:00Z.
  options: ''
  # For an encrypted source: a Secret whose key `identity` is an age identity file. Only the restore job mounts it.
  identitySecret: ''
  # Any new value confirms that you mean to repeat an earlier task or its options.
  id: ''

# Helm works out the last three from the cluster. Set them if you render the chart offline, as Argo CD does.

# Whether empty nodes may create a new cluster. Default: only during the first installation.
bootstrap: null
# How many pods created the cluster. Permanent. Default: 3, or 1 if first installed with fewer than three replicas.
founders: null
# Permanent. Default: NAMESPACE-NAME.
clusterName: ''
