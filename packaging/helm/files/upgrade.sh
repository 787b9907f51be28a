#!/usr/bin/env bash
# The two Jobs of a change to the release. templates/jobs.yaml sets the variables.
#
#   upgrade.sh drain     before the objects change: checks the values, drains brokers, and holds the rollout if a pod is broken
#   upgrade.sh settle    afterwards: does what the first Job has not done, replaces broken pods first, and completes the scaling
#
# `kubectl apply` starts both after the change, and Argo CD also runs the first before an installation.
set -euo pipefail

readonly FILES=${0%/*} REPLICAS_MAX=64
readonly POLL_PAUSE_S=2 API_WAIT_S=60 APPLY_WAIT_S=60 UNREADY_POD_WAIT_S=60 PODS_WAIT_S=86400
# shellcheck source=packaging/helm/files/kubernetes-api.sh
source "$FILES/kubernetes-api.sh"
# shellcheck source=packaging/helm/files/check-values.sh
source "$FILES/check-values.sh"
# shellcheck source=packaging/helm/files/rollout.sh
source "$FILES/rollout.sh"
# shellcheck source=packaging/helm/files/peer-secret.sh
source "$FILES/peer-secret.sh"

fail() {
    echo "$*" >&2
    exit 1
}

# Repeats a request to the API server, and ends the Job if it keeps failing.
must() {
    local deadline_s=$((SECONDS + API_WAIT_S))
    until "$@"; do
        ((SECONDS < deadline_s)) || fail "a request to the API server has failed: ${reply[message]}"
        sleep $POLL_PAUSE_S
    done
}

observe() {
    must read_stateful_set
    must read_pods
}

is_applied() {
    [[ ${stateful_set[rendering]:-} == "$RENDERING" ]]
}

observe_own_rendering() {
    observe
    is_applied || fail "a later change has replaced this one"
    ((${stateful_set[spec.replicas]} == REPLICAS)) ||
        fail "replicas: the StatefulSet has ${stateful_set[spec.replicas]} pods, not $REPLICAS; a broker that cannot move its replicas returns"
}

# await MESSAGE CONDITION
await() {
    local deadline_s=$((SECONDS + PODS_WAIT_S))
    echo "$1"
    until observe_own_rendering && "$2"; do
        ((SECONDS < deadline_s)) || fail "gave up after $PODS_WAIT_S s"
        sleep $POLL_PAUSE_S
    done
}

# In the background, so that the trap can pass on the signal with which a move is cancelled.
scale() {
    bash "$FILES/scale.sh" "$1" &
    wait $!
}

changes_pods() {
    local id
    for id in "${pod_ids[@]}"; do
        [[ $(template_of "$id") == "$TEMPLATE" ]] || return 0
    done
    [[ ${#stateful_set[@]} != 0 && ${stateful_set[template]:-} != "$TEMPLATE" ]]
}

# await-can-stop.sh waits for this annotation.
mark_checked() {
    must api PATCH "$STATEFUL_SET" '{"metadata":{"annotations":{"corelog/checked":"'"$TEMPLATE"'"}}}'
}

before_change() {
    observe
    if is_applied && ((${stateful_set[spec.replicas]} == REPLICAS)); then return 0; fi
    check_chart
    check_storage
    check_voters
    ((${#stateful_set[@]} + ${#pod_ids[@]})) || return 0
    ! changes_pods || check_values || fail "no pod was changed"
    # A stopped cluster may have more brokers than the StatefulSet says.
    REPLICAS_BEFORE=$((${stateful_set[spec.replicas]:-0} ? ${stateful_set[spec.replicas]:-0} : ${stateful_set[replicas]:-0})) scale drain
    observe
    ((${#stateful_set[@]})) && changes_pods || return 0
    mark_checked
    [[ -z $(broken_ids) ]] || hold_rollout "$REPAIRING"
}

await_apply() {
    local deadline_s=$((SECONDS + APPLY_WAIT_S))
    until observe && is_applied && [[ ${stateful_set[status.observedGeneration]:-} == "${stateful_set[metadata.generation]}" ]]; do
        if ((SECONDS >= deadline_s)); then
            check_storage
            fail "the StatefulSet does not have the values of this Job"
        fi
        sleep $POLL_PAUSE_S
    done
}

# `kubectl apply` deletes nothing, and would not run an earlier Job again when its values return.
delete_earlier_jobs() {
    local selector="$RELEASE_LABELS,corelog/rendering,corelog/rendering!=$RENDERING"
    must api DELETE "/apis/batch/v1/namespaces/$CHART_NAMESPACE/jobs?labelSelector=$selector" '{"propagationPolicy":"Background"}'
}

# The pod of a lost node never disappears.
has_no_surplus_pod() {
    local id
    for id in "${pod_ids[@]}"; do
        ((id >= REPLICAS)) || continue
        if is_ready "$id" || ((SECONDS < UNREADY_POD_WAIT_S)); then return 1; fi
    done
}

# Prints an error only when it changes.
answers() {
    local error
    error=$(corelog cluster describe 2>&1 >/dev/null) && return 0
    [[ $error == "${last_error:-}" ]] || echo "$error" >&2
    last_error=$error
    return 1
}

# A removed broker whose pod was not running has moved nothing. A restart of another broker can fail a drain, so there is a second attempt.
drain_removed_brokers() {
    local highest
    await "waiting until the removed brokers have stopped; their logs show their moves" has_no_surplus_pod
    highest=$(bash "$FILES/scale.sh" surplus | sed -n 1p) && [[ $highest ]] || return 0
    scale drain && return
    await "waiting until all pods are ready" replace_broken_pods
    scale drain && return
    observe_own_rendering
    restore_replicas $((highest + 1)) || fail "cannot bring broker $highest back: ${reply[message]}"
    fail "replicas: the removed brokers have replicas that cannot move, so the StatefulSet returns to $((highest + 1)) pods"
}

# mark_claims FIRST END JSON. With this annotation, templates/checks.yaml lets a reinstallation leave a claim out.
mark_claims() {
    local id
    for ((id = $1; id < $2; id++)); do
        annotate_claim "$id" '"corelog/drained":'"$3" || break
    done
}

# A broker protects its own claims when it starts. Those of a stopped or removed broker may be older than that.
protect_all_claims() {
    local id
    for ((id = 0; id < REPLICAS_MAX; id++)); do
        must protect_claims "$id" "$VOLUMES"
        ((id < REPLICAS || status != 404)) || break
    done
}

after_change() {
    local awaits_rollout=false surplus
    await_apply
    if [[ $IS_HOOK == false ]]; then
        delete_earlier_jobs
        [[ -z $GENERATED_SECRET ]] || create_peer_secret "$GENERATED_SECRET"
        awaits_rollout=true
    fi
    check_storage
    if [[ ${stateful_set[checked]:-} != "$TEMPLATE" ]] && changes_pods && ! check_values; then
        refuse_rollout
        fail "the pods keep their former values"
    fi
    # A reinstallation changes no pod.
    check_voters
    mark_checked
    protect_all_claims
    mark_claims 0 "$REPLICAS" null
    observe_own_rendering
    if is_repairing || would_pass_broken_pod; then
        repair_first
        # `helm --wait` has not waited for a held rollout.
        awaits_rollout=true
    else
        lift_refusal
    fi
    ! $awaits_rollout || await "waiting until the cluster answers" answers
    drain_removed_brokers
    ! $awaits_rollout || await "waiting for the rollout" is_rolled_out
    scale settle
    if surplus=$(bash "$FILES/scale.sh" surplus) && [[ -z $surplus ]]; then mark_claims "$REPLICAS" $REPLICAS_MAX '"true"'; fi
}

trap 'kill $(jobs -p) 2>/dev/null || true; wait; exit 143' TERM
case $1 in
drain) before_change ;;
settle) after_change ;;
esac
