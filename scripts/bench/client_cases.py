"""The headline cases that stock clients drive: one producer and one group consumer, with default configs and records of 1 KiB."""

import argparse
import dataclasses
import re
from collections.abc import Sequence

RECORD_BYTES = 1024
KEY_COUNT = 10_000


@dataclasses.dataclass(frozen=True)
class Case:
    name: str
    client: str
    rates: tuple[str, ...]
    partitions: int = 16
    is_keyed: bool = False
    compression: str = "none"
    # Not applied to Kafka.
    corelog_topic_configs: tuple[str, ...] = ()
    topic_configs: tuple[str, ...] = ()
    # Each run starts new clients, and a JVM needs this long to compile them.
    warmup_s: float = 8
    duration_s: float = 12

    def describe(self) -> str:
        parts = [self.client, f"{self.partitions} partitions", "keys" if self.is_keyed else "no keys", f"compression {self.compression}"]
        parts += [*self.topic_configs, *(f"{config} on Corelog" for config in self.corelog_topic_configs)]
        return f"{', '.join(parts)}; {self.duration_s:g} s after a warm-up of {self.warmup_s:g} s"


def built_in(broker_count: int, volume: str) -> list[Case]:
    is_single_local = broker_count == 1 and volume == "local"
    rates = ("max",) if volume == "cloud" else ("max", "30MB/s")
    cases = [
        Case("java", "java", (*rates, "100MB/s") if is_single_local else rates),
        Case("java-keyed", "java", rates, partitions=100, is_keyed=True),
        # At a fixed rate, rdkafka_performance spins on a core between records.
        Case("rdkafka", "rdkafka", ("max",), warmup_s=3, duration_s=6),
        Case("rdkafka-keyed", "rdkafka", ("max",), partitions=100, is_keyed=True, warmup_s=3, duration_s=6),
    ]
    if is_single_local:
        cases += [Case("java-light", "java", ("1000msg/s",)), Case("java-zstd", "java", ("30MB/s",), compression="zstd")]
    if volume == "cloud":
        cases.insert(1, Case("java-cached", "java", rates, corelog_topic_configs=("write.caching=true",)))
    return cases


def select(cases: Sequence[Case], names: str | None, has_tls: bool) -> tuple[list[Case], list[str]]:
    """Returns the cases among the comma-separated `names` (None: all that can run), and the remaining names."""
    usable = [case for case in cases if not (has_tls and case.client == "rdkafka")]
    if not names:
        return usable, []
    wanted = names.split(",")
    chosen = [case for case in cases if case.name in wanted]
    if any(case not in usable for case in chosen):
        raise ValueError("rdkafka_performance is built without TLS, so its cases cannot run with --tls")
    return chosen, [name for name in wanted if all(case.name != name for case in chosen)]


def overridden(cases: Sequence[Case], flags: Sequence[str]) -> tuple[list[Case], list[str]]:
    """Applies the flags of `corelog-perf run` that stock clients support. Also returns the other flags."""
    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False, usage=argparse.SUPPRESS)
    parser.add_argument("--warmup", dest="warmup_s", type=seconds)
    parser.add_argument("--duration", dest="duration_s", type=seconds)
    parser.add_argument("--partitions", type=int)
    parser.add_argument("--rate")
    parser.add_argument("--topic-config", action="append", default=[])
    parsed, ignored = parser.parse_known_args(flags)
    changes = {name: value for name, value in vars(parsed).items() if value is not None}
    changes["topic_configs"] = tuple(changes.pop("topic_config"))
    if rates := changes.pop("rate", None):
        try:
            for rate in rates.split(","):
                records_per_s(rate)
            changes["rates"] = tuple(rates.split(","))
        except ValueError:
            ignored += ["--rate", rates]
    return [dataclasses.replace(case, **changes) for case in cases], ignored


def seconds(text: str) -> float:
    return quantity(text, {"ms": 0.001, "s": 1, "m": 60, "min": 60, "h": 3600})


def records_per_s(rate: str) -> int | None:
    """None is the maximum rate."""
    return None if rate == "max" else max(1, round(quantity(rate, {"msg/s": 1, "MB/s": 1e6 / RECORD_BYTES})))


def quantity(text: str, units: dict[str, float]) -> float:
    match = re.fullmatch(r"(\d+(?:\.\d+)?) ?(\D+)", text)
    if not match or match[2] not in units:
        raise ValueError(f"'{text}' is not a number with one of the units {', '.join(units)}")
    return float(match[1]) * units[match[2]]
