# For clients: any ready node accepts any command.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "flashkv.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "flashkv.selector" . | nindent 4 }}
  ports:
    - { name: client, port: 6379, targetPort: client }
    - { name: cluster-client, port: 6380, targetPort: cluster-client }
---
# For the nodes, and clients that look for the leader: a name for each pod, ready or not.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
  labels:
    {{- include "flashkv.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "flashkv.selector" . | nindent 4 }}
  ports:
    - { name: client, port: 6379, targetPort: client }
    - { name: cluster-client, port: 6380, targetPort: cluster-client }
    - { name: peer, port: 7379, targetPort: peer }
    - { name: http, port: 8379, targetPort: http }
