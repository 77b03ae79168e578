# Values that take the templates' other branches, for scripts/chart.sh. Nothing installs them.
imagePullSecrets: [registry]
objectStore:
  secret: credentials
  claim: objects
passwordSecret: password
certManager:
  enabled: true
service:
  type: LoadBalancer
  annotations: {example.com/internal: "true"}
networkPolicy:
  clients: []
  monitoring: []
storage:
  replicas: 5
  image: test.invalid/quire:2
  serviceAccount: bucket
  volume: {storageClass: ssd}
  settings: {seal-rows: 2000000, history: 24h}
  nodeSelector: {disk: ssd}
  tolerations: [{key: database, operator: Exists}]
pages:
  enabled: true
  serviceAccount: pages
  settings: {jobs: 4}
  nodeSelector: {disk: ssd}
groups:
  default:
    sleeps: false
  etl:
    targets: {runningQueries: 0, cpuPercent: 80}
    podAnnotations: {prometheus.io/scrape: "false"}
restore:
  enabled: true
  args: [--to-lsn, "7"]
