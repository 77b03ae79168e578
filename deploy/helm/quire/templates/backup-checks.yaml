{{- range $component, $command := dict "drill" (list "quire" "restore" "--dry-run") "verify" (list "quire" "admin" "verify") }}
{{- $check := get $.Values.admin $component }}
---
# It only reads the object store. To run it now: kubectl create job {{ $component }} --from=cronjob/{{ $.Release.Name }}-{{ $component }}
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "quire.metadata" (list $ $component) | nindent 2 }}
spec:
  # A CronJob needs a schedule even while it is suspended.
  schedule: {{ $check.schedule | default "@yearly" | quote }}
  suspend: {{ empty $check.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # A check that fails must show as a failed job.
      backoffLimit: 0
      template:
        {{- include "quire.adminPod" (list $ $component (concat $command $check.args)) | nindent 8 }}
{{- end }}
