"""Two brokers that take turns: one runs, the other is stopped (SIGSTOP), so that it keeps its JIT and its memory warm and takes nothing."""

import os
import shlex
import signal
import time

# Files that were deleted go in the background, and a broker that was stopped has timers to catch up with.
SETTLE_S = 3

# After this time, the switch prints a warning and continues.
DELETION_WAIT_S = 120

# Kafka's controller would take a broker that was stopped for so long for dead.
KAFKA_SETTINGS = ["broker.session.timeout.ms=3600000"]

SWITCH = """#!/bin/sh
# Lets one broker run and stops the other.
# A broker that is stopped before it has deleted its last topic would do that during its next run.
waited=0
while sleep 1 && [ -n "$(find {data} -type d -name '*-delete' -print -quit 2>/dev/null)" ]; do
    waited=$((waited + 1))
    if [ "$waited" -ge {deletion_wait_s} ]; then
        echo "warning: a deleted topic still has files, which may slow down a later run" >&2
        break
    fi
done
case "$1" in
{cases}
*) echo "unknown broker: $1" >&2; exit 1 ;;
esac
sync
sleep {settle_s}
"""


def write_switch(path, started, settle_s=SETTLE_S, data=None):
    """The same as a program, for `corelog-perf versus --switch`. `started`: of `clusters`, whose logs are below `data` or beside `path`."""
    cases = []
    for broker in started:
        others = " ".join(str(pid) for other in started if other is not broker for pid in other.pids)
        stop = f"kill -STOP {others} && " if others else ""
        cases.append(f"{broker.name}) {stop}kill -CONT {' '.join(map(str, broker.pids))} ;;")
    data = shlex.quote(str(data or path.parent))
    path.write_text(SWITCH.format(cases="\n".join(cases), settle_s=settle_s, data=data, deletion_wait_s=DELETION_WAIT_S))
    path.chmod(0o755)


def switch_to(broker, started):
    for other in started:
        if other is not broker:
            os.kill(other.process.pid, signal.SIGSTOP)
    os.kill(broker.process.pid, signal.SIGCONT)
    os.sync()
    time.sleep(SETTLE_S)


def end(started):
    for broker in started:
        if broker.is_running():
            broker.process.kill()
            broker.process.wait()
