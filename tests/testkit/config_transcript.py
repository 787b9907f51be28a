"""Sets, describes and deletes every dynamic config and quota on one broker, and records the answers for a comparison."""

from collections.abc import Iterator, Mapping

from .config_probe import APPEND, BROKER, DELETE, SET, SUBTRACT, TOPIC, ConfigProbe, Entity, Entry, Resource

BOOLEAN, STRING, INT, LONG, DOUBLE, LIST = 1, 2, 3, 5, 6, 7
RESOURCES = {"topic": (TOPIC, "orders"), "broker": (BROKER, "1"), "default": (BROKER, "")}
# Kafka describes these only while they are set.
DYNAMIC_ONLY = dict.fromkeys(
    [
        "leader.replication.throttled.rate",
        "follower.replication.throttled.rate",
        "replica.alter.log.dirs.io.max.bytes.per.second",
        "listener.name.plaintext.max.connections",
        "listener.name.plaintext.max.connection.creation.rate",
    ],
    "2000000",
) | {"listener.name.plaintext.num.network.threads": "4"}
# By the end of the name. Other configs get a value by their type. Odd spellings show whether a value is described as it was written.
VALUES = {
    "cleanup.policy": "compact , delete",
    "compression.type": " zstd",
    ".level": "+05",
    "cordoned.log.dirs": "*",
    "max.connections.per.ip.overrides": "10.0.0.1:5",
    "max.decompressed.message.bytes": "100000000",
    "assignment.interval.ms": "2000",
    "throttled.replicas": "0:1, 0:2",
    "timestamp.type": "LogAppendTime",
    "min.insync.replicas": "2",
    "ratio": ".250",
    "load.factor": "0.50",
    "bytes.per.second": "50000000",
}
LIMITS = {
    BOOLEAN: ["False", "1", ""],
    STRING: [],
    INT: ["-2", "-1", "0", "2147483648", "1.0", ""],
    LONG: ["-3", "-2", "-1", "0", "9223372036854775808", "1.0", ""],
    DOUBLE: ["-1", "1e-4", "x"],
    LIST: ["", "x"],
}
LISTS = {
    "cleanup.policy": ["", "delete,delete", "delete,", "Delete"],
    "leader.replication.throttled.replicas": ["*", " * ", "0:1,", "0:1,0:1", "*,0:1", "0:+1", "0 : 1"],
}
ENTITIES: list[Entity] = [
    {"user": "CN=alice,O=a b*"},
    {"user": None},
    {"user": ""},
    {"user": "<default>"},
    {"client-id": "app"},
    {"client-id": None},
    {"client-id": ""},
    {"user": "bob", "client-id": "app"},
    {"user": "bob", "client-id": None},
    {"user": None, "client-id": "app"},
    {"user": None, "client-id": None},
    {"ip": "10.0.0.1"},
    {"ip": "2001:db8:0:0:0:0:0:1"},
    {"ip": None},
    {"ip": "10.0.0.1", "user": "bob"},
    {"group": "g"},
    {},
]
CLIENT_QUOTAS = ["producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate"]
QUOTAS = [*CLIENT_QUOTAS, "connection_creation_rate", "no_such_quota"]

# What was asked, and the answer.
Answers = Iterator[tuple[str, object]]


def dynamic_configs(probe: ConfigProbe, resource: Resource) -> dict[str, Entry]:
    return {name: entry for name, entry in sorted(probe.describe(resource).items()) if not entry.is_read_only}


def value_for(name: str, entry: Entry) -> str:
    for ending, value in VALUES.items():
        if name.endswith(ending):
            return value
    if entry.type == BOOLEAN:
        return "FALSE" if entry.value == "true" else "TRUE"
    if entry.type in (INT, LONG):
        # Kafka at most doubles a thread pool in one step.
        return str(int(entry.value or 0) + 1) if "thread" in name or "fetchers" in name else " +02000000"
    return entry.value or ""


def round_trip(probe: ConfigProbe, label: str, name: str, value: str) -> Answers:
    resource = RESOURCES[label]
    for step, operation in [("delete unset", DELETE), ("set", SET), ("delete", DELETE)]:
        code = probe.alter(resource, [(name, operation, None if operation == DELETE else value)])
        yield f"{label} {name}: {step}", code
        if code == 0 and step != "delete unset":
            probe.settle()
            yield f"{label} {name}: described after {step} of {value!r}", probe.describe(resource, [name]).get(name)


