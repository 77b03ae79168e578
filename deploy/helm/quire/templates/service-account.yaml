{{- if (.Values.serviceAccount).create -}}
# The identity of the pods that reach the object store.
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "quire.metadata" (list . "objects") | nindent 2 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
{{- end }}
