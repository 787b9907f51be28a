"""The longer checks of transactions: franz-go's own ETL test, Kafka's tool, and the compaction of transactional offsets.

scripts/install-test-peers --transactions && tests/cluster/run transaction_clients
"""

import contextlib
import os
import subprocess

import pytest
from harness.command_line import CommandLine
from harness.group_wire import NONE
from harness.local_cluster import LocalCluster, until
from harness.suite import CACHE
from suites.java_tools import ToolProcess
from testkit.cluster import has

from .group_offsets import commit, committed
from .transactions import SETTINGS, UNSTABLE_OFFSET_COMMIT, Writer, await_values, make_hanging, stable_offset

pytestmark = [pytest.mark.long, pytest.mark.timeout(3600)]

ETL_RECORD_COUNT = 5_000
ETL_SETTINGS = [
    "offsets.topic.num.partitions=3",
    "transaction.state.log.num.partitions=3",
    "group.initial.rebalance.delay.ms=0",
    "broker.session.timeout.ms=10000",
]
# test_consumer_protocol.py runs the variants for the group protocol of KIP-848.
ETL_VARIANTS = ["range", "cooperative-sticky", "cooperative-sticky/static"]


@contextlib.contextmanager
def kafka_tools(cluster):
    """Yields a function that runs one of Kafka's tools and returns its output. All calls share one JVM."""
    os.environ.setdefault("CORELOG_KAFKA_LIBS", str(CACHE / "kafka/libs"))
    os.environ.setdefault("CORELOG_KAFKA_CLASSES", str(CACHE / "kafka/classes"))

    def call(name, line):
        done = tools.call(f"org.apache.kafka.tools.{name}", ["--bootstrap-server", cluster.clients[1], *line.split()], "")
        assert done.returncode == 0, done
        return done.stdout

    with contextlib.closing(ToolProcess()) as tools:
        yield call


def run_etl(binary, folder, level):
    program = CACHE / "bin/franz-go-tests"
    assert program.exists(), "run scripts/install-test-peers --transactions"
    with LocalCluster(binary, folder, 3, [*ETL_SETTINGS, f"transaction.version={level}"]) as cluster:
        cluster.await_whole()
        environment = {**os.environ, "KGO_SEEDS": cluster.bootstrap, "KGO_TEST_RF": "3", "KGO_TEST_RECORDS": str(ETL_RECORD_COUNT)}
        command = [program, "-test.v", "-test.run=^TestTxnEtl$", "-test.skip=TestTxnEtl/.*/848", "-test.timeout=10m"]
        done = subprocess.run(command, env=environment, cwd=folder, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout[-4000:] + done.stderr[-4000:]
        has(done.stdout, *(rf"--- PASS: TestTxnEtl/{variant} " for variant in ETL_VARIANTS))
        corelog = CommandLine(cluster)
        assert corelog.json("transaction list --hanging") == []
        # Only transaction.version 2 bumps the epoch at every commit.
        epochs = sorted(listed["producer_epoch"] for listed in corelog.json("transaction list"))
        assert (epochs[len(epochs) // 2] > 0) == (level == 2), epochs


def test_franz_go_passes_its_etl_test_at_transaction_version_0(binary, folder):
    run_etl(binary, folder, 0)


def test_franz_go_passes_its_etl_test_at_transaction_version_2(binary, folder):
    run_etl(binary, folder, 2)


def test_kafkas_tool_lists_describes_finds_and_aborts(binary, folder):
    with LocalCluster(binary, folder, 1, SETTINGS) as cluster, kafka_tools(cluster) as tool:
        make_hanging(cluster)
        writer = Writer(cluster, "live")
        writer.begin("live")

        def transactions(line):
            return tool("TransactionsCommand", line)

        has(transactions("list"), r"live\s+1\s+\d+\s+Ongoing")
        assert "live" not in transactions("list --duration-filter 3600000")
        has(transactions("describe --transactional-id live"), r"Ongoing\s+600000\s.*t-0")
        has(transactions("describe-producers --topic t --partition 0"), r"(?m)\s0\s*$", r"(?m)\s2\s*$")
        find = "find-hanging --broker-id 1 --max-transaction-timeout 0"
        (hanging,) = transactions(find).splitlines()[1:]
        assert hanging.split()[:2] + hanging.split()[5:6] == ["t", "0", "0"], hanging
        transactions("abort --topic t --partition 0 --start-offset 0")
        assert transactions(find).splitlines()[1:] == []
        await_values(CommandLine(cluster), ["after"])
        transactions("forceTerminateTransaction --transactionalId live")
        assert CommandLine(cluster).json("transaction list --older-than 0s") == []


def test_transactional_offsets_load_the_same_after_compaction(binary, folder):
    segment_bytes, metadata = 1 << 20, "m" * 4000
    settings = [*SETTINGS, f"offsets.topic.segment.bytes={segment_bytes}", "log.cleaner.backoff.ms=100"]
    with LocalCluster(binary, folder, 1, settings) as cluster:
        corelog = CommandLine(cluster)
        corelog.create_topic("t", "--partitions 1")
        writer, other = Writer(cluster, "writer"), Writer(cluster, "other")

        def stored_values():
            return corelog.run("consume __consumer_offsets -e -f %o").stdout.split()

        def abort_until_compacted():
            """Aborted offsets fill more than two segments."""
            for _ in range(600):
                other.begin("", 999, metadata)
                other.abort()
            until("the log is compacted", lambda: len(stored_values()) < 300)

        def expect_after_restart(error, offset):
            cluster.script("kill", 1)
            cluster.script("restart", 1)
            assert committed(cluster, [1], "g", "t") == offset
            until("the markers are written", lambda: stable_offset(cluster, 1)[0] == error)

        # This creates the offsets topic, which the plain commit needs.
        writer.begin("", 0)
        writer.commit()
        commit(cluster, 1, "g", "t", 1)
        writer.begin("", 2)
        writer.commit()
        abort_until_compacted()
        expect_after_restart(NONE, 2)

        # After a broker restart, librdkafka can wait for ever in send_offsets_to_transaction without sending TxnOffsetCommit.
        writer, other = Writer(cluster, "writer"), Writer(cluster, "other")

        # The plain commit is the later record, although the marker follows it.
        writer.begin("", 3)
        commit(cluster, 1, "g", "t", 4)
        writer.commit()
        abort_until_compacted()
        writer.begin("", 5)
        expect_after_restart(UNSTABLE_OFFSET_COMMIT, 4)
        writer.commit()
        until("the pending offset is committed", lambda: stable_offset(cluster, 1) == (NONE, 5))
