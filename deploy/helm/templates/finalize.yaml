{{- /* With --reuse-values `upgrade` may be missing. */ -}}
{{- with (.Values.upgrade).finalize }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $.Release.Name }}-finalize
  labels:
    {{- include "flashkv.labels" $ | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  {{- include "flashkv.job" (dict "top" $ "name" "finalize" "retries" 6 "arguments" (list (toString .))) | nindent 2 }}
{{- end }}