def config_answers(probe: ConfigProbe, topic_configs: Mapping[str, Entry], broker_configs: Mapping[str, Entry]) -> Answers:
    """The arguments are the dynamic configs of Kafka."""
    for label, configs in [("topic", topic_configs), ("broker", broker_configs), ("default", broker_configs)]:
        values = {name: value_for(name, entry) for name, entry in configs.items()} | ({} if label == "topic" else DYNAMIC_ONLY)
        for name, value in (values | {"no.such.config": "1", "node.id": "1"}).items():
            yield from round_trip(probe, label, name, value)
        for name, entry in configs.items() if label != "default" else []:
            for value in LIMITS.get(entry.type, []):
                yield f"{label} {name}: validate {value!r}", probe.alter(RESOURCES[label], [(name, SET, value)], validate_only=True)
    for name, spellings in LISTS.items():
        for value in spellings:
            yield from ((f"{asked}, spelling {value!r}", answer) for asked, answer in round_trip(probe, "topic", name, value))
    yield from combination_answers(probe)


def combination_answers(probe: ConfigProbe) -> Answers:
    topic, broker, default = RESOURCES.values()
    mirrored = {"retention.ms": "-1", "preallocate": "true", "local.retention.ms": "3600000", "remote.storage.enable": "False"}
    yield "create with configs", probe.create_topic("mirrored", mirrored)
    probe.settle()
    for name, entry in probe.describe((TOPIC, "mirrored"), list(mirrored)).items():
        yield f"created {name}: described", entry
    lags = {"min.compaction.lag.ms": "2", "max.compaction.lag.ms": "1"}
    yield "create with crossed compaction lags", probe.create_topic("crossed", lags)
    yield "set crossed compaction lags", probe.alter(topic, [(name, SET, value) for name, value in lags.items()], validate_only=True)
    steps = [
        (topic, "cleanup.policy", APPEND, "compact"),
        (topic, "cleanup.policy", APPEND, "compact"),
        (topic, "cleanup.policy", SUBTRACT, "delete"),
        (topic, "cleanup.policy", SUBTRACT, "compact"),
        (topic, "cleanup.policy", DELETE, None),
        (topic, "follower.replication.throttled.replicas", SUBTRACT, "0:1"),
        (topic, "follower.replication.throttled.replicas", APPEND, "0:1,0:2"),
        (topic, "segment.bytes", APPEND, "1"),
        (default, "log.segment.bytes", SET, "3000000"),
        (broker, "log.segment.bytes", SET, "+4000000"),
        (topic, "segment.bytes", SET, "5000000"),
        (default, "log.local.retention.ms", SET, "1000"),
        (default, "leader.replication.throttled.rate", SET, "6000000"),
        (broker, "log.segment.bytes", DELETE, None),
    ]
    watched = {
        "topic": ["cleanup.policy", "follower.replication.throttled.replicas", "segment.bytes", "local.retention.ms"],
        "broker": ["log.segment.bytes", "leader.replication.throttled.rate"],
        "default": None,
    }

    def described(step: str) -> Answers:
        probe.settle()
        for label, names in watched.items():
            for name, entry in probe.describe(RESOURCES[label], names).items():
                yield f"{label} {name}: described after {step}", entry

    for number, (resource, name, operation, value) in enumerate(steps):
        yield f"step {number}", probe.alter(resource, [(name, operation, value)])
        yield from described(f"step {number}")
    for label, resource in RESOURCES.items():
        yield f"replace {label}", probe.replace(resource, {})
    yield from described("replacing all")


def quota_answers(probe: ConfigProbe) -> Answers:
    for entity in ENTITIES:
        rate = "connection_creation_rate" if "ip" in entity else "producer_byte_rate"
        changes: list[dict[str, float | None]] = [{key: value} for key in QUOTAS for value in (None, 1000.0, None)]
        changes += [{rate: value} for value in (0.0, -1.0, 1.5, 2.0**31, 1e30, None)]
        changes.append(dict.fromkeys(CLIENT_QUOTAS) | {rate: 5000.0})
        for number, change in enumerate(changes):
            code = probe.alter_quotas(entity, change)
            if code == 0:
                probe.settle()
            yield f"quota {change} of {entity}: step {number}", (code, probe.quotas(entity))
    # Corelog lists these entities differently, which would hide other differences in the listings.
    for entity in ({"user": ""}, {"client-id": ""}, {"ip": "2001:db8:0:0:0:0:0:1"}):
        probe.alter_quotas(entity, dict.fromkeys(QUOTAS))
    probe.settle()
    for strict in (True, False):
        for kinds in [(), ("user",), ("client-id",), ("user", "client-id"), ("ip",), ("ip", "user"), ("user", "user"), ("group",)]:
            yield f"quotas of any {kinds}, strict={strict}", probe.quotas({}, any_of=kinds, strict=strict)
        for entity in [*ENTITIES, {"user": "bob"}, {"ip": "no address"}]:
            yield f"quotas that match {entity}, strict={strict}", probe.quotas(entity, strict=strict)
