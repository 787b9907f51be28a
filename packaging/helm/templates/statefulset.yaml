{{- $name := include "corelog.name" . -}}
{{- $directories := list "/var/lib/corelog" -}}
{{- range $index := untilStep 1 (int .Values.storage.volumes) 1 -}}
  {{- $directories = append $directories (printf "/var/lib/corelog-%d" $index) -}}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- include "corelog.metadata" . | nindent 2 }}
  # checks.yaml refuses to change these.
  annotations:
    corelog/voters: {{ .Values.voters | quote }}
    corelog/storage.volumes: {{ .Values.storage.volumes | quote }}
    corelog/storage.size: {{ .Values.storage.size | quote }}
    corelog/storage.className: {{ .Values.storage.className | quote }}
    corelog/peerTls.enabled: {{ .Values.peerTls.enabled | quote }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-brokers
  # No pod is ready until the voters have met. Updates still go one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  minReadySeconds: {{ .Values.restart.minReadySeconds }}
  selector:
    matchLabels: {{- include "corelog.brokerLabels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (include "corelog.brokerLabels" . | fromYaml) .Values.podLabels | toYaml | nindent 8 }}
      annotations:
        corelog/configs: {{ print (include "corelog.serverProperties" .) (include "corelog.clientProperties" .) | sha256sum | quote }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- include "corelog.podDefaults" . | nindent 6 }}
      serviceAccountName: {{ $name }}
      securityContext: {{- include "corelog.podSecurity" . | nindent 8 }}
      # The controlled shutdown gets 180 s after the wait.
      terminationGracePeriodSeconds: {{ add .Values.restart.canStopWaitSeconds 180 }}
      {{- with pick .Values "priorityClassName" "nodeSelector" "tolerations" }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      affinity:
        {{- with .Values.affinity }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- if not .Values.affinity.podAntiAffinity }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "corelog.brokerLabels" . | nindent 20 }}
        {{- end }}
      topologySpreadConstraints:
        {{- with .Values.topologySpreadConstraints }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        - topologyKey: {{ .Values.rack.nodeLabel | quote }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "corelog.brokerLabels" . | nindent 14 }}
        {{- end }}
      {{- if eq .Values.rack.source "node" }}
      initContainers:
        - name: rack
          {{- include "corelog.image" . | nindent 10 }}
          securityContext: {{- include "corelog.containerSecurity" . | nindent 12 }}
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
          {{- include "corelog.image" . | nindent 10 }}
          securityContext:
            {{- include "corelog.containerSecurity" . | nindent 12 }}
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
            {{- include "corelog.clientEnv" . | nindent 12 }}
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
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- if or .Values.tieredStorage.secretName .Values.envFrom }}
          envFrom:
            {{- with .Values.tieredStorage.secretName }}
            - secretRef: {name: {{ . | quote }}}
            {{- end }}
            {{- with .Values.envFrom }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- end }}
          readinessProbe:
            # 0.2.0 ignores the query, so its image still becomes ready.
            httpGet: {path: "/readyz?in-sync", port: admin, scheme: {{ include "corelog.adminScheme" . | upper }}}
            periodSeconds: 2
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /healthz, port: admin, scheme: {{ include "corelog.adminScheme" . | upper }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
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
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - {name: chart, configMap: {name: {{ $name }}}}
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
        {{- if eq .Values.rack.source "node" }}
        - name: api
          projected:
            sources:
              - serviceAccountToken: {path: token, expirationSeconds: 600}
              - configMap: {name: kube-root-ca.crt}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    {{- range $index, $_ := $directories }}
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data-{{ $index }}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ $.Values.storage.size }}}}
        {{- with $.Values.storage.className }}
        storageClassName: {{ . | quote }}
        {{- end }}
    {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  {{- include "corelog.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "corelog.brokerLabels" . | nindent 6 }}
