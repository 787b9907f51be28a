# shellcheck shell=bash disable=SC2153,SC2154
# For upgrade.sh: whether the new values fit the running cluster, and whether a broker starts with them. Each check prints its reason.

readonly CHECK_POD_WAIT_S=240
# A Secret that is applied together with the release may take a moment.
readonly MISSING_OBJECT_WAIT_S=20

# unchanged VALUE INSTALLED WANTED
unchanged() {
    [[ $2 != "$3" ]] || return 0
    echo "$1: cannot change from '$2' in a running cluster" >&2
    return 1
}

# The chart of 0.3.0 has no such annotation, and its brokers cannot share a cluster with these.
check_chart() {
    ((${#stateful_set[@]})) && [[ -z ${stateful_set[template]:-} ]] || return 0
    echo "the chart of 0.3.0 needs a full stop: run 'helm uninstall' and 'helm install', which keep the claims, or upgrade to 0.5.0 first" >&2
    return 1
}

check_storage() {
    if api GET "$CORE/persistentvolumeclaims/data-$VOLUMES-$CHART_NAME-0"; then
        echo "storage.volumes: $VOLUMES would leave out the claim ${reply[metadata.name]} and its replicas" >&2
        return 1
    fi
    ((${#stateful_set[@]})) || return 0
    unchanged storage.volumes "${stateful_set[storage.volumes]}" "$VOLUMES" &&
        unchanged storage.className "${stateful_set[storage.className]}" "$STORAGE_CLASS" &&
        unchanged "storage.size (see 'Larger volumes' in the chart's README)" "${stateful_set[storage.size]}" "$STORAGE_SIZE"
}

# The StatefulSet may already have the new values, so this compares them with pod $1.
check_membership() {
    local has_peer_tls=false
    [[ -z ${pods[$1.peer_secret]:-} ]] || has_peer_tls=true
    unchanged voters "${pods[$1.env.VOTERS]}" "$VOTERS" &&
        unchanged clusterDomain "${pods[$1.env.BROKER_DOMAIN]#*.svc.}" "${BROKER_DOMAIN#*.svc.}" &&
        { [[ $PEER_TLS == migrating ]] || unchanged peerTls.enabled $has_peer_tls "$PEER_TLS"; }
}

# Needs no pod.
check_voters() {
    must read_kept_voters
    check_kept_voters
}

# uses_value BROKER VALUE
uses_value() {
    case $2 in
    tls.secretName) [[ ${pods[$1.tls_secret]:-} ]] ;;
    sasl.secretName) [[ ${pods[$1.env.SUPER_USER]:-} ]] ;;
    external.enabled) [[ ${pods[$1.env.EXTERNAL_TYPE]:-} ]] ;;
    tieredStorage.url) [[ ${pods[$1.metadata.annotations.files.corelog/server.properties]:-} == *remote.storage.url=* ]] ;;
    esac
}

# With `lookup`, templates/checks.yaml does this check instead, because a hook would also refuse `helm rollback`.
check_omitted_values() {
    local value code=0
    for value in ${OMITTED_VALUES:-}; do
        uses_value "$1" "$value" || continue
        echo "$value: is in use, but this change leaves it out; pass the earlier values, or turn it off with \"\" or false" >&2
        code=1
    done
    return $code
}

# Only a new cluster creates the super user. Other errors prove nothing about the login, because the change may also replace the CA.
check_login() {
    local error
    [[ -v CORELOG_SASL_PASSWORD && ${pods[$1.env.SUPER_USER]:-} ]] || return 0
    error=$(CORELOG_BOOTSTRAP=$CHART_NAME-$1.$BROKER_DOMAIN:9092 corelog cluster describe 2>&1 >/dev/null) && return 0
    if [[ $error != *"the SASL login failed"* ]]; then
        echo "the new login is not verified: $error" >&2
        return 0
    fi
    echo "sasl.username, sasl.secretName: the running brokers refuse this login; their super user is '${pods[$1.env.SUPER_USER]}';" \
        "pass the earlier values, or first set the password with 'corelog user': $error" >&2
    return 1
}

warnings_of() {
    local index=0
    api GET "$CORE/events?fieldSelector=involvedObject.name=$1,type=Warning" || return 0
    while [[ ${reply[items.$index.message]:-} ]]; do
        echo "${reply[items.$index.message]}"
        index=$((index + 1))
    done
}

await_check_pod() {
    local started_s=$SECONDS key code warnings=''
    while ((SECONDS - started_s < CHECK_POD_WAIT_S)); do
        sleep 1
        api GET "$CORE/pods/$1" || continue
        # An injected sidecar may keep the pod running.
        for key in "${!reply[@]}"; do
            [[ $key == status.containerStatuses.?.name && ${reply[$key]} == broker ]] || continue
            code=${reply[${key%name}state.terminated.exitCode]:-}
            [[ $code ]] || continue
            ((code != 0)) || return 0
            printf 'a broker does not start with these values (%s): %b\n' \
                "${reply[${key%name}state.terminated.reason]:-}" "${reply[${key%name}state.terminated.message]:-}" >&2
            return 1
        done
        if [[ ${reply[status.phase]} == Running ]] || ((SECONDS - started_s < MISSING_OBJECT_WAIT_S)); then continue; fi
        warnings=$(warnings_of "$1")
        [[ $warnings != *"not found"* && $warnings != *Error:* ]] || break
    done
    echo "a broker's pod does not start with these values: ${warnings:-no result within $CHECK_POD_WAIT_S s}" >&2
    return 1
}

# Runs check-broker.sh in a pod like a broker's. Takes the Secrets of the running brokers for peers and for clients, if any.
run_check_pod() {
    local name code=0 none=$CHART_NAME-no-secret
    local words="s/@JOB_POD_NAME@/$POD_NAME/; s/@JOB_POD_UID@/$POD_UID/; s/@RUNNING_PEER_SECRET@/${1:-$none}/; s/@RUNNING_TLS_SECRET@/${2:-$none}/"
    [[ -f $FILES/check-pod.json ]] || return 0
    if ! api POST "$CORE/pods" "$(sed "$words" "$FILES/check-pod.json")"; then
        echo "the API server refuses a broker's pod with these values: ${reply[message]}" >&2
        return 1
    fi
    name=${reply[metadata.name]}
    await_check_pod "$name" || code=$?
    api DELETE "$CORE/pods/$name" || true
    return $code
}

# A cluster without a ready broker may need any change, except of its voters.
check_values() {
    local id peer_secret='' tls_secret=''
    check_voters || return 1
    for id in "${pod_ids[@]}"; do
        tls_secret=${pods[$id.tls_secret]:-}
        is_ready "$id" || continue
        check_membership "$id" && check_omitted_values "$id" && check_login "$id" || return 1
        peer_secret=${pods[$id.peer_secret]:-}
        break
    done
    run_check_pod "$peer_secret" "$tls_secret"
}
