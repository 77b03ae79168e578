# Compute nodes: stateless, any number. The autoscaler goes by CPU; a new node fills its cache from storage.
apiVersion: v1
kind: Service
metadata:
  name: quire
  labels: &labels
    app.kubernetes.io/name: quire
    app.kubernetes.io/component: compute
spec:
  # inside the cluster only: before it is reached from outside, give it a certificate too (docs/operating/passwords.md)
  type: ClusterIP
  # A cancel request is a connection of its own, and must reach the node that has the session. The timeout is the longest allowed.
  sessionAffinity: ClientIP
  sessionAffinityConfig:
    clientIP:
      timeoutSeconds: 86400
  selector: *labels
  ports:
    - name: postgres
      port: 5432
      targetPort: postgres
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: quire-compute
  labels: &labels
    app.kubernetes.io/name: quire
    app.kubernetes.io/component: compute
spec:
  maxUnavailable: 1
  selector:
    matchLabels: *labels
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: quire-compute
  labels: &labels
    app.kubernetes.io/name: quire
    app.kubernetes.io/component: compute
spec:
  # no number of replicas here: it is the autoscaler's, and applying this file again must not undo it
  selector:
    matchLabels: *labels
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  template:
    metadata:
      labels: *labels
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "8080"
    spec:
      terminationGracePeriodSeconds: 60
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 7101
        runAsGroup: 7101
        fsGroup: 7101
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: *labels
      containers:
        - name: quire
          image: quire:latest
          args: [compute]
          env:
            - name: QUIRE_LISTEN
              value: 0.0.0.0:5433
            - name: QUIRE_HTTP
              value: 0.0.0.0:8080
            - name: QUIRE_STORAGE
              value: quire-storage-0.quire-storage:7101,quire-storage-1.quire-storage:7101,quire-storage-2.quire-storage:7101
            - name: QUIRE_NODE_CA
              value: /certs/ca.crt
            - name: QUIRE_NODE_CERT
              value: /certs/compute.crt
            - name: QUIRE_NODE_KEY
              value: /certs/compute.key
            # the password of role quire
            - name: QUIRE_ADMIN_PASSWORD_FILE
              value: /etc/quire/password
            - name: QUIRE_CACHE_DIR
              value: /var/lib/quire/cache
            # decoded pages and queries together, well below the container's memory
            - name: QUIRE_MEMORY_LIMIT
              value: 12GiB
            # below the size of the volume
            - name: QUIRE_CACHE_DISK
              value: 40GiB
          ports:
            - name: postgres
              containerPort: 5433
            - name: http
              containerPort: 8080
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
          lifecycle:
            preStop:
              exec:
                # until the service has stopped sending new connections here
                command: [sleep, "5"]
          resources:
            requests:
              cpu: "2"
              memory: 8Gi
            limits:
              memory: 16Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: cache
              mountPath: /var/lib/quire
            - name: tmp
              mountPath: /tmp
            - name: password
              mountPath: /etc/quire
              readOnly: true
            - name: certs
              mountPath: /certs
              readOnly: true
      volumes:
        - name: password
          secret:
            secretName: quire-password
        - name: certs
          secret:
            secretName: quire-compute-certs
        - name: cache
          emptyDir:
            sizeLimit: 50Gi
        # where big sorts and joins spill
        - name: tmp
          emptyDir:
            sizeLimit: 50Gi
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: quire-compute
  labels: &labels
    app.kubernetes.io/name: quire
    app.kubernetes.io/component: compute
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
      # a removed node takes its cache and its sessions with it
      stabilizationWindowSeconds: 600
