import signal

import pytest

# It first writes more than a pipe holds, so that the caller is reading. It repeats the signal, which Python notices only during a read.
INTERRUPTS_ITS_CALLER = """#!/bin/bash
trap 'sleep 1; touch undone; exit' TERM
head -c 1M /dev/zero
for _ in {1..600}; do kill -USR1 $PPID; sleep 0.1; done
"""


def interrupt_once(*_):
    signal.signal(signal.SIGUSR1, signal.SIG_IGN)
    raise KeyboardInterrupt


def test_the_script_of_an_interrupted_test_undoes_its_changes(checkout):
    script = checkout.path / "scripts/interrupting"
    script.write_text(INTERRUPTS_ITS_CALLER)
    script.chmod(0o755)
    previous = signal.signal(signal.SIGUSR1, interrupt_once)
    try:
        with pytest.raises(KeyboardInterrupt):
            checkout.run(script.name)
    finally:
        signal.signal(signal.SIGUSR1, previous)
    assert (checkout.path / "undone").exists()
