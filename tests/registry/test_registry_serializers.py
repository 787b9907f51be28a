"""Confluent's Python and JavaScript serializers, with all three formats, references, and ids in the payload or GUIDs in a header."""

import base64
import json
import os
import pathlib
import subprocess

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory, timestamp_pb2
from harness.local_cluster import WAIT_S
from harness.registry import ON, Registry
from harness.suite import CACHE

ORDER = {"item": "tea", "price": {"cents": 250}}

AVRO_PRICE = {"type": "record", "name": "Price", "namespace": "shop", "fields": [{"name": "cents", "type": "int"}]}
AVRO_FIELDS = [{"name": "item", "type": "string"}, {"name": "price", "type": "shop.Price"}]
AVRO_ORDER = {"type": "record", "name": "shop.Order", "fields": AVRO_FIELDS}
JSON_PRICE = {"type": "object", "properties": {"cents": {"type": "integer"}}}
JSON_ORDER = {"title": "Order", "type": "object", "properties": {"item": {"type": "string"}, "price": {"$ref": "price.json"}}}
TEXTS = {"AVRO": ("shop.Price", AVRO_PRICE, AVRO_ORDER), "JSON": ("price.json", JSON_PRICE, JSON_ORDER)}


def proto_files():
    """The order is the second message of its file, and uses an import and a built-in type."""

    def message(name, *fields):
        types = {"string": {"type": "TYPE_STRING"}, "int32": {"type": "TYPE_INT32"}}
        return {
            "name": name,
            "field": [
                {"name": field, "number": number, "label": "LABEL_OPTIONAL"} | types.get(kind, {"type": "TYPE_MESSAGE", "typeName": kind})
                for number, (field, kind) in enumerate(fields, 1)
            ],
        }

    order = message("Order", ("item", "string"), ("price", ".shop.Price"), ("time", ".google.protobuf.Timestamp"))
    files = descriptor_pb2.FileDescriptorSet()
    timestamp_pb2.DESCRIPTOR.CopyToProto(files.file.add())
    for file in [
        {"name": "shop/price.proto", "messageType": [message("Price", ("cents", "int32"))]},
        {"name": "shop/order.proto", "dependency": ["shop/price.proto", files.file[0].name], "messageType": [message("Unused"), order]},
    ]:
        json_format.ParseDict(file | {"package": "shop", "syntax": "proto3"}, files.file.add())
    return files


def order_class():
    pool = descriptor_pool.DescriptorPool()
    for file in proto_files().file:
        pool.Add(file)
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Order"))


def order_schema(client, kind):
    name, price, order = TEXTS[kind]
    client.register_schema(name, Schema(json.dumps(price), kind))
    return Schema(json.dumps(order), kind, [SchemaReference(name, name, 1)])


def serialize(url, kind, context, conf):
    client = SchemaRegistryClient({"url": url})
    if kind == "PROTOBUF":
        order = order_class()
        return ProtobufSerializer(order, client, conf)(order(**ORDER), context)
    schema = order_schema(client, kind)
    return (AvroSerializer(client, schema, conf=conf) if kind == "AVRO" else JSONSerializer(schema, client, conf=conf))(ORDER, context)


def deserialize(url, kind, payload, context):
    """With a new client, which has nothing in its cache."""
    client = SchemaRegistryClient({"url": url})
    if kind == "PROTOBUF":
        return json_format.MessageToDict(ProtobufDeserializer(order_class(), None, client)(payload, context))
    return (AvroDeserializer(client) if kind == "AVRO" else JSONDeserializer(None, schema_registry_client=client))(payload, context)


def round_trip(cluster, writer_url, reader_url, kind, in_header):
    topic = f"{kind.lower()}-{in_header}"
    context = SerializationContext(topic, MessageField.VALUE, {})
    conf = {"schema.id.serializer": header_schema_id_serializer} if in_header else {}
    payload = serialize(writer_url, kind, context, conf)
    assert bool(context.headers) == in_header
    for more in ({"auto.register.schemas": False}, {"auto.register.schemas": False, "use.latest.version": True}):
        assert serialize(reader_url, kind, SerializationContext(topic, MessageField.VALUE, {}), conf | more) == payload
    producer = Producer({"bootstrap.servers": cluster.bootstrap})
    producer.produce(topic, payload, headers=context.headers, partition=0)
    assert producer.flush(WAIT_S) == 0
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "unused"})
    consumer.assign([TopicPartition(topic, 0, 0)])
    record = consumer.poll(WAIT_S)
    consumer.close()
    assert deserialize(reader_url, kind, record.value(), SerializationContext(topic, MessageField.VALUE, record.headers())) == ORDER


class TestRegistrySerializers:
    @pytest.fixture(scope="class")
    @staticmethod
    def cluster(start_cluster):
        return start_cluster(1, [ON])

    @pytest.mark.parametrize("in_header", [False, True])
    @pytest.mark.parametrize("kind", ["AVRO", "JSON", "PROTOBUF"])
    def test_python_reads_what_it_wrote(self, cluster, kind, in_header):
        url = Registry(cluster).url
        round_trip(cluster, url, url, kind, in_header)

    def test_javascript_and_python_read_each_other(self, cluster):
        registry = Registry(cluster)
        payloads = {}
        for kind in ("AVRO", "JSON", "PROTOBUF"):
            payloads[kind] = serialize(registry.url, kind, SerializationContext(kind, MessageField.VALUE), {}).hex()
        files = base64.b64encode(proto_files().SerializeToString()).decode()
        task = {"url": registry.url, "order": ORDER, "payloads": payloads, "files": files}
        done = subprocess.run(
            ["node", pathlib.Path(__file__).parent / "node/serializers.js"],
            input=json.dumps(task),
            env=os.environ | {"NODE_PATH": str(CACHE / "node-registry/node_modules")},
            stdout=subprocess.PIPE,
            text=True,
            check=True,
        )
        written = json.loads(done.stdout)
        assert len(written) == 6
        for record in written:
            headers = [(name, bytes.fromhex(value)) for name, value in record["headers"].items()]
            context = SerializationContext(record["kind"], MessageField.VALUE, headers)
            assert deserialize(registry.url, record["kind"], bytes.fromhex(record["payload"]), context) == ORDER
        assert [registry.get(f"/subjects/{kind}-value/versions") for kind in payloads] == [[1]] * 3


@pytest.mark.long
def test_serializers_continue_on_the_other_nodes_after_a_kill(start_cluster):
    cluster = start_cluster(3, [ON])
    urls = [Registry(cluster, node).url for node in cluster.clients]
    for kind in ("AVRO", "JSON", "PROTOBUF"):
        round_trip(cluster, urls[0], urls[1], kind, in_header=False)
    cluster.script("kill", 1)
    for kind in ("AVRO", "JSON", "PROTOBUF"):
        round_trip(cluster, ",".join(urls), urls[2], kind, in_header=True)
