"""Mirrors from Kafka 2.3, which has no topic ids, accepts new partitions only on its controller, and refuses fetches above a quota."""

import contextlib
import json
import os
import signal
import subprocess
import time

import pytest
from harness.local_cluster import WAIT_S, until
from harness.old_kafka import OldKafka
from harness.schema_wire import SchemaWire, error_codes
from mirror_sides import COMPACTED, CORELOG, Pair, Side, compact, send
from request_gate import RequestGate

pytestmark = pytest.mark.long

EAGER = "log.retention.check.interval.ms=200"
FENCED_LEADER_EPOCH = 74
SHORT = "retention.ms=1"
OLD_VALUES = [f"old-{number}" for number in range(10)]


@contextlib.contextmanager
def paused(process):
    process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        process.send_signal(signal.SIGCONT)


def create(side, topic, *configs, partitions=1):
    """Kafka 2.3 has no default replication factor for CreateTopics, and deletes a topic some time after its response."""
    line = f"topic create {topic} --partitions {partitions} -r 1 " + " ".join(f"--set {config}" for config in configs)
    until(f"{topic} is created", lambda: side.run(line, code=None).returncode == 0)
    until(f"{topic} is served", lambda: side.run(f"consume {topic} --until-end", code=None).returncode == 0)


class TestOneBroker:
    @pytest.fixture(scope="class")
    @classmethod
    def gate(cls):
        return RequestGate()

    @pytest.fixture(scope="class")
    @classmethod
    def kafka(cls, folder, gate):
        # The first check of the retention comes 30 s after the start.
        settings = [EAGER, "log.cleaner.backoff.ms=200", f"advertised.listeners=PLAINTEXT://{gate.address}"]
        kafka = OldKafka("2.3", folder / "kafka", settings=settings)
        gate.forward_to(kafka.ports[1])
        with kafka:
            yield kafka

    @pytest.fixture(scope="class")
    @classmethod
    def pair(cls, binary, folder, kafka, start_cluster):
        return Pair(folder, Side(binary, kafka.bootstrap), Side(binary, start_cluster(1, [*CORELOG, EAGER]).bootstrap))

    @staticmethod
    def fill(pair, topic):
        create(pair.source, topic, partitions=2)
        pair.source.write(topic, OLD_VALUES, "-p 0")

    @staticmethod
    def recreate(pair, topic, *configs, partitions=2):
        pair.source.run(f"topic delete {topic}")
        create(pair.source, topic, *configs, partitions=partitions)

    @staticmethod
    def expect_kept(pair, topic):
        pair.await_rows(topic, "the topic stops", lambda row: row["state"] == "stopped" and "recreated" in row["problem"]["message"], 2)
        assert pair.target.configs(topic)["retention.ms"] == "604800000"
        assert pair.target.values(topic) == OLD_VALUES

    @staticmethod
    def await_warning(pair, topic, text):
        until(f"the status of {topic} has '{text}'", lambda: any(text in line and topic in line for line in pair.status(topic)["warnings"]))

    def expect_untrimmed(self, pair, topic, later=()):
        """A source without a copied batch may be the same topic, so the copy can continue."""
        until("the mirror notices", lambda: "recreated" in str(status := pair.status(topic)) or "`corelog mirror trim`" in str(status))
        assert pair.target.configs(topic)["retention.ms"] == "604800000"
        until("the copy has its records", lambda: pair.target.values(topic) == [*OLD_VALUES, *later])

    def test_a_topic_that_is_recreated_between_two_fetches_deletes_nothing(self, pair):
        """For the mirror, this cannot be told from a deletion and a config change in the same topic."""
        source, target = pair.source, pair.target
        self.fill(pair, "unnoticed")
        with pair.mirroring("unnoticed"):
            pair.await_copy("unnoticed", 2)
            source.run("config alter --topic unnoticed --set retention.ms=600000 --set retention.bytes=5000000 --set segment.ms=9999999")
            source.run("topic delete-records unnoticed:0 --before-offset 8 --yes")
            self.await_warning(pair, "unnoticed", "retention.bytes=5000000, retention.ms=600000")
            self.await_warning(pair, "unnoticed", "keep records that their source has deleted")
            source.write("unnoticed", ["new"], "-p 0")
            until("the copy continues", lambda: target.values("unnoticed") == [*OLD_VALUES, "new"])
            expected = {"retention.ms": "604800000", "retention.bytes": "-1", "segment.ms": "9999999"}
            assert target.configs("unnoticed").items() >= expected.items()

            trimmed = target.json("mirror trim --topics unnoticed")
            assert trimmed["partitions"] == [{"topic": "unnoticed", "partition": 0, "start_offset": 8}]
            assert (target.values("unnoticed"), target.configs("unnoticed")["retention.ms"]) == (["old-8", "old-9", "new"], "600000")
            until("the warnings end", lambda: "unnoticed" not in str(pair.status("unnoticed")["warnings"]))

            # The agreement does not cover later deletions.
            source.run("topic delete-records unnoticed --all --yes")
            self.await_warning(pair, "unnoticed", "keep records that their source has deleted")
            assert target.bounds("unnoticed") == (8, 11)

    def test_a_copy_neither_compacts_nor_expires_once_its_source_changes_to_compaction(self, pair):
        create(pair.source, "policy")
        with pair.mirroring("policy"):
            pair.await_copy("policy")
            pair.source.run("config alter --topic policy --set cleanup.policy=compact")
            self.await_warning(pair, "policy", "cleanup.policy=compact")
            until("the policy is empty", lambda: not pair.target.configs("policy")["cleanup.policy"])
            pair.target.run("mirror trim --topics policy")
            assert pair.target.configs("policy")["cleanup.policy"] == "compact"

    def test_a_recreated_topic_changes_nothing_of_the_copy(self, pair):
        source, target = pair.source, pair.target
        topics = [f"again-{name}" for name in ("running", "empty", "longer", "expired")]
        for topic in topics:
            self.fill(pair, topic)
        with pair.mirroring("again-.*"):
            pair.await_copy("again-.*", 8)
            self.recreate(pair, "again-running", SHORT)
            self.expect_kept(pair, "again-running")
        self.recreate(pair, "again-empty", SHORT, partitions=3)
        source.write("again-empty", ["new"], "-p 1")
        self.recreate(pair, "again-longer", "retention.ms=600000")
        for topic in ("again-longer", "again-longer", "again-running", "again-running"):
            source.write(topic, range(10), "-p 0")
        source.commit("of-new", "again-longer", 5)
        self.recreate(pair, "again-expired", SHORT)
        source.write("again-expired", range(10), "-p 0")
        until("Kafka deletes the new records", lambda: source.bounds("again-expired") == (10, 10))
        until("Kafka deletes the other topic's", lambda: source.bounds("again-running") == (20, 20))
        source.write("again-expired", range(10), "-p 0")
        until("Kafka deletes the new records", lambda: source.bounds("again-expired") == (20, 20))
        # This leaves only what the mirror has seen as evidence.
        source.run("config alter --topic again-running --unset retention.ms")
        with pair.mirroring("again-.*"):
            for topic in topics[:-1]:
                self.expect_kept(pair, topic)
            self.expect_untrimmed(pair, "again-expired")
        assert len(target.json("mirror trim --topics again-(running|empty|longer)", code=3)["refused"]) == 3
        environment = os.environ | {"PATH": f"{os.path.dirname(os.path.abspath(target.binary))}:{os.environ['PATH']}"}
        script = source.run("migrate script").stdout
        subprocess.run(["sh", "-s", "--", "-b", target.bootstrap], input=script, text=True, env=environment, check=True)
        pair.promote("again-.*", "--force")
        assert all(target.configs(topic)["retention.ms"] == "604800000" and target.values(topic) == OLD_VALUES for topic in topics)
        assert target.committed("of-new", "again-longer").offset < 0

    def test_a_topic_that_is_recreated_during_a_pause_is_not_appended_to_the_copy(self, pair):
        self.fill(pair, "paused")
        with pair.mirroring("paused") as mirror:
            pair.await_copy("paused", 2)
            with paused(mirror):
                # The fetch in flight ends without an error, and the pause exceeds the mirror's limit.
                time.sleep(3)
                self.recreate(pair, "paused")
                for _ in range(2):
                    pair.source.write("paused", range(10), "-p 0")
            self.expect_kept(pair, "paused")

    def replace_and_empty(self, pair, topic, count):
        self.recreate(pair, topic)
        pair.source.write(topic, range(count), "-p 0")
        pair.source.run(f"topic delete-records {topic} --all --yes")

    def replace_slowly(self, pair, gate, topic):
        """The mirror cannot see the topic missing, but can see it shorter than the copy."""
        with gate.closed():
            self.recreate(pair, topic)
        time.sleep(4)
        pair.source.write(topic, range(10), "-p 0")
        pair.source.run(f"topic delete-records {topic} --all --yes")

    def test_a_recreated_topic_that_starts_after_the_copy_deletes_nothing(self, pair):
        for topic in ("beyond", "level"):
            self.fill(pair, topic)
        pair.copy("beyond|level", 4)
        self.replace_and_empty(pair, "level", 10)
        self.replace_and_empty(pair, "beyond", 20)
        pair.source.write("beyond", ["new"], "-p 0")
        with pair.mirroring("beyond|level"):
            self.expect_untrimmed(pair, "beyond", ["new"])
            self.expect_untrimmed(pair, "level")
            pair.target.run("topic delete beyond")
            until("the new topic is copied", lambda: pair.target.run("consume beyond --until-end", code=None).stdout == "new\n")

    def test_a_promotion_deletes_no_record_of_a_topic_that_may_be_recreated(self, pair):
        for topic in ("last-killed", "last-stopped", "last-trimmed"):
            self.fill(pair, topic)
        pair.copy("last-(stopped|trimmed)", 4)
        self.replace_and_empty(pair, "last-stopped", 10)
        pair.source.run("topic delete-records last-trimmed:0 --before-offset 9 --yes")
        with pair.start("last-killed") as mirror:
            try:
                pair.await_copy("last-killed", 2)
            finally:
                mirror.kill()
        self.replace_and_empty(pair, "last-killed", 10)
        warnings = str(pair.promote("last-.*")["warnings"])
        for topic in ("last-killed", "last-stopped", "last-trimmed"):
            assert f"{topic}-0" in warnings and pair.target.values(topic) == OLD_VALUES

    def test_a_topic_that_is_recreated_while_a_fetch_is_delayed_changes_nothing_of_the_copy(self, pair, gate):
        for topic in ("delayed-empty", "delayed-longer"):
            self.fill(pair, topic)
        with pair.mirroring("delayed-.*"):
            pair.await_copy("delayed-.*", 4)
            with gate.closed():
                # The fetch in flight ends without an error, and the delay exceeds the mirror's limit.
                time.sleep(3)
                self.replace_and_empty(pair, "delayed-empty", 10)
                self.recreate(pair, "delayed-longer", "retention.ms=600000")
                for _ in range(2):
                    pair.source.write("delayed-longer", range(10), "-p 0")
            self.expect_untrimmed(pair, "delayed-empty")
            self.expect_kept(pair, "delayed-longer")

    def test_a_topic_that_is_recreated_during_a_wait_for_the_rate_limit_deletes_nothing(self, pair, gate):
        for topic in ("limited", "limited-large"):
            self.fill(pair, topic)
        with pair.mirroring("limited.*", "--rate 50kB/s"):
            pair.await_copy("limited.*", 4)
            send(pair.source.producer(), "limited-large", ["x" * 900_000], partition=0)
            until("the record is fetched", lambda: any(row["lag"] for row in pair.status("limited-large")["partitions"]))
            self.replace_slowly(pair, gate, "limited")
            until("the wait ends", lambda: pair.target.bounds("limited-large") == (0, 11))
            self.expect_untrimmed(pair, "limited")

    def test_a_compacted_batch_at_the_same_offsets_does_not_pass_for_a_copied_one(self, pair):
        source = pair.source
        create(source, "alike", partitions=2)
        producer = source.producer(enable_idempotence=False, linger_ms=60_000)
        for values in (OLD_VALUES[:2], OLD_VALUES[2:9], OLD_VALUES[9:]):
            send(producer, "alike", values, key="old", partition=0)
        pair.copy("alike", 2)
        self.recreate(pair, "alike", *COMPACTED, "retention.ms=600000")
        producer = source.producer(enable_idempotence=False, linger_ms=60_000)
        producer.list_topics("alike", WAIT_S)
        producer.produce("alike", "new", "stays", partition=0)
        for values in (["new"], range(10)):
            send(producer, "alike", values, key="changes", partition=0)
        send(producer, "alike", ["new"], key="changes", partition=0)
        compact(source, "alike", lambda keys: keys.count("changes") == 1, "-p 0")
        with pair.mirroring("alike"):
            self.expect_kept(pair, "alike")

    def test_a_copy_of_only_fillers_continues(self, pair):
        create(pair.source, "filled")
        pair.source.write("filled", OLD_VALUES)
        pair.source.run("topic delete-records filled --all --yes")
        with pair.mirroring("filled"):
            # The mirror follows the log start up to a second later.
            until("the gap is filled", lambda: pair.target.bounds("filled")[1] == 10)
        pair.source.write("filled", ["new"])
        pair.copy("filled")
        assert pair.target.values("filled") == ["new"]

    def test_a_running_mirror_continues_after_a_lost_range(self, pair):
        source = pair.source
        self.fill(pair, "overtaken")
        with pair.mirroring("overtaken", "--rate 100kB/s"):
            pair.await_copy("overtaken", 2)
            # Each batch makes the mirror wait for 3 s.
            send(source.producer(batch_size=400_000), "overtaken", ["x" * 300_000] * 20, partition=0)
            until("a batch is copied", lambda: pair.target.bounds("overtaken")[1] > 10)
            source.run("topic delete-records overtaken:0 --before-offset 29 --yes")
            pair.await_rows("overtaken", "the loss is reported", lambda row: row["partition"] == 1 or row["lost_range"], 2)
            until("the copy continues", lambda: pair.target.bounds("overtaken") == (0, 30))
            assert pair.target.values("overtaken")[:10] == OLD_VALUES

    def test_a_copy_whose_records_have_expired_continues_after_a_lost_range(self, pair, binary, folder, start_cluster):
        # With the default interval, the target does not delete the expired records during the test.
        source, target = pair.source, Side(binary, start_cluster(1, CORELOG).bootstrap)
        pair = Pair(folder, source, target)
        create(source, "expired", "retention.ms=10000")
        with pair.mirroring("expired"):
            pair.await_copy("expired")
            source.write("expired", OLD_VALUES)
            until("the records are copied", lambda: target.bounds("expired") == (0, 10))
        source.write("expired", "ab")
        until("Kafka deletes all records", lambda: source.bounds("expired") == (12, 12))
        assert target.values("expired") == OLD_VALUES
        with pair.mirroring("expired"):
            pair.await_rows("expired", "the loss is reported", lambda row: (row["lost_range"], row["lag"]) == ([10, 12], 0))

    def test_a_compacted_topic_continues_although_its_last_copied_batch_is_gone(self, pair):
        source = pair.source
        create(source, "compacted", *COMPACTED)
        # Kafka keeps an idempotent producer's last batch without its records, and Corelog drops it.
        send(source.producer(), "compacted", [0], key="changes")
        producer = source.producer(enable_idempotence=False)
        for key in ("stays", "changes"):
            send(producer, "compacted", [1], key=key)
        with pair.mirroring("compacted"):
            pair.await_copy("compacted")

            def lacks_first_record():
                send(producer, "compacted", [2], key="changes")
                return pair.target.values("compacted")[0] == "1"

            until("the copy is compacted", lacks_first_record)
        send(producer, "compacted", ["last"], key="changes")
        compact(source, "compacted", lambda keys: keys.count("changes") == 1)
        pair.copy("compacted")
        assert {record["key"]: record["value"] for record in pair.target.records("compacted")}["changes"] == "last"

    def test_the_same_topic_takes_a_longer_retention_and_new_partitions(self, pair):
        source, target = pair.source, pair.target
        self.fill(pair, "same")
        with pair.mirroring("same"):
            pair.await_copy("same", 2)
            source.run("config alter --topic same --set retention.ms=777777777")
            source.run("topic alter same --partitions 3")
            until("the config follows", lambda: target.configs("same")["retention.ms"] == "777777777")
            pair.await_copy("same", 3)

    def test_a_compacted_copy_whose_keys_could_be_replaced_stops_until_the_operator_agrees(self, pair):
        """This deletion can end the cleaner of Kafka 2.3, so the tests that need compaction come first."""
        source, target = pair.source, pair.target
        create(source, "windows", "cleanup.policy=compact,delete")
        source.write("windows", ["key:old"], "-k :")
        pair.copy("windows")
        source.run("topic delete-records windows --all --yes")
        source.write("windows", ["key:new"], "-k :")
        with pair.mirroring("windows"):
            pair.await_stop("windows", "source_recreated")
            assert target.values("windows") == ["old"]
            target.run("mirror trim --topics windows")
            until("the copy continues", lambda: target.values("windows") == ["new"])

    def test_a_topic_that_is_recreated_during_a_wait_for_a_quota_deletes_nothing(self, pair, kafka, gate):
        for topic in ("throttled", "throttled-large"):
            self.fill(pair, topic)
        with pair.mirroring("throttled.*"):
            pair.await_copy("throttled.*", 4)
            kafka.set_quota("consumer_byte_rate=30000", "clients", "corelog-mirror")
            send(pair.source.producer(), "throttled-large", ["x" * 900_000], partition=0)
            pair.await_rows("throttled-large", "it waits", lambda row: "consumer_byte_rate" in str(row["problem"]), 2)
            self.replace_slowly(pair, gate, "throttled")
            kafka.set_quota("consumer_byte_rate=100000000", "clients", "corelog-mirror")
            pair.await_copy("throttled-large", 2)
            self.expect_untrimmed(pair, "throttled")

    def test_a_quota_slows_the_copy_and_the_status_says_if_it_lets_nothing_through(self, pair, kafka):
        source = pair.source
        for topic, count, size in (("slowed", 150, 10_000), ("starved", 1, 900_000)):
            create(source, topic)
            send(source.producer(batch_size=20_000), topic, ["x" * size] * count)
        # Kafka's window of 10 s holds 600 kB.
        kafka.set_quota("consumer_byte_rate=60000", "clients", "corelog-mirror")
        with pair.mirroring("slowed"):
            until("the quota is named", lambda: "consumer_byte_rate" in str(pair.status("slowed").get("warnings")))
            until("more than a window is copied", lambda: pair.target.bounds("slowed")[1] > 70)
            pair.await_copy("slowed")
        with pair.mirroring("starved"):
            pair.await_rows("starved", "it waits", lambda row: row["state"] == "waiting" and "consumer_byte_rate" in str(row["problem"]))
            kafka.set_quota("consumer_byte_rate=100000000", "clients", "corelog-mirror")
            pair.await_copy("starved")


