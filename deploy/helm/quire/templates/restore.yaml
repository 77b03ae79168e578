{{- if .Values.restore.enabled }}
{{- $storage := .Values.storage }}
{{- if has "--dry-run" .Values.restore.args }}
{{- fail (printf "restore.args: for a dry run, use kubectl create job drill --from=cronjob/%s-drill" .Release.Name) }}
{{- end }}
{{- $store := .Values.objectStore -}}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  # The name under which the StatefulSet looks for the volume of its first pod.
  name: data-{{ .Release.Name }}-storage-0
  labels:
    {{- include "quire.objectLabels" (list . "storage") | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
spec:
  {{- include "quire.storageClaim" . | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "quire.metadata" (list . "restore") | nindent 2 }}
spec:
  backoffLimit: 0
  template:
    metadata:
      {{- include "quire.podLabels" (list . "restore" $storage) | nindent 6 }}
    spec:
      restartPolicy: Never
      {{- with include "quire.serviceAccount" . }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      automountServiceAccountToken: false
      {{- include "quire.pod" (list . $storage) | nindent 6 }}
      containers:
        - name: quire
          {{- include "quire.container" (list . $storage) | nindent 10 }}
          args: {{ concat (list "restore" "--old-is-gone") .Values.restore.args | toJson }}
          env:
            - name: QUIRE_DATA_DIR
              value: /var/lib/quire/data
            - name: QUIRE_OBJECT_STORE
              value: {{ quote $store.url }}
            {{- with include "quire.logStore" . }}
            - name: QUIRE_LOG_STORE
              value: {{ quote . }}
            {{- end }}
            {{- include "quire.more" (list $storage.env 12) }}
          {{- with $store.secret }}
          envFrom:
            - secretRef:
                name: {{ quote . }}
          {{- end }}
          volumeMounts:
            - name: data
              mountPath: /var/lib/quire
            {{- if $store.claim }}
            - name: objects
              mountPath: /objects
            {{- end }}
            {{- include "quire.more" (list $storage.extraVolumeMounts 12) }}
      volumes:
        - name: data
          persistentVolumeClaim:
            claimName: data-{{ .Release.Name }}-storage-0
        {{- with $store.claim }}
        - name: objects
          persistentVolumeClaim:
            claimName: {{ quote . }}
        {{- end }}
        {{- include "quire.more" (list $storage.extraVolumes 8) }}
{{- end }}
