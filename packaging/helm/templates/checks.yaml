{{- /* The rules that values.schema.json cannot express. This file renders nothing. */ -}}
{{- include "corelog.completeValues" . -}}
{{- $name := include "corelog.name" . -}}
{{- $values := .Values -}}
{{- $problems := list -}}

{{- if or (gt (len $name) 45) (not (regexMatch "^[a-z][a-z0-9-]*$" $name)) -}}
  {{- $problems = append $problems (printf "the release name: %s must start with a letter, and have no dot and at most 45 characters" $name) -}}
{{- end -}}
{{- if lt (int $values.replicas) (int $values.voters) -}}
  {{- $problems = append $problems (printf "replicas: must be at least voters (%v); a new single broker needs voters=1" $values.voters) -}}
{{- end -}}

{{- $owners := dict
  "node.id" "the pod's ordinal" "broker.id" "the pod's ordinal" "process.roles" "voters"
  "controller.quorum.voters" "voters" "controller.quorum.bootstrap.servers" "voters" "controller.listener.names" "voters"
  "log.dir" "storage" "log.dirs" "storage" "broker.rack" "rack" "cores.pinned" "exclusiveCores"
  "listeners" "external" "advertised.listeners" "external" "listener.security.protocol.map" "tls and sasl"
  "inter.broker.listener.name" "peerTls" "security.inter.broker.protocol" "peerTls" "peer.security.protocol" "peerTls"
  "peer.listener" "the pod's name" "advertised.peer.listener" "the pod's name" "admin.listener" "the pod's address"
  "schema.registry.listener" "schemaRegistry" -}}
{{- if $values.sasl.secretName -}}
  {{- $_ := set $owners "super.users" "sasl.superUsers" -}}
{{- end -}}
{{- range $config, $value := $values.config -}}
  {{- /* A float holds every whole number below 2^53, and 15 digits of a larger one. */ -}}
  {{- if and (kindIs "float64" $value) (ge (maxf $value (mulf $value -1)) 9007199254740992.0)
    (not (regexMatch "^-?([0-9]{15}0+|9223372036854776000)$" (toJson $value))) -}}
    {{- $problems = append $problems (printf "config.%s: Helm rounds so large a number; quote it, or use --set-string" $config) -}}
  {{- end -}}
  {{- if hasKey $owners $config -}}
    {{- $problems = append $problems (printf "config.%s: the chart derives it from %s" $config (get $owners $config)) -}}
  {{- end -}}
{{- end -}}

