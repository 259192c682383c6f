{{- /* Membership changes before the number of pods does. The size that a rollback starts from is unknown at render time. */ -}}
{{- $before := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- $when := "pre-rollback" }}
{{- if or (not $before) (ne (int $before.spec.replicas) (int .Values.replicas)) }}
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
spec:
  backoffLimit: 3
  template:
    metadata:
      labels:
        app.kubernetes.io/name: flashkv
        app.kubernetes.io/instance: {{ .Release.Name }}
        app.kubernetes.io/component: members
    spec:
      {{- include "flashkv.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: members
          {{- include "flashkv.image" . | nindent 10 }}
          command: [bash, /etc/flashkv/members]
          env:
            {{- include "flashkv.environment" . | nindent 12 }}
            - name: FLASHKV_REPLICAS
              value: {{ .Values.replicas | quote }}
            - name: FLASHKV_REPLICAS_BEFORE
              valueFrom:
                configMapKeyRef: { name: {{ .Release.Name }}-scripts, key: replicas, optional: true }
          resources:
            requests: { cpu: 10m, memory: 16Mi }
            limits: { memory: 64Mi }
          {{- include "flashkv.container" . | nindent 10 }}
          volumeMounts:
            - { name: scripts, mountPath: /etc/flashkv, readOnly: true }
            {{- include "flashkv.clientMounts" . | trim | nindent 12 }}
      volumes:
        {{- include "flashkv.clientVolumes" . | trim | nindent 8 }}
        - name: scripts
          configMap:
            name: {{ .Release.Name }}-members