def test_a_mirror_starts_while_a_reassignment_leaves_a_stale_epoch_in_the_metadata(binary, folder, start_cluster):
    """KAFKA-9212."""
    with OldKafka("2.3", folder / "kafka", brokers=2, settings=["offsets.topic.replication.factor=1"]) as kafka:
        pair = Pair(folder, Side(binary, kafka.bootstrap), Side(binary, start_cluster(1, CORELOG).bootstrap))
        create(pair.source, "moving")
        pair.source.write("moving", [os.urandom(50_000).hex() for _ in range(300)])
        leader = pair.source.json("topic describe moving")[0]["partitions"][0]["leader"]
        plan = folder / "plan.json"
        plan.write_text(json.dumps({"version": 1, "partitions": [{"topic": "moving", "partition": 0, "replicas": [3 - leader]}]}))
        flags = ["--zookeeper", f"127.0.0.1:{kafka.zookeeper.port}", "--reassignment-json-file", plan, "--throttle", 1000, "--execute"]
        kafka.tool("kafka.admin.ReassignPartitionsCommand", *flags)

        def is_fenced():
            with SchemaWire(f"127.0.0.1:{kafka.ports[leader]}") as wire:
                epoch = wire.ask("Metadata", {"Topics": [{"Name": "moving"}]}, 7)["Topics"][0]["Partitions"][0]["LeaderEpoch"]
                topic = {"Topic": "moving", "Partitions": [{"CurrentLeaderEpoch": epoch, "PartitionMaxBytes": 1}]}
                return FENCED_LEADER_EPOCH in error_codes(wire.ask("Fetch", {"ReplicaId": -1, "Topics": [topic]}, 10))

        until("the leader refuses the epoch of the metadata", is_fenced)
        # Kafka 2.3 lists the old and the new replica, and does not say that they are being reassigned.
        with pair.mirroring("moving", "--replication-factor 1"):
            pair.await_copy("moving")
        assert is_fenced() and len(pair.target.values("moving")) == 300


