"""A node's schema registry over plain HTTP calls, and its topic."""

import base64
import http.client
import json
import re
import ssl
import urllib.parse

from confluent_kafka import Consumer, Producer, TopicPartition

from .local_cluster import WAIT_S, run, until

TOPIC = "_schemas"
ON = "schema.registry.listener=127.0.0.1:0"


def avro(name="Order", *fields):
    """A record. A field is a name, which gives an optional int, or a whole field."""
    fields = [{"name": field, "type": "int", "default": 0} if isinstance(field, str) else field for field in fields]
    return json.dumps({"type": "record", "name": name, "fields": fields})


def quoted(subject):
    return urllib.parse.quote(subject, safe="")


class Registry:
    """Each call has its own connection, so threads can share it."""

    def __init__(self, cluster, node=1, *, login=None, tls: ssl.SSLContext | None = None):
        pattern = r"schema registry on (https?)://\S+:(\d+)/"
        scheme, port = until("the registry listens", lambda: re.findall(pattern, cluster.path(node, "broker.log").read_text()))[-1]
        self.url, self.port, self.login, self.tls = f"{scheme}://127.0.0.1:{port}", int(port), login, tls

    def connect(self):
        if self.tls:
            return http.client.HTTPSConnection("127.0.0.1", self.port, timeout=WAIT_S, context=self.tls)
        return http.client.HTTPConnection("127.0.0.1", self.port, timeout=WAIT_S)

    def send(self, method, path, body=None, headers=None):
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

    def call(self, method, path, body=None):
        status, answer = self.send(method, path, body)
        assert status == 200, f"{method} {path}: {answer}"
        return answer

    def get(self, path):
        return self.call("GET", path)

    def error(self, method, path, body=None):
        """The `error_code` of a request that must fail."""
        status, answer = self.send(method, path, body)
        assert status != 200 and str(answer["error_code"]).startswith(str(status)) and answer["message"], f"{method} {path}: {answer}"
        return answer["error_code"]

    def register(self, subject, schema, **fields):
        return self.call("POST", f"/subjects/{quoted(subject)}/versions", {"schema": schema, **fields})["id"]


def schema_record(subject, version, schema_id, text, **fields):
    key = json.dumps({"keytype": "SCHEMA", "subject": subject, "version": version, "magic": 1}, separators=(",", ":"))
    value = {"subject": subject, "version": version, "id": schema_id, "schema": text, "deleted": False, **fields}
    return key, json.dumps(value, separators=(",", ":"))


def create_topic(cluster, *configs, partitions=1):
    flags = [f"--set={config}" for config in configs]
    run(cluster.binary, "topic", "create", TOPIC, "--partitions", partitions, *flags, "-b", cluster.bootstrap)


def write_topic(cluster, records, **configs):
    """Writes pairs of key and value as a mirror would."""
    producer, errors = Producer({"bootstrap.servers": cluster.bootstrap, "queue.buffering.max.messages": 0, **configs}), []
    for key, value in records:
        producer.produce(TOPIC, value, key, partition=0, on_delivery=lambda error, _: error and errors.append(error))
    assert producer.flush(WAIT_S) == 0 and not errors, errors


def read_topic(cluster):
    """All pairs of key and value, as text."""
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "unused", "enable.partition.eof": True})
    consumer.assign([TopicPartition(TOPIC, 0, 0)])
    records = []
    while not (message := consumer.poll(WAIT_S)).error():
        records.append(tuple(None if part is None else part.decode() for part in (message.key(), message.value())))
    consumer.close()
    return records
