# Written by `make manifests` from deploy/helm. The steps are in docs/operating/kubernetes.md, "Without Helm".
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  # The name under which the StatefulSet looks for the volume of its first pod.
  name: data-quire-storage-0
  labels:
    app.kubernetes.io/name: quire
    app.kubernetes.io/component: storage
    app.kubernetes.io/instance: "quire"
  annotations:
    helm.sh/resource-policy: keep
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      storage: 120Gi
---
apiVersion: batch/v1
kind: Job
metadata:
  name: quire-restore
  labels:
    app.kubernetes.io/name: quire
    app.kubernetes.io/component: restore
    app.kubernetes.io/instance: "quire"
spec:
  backoffLimit: 0
  template:
    metadata:
      labels:
        app.kubernetes.io/name: quire
        app.kubernetes.io/component: restore
        "app.kubernetes.io/instance": "quire"
    spec:
      restartPolicy: Never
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
          args: ["restore","--old-is-gone"]
          env:
            - name: QUIRE_DATA_DIR
              value: /var/lib/quire/data
            - name: QUIRE_OBJECT_STORE
              value: "s3://quire/production"
          envFrom:
            - secretRef:
                name: "quire-object-store"
          volumeMounts:
            - name: data
              mountPath: /var/lib/quire
      volumes:
        - name: data
          persistentVolumeClaim:
            claimName: data-quire-storage-0
