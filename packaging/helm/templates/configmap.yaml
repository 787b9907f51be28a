{{- include "corelog.completeValues" . -}}
{{- $name := include "corelog.configMap" . -}}
{{- /* Brokers from the chart of 0.3.0 keep their files until the last of them is replaced. */ -}}
{{- $files := omit (dig "data" dict (lookup "v1" "ConfigMap" .Release.Namespace $name)) "client.properties" "perf.json" -}}
{{- $isMounted := false -}}
{{- range $id := until (ternary 0 (int .Values.replicas) (empty $files)) -}}
  {{- $pod := lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name $id) -}}
  {{- $isMounted = or $isMounted (dig "metadata" "annotations" "corelog/configs" "" $pod) -}}
{{- end -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  {{- include "corelog.metadata" . | nindent 2 }}
data:
  {{- if $isMounted }}
  {{- toYaml $files | nindent 2 }}
  {{- end }}
  client.properties: | {{- include "corelog.clientProperties" . | nindent 4 }}
  {{- /* scripts/kubernetes-perf reads this. */}}
  {{- $pod := include "corelog.clientPod" (dict "root" . "command" list "env" dict "placement" .Values.perf) | fromYaml }}
  {{- $urls := list }}
  {{- range $id := until (int .Values.replicas) }}
    {{- $urls = append $urls (printf "%s://%s-%d.%s:9644" (include "corelog.adminScheme" $) (include "corelog.name" $) $id (include "corelog.domain" $)) }}
  {{- end }}
  {{- $user := eq (include "corelog.adminProtocol" .) "SASL_PLAINTEXT" | ternary .Values.sasl.username "" }}
  perf.json: {{ dict "pod" $pod "broker_metrics" $urls "metrics_user" $user | toJson | quote }}
