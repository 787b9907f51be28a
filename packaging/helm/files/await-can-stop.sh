#!/usr/bin/env bash
# await-can-stop.sh SECONDS KINDS: delays the pod's stop until it causes no outage, except of these kinds. Kubernetes allows no veto.
set -uo pipefail

readonly NO_ANSWER_WAIT_S=30
# Exit codes of the check.
readonly NO_ANSWER=1 REFUSED=3
readonly limit_s=$1 allowed=$2 id=${POD_NAME##*-}
# The pod's own name is in /etc/hosts, so it needs no DNS.
export CORELOG_BOOTSTRAP=$POD_NAME.$BROKER_DOMAIN:9092

# After `helm uninstall` no other broker returns. The second lookup tells a deleted Service from a DNS outage.
is_uninstalled() {
    ! getent hosts "$BROKER_DOMAIN" && getent hosts "kubernetes.default.svc.${BROKER_DOMAIN#*.svc.}"
} >/dev/null

# Kubernetes discards a hook's output, so it goes to the broker's log.
exec >/proc/1/fd/2 2>&1

answered_s=0
while ((SECONDS < limit_s)); do
    report=$(corelog cluster health --can-stop "$id" ${allowed:+"--allow=$allowed"} --wait --timeout 5s --json)
    code=$?
    if ((code != REFUSED && code != NO_ANSWER)) || is_uninstalled; then
        exit 0
    fi
    # A busy broker may miss one request, which does not make its stop safe.
    [[ $code == "$NO_ANSWER" || $report == *'"no_controller"'* ]] || answered_s=$SECONDS
    if ((SECONDS - answered_s >= NO_ANSWER_WAIT_S)); then
        echo "stopping, because the broker does not answer or has no active controller, and the restart may be the repair"
        exit 0
    fi
    ((code == REFUSED)) || sleep 1
done
echo "stopping although the check has not passed within restart.canStopWaitSeconds=$limit_s"
