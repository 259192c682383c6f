{{- $pod := include "flashkv.task" (dict "top" . "name" "check" "arguments" (list .Values.replicas)) | fromYaml }}
{{- $hook := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation" }}
{{- $metadata := dict "name" (print .Release.Name "-check") "annotations" $hook }}
{{- toYaml (merge (dict "apiVersion" "v1" "kind" "Pod" "metadata" $metadata) $pod) }}
