{{/*
The labels that select a component's pods. Takes (list $ COMPONENT).
Selectors cannot change, and installations of deploy/kubernetes have exactly these two.
*/}}
{{- define "quire.labels" -}}
app.kubernetes.io/name: {{ (index . 0).Release.Name }}
app.kubernetes.io/component: {{ index . 1 }}
{{- end }}

{{/* The labels of a component's objects, which no selector may use. Takes (list $ COMPONENT). */}}
{{- define "quire.objectLabels" -}}
{{ include "quire.labels" . }}
app.kubernetes.io/instance: {{ (index . 0).Release.Name | quote }}
{{- end }}

{{/* Not empty if the release runs `quire serve`. With --reuse-values, the values of an older chart have no `serve`. */}}
{{- define "quire.serves" -}}
{{ if (.Values.serve).enabled }}true{{ end }}
{{- end }}

{{/* The component to which clients connect. */}}
{{- define "quire.entry" -}}
{{ if include "quire.serves" . }}serve{{ else }}proxy{{ end }}
{{- end }}

{{/* The service account of the pods that reach the object store, or nothing. */}}
{{- define "quire.serviceAccount" -}}
{{- $named := (ternary .Values.serve .Values.storage (not (empty (include "quire.serves" .)))).serviceAccount }}
{{- if $named }}{{ $named }}{{ else if (.Values.serviceAccount).create }}{{ .Release.Name }}-objects{{ end }}
{{- end }}

{{/* The URL of the log store, or nothing if the log is on disks. */}}
{{- define "quire.logStore" -}}
{{- if include "quire.serves" . }}{{ .Values.serve.logStore | default .Values.objectStore.url }}
{{- else }}{{ get .Values.storage.settings "log-store" }}{{ end }}
{{- end }}

{{/* Name and labels of a component's object. Takes (list $ COMPONENT). */}}
{{- define "quire.metadata" -}}
name: {{ (index . 0).Release.Name }}-{{ index . 1 }}
labels:
  {{- include "quire.objectLabels" . | nindent 2 }}
{{- end }}

{{/* The component of a group of compute nodes. Takes the group's name. */}}
{{- define "quire.component" -}}
compute{{ if ne . "default" }}-{{ . }}{{ end }}
{{- end }}

{{/* All groups, each with every key of `compute`, as YAML. */}}
{{- define "quire.groups" -}}
{{- $groups := dict }}
{{- range $name, $own := .Values.groups }}
{{- $_ := set $groups $name (mergeOverwrite (deepCopy $.Values.compute) $own) }}
{{- end }}
{{- toYaml $groups }}
{{- end }}

{{/* Not empty if the cluster reports processor time and has no metrics adapter. Without a cluster, Helm knows of neither. */}}
{{- define "quire.lacksMetricsAdapter" -}}
{{- $apis := .Capabilities.APIVersions }}
{{- if and ($apis.Has "metrics.k8s.io/v1beta1") (not ($apis.Has "custom.metrics.k8s.io/v1beta1")) (not ($apis.Has "custom.metrics.k8s.io/v1beta2")) }}true{{ end }}
{{- end }}

{{- define "quire.storageHost" -}}
{{ (index . 0).Release.Name }}-storage-{{ index . 1 }}.{{ (index . 0).Release.Name }}-storage:7101
{{- end }}

{{/* The addresses of all storage nodes, with commas between them. */}}
{{- define "quire.storageHosts" -}}
{{- $hosts := list }}
{{- range until (int .Values.storage.replicas) }}
{{- $hosts = append $hosts (include "quire.storageHost" (list $ .)) }}
{{- end -}}
{{ join "," $hosts }}
{{- end }}

{{/* A pod's labels. Takes (list $ COMPONENT VALUES). */}}
{{- define "quire.podLabels" -}}
labels:
  {{- include "quire.labels" . | nindent 2 }}
  {{- range $label, $value := merge (dict) ((index . 2).podLabels | default dict) (dict "app.kubernetes.io/instance" (index . 0).Release.Name) }}
  {{- if has $label (list "app.kubernetes.io/name" "app.kubernetes.io/component") }}
  {{- fail (printf "podLabels: the chart sets %s itself" $label) }}
  {{- end }}
  {{ quote $label }}: {{ quote $value }}
  {{- end }}
{{- end }}

