"""Writes configs and quotas as an operator does, and reads them back, on Corelog or on Kafka."""

import time
from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple

from harness.schema_wire import SchemaWire

TOPIC, BROKER = 2, 4
SET, DELETE, APPEND, SUBTRACT = range(4)
SAFE_DOWNGRADE = 2
MARKER_TOPIC = "marker"
SETTLE_TIMEOUT_S = 60

Resource = tuple[int, str]
Entity = Mapping[str, str | None]


class Entry(NamedTuple):
    """One config in a DescribeConfigs response."""

    value: str | None
    source: int
    is_read_only: bool
    is_sensitive: bool
    type: int
    # Name, value and source.
    synonyms: tuple[tuple[str, str | None, int], ...]


class ConfigProbe:
    """Methods that change something return the error code."""

    def __init__(self, wire: SchemaWire) -> None:
        self._wire: Any = wire
        self._marker = 0
        deadline = time.monotonic() + SETTLE_TIMEOUT_S
        while code := self.create_topic(MARKER_TOPIC, {}):
            assert time.monotonic() < deadline, f"cannot create a topic: error {code}"
            time.sleep(0.1)

    def create_topic(self, name: str, configs: Mapping[str, str]) -> int:
        entries = [{"Name": key, "Value": value} for key, value in configs.items()]
        topic = {"Name": name, "NumPartitions": 1, "ReplicationFactor": 1, "Configs": entries}
        return int(self._wire.ask("CreateTopics", {"Topics": [topic], "timeoutMs": 30_000})["Topics"][0]["ErrorCode"])

    def alter(self, resource: Resource, changes: Iterable[tuple[str, int, str | None]], *, validate_only: bool = False) -> int:
        configs = [{"Name": name, "ConfigOperation": operation, "Value": value} for name, operation, value in changes]
        return self._alter("IncrementalAlterConfigs", resource, configs, validate_only)

    def replace(self, resource: Resource, configs: Mapping[str, str]) -> int:
        return self._alter("AlterConfigs", resource, [{"Name": name, "Value": value} for name, value in configs.items()], False)

    def _alter(self, api: str, resource: Resource, configs: list[Any], validate_only: bool) -> int:
        resources = [{"ResourceType": resource[0], "ResourceName": resource[1], "Configs": configs}]
        return int(self._wire.ask(api, {"Resources": resources, "ValidateOnly": validate_only})["Responses"][0]["ErrorCode"])

    def describe(self, resource: Resource, names: list[str] | None = None) -> dict[str, Entry]:
        resources = [{"ResourceType": resource[0], "ResourceName": resource[1], "ConfigurationKeys": names}]
        (result,) = self._wire.ask("DescribeConfigs", {"Resources": resources, "IncludeSynonyms": True})["Results"]
        return {
            config["Name"]: Entry(
                config["Value"],
                config["ConfigSource"],
                config["ReadOnly"],
                config["IsSensitive"],
                config["ConfigType"],
                tuple((synonym["Name"], synonym["Value"], synonym["Source"]) for synonym in config["Synonyms"]),
            )
            for config in result["Configs"]
        }

    def alter_quotas(self, entity: Entity, values: Mapping[str, float | None]) -> int:
        """`None` removes a quota."""
        entry = {
            "Entity": [{"EntityType": kind, "EntityName": name} for kind, name in entity.items()],
            "Ops": [{"Key": key, "Value": value or 0.0, "Remove": value is None} for key, value in values.items()],
        }
        return int(self._wire.ask("AlterClientQuotas", {"Entries": [entry]})["Entries"][0]["ErrorCode"])

    def quotas(self, entity: Entity, *, any_of: Iterable[str] = (), strict: bool = True) -> int | dict[str, dict[str, float]]:
        """The quotas of each matching entity, or the error code. `any_of` are entity types that match with any name."""
        components = [{"EntityType": kind, "MatchType": int(name is None), "Match": name} for kind, name in entity.items()]
        components += [{"EntityType": kind, "MatchType": 2, "Match": None} for kind in any_of]
        response = self._wire.ask("DescribeClientQuotas", {"Components": components, "Strict": strict})
        if response["ErrorCode"]:
            return int(response["ErrorCode"])
        found = {}
        for entry in response["Entries"]:
            label = ",".join(sorted(f"{part['EntityType']}={part['EntityName']}" for part in entry["Entity"]))
            found[label] = {value["Key"]: value["Value"] for value in entry["Values"]}
        return found

    def disable_feature(self, name: str) -> int:
        update = {"Feature": name, "MaxVersionLevel": 0, "UpgradeType": SAFE_DOWNGRADE}
        return int(self._wire.ask("UpdateFeatures", {"timeoutMs": 30_000, "FeatureUpdates": [update]})["ErrorCode"])

    def settle(self) -> None:
        """Waits until all earlier changes are visible. Kafka answers before the broker has applied a change.

        The broker may still be applying the batch that holds the first marker, but not once it shows the second.
        """
        deadline = time.monotonic() + SETTLE_TIMEOUT_S
        for _ in range(2):
            self._marker += 1
            assert self.alter((TOPIC, MARKER_TOPIC), [("segment.ms", SET, str(self._marker))]) == 0
            while [entry.value for entry in self.describe((TOPIC, MARKER_TOPIC), ["segment.ms"]).values()] != [str(self._marker)]:
                assert time.monotonic() < deadline, "the broker does not show a change"
                time.sleep(0.005)
