{{- if not (include "quire.serves" .) }}
{{- $storage := deepCopy .Values.storage }}
{{- $store := .Values.objectStore }}
{{- $self := list . "storage" }}
{{- $replicas := int $storage.replicas }}
{{- $running := dig "spec" "replicas" 0 (lookup "apps/v1" "StatefulSet" .Release.Namespace (printf "%s-storage" .Release.Name)) | int }}
{{- if and $running (ne $running $replicas) }}
{{- fail (printf "storage.replicas: the group has %d nodes; change its members and scale the StatefulSet first (docs/operating/members.md)" $running) }}
{{- end }}
{{- if $storage.onePerMachine }}
{{- $required := "requiredDuringSchedulingIgnoredDuringExecution" }}
{{- $apart := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "quire.labels" $self | fromYaml)) }}
{{- $terms := append (dig "affinity" "podAntiAffinity" $required (list) $storage) $apart }}
{{- $storage = mergeOverwrite $storage (dict "affinity" (dict "podAntiAffinity" (dict $required $terms))) }}
{{- end }}
{{- if .Values.strictSizes }}
{{- with include "quire.oversized" . | fromYamlArray }}{{ fail (join " " .) }}{{ end }}
{{- end }}
{{- $peers := list }}
{{- range until $replicas }}
{{- $peers = append $peers (printf "%d=%s" (add1 .) (include "quire.storageHost" (list $ .))) }}
{{- end -}}
apiVersion: v1
kind: Service
metadata:
  {{- include "quire.metadata" $self | nindent 2 }}
spec:
  # A name for each pod: nodes are told apart, never balanced over.
  clusterIP: None
  # A node is ready once the group has a leader and the node votes, and the group needs the names for that.
  publishNotReadyAddresses: true
  selector:
    {{- include "quire.labels" $self | nindent 4 }}
  ports:
    - name: grpc
      port: 7101
    - name: http
      port: 8080
{{- if gt $replicas 1 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "quire.metadata" $self | nindent 2 }}
spec:
  # Commits go on while one machine is drained.
  minAvailable: {{ sub $replicas 1 }}
  selector:
    matchLabels:
      {{- include "quire.labels" $self | nindent 6 }}
{{- end }}
{{- include "quire.networkPolicy" (list . "storage" (list "grpc")) }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "quire.metadata" $self | nindent 2 }}
spec:
  serviceName: {{ .Release.Name }}-storage
  # QUIRE_PEERS below names exactly these.
  replicas: {{ $replicas }}
  # The group forms when each has heard from all the others, so the first alone would never be ready. An update still goes one by one.
  podManagementPolicy: Parallel
  # A new pod has a new address, which the others must find before the next one stops. Cluster DNS keeps the old one for up to 30 s.
  minReadySeconds: {{ $storage.minReadySeconds }}
  selector:
    matchLabels:
      {{- include "quire.labels" $self | nindent 6 }}
  template:
    metadata:
      {{- include "quire.podMetadata" (append $self $storage) | nindent 6 }}
    spec:
      terminationGracePeriodSeconds: 60
      {{- with include "quire.serviceAccount" . }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      automountServiceAccountToken: false
      {{- include "quire.pod" (list . $storage) | nindent 6 }}
      {{- include "quire.spread" (concat $self (list "topology.kubernetes.io/zone" $storage)) | nindent 6 }}
      containers:
        - name: quire
          {{- include "quire.container" (list . $storage) | nindent 10 }}
          # Pods count from 0, nodes from 1.
          command: [sh, -c]
          args:
            - |
              node=$(( ${POD_NAME##*-} + 1 ))
              exec quire storage --node-id "$node" --node-cert "/certs/storage-$node.crt" --node-key "/certs/storage-$node.key"
          env:
            {{- $flags := dict "listen" "0.0.0.0:7101" "http" "0.0.0.0:8080" "node-ca" "/certs/ca.crt" "data-dir" "/var/lib/quire/data" }}
            {{- $flags = merge $flags (dict "peers" (join "," $peers) "object-store" $store.url) }}
            {{- $flags = merge $flags (include "quire.lakeFlags" . | fromYaml) }}
            {{- include "quire.settings" (list . "storage" $flags $storage) | nindent 12 }}
          {{- with $store.secret }}
          envFrom:
            - secretRef:
                name: {{ quote . }}
          {{- end }}
          ports:
            - name: grpc
              containerPort: 7101
            - name: http
              containerPort: 8080
          {{- /* Replaying the log may take minutes. */}}
          {{- include "quire.probes" 600 | nindent 10 }}
          volumeMounts:
            - name: data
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
            {{- include "quire.more" (list $storage.extraVolumeMounts 12) }}
      volumes:
        - name: certs
          {{- if .Values.certManager.enabled }}
          projected:
            defaultMode: 288 # 0440
            sources:
              {{- range $node := untilStep 1 (int (add1 $replicas)) 1 }}
              - secret:
                  name: {{ $.Release.Name }}-node-storage-{{ $node }}
                  items:
                    {{- if eq $node 1 }}
                    - {key: ca.crt, path: ca.crt}
                    {{- end }}
                    - {key: tls.crt, path: storage-{{ $node }}.crt}
                    - {key: tls.key, path: storage-{{ $node }}.key}
              {{- end }}
          {{- else }}
          secret:
            defaultMode: 288 # 0440
            secretName: {{ .Values.nodeCertificates.storageSecret | default (printf "%s-storage-certs" .Release.Name) | quote }}
          {{- end }}
        - name: tmp
          emptyDir: {}
        {{- with $store.claim }}
        - name: objects
          persistentVolumeClaim:
            claimName: {{ quote . }}
        {{- end }}
        {{- include "quire.more" (list (include "quire.lakeVolumes" . | fromYamlArray) 8) }}
        {{- include "quire.more" (list $storage.extraVolumes 8) }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        {{- include "quire.storageClaim" . | nindent 8 }}
{{- end }}
