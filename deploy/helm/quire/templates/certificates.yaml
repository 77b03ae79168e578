{{- if .Values.certManager.enabled }}
{{- $name := .Release.Name }}
{{- $forClients := and .Values.tls.enabled (not .Values.tls.secret) }}
{{- /* The nodes' authority signs nothing else, so clients get another. */}}
{{- $hasNodes := not (include "quire.serves" .) }}
{{- $authorities := ternary (list "node-ca") (list) $hasNodes }}
{{- if and $forClients (not .Values.certManager.issuerRef) }}
{{- $authorities = append $authorities "tls-ca" }}
{{- end }}
{{- $roles := list "compute" "admin" }}
{{- if .Values.pages.enabled }}
{{- $roles = append $roles "pages" }}
{{- end }}
{{- range until (int .Values.storage.replicas) }}
{{- $roles = append $roles (printf "storage/%d" (add1 .)) }}
{{- end -}}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "quire.metadata" (list . "self-signed") | nindent 2 }}
spec:
  selfSigned: {}
{{- range $authorities }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "quire.metadata" (list $ .) | nindent 2 }}
spec:
  secretName: {{ $name }}-{{ . }}
  isCA: true
  commonName: {{ $name }}-{{ . }}
  duration: 87600h
  privateKey:
    algorithm: ECDSA
    # A renewed authority must accept what the old one has signed.
    rotationPolicy: Never
  issuerRef:
    name: {{ $name }}-self-signed
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "quire.metadata" (list $ .) | nindent 2 }}
spec:
  ca:
    secretName: {{ $name }}-{{ . }}
{{- end }}
{{- range ternary $roles (list) $hasNodes }}
{{- $component := printf "node-%s" (replace "/" "-" .) }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "quire.metadata" (list $ $component) | nindent 2 }}
spec:
  secretName: {{ $name }}-{{ $component }}
  commonName: {{ $component }}
  uris: ["quire://main/{{ . }}"]
  usages: [digital signature, server auth, client auth]
  # Renewed after two thirds of this, long before a node warns of the expiry.
  duration: 8760h
  privateKey:
    algorithm: ECDSA
    encoding: PKCS8
  issuerRef:
    name: {{ $name }}-node-ca
{{- end }}
{{- if $forClients }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "quire.metadata" (list . "tls") | nindent 2 }}
spec:
  secretName: {{ $name }}-tls
  {{- $service := printf "%s.%s" $name .Release.Namespace }}
  dnsNames: {{ .Values.certManager.dnsNames | default (list $name $service (printf "%s.svc" $service) (printf "%s.svc.cluster.local" $service)) | toJson }}
  usages: [digital signature, server auth]
  privateKey:
    algorithm: ECDSA
    encoding: PKCS8
  issuerRef:
    {{- .Values.certManager.issuerRef | default (dict "name" (printf "%s-tls-ca" $name)) | toYaml | nindent 4 }}
{{- end }}
{{- end }}
