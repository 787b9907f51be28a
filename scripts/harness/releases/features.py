"""State that releases since 5df8be1c keep: records in the journal, an open transaction, ACLs and SCRAM users.

Each kind has a function that writes it through the old release, and one that checks it after the upgrade. The cluster has three brokers,
CONFIGS and a SASL listener. The archives in tests/releases hold this state, so never change what is written here.
"""

import json
import pathlib
import subprocess
from concurrent.futures import Future
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AdminClient,
    NewTopic,
    ResourcePatternType,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)

from harness.local_cluster import WAIT_S, LocalCluster, until
from harness.replicated import states

CONFIGS = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    # The clients of the plaintext listener.
    "super.users=User:ANONYMOUS",
    "sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512",
    "transaction.state.log.num.partitions=3",
    # The stored transaction is long overdue, and must stay open until the check ends it.
    "transaction.abort.timed.out.transaction.cleanup.interval.ms=2147483647",
]
NODES = (1, 2, 3)
JOURNALED, PAYMENTS, SHOP_ORDERS, SHOP_SECRETS = TOPICS = ("journaled", "payments", "shop-orders", "shop-secrets")
TRANSACTIONAL_ID = "payer"
# The mechanism and the password of each user.
USERS = {"alice": ("SCRAM-SHA-256", "password-of-alice"), "bob": ("SCRAM-SHA-512", "password-of-bob")}
ACLS = [
    AclBinding(ResourceType.TOPIC, name, pattern, f"User:{user}", "*", operation, permission)
    for name, pattern, user, operation, permission in [
        ("shop-", ResourcePatternType.PREFIXED, "alice", AclOperation.WRITE, AclPermissionType.ALLOW),
        (SHOP_SECRETS, ResourcePatternType.LITERAL, "alice", AclOperation.WRITE, AclPermissionType.DENY),
        (SHOP_ORDERS, ResourcePatternType.LITERAL, "bob", AclOperation.DESCRIBE, AclPermissionType.ALLOW),
    ]
]

ClientConfig = dict[str, Any]


def as_super_user(cluster: LocalCluster) -> ClientConfig:
    return {"bootstrap.servers": cluster.bootstrap, "log_level": 0}


def as_user(address: str, user: str, password: str | None = None) -> ClientConfig:
    mechanism, own_password = USERS[user]
    login = {"sasl.mechanism": mechanism, "sasl.username": user, "sasl.password": password or own_password}
    return {"bootstrap.servers": address, "log_level": 0, "security.protocol": "SASL_PLAINTEXT", **login}


def await_all(futures: dict[Any, Future[Any]]) -> None:
    for future in futures.values():
        future.result(WAIT_S)


def produce(config: ClientConfig, topic: str, value: str, partition: int = 0) -> int | None:
    """Returns the error code, or None if the record was acknowledged."""
    producer = Producer(config)
    errors: list[KafkaError | None] = []
    producer.produce(topic, value.encode(), partition=partition, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(WAIT_S) == 0, f"{topic}-{partition} does not answer"
    return errors[0].code() if errors[0] else None


def consume(cluster: LocalCluster, topic: str, partition: int = 0, isolation: str = "read_uncommitted") -> list[str]:
    config = {"group.id": "unused", "enable.partition.eof": True, "enable.auto.commit": False, "isolation.level": isolation}
    consumer = Consumer(as_super_user(cluster) | config | {"fetch.wait.max.ms": 20})
    consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING)])
    values = []
    while (message := consumer.poll(WAIT_S)) is not None and not message.error():
        values.append((message.value() or b"").decode())
    consumer.close()
    error = None if message is None else message.error()
    assert error and error.code() == KafkaError._PARTITION_EOF, f"{topic}-{partition} does not read to its end: {error}"
    return values


def create_topics(cluster: LocalCluster) -> None:
    admin, kept = AdminClient(as_super_user(cluster)), {"retention.ms": "-1"}
    # One replica on each broker, so that no other replica can supply a record that a journal has lost.
    topics = [NewTopic(JOURNALED, len(NODES), replica_assignment=[[node] for node in NODES], config=kept)]
    topics += [NewTopic(name, 1, len(NODES), config=kept) for name in (PAYMENTS, SHOP_ORDERS, SHOP_SECRETS)]
    await_all(admin.create_topics(topics))
    until("all brokers know the topics", lambda: all(states(address, name) for address in cluster.clients.values() for name in TOPICS))


def write_journaled_record(cluster: LocalCluster, node: int) -> None:
    """For the next 10 s, the record is only in the node's journal or ack buffer."""
    assert produce(as_super_user(cluster), JOURNALED, f"on node {node}", node - 1) is None


