{{/* server.properties, without the configs that files/start-broker.sh sets for each pod. */}}
{{- define "corelog.serverProperties" -}}
{{- $protocol := include "corelog.protocol" . -}}
{{- $voters := list -}}
{{- range $id := until (int .Values.voters) -}}
  {{- $voters = append $voters (printf "%d@%s-%d.%s:9093" $id (include "corelog.name" $) $id (include "corelog.domain" $)) -}}
{{- end -}}
{{- $configs := dict
  "controller.quorum.voters" (join "," $voters)
  "listener.security.protocol.map" (printf "INTERNAL:%s,EXTERNAL:%s" $protocol $protocol)
  "cores.pinned" .Values.exclusiveCores
  "peer.security.protocol" (ternary "SSL" "PLAINTEXT" .Values.peerTls.enabled)
  "config.providers" "env"
  "config.providers.env.class" "org.apache.kafka.common.config.provider.EnvVarConfigProvider"
  "admin.client.config" "/etc/corelog/chart/client.properties" -}}
{{- if .Values.peerTls.enabled -}}
  {{- $_ := set $configs "listener.name.peer.ssl.keystore.location" "/run/corelog/peer-tls.pem" -}}
  {{- $_ := set $configs "listener.name.peer.ssl.truststore.location" "/etc/corelog/peer-tls/ca.crt" -}}
{{- end -}}
{{- if .Values.tls.secretName -}}
  {{- $_ := set $configs "ssl.keystore.location" "/run/corelog/tls.pem" -}}
  {{- $_ := set $configs "admin.security.protocol" $protocol -}}
  {{- with .Values.tls.caKey -}}
    {{- $_ := set $configs "ssl.truststore.location" (printf "/etc/corelog/tls/%s" .) -}}
  {{- end -}}
{{- end -}}
{{- if .Values.sasl.secretName -}}
  {{- $_ := set $configs "sasl.enabled.mechanisms" "SCRAM-SHA-512" -}}
  {{- $_ := set $configs "sasl.scram.initial.users.file" "/run/corelog/users.properties" -}}
  {{- $_ := set $configs "authorizer.class.name" "org.apache.kafka.metadata.authorizer.StandardAuthorizer" -}}
  {{- $_ := set $configs "super.users" (prepend .Values.sasl.superUsers (printf "User:%s" .Values.sasl.username) | join ";") -}}
{{- else if kindIs "string" .Values.sasl.secretName -}}
  {{- /* The operator has turned the logins off. Without this line, the cluster's ACLs would deny every client. */ -}}
  {{- $_ := set $configs "authorizer.class.name" "" -}}
{{- end -}}
{{- with .Values.tieredStorage.url -}}
  {{- $_ := set $configs "remote.log.storage.system.enable" true -}}
  {{- $_ := set $configs "remote.storage.url" . -}}
{{- end -}}
{{- with .Values.tieredStorage.endpoint -}}
  {{- $_ := set $configs "remote.storage.endpoint" . -}}
{{- end -}}
{{- range $name, $value := .Values.config -}}
  {{- $_ := set $configs $name $value -}}
{{- end -}}
{{- range $name, $value := $configs }}
{{ $name }}={{ include "corelog.configValue" $value | replace "\\" "\\\\" | replace "\n" "\\n" }}
{{- end }}
{{- end }}

{{/*
Helm reads every number as a float, and only JSON prints a large one without an exponent. The limits of a long get their digits back,
and checks.yaml refuses other rounded numbers.
*/}}
{{- define "corelog.configValue" -}}
{{- $limits := dict "9223372036854776000" "9223372036854775807" "-9223372036854776000" "-9223372036854775808" -}}
{{ if kindIs "string" . }}{{ . }}{{ else }}{{ get $limits (toJson .) | default (toJson .) }}{{ end }}
{{- end }}

{{- define "corelog.clientProperties" -}}
security.protocol={{ include "corelog.protocol" . }}
{{- if and .Values.tls.secretName .Values.tls.caKey }}
ssl.truststore.type=PEM
ssl.truststore.location=/etc/corelog/tls/{{ .Values.tls.caKey }}
{{- end }}
{{- if .Values.sasl.secretName }}
config.providers=env
config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
sasl.mechanism=SCRAM-SHA-512
sasl.username={{ .Values.sasl.username }}
sasl.password=${env:CORELOG_SASL_PASSWORD}
{{- end }}
{{- end }}
