apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "corelog.name" . }}
  {{- include "corelog.metadata" . | nindent 2 }}
  annotations: {{ toJson .Values.serviceAccountAnnotations }}
{{- if eq .Values.rack.source "node" }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "corelog.globalName" . }}
  labels: {{- include "corelog.labels" . | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "corelog.globalName" . }}
  labels: {{- include "corelog.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ include "corelog.globalName" . }}}
subjects:
  - {kind: ServiceAccount, name: {{ include "corelog.name" . }}, namespace: {{ .Release.Namespace | quote }}}
{{- end }}
