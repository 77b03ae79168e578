# Written by `make manifests` from deploy/helm. The steps are in docs/operating/kubernetes.md, "Without Helm".
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: quire-pages
  labels:
    app.kubernetes.io/name: quire
    app.kubernetes.io/component: pages
    app.kubernetes.io/instance: "quire"
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: quire
      app.kubernetes.io/component: pages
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
  name: quire-pages
  labels:
    app.kubernetes.io/name: quire
    app.kubernetes.io/component: pages
    app.kubernetes.io/instance: "quire"
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: quire
      app.kubernetes.io/component: pages
---
# The StatefulSet needs a service. Other nodes do not use it: they learn the pods' addresses from storage.
apiVersion: v1
kind: Service
metadata:
  name: quire-pages
  labels:
    app.kubernetes.io/name: quire
    app.kubernetes.io/component: pages
    app.kubernetes.io/instance: "quire"
spec:
  clusterIP: None
  selector:
    app.kubernetes.io/name: quire
    app.kubernetes.io/component: pages
  ports:
    - name: grpc
      port: 7201
    - name: http
      port: 8080
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: quire-pages
  labels:
    app.kubernetes.io/name: quire
    app.kubernetes.io/component: pages
    app.kubernetes.io/instance: "quire"
spec:
  scaleTargetRef:
    apiVersion: apps/v1
    kind: StatefulSet
    name: quire-pages
  minReplicas: 2
  maxReplicas: 8
  metrics:
    - type: Resource
      resource:
        name: cpu
        target:
          type: Utilization
          averageUtilization: 70
  behavior:
    scaleDown:
      stabilizationWindowSeconds: 1800
---
# Pages are assigned by the pods' names. A StatefulSet keeps them, so a replaced pod moves no pages between the others.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: quire-pages
  labels:
    app.kubernetes.io/name: quire
    app.kubernetes.io/component: pages
    app.kubernetes.io/instance: "quire"
spec:
  # The number of replicas is the autoscaler's: an upgrade must not undo it.
  serviceName: quire-pages
  # No pod needs another. An update still goes one by one.
  podManagementPolicy: Parallel
  # Compute nodes learn of a new server before the next one leaves.
  minReadySeconds: 3
  selector:
    matchLabels:
      app.kubernetes.io/name: quire
      app.kubernetes.io/component: pages
  template:
    metadata:
      labels:
        app.kubernetes.io/name: quire
        app.kubernetes.io/component: pages
        "app.kubernetes.io/instance": "quire"
      annotations:
        prometheus.io/port: "8080"
        prometheus.io/scrape: "true"
    spec:
      terminationGracePeriodSeconds: 30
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
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: quire
              app.kubernetes.io/component: pages
      containers:
        - name: quire
          image: "your-registry.invalid/quire:0.5.0"
          imagePullPolicy: IfNotPresent
          resources:
            limits:
              memory: 8Gi
            requests:
              cpu: "2"
              ephemeral-storage: 10Gi
              memory: 4Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          args: [pages]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: QUIRE_ADVERTISE
              value: "$(POD_IP):7201"
            - name: QUIRE_CACHE_DIR
              value: "/var/lib/quire/cache"
            - name: QUIRE_CACHE_DISK
              value: "80GiB"
            - name: QUIRE_HTTP
              value: "0.0.0.0:8080"
            - name: QUIRE_JOB_MEMORY
              value: "2GiB"
            - name: QUIRE_LISTEN
              value: "0.0.0.0:7201"
            - name: QUIRE_NODE_CA
              value: "/certs/ca.crt"
            - name: QUIRE_NODE_CERT
              value: "/certs/pages.crt"
            - name: QUIRE_NODE_KEY
              value: "/certs/pages.key"
            - name: QUIRE_NODE_NAME
              value: "$(POD_NAME)"
            - name: QUIRE_OBJECT_STORE
              value: "s3://quire/production"
            - name: QUIRE_STORAGE
              value: "quire-storage-0.quire-storage:7101,quire-storage-1.quire-storage:7101,quire-storage-2.quire-storage:7101"
          envFrom:
            - secretRef:
                name: "quire-object-store"
          ports:
            - name: grpc
              containerPort: 7201
            - name: http
              containerPort: 8080
          startupProbe:
            httpGet:
              path: /healthz
              port: http
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 60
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
            - name: cache
              mountPath: /var/lib/quire
            - name: certs
              mountPath: /certs
              readOnly: true
            - name: tmp
              mountPath: /tmp
      volumes:
        - name: cache
          emptyDir:
            sizeLimit: 100Gi
        - name: certs
          secret:
            defaultMode: 288 # 0440
            secretName: "quire-pages-certs"
        - name: tmp
          emptyDir: {}
