{{- /* With --reuse-values `shards` and `rollout` may be missing. */ -}}
{{- $shards := int .Values.shards }}
{{- $before := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- if or (gt $shards 1) (and $before (lt (int $before.spec.replicas) (int .Values.replicas))) }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-joined
  labels:
    {{- include "flashkv.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  {{- $arguments := list .Values.replicas ((.Values.rollout).joinSeconds | default 240 | int) }}
  {{- include "flashkv.job" (dict "top" . "name" "joined" "retries" 6 "arguments" $arguments) | nindent 2 }}
{{- end }}
