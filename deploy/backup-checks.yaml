# Written by `make manifests` from deploy/helm. The steps are in docs/operating/kubernetes.md, "Without Helm".
---
# It only reads the object store. To run it now: kubectl create job drill --from=cronjob/quire-drill
apiVersion: batch/v1
kind: CronJob
metadata:
  name: quire-drill
  labels:
    app.kubernetes.io/name: quire
    app.kubernetes.io/component: drill
    app.kubernetes.io/instance: "quire"
spec:
  # A CronJob needs a schedule even while it is suspended.
  schedule: "@yearly"
  suspend: true
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # A check that fails must show as a failed job.
      backoffLimit: 0
      template:
        metadata:
          labels:
            app.kubernetes.io/name: quire
            app.kubernetes.io/component: drill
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
                  memory: 4Gi
                requests:
                  cpu: 100m
                  memory: 256Mi
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities:
                  drop: [ALL]
              command: ["quire","restore","--dry-run"]
              env:
                - name: QUIRE_OBJECT_STORE
                  value: "s3://quire/production"
                # A dry run restores into this directory. The one that the image names is read-only here.
                - name: QUIRE_DATA_DIR
                  value: /tmp/dry-run
              envFrom:
                - secretRef:
                    name: "quire-object-store"
              volumeMounts:
                - name: tmp
                  mountPath: /tmp
          volumes:
            - name: tmp
              emptyDir:
                sizeLimit: 20Gi
---
# It only reads the object store. To run it now: kubectl create job verify --from=cronjob/quire-verify
apiVersion: batch/v1
kind: CronJob
metadata:
  name: quire-verify
  labels:
    app.kubernetes.io/name: quire
    app.kubernetes.io/component: verify
    app.kubernetes.io/instance: "quire"
spec:
  # A CronJob needs a schedule even while it is suspended.
  schedule: "@yearly"
  suspend: true
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # A check that fails must show as a failed job.
      backoffLimit: 0
      template:
        metadata:
          labels:
            app.kubernetes.io/name: quire
            app.kubernetes.io/component: verify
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
                  memory: 4Gi
                requests:
                  cpu: 100m
                  memory: 256Mi
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities:
                  drop: [ALL]
              command: ["quire","admin","verify"]
              env:
                - name: QUIRE_OBJECT_STORE
                  value: "s3://quire/production"
                # A dry run restores into this directory. The one that the image names is read-only here.
                - name: QUIRE_DATA_DIR
                  value: /tmp/dry-run
              envFrom:
                - secretRef:
                    name: "quire-object-store"
              volumeMounts:
                - name: tmp
                  mountPath: /tmp
          volumes:
            - name: tmp
              emptyDir:
                sizeLimit: 20Gi
