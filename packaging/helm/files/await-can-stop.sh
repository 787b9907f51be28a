#!/usr/bin/env bash
# await-can-stop.sh SECONDS KINDS: delays the pod's stop until it causes no outage, except of these kinds. Kubernetes allows no veto.
set -uo pipefail

readonly NO_CONTROLLER_WAIT_S=30
readonly limit_s=$1 allowed=$2 id=${POD_NAME##*-}
# The pod's own name is in /etc/hosts, so it needs no DNS.
export CORELOG_BOOTSTRAP=$POD_NAME.$BROKER_DOMAIN:9092

# After `helm uninstall` no other broker returns. The second lookup tells a deleted Service from a DNS outage.
is_uninstalled() {
    ! getent hosts "$BROKER_DOMAIN" && getent hosts "kubernetes.default.svc.${BROKER_DOMAIN#*.svc.}"
} >/dev/null

# Kubernetes discards a hook's output, so it goes to the broker's log.
exec >/proc/1/fd/2 2>&1

controller_seen_s=0
while ((SECONDS < limit_s)); do
    report=$(corelog cluster health --can-stop "$id" ${allowed:+"--allow=$allowed"} --wait --timeout 5s --json)
    # 3 is a refusal. Any other failure means that this broker serves no clients.
    if (($? != 3)) || is_uninstalled; then
        exit 0
    fi
    [[ $report == *'"no_controller"'* ]] || controller_seen_s=$SECONDS
    if ((SECONDS - controller_seen_s >= NO_CONTROLLER_WAIT_S)); then
        echo "stopping, because there is no active controller, and the restart may be the repair"
        exit 0
    fi
done
echo "stopping although the check has not passed within restart.canStopWaitSeconds=$limit_s"
