# Three storage nodes, two compute nodes, a proxy and an object store on one machine: to try things out.
#
#   docker compose -f deploy/compose.yaml up --build --wait
#   psql -h 127.0.0.1 -p 5435 -U quire quire      the proxy, which keeps the session when a compute node stops
#   psql -h 127.0.0.1 -p 5433 -U quire quire      compute 1; compute 2 is on 5434
#   docker compose -f deploy/compose.yaml run --rm admin
#
# Or one container that keeps nothing but caches, with its log in the object store. It is a database of its own.
#
#   docker compose -f deploy/compose.yaml up --build --wait serve
#   psql -h 127.0.0.1 -p 5436 -U quire quire
#
# Ports are published on loopback only, since no password is asked for. Before you publish others: docs/operating/passwords.md.

name: quire

x-quire: &quire
  image: ${QUIRE_IMAGE:-quire:latest}
  restart: unless-stopped
  stop_grace_period: 60s

x-s3: &s3
  AWS_ENDPOINT: http://s3:9000
  AWS_ALLOW_HTTP: "true"
  AWS_REGION: us-east-1
  AWS_ACCESS_KEY_ID: ${QUIRE_S3_KEY:-quire}
  AWS_SECRET_ACCESS_KEY: ${QUIRE_S3_SECRET:-quire-secret}

x-storage: &storage
  <<: *quire
  environment: &storage-environment
    <<: *s3
    QUIRE_NODE_CA: /certs/ca.crt
    QUIRE_LISTEN: 0.0.0.0:7101
    QUIRE_PEERS: 1=storage-1:7101,2=storage-2:7101,3=storage-3:7101
    QUIRE_OBJECT_STORE: s3://quire/cluster
  command: [storage]
  depends_on:
    s3:
      condition: service_healthy
    certs:
      condition: service_completed_successfully
  healthcheck: &ready
    # ready, not only alive: `up --wait` returns when the cluster serves
    test: [CMD, curl, -fsS, -o, /dev/null, "http://127.0.0.1:8080/readyz"]
    interval: 5s
    timeout: 5s
    start_period: 60s
    retries: 6

x-compute: &compute
  <<: *quire
  environment:
    QUIRE_LISTEN: 0.0.0.0:5433
    QUIRE_STORAGE: storage-1:7101,storage-2:7101,storage-3:7101
    QUIRE_MEMORY_LIMIT: 3GiB
    QUIRE_NODE_CA: /certs/ca.crt
    QUIRE_NODE_CERT: /certs/compute.crt
    QUIRE_NODE_KEY: /certs/compute.key
  command: [compute]
  depends_on: [storage-1, storage-2, storage-3]
  healthcheck: *ready

services:
  storage-1:
    <<: *storage
    # one build for all: the other services use its image
    build: &build
      context: ..
      dockerfile: deploy/Dockerfile
    environment:
      <<: *storage-environment
      QUIRE_NODE_ID: 1
      QUIRE_NODE_CERT: /certs/storage-1.crt
      QUIRE_NODE_KEY: /certs/storage-1.key
    volumes: [storage-1:/var/lib/quire, certs:/certs:ro]
  storage-2:
    <<: *storage
    environment:
      <<: *storage-environment
      QUIRE_NODE_ID: 2
      QUIRE_NODE_CERT: /certs/storage-2.crt
      QUIRE_NODE_KEY: /certs/storage-2.key
    volumes: [storage-2:/var/lib/quire, certs:/certs:ro]
  storage-3:
    <<: *storage
    environment:
      <<: *storage-environment
      QUIRE_NODE_ID: 3
      QUIRE_NODE_CERT: /certs/storage-3.crt
      QUIRE_NODE_KEY: /certs/storage-3.key
    volumes: [storage-3:/var/lib/quire, certs:/certs:ro]

  # Stateless: the volumes are caches and may be lost.
  compute-1:
    <<: *compute
    ports: ["127.0.0.1:5433:5433", "127.0.0.1:8081:8080"]
    volumes: [compute-1:/var/lib/quire, certs:/certs:ro]
  compute-2:
    <<: *compute
    ports: ["127.0.0.1:5434:5433", "127.0.0.1:8082:8080"]
    volumes: [compute-2:/var/lib/quire, certs:/certs:ro]

  # Not on 5432, which a PostgreSQL on this machine may have. The console is at http://127.0.0.1:8083/console/.
  proxy:
    <<: *compute
    command: [proxy]
    environment:
      QUIRE_LISTEN: 0.0.0.0:5433
      QUIRE_STORAGE: storage-1:7101,storage-2:7101,storage-3:7101
      QUIRE_NODE_CA: /certs/ca.crt
      QUIRE_NODE_CERT: /certs/compute.crt
      QUIRE_NODE_KEY: /certs/compute.key
    ports: ["127.0.0.1:5435:5433", "127.0.0.1:8083:8080"]
    volumes: [certs:/certs:ro]

  # The console is at http://127.0.0.1:8084/console/.
  serve:
    <<: *quire
    profiles: [serve]
    build: *build
    command: [serve]
    environment:
      <<: *s3
      QUIRE_LISTEN: 0.0.0.0:5433
      QUIRE_OBJECT_STORE: s3://quire/serve
      QUIRE_LOG_STORE: s3://quire/serve
      QUIRE_MEMORY_LIMIT: 3GiB
    ports: ["127.0.0.1:5436:5433", "127.0.0.1:8084:8080"]
    depends_on:
      s3:
        condition: service_healthy
    healthcheck: *ready

  admin:
    <<: *quire
    profiles: [tools]
    restart: "no"
    command: [admin, status, --storage, "storage-1:7101,storage-2:7101,storage-3:7101"]
    environment:
      QUIRE_NODE_CA: /certs/ca.crt
      QUIRE_NODE_CERT: /certs/admin.crt
      QUIRE_NODE_KEY: /certs/admin.key
    volumes: [certs:/certs:ro]
    healthcheck:
      disable: true

  # by which nodes know each other; renewed at each `up`, by the same authority
  certs:
    <<: *quire
    restart: "no"
    command: [admin, certs, --dir, /certs]
    volumes: [certs:/certs]
    healthcheck:
      disable: true

  # Any S3 server will do that has conditional writes (If-None-Match): segments are put only if absent.
  s3:
    image: chrislusf/seaweedfs:4.48
    restart: unless-stopped
    command: [mini, -dir=/data, -bucket=quire, -s3.port=9000, -webdav=false, -admin.ui=false, -master.telemetry=false]
    environment:
      AWS_ACCESS_KEY_ID: ${QUIRE_S3_KEY:-quire}
      AWS_SECRET_ACCESS_KEY: ${QUIRE_S3_SECRET:-quire-secret}
    volumes: [seaweedfs:/data]
    healthcheck:
      # The S3 port answers, and the filer has the bucket.
      test: [CMD-SHELL, "wget -q -O /dev/null http://127.0.0.1:9000/healthz && wget -q -O /dev/null http://127.0.0.1:8888/buckets/quire/"]
      interval: 2s
      timeout: 5s
      retries: 30

volumes:
  certs:
  storage-1:
  storage-2:
  storage-3:
  compute-1:
  compute-2:
  seaweedfs:
