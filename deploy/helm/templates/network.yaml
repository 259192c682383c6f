{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "flashkv.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "flashkv.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # The nodes among themselves, and the jobs and the archiver of this release.
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: flashkv
              app.kubernetes.io/instance: {{ .Release.Name }}
      ports:
        - { port: client }
        - { port: peer }
    {{- with .Values.networkPolicy.clients }}
    - from:
        {{- toYaml . | nindent 8 }}
      ports:
        - { port: client }
        - { port: cluster-client }
    {{- end }}
    # Probes and metrics.
    - ports:
        - { port: http }
{{- end }}
