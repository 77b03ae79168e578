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
strictSizes: true
proxy: &pods
  podLabels: {team: data}
  priorityClassName: high
  affinity:
    nodeAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
        - {weight: 1, preference: {matchExpressions: [{key: disk, operator: Exists}]}}
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - {topologyKey: rack, labelSelector: {matchLabels: {noisy: "true"}}}
  topologySpreadConstraints: [{maxSkew: 2, topologyKey: zone, whenUnsatisfiable: DoNotSchedule}]
  env: [{name: SSL_CERT_FILE, value: /authorities/ca.crt}]
  extraVolumes: [{name: authorities, configMap: {name: authorities}}]
  extraVolumeMounts: [{name: authorities, mountPath: /authorities}]
compute: *pods
storage:
  <<: *pods
  replicas: 5
  image: test.invalid/quire:2
  serviceAccount: bucket
  volume: {storageClass: ssd}
  settings: {seal-rows: 2000000, history: 24h}
  nodeSelector: {disk: ssd}
  tolerations: [{key: database, operator: Exists}]
pages:
  <<: *pods
  enabled: true
  serviceAccount: pages
  settings: {jobs: 4}
  nodeSelector: {disk: ssd}
groups:
  default:
    sleeps: false
  etl:
    targets: {runningQueries: 0, sessionsPercent: 80, cpuPercent: 80}
    podAnnotations: {prometheus.io/scrape: "false"}
admin:
  drill: {schedule: "0 3 * * 0"}
  verify: {schedule: "@daily", args: [--read-pages]}
  pod: {enabled: true}
prometheus:
  podMonitor: {enabled: true, labels: {release: prometheus}}
  rules: {enabled: true}
restore:
  enabled: true
  args: [--to-lsn, "7"]
