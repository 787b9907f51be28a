{{- /*
The Jobs of files/upgrade.sh, and their rights. Under Helm both are hooks. Without `lookup`, hooks may be dropped or applied like any
object. So `settle` is then no hook, and each Job is named after its content, which cannot change.
*/ -}}
{{- include "corelog.completeValues" . -}}
{{- $name := include "corelog.name" . -}}
{{- $values := .Values -}}
{{- $canLookUp := include "corelog.canLookUp" . | empty | not -}}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | default dict -}}
{{- $createsSecret := and (not $canLookUp) $values.peerTls.enabled (not $values.peerTls.secretName) -}}
{{- $env := dict "CHART_NAME" $name "CHART_NAMESPACE" .Release.Namespace "CHART_RELEASE" .Release.Name "IS_HOOK" $canLookUp
  "RENDERING" (include "corelog.rendering" .) "TEMPLATE" (include "corelog.templateHash" .)
  "REPLICAS" $values.replicas "REPLICAS_BEFORE" (dig "spec" "replicas" $values.replicas $installed) "VOTERS" $values.voters
  "THROTTLE" $values.scaling.throttle "REBALANCE" $values.scaling.rebalance
  "VOLUMES" $values.storage.volumes "STORAGE_SIZE" $values.storage.size "STORAGE_CLASS" $values.storage.className
  "PEER_TLS" (hasKey $values.config "peer.tls.migration" | ternary "migrating" $values.peerTls.enabled)
  "OMITTED_VALUES" (ternary "" (include "corelog.omittedValues" .) $canLookUp)
  "GENERATED_SECRET" (ternary (include "corelog.peerSecret" .) "" $createsSecret) -}}
{{- $files := (.Files.Glob "files/{upgrade,kubernetes-api,check-values,rollout,peer-secret,scale}.sh").AsConfig | fromYaml -}}
{{- $_ := set $files "client.properties" (include "corelog.clientProperties" .) -}}
{{- if $values.restart.checkPod -}}
  {{- $_ := set $files "check-pod.json" (include "corelog.checkPod" .) -}}
{{- end -}}
{{- $resources := dict "requests" (dict "cpu" "10m" "memory" "64Mi") "limits" (dict "cpu" "1" "memory" "512Mi") -}}
{{- $placement := dict "resources" $resources "nodeSelector" $values.nodeSelector "tolerations" $values.tolerations -}}

{{- range $step, $hooks := dict "drain" "pre-upgrade,pre-rollback" "settle" (ternary "post-upgrade,post-rollback" "" $canLookUp) }}
{{- $account := printf "%s-%s" $name $step }}
{{- $hook := dict "helm.sh/hook" $hooks "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- /* The first Job may run before the release has any rights. The second keeps its rights when Helm stops waiting for it. */}}
{{- $annotations := eq $step "drain" | ternary (merge (dict "helm.sh/hook-weight" "-1") $hook) dict }}
{{- $labels := set (include "corelog.labels" $ | fromYaml) "app.kubernetes.io/component" $step }}
{{- $metadata := dict "name" $account "namespace" $.Release.Namespace "labels" $labels "annotations" $annotations | toYaml | nindent 2 }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{- $metadata }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- $metadata }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ $name }}], verbs: [get, patch]}
  - {apiGroups: [""], resources: [pods], verbs: [list]}
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [get]}
  {{- if $values.restart.checkPod }}
  - {apiGroups: [""], resources: [pods], verbs: [get, create, delete]}
  - {apiGroups: [""], resources: [events], verbs: [list]}
  {{- end }}
  {{- if eq $step "settle" }}
  - {apiGroups: [apps], resources: [statefulsets/scale], resourceNames: [{{ $name }}], verbs: [patch]}
  - {apiGroups: [""], resources: [pods], verbs: [delete]}
  - {apiGroups: [""], resources: [persistentvolumeclaims], resourceNames: {{ include "corelog.claims" $ }}, verbs: [patch]}
  {{- end }}
  {{- if not $hooks }}
  - {apiGroups: [batch], resources: [jobs], verbs: [deletecollection]}
  {{- if $createsSecret }}
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
  - {apiGroups: [""], resources: [serviceaccounts], resourceNames: [{{ $name }}], verbs: [get]}
  {{- end }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- $metadata }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $account }}}
subjects:
  - {kind: ServiceAccount, name: {{ $account }}, namespace: {{ $.Release.Namespace | quote }}}
---
{{- $command := list "bash" "/etc/corelog/chart/upgrade.sh" $step }}
{{- $pod := include "corelog.clientPod" (dict "root" $ "command" $command "env" $env "placement" $placement "files" $files) }}
{{- $_ := set $labels "corelog/rendering" $env.RENDERING }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $account }}{{ if not $canLookUp }}-{{ print $pod (toJson $files) | sha256sum | trunc 8 }}{{ end }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{ toJson $labels }}
  {{- if $hooks }}
  annotations: {{- merge (dict "helm.sh/hook-output-log-policy" "hook-failed") $hook | toYaml | nindent 4 }}
  {{- end }}
spec:
  {{- /* Only a hook runs again with the next command. */}}
  backoffLimit: {{ if $hooks }}0{{ else }}2{{ end }}
  template:
    metadata:
      labels: {{ toJson $labels }}
      annotations: {{- include "corelog.fileAnnotations" $files | nindent 8 }}
    spec:
      serviceAccountName: {{ $account }}
      {{- $pod | nindent 6 }}
{{- end }}
