"""Runs the commands of docs/migration.md against Apache Kafka, to Corelog and back, with `corelog mirror` and with MirrorMaker 2."""

import contextlib
import json
import os
import re
import signal
import subprocess
import time
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from harness.commits import fetch_commits
from harness.apache_kafka import ApacheKafka
from harness.ports import reserve
from harness.schema_wire import SchemaWire
from harness.suite import CACHE, CHECKOUT

PAGE = (CHECKOUT / "docs/migration.md").read_text()
WAIT_S = 300
PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"
SECURITY = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    # The nodes and the test's own probes use the plaintext listener.
    "super.users=User:admin;User:ANONYMOUS",
    "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256",
    f'listener.name.sasl_plaintext.plain.sasl.jaas.config={PLAIN} user_admin="secret" user_viewer="secret";',
    "listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;",
    "group.initial.rebalance.delay.ms=0",
    "offsets.topic.num.partitions=2",
    "transaction.state.log.num.partitions=2",
]
CONFIGS = {
    "orders": {"retention.ms": "-1", "preallocate": "true", "min.insync.replicas": "1"},
    "events": {"cleanup.policy": "compact", "message.timestamp.type": "LogAppendTime"},
}
# The group does not exist.
COPIED_GROUP_CONFIGS = {"consumer.session.timeout.ms": "50000", "share.auto.offset.reset": "earliest"}
GROUP_CONFIGS = COPIED_GROUP_CONFIGS | {"streams.session.timeout.ms": "50000"}
# For each partition of `orders`.
RECORD_COUNT, LAGGING_OFFSET = 20, 12


def blocks(step, language="sh"):
    section = PAGE.split("\n## ")[step]
    return re.findall(rf"^```{language}\n(.*?)^```$", section, re.MULTILINE | re.DOTALL)


def until(what, holds):
    deadline = time.monotonic() + WAIT_S
    while not holds():
        assert time.monotonic() < deadline, f"not within {WAIT_S} s: {what}"
        time.sleep(2)


class Shell:
    """The user's directory, with `corelog` and MirrorMaker on the path."""

    def __init__(self, folder, binary):
        self.folder = folder
        (folder / "bin").mkdir(parents=True)
        (folder / "bin/corelog").symlink_to(Path(binary).resolve())
        libs = CACHE / "mirror-maker/libs"
        assert libs.exists(), "run scripts/install-test-peers --transactions"
        java = f"java -Xmx384m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp '{libs}/*' org.apache.kafka.connect.mirror.MirrorMaker"
        launcher = folder / "bin/connect-mirror-maker.sh"
        launcher.write_text(f'#!/bin/sh\nexec {java} "$@"\n')
        launcher.chmod(0o755)

    def attempt(self, commands):
        environment = os.environ | {"PATH": f"{self.folder}/bin:{os.environ['PATH']}"}
        command = ["bash", "-e", "-o", "pipefail", "-c", commands]
        return subprocess.run(
            command, cwd=self.folder, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=WAIT_S
        )

    def run(self, commands, code=0):
        done = self.attempt(commands)
        assert done.returncode == code, f"{commands}\n{done.stdout}{done.stderr}"
        return done.stdout

    def json(self, command, side, code=0):
        return json.loads(self.run(f"corelog {command} --json --command-config {side}.properties", code))

    def write_properties(self, side, bootstrap, user="admin"):
        (example,) = blocks(0, "properties")
        text = example.replace("kafka-1:9092", bootstrap).replace("SASL_SSL", "SASL_PLAINTEXT").replace('"admin"', f'"{user}"')
        (self.folder / f"{side}.properties").write_text(text)

    def records(self, topic, side):
        """In the order of each partition, without what mirroring changes."""
        done = self.attempt(f"corelog consume {topic} --until-end --isolation read_committed --json --command-config {side}.properties")
        records = [json.loads(line) for line in done.stdout.splitlines()]
        return sorted(
            ([record[name] for name in ("partition", "timestamp_ms", "key", "value", "headers")] for record in records), key=lambda r: r[0]
        )


