{{/*
The template of a pod for the operator's commands. Takes (list $ COMPONENT COMMAND).
Only the component `admin` gets the admin certificate, and may write to a claim with objects. The others are jobs.
*/}}
{{- define "quire.adminPod" -}}
{{- $root := index . 0 }}
{{- $isJob := ne (index . 1) "admin" }}
{{- $store := $root.Values.objectStore }}
{{- $storage := $root.Values.storage }}
{{- if include "quire.serves" $root }}{{ $storage = $root.Values.serve }}{{ end }}
{{- /* Not `affinity`: it may keep pods off the machines that have a storage pod. */}}
{{- $values := set (pick $storage "image" "podLabels" "nodeSelector" "tolerations") "resources" $root.Values.admin.resources -}}
metadata:
  {{- include "quire.podLabels" (list $root (index . 1) $values) | nindent 2 }}
  {{- with $storage.podAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- if $isJob }}
  restartPolicy: Never
  {{- else }}
  # As the first process, `sleep` ignores SIGTERM.
  terminationGracePeriodSeconds: 1
  {{- end }}
  {{- with include "quire.serviceAccount" $root }}
  serviceAccountName: {{ quote . }}
  {{- end }}
  automountServiceAccountToken: false
  {{- include "quire.pod" (list $root $values) | nindent 2 }}
  containers:
    - name: quire
      {{- include "quire.container" (list $root $values) | nindent 6 }}
      command: {{ toJson (index . 2) }}
      env:
        - name: QUIRE_OBJECT_STORE
          value: {{ quote $store.url }}
        {{- with include "quire.logStore" $root }}
        - name: QUIRE_LOG_STORE
          value: {{ quote . }}
        {{- end }}
        # A dry run restores into this directory. The one that the image names is read-only here.
        - name: QUIRE_DATA_DIR
          value: /tmp/dry-run
        {{- if not $isJob }}
        - name: QUIRE_STORAGE
          value: {{ include "quire.storageHosts" $root }}
        - name: QUIRE_NODE_CA
          value: /certs/ca.crt
        - name: QUIRE_NODE_CERT
          value: /certs/admin.crt
        - name: QUIRE_NODE_KEY
          value: /certs/admin.key
        {{- end }}
        {{- include "quire.more" (list $storage.env 8) }}
      {{- with $store.secret }}
      envFrom:
        - secretRef:
            name: {{ quote . }}
      {{- end }}
      volumeMounts:
        - name: tmp
          mountPath: /tmp
        {{- if not $isJob }}
        - name: certs
          mountPath: /certs
          readOnly: true
        {{- end }}
        {{- if $store.claim }}
        - name: objects
          mountPath: /objects
          readOnly: {{ $isJob }}
        {{- end }}
        {{- include "quire.more" (list $storage.extraVolumeMounts 8) }}
  volumes:
    - name: tmp
      emptyDir:
        sizeLimit: {{ $root.Values.admin.volumeSize }}
    {{- if not $isJob }}
    {{- include "quire.certificateVolume" (list $root "admin") | nindent 4 }}
    {{- end }}
    {{- with $store.claim }}
    - name: objects
      persistentVolumeClaim:
        claimName: {{ quote . }}
    {{- end }}
    {{- include "quire.more" (list $storage.extraVolumes 4) }}
{{- end }}
