{{- include "corelog.completeValues" . -}}
{{- $name := include "corelog.configMap" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  {{- include "corelog.metadata" . | nindent 2 }}
data:
  client.properties: | {{- include "corelog.clientProperties" . | nindent 4 }}
  {{- /* scripts/kubernetes-perf reads this. */}}
  {{- $pod := include "corelog.clientPod" (dict "root" . "command" list "env" dict "placement" .Values.perf) | fromYaml }}
  {{- $urls := list }}
  {{- range $id := until (int .Values.replicas) }}
    {{- $urls = append $urls (printf "%s://%s-%d.%s:9644" (include "corelog.adminScheme" $) (include "corelog.name" $) $id (include "corelog.domain" $)) }}
  {{- end }}
  {{- $user := eq (include "corelog.adminProtocol" .) "SASL_PLAINTEXT" | ternary .Values.sasl.username "" }}
  {{- if include "corelog.metricsExposePassword" . }}
    {{- $urls = list }}
    {{- $user = "" }}
  {{- end }}
  perf.json: {{ dict "pod" $pod "broker_metrics" $urls "metrics_user" $user | toJson | quote }}
