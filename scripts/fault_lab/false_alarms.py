"""No broker may report damage unless a fault of the round has injected some."""

from harness.failure import ClusterFailure

from .rig import BROKERS, Rig

# These faults change or remove files, or make a disk lose writes that it has acknowledged.
DAMAGING_FAULTS = {
    "bit-flip",
    "io-errors",
    "kill-all-flip-journal",
    "kill-all-flip-last-batch",
    "lost-directory",
    "lost-disk",
    "misdirected-write",
    "only-replica-bit-flip",
    "only-replica-short-journal",
    "second-disk-errors",
    "sync-errors",
    "thin-volume-full",
    "torn-tail",
    "torn-write",
}
DAMAGE_PHRASES = (
    "is damaged",
    "damaged data",
    "lost to damage",
    "records were lost",
    "the journal has lost records",
    "marker may be lost",
    "recovery truncated the log",
)
# These lines are about the remote store, or about bytes that are set aside although a kill explains them.
OTHER_PHRASES = ("remote store", "the crash may have interrupted a write")


def reports_damage(line: str) -> bool:
    return any(phrase in line for phrase in DAMAGE_PHRASES) and not any(phrase in line for phrase in OTHER_PHRASES)


def check(rig: Rig) -> None:
    """The brokers' logs begin with the round."""
    for broker in BROKERS:
        for line in filter(reports_damage, rig.log(broker).read_text(errors="replace").splitlines()):
            raise ClusterFailure("false-alarm", f"broker {broker} reports damage although none was injected: {line}")
