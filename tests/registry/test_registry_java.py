"""Confluent's Java client, and the answers that Java serializers and migrated schemas rely on."""

import base64
import json
import pathlib
import re

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from harness.local_cluster import run
from harness.registry import ON, Registry, avro, create_topic, schema_record, write_topic
from harness.suite import CACHE
from test_registry_tools import consumed, corelog, raw

MASK = {"name": "mask", "type": "MASK", "mode": "WRITE"}
RULES = {"domainRules": [MASK]}

# As release 0.2.0 stored both forms.
FOLDED = """syntax = "proto3";

message Event {
  map<string, string> tags = 1;
  message Paid {
    int32 paid = 1;
  }
  message Refunded {
    int32 refunded = 1;
  }
}
"""
WITH_ENTRY = FOLDED.replace(
    "map<string, string> tags = 1;",
    "repeated TagsEntry tags = 1; message TagsEntry { option map_entry = true; string key = 1; string value = 2; }",
)


def proto(text):
    return {"schema": text, "schemaType": "PROTOBUF"}


def nested_blocks(text):
    return re.findall(r"message (\w+)", text)[1:]


class Subject:
    """A subject in a context of its own."""

    def __init__(self, cluster, context):
        self.cluster, self.registry, self.name = cluster, Registry(cluster), f":.{context}:s"
        self.path = f"/subjects/{self.name}"

    def register(self, query="", **body):
        return self.registry.call("POST", f"{self.path}/versions{query}", body)

    def refusal(self, **body):
        return self.registry.error("POST", f"{self.path}/versions", body)

    def look_up(self, query="", **body):
        """The version or the error code."""
        answer = self.registry.send("POST", self.path + query, body)[1]
        return answer.get("version") or answer["error_code"]

    def configure(self, **config):
        self.registry.call("PUT", f"/config/{self.name}", config)

    def get(self, version, query=""):
        return self.registry.get(f"{self.path}/versions/{version}{query}")

    def descriptor(self, version):
        return proto(self.get(version, "?format=serialized")["schema"])

    def set_mode(self, mode):
        self.registry.call("PUT", f"/mode/{self.name}", {"mode": mode})

    def mirror(self, version, schema, **fields):
        write_topic(self.cluster, [schema_record(self.name, version, version, schema, **fields)])


