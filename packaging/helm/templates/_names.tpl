{{/* Names, labels and addresses. */}}

{{- define "corelog.name" -}}
{{- ternary .Release.Name (printf "%s-corelog" .Release.Name) (contains "corelog" .Release.Name) -}}
{{- end }}

{{/* For objects outside the release's namespace. */}}
{{- define "corelog.globalName" -}}
{{ include "corelog.name" . }}.{{ .Release.Namespace }}
{{- end }}

{{- define "corelog.labels" -}}
app.kubernetes.io/name: corelog
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "corelog.brokerLabels" -}}
{{ include "corelog.labels" . }}
app.kubernetes.io/component: broker
{{- end }}

{{- define "corelog.metadata" -}}
namespace: {{ .Release.Namespace | quote }}
labels: {{- include "corelog.labels" . | nindent 2 }}
{{- end }}

{{/* The DNS name of the headless Service. Each broker has a name below it. */}}
{{- define "corelog.domain" -}}
{{ include "corelog.name" . }}-brokers.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* Only the voters, so that scaling changes no pod. */}}
{{- define "corelog.bootstrap" -}}
{{- range $id := until (int .Values.voters) -}}
{{ if $id }},{{ end }}{{ include "corelog.name" $ }}-{{ $id }}.{{ include "corelog.domain" $ }}:9092
{{- end -}}
{{- end }}

{{/* The claims of each possible broker, because `kubectl scale` changes no Role. */}}
{{- define "corelog.claims" -}}
{{- $name := include "corelog.name" . -}}
{{- $claims := list -}}
{{- range $volume := until (int .Values.storage.volumes) -}}
  {{- range $id := until 64 -}}
    {{- $claims = append $claims (printf "data-%d-%s-%d" $volume $name $id) -}}
  {{- end -}}
{{- end -}}
{{ toJson $claims }}
{{- end }}

{{- define "corelog.protocol" -}}
{{ if .Values.sasl.secretName }}SASL_{{ end }}{{ if .Values.tls.secretName }}SSL{{ else }}PLAINTEXT{{ end }}
{{- end }}

{{/* Only the operator's own config gives the admin listener less than the clients' protocol. */}}
{{- define "corelog.adminProtocol" -}}
{{ get .Values.config "admin.security.protocol" | default (include "corelog.protocol" .) | upper }}
{{- end }}

{{/* Not empty if reading the metrics would send the super user's password unencrypted, and the operator has not chosen that. */}}
{{- define "corelog.metricsExposePassword" -}}
{{ if and (eq (include "corelog.adminProtocol" .) "SASL_PLAINTEXT") (not (get .Values.config "admin.security.protocol")) }}yes{{ end }}
{{- end }}

{{- define "corelog.adminScheme" -}}
{{ if hasSuffix "SSL" (include "corelog.adminProtocol" .) }}https{{ else }}http{{ end }}
{{- end }}

{{- define "corelog.peerSecret" -}}
{{ .Values.peerTls.secretName | default (printf "%s-peer-tls" (include "corelog.name" .)) }}
{{- end }}

{{/* The installer's file is named after its content, so that releases of different versions can share a node. */}}
{{- define "corelog.seccompProfile" -}}
{{- if .Values.seccomp.installer.enabled -}}
corelog/{{ .Files.Get "files/seccomp.json" | sha256sum | trunc 12 }}.json
{{- else -}}
{{ .Values.seccomp.localhostProfile }}
{{- end -}}
{{- end }}

{{/* A pod can use only the pull Secrets of its own namespace. */}}
{{- define "corelog.installerPullSecrets" -}}
{{- $installer := .Values.seccomp.installer -}}
{{- $names := $installer.pullSecrets -}}
{{- range ternary .Values.image.pullSecrets list (empty $names) -}}
  {{- if or (eq $installer.namespace $.Release.Namespace) (lookup "v1" "Secret" $installer.namespace .) -}}
    {{- $names = append $names . -}}
  {{- end -}}
{{- end -}}
{{ toJson $names }}
{{- end }}

{{/* Installations that `helm template` has rendered know it with the suffix. */}}
{{- define "corelog.configMap" -}}
{{ include "corelog.name" . }}{{ if not (include "corelog.canLookUp" .) }}-client{{ end }}
{{- end }}
