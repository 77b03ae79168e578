# The chart on one small machine. Security is as by default, but for the rule for `quire tpch`, which has no TLS.
image: test.invalid/quire:1
imagePullPolicy: Never
strictSizes: true
objectStore:
  url: file:///objects/test
  claim: objects
hba:
  - hostssl all all all scram-sha-256
  - host all tpch all scram-sha-256
storage:
  onePerMachine: false
  minReadySeconds: 5
  resources:
    requests: {cpu: 50m, memory: 64Mi}
groups:
  default:
    maxReplicas: 3
  etl:
    maxReplicas: 1
compute:
  scaleDownSeconds: 10
  settings:
    memory-limit: 1GiB
    max-large-queries: 2
  resources:
    # This kubelet reports no ephemeral storage.
    requests: {cpu: 50m, memory: 64Mi, ephemeral-storage: "0"}
pages:
  maxReplicas: 2
  settings:
    cache-disk: 1GiB
    job-memory: 512MiB
  resources:
    requests: {cpu: 50m, memory: 64Mi, ephemeral-storage: "0"}
proxy:
  sleepAfter: 20s
  resources:
    requests: {cpu: 50m, memory: 64Mi}
