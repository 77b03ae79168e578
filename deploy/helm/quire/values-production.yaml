# A profile for production. Give it before your own values: -f values-production.yaml -f values.yaml

strictSizes: true
spreadByZone: true

# Your values add the annotation that binds it to a role of your cloud.
serviceAccount:
  create: true

# A machine that is short of memory first evicts the pods that use more than they request, so each request equals its limit.
storage:
  resources:
    requests: {memory: 8Gi}
    limits: {memory: 8Gi}

pages:
  resources:
    requests: {memory: 8Gi}
    limits: {memory: 8Gi}

compute:
  # One pod may fail, and no statement waits for a start.
  minReplicas: 2
  sleeps: false
  settings:
    # Slow, failed and retried statements, and one in a thousand of the others.
    log-statements: sampled
  resources:
    requests: {memory: 16Gi}
    limits: {memory: 16Gi}

proxy:
  resources:
    requests: {memory: 1Gi}
    limits: {memory: 1Gi}
