# Restores a lost database into a new volume for the first storage pod of deploy/kubernetes. The steps are in docs/operating/backup.md.
#
# This file is not in deploy/kubernetes, so that `kubectl apply -f deploy/kubernetes` does not run it. Image, user, QUIRE_OBJECT_STORE and the
# volume must be as in storage.yaml there.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  # the name under which the StatefulSet looks for the volume of its first pod
  name: data-quire-storage-0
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
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 7101
        runAsGroup: 7101
        fsGroup: 7101
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: quire
          image: quire:latest
          command: [quire, restore, --old-is-gone]
          env:
            - name: QUIRE_DATA_DIR
              value: /var/lib/quire/data
            - name: QUIRE_OBJECT_STORE
              value: s3://quire/production
          envFrom:
            - secretRef:
                name: quire-object-store
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /var/lib/quire
      volumes:
        - name: data
          persistentVolumeClaim:
            claimName: data-quire-storage-0
