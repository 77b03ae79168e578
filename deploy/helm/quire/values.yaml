# The steps are in docs/operating/kubernetes.md. Every object is named after the release: NAME below.
#
# values-production.yaml has a profile for production.
#
# serve, storage, pages, compute and proxy end with the same values for pods, which have Kubernetes' meaning. topologySpreadConstraints
# replaces the chart's own constraint; the others add to what the chart sets.

# Required: your build of deploy/Dockerfile, with its tag or digest.
image: ""
imagePullPolicy: IfNotPresent
# Names of secrets.
imagePullSecrets: []

# Refuse a cache-disk that does not fit its volume, and a memory-limit or job-memory that does not fit the pod.
# Otherwise Helm prints a warning.
strictSizes: false

# Spread each component's pods over zones as well as machines. Storage pods are always spread over zones.
spreadByZone: false

# The service account NAME-objects, for a cloud's workload identity. The pods that reach the object store use it unless they name another.
serviceAccount:
  create: false
  # Such as eks.amazonaws.com/role-arn or iam.gke.io/gcp-service-account.
  annotations: {}

objectStore:
  # Required: s3://BUCKET/PREFIX, gs://…, az://…, or file:///objects with a claim.
  url: ""
  # A secret whose keys become the environment of storage pods and page servers: the credentials. None if they come with a service account.
  secret: ""
  # A ReadWriteMany claim, which is mounted at /objects.
  claim: ""

# The folders and buckets whose files SQL may read and write: docs/operating/lake.md.
lake:
  # A secret with the key lake.toml, and the files of credentials that it names. Storage pods and page servers have it at /lake-config.
  secret: ""

# The secret with the key `password`, for the role quire. Default: NAME-password.
passwordSecret: ""

# Secrets with the files of `quire admin certs`, unless cert-manager makes them.
nodeCertificates:
  # ca.crt, storage-1.crt, storage-1.key and so on. Default: NAME-storage-certs.
  storageSecret: ""
  # ca.crt, compute.crt and compute.key, for compute nodes and proxies. Default: NAME-compute-certs.
  computeSecret: ""
  # ca.crt, pages.crt and pages.key; needed only with pages.enabled. Default: NAME-pages-certs.
  pagesSecret: ""
  # ca.crt, admin.crt and admin.key; needed only with admin.pod.enabled. Default: NAME-admin-certs.
  adminSecret: ""

# TLS for clients. While it is on, clients without TLS are refused.
tls:
  enabled: true
  # A secret with tls.crt and tls.key. Default: NAME-tls, which cert-manager makes if it is enabled.
  secret: ""

# cert-manager makes and renews the certificates of nodes, and the one for clients unless tls.secret is set.
certManager:
  enabled: false
  # Who signs the certificate for clients, such as {kind: ClusterIssuer, name: company}. Default: an authority of this release.
  issuerRef: {}
  # The names by which clients connect. Default: those of the service.
  dnsNames: []

# Lines of pg_hba.conf. Default: everybody needs a password, and TLS while that is on.
hba: []

service:
  type: ClusterIP
  port: 5432
  # The port for SQL over HTTP and WebSocket; 0 is none. It needs tls.enabled.
  sqlHttpPort: 0
  annotations: {}

# Lists of NetworkPolicy peers. The default is every pod of the release's namespace; an empty list is nobody.
networkPolicy:
  enabled: true
  # Who may connect to the service's ports.
  clients:
    - podSelector: {}
  # Who may reach the HTTP ports: metrics, and the console's login.
  monitoring:
    - podSelector: {}

# One pod of `quire serve` with its log in a bucket, in the place of storage, groups and proxy. It needs no volume and no certificates of nodes.
serve:
  enabled: false
  # The bucket for the log, with the credentials of objectStore. Default: objectStore.url.
  logStore: ""
  # A second pod, which takes over when the first fails. It is never ready, so `helm --wait` cannot succeed: use `helm test`.
  spare: false
  # An existing service account, for a cloud's workload identity.
  serviceAccount: ""
  # How long a pod that is told to stop waits for open transactions. New connections fail meanwhile.
  drainSeconds: 10
  # Twice cache-disk, which storage and compute take each, and room for the log and what is not sealed.
  cacheVolumeSize: 50Gi
  # Where large sorts and joins spill. The chart sets spill-limit to about 90% of it.
  spillVolumeSize: 50Gi
  settings:
    cache-disk: 15GiB
    # Half of resources.limits.memory: compute may use a third more than this, and storage needs the rest.
    memory-limit: 8GiB
    log-statements: sampled
  resources:
    requests:
      cpu: "2"
      memory: 16Gi
    limits:
      memory: 16Gi
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  topologySpreadConstraints: []
  priorityClassName: ""
  podLabels: {}
  env: []
  extraVolumes: []
  extraVolumeMounts: []

