"""A node's schema registry over plain HTTP calls, and its topic."""

import base64
import http.client
import json
import re
import ssl
import urllib.parse
from collections.abc import Iterable
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition

from .local_cluster import WAIT_S, LocalCluster, run, until

TOPIC = "_schemas"
ON = "schema.registry.listener=127.0.0.1:0"


def avro(name: str = "Order", *fields: object) -> str:
    """A record. A field is a name, which gives an optional int, or a whole field."""
    whole = [{"name": field, "type": "int", "default": 0} if isinstance(field, str) else field for field in fields]
    return json.dumps({"type": "record", "name": name, "fields": whole})


def quoted(subject: str) -> str:
    return urllib.parse.quote(subject, safe="")


class Registry:
    """Each call has its own connection, so threads can share it."""

    def __init__(self, cluster: LocalCluster, node: int = 1, *, login: str | None = None, tls: ssl.SSLContext | None = None) -> None:
        pattern = r"schema registry on (https?)://\S+:(\d+)/"
        scheme, port = until("the registry listens", lambda: re.findall(pattern, cluster.path(node, "broker.log").read_text()))[-1]
        self.url, self.port, self.login, self.tls = f"{scheme}://127.0.0.1:{port}", int(port), login, tls

    def connect(self) -> http.client.HTTPConnection:
        if self.tls:
            return http.client.HTTPSConnection("127.0.0.1", self.port, timeout=WAIT_S, context=self.tls)
        return http.client.HTTPConnection("127.0.0.1", self.port, timeout=WAIT_S)

    def send(self, method: str, path: str, body: object = None, headers: dict[str, str] | None = None) -> tuple[int, Any]:
        """The status and the JSON of the response."""
        headers = {"Content-Type": "application/vnd.schemaregistry.v1+json"} | (headers or {})
        if self.login:
            headers["Authorization"] = "Basic " + base64.b64encode(self.login.encode()).decode()
        connection = self.connect()
        try:
            connection.request(method, path, body if body is None or isinstance(body, bytes) else json.dumps(body), headers)
            response = connection.getresponse()
            return response.status, json.loads(response.read())
        finally:
            connection.close()

    def call(self, method: str, path: str, body: object = None) -> Any:
        status, answer = self.send(method, path, body)
        assert status == 200, f"{method} {path}: {answer}"
        return answer

    def get(self, path: str) -> Any:
        return self.call("GET", path)

    def error(self, method: str, path: str, body: object = None) -> Any:
        """The `error_code` of a request that must fail."""
        status, answer = self.send(method, path, body)
        assert status != 200 and str(answer["error_code"]).startswith(str(status)) and answer["message"], f"{method} {path}: {answer}"
        return answer["error_code"]

    def register(self, subject: str, schema: str, **fields: object) -> Any:
        return self.call("POST", f"/subjects/{quoted(subject)}/versions", {"schema": schema, **fields})["id"]


def schema_record(subject: str, version: int, schema_id: int | str, text: str, **fields: object) -> tuple[str, str]:
    key = json.dumps({"keytype": "SCHEMA", "subject": subject, "version": version, "magic": 1}, separators=(",", ":"))
    value = {"subject": subject, "version": version, "id": schema_id, "schema": text, "deleted": False, **fields}
    return key, json.dumps(value, separators=(",", ":"))


def create_topic(cluster: LocalCluster, *configs: str, partitions: int = 1) -> None:
    flags = [f"--set={config}" for config in configs]
    run(cluster.binary, "topic", "create", TOPIC, "--partitions", partitions, *flags, "-b", cluster.bootstrap)


def write_topic(cluster: LocalCluster, records: Iterable[tuple[str | None, ...]], **configs: Any) -> None:
    """Writes pairs of key and value as a mirror would."""
    producer, errors = Producer({"bootstrap.servers": cluster.bootstrap, "queue.buffering.max.messages": 0, **configs}), []
    for key, value in records:
        producer.produce(TOPIC, value, key, partition=0, on_delivery=lambda error, _: errors.append(error) if error else None)
    assert producer.flush(WAIT_S) == 0 and not errors, errors


def read_topic(cluster: LocalCluster) -> list[tuple[str | None, ...]]:
    """All pairs of key and value, as text."""
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "unused", "enable.partition.eof": True})
    consumer.assign([TopicPartition(TOPIC, 0, 0)])
    records = []
    while (message := consumer.poll(WAIT_S)) is not None and not message.error():
        records.append(tuple(None if part is None else part.decode() for part in (message.key(), message.value())))
    consumer.close()
    assert message is not None, f"the end of {TOPIC} was not reached"
    return records
