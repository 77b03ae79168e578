# Three storage nodes; compute.yaml beside this file has the compute nodes.
#
# Build the image (deploy/Dockerfile) and push it to where the cluster gets it from; put its name into both files. Make a bucket, name it in
# QUIRE_OBJECT_STORE below, and put its credentials into a copy of deploy/systemd/object-store.env. Then:
#
#   kubectl create secret generic quire-object-store --from-env-file=object-store.env
#   kubectl create secret generic quire-password --from-literal=password="$(openssl rand -base64 24)"
#
# Certificates by which the nodes know each other; keep the directory quire-certs, to renew them within a year:
#
#   quire admin certs
#   kubectl create secret generic quire-storage-certs $(printf -- '--from-file=quire-certs/%s ' ca.crt storage-{1,2,3}.{crt,key})
#   kubectl create secret generic quire-compute-certs $(printf -- '--from-file=quire-certs/%s ' ca.crt compute.{crt,key})
#   kubectl apply -f deploy/kubernetes
#
# Within the cluster, clients find Postgres at quire:5432, user and database quire. The password:
#
#   kubectl get secret quire-password -o jsonpath='{.data.password}' | base64 -d
apiVersion: v1
kind: Service
metadata:
  name: quire-storage
  labels: &labels
    app.kubernetes.io/name: quire
    app.kubernetes.io/component: storage
spec:
  # a name for each pod: nodes are told apart, never balanced over
  clusterIP: None
  # a node is ready once the group has a leader and the node votes, and the group needs the names for that
  publishNotReadyAddresses: true
  selector: *labels
  ports:
    - name: grpc
      port: 7101
    - name: http
      port: 8080
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: quire-storage
  labels: &labels
    app.kubernetes.io/name: quire
    app.kubernetes.io/component: storage
spec:
  # a majority: commits go on while one node is drained
  minAvailable: 2
  selector:
    matchLabels: *labels
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: quire-storage
  labels: &labels
    app.kubernetes.io/name: quire
    app.kubernetes.io/component: storage
spec:
  # only Quire's own pods speak to storage; anyone may read metrics
  podSelector:
    matchLabels: *labels
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: quire
      ports:
        - port: grpc
    - ports:
        - port: http
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: quire-storage
  labels: &labels
    app.kubernetes.io/name: quire
    app.kubernetes.io/component: storage
spec:
  serviceName: quire-storage
  # --peers below names exactly these
  replicas: 3
  # all at once: the group forms when each has heard from all the others, and the first alone would never be ready. An update
  # still goes one by one.
  podManagementPolicy: Parallel
  selector:
    matchLabels: *labels
  template:
    metadata:
      labels: *labels
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "8080"
    spec:
      terminationGracePeriodSeconds: 60
      automountServiceAccountToken: false
      # its variables look like settings: QUIRE_STORAGE_…
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 7101
        runAsGroup: 7101
        fsGroup: 7101
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: *labels
      affinity:
        podAntiAffinity:
          # two of three on one machine would make it the group's single point of failure
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: *labels
      containers:
        - name: quire
          image: quire:latest
          # the pod's ordinal is 0 to 2, the node's number 1 to 3
          command: [sh, -c]
          args:
            - |
              node=$(( ${POD_NAME##*-} + 1 ))
              exec quire storage --node-id "$node" --node-cert "/certs/storage-$node.crt" --node-key "/certs/storage-$node.key"
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: QUIRE_LISTEN
              value: 0.0.0.0:7101
            - name: QUIRE_HTTP
              value: 0.0.0.0:8080
            - name: QUIRE_NODE_CA
              value: /certs/ca.crt
            - name: QUIRE_PEERS
              value: 1=quire-storage-0.quire-storage:7101,2=quire-storage-1.quire-storage:7101,3=quire-storage-2.quire-storage:7101
            - name: QUIRE_DATA_DIR
              value: /var/lib/quire/data
            - name: QUIRE_OBJECT_STORE
              value: s3://quire/production
            - name: QUIRE_CACHE_DISK
              value: 60GiB
          envFrom:
            - secretRef:
                name: quire-object-store
          ports:
            - name: grpc
              containerPort: 7101
            - name: http
              containerPort: 8080
          startupProbe:
            httpGet:
              path: /healthz
              port: http
            periodSeconds: 5
            # replaying the log may take minutes
            failureThreshold: 120
          livenessProbe:
            httpGet:
              path: /healthz
              port: http
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            requests:
              cpu: "2"
              memory: 4Gi
            limits:
              memory: 8Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /var/lib/quire
            - name: certs
              mountPath: /certs
              readOnly: true
            - name: tmp
              mountPath: /tmp
      volumes:
        - name: certs
          secret:
            secretName: quire-storage-certs
        - name: tmp
          emptyDir: {}
  # A lost volume: delete its claim and its pod. The pod comes back with an empty volume, catches up and only then votes; it needs
  # both others for that. One at a time: docs/operating/running.md, "A lost storage node".
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            # cache-disk, and as much again for the log and what is not sealed; commits are refused below 512 MiB free
            storage: 120Gi
