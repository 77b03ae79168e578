{{- $monitor := .Values.prometheus.podMonitor }}
{{- $rules := .Values.prometheus.rules }}
{{- if $monitor.enabled }}
{{- $components := list "storage" "pages" "proxy" }}
{{- range keys .Values.groups | sortAlpha }}
{{- $components = append $components (include "quire.component" .) }}
{{- end }}
{{- if include "quire.serves" . }}
{{- $components = list "serve" }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- merge (dict "app.kubernetes.io/name" .Release.Name) $monitor.labels (dict "app.kubernetes.io/instance" .Release.Name) | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ .Release.Name }}
    matchExpressions:
      - key: app.kubernetes.io/component
        operator: In
        values: {{ toJson $components }}
  podMetricsEndpoints:
    - port: http
      interval: {{ $monitor.interval }}
      relabelings:
        # The jobs that the rules expect. All groups are in quire-compute.
        - sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_component]
          regex: (storage|pages|proxy|compute|serve).*
          targetLabel: job
          replacement: quire-$1
        # A group that sleeps has no pods, so every target should answer.
        - targetLabel: always_on
          replacement: "true"
        - sourceLabels: [__meta_kubernetes_pod_name]
          targetLabel: instance
{{- end }}
{{- if $rules.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- merge (dict "app.kubernetes.io/name" .Release.Name) $rules.labels (dict "app.kubernetes.io/instance" .Release.Name) | toYaml | nindent 4 }}
spec:
  {{- .Files.Get "files/rules.yaml" | fromYaml | toYaml | nindent 2 }}
{{- end }}
