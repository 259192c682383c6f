{{- /* With --reuse-values `monitoring` may be missing. */}}
{{- $monitoring := .Values.monitoring | default dict }}
{{- $cluster := printf "%s/%s" .Release.Namespace .Release.Name }}
{{- if $monitoring.podMonitor }}
{{- $password := get (.Values.secretOptions | default dict) "http-password" }}
{{- $certificate := include "flashkv.showsCertificate" . }}
{{- if hasKey (.Values.options | default dict) "http-password" }}
{{- fail "monitoring.podMonitor: Prometheus takes the password from a secret: use secretOptions.http-password, not options" }}
{{- end }}
{{- if not (or $password $certificate .Values.insecure) }}
{{- fail "monitoring.podMonitor: the nodes require a password for metrics: set secretOptions.http-password" }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- merge (dict) ($monitoring.labels | default dict) (include "flashkv.labels" . | fromYaml) | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "flashkv.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      interval: 15s
      {{- with (.Values.tls).secret }}
      scheme: https
      tlsConfig:
        serverName: {{ $.Release.Name }}.{{ $.Release.Namespace }}.svc
        ca:
          secret: { name: {{ . | quote }}, key: ca.crt }
        {{- if and $certificate (not $password) }}
        cert:
          secret: { name: {{ . | quote }}, key: tls.crt }
        keySecret: { name: {{ . | quote }}, key: tls.key }
        {{- end }}
      {{- end }}
      {{- with $password }}
      authorization:
        credentials:
          {{- toYaml . | nindent 10 }}
      {{- end }}
      relabelings:
        - { action: replace, targetLabel: flashkv_cluster, replacement: {{ $cluster | quote }} }
        # A pod's address changes with each start; its name is that of the member.
        - { action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name] }
{{- end }}
{{- with $monitoring.rules }}
{{- $groups := (fromYaml .).groups }}
{{- if not $groups }}
{{- fail "monitoring.rules must be the contents of a rules file: --set-file monitoring.rules=deploy/monitoring/alerts.yml" }}
{{- end }}
{{- /* Each release has the rules for its own nodes only, or two releases would fire every alert twice. */}}
{{- $own := printf `label_replace(vector(1), "flashkv_cluster", %q, "", "")` $cluster }}
{{- range $groups }}
{{- range .rules }}
{{- $expression := toString .expr | replace `flashkv_cluster!=""` (printf "flashkv_cluster=%q" $cluster) }}
{{- $_ := set . "expr" (printf "(\n%s\n) and on (flashkv_cluster) %s" (trim $expression) $own) }}
{{- $_ := set . "labels" (merge (.labels | default dict) (dict "namespace" $.Release.Namespace)) }}
{{- end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $.Release.Name }}
  labels:
    {{- merge (dict) ($monitoring.labels | default dict) (include "flashkv.labels" $ | fromYaml) | toYaml | nindent 4 }}
spec:
  groups:
    {{- toYaml $groups | nindent 4 }}
{{- end }}
{{- with $monitoring.dashboard }}
{{- if not (fromJson .).panels }}
{{- fail "monitoring.dashboard must be the contents of a dashboard file: --set-file monitoring.dashboard=deploy/monitoring/dashboard.json" }}
{{- end }}
---
# The sidecar of Grafana's chart loads ConfigMaps with this label.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $.Release.Name }}-dashboard
  labels:
    {{- include "flashkv.labels" $ | nindent 4 }}
    grafana_dashboard: "1"
data:
  flashkv.json: {{ toJson . }}
{{- end }}