{{/* A node's labels and annotations. Takes (list $ COMPONENT VALUES). */}}
{{- define "quire.podMetadata" -}}
{{ include "quire.podLabels" . }}
annotations:
  {{- merge (dict) (index . 2).podAnnotations (dict "prometheus.io/scrape" "true" "prometheus.io/port" "8080") | toYaml | nindent 2 }}
{{- end }}

{{/* What all pods have. Takes (list $ VALUES). */}}
{{- define "quire.pod" -}}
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
{{- with (index . 0).Values.imagePullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- with (index . 1).nodeSelector }}
nodeSelector:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with (index . 1).tolerations }}
tolerations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with (index . 1).affinity }}
affinity:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with (index . 1).priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- end }}

{{/* The items of a list of the values, to append to one of the chart. Takes (list ITEMS INDENT). */}}
{{- define "quire.more" -}}
{{- with index . 0 }}{{ toYaml . | nindent (index $ 1) }}{{ end }}
{{- end }}

{{/* Takes (list $ COMPONENT TOPOLOGY_KEY VALUES). */}}
{{- define "quire.spread" -}}
topologySpreadConstraints:
  {{- with (index . 3).topologySpreadConstraints }}
  {{- toYaml . | nindent 2 }}
  {{- else }}
  {{- $keys := list (index . 2) }}
  {{- if (index . 0).Values.spreadByZone }}
  {{- $keys = append $keys "topology.kubernetes.io/zone" | uniq }}
  {{- end }}
  {{- range $keys }}
  - maxSkew: 1
    topologyKey: {{ . }}
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels:
        {{- include "quire.labels" $ | nindent 8 }}
  {{- end }}
  {{- end }}
{{- end }}

{{/* What all containers have. Takes (list $ VALUES). */}}
{{- define "quire.container" -}}
image: {{ (index . 1).image | default (index . 0).Values.image | quote }}
imagePullPolicy: {{ (index . 0).Values.imagePullPolicy }}
resources:
  {{- include "quire.resources" (index . 1) | nindent 2 }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}

{{/* Takes the seconds that a start may last. */}}
{{- define "quire.probes" -}}
{{ include "quire.probesAt" (list . "/healthz" "/readyz") }}
{{- end }}

{{/* Takes (list SECONDS_OF_A_START STARTUP_PATH READINESS_PATH). */}}
{{- define "quire.probesAt" -}}
startupProbe:
  httpGet:
    path: {{ index . 1 }}
    port: http
  periodSeconds: 1
  timeoutSeconds: 5
  failureThreshold: {{ index . 0 }}
livenessProbe:
  httpGet:
    path: /healthz
    port: http
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 6
readinessProbe:
  httpGet:
    path: {{ index . 2 }}
    port: http
  periodSeconds: 2
  timeoutSeconds: 5
  failureThreshold: 5
{{- end }}

{{/* A node's environment: flags as variables, and then `env`. Takes (list $ ROLE FLAGS_OF_THE_CHART VALUES). */}}
{{- define "quire.settings" -}}
{{- $role := index . 1 }}
{{- $ours := index . 2 }}
{{- $values := index . 3 }}
{{- $known := get ((index . 0).Files.Get "files/settings.json" | fromJson) $role }}
{{- $theirs := keys $values.settings }}
{{- range $values.env }}
{{- if hasPrefix "QUIRE_" .name }}
{{- $theirs = append $theirs (trimPrefix "QUIRE_" .name | lower | replace "_" "-") }}
{{- end }}
{{- end }}
{{- if ne (len $theirs) (len (uniq $theirs)) }}{{ fail (printf "%s: a setting is given twice, in settings and env" $role) }}{{ end }}
{{- range $flag := sortAlpha $theirs }}
{{- if hasKey $ours $flag }}{{ fail (printf "settings: the chart sets %s itself" $flag) }}{{ end }}
{{- /* check-plans is a switch for tests, which no flag has. */}}
{{- if not (has $flag (append $known "check-plans")) }}
{{- fail (printf "settings: `quire %s` has no setting %s; it has %s" $role $flag (join ", " $known)) }}
{{- end }}
{{- end -}}
- name: POD_NAME
  valueFrom:
    fieldRef:
      fieldPath: metadata.name
