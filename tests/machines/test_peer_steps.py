"""The playbooks turn peer TLS on without separating two brokers, in whichever order runs are limited or interrupted."""

import itertools
import runpy

from harness.suite import CHECKOUT

next_step = runpy.run_path(str(CHECKOUT / "packaging/ansible/roles/corelog/filter_plugins/peer_tls.py"))["next_step"]


def states(steps, silent=None):
    return {name: None if name == silent else {"step": step} for name, step in enumerate(steps)}


def test_a_new_cluster_a_single_broker_and_a_new_broker_of_a_closed_cluster_start_closed():
    assert [next_step(states(steps), 0) for steps in ([None] * 3, [0], [None, 3, 3])] == [3] * 3


def test_no_restart_leaves_a_broker_two_steps_from_another_or_goes_back():
    for steps, own, silent in itertools.product(itertools.product(range(4), repeat=3), range(3), [None, 0, 1, 2]):
        if max(steps) - min(steps) <= 1 and own != silent:
            chosen = next_step(states(steps, silent), own)
            assert chosen >= steps[own] and all(abs(chosen - step) <= 1 for step in steps), (steps, own, silent)
            assert silent is not None or chosen == min(3, min(steps) + 1)
