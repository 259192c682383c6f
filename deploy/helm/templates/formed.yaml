# No pod bootstraps a cluster once this has the key `formed`. The Job below adds it with rbac.create, and in chart 0.4.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-state
  labels:
    {{- include "flashkv.labels" . | nindent 4 }}
{{- $name := print .Release.Name "-formed" }}
{{- if include "flashkv.hasFormed" . }}
{{- with dig "metadata" "uid" "" (lookup "v1" "ConfigMap" .Release.Namespace (print .Release.Name "-scripts")) }}
---
# A rollback to the first revision creates the Job again, which must then permit nothing. As a hook, this record survives
# rollbacks. Kubernetes deletes it with its owner.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels:
    {{- include "flashkv.labels" $ | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
  ownerReferences:
    - { apiVersion: v1, kind: ConfigMap, name: {{ $.Release.Name }}-scripts, uid: {{ . | quote }} }
data:
  formed: "true"
{{- end }}
{{- else }}
{{- if (.Values.rbac).create }}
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
{{- end }}
---
# This is no hook, because `helm install --wait` and GitOps tools differ in when they run hooks.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "flashkv.formedJobName" . }}
  labels:
    {{- include "flashkv.labels" . | nindent 4 }}
spec:
  {{- include "flashkv.formedJob" . | nindent 2 }}
{{- end }}
