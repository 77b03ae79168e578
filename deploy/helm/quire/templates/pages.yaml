{{- if .Values.pages.enabled }}
{{- $pages := .Values.pages }}
{{- $store := .Values.objectStore }}
{{- $self := list . "pages" }}
{{- if gt (int $pages.minReplicas) (int $pages.maxReplicas) }}
{{- fail "pages: minReplicas is above maxReplicas" }}
{{- end -}}
# The StatefulSet needs a service. Other nodes do not use it: they learn the pods' addresses from storage.
apiVersion: v1
kind: Service
metadata:
  {{- include "quire.metadata" $self | nindent 2 }}
spec:
  clusterIP: None
  selector:
    {{- include "quire.labels" $self | nindent 4 }}
  ports:
    - name: grpc
      port: 7201
    - name: http
      port: 8080
---
{{ include "quire.disruptionBudget" $self }}
{{- include "quire.networkPolicy" (append $self (list "grpc")) }}
---
# Pages are assigned by the pods' names. A StatefulSet keeps them, so a replaced pod moves no pages between the others.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "quire.metadata" $self | nindent 2 }}
spec:
  # The number of replicas is the autoscaler's: an upgrade must not undo it.
  serviceName: {{ .Release.Name }}-pages
  # No pod needs another. An update still goes one by one.
  podManagementPolicy: Parallel
  # Compute nodes learn of a new server before the next one leaves.
  minReadySeconds: 3
  selector:
    matchLabels:
      {{- include "quire.labels" $self | nindent 6 }}
  template:
    metadata:
      {{- include "quire.podMetadata" (append $self $pages) | nindent 6 }}
    spec:
      terminationGracePeriodSeconds: 30
      {{- with $pages.serviceAccount | default (include "quire.serviceAccount" .) }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      automountServiceAccountToken: false
      {{- include "quire.pod" (list . $pages) | nindent 6 }}
      {{- include "quire.spread" (concat $self (list "kubernetes.io/hostname" $pages)) | nindent 6 }}
      containers:
        - name: quire
          {{- include "quire.container" (list . $pages) | nindent 10 }}
          args: [pages]
          env:
            {{- $flags := dict "listen" "0.0.0.0:7201" "advertise" "$(POD_IP):7201" "node-name" "$(POD_NAME)" "http" "0.0.0.0:8080" }}
            {{- $flags = merge $flags (dict "node-ca" "/certs/ca.crt" "node-cert" "/certs/pages.crt" "node-key" "/certs/pages.key") }}
            {{- $flags = merge $flags (dict "storage" (include "quire.storageHosts" .) "object-store" $store.url "cache-dir" "/var/lib/quire/cache") }}
            {{- $flags = merge $flags (include "quire.lakeFlags" . | fromYaml) }}
            {{- include "quire.settings" (list . "pages" $flags $pages) | nindent 12 }}
          {{- with $store.secret }}
          envFrom:
            - secretRef:
                name: {{ quote . }}
          {{- end }}
          ports:
            - name: grpc
              containerPort: 7201
            - name: http
              containerPort: 8080
          {{- include "quire.probes" 60 | nindent 10 }}
          volumeMounts:
            - name: cache
              mountPath: /var/lib/quire
            - name: certs
              mountPath: /certs
              readOnly: true
            - name: tmp
              mountPath: /tmp
            {{- if $store.claim }}
            - name: objects
              mountPath: /objects
            {{- end }}
            {{- include "quire.more" (list (include "quire.lakeMounts" . | fromYamlArray) 12) }}
            {{- include "quire.more" (list $pages.extraVolumeMounts 12) }}
      volumes:
        - name: cache
          emptyDir:
            sizeLimit: {{ $pages.cacheVolumeSize }}
        {{- include "quire.certificateVolume" $self | nindent 8 }}
        - name: tmp
          emptyDir: {}
        {{- with $store.claim }}
        - name: objects
          persistentVolumeClaim:
            claimName: {{ quote . }}
        {{- end }}
        {{- include "quire.more" (list (include "quire.lakeVolumes" . | fromYamlArray) 8) }}
        {{- include "quire.more" (list $pages.extraVolumes 8) }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  {{- include "quire.metadata" $self | nindent 2 }}
spec:
  scaleTargetRef:
    apiVersion: apps/v1
    kind: StatefulSet
    name: {{ .Release.Name }}-pages
  minReplicas: {{ $pages.minReplicas }}
  maxReplicas: {{ $pages.maxReplicas }}
  metrics:
    - type: Resource
      resource:
        name: cpu
        target:
          type: Utilization
          averageUtilization: {{ $pages.targets.cpuPercent }}
  behavior:
    scaleDown:
      stabilizationWindowSeconds: {{ $pages.scaleDownSeconds }}
{{- end }}
