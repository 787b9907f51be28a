import signal

import pytest

INTERRUPTS_ITS_CALLER = """#!/bin/bash
trap 'sleep 1; touch undone; exit' TERM
# More than a pipe holds, so the caller is reading by now.
head -c 1M /dev/zero
kill -USR1 $PPID
for _ in {1..600}; do sleep 0.1; done
"""


def test_the_script_of_an_interrupted_test_undoes_its_changes(checkout):
    script = checkout.path / "scripts/interrupting"
    script.write_text(INTERRUPTS_ITS_CALLER)
    script.chmod(0o755)
    previous = signal.signal(signal.SIGUSR1, signal.default_int_handler)
    try:
        with pytest.raises(KeyboardInterrupt):
            checkout.run(script.name)
    finally:
        signal.signal(signal.SIGUSR1, previous)
    assert (checkout.path / "undone").exists()
