{{- if not (include "quire.serves" .) }}
{{- $proxy := .Values.proxy }}
{{- $self := list . "proxy" }}
{{- /* The deployments of the groups that sleep: their names, GROUP=NAME and GROUP=MAX_REPLICAS. */}}
{{- $names := list }}
{{- $pairs := list }}
{{- $maxima := list }}
{{- range $name, $group := include "quire.groups" . | fromYaml }}
{{- if $group.sleeps }}
{{- $names = append $names (printf "%s-%s" $.Release.Name (include "quire.component" $name)) }}
{{- $pairs = append $pairs (printf "%s=%s" $name (last $names)) }}
{{- $maxima = append $maxima (printf "%s=%d" $name (int $group.maxReplicas)) }}
{{- end }}
{{- end -}}
{{ include "quire.clientService" . }}
{{- if $names }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "quire.metadata" $self | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "quire.metadata" $self | nindent 2 }}
rules:
  - apiGroups: [apps]
    resources: [deployments/scale]
    resourceNames: {{ toJson $names }}
    verbs: [get, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "quire.metadata" $self | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ .Release.Name }}-proxy
subjects:
  - kind: ServiceAccount
    name: {{ .Release.Name }}-proxy
    namespace: {{ .Release.Namespace | quote }}
{{- end }}
---
{{ include "quire.disruptionBudget" $self }}
{{- include "quire.networkPolicy" (append $self (list "peer")) }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "quire.metadata" $self | nindent 2 }}
spec:
  replicas: {{ $proxy.replicas }}
  selector:
    matchLabels:
      {{- include "quire.labels" $self | nindent 6 }}
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  template:
    metadata:
      {{- include "quire.podMetadata" (append $self $proxy) | nindent 6 }}
    spec:
      terminationGracePeriodSeconds: {{ add $proxy.lingerSeconds $proxy.drainSeconds 15 }}
      {{- if $names }}
      serviceAccountName: {{ .Release.Name }}-proxy
      {{- end }}
      automountServiceAccountToken: {{ not (empty $names) }}
      {{- include "quire.pod" (list . $proxy) | nindent 6 }}
      {{- include "quire.spread" (concat $self (list "kubernetes.io/hostname" $proxy)) | nindent 6 }}
      containers:
        - name: quire
          {{- include "quire.container" (list . $proxy) | nindent 10 }}
          args: [proxy]
          env:
            {{- $flags := dict "linger" (printf "%ds" (int $proxy.lingerSeconds)) "drain-timeout" (printf "%ds" (int $proxy.drainSeconds)) }}
            {{- $flags = merge $flags (dict "wake-timeout" $proxy.wakeTimeout) (include "quire.sessionFlags" . | fromYaml) }}
            {{- if $names }}
            {{- $flags = merge $flags (dict "deployments" (join "," $pairs) "max-replicas" (join "," $maxima) "sleep-after" $proxy.sleepAfter) }}
            {{- end }}
            {{- include "quire.settings" (list . "proxy" $flags $proxy) | nindent 12 }}
          ports:
            {{- include "quire.sessionPorts" . | nindent 12 }}
          # A new proxy gets clients once it has reached storage. It keeps them while storage is down, and tells them so.
          {{- include "quire.probesAt" (list 3600 "/readyz" "/healthz") | nindent 10 }}
          lifecycle:
            preStop:
              exec:
                # Until the service has stopped sending new connections here.
                command: [sleep, "5"]
          volumeMounts:
            {{- include "quire.sessionMounts" . | nindent 12 }}
            {{- include "quire.more" (list $proxy.extraVolumeMounts 12) }}
      volumes:
        {{- include "quire.sessionVolumes" . | nindent 8 }}
        {{- include "quire.more" (list $proxy.extraVolumes 8) }}
{{- end }}
