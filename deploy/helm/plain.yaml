# The values from which `make manifests` writes deploy/kubernetes and the optional manifests in deploy/. They need
# nothing that an earlier installation of these files lacks: no certificate for clients, no metrics adapter, no list of who may connect.
image: your-registry.invalid/quire:0.5.0
objectStore:
  url: s3://quire/production
  secret: quire-object-store
tls:
  enabled: false
networkPolicy:
  clients: &anybody
    - namespaceSelector: {}
    - ipBlock: {cidr: 0.0.0.0/0}
  monitoring: *anybody
compute:
  minReplicas: 2
  sleeps: false
  targets:
    queuedQueries: 0
    runningQueries: 0
    cpuPercent: 70
