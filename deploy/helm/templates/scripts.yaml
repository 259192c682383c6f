{{- include "flashkv.checkRecovery" . -}}
# The pods carry no checksum of this ConfigMap: a change of replicas must not restart them.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-scripts
  labels:
    {{- include "flashkv.labels" . | nindent 4 }}
data:
  replicas: {{ .Values.replicas | quote }}
  has-formed: {{ include "flashkv.hasFormed" . | quote }}
  formed-job: {{ include "flashkv.formedJobName" . | quote }}
  restore: {{ include "flashkv.restore" . | quote }}
  restore-at: {{ (.Values.restore).at | default "" | quote }}
  recover: {{ include "flashkv.recover" . | quote }}
  # No pod reads this. It is the manifest of a pod for kvctl commands that need much memory or disk space.
  kvctl-pod: |
    {{- include "flashkv.kvctlPod" . | nindent 4 }}
  {{- range list "bootstrap" "check" "common" "finalize" "formed" "idle" "joined" "members" "recovery" "scale" "shards" "start" "stop" }}
  {{ . }}: |
    {{- $.Files.Get (print "files/" .) | nindent 4 }}
  {{- end }}
