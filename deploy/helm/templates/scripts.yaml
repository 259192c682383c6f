# The pods carry no checksum of this ConfigMap: a change of replicas must not restart them.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-scripts
  labels:
    {{- include "flashkv.labels" . | nindent 4 }}
data:
  replicas: {{ .Values.replicas | quote }}
  common: |
    {{- .Files.Get "files/common" | nindent 4 }}
  shards: |
    {{- .Files.Get "files/shards" | nindent 4 }}
  start: |
    {{- .Files.Get "files/start" | nindent 4 }}
  stop: |
    {{- .Files.Get "files/stop" | nindent 4 }}
