# The image built from deploy/Dockerfile. Your Kubernetes nodes must be able to pull it.
image:
  repository: flashkv
  tag: "" # the chart's appVersion
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Number of cluster members. `helm upgrade` with a different number adds or removes members.
replicas: 3
# Above 1, a Job splits database 0 over this many shards of three replicas, and rebalances after each upgrade. It never
# removes a shard. Use at least a third of `replicas`.
shards: 1
# The pod label that holds the zone, such as topology.kubernetes.io/zone if your Kubernetes copies that label from nodes
# to pods. Also set topologySpreadConstraints. By default, each machine is a zone.
zoneLabel: ""

rollout:
  # A pod that is deleted while another pod is down keeps running until that pod is back, for at most this long.
  waitSeconds: 3600
  # `helm upgrade` refuses to restart pods while one is down. Its error gives the number that overrides the check once.
  forceRevision: 0
  # `helm upgrade` fails if a new pod has not joined the cluster after this long. Keep it below Helm's --timeout.
  joinSeconds: 240
  # A change of `replicas` or `shards` fails if it would lose data or fault tolerance. Until this time, such as
  # 2026-03-01T14:30:00Z, the loss is accepted.
  acceptLossUntil: ""

upgrade:
  # The release whose upgrade to finalize once all pods run it, such as "0.6". No rollback is possible afterwards.
  finalize: ""

# Names of secrets. docs/operating/kubernetes.md has the commands that create them.
tls:
  # For clients and HTTP: tls.crt, tls.key and ca.crt, valid for RELEASE.NAMESPACE.svc and *.RELEASE-nodes.NAMESPACE.svc.
  secret: ""
  # For peer connections: peer-ca.crt, and POD-peer.crt and POD-peer.key for each pod.
  peerSecret: ""
users:
  # The key `password` of this secret holds the password of the user named in `admin`.
  secret: ""
  # A key of the same secret that holds an ACL file (the option aclfile). It must define the `admin` user and `default`.
  file: ""
  # The user for joining pods, membership jobs and kvctl inside a pod. Without `file` it must be `default`.
  admin: default
# true makes the three secrets optional. Without them, anyone who can reach a port has full access to the data.
insecure: false

encryption:
  # Encrypts the volumes. The key `key` of this secret holds the master key (the option encryption-key-file). For a
  # release that has data, see "Encryption at rest" in docs/operating/kubernetes.md first.
  secret: ""

storage:
  size: 10Gi
  className: "" # the default class. It must honour fsync: no in-memory or network file system
resources:
  requests: { cpu: 250m, memory: 512Mi }
  limits: { memory: 2Gi }

# kvnode options, as in docs/reference/options.md. A change triggers a rolling restart.
options: {}
#  retention: 1gb
# kvnode options whose values come from secrets.
secretOptions: {}
#  cluster-token: { name: my-secret, key: token }
#  http-password: { name: my-secret, key: metrics }
# Secrets to mount in the pods, such as revocation lists: secret name and directory.
secretFiles: {}
#  revoked: /etc/revoked

# Continuous backup: a pod that runs `kvctl backup stream` as users.admin.
backup:
  enabled: false
  keep: 7d # how far back a restore can go; "" keeps everything
  recipient: "" # public keys (age1...) that encrypt the archive, separated by commas
  plaintext: false # true allows an archive without a recipient although the volumes are encrypted
  s3:
    url: "" # s3://BUCKET/PREFIX. Without it, the archive is file:///data/archive on a volume
    endpoint: "" # for stores other than Amazon S3
    region: ""
    # The keys of this secret, usually AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, become environment variables. They
    # are also files in /secrets/s3.
    secret: ""
  # Instead of the secret: an existing service account with an IAM role (IRSA or EKS Pod Identity).
  serviceAccountName: ""
  # More variables, as in docs/operating/object-stores.md.
  env: {}
  #  AWS_CA_BUNDLE: /secrets/s3/ca.crt
  #  AWS_SHARED_CREDENTIALS_FILE: /secrets/s3/credentials
  # The volume. `helm uninstall` keeps it.
  storage:
    size: 50Gi
    className: ""
    existingClaim: ""
  resources:
    requests: { cpu: 100m, memory: 128Mi }
    limits: { memory: 1Gi }

# The pod that you can create for `kvctl undo`, `import` and `export`: see "Running kvctl" in docs/operating/kubernetes.md.
kvctl:
  memory: 2Gi
  storage: 20Gi # for temporary files, of the class storage.className

# Start a new release from an archive. These values have no effect on a release that has had a cluster, or has data.
restore:
  url: "" # s3://BUCKET/PREFIX. backup.s3, backup.serviceAccountName and backup.env provide the access
  claim: "" # instead of url: the archiver's claim. All pods must be able to mount it
  at: "" # such as 2026-03-01T14:30:00Z; by default the newest state
  identitySecret: "" # for an encrypted archive: a secret whose key `identity` holds the private age key
  sourceCluster: "" # the cluster's id, if the archive has several

# Force a recovery from the volume of one pod, after the quorum is lost for good. Writes that it lacks are lost.
recover:
  pod: ""
  id: 1 # each pod and id is executed once: raise it to recover from the same pod again
  shard: 0 # recover only this shard, if the rest of the cluster has a quorum
  lostShards: [] # shards of which the pod has no replica: their keys are given up

rbac:
  # Creates a Role with which one Job records in a ConfigMap that the cluster has formed. Useful with `helm template` and
  # Argo CD: see "Protection against an empty cluster" in docs/operating/kubernetes.md.
  create: false

service:
  type: ClusterIP
  annotations: {}

# Only these sources can reach the client ports. Entries have the format of `from` in a NetworkPolicy. The default
# allows all pods in the namespace.
networkPolicy:
  enabled: true
  clients:
    - podSelector: {}

# required: never schedule two members on one machine. preferred: avoid it where possible.
antiAffinity: required
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
priorityClassName: ""
podAnnotations:
  prometheus.io/scrape: "true"
  prometheus.io/port: "8379"

# For the Prometheus Operator and Grafana: see docs/operating/monitoring.md.
monitoring:
  podMonitor: false
  rules: "" # --set-file monitoring.rules=deploy/monitoring/alerts.yml
  dashboard: "" # --set-file monitoring.dashboard=deploy/monitoring/dashboard.json
  labels: {} # the labels by which your Prometheus selects PodMonitors and PrometheusRules
