"""Executes the procedures of docs/operations.md and docs/cluster.md. tests/README.md names the tests of the remaining ones."""

import concurrent.futures
import itertools
import json
import os
import pathlib
import shutil
import threading
from typing import Any

from harness.command_line import CHECK_FAILED, CommandLine, kinds
from harness.local_cluster import WAIT_S, LocalCluster, until

NODES = (1, 2, 3)
SETTINGS = [
    f"cores={min(os.sched_getaffinity(0))}",
    "log.journal.bytes=4194304",
    "offsets.topic.num.partitions=2",
    "group.initial.rebalance.delay.ms=0",
    # A busy machine must not fence a broker.
    "broker.session.timeout.ms=8000",
]
ORDERS = [str(number) for number in range(30)]


def failed_check(cli: CommandLine, flags: str = "") -> Any:
    """Empty if the check passes, or if a request fails while the cluster changes."""
    done = cli.run(f"cluster health --json {flags}", code=None)
    return json.loads(done.stdout) if done.returncode == CHECK_FAILED else {}


def await_problems(cli: CommandLine, *expected: str, flags: str = "", down: int | None = None) -> Any:
    """Waits until the problems name only the node `down`. Just after an election, a running voter can count as down too."""

    def check() -> Any:
        report = failed_check(cli, flags)
        return kinds(report) == set(expected) and all(down is None or found["nodes"] == [down] for found in report["problems"]) and report

    return until(f"the problems are {expected}", check)


def expect_recovered(cli: CommandLine) -> None:
    assert cli.json("cluster health --wait")["verdict"] == "healthy"
    assert cli.lines("consume orders -e") == ORDERS


def rolling_restart(cli: CommandLine) -> None:
    """One idempotent producer writes throughout."""
    cli.create_topic("load", "-p 3 -r 3")
    is_over = threading.Event()
    with cli.start("produce load") as producer, concurrent.futures.ThreadPoolExecutor() as pool:

        def feed() -> int:
            for count in itertools.count(1):
                print(count, file=producer.stdin, flush=True)
                if is_over.wait(0.05):
                    break
            return count

        feeding = pool.submit(feed)
        try:
            until("the producer has begun", lambda: cli.lines("consume load -e -n 1"))
            for node in NODES:
                cli.run("cluster health --wait")
                cli.run(f"cluster health --can-stop {node} --wait")
                until(f"the route of node {node} agrees", lambda node=node: cli.can_stop(node) == (200, set()))
                cli.cluster.script("restart", node)
            cli.run("cluster health --wait")
        finally:
            is_over.set()
        sent_count = feeding.result()
        printed = producer.communicate(timeout=WAIT_S)
        assert producer.returncode == 0, printed
    assert sorted(map(int, cli.lines("consume load -e"))) == list(range(1, sent_count + 1))
    assert all(change["result"] == "elected" for change in cli.json("cluster elect", code=None))


def hot_key(cli: CommandLine) -> None:
    cli.create_topic("clicks", "-p 3 -r 3")
    cli.run("produce clicks -k :", "".join(f"{'celebrity' if number % 4 else number}:x\n" for number in range(200)))
    assert "celebrity" not in cli.run("topic hot clicks --last 1h").stdout
    for node in NODES:
        cli.run(f"config alter --broker {node} --set hot.keys.visible=true")
    key = until("the keys are visible", lambda: (skew := cli.json("topic hot clicks --last 1h"))["keys_visible"] and skew)["keys"][0]
    assert (key["key"], round(key["topic_share"], 3)) == ("celebrity", 0.75), key
    hot = cli.json("topic describe clicks")[0]["partitions"][key["partition"]]
    replicas = hot["replicas"][1:] + hot["replicas"][:1]
    cli.run(f"partition move clicks {hot['partition']} --to {','.join(map(str, replicas))} --yes --max-disk-usage 100")
    until("another broker leads", lambda: cli.json("topic describe clicks")[0]["partitions"][hot["partition"]]["leader"] == replicas[0])


def disk_filling(cli: CommandLine) -> None:
    def clicks() -> Any:
        return next(topic for topic in cli.json("topic list") if topic["name"] == "clicks")

    until("all three replicas count", lambda: (topic := clicks())["replicated_bytes"] == 3 * topic["size_bytes"] > 0)
    cli.run("config alter --topic clicks --set retention.bytes=1000000000")
    cli.run("topic delete-records clicks --before-time 0s --yes")
    assert cli.lines("consume clicks -e") == []


def duplicates(cli: CommandLine) -> None:
    """An application that sends a record again is a new producer, so the broker stores the record twice."""
    cli.create_topic("payments", "-p 1 -r 3")
    for _ in range(2):
        cli.run("produce payments -k :", "order-17:paid\n")
    assert cli.lines("consume payments --key order-17 --until-end --format %p:%o") == ["0:0", "0:1"]
    cli.run("group reset-offsets billing --topic payments:0 --to-offset 1 --yes")
    assert cli.lines("consume payments --group billing -e --format %o") == ["1"]


