"""kafka-go and sarama, which both depend on details of how Kafka fills a fetch response."""

import time

import pytest
from confluent_kafka import Consumer
from harness.commits import fetch_commit
from harness.local_cluster import run, until
from testkit.line_program import GO_CLIENTS, LineProgram

CLIENTS = ["kafka-go", "sarama"]
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
COMPACTED = ["cleanup.policy=compact", "segment.ms=200", "min.cleanable.dirty.ratio=0", "delete.retention.ms=0"]


class TestGoClients:
    @pytest.fixture(scope="class")
    @classmethod
    def cluster(cls, start_cluster):
        return start_cluster(1, ["log.cleaner.backoff.ms=100", "group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=1"])

    @staticmethod
    def create(cluster, topic, configs=()):
        run(cluster.binary, "topic", "create", topic, "--partitions", 1, "-b", cluster.bootstrap, *(f"--set={it}" for it in configs))

    @staticmethod
    def produce(cluster, folder, client, topic, lines, codec="none"):
        producer = LineProgram(folder, GO_CLIENTS, client, "produce", cluster.bootstrap, topic, codec)
        producer.send(lines)
        producer.finish()

    @staticmethod
    def compact(cluster, write, removed_count):
        before = cluster.of_shards(1, "cleaner_records_removed_total")
        write()
        until("the cleaner has run", lambda: cluster.of_shards(1, "cleaner_records_removed_total") >= before + removed_count)

    def expect_once(self, cluster, folder, topic, expected, end):
        """Both clients read `expected`, idle at the end of the log, and then get only the next record."""
        consumers = [LineProgram(folder, GO_CLIENTS, client, "consume", cluster.bootstrap, topic) for client in CLIENTS]
        for consumer in consumers:
            assert consumer.printed(len(expected))[: len(expected)] == expected
        # Long enough for further passes of the cleaner and further fetches.
        time.sleep(1.5)
        self.produce(cluster, folder, "kafka-go", topic, ["next v"])
        for consumer in consumers:
            assert consumer.printed(len(expected) + 1) == [*expected, f"{end} next v"]
            consumer.kill()

    @pytest.mark.parametrize("client", CLIENTS)
    def test_a_member_reads_every_codec_of_both_clients_and_commits(self, cluster, folder, client):
        topic, written = f"codecs-{client}", [(writer, codec) for writer in CLIENTS for codec in CODECS]
        self.create(cluster, topic)
        for writer, codec in written:
            self.produce(cluster, folder, writer, topic, [f"{writer} {codec}"], codec)
        member = LineProgram(folder, GO_CLIENTS, client, "member", cluster.bootstrap, topic, topic)
        assert member.printed(len(written)) == [f"{offset} {writer} {codec}" for offset, (writer, codec) in enumerate(written)]
        committed = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": topic})
        assert fetch_commit(committed, topic).offset == len(written)
        committed.close()
        member.kill()

    def test_the_empty_batches_of_idempotent_producers_and_segment_ends_are_skipped(self, cluster, folder):
        self.create(cluster, "emptied", COMPACTED)

        def write():
            self.produce(cluster, folder, "kafka-go", "emptied", ["a v", "b v"])
            for value in range(5):
                self.produce(cluster, folder, "sarama", "emptied", [f"k {value}"])
            self.produce(cluster, folder, "kafka-go", "emptied", ["k 5", "k 6"])

        self.compact(cluster, write, 6)
        self.expect_once(cluster, folder, "emptied", ["0 a v", "1 b v", "8 k 6"], 9)

    def test_an_idle_log_that_ends_with_an_expired_tombstone_is_not_read_again(self, cluster, folder):
        self.create(cluster, "idle", COMPACTED)
        lines = ["a v", "b v", "c v", "d v", "c", "d"]
        self.compact(cluster, lambda: self.produce(cluster, folder, "kafka-go", "idle", lines), 3)
        self.expect_once(cluster, folder, "idle", ["0 a v", "1 b v", "5 d "], 6)
