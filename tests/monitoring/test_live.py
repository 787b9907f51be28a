"""Runs the rules and the dashboard's queries in a Prometheus that scrapes three brokers, first healthy and then with brokers killed."""

import json
import math
import re
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml
from files import CONFIG_FILE, DASHBOARD, DASHBOARD_FILE, PAGE, QUERIES, RULES, RULES_FILE
from harness.local_cluster import WAIT_S, LocalCluster, run
from harness.ports import reserve
from prometheus import Prometheus, program, serve

# Released names, which must stay. Each has a twin in seconds.
NAMES_WITH_FINDINGS = {
    "corelog_cleaner_ms_total",
    "corelog_clock_held_ms",
    "corelog_follower_lag_ms_max",
    "corelog_follower_last_fetch_ms_max",
    "corelog_metadata_lag_ms",
}
# A busy machine or a well-filled disk makes these pending, although nothing is wrong with the cluster.
MAY_BE_PENDING = {"CorelogDiskUsageHigh", "CorelogDiskFillingUp", "CorelogProduceSlow", "CorelogJournalFull", "CorelogIsrUnstable"}
PANELS_FOR_FAULTS = {"Alerts", "Topics with problems"}

CACHE_BYTES = 16 << 20
SETTINGS = [
    # A busy machine must not fence a broker. A killed broker is fenced immediately.
    "broker.session.timeout.ms=30000",
    "group.initial.rebalance.delay.ms=0",
    "offsets.topic.num.partitions=3",
    "log.journal.bytes=16777216",
    "schema.registry.listener=127.0.0.1:0",
    f"log.tail.cache.bytes={CACHE_BYTES}",
]
TOPICS = {
    "orders": ["--partitions=6", "--replication-factor=3", "--set=flush.messages=1"],
    "strict": ["--partitions=3", "--replication-factor=3", "--set=min.insync.replicas=3", "--set=max.message.bytes=1000"],
    "single": ["--partitions=3", "--replication-factor=1"],
}
PARTITIONS = 15
IDLE_GROUP_LAG = 7
VARIABLES = {"$__rate_interval": "5m", "$job": "corelog", "$instance": ".*", "$topic": ".*", "$group": ".*"}


@dataclass
class Scene:
    cluster: LocalCluster
    prometheus: Prometheus
    stop_clients: Callable[[], None]

    def panel(self, title: str) -> list[float]:
        return [value for query in QUERIES[title] for _, value in self.prometheus.query(interpolated(query))]

    def panel_by(self, title: str, label: str) -> dict[str, float]:
        (query,) = QUERIES[title]
        return {labels[label]: value for labels, value in self.prometheus.query(interpolated(query))}

    def panels(self, *titles: str) -> list[list[float]]:
        return [self.panel(title) for title in titles]

    def alerts(self) -> list[tuple[str, str]]:
        """The name and summary of each pending or firing alert."""
        rules = [rule for rule in self.prometheus.rules() if rule["name"] not in MAY_BE_PENDING]
        return sorted((rule["name"], alert["annotations"]["summary"]) for rule in rules for alert in rule["alerts"])


def interpolated(query: str) -> str:
    return re.sub(r"\$\w+", lambda variable: VARIABLES[variable[0]], query)


def settles(read: Callable[[], object], expected: object) -> None:
    """Waits for scrapes and rule evaluations to catch up."""
    deadline = time.monotonic() + WAIT_S
    while (found := read()) != expected:
        assert time.monotonic() < deadline, f"expected {expected}, found {found}"
        time.sleep(0.3)


def produce(cluster: LocalCluster, topic: str, lines: str) -> subprocess.CompletedProcess[str]:
    command = [cluster.binary, "produce", topic, "--partition=0", "-b", cluster.bootstrap, f"--timeout={WAIT_S}s"]
    return subprocess.run(command, input=lines, capture_output=True, text=True)


