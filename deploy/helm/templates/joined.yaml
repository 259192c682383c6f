{{- /* With --reuse-values `shards` may be missing. */ -}}
{{- if gt (int .Values.shards) 1 }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-shards
  labels:
    {{- include "flashkv.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 6
  template:
    metadata:
      labels:
        app.kubernetes.io/name: flashkv
        app.kubernetes.io/instance: {{ .Release.Name }}
        app.kubernetes.io/component: shards
    spec:
      {{- include "flashkv.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: shards
          {{- include "flashkv.image" . | nindent 10 }}
          command: [bash, /etc/flashkv/shards, {{ .Values.shards | quote }}, {{ .Values.replicas | quote }}]
          env:
            {{- include "flashkv.environment" . | nindent 12 }}
            - name: KVCTL_NODES
              value: $(FLASHKV_SERVICE)
          resources:
            requests: { cpu: 10m, memory: 16Mi }
            limits: { memory: 64Mi }
          {{- include "flashkv.container" . | nindent 10 }}
          volumeMounts:
            - { name: scripts, mountPath: /etc/flashkv, readOnly: true }
            - { name: tmp, mountPath: /tmp }
            {{- include "flashkv.clientMounts" . | trim | nindent 12 }}
      volumes:
        {{- include "flashkv.clientVolumes" . | trim | nindent 8 }}
        - { name: tmp, emptyDir: {} }
        - name: scripts
          configMap:
            name: {{ .Release.Name }}-scripts
{{- end }}
