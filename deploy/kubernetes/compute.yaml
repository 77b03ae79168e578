# Written by `make manifests` from deploy/helm. The steps are in docs/operating/kubernetes.md, "Without Helm".
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: quire-compute
  labels:
    app.kubernetes.io/name: quire
    app.kubernetes.io/component: compute
    app.kubernetes.io/instance: "quire"
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: quire
      app.kubernetes.io/component: compute
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: quire
      ports:
        - port: peer
        - port: postgres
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
  name: quire-compute
  labels:
    app.kubernetes.io/name: quire
    app.kubernetes.io/component: compute
    app.kubernetes.io/instance: "quire"
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: quire
      app.kubernetes.io/component: compute
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: quire-compute
  labels:
    app.kubernetes.io/name: quire
    app.kubernetes.io/component: compute
    app.kubernetes.io/instance: "quire"
spec:
  # The number of replicas is the autoscaler's and the proxies': an upgrade must not undo it.
  selector:
    matchLabels:
      app.kubernetes.io/name: quire
      app.kubernetes.io/component: compute
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  # Proxies learn of a new node before an old one leaves.
  minReadySeconds: 3
  template:
    metadata:
      labels:
        app.kubernetes.io/name: quire
        app.kubernetes.io/component: compute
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
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: quire
              app.kubernetes.io/component: compute
      containers:
        - name: quire
          image: "your-registry.invalid/quire:0.5.0"
          imagePullPolicy: IfNotPresent
          resources:
            limits:
              memory: 16Gi
            requests:
              cpu: "2"
              ephemeral-storage: 10Gi
              memory: 8Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          args: [compute]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: QUIRE_ADMIN_PASSWORD_FILE
              value: "/etc/quire/password"
            - name: QUIRE_CACHE_DIR
              value: "/var/lib/quire/cache"
            - name: QUIRE_CACHE_DISK
              value: "40GiB"
            - name: QUIRE_DRAIN_TIMEOUT
              value: "45s"
            - name: QUIRE_GROUP
              value: "default"
            - name: QUIRE_HBA_FILE
              value: "/etc/quire/hba.conf"
            - name: QUIRE_HTTP
              value: "0.0.0.0:8080"
            - name: QUIRE_LISTEN
              value: "0.0.0.0:5433"
            - name: QUIRE_NODE_CA
              value: "/certs/ca.crt"
            - name: QUIRE_NODE_CERT
              value: "/certs/compute.crt"
            - name: QUIRE_NODE_KEY
              value: "/certs/compute.key"
            - name: QUIRE_NODE_NAME
              value: "$(POD_NAME)"
            - name: QUIRE_PEER_ADVERTISE
              value: "$(POD_IP):7201"
            - name: QUIRE_PEER_LISTEN
              value: "0.0.0.0:7201"
            - name: QUIRE_SPILL_LIMIT
              value: "45000MiB"
            - name: QUIRE_STORAGE
              value: "quire-storage-0.quire-storage:7101,quire-storage-1.quire-storage:7101,quire-storage-2.quire-storage:7101"
          ports:
            - name: postgres
              containerPort: 5433
            - name: peer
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
            - name: logins
              mountPath: /etc/quire
              readOnly: true
            - name: certs
              mountPath: /certs
              readOnly: true
            - name: cache
              mountPath: /var/lib/quire
            - name: tmp
              mountPath: /tmp
      volumes:
        - name: logins
          projected:
            defaultMode: 288 # 0440
            sources:
              - configMap:
                  name: quire-hba
              - secret:
                  name: "quire-password"
                  items:
                    - {key: password, path: password}
        - name: certs
          secret:
            defaultMode: 288 # 0440
            secretName: "quire-compute-certs"
        - name: cache
          emptyDir:
            sizeLimit: 50Gi
        - name: tmp
          emptyDir:
            sizeLimit: 50Gi
---
# It leaves a deployment alone that a proxy has scaled to zero.
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: quire-compute
  labels:
    app.kubernetes.io/name: quire
    app.kubernetes.io/component: compute
    app.kubernetes.io/instance: "quire"
spec:
  scaleTargetRef:
    apiVersion: apps/v1
    kind: Deployment
    name: quire-compute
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
      stabilizationWindowSeconds: 600