{{- if $values.exclusiveCores -}}
  {{- $limits := $values.resources.limits -}}
  {{- if not (regexMatch "^[0-9]+(000m)?$" (toString $limits.cpu)) -}}
    {{- $problems = append $problems "exclusiveCores: resources.limits.cpu must be a whole number" -}}
  {{- end -}}
  {{- range $resource, $request := pick ($values.resources.requests | default dict) "cpu" "memory" -}}
    {{- if ne (toString $request) (toString (get $limits $resource)) -}}
      {{- $problems = append $problems (printf "exclusiveCores: resources.requests.%s must equal its limit" $resource) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}

{{- if and $values.seccomp.installer.enabled (ne $values.seccomp.type "Localhost") -}}
  {{- $problems = append $problems "seccomp.installer.enabled: needs seccomp.type=Localhost" -}}
{{- end -}}
{{- if and (eq $values.rack.source "podLabel") (ne $values.rack.nodeLabel "topology.kubernetes.io/zone") -}}
  {{- $problems = append $problems "rack.nodeLabel: needs rack.source=node, because a pod gets only its zone as a label" -}}
{{- end -}}
{{- if and $values.sasl.superUsers (not $values.sasl.secretName) -}}
  {{- $problems = append $problems "sasl.secretName: is required with sasl.superUsers; without it there are no logins" -}}
{{- end -}}
{{- if and $values.prometheus.podMonitor (include "corelog.metricsExposePassword" .) -}}
  {{- $advice := "set tls.secretName, or admin.security.protocol in config: PLAINTEXT for open metrics, or SASL_PLAINTEXT to send it" -}}
  {{- $problems = append $problems (print "prometheus.podMonitor: would send the super user's password unencrypted; " $advice) -}}
{{- end -}}
{{- if and (or $values.tieredStorage.endpoint $values.tieredStorage.secretName) (not $values.tieredStorage.url) -}}
  {{- $problems = append $problems "tieredStorage.url: is required with an endpoint or a Secret" -}}
{{- end -}}

{{- with $values.external -}}
  {{- if not .enabled -}}
  {{- else if and .host .hosts -}}
    {{- $problems = append $problems "external.hosts: set either external.host or external.hosts" -}}
  {{- else if and .hosts (lt (len .hosts) (int $values.replicas)) -}}
    {{- $problems = append $problems (printf "external.hosts: needs a host for each of the %v brokers" $values.replicas) -}}
  {{- else if and (eq .type "LoadBalancer") (not .hosts) (not (contains "{id}" .host)) -}}
    {{- $problems = append $problems "external.host: each load balancer needs its own name, such as kafka-{id}.example.com" -}}
  {{- end -}}
  {{- /* A node port ignores the ranges, and a range of length 0 is every address. */ -}}
  {{- $isLimited := and (eq .type "LoadBalancer") .loadBalancerSourceRanges (not (regexMatch `/0+ *"` (toJson .loadBalancerSourceRanges))) -}}
  {{- if and .enabled (not $values.sasl.secretName) (not $isLimited) (not .withoutLogin) -}}
    {{- $advice := "set sasl.secretName, or accept that with --set external.withoutLogin=true" -}}
    {{- $problems = append $problems (print "external.enabled: would publish the brokers to every address without a login; " $advice) -}}
  {{- end -}}
{{- end -}}

{{- $statefulSet := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- with $statefulSet -}}
  {{- /* An upgrade that forgets the earlier values would succeed, and the brokers would fall back to epoll. */ -}}
  {{- $profile := dig "securityContext" "seccompProfile" "type" "RuntimeDefault" (first .spec.template.spec.containers) -}}
  {{- if and (ne $profile "RuntimeDefault") (eq $values.seccomp.type "RuntimeDefault") (not (hasKey $values.config "io.backend")) -}}
    {{- $advice := printf "keep seccomp.type=%s, or accept epoll with --set 'config.io\\.backend=auto'" $profile -}}
    {{- $problems = append $problems (print "seccomp.type: the running brokers may lose io_uring under RuntimeDefault; " $advice) -}}
  {{- end -}}
  {{- $installed := .metadata.annotations | default dict -}}
  {{- $fixed := dict "voters" $values.voters "storage.volumes" $values.storage.volumes "storage.size" $values.storage.size
    "storage.className" $values.storage.className -}}
  {{- if not (hasKey $values.config "peer.tls.migration") -}}
    {{- $_ := set $fixed "peerTls.enabled" $values.peerTls.enabled -}}
  {{- end -}}
  {{- range $value, $wanted := $fixed -}}
    {{- $key := printf "corelog/%s" $value -}}
    {{- if and (hasKey $installed $key) (ne (get $installed $key) (toString $wanted)) -}}
      {{- $problem := printf "%s: cannot change from '%s' in a running cluster" $value (get $installed $key) -}}
      {{- if eq $value "storage.size" -}}
        {{- $orphan := printf "kubectl -n %s delete statefulset %s --cascade=orphan" $.Release.Namespace $name -}}
        {{- $problem = printf "%s by itself; protect and grow the claims, run `%s`, and repeat this command ('Larger volumes' in the chart's README)" $problem $orphan -}}
      {{- end -}}
      {{- $problems = append $problems $problem -}}
    {{- end -}}
  {{- end -}}
{{- end -}}

{{- /* Forgotten values would also lock the clients out. The procedure for larger volumes leaves only the pods. */ -}}
{{- $running := dig "spec" "template" dict $statefulSet -}}
{{- range $id := until (int $values.replicas) -}}
  {{- if not $running -}}
    {{- $pod := lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name $id) -}}
    {{- $running = dig "metadata" "deletionTimestamp" "" $pod | empty | ternary $pod dict -}}
  {{- end -}}
{{- end -}}
{{- with $running -}}
  {{- $containers := toJson .spec.containers -}}
  {{- $properties := dig "metadata" "annotations" "files.corelog/server.properties" "" . -}}
  {{- $inUse := dict "tls.secretName" (contains `"/etc/corelog/tls"` $containers) "sasl.secretName" (contains `"/etc/corelog/sasl"` $containers)
    "external.enabled" (contains `"EXTERNAL_TYPE"` $containers) "tieredStorage.url" (contains "remote.storage.url=" $properties) -}}
  {{- range $value := include "corelog.omittedValues" $ | splitList " " -}}
    {{- if get $inUse $value -}}
      {{- $advice := printf "pass the earlier values, or turn it off with --set %s=%s" $value (ternary "false" "" (hasSuffix "enabled" $value)) -}}
      {{- $problems = append $problems (printf "%s: is in use, but this upgrade leaves it out; %s" $value $advice) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}

{{- /* Claims outlive a release, and hold its replicas. */ -}}
{{- $omitted := dict "storage.volumes" list "replicas" list -}}
{{- range dig "items" list (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "") -}}
  {{- if regexMatch (printf "^data-[0-9]+-%s-[0-9]+$" $name) .metadata.name -}}
    {{- $voters := dig "annotations" "corelog/voters" "" .metadata -}}
    {{- if and $voters (ne $voters (toString $values.voters)) -}}
      {{- $problems = append $problems (printf "voters: cannot change from '%s', which the claim %s records as corelog/voters" $voters .metadata.name) -}}
    {{- end -}}
    {{- $parts := splitList "-" .metadata.name -}}
    {{- $volume := index $parts 1 | int -}}
    {{- $hasPod := lt (last $parts | int) (int $values.replicas) -}}
    {{- if and $hasPod (ge $volume (int $values.storage.volumes)) -}}
      {{- $_ := set $omitted "storage.volumes" (append (get $omitted "storage.volumes") .metadata.name) -}}
    {{- else if and $.Release.IsInstall (not $hasPod) (eq $volume 0) (not (dig "annotations" "corelog/drained" "" .metadata)) -}}
      {{- $_ := set $omitted "replicas" (append $omitted.replicas .metadata.name) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- range $value, $claims := $omitted -}}
  {{- if $claims -}}
    {{- $advice := "use the former number, or delete these claims to give up their replicas" -}}
    {{- $problems = append $problems (printf "%s: would leave out the kept claims %s; %s" $value (join ", " $claims) $advice) -}}
  {{- end -}}
{{- end -}}

{{- if $problems -}}
  {{- fail (printf "invalid values:\n- %s" (join "\n- " $problems)) -}}
{{- end -}}
