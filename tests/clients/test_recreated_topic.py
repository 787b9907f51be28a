"""Idempotent producers whose topic is deleted and created again. The new partition is on another broker."""

import time

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from harness.local_cluster import WAIT_S, until
from harness.suite import CACHE
from testkit.line_program import GO_CLIENTS, LineProgram


class Librdkafka:
    def __init__(self, bootstrap, topic):
        self.topic, self.errors = topic, []
        self.producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "batch.num.messages": 2})

    def send(self, lines):
        for line in lines:
            key, value = line.split()
            self.producer.produce(self.topic, value, key, partition=0, on_delivery=lambda error, _: self.errors.append(error))

    def finish(self):
        assert self.producer.flush(WAIT_S) == 0
        assert not any(self.errors)


def start_producer(client, folder, bootstrap, topic):
    if client == "librdkafka":
        return Librdkafka(bootstrap, topic)
    java = ["java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-cp", f"{CACHE}/kafka/libs/*", "org.apache.kafka.tools.ConsoleProducer"]
    java += ["--bootstrap-server", bootstrap, "--topic", topic, "--reader-property=parse.key=true", "--reader-property=key.separator= "]
    java += [f"--command-property={it}" for it in ("enable.idempotence=true", "retries=1000", "linger.ms=0", "batch.size=80")]
    commands = {
        "java": java,
        "franz-go": [CACHE / "bin/franz-go-purging", bootstrap, topic],
        "sarama": [GO_CLIENTS, "sarama", "produce", bootstrap, topic, "none"],
    }
    return LineProgram(folder, *commands[client])


def read(bootstrap, topic, count):
    """All keys of the topic, once it has `count`."""
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "unused", "enable.auto.commit": False, "fetch.wait.max.ms": 10})
    consumer.assign([TopicPartition(topic, 0, 0)])
    keys = []

    def has_all():
        keys.extend(message.key().decode() for message in consumer.consume(100, 0.1) if not message.error())
        return len(keys) >= count

    until(f"{topic} has {count} records", has_all)
    consumer.close()
    return keys


class TestRecreatedTopic:
    @pytest.fixture(scope="class")
    @classmethod
    def cluster(cls, start_cluster):
        return start_cluster(2, ["auto.create.topics.enable=false", "offsets.topic.num.partitions=1"])

    @pytest.mark.parametrize("meanwhile", ["idle", "sending"])
    @pytest.mark.parametrize("client", ["librdkafka", "sarama", "franz-go", pytest.param("java", marks=pytest.mark.long)])
    def test_a_producer_continues_in_order_without_loss_or_duplicates(self, cluster, folder, client, meanwhile):
        topic, admin = f"{client}-{meanwhile}", AdminClient({"bootstrap.servers": cluster.bootstrap})
        admin.create_topics([NewTopic(topic, 1, replica_assignment=[[1]])])[topic].result()
        producer = start_producer(client, folder, cluster.bootstrap, topic)
        producer.send(["old v"] * 3)
        read(cluster.bootstrap, topic, 3)
        assert cluster.path(1, f"data/{topic}-0").exists()
        admin.delete_topics([topic])[topic].result()
        until("the old leader has deleted the log", lambda: not cluster.path(1, f"data/{topic}-0").exists())
        keys = [str(number) for number in range(20)]
        early_count = 10 if meanwhile == "sending" else 0
        producer.send([f"{key} v" for key in keys[:early_count]])
        # The producer's first attempts find no topic.
        time.sleep(0.3)
        admin.create_topics([NewTopic(topic, 1, replica_assignment=[[2]])])[topic].result()
        producer.send([f"{key} v" for key in keys[early_count:]])
        producer.finish()
        assert read(cluster.bootstrap, topic, len(keys)) == keys
