{{- if .Values.admin.pod.enabled }}
{{- $self := list . "admin" -}}
# kubectl exec deployment/{{ .Release.Name }}-admin -- quire admin status
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "quire.metadata" $self | nindent 2 }}
spec:
  replicas: 1
  selector:
    matchLabels:
      {{- include "quire.labels" $self | nindent 6 }}
  template:
    {{- include "quire.adminPod" (append $self (list "sleep" "inf")) | nindent 4 }}
{{- end }}
