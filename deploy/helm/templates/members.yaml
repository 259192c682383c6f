{{- /* Membership changes before the number of pods does. The size that a rollback starts from is unknown at render time. */ -}}
{{- $before := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- $when := "pre-rollback" }}
{{- /* A failed installation has no membership to change. */}}
{{- if or (not $before) (and (ne (int $before.spec.replicas) (int .Values.replicas)) (include "flashkv.hasFormed" .)) }}
{{- $when = "pre-upgrade,pre-rollback" }}
{{- end }}
{{- $hook := dict "helm.sh/hook" $when "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-members
  labels:
    {{- include "flashkv.labels" . | nindent 4 }}
  annotations:
    {{- toYaml $hook | nindent 4 }}
    helm.sh/hook-weight: "-1"
data:
  common: |
    {{- .Files.Get "files/common" | nindent 4 }}
  members: |
    {{- .Files.Get "files/members" | nindent 4 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-members
  labels:
    {{- include "flashkv.labels" . | nindent 4 }}
  annotations:
    {{- toYaml $hook | nindent 4 }}
    helm.sh/hook-output-log-policy: hook-failed
spec:
  {{- $key := dict "name" (print .Release.Name "-scripts") "key" "replicas" "optional" true }}
  {{- $env := list (dict "name" "FLASHKV_REPLICAS" "value" (toString .Values.replicas)) }}
  {{- $env = append $env (dict "name" "FLASHKV_REPLICAS_BEFORE" "valueFrom" (dict "configMapKeyRef" $key)) }}
  {{- include "flashkv.job" (dict "top" . "name" "members" "retries" 3 "env" $env "configMap" (print .Release.Name "-members")) | nindent 2 }}