class TestRegistryJava:
    @pytest.fixture(scope="class")
    @staticmethod
    def cluster(start_cluster):
        cluster = start_cluster(1, [ON])
        create_topic(cluster, "cleanup.policy=compact")
        return cluster

    @pytest.fixture
    def subject(self, cluster, request):
        return Subject(cluster, re.sub(r"\W", "_", request.node.name))

    def test_confluents_java_client_passes_its_cases(self, cluster):
        registry, folder = Registry(cluster), CACHE / "java-registry"
        rules = {"domainRules": [{"name": "r", "type": "MASK", "tags": ["b", "a"], "params": {"length": 3}}]}
        registry.register("java-latest", avro(), metadata={"properties": {"major": 2, "confluent:version": "1"}}, ruleSet=rules)
        output = run(
            "java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-cp", f"{folder}/classes:{folder}/libs/*", "RegistryCases", registry.url
        )
        assert set(output.splitlines()) >= {f"{case} ok" for case in ("indexes", "latest", "override", "references", "rules")}, output

    def test_texts_with_other_message_indexes_are_other_schemas(self, subject):
        assert nested_blocks(subject.register(**proto(FOLDED))["schema"]) == ["Paid", "Refunded"]
        assert subject.look_up(**proto(WITH_ENTRY)) == 40403
        assert nested_blocks(subject.register(**proto(WITH_ENTRY))["schema"]) == ["TagsEntry", "Paid", "Refunded"]
        assert subject.look_up("?normalize=true", **proto(WITH_ENTRY)) == 1
        for version in (1, 2):
            descriptor = subject.registry.get(f"{subject.path}/versions/{version}?format=serialized")["schema"]
            assert subject.look_up(**proto(descriptor)) == version
        subject.configure(normalize=True)
        assert subject.look_up(**proto(WITH_ENTRY)) == 2

    @pytest.mark.parametrize("text", [FOLDED, FOLDED.replace("\n", " ")], ids=["printed", "imported"])
    def test_a_writer_that_counts_maps_gets_a_new_id_for_a_text_of_the_previous_release(self, subject, text):
        subject.mirror(1, **proto(text))
        subject.mirror(2, **proto(text + "message Later {\n}\n"))
        assert subject.look_up(**subject.descriptor(1)) == subject.register(**proto(FOLDED))["version"] == 1
        assert subject.look_up(**proto(WITH_ENTRY)) == 40403
        assert nested_blocks(subject.register(**proto(WITH_ENTRY))["schema"]) == ["TagsEntry", "Paid", "Refunded"]
        assert subject.look_up(**proto(WITH_ENTRY)) == subject.register(**subject.descriptor(1))["version"] == 3
        assert subject.get("latest") == subject.get(2) | {"version": 4}
        assert subject.register(**subject.descriptor(2))["version"] == subject.get("latest")["version"] == 5

    def test_java_finds_a_text_of_the_previous_release_whose_messages_cannot_be_confused(self, subject):
        folded, with_entry = (proto(re.sub(r"message Refunded {[^}]*}", "", text)) for text in (FOLDED, WITH_ENTRY))
        subject.mirror(1, **folded)
        assert subject.look_up(**with_entry) == 1

    def test_a_look_up_with_other_indexes_is_refused_with_the_remedy(self, cluster, subject):
        other = Subject(cluster, "counted")
        other.register(**proto(WITH_ENTRY))
        subject.register(**proto(FOLDED))
        for query in ("", "?normalize=true"):
            answer = subject.registry.send("POST", subject.path + query, other.descriptor(1))[1]
            assert answer["error_code"] == 40403 and "auto.register.schemas=true" in answer["message"]
        assert subject.register(**other.descriptor(1))["version"] == subject.look_up("?normalize=true", **other.descriptor(1)) == 2

    def test_the_served_text_has_the_indexes_of_the_javascript_serializer(self, subject):
        subject.register(**proto(WITH_ENTRY))
        node = ["env", f"NODE_PATH={CACHE}/node-registry/node_modules", "node", str(pathlib.Path(__file__).parent / "node/nested.js")]
        record = bytes.fromhex(run(*node, subject.registry.url, "javascript", subject.descriptor(1)["schema"]))
        served = subject.registry.get(f"/schemas/ids/{int.from_bytes(record[1:5])}")["schema"]
        assert nested_blocks(served)[record[7] // 2] == "Refunded"

    def test_python_and_the_tools_use_the_indexes_of_the_served_text(self, cluster):
        registry = Registry(cluster)
        for topic, text, index in [("folded", FOLDED, 0), ("entry", WITH_ENTRY, 1)]:
            registry.register(f"{topic}-value", **proto(text))
            corelog(cluster, "produce", topic, "--create", "--value-message", "Event.Paid", stdin='{"paid": 5}\n')
            payload = raw(consumed(cluster, topic)[0]["value"])
            assert list(payload[5:]) == [4, 0, 2 * index, 8, 5]
            assert json.loads(corelog(cluster, "consume", topic, "-e", "--decode").stdout) == {"paid": 5}
        descriptor = registry.get("/subjects/entry-value/versions/1?format=serialized")["schema"]
        pool = descriptor_pool.DescriptorPool()
        pool.Add(descriptor_pb2.FileDescriptorProto.FromString(base64.b64decode(descriptor)))
        paid = message_factory.GetMessageClass(pool.FindMessageTypeByName("Event.Paid"))
        # The deserializer takes the registration's answer from the shared client's cache.
        client, context = SchemaRegistryClient({"url": registry.url}), SerializationContext("python", MessageField.VALUE)
        assert ProtobufSerializer(paid, client)(paid(paid=5), context) == payload
        assert ProtobufDeserializer(paid, None, client)(payload, context).paid == 5

    def test_a_registration_without_a_schema_changes_the_latest_one(self, subject):
        assert subject.refusal(ruleSet=RULES) == 42201
        text = subject.register(schema='{"type":"string"}', schemaType="JSON")["schema"]
        assert subject.register(ruleSet=RULES) == subject.register(ruleSet=RULES) == subject.registry.get(f"{subject.path}/versions/2")
        third = subject.register(metadata={"properties": {"owner": "a"}})
        assert [third[field] for field in ("version", "schema", "schemaType", "ruleSet")] == [3, text, "JSON", RULES]
        assert subject.register(ruleSet={}).items() >= {"version": 4, "ruleSet": {}}.items()
        assert subject.register(ruleSet=RULES)["version"] == 5
        assert subject.refusal() == subject.look_up(ruleSet=RULES) == 42201

    def test_version_minus_one_makes_an_earlier_schema_the_latest(self, subject):
        first, _ = (subject.register(schema=avro("R", *fields)) for fields in ("a", "ab"))
        again = subject.register(schema=first["schema"], version=-1)
        assert again == subject.register(schema=first["schema"], version=-1) and again["id"] != first["id"]
        assert again["metadata"] == {"properties": {"confluent:version": "3"}}
        for named, found in [("1", 1), ("3", 3), ("9", 3)]:
            assert subject.look_up(schema=first["schema"], metadata={"properties": {"confluent:version": named}}) == found

    def test_each_later_default_and_override_makes_one_version(self, subject):
        subject.register(schema='"int"', ruleSet=RULES)
        configs = {
            "overrideRuleSet": {"domainRules": [MASK | {"expr": "x"}]},
            "defaultRuleSet": {"domainRules": [MASK | {"name": "other"}]},
            "overrideMetadata": {"properties": {"a": 1}},
            "defaultMetadata": {"sensitive": ["a"]},
        }
        for version, (name, value) in enumerate(configs.items(), 2):
            subject.configure(**{name: value})
            assert subject.register(schema='"int"', ruleSet=RULES)["version"] == subject.register(schema='"int"')["version"] == version

    @pytest.mark.parametrize("own", [{}, {"metadata": {"properties": {"major": "1"}}}], ids=["plain", "metadata"])
    def test_an_earlier_schema_gets_an_override_and_does_not_become_the_latest(self, subject, own):
        first = subject.register(schema='"int"', **own)
        latest = subject.register(schema='"long"', ruleSet={"domainRules": [MASK | {"name": "later"}]})
        subject.configure(defaultMetadata={"properties": {"owner": "a"}})
        assert subject.register(schema='"int"', **own) == first
        subject.configure(overrideRuleSet=RULES)
        for _ in range(2):
            assert subject.register(schema='"int"', **own).items() >= {"version": 3, "ruleSet": RULES}.items()
        assert subject.get("latest") == latest | {"version": 4}
        subject.set_mode("READONLY")
        assert subject.register(schema='"long"')["id"] == latest["id"]

    def test_an_earlier_version_hides_no_rules_after_a_new_default(self, subject):
        subject.register(schema='"int"')
        subject.register(ruleSet=RULES)
        subject.configure(defaultMetadata={"properties": {"owner": "a"}})
        for _ in range(2):
            assert subject.register(schema='"int"').items() >= {"version": 3, "ruleSet": RULES}.items()

    def test_rules_reach_the_producers_of_both_message_indexes(self, subject):
        for text in (WITH_ENTRY, FOLDED):
            subject.register(**proto(text))
        subject.register(ruleSet=RULES)
        for text, version in [(WITH_ENTRY, 4), (FOLDED, 3)] * 2:
            assert subject.register(**proto(text)).items() >= {"version": version, "ruleSet": RULES}.items()

    def test_a_renewal_keeps_the_later_rules_of_the_same_schema(self, subject):
        first = {"schema": '"int"', "metadata": {"properties": {"major": "1"}}}
        subject.register(**first)
        subject.register(metadata={"properties": {"major": "2"}}, ruleSet=RULES)
        subject.configure(overrideMetadata={"properties": {"owner": "a"}})
        for _ in range(2):
            assert subject.register(**first)["version"] == 3
            assert subject.get("latest").get("ruleSet") == RULES
            assert subject.register(schema='"int"').items() >= {"version": 5, "ruleSet": RULES}.items()

    def test_a_renewal_keeps_the_latest_version_of_a_compatibility_group(self, subject):
        subject.configure(compatibilityGroup="major")
        for schema, major in [('"int"', "1"), ('"double"', "1"), ('"string"', "2")]:
            subject.register(schema=schema, metadata={"properties": {"major": major}})
        subject.configure(overrideRuleSet=RULES)
        assert subject.register(schema='"int"')["ruleSet"] == RULES
        assert subject.registry.get(f"{subject.path}/metadata?key=major&value=1")["schema"] == '"double"'
        assert subject.get("latest")["schema"] == '"string"'
        assert subject.refusal(schema='"long"', metadata={"properties": {"major": "1"}}) == 40901

    @pytest.mark.parametrize(("schema", "version", "rules"), [('"int"', 1, None), ('"long"', 3, RULES)], ids=["earlier", "latest"])
    def test_a_default_stops_no_producer_and_repeats_no_migration(self, subject, schema, version, rules):
        subject.register(schema='"int"')
        subject.register(schema='"long"', ruleSet={"migrationRules": [MASK | {"mode": "UPGRADE"}]})
        subject.configure(defaultRuleSet=RULES)
        for _ in range(2):
            answer = subject.register(schema=schema)
            assert (answer["version"], answer.get("ruleSet")) == (version, rules)

    def test_a_version_with_migration_rules_is_never_repeated(self, subject):
        subject.register(schema='"int"')
        subject.register(schema='"long"', ruleSet={"migrationRules": [MASK | {"mode": "UPGRADE"}]})
        subject.configure(overrideRuleSet=RULES)
        assert subject.refusal(schema='"int"') == 40901

    @pytest.mark.parametrize("schema", ["int", "long"])
    def test_mistakes_that_the_previous_release_stored_are_corrected_in_the_next_version(self, subject, schema):
        wrong, corrected = ({"domainRules": [MASK | {"mode": mode}]} for mode in ("READWRITE", "WRITEREAD"))
        subject.mirror(1, '"int"', metadata={"properties": {"a": None}}, ruleSet=wrong)
        assert subject.register(schema=f'"{schema}"') == subject.register(schema=f'"{schema}"') == subject.get(2)
        assert subject.get(2).items() >= {"metadata": {"properties": {}}, "ruleSet": corrected}.items()

    def test_a_written_out_schema_and_its_form_with_references_share_versions_and_rules(self, subject):
        address = avro("Address", "zip")
        order, whole = (avro("Order", {"name": "to", "type": of}) for of in ("Address", json.loads(address)))
        referring = {"schema": order, "references": [{"name": "Address", "subject": "s2", "version": 1}]}
        first = subject.register(schema=whole)
        write_topic(subject.cluster, [schema_record(f"{subject.name}2", 1, 9, address)])
        assert subject.register(**referring) == first
        subject.mirror(2, **referring)
        assert [subject.look_up(schema=whole), subject.look_up(**referring)] == [1, 2]
        assert subject.register(ruleSet=RULES) == subject.register(schema=whole)
        assert subject.look_up(schema=whole) == 3

    def test_rules_and_metadata_that_clients_cannot_use_are_refused(self, subject):
        changes = [{"mode": "READWRITE"}, {"mode": "UPGRADE"}, {"kind": "CHECK"}, {"name": ""}, {"tags": "PII"}, {"onFailure": "NONE,DLQ"}]
        lists = [*([MASK | change] for change in changes), [MASK, MASK], [None], MASK]
        for rules in [*({"domainRules": rules} for rules in lists), {"migrationRules": [MASK]}]:
            assert subject.refusal(schema='"int"', ruleSet=rules) == 42201, rules
            assert subject.registry.error("PUT", f"/config/{subject.name}", {"overrideRuleSet": rules}) == 42203, rules
        for metadata in [{"properties": {"a": {"b": 1}}}, {"tags": {"a": "PII"}}, {"sensitive": "a"}]:
            assert subject.refusal(schema='"int"', metadata=metadata) == 42201, metadata

    def test_a_stored_number_or_boolean_is_found_by_its_text(self, subject):
        subject.mirror(1, '"int"', metadata={"properties": {"major": 2, "beta": False}})
        assert subject.registry.get(f"{subject.path}/metadata?key=major&value=2&key=beta&value=false")["version"] == 1
        assert subject.look_up(schema='"int"', metadata={"properties": {"major": "2", "beta": "false"}}) == 1

    def test_the_resolved_format_writes_references_out(self, subject):
        registry, address = subject.registry, avro("Address", "zip")
        registry.register(f"{subject.name}2", address)
        order, whole = (avro("Order", {"name": "to", "type": of}) for of in ("Address", json.loads(address)))
        stored = subject.register(schema=order, references=[{"name": "Address", "subject": "s2", "version": 1}])
        for path in [f"{subject.path}/versions/1?", f"/schemas/ids/2?subject={subject.name}&", f"/schemas/guids/{stored['guid']}?"]:
            assert json.loads(registry.get(f"{path}format=resolved")["schema"]) == json.loads(whole)
        assert json.loads(registry.get(f"/schemas?subjectPrefix={subject.name}&format=resolved")[0]["schema"]) == json.loads(whole)
        assert subject.register(schema=whole) == stored
        assert json.loads(subject.register("?format=resolved", schema=whole)["schema"]) == json.loads(whole)
        assert subject.look_up(schema=whole.replace("zip", "city")) == 40403

    @pytest.mark.parametrize(
        ("kind", "text"),
        [
            ("PROTOBUF", 'syntax = "proto3"; message M { bool deleted = 1; string __deleted = 2; TYPE n = 3; }'),
            ("PROTOBUF", 'syntax = "proto3"; message M { TYPE n = 1; int32 a_b = 2; int32 aB = 3; }'),
            ("PROTOBUF", 'syntax = "proto3"; message M { TYPE n = 1 [(not.imported) = true]; }'),
            ("JSON", '{"type": "TYPE", "examples": "a"}'),
            ("JSON", '{"type": "TYPE", "items": {"$ref": "https://schemas.invalid/a.json"}}'),
        ],
        ids=["underscores", "json_name", "option", "metaschema", "url"],
    )
    def test_a_mirrored_schema_is_found_and_gets_a_checked_next_version(self, subject, kind, text):
        types = ["int32", "uint64", "string"] if kind == "PROTOBUF" else ["integer", "number", "string"]
        old, wider, other = ({"schema": text.replace("TYPE", of), "schemaType": kind} for of in types)
        subject.mirror(1, **old)
        assert subject.refusal(**other) == 40901
        assert subject.register(**wider)["version"] == 2
        assert subject.look_up(**old) == subject.look_up(schema=old["schema"].replace(" ", "\n"), schemaType=kind) == 1

    def test_a_mirrored_schema_that_cannot_be_parsed_is_found_and_continued_without_checks(self, subject):
        old, new = (proto(f'edition = "2023"; message M {{ {fields} }}') for fields in ("", "int32 a = 1;"))
        assert subject.refusal(**old) == 42201
        subject.mirror(1, **old)
        assert subject.look_up(**old) == subject.register(**old)["version"] == 1
        assert subject.refusal(**new) == 42201
        subject.configure(compatibility="NONE", validateNewSchemas=False)
        assert subject.register(**new)["version"] == 2
        assert subject.refusal(**proto("message {")) == 42201

    @pytest.mark.parametrize("flaw", [{"default": None}, {"name": "a-b"}, {"type": {"type": "enum", "name": "1$.E", "symbols": ["a b"]}}])
    def test_an_invalid_avro_default_or_name_needs_validation_switched_off(self, subject, flaw):
        note = {"name": "note", "type": "string"} | flaw
        subject.mirror(1, avro("R", note))
        assert subject.refusal(schema=avro("R", note, "a")) == 42201
        subject.configure(validateNewSchemas=False)
        assert subject.look_up(schema=avro("R", note, "a")) == 40403
        assert subject.register(schema=avro("R", note, "a"))["version"] == 2
        assert subject.refusal(schema='"Unknown"') == 42201
