{{/* The parts that the pods have in common. */}}

{{- define "corelog.image" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion | toJson | trimAll "\"" }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
{{- end }}

{{- define "corelog.containerSecurity" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: {drop: [ALL]}
{{- end }}

{{- define "corelog.podDefaults" -}}
automountServiceAccountToken: false
enableServiceLinks: false
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . | quote }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "corelog.podSecurity" -}}
runAsNonRoot: true
runAsUser: 10001
runAsGroup: 10001
fsGroup: 10001
fsGroupChangePolicy: OnRootMismatch
seccompProfile: {type: RuntimeDefault}
{{- end }}

{{/* With these, `corelog` and `corelog-perf` need no flags to reach the cluster as the super user. */}}
{{- define "corelog.clientEnv" -}}
- {name: CORELOG_BOOTSTRAP, value: {{ include "corelog.bootstrap" . | quote }}}
- {name: CORELOG_COMMAND_CONFIG, value: /etc/corelog/chart/client.properties}
- {name: BROKER_DOMAIN, value: {{ include "corelog.domain" . | quote }}}
{{- with .Values.sasl.secretName }}
- name: CORELOG_SASL_PASSWORD
  valueFrom: {secretKeyRef: {name: {{ . | quote }}, key: password}}
{{- end }}
{{- end }}

{{/* The spec of a pod that only runs clients. Takes root, command, env, and the values with its resources and nodes. */}}
{{- define "corelog.clientPod" -}}
{{- $values := .root.Values -}}
{{ include "corelog.podDefaults" .root }}
restartPolicy: Never
securityContext: {{- include "corelog.podSecurity" .root | nindent 2 }}
nodeSelector: {{ toJson .placement.nodeSelector }}
tolerations: {{ toJson .placement.tolerations }}
affinity:
  podAntiAffinity:
    preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 100
        podAffinityTerm:
          topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels: {{- include "corelog.labels" .root | nindent 14 }}
containers:
  - name: client
    {{- include "corelog.image" .root | nindent 4 }}
    securityContext: {{- include "corelog.containerSecurity" .root | nindent 6 }}
    command: {{ toJson .command }}
    workingDir: /tmp
    resources: {{ toJson .placement.resources }}
    env:
      {{- include "corelog.clientEnv" .root | nindent 6 }}
      {{- range $name, $value := .env }}
      - {name: {{ $name }}, value: {{ $value | quote }}}
      {{- end }}
    volumeMounts:
      - {name: chart, mountPath: /etc/corelog/chart}
      - {name: tmp, mountPath: /tmp}
      {{- if and $values.tls.secretName $values.tls.caKey }}
      - {name: tls, mountPath: /etc/corelog/tls}
      {{- end }}
volumes:
  - {name: chart, configMap: {name: {{ include "corelog.name" .root }}, optional: true}}
  - {name: tmp, emptyDir: {}}
  {{- if and $values.tls.secretName $values.tls.caKey }}
  - name: tls
    secret:
      secretName: {{ $values.tls.secretName | quote }}
      items: [{key: {{ $values.tls.caKey | quote }}, path: {{ $values.tls.caKey | quote }}}]
  {{- end }}
{{- end }}
