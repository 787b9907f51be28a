{{/* The template of the brokers' pods. It holds their configs and scripts, so a pod keeps them until it is replaced. */}}

{{- define "corelog.brokerFiles" -}}
server.properties: | {{- include "corelog.serverProperties" . | trim | nindent 2 }}
client.properties: | {{- include "corelog.clientProperties" . | nindent 2 }}
{{ (.Files.Glob "files/{await-can-stop,kubernetes-api,pace-rollout,read-rack,start-broker}.sh").AsConfig }}
{{- end }}

{{- define "corelog.templateHash" -}}
{{ include "corelog.brokerTemplate" . | sha256sum | trunc 12 }}
{{- end }}

{{/* Takes the root, to which the StatefulSet adds `hash`. */}}
{{- define "corelog.brokerTemplate" -}}
{{- $name := include "corelog.name" . -}}
{{- $files := include "corelog.brokerFiles" . | fromYaml -}}
{{- /* The controlled shutdown gets 180 s after the waits. The wait for the check of the values takes up to 300 s. */ -}}
{{- $restartSeconds := add .Values.restart.canStopWaitSeconds 180 -}}
{{- $graceSeconds := add .Values.scaling.drainWaitSeconds $restartSeconds | max (add 300 180) -}}
{{- $directories := list "/var/lib/corelog" -}}
{{- range $index := untilStep 1 (int .Values.storage.volumes) 1 -}}
  {{- $directories = append $directories (printf "/var/lib/corelog-%d" $index) -}}
{{- end -}}
metadata:
  labels: {{- merge (include "corelog.brokerLabels" . | fromYaml) .Values.podLabels | toYaml | nindent 4 }}
  annotations:
    corelog/template: {{ .hash | default "" | quote }}
    {{- include "corelog.fileAnnotations" $files | nindent 4 }}
    {{- /* Without its StatefulSet, Argo CD takes a pod for one of the application's objects that Git no longer has. */}}
    {{- $kept := dict "argocd.argoproj.io/sync-options" "Prune=false" "argocd.argoproj.io/compare-options" "IgnoreExtraneous" }}
    {{- mergeOverwrite $kept .Values.podAnnotations | toYaml | nindent 4 }}