- name: POD_IP
  valueFrom:
    fieldRef:
      fieldPath: status.podIP
{{- range $flag, $value := merge (dict) $ours $values.settings }}
- name: QUIRE_{{ $flag | upper | replace "-" "_" }}
  {{- /* Helm would print a large number with an exponent. */}}
  value: {{ kindIs "float64" $value | ternary (toJson $value) $value | quote }}
{{- end }}
{{- include "quire.more" (list $values.env 0) }}
{{- end }}

{{/* About nine tenths of a volume's size, in the next smaller unit: Kubernetes evicts a pod that writes more than a volume's sizeLimit. */}}
{{- define "quire.spillLimit" -}}
{{- $smaller := get (dict "M" "K" "G" "M" "T" "G") (regexFind "[MGT]" .) -}}
{{ mul (regexFind "^[0-9]+" . | atoi) 900 }}{{ $smaller }}{{ if hasSuffix "i" . }}i{{ end }}B
{{- end }}

{{/* What follows is for the pods that take sessions: compute nodes and proxies. Their common flags, as YAML. */}}
{{- define "quire.sessionFlags" -}}
storage: {{ include "quire.storageHosts" . }}
peer-listen: 0.0.0.0:7201
peer-advertise: $(POD_IP):7201
node-ca: /certs/ca.crt
node-cert: /certs/compute.crt
node-key: /certs/compute.key
{{ include "quire.clientFlags" . }}
{{- end }}

{{/* The flags of the ports for clients, as YAML. */}}
{{- define "quire.clientFlags" -}}
listen: 0.0.0.0:5433
http: 0.0.0.0:8080
node-name: $(POD_NAME)
admin-password-file: /etc/quire/password
hba-file: /etc/quire/hba.conf
{{- if .Values.tls.enabled }}
tls-cert: /etc/quire/tls.crt
tls-key: /etc/quire/tls.key
{{- end }}
{{- if .Values.service.sqlHttpPort }}
{{- if not .Values.tls.enabled }}{{ fail "service.sqlHttpPort needs tls.enabled: its clients send their passwords in clear" }}{{ end }}
sql-http: 0.0.0.0:5480
{{- end }}
{{- end }}

{{- define "quire.sessionPorts" -}}
- name: postgres
  containerPort: 5433
- name: peer
  containerPort: 7201
- name: http
  containerPort: 8080
{{- end }}

{{/* No subPath: such a file would not follow its secret. */}}
{{- define "quire.sessionMounts" -}}
- name: logins
  mountPath: /etc/quire
  readOnly: true
- name: certs
  mountPath: /certs
  readOnly: true
{{- end }}

{{- define "quire.sessionVolumes" -}}
{{ include "quire.loginVolume" . }}
{{ include "quire.certificateVolume" (list . "compute") }}
{{- end }}

{{- define "quire.loginVolume" -}}
- name: logins
  projected:
    defaultMode: 288 # 0440
    sources:
      - configMap:
          name: {{ .Release.Name }}-hba
      - secret:
          name: {{ .Values.passwordSecret | default (printf "%s-password" .Release.Name) | quote }}
          items:
            - {key: password, path: password}
      {{- if .Values.tls.enabled }}
      - secret:
          name: {{ .Values.tls.secret | default (printf "%s-tls" .Release.Name) | quote }}
          items:
            - {key: tls.crt, path: tls.crt}
            - {key: tls.key, path: tls.key}
      {{- end }}
{{- end }}

