"""The backup of the schemas in the remote store, and their restore with a topic."""

import functools
import json
import os
import shutil
import ssl

import pytest
from harness.command_line import REFUSED, CommandLine
from harness.local_cluster import LocalCluster, run, until
from harness.object_store import ENVIRONMENT, Proxy, SeaweedFS, store_configs
from harness.registry import ON, TOPIC, Registry, avro, create_topic, read_topic, schema_record, write_topic
from harness.tiered_topic import QUICK, TieredTopic, directory_configs, log_of

PAID, REFUNDED = avro("Payment", "paid"), avro("Refund", "refunded")
EVERYTHING = "/schemas?deleted=true&subjectPrefix=:*:"


def upload_a_segment(topic):
    topic.await_evicted(topic.write(12)[0] + 1)


def pages(store):
    return sorted(store.glob("*/schemas/*/*/*.schemas"))


def await_backup(store, end, history=1):
    until(f"the backup ends at {end}", lambda: len(list(store.glob(f"*/schemas/{history:06}/*/*-{end:020}.?.schemas"))) == 2)


def flip_a_bit(path):
    content = bytearray(path.read_bytes())
    content[len(content) // 2] ^= 1
    path.write_bytes(content)


def first_value(cluster, topic):
    (line,) = CommandLine(cluster).lines(f"consume {topic} --from 0 -n 1 --json --decode --registry {Registry(cluster).url}")
    return json.loads(line)["value"]


def topic_names(corelog):
    return {topic["name"] for topic in corelog.json("topic list")}


def mirror(cluster, count):
    create_topic(cluster, "cleanup.policy=compact")
    write_topic(cluster, (schema_record(f"s{number}", 1, number, avro(f"R{number}", "a", "b")) for number in range(1, count + 1)))


class TestRestoredSchemas:
    @pytest.fixture(scope="class")
    @staticmethod
    def source(start_cluster, folder):
        """All versions of a lost cluster, whose store is `old`. Its highest id, 6, is deleted permanently."""
        cluster = start_cluster(1, [ON, *directory_configs(folder / "old")])
        registry = Registry(cluster)
        registry.register("orders-value", PAID)
        registry.register("orders-key", '"string"')
        registry.register("shop.Money", avro("Money", "cents"))
        references = [{"name": "Money", "subject": "shop.Money", "version": 1}]
        registry.register("orders-shop.Bill", avro("Bill", {"name": "sum", "type": "Money"}), references=references)
        registry.register(":.eu:audit-value", '{"type":"object"}', schemaType="JSON", metadata={"properties": {"owner": "eu"}})
        assert not pages(folder / "old"), "a cluster without a tiered topic leaves the store alone"
        orders, audit = TieredTopic(cluster, "orders"), TieredTopic(cluster, "audit")
        orders.corelog.run(f"produce orders --encode --registry {registry.url}", '{"paid":250}\n')
        upload_a_segment(orders)
        for subject in ("soft", "hard"):
            registry.register(subject, avro(subject))
            registry.call("DELETE", f"/subjects/{subject}")
        registry.call("DELETE", "/subjects/hard?permanent=true")
        registry.call("PUT", "/config", {"compatibility": "FULL"})
        registry.call("PUT", "/config/orders-value", {"compatibility": "NONE"})
        upload_a_segment(audit)
        versions = registry.get(EVERYTHING)
        assert len(versions) == 6
        cluster.script("kill", 1)
        return versions

    @pytest.fixture
    @staticmethod
    def store(folder, source, request):
        return shutil.copytree(folder / "old", folder / request.node.name)

    def test_records_decode_as_before_and_no_id_is_given_again(self, start_cluster, store, source):
        cluster = start_cluster(1, [ON, *directory_configs(store)])
        corelog, registry = CommandLine(cluster), Registry(cluster)
        restored = corelog.json("topic restore orders")
        versions = registry.get(EVERYTHING)
        new_id = registry.register("refunds-value", REFUNDED)
        assert first_value(cluster, "orders") == {"paid": 250}
        assert (versions, restored["added_schema_versions"], new_id) == (source, 6, 1007)
        assert all(registry.get(f"/schemas/guids/{version['guid']}")["schema"] == version["schema"] for version in source)
        assert [registry.get(path)["compatibilityLevel"] for path in ("/config", "/config/orders-value")] == ["FULL", "NONE"]

        registry.call("DELETE", "/subjects/orders-key")
        registry.call("DELETE", "/config/orders-value")
        before = read_topic(cluster)
        assert corelog.json("topic restore audit")["added_schema_versions"] == 0
        assert read_topic(cluster) == before

    def test_an_id_with_another_meaning_stops_the_restore_before_anything_is_created(self, start_cluster, store):
        cluster = start_cluster(1, [ON, *directory_configs(store)])
        corelog, registry = CommandLine(cluster), Registry(cluster)
        registry.register("refunds-value", REFUNDED)
        before = read_topic(cluster), topic_names(corelog), set(store.glob("**/*"))
        for flags in ("", "--allow-missing"):
            corelog.fails(f"topic restore orders {flags}", REFUSED, "schema id 1 was version 1 of 'orders-value'")
        assert (read_topic(cluster), topic_names(corelog), set(store.glob("**/*"))) == before
        assert corelog.json("topic restore audit --skip-schemas")["added_schema_versions"] is None
        for query in ("", "?permanent=true"):
            registry.call("DELETE", f"/subjects/refunds-value{query}")
        assert "schema id 1 meant" in corelog.run("topic restore orders").stderr
        assert first_value(cluster, "orders") == {"paid": 250}

    @pytest.mark.long
    def test_a_renamed_topic_gets_its_subjects_and_existing_subjects_keep_their_latest_version(self, start_cluster, folder, store):
        cluster = start_cluster(1, [ON, *directory_configs(folder / "renamed")])
        corelog, registry = CommandLine(cluster), Registry(cluster)
        create_topic(cluster, "cleanup.policy=compact")
        write_topic(cluster, [schema_record("orders-value", 1, 50, REFUNDED)])
        assert "'orders-value' has other versions" in corelog.run(f"topic restore orders --from file://{store} --as earlier").stderr
        assert first_value(cluster, "earlier") == {"paid": 250}
        subjects = ("orders-value", "earlier-value", "earlier-key")
        assert [registry.get(f"/subjects/{subject}/versions/latest")["id"] for subject in subjects] == [50, 1, 2]
        assert registry.get("/config")["compatibilityLevel"] == "BACKWARD"
        corelog.run(f"topic restore audit --from file://{store} --as checks")
        assert registry.get("/schemas/ids/1?subject=checks-value")["schemaType"] == "JSON"
        assert corelog.json("topic restore earlier --as again")["added_schema_versions"] == 2

    @pytest.mark.long
    def test_a_restored_cluster_without_a_registry_passes_the_schemas_on(self, start_cluster, folder, store, source):
        second = start_cluster(1, directory_configs(folder / "second"))
        assert "set schema.registry.listener" in CommandLine(second).run(f"topic restore orders --from file://{store}").stderr
        second.script("kill", 1)
        third = start_cluster(3, [ON, *directory_configs(folder / "second")])
        CommandLine(third).run("topic restore orders")
        assert Registry(third, 2).get(EVERYTHING) == source
        assert len(TieredTopic(third, TOPIC, None).describe()["replicas"]) == 3
        assert first_value(third, "orders") == {"paid": 250}

    @pytest.mark.long
    def test_one_damaged_copy_is_harmless_and_two_stop_the_restore(self, start_cluster, store):
        cluster = start_cluster(1, [ON, *directory_configs(store)])
        corelog, (first, second) = CommandLine(cluster), pages(store)[-2:]
        for path in (first, second):
            flip_a_bit(path)
        corelog.fails("topic restore orders", REFUSED, second.name)
        assert not topic_names(corelog)
        assert second.name in corelog.run("topic restore audit --allow-missing").stderr
        assert Registry(cluster).register("refunds-value", REFUNDED) > 1006
        flip_a_bit(second)
        corelog.run("topic restore orders")
        assert first_value(cluster, "orders") == {"paid": 250}

    @pytest.mark.long
    def test_a_store_without_schemas_gets_a_warning(self, start_cluster, store):
        shutil.rmtree(*store.glob("*/schemas"))
        corelog = CommandLine(start_cluster(1, [ON, *directory_configs(store)]))
        assert "may decode with the wrong schema" in corelog.run("topic restore orders").stderr
        assert topic_names(corelog) == {"orders"}

    @pytest.mark.long
    def test_an_unusable_or_forbidden_schemas_topic_stops_the_restore(self, start_cluster, store):
        acls = ["authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found=true"]
        corelog = CommandLine(start_cluster(1, [*directory_configs(store), *acls]))
        create_topic(corelog.cluster)
        corelog.fails("topic restore orders", REFUSED, "cleanup.policy=compact")
        corelog.run(f"topic delete {TOPIC}")
        corelog.run(f"acl add --principal User:registry --topic {TOPIC} --operation All")
        corelog.fails("topic restore orders", REFUSED, "Create, Read, Write and DescribeConfigs")
        corelog.run(f"acl add --principal User:ANONYMOUS --topic {TOPIC} --operation Create,Read,Write,DescribeConfigs")
        corelog.run("topic restore orders")

    @pytest.mark.long
    def test_a_secured_cluster_restores_and_backs_up_schemas(self, binary, folder, store, source):
        home, own_store = folder / "secured", folder / "secured-store"
        with LocalCluster(binary, home, 1, [ON, *directory_configs(own_store)], flags=["--secure"]) as cluster:
            CommandLine(cluster).run(f"topic restore orders --from file://{store} --command-config {home / 'client.properties'}")
            login = (home / "security/users.properties").read_text().strip().replace("=", ":", 1)
            registry = Registry(cluster, login=login, tls=ssl.create_default_context(cafile=home / "security/ca.crt"))
            assert registry.get(EVERYTHING) == source
            before = set(pages(own_store))
            registry.register("refunds-value", REFUNDED)
            until("the backup grows", lambda: set(pages(own_store)) - before)


@pytest.mark.long
def test_no_segment_is_committed_before_its_schemas_are_in_the_store(start_cluster, folder):
    os.environ.update(ENVIRONMENT)
    with SeaweedFS(folder / "seaweedfs") as server, Proxy(server.port) as proxy:
        proxy.pattern, proxy.fault = "PUT .*/schemas/", "error"
        old = start_cluster(1, [ON, *store_configs(proxy.port), *QUICK])
        topic, registry = TieredTopic(old, "orders"), Registry(old)
        registry.register("orders-value", PAID)
        topic.corelog.run(f"produce orders --encode --registry {registry.url}", '{"paid":250}\n')
        topic.write(12)
        until("the commit fails", lambda: "cannot update the remote log" in log_of(old))
        assert "corelog_schema_registry_backup_failing 1" in old.page(1, "/metrics")
        assert not [key for key in server.keys("tiered") if key.endswith(".manifest")]
        proxy.fault = None
        topic.await_evicted(1)
        old.script("kill", 1)

        corelog = CommandLine(start_cluster(1, [ON, *store_configs(proxy.port), *QUICK]))
        for method in ("GET", "PUT"):
            proxy.pattern, proxy.fault = f"{method} .*/schemas/", "error"
            corelog.fails("topic restore orders --allow-missing", REFUSED, "/schemas/")
            assert "orders" not in topic_names(corelog)
        proxy.fault = None
        corelog.run("topic restore orders")
        assert first_value(corelog.cluster, "orders") == {"paid": 250}


@pytest.mark.long
def test_brokers_without_a_registry_continue_and_repair_the_backup_after_a_failover(start_cluster, folder):
    store = folder / "store"
    cluster = start_cluster(3, directory_configs(store))
    mirror(cluster, 4000)
    upload_a_segment(TieredTopic(cluster, "orders"))
    cluster.script("kill", TieredTopic(cluster, TOPIC, None).describe()["leader"])
    write_topic(cluster, [schema_record("late", 1, 5000, PAID)], **{"enable.idempotence": True})
    await_backup(store, 4001)
    until("superseded pages are deleted", lambda: len({path.name[:20] for path in pages(store)}) * 2 == len(pages(store)))
    paths = pages(store)
    intact = [path.read_bytes() for path in paths]
    for path in paths[:3]:
        flip_a_bit(path)
    for path in (*paths[4:6], *paths[-2:]):
        path.unlink()
    until("the pages are repaired", lambda: pages(store) == paths and [path.read_bytes() for path in paths] == intact)


@pytest.mark.long
def test_an_unreadable_schemas_topic_raises_the_alert_and_does_not_stop_uploads(start_cluster, folder):
    acls = ["authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found=true"]
    cluster = start_cluster(1, [*directory_configs(folder / "store"), *acls])
    mirror(cluster, 1)
    CommandLine(cluster).run(f"acl add --principal User:registry --topic {TOPIC} --operation All")
    upload_a_segment(TieredTopic(cluster, "orders"))
    assert "cannot back up the schemas" in log_of(cluster)
    assert "corelog_schema_registry_backup_failing 1" in cluster.page(1, "/metrics")
    CommandLine(cluster).run(f"acl add --principal User:ANONYMOUS --topic {TOPIC} --operation Read")
    await_backup(folder / "store", 1)
    until("the alert ends", lambda: "corelog_schema_registry_backup_failing 0" in cluster.page(1, "/metrics"))


@pytest.mark.long
def test_deleting_the_schemas_topic_deletes_no_backup(start_cluster, folder):
    store = folder / "store"
    old = start_cluster(1, directory_configs(store))
    mirror(old, 2)
    upload_a_segment(TieredTopic(old, "orders"))
    run(old.binary, "topic", "delete", TOPIC, "-b", old.bootstrap)
    create_topic(old, "cleanup.policy=compact")
    write_topic(old, [schema_record("s1", 1, 3, PAID)])
    await_backup(store, 1, history=2)
    new = start_cluster(1, [ON, *directory_configs(folder / "new")])
    CommandLine(new).run(f"topic restore orders --from file://{store}")
    assert [json.loads(Registry(new).get(f"/schemas/ids/{number}")["schema"])["name"] for number in (1, 2, 3)] == ["R1", "R2", "Payment"]
    write_topic(old, [schema_record("refunds", 1, 1, REFUNDED)])
    await_backup(store, 2, history=2)
    CommandLine(new).fails(f"topic restore orders --from file://{store} --as again", REFUSED, "the old cluster replaced the schemas")


@pytest.mark.long
@pytest.mark.parametrize("later_count", [1, 3])
def test_a_log_that_has_lost_records_overwrites_no_backup(start_cluster, folder, later_count):
    store = folder / "store"
    old = start_cluster(1, directory_configs(store))
    mirror(old, 2)
    upload_a_segment(TieredTopic(old, "orders"))
    old.script("stop")
    shutil.rmtree(old.path(1, f"data/{TOPIC}-0"))
    away = store.rename(folder / "away")
    old.script("restart", 1)
    CommandLine(old).run(f"cluster elect {TOPIC} 0 --unclean")
    write_topic(old, [schema_record(f"late{number}", 1, 3 + number, avro(f"L{number}")) for number in range(later_count)])
    away.rename(store)
    await_backup(store, later_count, history=2)
    corelog = CommandLine(start_cluster(1, directory_configs(store)))
    assert corelog.json("topic restore orders")["added_schema_versions"] == 2 + later_count


@pytest.mark.long
def test_an_interrupted_restore_of_100_000_schemas_reserves_their_ids_and_continues(start_cluster, folder, optimized_binary):
    start_cluster = functools.partial(start_cluster, binary=optimized_binary)
    store, count = folder / "store", 100_000
    old = start_cluster(1, directory_configs(store))
    mirror(old, count)
    upload_a_segment(TieredTopic(old, "orders"))
    old.script("kill", 1)
    small = CommandLine(start_cluster(1, [ON, "schema.registry.memory.bytes=2000000", *directory_configs(store)]))
    small.fails("topic restore orders", REFUSED, "raise schema.registry.memory.bytes")
    new = start_cluster(1, [ON, *directory_configs(store)])
    corelog, registry = CommandLine(new), Registry(new)
    with corelog.start("topic restore orders"):
        until("the first schemas are restored", lambda: registry.send("GET", "/schemas/ids/1")[0] == 200)
    assert registry.register("refunds-value", REFUNDED) > count
    corelog.run("topic restore orders")
    stored = [json.loads(value) for key, value in read_topic(new) if '"SCHEMA"' in key]
    assert sorted(value["id"] for value in stored) == [*range(1, count + 1), count + 1001]
