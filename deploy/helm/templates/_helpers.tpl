{{- define "flashkv.labels" -}}
app.kubernetes.io/name: flashkv
app.kubernetes.io/instance: {{ .Release.Name }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end }}

{{- define "flashkv.selector" -}}
app.kubernetes.io/name: flashkv
app.kubernetes.io/instance: {{ .Release.Name }}
app.kubernetes.io/component: node
{{- end }}

{{- define "flashkv.image" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- end }}

{{- /* What all pods have: the profile `restricted` takes them. */ -}}
{{- define "flashkv.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 7379
  runAsGroup: 7379
  fsGroup: 7379
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
{{- with .Values.nodeSelector }}
nodeSelector:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.imagePullSecrets }}
imagePullSecrets:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{- define "flashkv.container" -}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}

{{- /* Where the scripts of files/ find the cluster. */ -}}
{{- define "flashkv.environment" -}}
- name: FLASHKV_PODS
  value: {{ .Release.Name }}
- name: FLASHKV_DOMAIN
  value: {{ .Release.Name }}-nodes.{{ .Release.Namespace }}.svc
- name: FLASHKV_SERVICE
  value: {{ .Release.Name }}.{{ .Release.Namespace }}.svc:6379
{{- end }}

{{- /* The volume of a secret, whose own name may have dots, be too long, or be that of another volume. */ -}}
{{- define "flashkv.volume" -}}
secret-{{ sha256sum . | trunc 10 }}
{{- end }}