{{/* The flag, the mount and the volume of the lake's secret, each as YAML, and empty without one. They take $. */}}
{{- define "quire.lakeFlags" -}}
{{- if (.Values.lake).secret }}lake-file: /lake-config/lake.toml{{ end }}
{{- end }}

{{- define "quire.lakeMounts" -}}
{{- if (.Values.lake).secret }}[{name: lake-config, mountPath: /lake-config, readOnly: true}]{{ end }}
{{- end }}

{{- define "quire.lakeVolumes" -}}
{{- with (.Values.lake).secret }}[{name: lake-config, secret: {defaultMode: 288, secretName: {{ quote . }} }}]{{ end }}
{{- end }}

{{/* The volume with ca.crt, ROLE.crt and ROLE.key, for a role whose nodes share one certificate. Takes (list $ ROLE). */}}
{{- define "quire.certificateVolume" -}}
{{- $root := index . 0 }}
{{- $role := index . 1 -}}
- name: certs
  secret:
    defaultMode: 288 # 0440
    {{- if $root.Values.certManager.enabled }}
    secretName: {{ $root.Release.Name }}-node-{{ $role }}
    items:
      - {key: ca.crt, path: ca.crt}
      - {key: tls.crt, path: {{ $role }}.crt}
      - {key: tls.key, path: {{ $role }}.key}
    {{- else }}
    secretName: {{ get $root.Values.nodeCertificates (printf "%sSecret" $role) | default (printf "%s-%s-certs" $root.Release.Name $role) | quote }}
    {{- end }}
{{- end }}

{{- define "quire.storageClaim" -}}
accessModes: [ReadWriteOnce]
{{- with .Values.storage.volume.storageClass }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests:
    storage: {{ .Values.storage.volume.size }}
{{- end }}

{{/*
A component's network policy, as a document of its own. Takes (list $ COMPONENT PORTS_FOR_OTHER_NODES).
A rule without peers would admit everybody, and one without ports would open all ports, so such a rule is left out.
*/}}
{{- define "quire.networkPolicy" -}}
{{- $root := index . 0 }}
{{- $policy := $root.Values.networkPolicy }}
{{- if $policy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "quire.metadata" . | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "quire.labels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    {{- with index . 2 }}
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: {{ $root.Release.Name }}
      ports:
        {{- range . }}
        - port: {{ . }}
        {{- end }}
    {{- end }}
    {{- if and (eq (index . 1) (include "quire.entry" $root)) $policy.clients }}
    - from:
        {{- toYaml $policy.clients | nindent 8 }}
      ports:
        - port: postgres
        {{- if $root.Values.service.sqlHttpPort }}
        - port: 5480
        {{- end }}
    {{- end }}
    {{- with $policy.monitoring }}
    - from:
        {{- toYaml . | nindent 8 }}
      ports:
        - port: http
    {{- end }}
{{- end }}
{{- end }}

{{/* A budget that lets one pod go at a time. Takes (list $ COMPONENT). */}}
{{- define "quire.disruptionBudget" -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "quire.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "quire.labels" . | nindent 6 }}
{{- end }}

{{/* The service for clients, and the list of who may connect. */}}
{{- define "quire.clientService" -}}
{{- $self := list . (include "quire.entry" .) -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "quire.objectLabels" $self | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "quire.labels" $self | nindent 4 }}
  ports:
    - name: postgres
      port: {{ .Values.service.port }}
      targetPort: postgres
    {{- with .Values.service.sqlHttpPort }}
    - name: sql-http
      port: {{ . }}
      targetPort: 5480
    {{- end }}
---
# Who may connect. The pods read it again without a restart.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "quire.metadata" (list . "hba") | nindent 2 }}
data:
  hba.conf: |
    {{- $default := printf "%s all all all scram-sha-256" (ternary "hostssl" "host" .Values.tls.enabled) }}
    {{- .Values.hba | default (list $default) | join "\n" | nindent 4 }}
{{- end }}
