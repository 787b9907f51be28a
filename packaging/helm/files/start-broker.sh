#!/usr/bin/env bash
# Adds the configs that differ between pods, and runs the broker. templates/_broker.tpl sets the variables.
# With the argument `check`, it runs check-broker.sh for broker 0 instead.
set -euo pipefail
umask 027
# shellcheck source=packaging/helm/files/kubernetes-api.sh
source "${0%/*}/kubernetes-api.sh"

readonly mode=${1:-run}
[[ $mode != check ]] || POD_NAME=$CHART_NAME-0 RACK_SOURCE=none

readonly CERTIFICATE_CHECK_S=10
readonly id=${POD_NAME##*-} host=$POD_NAME.$BROKER_DOMAIN commas=${LOG_DIRS//[^,]/}
readonly volume_count=$((${#commas} + 1))

# The broker reads a key and its certificate from one file, and reloads that file when it changes.
join_key_stores() {
    local name secret
    for name in tls peer-tls; do
        compgen -G "/etc/corelog/$name/*" >/dev/null || continue
        # The kubelet switches this link, so both files are of the same version.
        secret=$(realpath "/etc/corelog/$name/..data")
        awk 1 "$secret/tls.key" "$secret/tls.crt" >"/run/corelog/$name.new" || return
        cmp -s "/run/corelog/$name".{new,pem} || mv "/run/corelog/$name".{new,pem}
    done
}

write_initial_users() {
    local password=${CORELOG_SASL_PASSWORD//\\/\\\\}
    if [[ -z $password || $password == *$'\n'* || $password == [[:space:]]* || $password == *[[:space:]] ]]; then
        echo "the password in the Secret of sasl.secretName is empty, has a line break, or starts or ends with a space" >&2
        return 2
    fi
    printf '%s=%s\n' "$SUPER_USER" "$password"
    [[ ! -f /etc/corelog/sasl/users.properties ]] || cat /etc/corelog/sasl/users.properties
}

# A broker with several directories takes an empty one for an unmounted disk. But a container starts only with all its volumes mounted.
# The volume may still be the wrong one, so no records are given up.
declare_replaced_volumes() {
    local directory empty=() is_used=false
    for directory in ${LOG_DIRS//,/ }; do
        if [[ $(find "$directory" -mindepth 1 -maxdepth 1 ! -name lost+found ! -name directory.replaced -print -quit) ]]; then
            is_used=true
        else
            empty+=("$directory")
        fi
    done
    $is_used || return 0
    # The only voter's first volume has the only copy of the metadata. Replacing it would give up all topics, so the broker refuses to start.
    [[ $VOTERS != 1 || $id != 0 || ${empty[0]:-} != "${LOG_DIRS%%,*}" ]] || return 0
    for directory in "${empty[@]}"; do
        # The broker reports a volume that is not writable, and runs on the others.
        corelog log replace-dir --keep-offline "$directory" || true
    done
}

# Without `lookup`, nothing else stops a reinstallation with fewer volumes. A broker still starts while the API server is down.
refuse_omitted_claim() {
    api GET "$CORE/persistentvolumeclaims/data-$volume_count-$POD_NAME" || return 0
    echo "storage.volumes: $volume_count would leave out the claim ${reply[metadata.name]} and its replicas;" \
        "protect the claims ('Pruning' in the chart's README), delete the StatefulSet, and install it with the former number" >&2
    return 2
}

# Claims outlive the release, and a reinstallation is checked against their annotations. No Job runs after `helm install` or `kubectl scale`.
annotate_own_claim() {
    local annotations='"corelog/drained":null'
    [[ $id != 0 ]] || annotations+=',"corelog/voters":"'$VOTERS'"'
    annotate_claim "$id" "$annotations" || echo "cannot annotate the claim data-0-$POD_NAME: ${reply[message]}" >&2
}

# A renewed certificate without a subject may name further hosts, and the pods do not get it at the same moment.
needs_host_principal() {
    local certificate=/etc/corelog/peer-tls/tls.crt
    [[ -f $certificate && ! -v KAFKA_PEER_PRINCIPALS && $(openssl x509 -noout -subject -in $certificate) == subject= ]] &&
        ! grep -q '^peer\.principals=' /etc/corelog/chart/server.properties
}

# A console without a login refuses unknown host names, and the broker does not know the bootstrap Service's. Earlier images lack the config.
needs_allowed_hosts() {
    [[ ! -v KAFKA_ADMIN_ALLOWED_HOSTS ]] && ! grep -q '^admin\.allowed\.hosts=' /etc/corelog/chart/server.properties &&
        [[ $(corelog config) == *admin.allowed.hosts* ]]
}

bracketed() {
    if [[ $1 == *:* ]]; then echo "[$1]"; else echo "$1"; fi
}

external_address() {
    local hosts port=$EXTERNAL_PORT
    IFS=' ' read -ra hosts < <(echo "${EXTERNAL_HOSTS:-$(bracketed "$NODE_IP")}")
    [[ $EXTERNAL_TYPE != NodePort ]] || port=$((port + id))
    local chosen=${hosts[id]:-${hosts[0]}}
    echo "${chosen//\{id\}/$id}:$port"
}

any=0.0.0.0 external=''
[[ $POD_IP != *:* ]] || any='[::]'
listeners=INTERNAL://$any:9092 advertised=INTERNAL://$host:9092
if [[ -v EXTERNAL_TYPE ]]; then
    external=$(external_address)
    listeners+=,EXTERNAL://$any:9094 advertised+=,EXTERNAL://$external
fi
configs=("node.id=$id" "log.dirs=$LOG_DIRS" "listeners=$listeners" "advertised.listeners=$advertised")
configs+=("peer.listener=$any:9093" "advertised.peer.listener=$host:9093" "admin.listener=$any:9644")
[[ ! -v REGISTRY_PORT ]] || configs+=("schema.registry.listener=$any:$REGISTRY_PORT")
! needs_allowed_hosts || configs+=("admin.allowed.hosts=$CHART_NAME.$CHART_NAMESPACE,$CHART_NAME.${BROKER_DOMAIN#*.}")
! needs_host_principal || configs+=("peer.principals=User:DNS:*.$BROKER_DOMAIN")

[[ $RACK_SOURCE != node ]] || RACK=$(</run/corelog/rack)
if [[ $RACK_SOURCE != none && -n $RACK ]]; then
    configs+=("broker.rack=$RACK")
elif [[ $RACK_SOURCE != none ]]; then
    echo "this pod has no zone, so the broker has no rack; before Kubernetes 1.35, set rack.source=node" >&2
fi

[[ ! -v SUPER_USER ]] || write_initial_users >/run/corelog/users.properties
join_key_stores
# The image sets these for `docker run`.
unset KAFKA_LOG_DIRS KAFKA_LISTENERS KAFKA_ADVERTISED_LISTENERS KAFKA_ADMIN_LISTENER
flags=(--config /etc/corelog/chart/server.properties "${configs[@]/#/--set=}")
[[ $mode != check ]] || exec bash "${0%/*}/check-broker.sh" "$host" "${external%:*}" "${2:-}" "${flags[@]}"

refuse_omitted_claim
# Further requests to a silent API server would use up the time that the liveness probe allows.
if ((status != 0)) && read_kept_voters; then
    check_kept_voters || exit 2
    annotate_own_claim
    ((status == 0)) || protect_claims "$id" $volume_count || echo "cannot protect this pod's claims from pruning: ${reply[message]}" >&2
fi
declare_replaced_volumes
while sleep $CERTIFICATE_CHECK_S; do join_key_stores || true; done &
exec corelog broker "${flags[@]}"
