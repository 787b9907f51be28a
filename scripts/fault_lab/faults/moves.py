"""Faults during moves, and faults that self-healing must answer with moves."""

import contextlib
from collections.abc import Iterator

from harness.failure import ClusterFailure

from ..history import Topic
from ..rig import BROKERS, RECOVERY_BOUND_S
from ..rounds import Round
from .damage import locate
from .devices import failing
from .script import Script

COMPACTION = {"cleanup.policy": "compact", "segment.ms": 300, "delete.retention.ms": 100, "min.cleanable.dirty.ratio": 0}
CLEANER_BACKOFF = "log.cleaner.backoff.ms"
CRASH_INTERVAL_S = 2


def lagging_cleaner_move(lab: Round) -> None:
    """a new replica copies the start of a compacted log from a leader whose cleaner lags, and the rest from another broker"""
    lagging, second, third, new = lab.pick(4)
    with lab.administrator.without_moves(), lab.own_topic([lagging, second, third], COMPACTION) as topic:
        lab.rig.command("config", "alter", "--broker", lagging, "--set", f"{CLEANER_BACKOFF}=3600000")
        # The cleaner's current wait has to end.
        lab.rig.sleep(1.5)
        script = Script(lab, topic)
        deleted = script.write(b"deleted")
        with script.aborted_transaction(b"aborted"):
            for number in range(30):
                script.write(b"filler-%d" % number, lab.choices.randbytes(100_000))
        script.write(b"deleted", None)
        # The last marker of a producer is never removed.
        with script.aborted_transaction(b"aborted"):
            pass
        # The other cleaners need several passes to drop the tombstone and the first marker.
        for _ in range(14):
            script.write(b"newest")
            lab.rig.sleep(0.5)
        move = ("partition", "move", *script.partition, "--to", f"{lagging},{second},{new}")
        lab.rig.command(*move, "--throttle", "300KB", "--yes", "--no-wait", done_if="another operation is moving")
        folder = lab.rig.disks[new].data

        def has_started() -> bool:
            with contextlib.suppress(FileNotFoundError):
                return bool(locate(folder, f"{script.partition}/*.log", deleted))
            return False

        if not lab.rig.wait(has_started, 10):
            lab.notes.append("the new replica did not get the deleted record")
        lab.rig.stop(lagging)
        lab.hold(lagging)
        lab.rig.start(lagging)
        lab.rig.await_health()
        lab.rig.command("config", "alter", "--broker", lagging, "--unset", CLEANER_BACKOFF)
        lab.rig.command("partition", "moves", "--wait")
        lab.audit_own(script.history)


@contextlib.contextmanager
def self_healing(lab: Round) -> Iterator[None]:
    with lab.administrator.without_moves():
        with lab.rig.configured("self.healing.enable", "true"):
            yield
        lab.administrator.await_moves()
        lab.rig.try_command("cluster", "rebalance", "--yes", "--no-wait")


def has_replicas(lab: Round, broker: int, topics: list[Topic]) -> bool:
    return any(broker in placement.replicas for placement in lab.placements(topics, broker).values())


def offline_directory(lab: Round) -> None:
    """a broker's log directory is offline; self-healing must replace its replicas, and new topics must avoid it"""
    with self_healing(lab):
        broker = lab.pick_busy()
        # The metadata log stays writable, so the process continues.
        with failing(lab, broker, ["record write"]):
            lab.hold(broker)
            if not lab.rig.wait(lambda: not has_replicas(lab, broker, list(lab.topics)), RECOVERY_BOUND_S, 1):
                raise ClusterFailure("no-self-healing", f"the offline broker {broker} still has replicas after {RECOVERY_BOUND_S} s")
            topic = Topic(f"{lab.name}-new", len(BROKERS))
            lab.rig.command("topic", "create", topic.name, "--partitions", topic.partition_count, "--if-not-exists", avoiding=[broker])
            if has_replicas(lab, broker, [topic]):
                raise ClusterFailure("no-self-healing", f"the offline broker {broker} got replicas of a new topic")
        lab.delete(topic)


def crash_loop(lab: Round) -> None:
    """a broker registers and crashes every 2 s; self-healing must replace its replicas"""
    with self_healing(lab):
        broker = lab.pick_busy()

        def is_replaced() -> bool:
            lab.rig.kill(broker)
            lab.rig.start(broker)
            return not has_replicas(lab, broker, list(lab.topics))

        if not lab.rig.wait(is_replaced, RECOVERY_BOUND_S, CRASH_INTERVAL_S):
            raise ClusterFailure("no-self-healing", f"the crashing broker {broker} still has replicas after {RECOVERY_BOUND_S} s")
        lab.hold(broker)


FAULTS = [lagging_cleaner_move, offline_directory, crash_loop]
