{{/* The bytes of a size as Kubernetes or Quire writes it: 50Gi, 40GiB, 1.5 GB, 1024. Any other form gives 0. */}}
{{- define "quire.bytes" -}}
{{- $text := kindIs "float64" . | ternary (toJson .) (toString .) }}
{{- $number := regexFind "^[0-9.]+" $text }}
{{- $unit := trimPrefix $number $text | trim | upper | trimSuffix "B" }}
{{- $factors := dict "" 1 "K" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "KI" 0x400 "MI" 0x100000 "GI" 0x40000000 "TI" 0x10000000000 -}}
{{ mulf $number (get $factors $unit) | int64 }}
{{- end }}

{{/*
A container's resources, as YAML. Takes the VALUES of its role. A pod with a cache requests ephemeral storage unless the values name it.
The request is capped, because the pod must still fit on a machine with a small disk, where a small database works well.
*/}}
{{- define "quire.resources" -}}
{{- $resources := deepCopy .resources }}
{{- $isNamed := hasKey (merge (dict) ($resources.requests | default dict) ($resources.limits | default dict)) "ephemeral-storage" }}
{{- if and .cacheVolumeSize (not $isNamed) }}
{{- $isSmall := lt (include "quire.bytes" .cacheVolumeSize | int64) (include "quire.bytes" "10Gi" | int64) }}
{{- $resources = merge $resources (dict "requests" (dict "ephemeral-storage" (ternary .cacheVolumeSize "10Gi" $isSmall))) }}
{{- end }}
{{- toYaml $resources }}
{{- end }}

{{/* A list item that says that a setting does not fit, or nothing. Takes (list OWNER SETTINGS SETTING BOUND_NAME BOUND). */}}
{{- define "quire.misfit" -}}
{{- $size := get (index . 1) (index . 2) }}
{{- $bound := include "quire.bytes" (index . 4) | int64 }}
{{- if and $bound (ge (include "quire.bytes" $size | int64) $bound) }}
- {{ printf "%s: %s (%v) must be below %s (%v)." (index . 0) (index . 2) $size (index . 3) (index . 4) | quote }}
{{- end }}
{{- end }}

{{/* The settings that do not fit their volume or their pod, as a YAML list of sentences. Such a pod is evicted or killed under load. */}}
{{- define "quire.oversized" -}}
{{- $storage := .Values.storage }}
{{- $memory := "resources.limits.memory" }}
{{- if include "quire.serves" . }}
{{- $serve := .Values.serve }}
{{- /* Storage and compute have a cache each. */}}
{{- $half := div (include "quire.bytes" $serve.cacheVolumeSize | int64) 0x200000 | printf "%dMi" }}
{{- include "quire.misfit" (list "serve" $serve.settings "cache-disk" "half of cacheVolumeSize" $half) }}
{{- range list "memory-limit" "job-memory" }}
{{- include "quire.misfit" (list "serve" $serve.settings . $memory (dig "limits" "memory" "" $serve.resources)) }}
{{- end }}
{{- else }}
{{- include "quire.misfit" (list "storage" $storage.settings "cache-disk" "volume.size" $storage.volume.size) }}
{{- include "quire.misfit" (list "storage" $storage.settings "job-memory" $memory (dig "limits" "memory" "" $storage.resources)) }}
{{- if .Values.pages.enabled }}
{{- $pages := .Values.pages }}
{{- include "quire.misfit" (list "pages" $pages.settings "cache-disk" "cacheVolumeSize" $pages.cacheVolumeSize) }}
{{- include "quire.misfit" (list "pages" $pages.settings "job-memory" $memory (dig "limits" "memory" "" $pages.resources)) }}
{{- end }}
{{- range $name, $group := include "quire.groups" . | fromYaml }}
{{- $owner := printf "group %s" $name }}
{{- include "quire.misfit" (list $owner $group.settings "cache-disk" "cacheVolumeSize" $group.cacheVolumeSize) }}
{{- include "quire.misfit" (list $owner $group.settings "memory-limit" $memory (dig "limits" "memory" "" $group.resources)) }}
{{- end }}
{{- end }}
{{- end }}
