# README.md explains these values, and values.schema.json checks them. A key without a value, such as `config:`, means its default.
# A default of null means off. To turn such a feature off in a running release, set "" or false: leaving the value out is refused.

# For the `condition` of a parent chart. This chart does not read it.
enabled: true

image:
  # Build the image from packaging/container/Dockerfile, and push it to your registry.
  repository: corelog
  # By default, the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# The number of brokers. A broker's node.id is its pod's ordinal. Change it here, not with `kubectl scale`.
replicas: 3
# The first 1, 3 or 5 brokers are the controller's voters. It cannot change after the installation.
voters: 3

# Any broker config, such as `log.retention.hours: 72`. A value may name a variable of `envFrom` as ${env:NAME}.
config: {}

# The broker runs a shard for each CPU of its limit, and takes half of the memory limit for its cache.
resources:
  requests:
    cpu: 500m
  limits:
    cpu: 2
    memory: 2Gi
# Pins the shards. Only for nodes with the static CPU manager policy; needs a whole number of CPUs, and requests that equal the limits.
exclusiveCores: false

# These cannot change after the installation, except that README.md has a procedure for a larger size.
storage:
  # Volumes per broker.
  volumes: 1
  # Of each volume.
  size: 20Gi
  # By default, the cluster's default StorageClass.
  className: ""

# Whether OpenShift assigns the pods' user and groups: auto, true or false. With `helm template`, auto needs --api-versions.
openShift: auto
# Replaces or adds fields of the securityContext of all pods but the seccomp installer's. null removes a field.
# Except on OpenShift, runAsUser, runAsGroup and fsGroup are 10001. Any ids work, but the pods need an fsGroup to read their Secrets.
podSecurityContext: {}

seccomp:
  # The RuntimeDefault profile of containerd 2 blocks io_uring, so brokers use epoll there. Localhost and Unconfined allow io_uring.
  type: RuntimeDefault
  # For Localhost without the installer: where you put seccomp.json, relative to the kubelet's seccomp directory.
  localhostProfile: corelog/seccomp.json
  # For Localhost: a DaemonSet that copies the profile to the nodes.
  installer:
    enabled: false
    # It must exist and allow hostPath volumes.
    namespace: kube-system
    kubeletDirectory: /var/lib/kubelet
    # Names of Secrets in that namespace. By default, those of image.pullSecrets that Helm finds there.
    pullSecrets: []

rack:
  # podLabel: the zone that Kubernetes 1.35 copies to each pod. node: read nodeLabel from the API, which needs a ClusterRole. none: no racks.
  source: podLabel
  # Another label needs source: node.
  nodeLabel: topology.kubernetes.io/zone

# TLS for clients, the console and the registry.
tls:
  # A Secret with tls.crt and tls.key. Empty means no TLS.
  secretName: null
  # The Secret's key with the CA. Empty means the image's public CAs.
  caKey: ca.crt

# SCRAM-SHA-512 logins and ACLs.
sasl:
  # A Secret with the super user's `password`, and optionally further first users in `users.properties`. Empty means no logins.
  secretName: null
  username: admin
  # Further super users, such as User:ops.
  superUsers: []

# Mutual TLS between the brokers.
peerTls:
  enabled: true
  # A Secret with tls.crt, tls.key and ca.crt. By default the chart generates one.
  secretName: ""

networkPolicy:
  enabled: true
  # NetworkPolicy peers that may use the Kafka ports and the registry. Empty means everyone.
  clients: []
  # Peers that may use the console and the metrics, in addition to this release's pods and prometheus.namespace.
  admin: []

# A Service for each broker, for clients outside Kubernetes.
external:
  enabled: null
  # Needed without `sasl`, unless loadBalancerSourceRanges limits the addresses. Whoever reaches a Service can then read and delete all data.
  withoutLogin: false
  # LoadBalancer or NodePort.
  type: LoadBalancer
  # The advertised host, in which {id} stands for the node id. With NodePort, the default is the node's IP address.
  host: ""
  # Instead of host: one host for each broker.
  hosts: []
  # With LoadBalancer.
  port: 9094
  # With NodePort: the port of broker 0. The others follow.
  firstNodePort: 31090
  # For each Service. {id} stands for the node id.
  annotations: {}
  loadBalancerSourceRanges: []

tieredStorage:
  # Such as s3://bucket/prefix. Empty means no tiered storage.
  url: null
  # For an S3-compatible server.
  endpoint: ""
  # A Secret whose keys become variables, such as AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_REGION.
  secretName: ""

schemaRegistry:
  enabled: false

prometheus:
  # The network policy lets this namespace scrape the brokers.
  namespace: monitoring
  # These two need the Prometheus Operator.
  podMonitor: false
  rules: false
  # A ConfigMap for Grafana's sidecar.
  dashboard: false
  # For the PodMonitor and the PrometheusRule.
  labels: {}

restart:
  # Whether a change is first tried in a short-lived pod, which has the limits of a broker.
  checkPod: true
  # How long a stopping pod waits until its stop causes no outage. After that it stops anyway.
  canStopWaitSeconds: 1800
  # The effects of a stop that it does not wait for, as in `corelog cluster health --allow`.
  allow: [single_replica]
  # The pause after each pod of a rolling restart, in which cached DNS records of its old address expire.
  # Before Kubernetes 1.34, it counts from the pod's start, and the pod is not ready meanwhile.
  minReadySeconds: 30

scaling:
  # Whether an upgrade moves replicas to brokers that are new or have none.
  rebalance: true
  # The bytes per second that each broker sends and receives for moves. Replicas are copied one at a time, so it must exceed the
  # ingest of the busiest partition. The hook's log names a move that cannot end.
  throttle: 100MB
  # Where no hook has drained a removed broker: how long its pod may move replicas. After that the broker is added again.
  drainWaitSeconds: 1800
  # Makes the API server refuse `kubectl scale` to fewer brokers. Needs Kubernetes 1.30 and rights for the whole cluster.
  refuseKubectlScale: false

# For the pods of `helm test` and scripts/kubernetes-perf.
perf:
  resources:
    requests:
      cpu: 100m
      memory: 256Mi
  nodeSelector: {}
  tolerations: []

clusterDomain: cluster.local
serviceAccountAnnotations: {}

# These go into the brokers' pods unchanged.
podAnnotations: {}
podLabels: {}
priorityClassName: ""
nodeSelector: {}
tolerations: []
# By default, the brokers prefer different nodes and zones.
affinity: {}
topologySpreadConstraints: []
env: []
envFrom: []
extraVolumes: []
extraVolumeMounts: []
