{{- if include "quire.serves" . }}
{{- $serve := .Values.serve }}
{{- $store := .Values.objectStore }}
{{- $self := list . "serve" }}
{{- range $value, $isOn := dict "pages.enabled" .Values.pages.enabled "admin.pod.enabled" .Values.admin.pod.enabled "restore.enabled" .Values.restore.enabled }}
{{- if $isOn }}{{ fail (printf "%s needs storage pods, and serve.enabled runs none" $value) }}{{ end }}
{{- end }}
{{- if and (hasPrefix "file:" $serve.logStore) (not $store.claim) }}{{ fail "serve.logStore: file:///objects needs objectStore.claim" }}{{ end }}
{{- if .Values.strictSizes }}
{{- with include "quire.oversized" . | fromYamlArray }}{{ fail (join " " .) }}{{ end }}
{{- end -}}
{{ include "quire.clientService" . }}
{{- include "quire.networkPolicy" (append $self (list)) }}
---
# It has no disruption budget: with one ready pod, a budget would either allow everything or block every drain.
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "quire.metadata" $self | nindent 2 }}
spec:
  replicas: {{ ternary 2 1 $serve.spare }}
  selector:
    matchLabels:
      {{- include "quire.labels" $self | nindent 6 }}
  # A new pod is ready only after the owner of the log has stopped, so an update stops the old pods without waiting for the new ones.
  strategy:
    rollingUpdate:
      maxSurge: 100%
      maxUnavailable: 100%
  {{- if $serve.spare }}
  # The spare is never ready, which is no failed update. Kubernetes takes this number for no deadline.
  progressDeadlineSeconds: 2147483647
  {{- end }}
  template:
    metadata:
      {{- include "quire.podMetadata" (append $self $serve) | nindent 6 }}
    spec:
      # After the drain, the owner stores its state and releases the log.
      terminationGracePeriodSeconds: {{ add $serve.drainSeconds 60 }}
      {{- with include "quire.serviceAccount" . }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      automountServiceAccountToken: false
      {{- include "quire.pod" (list . $serve) | nindent 6 }}
      {{- include "quire.spread" (concat $self (list "kubernetes.io/hostname" $serve)) | nindent 6 }}
      containers:
        - name: quire
          {{- include "quire.container" (list . $serve) | nindent 10 }}
          args: [serve]
          env:
            {{- $flags := dict "object-store" $store.url "log-store" (include "quire.logStore" .) }}
            {{- $flags = merge $flags (dict "data-dir" "/var/lib/quire/data" "cache-dir" "/var/lib/quire/cache") }}
            {{- $_ := set $flags "drain-timeout" (printf "%ds" (int $serve.drainSeconds)) }}
            {{- $_ := set $flags "spill-limit" (include "quire.spillLimit" $serve.spillVolumeSize) }}
            {{- $flags = merge $flags (include "quire.clientFlags" . | fromYaml) }}
            {{- $flags = merge $flags (include "quire.lakeFlags" . | fromYaml) }}
            {{- include "quire.settings" (list . "serve" $flags $serve) | nindent 12 }}
          {{- with $store.secret }}
          envFrom:
            - secretRef:
                name: {{ quote . }}
          {{- end }}
          ports:
            - name: postgres
              containerPort: 5433
            - name: http
              containerPort: 8080
          {{- include "quire.probes" 60 | nindent 10 }}
          volumeMounts:
            - name: logins
              mountPath: /etc/quire
              readOnly: true
            - name: cache
              mountPath: /var/lib/quire
            - name: tmp
              mountPath: /tmp
            {{- if $store.claim }}
            - name: objects
              mountPath: /objects
            {{- end }}
            {{- include "quire.more" (list (include "quire.lakeMounts" . | fromYamlArray) 12) }}
            {{- include "quire.more" (list $serve.extraVolumeMounts 12) }}
      volumes:
        {{- include "quire.loginVolume" . | nindent 8 }}
        - name: cache
          emptyDir:
            sizeLimit: {{ $serve.cacheVolumeSize }}
        - name: tmp
          emptyDir:
            sizeLimit: {{ $serve.spillVolumeSize }}
        {{- with $store.claim }}
        - name: objects
          persistentVolumeClaim:
            claimName: {{ quote . }}
        {{- end }}
        {{- include "quire.more" (list (include "quire.lakeVolumes" . | fromYamlArray) 8) }}
        {{- include "quire.more" (list $serve.extraVolumes 8) }}
{{- end }}
