# Written by `make manifests` from deploy/helm. The steps are in docs/operating/kubernetes.md, "Without Helm".
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: quire-storage
  labels:
    app.kubernetes.io/name: quire
    app.kubernetes.io/component: storage
    app.kubernetes.io/instance: "quire"
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: quire
      app.kubernetes.io/component: storage
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: quire
      ports:
        - port: grpc
    - from:
        - namespaceSelector: {}
        - ipBlock:
            cidr: 0.0.0.0/0
      ports:
        - port: http
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: quire-storage
  labels:
    app.kubernetes.io/name: quire
    app.kubernetes.io/component: storage
    app.kubernetes.io/instance: "quire"
spec:
  # Commits go on while one machine is drained.
  minAvailable: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: quire
      app.kubernetes.io/component: storage
---
apiVersion: v1
kind: Service
metadata:
  name: quire-storage
  labels:
    app.kubernetes.io/name: quire
    app.kubernetes.io/component: storage
    app.kubernetes.io/instance: "quire"
spec:
  # A name for each pod: nodes are told apart, never balanced over.
  clusterIP: None
  # A node is ready once the group has a leader and the node votes, and the group needs the names for that.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: quire
    app.kubernetes.io/component: storage
  ports:
    - name: grpc
      port: 7101
    - name: http
      port: 8080
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: quire-storage
  labels:
    app.kubernetes.io/name: quire
    app.kubernetes.io/component: storage
    app.kubernetes.io/instance: "quire"
spec:
  serviceName: quire-storage
  # QUIRE_PEERS below names exactly these.
  replicas: 3
  # The group forms when each has heard from all the others, so the first alone would never be ready. An update still goes one by one.
  podManagementPolicy: Parallel
  # A new pod has a new address, which the others must find before the next one stops. Cluster DNS keeps the old one for up to 30 s.
  minReadySeconds: 35
  selector:
    matchLabels:
      app.kubernetes.io/name: quire
      app.kubernetes.io/component: storage
  template:
    metadata:
      labels:
        app.kubernetes.io/name: quire
        app.kubernetes.io/component: storage
        "app.kubernetes.io/instance": "quire"
      annotations:
        prometheus.io/port: "8080"
        prometheus.io/scrape: "true"
    spec:
      terminationGracePeriodSeconds: 60
      automountServiceAccountToken: false
      # The variables of service links look like settings: QUIRE_STORAGE_…
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 7101
        runAsGroup: 7101
        fsGroup: 7101
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector:
              matchLabels:
                app.kubernetes.io/component: storage
                app.kubernetes.io/name: quire
            topologyKey: kubernetes.io/hostname
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: quire
              app.kubernetes.io/component: storage
      containers:
        - name: quire
          image: "your-registry.invalid/quire:0.5.0"
          imagePullPolicy: IfNotPresent
          resources:
            limits:
              memory: 8Gi
            requests:
              cpu: "2"
              memory: 4Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          # Pods count from 0, nodes from 1.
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
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: QUIRE_CACHE_DISK
              value: "60GiB"
            - name: QUIRE_DATA_DIR
              value: "/var/lib/quire/data"
            - name: QUIRE_HTTP
              value: "0.0.0.0:8080"
            - name: QUIRE_LISTEN
              value: "0.0.0.0:7101"
            - name: QUIRE_NODE_CA
              value: "/certs/ca.crt"
            - name: QUIRE_OBJECT_STORE
              value: "s3://quire/production"
            - name: QUIRE_PEERS
              value: "1=quire-storage-0.quire-storage:7101,2=quire-storage-1.quire-storage:7101,3=quire-storage-2.quire-storage:7101"
          envFrom:
            - secretRef:
                name: "quire-object-store"
          ports:
            - name: grpc
              containerPort: 7101
            - name: http
              containerPort: 8080
          startupProbe:
            httpGet:
              path: /healthz
              port: http
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 600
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
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 5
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
            defaultMode: 288 # 0440
            secretName: "quire-storage-certs"
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 120Gi
