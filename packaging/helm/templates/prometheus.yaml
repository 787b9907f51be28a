{{- include "corelog.completeValues" . -}}
{{- $name := include "corelog.name" . -}}
{{- $labels := merge (include "corelog.labels" . | fromYaml) .Values.prometheus.labels -}}
{{- if .Values.prometheus.podMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{ toJson $labels }}
spec:
  selector:
    matchLabels: {{- include "corelog.brokerLabels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: admin
      interval: 15s
      scheme: {{ include "corelog.adminScheme" . }}
      relabelings:
        # The rules and the dashboard expect one job for each cluster, whose name starts with "corelog".
        - {action: replace, targetLabel: job, replacement: "corelog/{{ .Release.Namespace }}/{{ .Release.Name }}"}
        # A pod's address changes at each restart.
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
      {{- with .Values.tls.secretName }}
      tlsConfig:
        serverName: {{ $name }}-0.{{ include "corelog.domain" $ }}
        {{- if $.Values.tls.caKey }}
        ca: {secret: {name: {{ . | quote }}, key: {{ $.Values.tls.caKey | quote }}}}
        {{- end }}
      {{- end }}
      {{- with hasPrefix "SASL" (include "corelog.adminProtocol" .) | ternary .Values.sasl.secretName "" }}
      basicAuth:
        username: {name: {{ $name }}-scraper, key: username}
        password: {name: {{ . | quote }}, key: password}
---
# A PodMonitor takes the user's name only from a Secret.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-scraper
  {{- include "corelog.metadata" $ | nindent 2 }}
data:
  username: {{ b64enc $.Values.sasl.username }}
      {{- end }}
{{- end }}
{{- if .Values.prometheus.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{ toJson $labels }}
spec: {{- .Files.Get "files/alerts.yml" | fromYaml | toYaml | nindent 2 }}
{{- end }}
{{- if .Values.prometheus.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard
  namespace: {{ .Release.Namespace | quote }}
  labels: {grafana_dashboard: "1"}
data:
  corelog.json: {{ .Files.Get "files/dashboard.json" | quote }}
{{- end }}
