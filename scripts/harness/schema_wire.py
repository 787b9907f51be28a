"""Sends any request in any version, as dictionaries with the field names of Kafka's message schemas. Omitted fields get their defaults."""

import functools
import json
import re
import socket
import struct
from collections.abc import Mapping
from typing import Any

from .suite import CACHE

SCHEMAS = CACHE / "kafka/schemas"
FIXED = {"bool": "?", "int8": "b", "int16": "h", "uint16": "H", "int32": "i", "int64": "q", "float64": "d", "uuid": "16s"}
BYTES = ("bytes", "records")

Field = dict[str, Any]


@functools.cache
def schema(name: str) -> Any:
    return json.loads(re.sub(r"^\s*//.*$", "", (SCHEMAS / f"{name}.json").read_text(), flags=re.M))


@functools.cache
def api_names() -> dict[int, str]:
    """By API key."""
    return {schema(path.stem)["apiKey"]: path.stem.removesuffix("Request") for path in SCHEMAS.glob("*Request.json")}


def includes(versions: str, version: int) -> bool:
    if versions == "none":
        return False
    first, _, last = versions.rstrip("+").partition("-")
    return int(first) <= version and (versions.endswith("+") or version <= int(last or first))


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


class Codec:
    """One message in one version. Tagged fields are neither written nor returned."""

    def __init__(self, name: str, version: int) -> None:
        self.schema, self.version = schema(name), version
        self.is_flexible = includes(self.schema["flexibleVersions"], version)
        self.common = {common["name"]: common for common in self.schema.get("commonStructs", [])}
        self.input = memoryview(b"")

    def fields(self, parent: Field, kind: str) -> list[Field]:
        fields = parent.get("fields") or self.common.get(kind, {}).get("fields", [])
        return [field for field in fields if includes(field["versions"], self.version) and "tag" not in field]

    def is_nullable(self, field: Field) -> bool:
        return includes(field.get("nullableVersions", "none"), self.version)

    def length(self, count: int, kind: str) -> bytes:
        return varint(count + 1) if self.is_flexible else struct.pack(">h" if kind == "string" else ">i", count)

    def encode(self, value: Any, field: Field | None = None, kind: str = "") -> bytes:
        field = field or self.schema
        if kind in FIXED:
            if value is None:
                default = str(field.get("default", 0)).lower()
                value = b"" if kind == "uuid" else int({"true": "1", "false": "0"}.get(default, default), 0)
            return struct.pack(">" + FIXED[kind], value)
        if kind == "string" or kind in BYTES or kind.startswith("[]"):
            if value is None and self.is_nullable(field):
                return self.length(-1, kind)
            if kind.startswith("[]"):
                return self.length(len(value or []), kind) + b"".join(self.encode(item, field, kind[2:]) for item in value or [])
            content = value.encode() if isinstance(value, str) else value or b""
            return self.length(len(content), kind) + content
        if value is None:
            return b"\xff"
        members = (self.encode(value.get(member["name"]), member, member["type"]) for member in self.fields(field, kind))
        return b"".join(members) + b"\0" * self.is_flexible

    def take(self, count: int) -> bytes:
        taken, self.input = bytes(self.input[:count]), self.input[count:]
        assert len(taken) == count, f"{self.schema['name']} is truncated"
        return taken

    def take_varint(self) -> int:
        byte = self.take(1)[0]
        return byte if byte < 128 else byte & 127 | self.take_varint() << 7

    def skip_tags(self) -> None:
        for _ in range(self.take_varint()):
            self.take_varint()
            self.take(self.take_varint())

    def decode(self, field: Field | None = None, kind: str = "") -> Any:
        field = field or self.schema
        if kind in FIXED:
            return struct.unpack(">" + FIXED[kind], self.take(struct.calcsize(FIXED[kind])))[0]
        if kind == "string" or kind in BYTES or kind.startswith("[]"):
            count = self.take_varint() - 1 if self.is_flexible else self.decode(field, "int16" if kind == "string" else "int32")
            if count < 0:
                return None
            if kind.startswith("[]"):
                return [self.decode(field, kind[2:]) for _ in range(count)]
            return self.take(count).decode() if kind == "string" else self.take(count)
        if field.get("type") == kind and self.is_nullable(field) and self.take(1) == b"\xff":
            return None
        members = {member["name"]: self.decode(member, member["type"]) for member in self.fields(field, kind)}
        if self.is_flexible:
            self.skip_tags()
        return members


class SchemaWire:
    """One connection, from the loopback address `source`."""

    def __init__(self, bootstrap: str, source: str = "127.0.0.1") -> None:
        host, _, port = bootstrap.rpartition(":")
        self.socket = socket.create_connection((host, int(port)), timeout=60, source_address=(source, 0))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.file = self.socket.makefile("rb")
        supported = self.ask("ApiVersions", {}, version=0)["ApiKeys"]
        self.versions: dict[str, list[int]] = {}
        for api in supported:
            name = api_names()[api["ApiKey"]]
            valid = schema(f"{name}Request")["validVersions"]
            self.versions[name] = [version for version in range(api["MinVersion"], api["MaxVersion"] + 1) if includes(valid, version)]

    def __enter__(self) -> SchemaWire:
        return self

    def __exit__(self, *_: object) -> None:
        self.file.close()
        self.socket.close()

    def send(self, api: str, body: Mapping[str, object], version: int) -> None:
        codec = Codec(f"{api}Request", version)
        frame = struct.pack(">hhih4s", codec.schema["apiKey"], version, 0, 4, b"test") + b"\0" * codec.is_flexible + codec.encode(body)
        self.socket.sendall(struct.pack(">i", len(frame)) + frame)

    def receive(self, api: str, version: int) -> Any:
        size = self.file.read(4)
        assert size, f"the broker closed the connection instead of answering {api} version {version}"
        codec = Codec(f"{api}Response", version)
        codec.input = memoryview(self.file.read(int.from_bytes(size, "big")))[4:]
        if codec.is_flexible and api != "ApiVersions":
            codec.skip_tags()
        return codec.decode()

    def ask(self, api: str, body: Mapping[str, object], version: int | None = None) -> Any:
        version = self.versions[api][-1] if version is None else version
        self.send(api, body, version)
        return self.receive(api, version)


def values_of(message: object, suffix: str) -> list[Any]:
    """The values of all fields whose name ends in `suffix`, at any depth."""
    if isinstance(message, list):
        return [value for item in message for value in values_of(item, suffix)]
    if isinstance(message, dict):
        return [found for name, value in message.items() for found in ([value] if name.endswith(suffix) else values_of(value, suffix))]
    return []


def error_codes(response: object) -> set[int]:
    return set(values_of(response, "ErrorCode")) - {0}