def expect_only_in_journal(binary: str, folder: pathlib.Path, node: int) -> None:
    """The node is not running. `folder` is the cluster's."""
    (replica,) = folder.glob(f"node-{node}/*/{JOURNALED}-{node - 1}")
    command = [binary, "log", "dump", "--json", str(replica)]
    lines = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout.splitlines()
    batches = [line for line in map(json.loads, lines) if "base_offset" in line]
    assert [batch.get("only_in_journal") for batch in batches] == [True], f"node {node} has the record in a segment, or lacks it: {lines}"


def check_journaled_record(cluster: LocalCluster, node: int) -> None:
    assert produce(as_super_user(cluster), JOURNALED, "new", node - 1) is None
    assert consume(cluster, JOURNALED, node - 1) == [f"on node {node}", "new"]


def transactional_producer(cluster: LocalCluster) -> Producer:
    """Aborts the open transaction, if there is one."""
    producer = Producer(as_super_user(cluster) | {"transactional.id": TRANSACTIONAL_ID, "transaction.timeout.ms": 900_000})
    producer.init_transactions(WAIT_S)
    return producer


def open_transaction(cluster: LocalCluster) -> Producer:
    """Writes a committed, an aborted and an open transaction, and then a record outside any transaction."""
    producer = transactional_producer(cluster)
    producer.list_topics(PAYMENTS, WAIT_S)
    for value, end in (("committed", producer.commit_transaction), ("aborted", producer.abort_transaction), ("open", None)):
        producer.begin_transaction()
        producer.produce(PAYMENTS, value.encode(), partition=0)
        assert producer.flush(WAIT_S) == 0
        if end:
            end(WAIT_S)
    assert produce(as_super_user(cluster), PAYMENTS, "plain") is None
    return producer


def check_transaction(cluster: LocalCluster, producer: Producer | None) -> None:
    """The producer that opened the transaction commits it. Without that producer, its successor aborts the transaction."""
    # Once this record is acknowledged, the high watermark has passed all stored records.
    assert produce(as_super_user(cluster) | {"enable.idempotence": True}, PAYMENTS, "new") is None
    assert consume(cluster, PAYMENTS) == ["committed", "aborted", "open", "plain", "new"]
    assert consume(cluster, PAYMENTS, isolation="read_committed") == ["committed"]
    if producer is None:
        transactional_producer(cluster)
        expected = ["committed", "plain", "new"]
    else:
        producer.commit_transaction(WAIT_S)
        expected = ["committed", "open", "plain", "new"]
    until(f"read_committed gives {expected}", lambda: consume(cluster, PAYMENTS, isolation="read_committed") == expected)


def write_users_and_acls(cluster: LocalCluster) -> None:
    admin = AdminClient(as_super_user(cluster))
    for user, (mechanism, password) in USERS.items():
        credential = ScramCredentialInfo(ScramMechanism[mechanism.replace("-", "_")], 4096)
        await_all(admin.alter_user_scram_credentials([UserScramCredentialUpsertion(user, credential, password.encode())]))
    await_all(admin.create_acls(ACLS))


def check_users(cluster: LocalCluster) -> None:
    for address in cluster.sasl_bootstrap.split(","):
        for user in USERS:
            assert logs_in(as_user(address, user)), f"{address} refuses {user}"
            assert not logs_in(as_user(address, user, "wrong")), f"{address} accepts a wrong password of {user}"


def logs_in(config: ClientConfig) -> bool:
    errors: list[KafkaError] = []
    client = Producer(config | {"error_cb": errors.append})

    def outcome() -> str | None:
        try:
            client.list_topics(timeout=0.5)
        except KafkaException:
            client.poll(0)
            return "refused" if any(error.code() == KafkaError._AUTHENTICATION for error in errors) else None
        return "accepted"

    return bool(until("the login is answered", outcome) == "accepted")


def check_acls(cluster: LocalCluster) -> None:
    admin = AdminClient(as_super_user(cluster))
    unset: Any = None  # The library documents None as the wildcard, but its annotations lack it.
    every = AclBindingFilter(ResourceType.ANY, unset, ResourcePatternType.ANY, unset, unset, AclOperation.ANY, AclPermissionType.ANY)
    assert sorted(admin.describe_acls(every).result(WAIT_S)) == sorted(ACLS)
    alice, bob = (as_user(cluster.sasl_bootstrap, user) for user in USERS)
    assert produce(alice, SHOP_ORDERS, "allowed") is None
    assert produce(alice, SHOP_SECRETS, "denied") == KafkaError.TOPIC_AUTHORIZATION_FAILED
    assert produce(bob, SHOP_ORDERS, "not allowed") == KafkaError.TOPIC_AUTHORIZATION_FAILED
    assert set(Producer(bob).list_topics(timeout=WAIT_S).topics) == {SHOP_ORDERS}
    assert (consume(cluster, SHOP_ORDERS), consume(cluster, SHOP_SECRETS)) == (["allowed"], [])
