apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "corelog.name" . }}
  {{- include "corelog.metadata" . | nindent 2 }}
data:
  server.properties: | {{- include "corelog.serverProperties" . | trim | nindent 4 }}
  client.properties: | {{- include "corelog.clientProperties" . | nindent 4 }}
  {{- (.Files.Glob "files/{await-can-stop,read-rack,start-broker}.sh").AsConfig | nindent 2 }}
  {{- /* scripts/kubernetes-perf reads this. */}}
  {{- $pod := include "corelog.clientPod" (dict "root" . "command" list "env" dict "placement" .Values.perf) | fromYaml }}
  {{- $urls := list }}
  {{- range $id := until (int .Values.replicas) }}
    {{- $urls = append $urls (printf "%s://%s-%d.%s:9644" (include "corelog.adminScheme" $) (include "corelog.name" $) $id (include "corelog.domain" $)) }}
  {{- end }}
  perf.json: {{ dict "pod" $pod "broker_metrics" $urls | toJson | quote }}
