# Written by `make manifests` from deploy/helm. The steps are in docs/operating/kubernetes.md, "Without Helm".
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: quire-proxy
  labels:
    app.kubernetes.io/name: quire
    app.kubernetes.io/component: proxy
    app.kubernetes.io/instance: "quire"
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: quire
      app.kubernetes.io/component: proxy
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: quire
      ports:
        - port: peer
    - from:
        - namespaceSelector: {}
        - ipBlock:
            cidr: 0.0.0.0/0
      ports:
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
  name: quire-proxy
  labels:
    app.kubernetes.io/name: quire
    app.kubernetes.io/component: proxy
    app.kubernetes.io/instance: "quire"
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: quire
      app.kubernetes.io/component: proxy
---
# Who may connect. The pods read it again without a restart.
apiVersion: v1
kind: ConfigMap
metadata:
  name: quire-hba
  labels:
    app.kubernetes.io/name: quire
    app.kubernetes.io/component: hba
    app.kubernetes.io/instance: "quire"
data:
  hba.conf: |
    host all all all scram-sha-256
---
apiVersion: v1
kind: Service
metadata:
  name: quire
  labels:
    app.kubernetes.io/name: quire
    app.kubernetes.io/component: proxy
    app.kubernetes.io/instance: "quire"
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: quire
    app.kubernetes.io/component: proxy
  ports:
    - name: postgres
      port: 5432
      targetPort: postgres
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: quire-proxy
  labels:
    app.kubernetes.io/name: quire
    app.kubernetes.io/component: proxy
    app.kubernetes.io/instance: "quire"
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: quire
      app.kubernetes.io/component: proxy
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  template:
    metadata:
      labels:
        app.kubernetes.io/name: quire
        app.kubernetes.io/component: proxy
        "app.kubernetes.io/instance": "quire"
      annotations:
        prometheus.io/port: "8080"
        prometheus.io/scrape: "true"
    spec:
      terminationGracePeriodSeconds: 3660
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
              app.kubernetes.io/component: proxy
      containers:
        - name: quire
          image: "your-registry.invalid/quire:0.5.0"
          imagePullPolicy: IfNotPresent
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 500m
              memory: 256Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          args: [proxy]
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
            - name: QUIRE_DRAIN_TIMEOUT
              value: "45s"
            - name: QUIRE_HBA_FILE
              value: "/etc/quire/hba.conf"
            - name: QUIRE_HTTP
              value: "0.0.0.0:8080"
            - name: QUIRE_LINGER
              value: "3600s"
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
            - name: QUIRE_STORAGE
              value: "quire-storage-0.quire-storage:7101,quire-storage-1.quire-storage:7101,quire-storage-2.quire-storage:7101"
            - name: QUIRE_WAKE_TIMEOUT
              value: "5m"
          ports:
            - name: postgres
              containerPort: 5433
            - name: peer
              containerPort: 7201
            - name: http
              containerPort: 8080
          # A new proxy gets clients once it has reached storage. It keeps them while storage is down, and tells them so.
          startupProbe:
            httpGet:
              path: /readyz
              port: http
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 3600
          livenessProbe:
            httpGet:
              path: /healthz
              port: http
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /healthz
              port: http
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 5
          lifecycle:
            preStop:
              exec:
                # Until the service has stopped sending new connections here.
                command: [sleep, "5"]
          volumeMounts:
            - name: logins
              mountPath: /etc/quire
              readOnly: true
            - name: certs
              mountPath: /certs
              readOnly: true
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
