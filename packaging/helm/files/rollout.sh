# shellcheck shell=bash disable=SC2153,SC2154
# For upgrade.sh: steers the rollout. Kubernetes replaces the pod with the highest id first, even while another is broken.
#
# The chart renders no update strategy, so no tool reverts these:
#
#   strategy     Kubernetes replaces    a deleted pod gets
#   REPAIRING    none                   the new values
#   REFUSED      none                   the former values
#
# During either hold, the annotation corelog/partition keeps the partition that an operator has set for a canary.
readonly REPAIRING='{"type":"OnDelete","rollingUpdate":null}'
readonly REFUSED='{"type":"RollingUpdate","rollingUpdate":{"partition":'$REPLICAS_MAX'}}'
# A broken broker may hang, and must not take the whole grace period of its pod.
readonly BROKEN_POD_STOP_S=90

# set_strategy STRATEGY_JSON ANNOTATION_JSON
set_strategy() {
    must api PATCH "$STATEFUL_SET" '{"metadata":{"annotations":{"corelog/partition":'"$2"'}},"spec":{"updateStrategy":'"$1"'}}'
}

hold_rollout() {
    set_strategy "$1" "\"$(canary_partition)\""
}

resume_rollout() {
    set_strategy '{"type":"RollingUpdate","rollingUpdate":{"partition":'"$(canary_partition)"'}}' null
}

# Prints the lowest id that the rollout replaces.
canary_partition() {
    if is_repairing || is_refused; then
        echo "${stateful_set[partition]:-0}"
    else
        echo "${stateful_set[spec.updateStrategy.rollingUpdate.partition]:-0}"
    fi
}

is_refused() {
    ((${stateful_set[spec.updateStrategy.rollingUpdate.partition]:-0} == REPLICAS_MAX))
}

is_repairing() {
    [[ ${stateful_set[spec.updateStrategy.type]} == OnDelete ]]
}

# Whether the rollout has yet to delete that pod.
is_outdated() {
    local newest=${stateful_set[status.updateRevision]:-}
    [[ ${pods[$1.metadata.labels.controller-revision-hash]:-$newest} != "$newest" ]] && ! is_terminating "$1"
}

# Prints the brokers that stay, and whose pod is missing or not ready.
broken_ids() {
    local id
    for ((id = 0; id < REPLICAS && id < ${stateful_set[spec.replicas]:-0}; id++)); do
        is_ready "$id" || echo "$id"
    done
}

# Kubernetes itself waits only for a broken pod that it has passed.
would_pass_broken_pod() {
    local broken id
    for broken in $(broken_ids); do
        for id in "${pod_ids[@]}"; do
            if ((id >= broken && id >= $(canary_partition))) && is_outdated "$id"; then return 0; fi
        done
    done
    return 1
}

replace_pod() {
    echo "replacing the pod $CHART_NAME-$1, which is not ready"
    api DELETE "$CORE/pods/$CHART_NAME-$1" '{"gracePeriodSeconds":'$BROKEN_POD_STOP_S',"preconditions":{"uid":"'"${pods[$1.metadata.uid]}"'"}}' ||
        echo "${reply[message]}" >&2
}

# Gives the broken pods the new values, which may be their repair. Fails while a pod is broken.
replace_broken_pods() {
    local id
    for id in $(broken_ids); do
        if is_outdated "$id"; then replace_pod "$id"; fi
    done
    [[ -z $(broken_ids) ]]
}

# The output also changes if a pod crashes and is ready again.
readiness() {
    local id
    for ((id = 0; id < REPLICAS; id++)); do echo "${pods[$id.ready]:-} ${pods[$id.ready_changed]:-}"; done
}

repair_first() {
    local before=''
    hold_rollout "$REPAIRING"
    until [[ $(readiness) == "$before" ]]; do
        await "the rollout waits until all pods are ready; not ready: $(broken_ids | sed "s/^/$CHART_NAME-/" | xargs)" replace_broken_pods
        before=$(readiness)
        sleep "${stateful_set[spec.minReadySeconds]:-0}"
        observe_own_rendering
    done
    resume_rollout
}

refuse_rollout() {
    local id
    hold_rollout "$REFUSED"
    observe
    for id in $(broken_ids); do
        if [[ $(template_of "$id") == "$TEMPLATE" ]]; then replace_pod "$id"; fi
    done
}

lift_refusal() {
    ! is_refused || resume_rollout
}

is_rolled_out() {
    local id
    for ((id = $(canary_partition); id < REPLICAS; id++)); do
        if is_outdated "$id" || is_terminating "$id"; then return 1; fi
    done
    [[ -z $(broken_ids) ]]
}