def test_back_adds_partitions_through_the_controller_and_checks_the_source_first(binary, folder, start_cluster):
    settings = ["socket.request.max.bytes=10000000", "message.max.bytes=5000000", "offsets.topic.replication.factor=1"]
    with OldKafka("2.3", folder / "kafka", brokers=2, settings=settings) as kafka:
        source, target = Side(binary, kafka.bootstrap), Side(binary, start_cluster(1, CORELOG).bootstrap)
        pair = Pair(folder, source, target)
        create(source, "large")
        create(source, "timely", "message.timestamp.difference.max.ms=3600000")
        pair.copy("large|timely", 2)
        pair.promote("large|timely")
        target.run("config alter --topic timely --set message.timestamp.before.max.ms=86400000")
        send(target.producer(), "timely", ["old"], timestamp=int(time.time() - 7200) * 1000)
        producer = target.producer(message_max_bytes=5_000_000)
        target.run("topic alter large --partitions 8")
        for partition in range(8):
            send(producer, "large", ["x" * 4_000_000], partition=partition)
        assert "message.timestamp.difference.max.ms" in target.refusal("mirror back")
        assert (len(source.json("topic describe large")[0]["partitions"]), source.records("large")) == (1, [])
        source.run("config alter --topic timely --set message.timestamp.difference.max.ms=86400000")
        # One of the two brokers is not the controller.
        for count, address in enumerate(kafka.bootstrap.split(","), 9):
            target.run(f"topic alter large --partitions {count}")
            target.run(f"mirror back --source {address} --timeout {WAIT_S}s")
            assert len(source.json("topic describe large")[0]["partitions"]) == count
        assert all(source.records(topic) == target.records(topic) for topic in ("large", "timely"))


def test_records_and_commits_move_from_the_oldest_supported_kafka_and_back(binary, folder, start_cluster):
    with OldKafka("1.1", folder / "kafka") as kafka:
        source, target = Side(binary, kafka.bootstrap), Side(binary, start_cluster(1, CORELOG).bootstrap)
        pair = Pair(folder, source, target)
        create(source, "oldest")
        source.write("oldest", "ab")
        source.commit("reader", "oldest", 1)
        pair.copy("oldest")
        pair.promote("oldest")
        assert target.committed("reader", "oldest").offset == 1
        # Kafka 1.1 lacks this codec.
        target.write("oldest", "cd", "-z zstd")
        target.commit("reader", "oldest", 3)
        target.run("mirror back")
        assert (source.values("oldest"), source.committed("reader", "oldest").offset) == (list("abcd"), 3)