spec:
  {{- include "corelog.podDefaults" .Values.image.pullSecrets | nindent 2 }}
  serviceAccountName: {{ $name }}
  securityContext: {{- include "corelog.podSecurity" . | nindent 4 }}
  terminationGracePeriodSeconds: {{ $graceSeconds }}
  {{- with pick .Values "priorityClassName" "nodeSelector" "tolerations" }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
  affinity:
    {{- with .Values.affinity }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
    {{- if not .Values.affinity.podAntiAffinity }}
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 100
          podAffinityTerm:
            topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels: {{- include "corelog.brokerLabels" . | nindent 16 }}
    {{- end }}
  topologySpreadConstraints:
    {{- with .Values.topologySpreadConstraints }}
    {{- toYaml . | nindent 4 }}
    {{- else }}
    - topologyKey: {{ .Values.rack.nodeLabel | quote }}
      maxSkew: 1
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels: {{- include "corelog.brokerLabels" . | nindent 10 }}
    {{- end }}
  {{- if eq .Values.rack.source "node" }}
  initContainers:
    - name: rack
      {{- include "corelog.image" . | nindent 6 }}
      securityContext: {{- include "corelog.containerSecurity" . | nindent 8 }}
      command: [bash, /etc/corelog/chart/read-rack.sh, {{ .Values.rack.nodeLabel | quote }}]
      resources: {{ toJson .Values.resources }}
      env:
        - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
      volumeMounts:
        - {name: chart, mountPath: /etc/corelog/chart}
        - {name: run, mountPath: /run/corelog}
        - {name: api, mountPath: /etc/corelog/api}
  {{- end }}
  containers:
    - name: broker
      {{- include "corelog.image" . | nindent 6 }}
      securityContext:
        {{- include "corelog.containerSecurity" . | nindent 8 }}
        seccompProfile:
          type: {{ .Values.seccomp.type }}
          {{- if eq .Values.seccomp.type "Localhost" }}
          localhostProfile: {{ include "corelog.seccompProfile" . | quote }}
          {{- end }}
      command: [bash, /etc/corelog/chart/start-broker.sh]
      resources: {{ toJson .Values.resources }}
      ports:
        - {name: kafka, containerPort: 9092}
        - {name: peer, containerPort: 9093}
        - {name: admin, containerPort: 9644}
        {{- if .Values.external.enabled }}
        - {name: external, containerPort: 9094}
        {{- end }}
        {{- if .Values.schemaRegistry.enabled }}
        - {name: registry, containerPort: 8081}
        {{- end }}
      env:
        {{- include "corelog.clientEnv" . | nindent 8 }}
        - {name: CHART_NAME, value: {{ $name }}}
        - {name: CHART_NAMESPACE, value: {{ .Release.Namespace | quote }}}
        - {name: CHART_RELEASE, value: {{ .Release.Name | quote }}}
        - {name: DRAIN_WAIT_S, value: {{ .Values.scaling.drainWaitSeconds | quote }}}
        - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
        - {name: LOG_DIRS, value: {{ join "," $directories | quote }}}
        - {name: VOTERS, value: {{ .Values.voters | quote }}}
        - {name: RACK_SOURCE, value: {{ .Values.rack.source }}}
        - {name: RACK, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
        {{- if .Values.sasl.secretName }}
        - {name: SUPER_USER, value: {{ .Values.sasl.username | quote }}}
        {{- end }}
        {{- if .Values.schemaRegistry.enabled }}
        - {name: REGISTRY_PORT, value: "8081"}
        {{- end }}
        {{- with .Values.external }}
        {{- if .enabled }}
        - {name: NODE_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
        - {name: EXTERNAL_TYPE, value: {{ .type }}}
        - {name: EXTERNAL_HOSTS, value: {{ join " " .hosts | default .host | quote }}}
        - {name: EXTERNAL_PORT, value: {{ eq .type "NodePort" | ternary .firstNodePort .port | quote }}}
        {{- end }}
        {{- end }}
        {{- with .Values.env }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- if or .Values.tieredStorage.secretName .Values.envFrom }}
      envFrom:
        {{- with .Values.tieredStorage.secretName }}
        - secretRef: {name: {{ . | quote }}}
        {{- end }}
        {{- with .Values.envFrom }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- end }}
      startupProbe:
        exec: {command: [bash, /etc/corelog/chart/pace-rollout.sh]}
        periodSeconds: 1
        # More than the largest restart.minReadySeconds, so that a change of that value replaces no pod.
        timeoutSeconds: 86500
        failureThreshold: 60
      readinessProbe:
        httpGet: {path: "/readyz?in-sync", port: admin, scheme: {{ include "corelog.adminScheme" . | upper }}}
        periodSeconds: 2
        timeoutSeconds: 5
      livenessProbe:
        httpGet: {path: /healthz, port: admin, scheme: {{ include "corelog.adminScheme" . | upper }}}
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
        terminationGracePeriodSeconds: {{ $restartSeconds }}
      lifecycle:
        preStop:
          exec:
            command:
              - bash
              - /etc/corelog/chart/await-can-stop.sh
              - {{ .Values.restart.canStopWaitSeconds | quote }}
              {{- /* The only voter would wait in vain. */}}
              - {{ concat .Values.restart.allow (eq (int .Values.voters) 1 | ternary (list "quorum_loss") list) | join "," | quote }}
      volumeMounts:
        {{- range $index, $directory := $directories }}
        - {name: data-{{ $index }}, mountPath: {{ $directory }}}
        {{- end }}
        - {name: chart, mountPath: /etc/corelog/chart}
        - {name: run, mountPath: /run/corelog}
        - {name: api, mountPath: /etc/corelog/api}
        {{- if .Values.peerTls.enabled }}
        - {name: peer-tls, mountPath: /etc/corelog/peer-tls}
        {{- end }}
        {{- if .Values.tls.secretName }}
        - {name: tls, mountPath: /etc/corelog/tls}
        {{- end }}
        {{- if .Values.sasl.secretName }}
        - {name: sasl, mountPath: /etc/corelog/sasl}
        {{- end }}
        {{- with .Values.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumes:
    - {{ include "corelog.filesVolume" $files }}
    - {name: run, emptyDir: {medium: Memory, sizeLimit: 8Mi}}
    {{- if .Values.peerTls.enabled }}
    - {name: peer-tls, secret: {secretName: {{ include "corelog.peerSecret" . | quote }}, defaultMode: 288}}
    {{- end }}
    {{- with .Values.tls.secretName }}
    - {name: tls, secret: {secretName: {{ . | quote }}, defaultMode: 288}}
    {{- end }}
    {{- with .Values.sasl.secretName }}
    - {name: sasl, secret: {secretName: {{ . | quote }}, defaultMode: 288}}
    {{- end }}
    {{- /* The kubelet renews a token after 80 % of its life, and the rest must outlast a stop. */}}
    - {{ include "corelog.apiVolume" (max 3600 (mul 5 $graceSeconds)) }}
    {{- with .Values.extraVolumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
