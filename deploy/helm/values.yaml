# The image of deploy/Dockerfile, where your nodes find it.
image:
  repository: flashkv
  tag: "" # the chart's appVersion
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Members of the cluster. `helm upgrade` with another number lets members join, or go.
replicas: 3
# How many began the cluster. The same as replicas when it is installed; never change it afterwards.
firstMembers: 3

rollout:
  # A pod that is deleted while another one is down keeps running for up to this long, until that one is back.
  waitSeconds: 3600
  # `helm upgrade` refuses to restart pods while one is down. The refusal names the number that overrides it, once.
  forceRevision: 0

# Names of secrets. docs/operating/install.md has the commands that make them.
tls:
  # For clients and HTTP: tls.crt, tls.key and ca.crt, valid for RELEASE.NAMESPACE.svc and *.RELEASE-nodes.NAMESPACE.svc.
  secret: ""
  # Between the nodes: peer-ca.crt, and POD-peer.crt and POD-peer.key for each pod.
  peerSecret: ""
users:
  # Its key `password` is that of `admin`.
  secret: ""
  # Another key of that secret, with a file of users (the option aclfile). It must have `admin` and `default`.
  file: ""
  # As whom pods join, jobs change members, and kvctl runs in a pod. Without `file` it is `default`.
  admin: default
# true: any of the three secrets may be missing. Whoever reaches a port without them owns the data.
insecure: false

storage:
  size: 10Gi
  className: "" # the default class. It must keep what was synced: no file system in memory or on the network
# Without a limit for cpu a busy node polls with a whole processor; the option `busy-poll: 0` ends that.
resources:
  requests: { cpu: 250m, memory: 512Mi }
  limits: { memory: 2Gi }

# Options of kvnode, as in docs/reference/options.md. A change restarts one node after the other.
options: {}
#  retention: 1gb
# Options whose values are in secrets.
secretOptions: {}
#  cluster-token: { name: my-secret, key: token }
#  http-password: { name: my-secret, key: metrics }
# Secrets whose files the nodes see, such as revocation lists: name of the secret and folder.
secretFiles: {}
#  revoked: /etc/revoked

service:
  type: ClusterIP
  annotations: {}

# Only who is named here reaches the ports for clients. Entries are those of `from` in a NetworkPolicy;
# these are all pods of the namespace.
networkPolicy:
  enabled: true
  clients:
    - podSelector: {}

# required: never two members on one machine; preferred: if it can be helped.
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
  labels: {} # by which your Prometheus chooses PodMonitors and PrometheusRules
