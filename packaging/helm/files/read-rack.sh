#!/usr/bin/env bash
# read-rack.sh LABEL: saves that label of the pod's node for start-broker.sh. The image has openssl, but no HTTP client.
set -euo pipefail

readonly label=$1 api=/etc/corelog/api
server=$KUBERNETES_SERVICE_HOST
[[ $server != *:* ]] || server=[$server]

response=$(
    printf 'GET /api/v1/nodes/%s?pretty=false HTTP/1.0\r\nAuthorization: Bearer %s\r\n\r\n' "$NODE_NAME" "$(<$api/token)" |
        timeout 30 openssl s_client -quiet -verify_quiet -verify_return_error -CAfile $api/ca.crt \
            -verify_hostname kubernetes.default.svc -connect "$server:$KUBERNETES_SERVICE_PORT"
) || true
if [[ $response != HTTP/1.?\ 200* ]]; then
    echo "cannot read node $NODE_NAME from the API server: $response" >&2
    exit 1
fi
labels=${response#*\"labels\":\{}
if ! [[ ${labels%%\}*} =~ \""$label"\":\"([^\"]+)\" ]]; then
    echo "node $NODE_NAME has no label $label; add it, or change rack.nodeLabel or rack.source" >&2
    exit 1
fi
echo "${BASH_REMATCH[1]}" >/run/corelog/rack