def lost_rack(cli: CommandLine) -> None:
    cli.create_topic("strict", "-p 1 -r 3 --set min.insync.replicas=3")
    cli.create_topic("single", "-p 3 -r 1")
    cli.create_topic("uneven", "-p 2 -r 3")
    cli.run("partition move uneven 0 --to 1,2 --yes --max-disk-usage 100")
    until("both topics prevent a stop", lambda: cli.can_stop(3) == (503, {"at_min_isr", "single_replica"}))
    cli.cluster.script("kill", 3)
    report = await_problems(cli, "offline", "under_min_isr", "under_replicated", "brokers_down", "voters_down", down=3)
    offline, under_min_isr = report["problems"][:2]
    assert report["verdict"] == "unavailable", report
    assert [partition["topic"] for partition in offline["partitions"]] == ["single"]
    assert {topic["name"]: topic["size_bytes"] for topic in cli.json("topic list")}["single"] is None
    assert "strict-0" in cli.run("cluster health", code=CHECK_FAILED).stdout
    cli.run(under_min_isr["remedies"][-1]["command"].removeprefix("corelog "))
    cli.run("produce strict", "accepted\n")
    cli.run("topic delete single")
    assert await_problems(cli, "under_replicated", "brokers_down", "voters_down")["verdict"] == "degraded"
    # On a busy machine, the last request itself can time out.
    until("--wait gives up", lambda: cli.run("cluster health --wait --timeout 500ms", code=None).returncode == CHECK_FAILED)
    at_min_isr = await_problems(cli, "at_min_isr", "quorum_loss", flags="--can-stop 2", down=3)["problems"][1]
    # The default min.insync.replicas is 1 for two replicas and 2 for three, also within one topic.
    assert [partition["partition"] for partition in at_min_isr["partitions"] if partition["topic"] == "uneven"] == [1]
    until("the route agrees", lambda: cli.can_stop(2) == (503, {"at_min_isr", "quorum_loss"}))


def lost_disk(cli: CommandLine) -> None:
    """Node 3 is down."""
    with cli.start("cluster health --wait") as waiting:
        assert "waiting" in waiting.stderr.readline()
        shutil.rmtree(cli.cluster.path(3, "data"))
        cli.cluster.script("restart", 3)
        assert waiting.communicate(timeout=2 * WAIT_S)[0].startswith("healthy: 3 of 3 brokers")
    expect_recovered(cli)
    until("node 3 votes again", lambda: all(node["voter"] for node in cli.cluster.describe()["nodes"]))


def lost_quorum_and_power_cut(cli: CommandLine) -> None:
    """A kill stands for the power cut. Only the simulation can drop unsynced writes."""
    for node in (2, 3):
        cli.cluster.script("kill", node)
    until("the controller is missed", lambda: "no_controller" in kinds(failed_check(cli)))
    assert cli.can_stop(1)[0] == 503
    cli.cluster.script("kill", 1)
    for node in NODES:
        cli.cluster.script("restart", node)
    expect_recovered(cli)


def test_the_procedures_of_the_guide_work(binary: str, folder: pathlib.Path) -> None:
    with LocalCluster(binary, folder, 3, SETTINGS, racks=3) as cluster:
        cli = CommandLine(cluster)
        cli.run("cluster health --wait")
        cli.create_topic("orders", "-p 1 -r 3")
        cli.run("produce orders", "\n".join(ORDERS))
        for procedure in (rolling_restart, hot_key, disk_filling, duplicates, lost_rack, lost_disk, lost_quorum_and_power_cut):
            procedure(cli)


def change_voter(cli: CommandLine, node: int, is_voter: bool) -> None:
    """Retries, because the controller refuses the change while another voter is slow."""
    line = f"cluster voter {'add' if is_voter else 'remove'} {node} --json"
    printed = until("the voters change", lambda: cli.run(line, code=None).stdout)
    assert json.loads(printed) == {"node": node, "voter": is_voter}


def test_an_observer_notices_lost_voters(binary: str, folder: pathlib.Path) -> None:
    with LocalCluster(binary, folder, 1, SETTINGS, controllers=3) as cluster:
        cli = CommandLine(cluster)
        controller = cli.json("cluster health --wait")["controller"]
        first, second = (node for node in (2, 3, 4) if node != controller)
        change_voter(cli, first, is_voter=False)
        until("two voters cannot spare one", lambda: cli.can_stop(second) == (503, {"quorum_loss"}))
        change_voter(cli, first, is_voter=True)

        def is_missed_at_once() -> bool:
            cluster.script("restart", first)
            cli.run("cluster health --wait")
            cluster.script("kill", first)
            return "quorum_loss" in kinds(failed_check(cli, f"--can-stop {second}"))

        # A broker that stalls can still answer from a report that predates the kill, so the test may need another round.
        until("the first check after an exit refuses a second stop", is_missed_at_once)
        await_problems(cli, "voters_down", down=first)
        for node in (second, controller):
            cluster.script("kill", node)
        assert await_problems(cli, "no_controller")["verdict"] == "unavailable"
        assert cli.can_stop(1) == (503, {"no_controller"})
