{{- if gt (len .Release.Name) 50 }}
{{- fail "the release name must not exceed 50 characters: it is the prefix of the node names" }}
{{- end }}
{{- include "flashkv.checkCertificates" . }}
{{- define "flashkv.podTemplate" }}
{{- $reserved := list "name" "data" "client" "cluster-client" "peer" "http" "cluster" "join" "advertise-client" "advertise-cluster-client" "advertise-peer" "insecure" }}
{{- $secrets := dict "tls" (.Values.tls).secret "peers" (.Values.tls).peerSecret "users" (.Values.users).secret "encryption" (.Values.encryption).secret }}
{{- if not (or .Values.insecure (and $secrets.tls $secrets.peers $secrets.users)) }}
{{- fail "set tls.secret, tls.peerSecret and users.secret (docs/operating/kubernetes.md), or --set insecure=true to run without TLS or passwords" }}
{{- end }}
{{- if and (.Values.users).file (not $secrets.users) }}
{{- fail "users.file is a key of users.secret: set users.secret" }}
{{- end }}
{{- if and (ne ((.Values.users).admin | default "default") "default") (not (.Values.users).file) }}
{{- fail "users.admin must be a user in users.file: set users.file" }}
{{- end }}
{{- /* The options that follow from those values. files/start adds the password. */}}
{{- $own := dict }}
{{- $scheme := "HTTP" }}
{{- $annotations := deepCopy (.Values.podAnnotations | default dict) }}
{{- if .Values.insecure }}
{{- $own = merge $own (dict "insecure" "yes") }}
{{- end }}
{{- if $secrets.tls }}
{{- $own = merge $own (dict "tls-cert-file" "/secrets/tls/tls.crt" "tls-key-file" "/secrets/tls/tls.key" "tls-ca-cert-file" "/secrets/tls/ca.crt") }}
{{- $reserved = concat $reserved (list "tls-client" "tls-cluster-client" "tls-http") }}
{{- $scheme = "HTTPS" }}
{{- $annotations = merge $annotations (dict "prometheus.io/scheme" "https") }}
{{- end }}
{{- if $secrets.peers }}
{{- $own = merge $own (dict "peer-cert-file" "/secrets/peers/$(KVNODE_NAME)-peer.crt" "peer-key-file" "/secrets/peers/$(KVNODE_NAME)-peer.key" "peer-ca-cert-file" "/secrets/peers/peer-ca.crt") }}
{{- end }}
{{- if $secrets.encryption }}
{{- $own = merge $own (dict "encryption-key-file" "/secrets/encryption/key") }}
{{- end }}
{{- if $secrets.users }}
{{- $reserved = concat $reserved (list "requirepass" "aclfile" "join-user" "join-password") }}
{{- with .Values.users.file }}
{{- $own = merge $own (dict "aclfile" (print "/secrets/users/" .)) }}
{{- end }}
{{- end }}
{{- $reserved = concat $reserved (keys $own) }}
{{- $restore := .Values.restore | default dict }}
{{- $restoreSecrets := dict "s3" (and $restore.url ((.Values.backup).s3).secret) "restore" (and (include "flashkv.restore" .) $restore.identitySecret) }}
  template:
    metadata:
      labels:
        {{- include "flashkv.selector" . | nindent 8 }}
      {{- with $annotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "flashkv.pod" . | nindent 6 }}
      {{- /* With --reuse-values `rollout` may be missing. `default` would also replace 0. */}}
      {{- $wait := dig "waitSeconds" 3600 (.Values.rollout | default dict) | int }}
      terminationGracePeriodSeconds: {{ add $wait 60 }}
      {{- with and $restore.url (.Values.backup).serviceAccountName }}
      serviceAccountName: {{ . | quote }}
      {{- end }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "flashkv.selector" . | nindent 18 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "flashkv.selector" . | nindent 20 }}
          {{- end }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      containers:
        - name: node
          {{- include "flashkv.image" . | nindent 10 }}
          command: [bash, /etc/flashkv/start]
          lifecycle:
            preStop:
              exec:
                command: [bash, /etc/flashkv/stop, {{ $wait | quote }}]
          env:
            {{- include "flashkv.environment" . | nindent 12 }}
            - name: FLASHKV_FORMED
              valueFrom:
                configMapKeyRef: { name: {{ .Release.Name }}-state, key: formed, optional: true }
            - name: FLASHKV_MACHINE
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
            - name: KVNODE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            {{- with .Values.zoneLabel }}
            - name: KVNODE_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['{{ . }}']
            {{- end }}
            # A subdirectory, because the root of a volume may have lost+found.
            - name: KVNODE_DATA
              value: /data/node
            - name: KVNODE_CLUSTER_CLIENT
              value: 0.0.0.0:6380
            - name: KVNODE_ADVERTISE_CLIENT
              value: $(KVNODE_NAME).$(FLASHKV_DOMAIN):6379
            - name: KVNODE_ADVERTISE_CLUSTER_CLIENT
              value: $(KVNODE_NAME).$(FLASHKV_DOMAIN):6380
            - name: KVNODE_ADVERTISE_PEER
              value: $(KVNODE_NAME).$(FLASHKV_DOMAIN):7379
            {{- if $secrets.tls }}
            # For `kubectl exec`: the certificate need not name loopback.
            - name: KVCTL_NODES
              value: $(KVNODE_ADVERTISE_CLIENT)
            {{- end }}
            {{- range $option, $value := $own }}
            - name: KVNODE_{{ $option | upper | replace "-" "_" }}
              value: {{ $value | quote }}
            {{- end }}
            {{- range $option, $value := .Values.options }}
            {{- if has $option $reserved }}{{ fail (printf "options: the chart itself sets '%s'" $option) }}{{ end }}
            - name: KVNODE_{{ $option | upper | replace "-" "_" }}
              {{- if kindIs "bool" $value }}{{ $value = ternary "yes" "no" $value }}{{ end }}
              {{- /* A number from a file is a float, and a large one would be written as 1e+06. */}}
              value: {{ kindIs "float64" $value | ternary (toJson $value) (toString $value) | quote }}
            {{- end }}
            {{- range $option, $secret := .Values.secretOptions }}
            {{- if has $option $reserved }}{{ fail (printf "secretOptions: the chart itself sets '%s'" $option) }}{{ end }}
            - name: KVNODE_{{ $option | upper | replace "-" "_" }}
              valueFrom:
                secretKeyRef:
                  {{- toYaml $secret | nindent 18 }}
            {{- end }}
            {{- if $restore.url }}
            {{- include "flashkv.storeEnvironment" . | trim | nindent 12 }}
            {{- end }}
          {{- with $restoreSecrets.s3 }}
          envFrom:
            - secretRef: { name: {{ . | quote }}, optional: true }
          {{- end }}
          ports:
            - { name: client, containerPort: 6379 }
            - { name: cluster-client, containerPort: 6380 }
            - { name: peer, containerPort: 7379 }
            - { name: http, containerPort: 8379 }
          # Allow an hour for startup: a node may be waiting to join, or loading many keys. Allow a day for a restore.
          startupProbe:
            httpGet: { path: /healthz, port: http, scheme: {{ $scheme }} }
            periodSeconds: 2
            failureThreshold: {{ if include "flashkv.restore" . }}43200{{ else }}1800{{ end }}
          livenessProbe:
            httpGet: { path: /healthz, port: http, scheme: {{ $scheme }} }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 60
          readinessProbe:
            httpGet: { path: /readyz, port: http, scheme: {{ $scheme }} }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          {{- include "flashkv.container" . | nindent 10 }}
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: tmp, mountPath: /tmp }
            - { name: scripts, mountPath: /etc/flashkv, readOnly: true }
            {{- if $restore.claim }}
            - { name: archive, mountPath: /archive, readOnly: true }
            {{- end }}
            {{- range $name, $secret := $restoreSecrets }}
            {{- if $secret }}
            - { name: {{ $name }}, mountPath: /secrets/{{ $name }}, readOnly: true }
            {{- end }}
            {{- end }}
            {{- range $secret, $folder := .Values.secretFiles }}
            - { name: {{ include "flashkv.volume" $secret }}, mountPath: {{ $folder | quote }}, readOnly: true }
            {{- end }}
            {{- range $name, $secret := $secrets }}
            {{- if $secret }}
            - { name: {{ $name }}, mountPath: /secrets/{{ $name }}, readOnly: true }
            {{- end }}
            {{- end }}
      volumes:
        # For `kubectl exec`: kvctl stages data here for import, export and restore.
        - { name: tmp, emptyDir: {} }
        {{- range $name, $secret := $secrets }}
        {{- if $secret }}
        - name: {{ $name }}
          secret: { secretName: {{ $secret | quote }}, defaultMode: 0440 }
        {{- end }}
        {{- end }}
        {{- with $restore.claim }}
        - name: archive
          persistentVolumeClaim: { claimName: {{ . | quote }}, readOnly: true }
        {{- end }}
        {{- /* Optional, so that the pods still start after these secrets are deleted. */}}
        {{- range $name, $secret := $restoreSecrets }}
        {{- if $secret }}
        - name: {{ $name }}
          secret: { secretName: {{ $secret | quote }}, defaultMode: 0440, optional: true }
        {{- end }}
        {{- end }}
        - name: scripts
          configMap:
            name: {{ .Release.Name }}-scripts
        {{- range $secret, $folder := .Values.secretFiles }}
        - name: {{ include "flashkv.volume" $secret }}
          secret:
            secretName: {{ $secret | quote }}
        {{- end }}
{{- end }}
{{- $pod := include "flashkv.podTemplate" . }}
{{- include "flashkv.checkRollout" (dict "top" . "checksum" (sha256sum $pod)) }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "flashkv.labels" . | nindent 4 }}
  annotations:
    flashkv/pod-checksum: {{ sha256sum $pod | quote }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ .Release.Name }}-nodes
  # No pod is ready before a quorum is up. With this policy a rolling update ignores unready pods with lower ordinals:
  # _rollout.tpl and files/stop make up for that.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector:
    matchLabels:
      {{- include "flashkv.selector" . | nindent 6 }}
  {{- $pod }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
---
# Drain one machine at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "flashkv.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "flashkv.selector" . | nindent 6 }}