def prepare_topics(cluster: LocalCluster) -> None:
    """Leaves one produce error, a group without members whose lag is known, and records that are no longer in the cache."""
    patient = ["-b", cluster.bootstrap, f"--timeout={WAIT_S}s"]
    for topic, options in TOPICS.items():
        run(cluster.binary, "topic", "create", topic, *options, *patient)
    assert "MESSAGE_TOO_LARGE" in produce(cluster, "strict", "x" * 2000).stderr
    produce(cluster, "strict", "read\n").check_returncode()
    run(cluster.binary, "consume", "strict", "--group=idle", "--until-end", *patient)
    produce(cluster, "strict", "unread\n" * IDLE_GROUP_LAG).check_returncode()
    produce(cluster, "single", ("x" * (CACHE_BYTES // 64) + "\n") * 96).check_returncode()


@contextmanager
def clients(cluster: LocalCluster) -> Iterator[None]:
    """A slow producer, and a member of the group `billing`."""
    stopped = threading.Event()

    def start(*arguments: str) -> subprocess.Popen[bytes]:
        command = [cluster.binary, *arguments, "-b", cluster.bootstrap]
        return subprocess.Popen(command, bufsize=0, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def feed() -> None:
        with suppress(BrokenPipeError):
            while not stopped.wait(0.1):
                producer.stdin.write((b"x" * 1000 + b"\n") * 4)

    with start("produce", "orders") as producer, start("consume", "orders", "--group=billing") as consumer:
        feeder = threading.Thread(target=feed)
        feeder.start()
        try:
            yield
        finally:
            stopped.set()
            producer.kill()
            consumer.kill()
            feeder.join()


@contextmanager
def monitored(cluster: LocalCluster, folder: Path) -> Iterator[Scene]:
    with ExitStack() as load:
        prepare_topics(cluster)
        run(cluster.binary, "cluster", "health", "--wait", f"--timeout={WAIT_S}s", "-b", cluster.bootstrap)
        config = yaml.safe_load(CONFIG_FILE.read_text())
        config["global"] = {"scrape_interval": "1s", "evaluation_interval": "1s"}
        config["rule_files"] = [str(CONFIG_FILE.parent / name) for name in config["rule_files"]]
        (job,) = config["scrape_configs"]
        job["static_configs"] = [{"targets": list(cluster.admins.values())}]
        with serve(config, f"127.0.0.1:{reserve(1)[0]}", folder) as prometheus:
            load.enter_context(clients(cluster))
            yield Scene(cluster, prometheus, load.close)


@pytest.mark.sequence
@pytest.mark.early
class TestWithPrometheus:
    @pytest.fixture(scope="class")
    @staticmethod
    def scene(start_cluster, folder):
        with monitored(start_cluster(3, SETTINGS), folder) as scene:
            yield scene

    def test_every_dashboard_query_returns_data(self, scene: Scene) -> None:
        waiting = [query for title, queries in QUERIES.items() if title not in PANELS_FOR_FAULTS for query in queries]

        def without_data() -> list[str]:
            waiting[:] = [query for query in waiting if all(math.isnan(value) for _, value in scene.prometheus.query(interpolated(query)))]
            return waiting

        # The disk read has to come after each broker's first scrape, or it is in no rate.
        settles(lambda: len(scene.panel("Connections")), 3)
        oldest = ["consume", "single", "--partition=0", "--max-messages=1", "--format=%o", f"--timeout={WAIT_S}s"]
        run(scene.cluster.binary, *oldest, "-b", scene.cluster.bootstrap)
        settles(without_data, [])

    def test_the_dashboards_variables_offer_the_nodes_topics_and_groups(self, scene: Scene) -> None:
        def offered() -> dict[str, set[str]]:
            values = {}
            for variable in DASHBOARD["templating"]["list"]:
                if variable["type"] == "query":
                    series, label = re.fullmatch(r"label_values\((.*), (\w+)\)", interpolated(variable["query"])).groups()
                    values[variable["name"]] = set(scene.prometheus.get(f"label/{label}/values", {"match[]": series}))
            return values

        nodes, topics = set(scene.cluster.admins.values()), {*TOPICS, "__consumer_offsets"}
        settles(offered, {"job": {"corelog"}, "instance": nodes, "topic": topics, "group": {"billing", "idle"}})

    def test_the_dashboard_counts_nothing_twice(self, scene: Scene) -> None:
        settles(lambda: scene.panel("Active brokers"), [3])
        settles(lambda: scene.panel("Controller") == [scene.cluster.describe()["controller"]], True)
        settles(lambda: sum(scene.panel("Leaders by broker")), PARTITIONS)
        settles(lambda: scene.panel_by("Group members", "group"), {"billing": 1, "idle": 0})
        settles(lambda: scene.panel_by("Consumer lag", "group").get("idle"), IDLE_GROUP_LAG)

    def test_only_released_names_have_promtool_findings(self, scene: Scene) -> None:
        # Some series come only from the controller or from a group's coordinator.
        for node in scene.cluster.admins:
            page = scene.cluster.page(node, "/metrics")
            done = subprocess.run([program("promtool"), "check", "metrics"], input=page, capture_output=True, text=True)
            findings = (done.stdout + done.stderr).splitlines()
            assert {finding.split()[0] for finding in findings} == NAMES_WITH_FINDINGS, findings

    def test_every_selector_in_the_rules_matches_a_series(self, scene: Scene) -> None:
        """A quiet rule returns nothing, and so would a rule with a misspelt label."""
        pattern = r"\b(?:corelog_\w+|process_\w+|up\b)(?:\{[^}]*\})?"
        selectors = {selector for rule in RULES.values() for selector in re.findall(pattern, rule["expr"])}
        settles(lambda: [selector for selector in selectors if not scene.prometheus.query(selector)], [])

    def test_a_healthy_cluster_raises_no_alert(self, scene: Scene) -> None:
        settles(lambda: {rule["name"]: rule["health"] for rule in scene.prometheus.rules()}, dict.fromkeys(RULES, "ok"))
        settles(scene.alerts, [])
        settles(lambda: scene.panels("Offline partitions", "Under min ISR", "Under-replicated", "Fenced brokers", "Nodes down"), [[0]] * 5)
        settles(lambda: scene.panel("Topics with problems"), [])
        settles(lambda: [rule["name"] for rule in scene.prometheus.rules() if rule["state"] == "firing"], [])

    def test_a_killed_broker_raises_each_of_its_alerts_once(self, scene: Scene) -> None:
        # Without clients, no produce request fails during the failover.
        scene.stop_clients()
        (described,) = json.loads(run(scene.cluster.binary, "topic", "describe", "single", "--json", "-b", scene.cluster.bootstrap))
        offline = sum(partition["replicas"] == [3] for partition in described["partitions"])
        assert offline > 0, described
        replicated = PARTITIONS - len(described["partitions"])
        scene.cluster.script("kill", 3)
        expected = [
            ("CorelogBrokerFenced", "corelog: broker 3 is fenced"),
            ("CorelogNodeDown", f"{scene.cluster.admins[3]} does not answer scrapes"),
            ("CorelogPartitionsOffline", f"corelog: {offline} partitions have no leader, so their reads and writes fail"),
            ("CorelogPartitionsUnderMinIsr", "corelog: 3 partitions are below min.insync.replicas and refuse acks=all"),
            ("CorelogPartitionsUnderReplicated", f"corelog: {replicated} partitions are under-replicated"),
        ]
        settles(scene.alerts, expected)
        titles = ("Offline partitions", "Under min ISR", "Under-replicated", "Active brokers", "Fenced brokers", "Nodes down")
        settles(lambda: scene.panels(*titles), [[offline], [3], [replicated], [2], [1], [1]])
        fault_queries = [interpolated(query) for title in PANELS_FOR_FAULTS for query in QUERIES[title]]
        settles(lambda: [query for query in fault_queries if not scene.prometheus.query(query)], [])

    def test_every_name_in_the_rules_the_dashboard_and_the_docs_exists(self, scene: Scene) -> None:
        scraped = set(scene.prometheus.get("label/__name__/values", {}))
        histograms = {name.removesuffix("_bucket") for name in scraped}
        for path, known in ((RULES_FILE, scraped), (DASHBOARD_FILE, scraped), (PAGE, scraped | histograms)):
            names = set(re.findall(r"\b(?:corelog|process)_\w+", path.read_text()))
            assert names and names <= known, f"{path.name}: {names - known}"

    def test_a_lost_quorum_raises_its_alert(self, scene: Scene) -> None:
        scene.cluster.script("kill", 2)
        settles(lambda: "CorelogNoController" in dict(scene.alerts()), True)
        settles(lambda: scene.panels("Controller", "Nodes down"), [[-1], [2]])
