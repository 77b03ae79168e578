# Written by `make manifests` from deploy/helm. The steps are in docs/operating/kubernetes.md, "Without Helm".
---
# kubectl exec deployment/quire-admin -- quire admin status
apiVersion: apps/v1
kind: Deployment
metadata:
  name: quire-admin
  labels:
    app.kubernetes.io/name: quire
    app.kubernetes.io/component: admin
    app.kubernetes.io/instance: "quire"
spec:
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: quire
      app.kubernetes.io/component: admin
  template:
    metadata:
      labels:
        app.kubernetes.io/name: quire
        app.kubernetes.io/component: admin
        "app.kubernetes.io/instance": "quire"
    spec:
      # As the first process, `sleep` ignores SIGTERM.
      terminationGracePeriodSeconds: 1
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
              memory: 4Gi
            requests:
              cpu: 100m
              memory: 256Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          command: ["sleep","inf"]
          env:
            - name: QUIRE_OBJECT_STORE
              value: "s3://quire/production"
            # A dry run restores into this directory. The one that the image names is read-only here.
            - name: QUIRE_DATA_DIR
              value: /tmp/dry-run
            - name: QUIRE_STORAGE
              value: quire-storage-0.quire-storage:7101,quire-storage-1.quire-storage:7101,quire-storage-2.quire-storage:7101
            - name: QUIRE_NODE_CA
              value: /certs/ca.crt
            - name: QUIRE_NODE_CERT
              value: /certs/admin.crt
            - name: QUIRE_NODE_KEY
              value: /certs/admin.key
          envFrom:
            - secretRef:
                name: "quire-object-store"
          volumeMounts:
            - name: tmp
              mountPath: /tmp
            - name: certs
              mountPath: /certs
              readOnly: true
      volumes:
        - name: tmp
          emptyDir:
            sizeLimit: 20Gi
        - name: certs
          secret:
            defaultMode: 288 # 0440
            secretName: "quire-admin-certs"
