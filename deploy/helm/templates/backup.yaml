{{- /* With --reuse-values, any key of `backup` may be missing, so the defaults of values.yaml are repeated here. */}}
{{- $backup := .Values.backup | default dict }}
{{- if $backup.enabled }}
{{- $s3 := $backup.s3 | default dict }}
{{- $storage := $backup.storage | default dict }}
{{- if and (not $s3.url) (or $s3.endpoint $s3.region $s3.secret) }}
{{- fail "backup.s3 has settings but no URL: set backup.s3.url to s3://BUCKET/PREFIX" }}
{{- end }}
{{- if and $s3.url $storage.existingClaim }}
{{- fail "set either backup.s3.url or backup.storage.existingClaim, not both" }}
{{- end }}
{{- if and $s3.url (not (or $s3.secret $backup.serviceAccountName $backup.env)) }}
{{- fail "backup.s3.url needs credentials: set backup.s3.secret or backup.serviceAccountName" }}
{{- end }}
{{- if and $backup.recipient (not (regexMatch "^\\s*(age1[a-z0-9]{58}[,\\s]*)+$" $backup.recipient)) }}
{{- fail "backup.recipient must be a public key (age1...), as printed by `age-keygen -y`" }}
{{- end }}
{{- if and (.Values.encryption).secret (not (or $backup.recipient $backup.plaintext)) }}
{{- fail "the volumes are encrypted, but the archive would not be: set backup.recipient, or backup.plaintext=true" }}
{{- end }}
{{- $selector := dict "app.kubernetes.io/name" "flashkv" "app.kubernetes.io/instance" .Release.Name "app.kubernetes.io/component" "backup" }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}-backup
  labels:
    {{- include "flashkv.labels" . | nindent 4 }}
spec:
  replicas: 1
  # Two archivers may run at once, but a volume attaches to one machine only.
  strategy:
    type: Recreate
  selector:
    matchLabels:
      {{- toYaml $selector | nindent 6 }}
  template:
    metadata:
      labels:
        {{- toYaml $selector | nindent 8 }}
    spec:
      {{- include "flashkv.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: 60
      {{- with $backup.serviceAccountName }}
      serviceAccountName: {{ . | quote }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      containers:
        - name: backup
          {{- include "flashkv.image" . | nindent 10 }}
          command:
            - kvctl
            - backup
            - stream
            - {{ $s3.url | default "file:///data/archive" | quote }}
            {{- with dig "keep" "7d" $backup }}
            - {{ print "--keep=" . | quote }}
            {{- end }}
            {{- if $backup.recipient }}
            - {{ print "--recipient=" $backup.recipient | quote }}
            {{- else if $backup.plaintext }}
            - --plaintext
            {{- end }}
          env:
            {{- include "flashkv.environment" . | nindent 12 }}
            - { name: KVCTL_NODES, value: $(FLASHKV_SERVICE) }
            {{- include "flashkv.storeEnvironment" . | trim | nindent 12 }}
          {{- with $s3.secret }}
          envFrom:
            - secretRef: { name: {{ . | quote }} }
          {{- end }}
          {{- with $backup.resources }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- include "flashkv.container" . | nindent 10 }}
          volumeMounts:
            - { name: tmp, mountPath: /tmp }
            {{- include "flashkv.clientMounts" . | trim | nindent 12 }}
            {{- if not $s3.url }}
            - { name: archive, mountPath: /data }
            {{- else if $s3.secret }}
            - { name: s3, mountPath: /secrets/s3, readOnly: true }
            {{- end }}
      volumes:
        - { name: tmp, emptyDir: {} }
        {{- include "flashkv.clientVolumes" (dict "top" .) | trim | nindent 8 }}
        {{- if not $s3.url }}
        - name: archive
          persistentVolumeClaim:
            claimName: {{ $storage.existingClaim | default (print .Release.Name "-backup") | quote }}
        {{- else if $s3.secret }}
        - name: s3
          secret: { secretName: {{ $s3.secret | quote }}, defaultMode: 0440 }
        {{- end }}
{{- if not (or $s3.url $storage.existingClaim) }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ .Release.Name }}-backup
  labels:
    {{- include "flashkv.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
spec:
  accessModes: [ReadWriteOnce]
  {{- with $storage.className }}
  storageClassName: {{ . }}
  {{- end }}
  resources:
    requests:
      storage: {{ $storage.size | default "50Gi" }}
{{- end }}
{{- end }}
