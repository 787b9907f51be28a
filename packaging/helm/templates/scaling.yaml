{{- $name := include "corelog.name" . -}}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | default dict -}}
{{- $env := dict "NAME" $name "REPLICAS" .Values.replicas "REPLICAS_BEFORE" (dig "spec" "replicas" .Values.replicas $installed)
  "THROTTLE" .Values.scaling.throttle "REBALANCE" .Values.scaling.rebalance -}}
{{- $resources := dict "requests" (dict "cpu" "10m" "memory" "64Mi") "limits" (dict "cpu" "1" "memory" "512Mi") -}}
{{- $placement := dict "resources" $resources "nodeSelector" .Values.nodeSelector "tolerations" .Values.tolerations -}}
{{- range $step, $hooks := dict "drain" "pre-upgrade,pre-rollback" "settle" "post-upgrade,post-rollback" }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-{{ $step }}
  {{- include "corelog.metadata" $ | nindent 2 }}
  annotations:
    helm.sh/hook: {{ $hooks }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  template:
    metadata:
      labels: {{- include "corelog.labels" $ | nindent 8 }}
    spec:
      {{- /* The first hook runs before the ConfigMap is created or restored. Kubernetes reads $$ as $. */}}
      {{- $command := list "bash" "-c" ($.Files.Get "files/scale.sh" | replace "$" "$$") "scale.sh" $step }}
      {{- include "corelog.clientPod" (dict "root" $ "command" $command "env" $env "placement" $placement) | nindent 6 }}
{{- end }}
{{- if .Values.scaling.refuseKubectlScale }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "corelog.globalName" . }}
  labels: {{- include "corelog.labels" . | nindent 4 }}
spec:
  matchConstraints:
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: {{ .Release.Namespace | quote }}}}
    resourceRules:
      - {apiGroups: [apps], apiVersions: [v1], operations: [UPDATE], resources: [statefulsets/scale], resourceNames: [{{ $name }}]}
  validations:
    # A count of 0 is absent from the object. It stops the whole cluster, which drops no replica.
    - expression: "!has(object.spec.replicas) || object.spec.replicas >= {{ .Values.replicas }}"
      message: remove brokers with `helm upgrade --set replicas=N`, which moves their replicas first
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "corelog.globalName" . }}
  labels: {{- include "corelog.labels" . | nindent 4 }}
spec:
  policyName: {{ include "corelog.globalName" . }}
  validationActions: [Deny]
{{- end }}
