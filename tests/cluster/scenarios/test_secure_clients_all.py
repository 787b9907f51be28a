"""The slower clients of `secure_clients`: tests/cluster/run secure_clients_all"""

import contextlib
import os
import pathlib

import pytest
from harness.secured import ONLY_THE_USER, SecuredBroker
from harness.suite import CACHE
from suites import java_tools

from scenarios.secure_clients import check_every_way, with_kafka_python, with_kafkajs

pytestmark = [pytest.mark.long, pytest.mark.timeout(3600)]


def test_kafka_python_works_in_every_way(binary: str, folder: pathlib.Path) -> None:
    with SecuredBroker(binary, folder, ONLY_THE_USER) as broker:
        check_every_way(broker, "kafka-python", with_kafka_python)


def test_kafkajs_works_in_every_way(binary: str, folder: pathlib.Path) -> None:
    with SecuredBroker(binary, folder, ONLY_THE_USER) as broker:
        check_every_way(broker, "kafkajs", with_kafkajs)


def test_the_java_client_and_its_tools_work_in_every_way(binary: str, folder: pathlib.Path) -> None:
    with SecuredBroker(binary, folder, ONLY_THE_USER) as broker:
        os.environ |= {"CORELOG_KAFKA_LIBS": str(CACHE / "kafka/libs"), "CORELOG_KAFKA_CLASSES": str(CACHE / "kafka/classes")}
        allowed = f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={broker.issuer.url}/token"
        with contextlib.closing(java_tools.ToolProcess([allowed])) as jvm:

            def with_java(broker: SecuredBroker, protocol: str, mechanism: str, topic: str) -> str:
                config = broker.write_properties("java", broker.java_properties(protocol, mechanism))
                common = ["--bootstrap-server", broker.addresses[protocol], "--command-config", str(config), "--topic", topic]

                def tool(name: str, *options: str, stdin: str = "") -> str:
                    done = jvm.call(f"org.apache.kafka.tools.{name}", [*common, *options], stdin)
                    assert done.returncode == 0, done.stdout + done.stderr
                    return done.stdout.strip()

                assert "PartitionCount: 1" in tool("TopicCommand", "--describe")
                tool("ConsoleProducer", stdin=f"{topic}\n")
                return tool("consumer.ConsoleConsumer", "--group", topic, "--from-beginning", "--max-messages", "1")

            check_every_way(broker, "java", with_java)