class Application:
    """The clients of the user alice, who needs her password and her ACLs."""

    def __init__(self, bootstrap):
        login = {
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "SCRAM-SHA-256",
            "sasl.username": "alice",
            "sasl.password": "wonderland",
        }
        self.configs = {"bootstrap.servers": bootstrap, **login}

    def produce(self, label, count, commit=True):
        producer = Producer(self.configs | {"transactional.id": "shop-1"})
        producer.init_transactions(WAIT_S)
        producer.begin_transaction()
        for number in range(count):
            for partition in (0, 1):
                producer.produce(
                    "orders", f"{label}-{number}", f"key-{number}", partition, timestamp=1_000_000 + number, headers={"from": label}
                )
        assert producer.flush(WAIT_S) == 0
        (producer.commit_transaction if commit else producer.abort_transaction)(WAIT_S)

    def consume(self, group, count, **configs):
        """Continues at the group's offsets, and commits."""
        configs = self.configs | {"group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False} | configs
        with contextlib.closing(Consumer(configs)) as consumer:
            consumer.subscribe(["orders"])
            messages = consumer.consume(count, WAIT_S)
            assert len(messages) == count and not any(message.error() for message in messages), [message.error() for message in messages]
            consumer.commit(asynchronous=False)
        return sorted(message.value().decode() for message in messages)


def committed(bootstrap, group):
    with contextlib.closing(Consumer({"bootstrap.servers": bootstrap, "group.id": group})) as consumer:
        return [partition.offset for partition in fetch_commits(consumer, [TopicPartition("orders", 0), TopicPartition("orders", 1)])]


def own_configs(shell, topic):
    entries = shell.json(f"config describe --topic {topic}", "new")
    return {entry["name"]: entry["value"] for entry in entries if entry["source"] == "DYNAMIC_TOPIC_CONFIG"}


def group_configs(shell, side):
    entries = shell.json("config describe --group planned", side)
    return {entry["name"]: entry["value"] for entry in entries if entry["source"] == "DYNAMIC_GROUP_CONFIG"}


def set_group_configs(bootstrap):
    configs = [{"Name": name, "ConfigOperation": 0, "Value": value} for name, value in GROUP_CONFIGS.items()]
    resource = {"ResourceType": 32, "ResourceName": "planned", "Configs": configs}
    with SchemaWire(bootstrap) as wire:
        assert wire.ask("IncrementalAlterConfigs", {"Resources": [resource]})["Responses"][0]["ErrorCode"] == 0


def subjects(report, verdict):
    return {
        (finding["area"], subject) for finding in report["findings"] if finding["verdict"] == verdict for subject in finding["subjects"]
    }


def fill_kafka(shell, application):
    def corelog(arguments):
        shell.run(f"corelog {arguments} --command-config old.properties")

    until("Kafka answers", lambda: shell.attempt("corelog topic list --command-config old.properties").returncode == 0)
    (shell.folder / "passwords").mkdir()
    (shell.folder / "passwords/alice").write_text("wonderland\n")
    corelog("user create alice --password-file passwords/alice")
    corelog("acl add --principal User:alice --topic orders --transactional-id shop-1 --producer")
    corelog("acl add --principal User:alice --topic orders --group billing --group audit --group modern --consumer")
    corelog("acl add --principal 'User:CN=etl, O=a&b' --topic staging- --prefixed --operation All --host 10.0.0.1")
    corelog("acl add --principal User:bob --topic events --operation Write --deny")
    corelog("acl add --principal User:viewer --cluster --operation Describe")
    corelog("quota set --user alice --producer-byte-rate 5000000 --request-percentage 50.5 --controller-mutation-rate 20.5")
    corelog("quota set --client-defaults --consumer-byte-rate 9000000")
    for topic, configs in CONFIGS.items():
        corelog(f"topic create {topic} --partitions 2 " + " ".join(f"--set {name}={value}" for name, value in configs.items()))
    until(
        "Kafka's broker knows the topics",
        lambda: shell.attempt("corelog consume orders events -e --command-config old.properties").returncode == 0,
    )
    shell.run("seq 9 | sed 's/.*/&:event/' | corelog produce events --key-separator : --command-config old.properties")
    application.produce("aborted", 5, commit=False)
    application.produce("first", RECORD_COUNT)
    assert len(application.consume("billing", 2 * RECORD_COUNT)) == 2 * RECORD_COUNT
    # The aborted records and their marker take six offsets.
    corelog(f"group reset-offsets audit --topic orders --to-offset {6 + LAGGING_OFFSET} --yes")


def check_kafka(shell, application):
    application.consume("modern", 1, **{"group.protocol": "consumer"})
    print(shell.run("corelog migrate check --command-config old.properties"))
    report = shell.json("migrate check", "old")
    assert not subjects(report, "refused")
    assert {("topics", "orders"), ("users", "alice"), ("acls", "cluster")} <= subjects(report, "differs")
    assert not subjects(report, "unread")

    shell.run("corelog group delete modern --command-config old.properties")
    unread = subjects(shell.json("migrate check", "viewer", code=1), "unread")
    assert {("brokers", "broker 1"), ("topics", "orders"), ("topics", "events"), ("quotas", "cluster")} <= unread
    assert not shell.run("corelog migrate script --command-config viewer.properties", code=1)
    print(shell.run(*blocks(1)))


def run_mirror_maker(shell, target, record_count):
    """`target` is the plaintext address of the cluster in new.properties."""
    shell.run(*blocks(7))
    try:
        until("the records are equal", lambda: shell.records("orders", "new") == shell.records("orders", "old"))
        until("the other topic is mirrored", lambda: shell.records("events", "new") == shell.records("events", "old"))
        until("the group has no lag", lambda: committed(target, "billing") == [record_count] * 2)
    finally:
        print(*(line for line in (shell.folder / "mm2.log").read_text().splitlines() if re.search(r" (WARN|ERROR) ", line)), sep="\n")
    assert len(shell.records("orders", "new")) == 2 * record_count
    assert shell.records("orders", "new") == shell.records("orders", "old")
    assert own_configs(shell, "orders").items() >= {"retention.ms": "-1", "preallocate": "true"}.items()


def stop_mirror_maker(shell):
    pid = int((shell.folder / "mm2.pid").read_text())
    os.kill(pid, signal.SIGTERM)
    # This process has adopted MirrorMaker.
    os.waitpid(pid, 0)


def copy_the_rest(shell):
    shell.run(blocks(4)[0])
    until("the ACLs are copied", lambda: all(acl in shell.json("acl list", "new") for acl in shell.json("acl list", "old")))
    until("the quotas are copied", lambda: shell.json("quota list", "new") == shell.json("quota list", "old"))
    until("the configs are copied", lambda: all(own_configs(shell, topic).items() >= configs.items() for topic, configs in CONFIGS.items()))


def move_with_mirror_maker(shell, target):
    run_mirror_maker(shell, target, RECORD_COUNT)
    # MirrorMaker may have no translation for an offset before the end, but must never skip records.
    assert max(committed(target, "audit")) <= LAGGING_OFFSET
    mirrored = {(acl["name"], acl["operation"], acl["permission"]) for acl in shell.json("acl list", "new")}
    assert mirrored == {("orders", name, "Allow") for name in ("Read", "Describe", "Create")} | {("events", "Write", "Deny")}
    assert shell.json("quota list", "new") == []
    stop_mirror_maker(shell)
    copy_the_rest(shell)


def return_with_mirror_maker(shell, target):
    for topic in CONFIGS:
        shell.run(f"corelog topic delete {topic} --command-config old.properties")
    shell.run("mv old.properties swap; mv new.properties old.properties; mv swap new.properties")
    run_mirror_maker(shell, target, RECORD_COUNT + 1)
    stop_mirror_maker(shell)
    copy_the_rest(shell)


@pytest.mark.long
@pytest.mark.parametrize("tool", ["corelog", "mirror-maker"])
def test_the_migration_guide_moves_a_cluster_to_corelog_and_back(tool, binary, folder, start_cluster):
    (folder / "kafka").mkdir()
    plaintext, login, controller = reserve(3)
    listeners = f"listeners=PLAINTEXT://127.0.0.1:{plaintext},SASL_PLAINTEXT://127.0.0.1:{login},CONTROLLER://127.0.0.1:{controller}"
    protocols = "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"
    kafka = ApacheKafka(CACHE / "kafka/libs", folder / "kafka", [listeners, protocols, *SECURITY], ports=[(plaintext, controller)])
    shell, on_kafka = Shell(folder / "user", binary), Application(f"127.0.0.1:{login}")
    shell.write_properties("old", f"127.0.0.1:{login}")
    shell.write_properties("viewer", f"127.0.0.1:{login}", "viewer")
    (shell.folder / "server.properties").write_text(kafka.config_path.read_text())
    kafka.spawn()
    try:
        fill_kafka(shell, on_kafka)
        set_group_configs(kafka.bootstrap)
        check_kafka(shell, on_kafka)
        topics_of_kafka = shell.run("corelog topic list --command-config old.properties | cut -d ' ' -f 1")

        corelog = start_cluster(1, SECURITY, sasl=True)
        address, on_corelog = corelog.plaintext.format(id=1), Application(corelog.sasl_bootstrap)
        shell.write_properties("new", corelog.sasl_bootstrap)
        shell.run(*blocks(2))
        if tool == "corelog":
            start, status = blocks(3)
            shell.run(start)
            until("everything is copied", lambda: "4 partitions (4 copying), lag 0" in shell.attempt(status).stdout)
            copy_the_rest(shell)
            print(shell.run(blocks(4)[1]), shell.run(status), (shell.folder / "mirror.log").read_text())
            assert committed(address, "audit") == committed(kafka.bootstrap, "audit")
        else:
            move_with_mirror_maker(shell, address)
        assert shell.json("acl list", "new") == shell.json("acl list", "old")
        assert group_configs(shell, "new") == COPIED_GROUP_CONFIGS
        assert shell.run("corelog topic list --command-config old.properties | cut -d ' ' -f 1") == topics_of_kafka

        on_corelog.produce("second", 1)
        assert on_corelog.consume("billing", 2) == ["second-0"] * 2

        if tool == "corelog":
            print(shell.run(*blocks(5)))
        else:
            return_with_mirror_maker(shell, kafka.bootstrap)
        assert shell.records("orders", "new") == shell.records("orders", "old")
        on_kafka.produce("third", 1)
        assert on_kafka.consume("billing", 2) == ["third-0"] * 2
    finally:
        kafka.kill9()
