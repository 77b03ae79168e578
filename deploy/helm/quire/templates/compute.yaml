{{- if not (include "quire.serves" .) }}
{{- range $name, $group := include "quire.groups" . | fromYaml }}
{{- $self := list $ (include "quire.component" $name) }}
{{- $targets := $group.targets }}
{{- if gt (int $group.minReplicas) (int $group.maxReplicas) }}
{{- fail (printf "group %s: minReplicas is above maxReplicas" $name) }}
{{- end }}
{{- if not (or $targets.queuedQueries $targets.runningQueries $targets.sessionsPercent $targets.cpuPercent) }}
{{- fail (printf "group %s: all targets are 0; for a fixed size, make minReplicas and maxReplicas equal" $name) }}
{{- end }}
---
{{ include "quire.disruptionBudget" $self }}
{{- include "quire.networkPolicy" (append $self (list "peer" "postgres")) }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "quire.metadata" $self | nindent 2 }}
spec:
  # The number of replicas is the autoscaler's and the proxies': an upgrade must not undo it.
  selector:
    matchLabels:
      {{- include "quire.labels" $self | nindent 6 }}
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  # Proxies learn of a new node before an old one leaves.
  minReadySeconds: 3
  template:
    metadata:
      {{- include "quire.podMetadata" (append $self $group) | nindent 6 }}
    spec:
      terminationGracePeriodSeconds: {{ add $group.drainSeconds 15 }}
      automountServiceAccountToken: false
      {{- include "quire.pod" (list $ $group) | nindent 6 }}
      {{- include "quire.spread" (concat $self (list "kubernetes.io/hostname" $group)) | nindent 6 }}
      containers:
        - name: quire
          {{- include "quire.container" (list $ $group) | nindent 10 }}
          args: [compute]
          env:
            {{- $flags := dict "group" $name "cache-dir" "/var/lib/quire/cache" "drain-timeout" (printf "%ds" (int $group.drainSeconds)) }}
            {{- $_ := set $flags "spill-limit" (include "quire.spillLimit" $group.spillVolumeSize) }}
            {{- $flags = merge $flags (include "quire.sessionFlags" $ | fromYaml) }}
            {{- include "quire.settings" (list $ "compute" $flags $group) | nindent 12 }}
          ports:
            {{- include "quire.sessionPorts" $ | nindent 12 }}
          {{- include "quire.probes" 60 | nindent 10 }}
          volumeMounts:
            {{- include "quire.sessionMounts" $ | nindent 12 }}
            - name: cache
              mountPath: /var/lib/quire
            - name: tmp
              mountPath: /tmp
            {{- include "quire.more" (list $group.extraVolumeMounts 12) }}
      volumes:
        {{- include "quire.sessionVolumes" $ | nindent 8 }}
        - name: cache
          emptyDir:
            sizeLimit: {{ $group.cacheVolumeSize }}
        - name: tmp
          emptyDir:
            sizeLimit: {{ $group.spillVolumeSize }}
        {{- include "quire.more" (list $group.extraVolumes 8) }}
---
# It leaves a deployment alone that a proxy has scaled to zero.
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  {{- include "quire.metadata" $self | nindent 2 }}
spec:
  scaleTargetRef:
    apiVersion: apps/v1
    kind: Deployment
    name: {{ $.Release.Name }}-{{ last $self }}
  minReplicas: {{ $group.minReplicas }}
  maxReplicas: {{ $group.maxReplicas }}
  metrics:
    {{- /* An autoscaler does not scale down while one of its metrics is missing. */}}
    {{- $onlyCpu := and $targets.cpuPercent (include "quire.lacksMetricsAdapter" $) }}
    {{- $gauges := dict "quire_sql_queries_queued" $targets.queuedQueries "quire_sql_queries_running" $targets.runningQueries }}
    {{- with $targets.sessionsPercent }}
    {{- /* 500 is the default of --max-connections. */}}
    {{- $_ := set $gauges "quire_pg_connections" (div (mul (get $group.settings "max-connections" | default 500) .) 100 | max 1) }}
    {{- end }}
    {{- range $metric, $target := $gauges }}
    {{- if and $target (not $onlyCpu) }}
    - type: Pods
      pods:
        metric:
          name: {{ $metric }}
        target:
          type: AverageValue
          averageValue: {{ quote $target }}
    {{- end }}
    {{- end }}
    {{- with $targets.cpuPercent }}
    - type: Resource
      resource:
        name: cpu
        target:
          type: Utilization
          averageUtilization: {{ . }}
    {{- end }}
  behavior:
    scaleDown:
      stabilizationWindowSeconds: {{ $group.scaleDownSeconds }}
{{- end }}
{{- end }}
