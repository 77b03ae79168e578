{{- $self := list . "test" }}
{{- $entry := list . (include "quire.entry" .) }}
{{- $values := pick (get .Values (last $entry)) "nodeSelector" "tolerations" }}
{{- $_ := set $values "resources" (dict "requests" (dict "cpu" "10m" "memory" "32Mi") "limits" (dict "memory" "64Mi")) }}
{{- $before := dict "helm.sh/hook" "test" "helm.sh/hook-weight" "-1" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" -}}
# For `helm test`. The service for clients may face outward, so it has no HTTP port.
apiVersion: v1
kind: Service
metadata:
  {{- include "quire.metadata" $self | nindent 2 }}
  annotations:
    {{- toYaml $before | nindent 4 }}
spec:
  selector:
    {{- include "quire.labels" $entry | nindent 4 }}
  ports:
    - name: http
      port: 8080
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "quire.metadata" $self | nindent 2 }}
  annotations:
    {{- toYaml $before | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "quire.labels" $entry | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              {{- include "quire.labels" $self | nindent 14 }}
      ports:
        - port: postgres
        - port: http
{{- end }}
---
apiVersion: v1
kind: Pod
metadata:
  {{- include "quire.metadata" $self | nindent 2 }}
  annotations:
    helm.sh/hook: test
    # The pod stays for its log.
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  {{- include "quire.pod" (list . $values) | nindent 2 }}
  containers:
    - name: test
      {{- include "quire.container" (list . $values) | nindent 6 }}
      env:
        - name: READY_URL
          value: http://{{ .Release.Name }}-test:8080/readyz
        - name: PGHOST
          value: {{ quote .Release.Name }}
        - name: PGPORT
          value: {{ quote .Values.service.port }}
        # The answer to a request for TLS.
        - name: EXPECTED
          value: {{ ternary "S" "N" .Values.tls.enabled | quote }}
      command: [bash, -c]
      # It ends within the five minutes that Helm waits.
      args:
        - |
          ask='exec 3<>"/dev/tcp/$PGHOST/$PGPORT" && printf "\x00\x00\x00\x08\x04\xd2\x16\x2f" >&3 && head -c 1 <&3'
          until curl -sS --fail-with-body --max-time 10 "$READY_URL" && [ "$(timeout 10 bash -c "$ask")" = "$EXPECTED" ]; do
            [ "$SECONDS" -lt 240 ] || { echo "the database is not ready, or $PGHOST:$PGPORT does not answer as expected"; exit 1; }
            sleep 2
          done
          echo "the database is ready, and $PGHOST:$PGPORT answers"
