"""Brokers that crash, stop or stall."""

import signal

from ..rig import BROKERS
from ..rounds import Round


def kill(lab: Round) -> None:
    """kill -9 of one broker"""
    broker = lab.pick_busy()
    lab.rig.kill(broker)
    lab.hold(broker)
    lab.rig.start(broker)


def kill_and_restart(lab: Round) -> None:
    """kill -9 of one broker, which starts again at once"""
    broker = lab.pick_busy()
    lab.rig.kill(broker)
    lab.rig.start(broker)


def kill_two(lab: Round) -> None:
    """kill -9 of two brokers"""
    with lab.administrator.without_moves():
        brokers = lab.pick(2)
        lab.rig.kill(*brokers)
        lab.hold(*brokers)
        lab.rig.start(*brokers)


def kill_all(lab: Round) -> None:
    """kill -9 of all brokers, of which one returns only after the others have made progress"""
    (late,) = lab.pick(1)
    with lab.administrator.without_moves():
        lab.rig.kill(*BROKERS)
        lab.rig.start(*lab.choices.sample([broker for broker in BROKERS if broker != late], len(BROKERS) - 1))
        lab.hold(late)
        lab.rig.start(late)


def stop(lab: Round) -> None:
    """a controlled shutdown of one broker"""
    broker = lab.pick_busy()
    lab.rig.stop(broker)
    lab.hold(broker)
    lab.rig.start(broker)


def stall(lab: Round) -> None:
    """SIGSTOP of one broker"""
    broker = lab.pick_busy()
    lab.rig.signal([broker], signal.SIGSTOP)
    lab.hold(broker)
    lab.rig.signal([broker], signal.SIGCONT)


def stall_all(lab: Round) -> None:
    """SIGSTOP of all brokers, for longer than their sessions last"""
    lab.rig.signal(BROKERS, signal.SIGSTOP)
    lab.rig.sleep(lab.choices.uniform(2, 5))
    lab.rig.signal(BROKERS, signal.SIGCONT)


FAULTS = [kill, kill_and_restart, kill_two, kill_all, stop, stall, stall_all]
