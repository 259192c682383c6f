# The Job below adds the key `formed` once the release has a cluster. After that, no pod bootstraps another one.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-state
  labels:
    {{- include "flashkv.labels" . | nindent 4 }}
{{- if not (include "flashkv.hasFormed" .) }}
{{- $name := print .Release.Name "-formed" }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels:
    {{- include "flashkv.labels" . | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  labels:
    {{- include "flashkv.labels" . | nindent 4 }}
rules:
  - { apiGroups: [""], resources: [configmaps], resourceNames: [{{ .Release.Name }}-state], verbs: [patch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  labels:
    {{- include "flashkv.labels" . | nindent 4 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }} }
subjects:
  - { kind: ServiceAccount, name: {{ $name }}, namespace: {{ .Release.Namespace }} }
---
{{- $env := list (dict "name" "FLASHKV_NAMESPACE" "value" .Release.Namespace) }}
{{- $job := include "flashkv.job" (dict "top" . "name" "formed" "retries" 100 "env" $env "account" $name) }}
# This is no hook, because `helm install --wait` and GitOps tools differ in when they run hooks. A Job cannot be changed,
# so its name depends on its contents.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-{{ sha256sum $job | trunc 5 }}
  labels:
    {{- include "flashkv.labels" . | nindent 4 }}
spec:
  {{- $job | nindent 2 }}
{{- end }}