storage:
  # Chosen at the first installation. Later: docs/operating/members.md.
  replicas: 3
  # Goes before `image`, so that an upgrade can take storage first.
  image: ""
  # An existing service account, for a cloud's workload identity.
  serviceAccount: ""
  # Two of three on one machine would make it the group's single point of failure.
  onePerMachine: true
  # The pause between two pods of an update.
  minReadySeconds: 35
  volume:
    # cache-disk, and as much again for the log and what is not sealed. Commits are refused below 512 MiB free.
    size: 120Gi
    storageClass: ""
  # Flags by their names: docs/reference/command-line.md. `log` is QUIRE_LOG. Other names are refused.
  settings:
    cache-disk: 60GiB
  resources:
    requests:
      cpu: "2"
      memory: 4Gi
    limits:
      memory: 8Gi
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  topologySpreadConstraints: []
  priorityClassName: ""
  podLabels: {}
  env: []
  extraVolumes: []
  extraVolumeMounts: []

# Page servers take reads and background jobs off the storage nodes: docs/operating/page-servers.md.
pages:
  enabled: false
  minReplicas: 2
  maxReplicas: 8
  # The autoscaler keeps the pods' average use of their requested processors at or below this.
  targets:
    cpuPercent: 70
  # How long the load must stay low before pods go, since each takes its cache with it.
  scaleDownSeconds: 1800
  # An existing service account, for a cloud's workload identity. Default: storage.serviceAccount.
  serviceAccount: ""
  # Above cache-disk. Unless resources names ephemeral-storage, a pod requests this much of it, and at most 10Gi.
  cacheVolumeSize: 100Gi
  # A pod needs about 2 GiB of memory beside job-memory.
  settings:
    cache-disk: 80GiB
    job-memory: 2GiB
  resources:
    requests:
      cpu: "2"
      memory: 4Gi
    limits:
      memory: 8Gi
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  topologySpreadConstraints: []
  priorityClassName: ""
  podLabels: {}
  env: []
  extraVolumes: []
  extraVolumeMounts: []

# The groups of compute nodes. Each may have any key of `compute`, and takes the others from there.
groups:
  default: {}

compute:
  minReplicas: 1
  maxReplicas: 8
  # Whether the proxies scale the group to zero after proxy.sleepAfter, and wake it.
  sleeps: true
  # The autoscaler keeps each average per pod at or below its target; 0 leaves one out. All but cpuPercent need a metrics adapter:
  # in a cluster without one, the chart leaves them out when cpuPercent is set.
  targets:
    queuedQueries: 2
    # An empty queue alone would take away pods that are busy.
    runningQueries: 2
    # Sessions, as a share of max-connections. Set 80 once the adapter serves quire_pg_connections.
    sessionsPercent: 0
    cpuPercent: 0
  # How long the load must stay low before pods go, since each takes its cache with it.
  scaleDownSeconds: 600
  # How long a pod that is told to stop waits for open transactions.
  drainSeconds: 45
  # Above cache-disk. Unless resources names ephemeral-storage, a pod requests this much of it, and at most 10Gi.
  cacheVolumeSize: 50Gi
  # Where large sorts and joins spill. The chart sets spill-limit to about 90% of it.
  spillVolumeSize: 50Gi
  # memory-limit is two thirds of resources.limits.memory unless it is set here.
  settings:
    cache-disk: 40GiB
  resources:
    requests:
      cpu: "2"
      memory: 8Gi
    limits:
      memory: 16Gi
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  topologySpreadConstraints: []
  priorityClassName: ""
  podLabels: {}
  env: []
  extraVolumes: []
  extraVolumeMounts: []

proxy:
  replicas: 2
  sleepAfter: 5m
  # How long a statement waits for its group's first pod, which may need a new machine and the image.
  wakeTimeout: 5m
  # How long a pod that is told to stop still serves its open connections. Keep it above the lifetime of connections in your pools.
  lingerSeconds: 3600
  drainSeconds: 45
  settings: {}
  resources:
    requests:
      cpu: 500m
      memory: 256Mi
    limits:
      memory: 1Gi
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  topologySpreadConstraints: []
  priorityClassName: ""
  podLabels: {}
  env: []
  extraVolumes: []
  extraVolumeMounts: []

# Jobs and a pod for the operator's commands. They reach the object store as storage pods do, and take these values of `storage`: image,
# serviceAccount, podAnnotations, podLabels, nodeSelector, tolerations, env, extraVolumes and extraVolumeMounts. With serve.enabled they
# take those of `serve`.
admin:
  # The CronJob NAME-drill runs `quire restore --dry-run`. Without a schedule, such as "0 3 * * 0", it runs only when you start it.
  drill:
    schedule: ""
    args: []
  # The CronJob NAME-verify runs `quire admin verify`. [--read-pages] makes it read every page, too.
  verify:
    schedule: ""
    args: []
  # The idle Deployment NAME-admin has the admin certificate, for `kubectl exec deployment/NAME-admin -- quire admin …`.
  pod:
    enabled: false
  # A dry run writes the lists of segments and the unsealed rows here.
  volumeSize: 20Gi
  resources:
    requests:
      cpu: 100m
      memory: 256Mi
    limits:
      memory: 4Gi

# Objects for the Prometheus Operator. Its selectors often need a label, such as {release: kube-prometheus-stack}.
prometheus:
  podMonitor:
    enabled: false
    labels: {}
    interval: 15s
  # deploy/prometheus/rules.yaml. The rules cover all namespaces, so enable them in one release only.
  rules:
    enabled: false
    labels: {}

# Only for `helm template --show-only templates/restore.yaml`.
restore:
  enabled: false
  # More flags of `quire restore`, such as [--to-time, "2026-12-01T14:05:00Z"].
  args: []
