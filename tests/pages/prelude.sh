# shellcheck shell=bash
# Sourced before the commands of a page. BINARY is the broker under test.
set -Eeu
trap 'echo "failed: $BASH_COMMAND" >&2' ERR

# Starts a broker that the reader leaves running in a terminal, and waits until it is ready.
in_other_terminal() {
    local log
    log=$(mktemp --tmpdir=. XXXX.broker.log)
    "$@" 2>"$log" &
    until grep -q "ready: " "$log"; do
        kill -0 $!
        sleep 0.1
    done
}

# Without --binary, the script would prefer a build in target/.
scripts/cluster() {
    if [ "$1" = start ]; then
        set -- "$@" --binary "$BINARY"
    fi
    command scripts/cluster "$@"
}
