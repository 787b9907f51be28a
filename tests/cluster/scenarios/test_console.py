"""The console of a three-broker cluster in headless Chromium. Set CORELOG_SCREENSHOTS to a folder to keep a picture of each page."""

import contextlib
import os
import pathlib
import re
import select
import signal
import socket
import time
import urllib.error
import urllib.parse

from confluent_kafka import Consumer, Producer, TopicPartition
from harness.command_line import CommandLine, kinds
from harness.local_cluster import WAIT_S, LocalCluster, until
from testkit.browser import Browser

from .console import Console

SETTINGS = [
    f"cores={min(os.sched_getaffinity(0))}",
    "log.journal.bytes=4194304",
    "offsets.topic.num.partitions=2",
    "group.initial.rebalance.delay.ms=0",
    "hot.keys.visible=true",
    # A busy machine must not fence a broker.
    "broker.session.timeout.ms=8000",
]
GROUP = "../\"'><script>alert(1)</script>&id=#%" + "w" * 120
CLIENT = "<img src=//x.invalid onerror=alert(2)>"
KEY = "</td><script>alert(3)</script>"
GROUP_PAGE = "/group?" + urllib.parse.urlencode({"id": GROUP})
RECORD_AGE_S = 7200


def fill(cli: CommandLine) -> Consumer:
    """Returns a member of GROUP. The group is 70 old records behind in orders-0."""
    cli.create_topic("orders", "-p 6 -r 3")
    cli.create_topic("clicks", "-p 3 -r 3")
    cli.create_topic("archive", "-p 1 -r 1")
    producer = Producer({"bootstrap.servers": cli.cluster.bootstrap, "enable.idempotence": True})
    for number in range(100):
        producer.produce("orders", b"order", partition=0, timestamp=int(time.time() - RECORD_AGE_S) * 1000)
        # Timestamps in the future stay within the last minute, however slow the test is.
        producer.produce("clicks", b"click", KEY if number % 2 else f"user-{number}", timestamp=int(time.time() + 1800) * 1000)
        producer.produce("archive", os.urandom(100_000))
    assert producer.flush(WAIT_S) == 0
    settings = {"group.id": GROUP, "client.id": CLIENT, "enable.auto.commit": False}
    consumer = Consumer({"bootstrap.servers": cli.cluster.bootstrap, **settings})
    consumer.subscribe(["orders"])
    until("the consumer has joined", lambda: (consumer.poll(0.1), consumer.assignment())[1])
    consumer.commit(offsets=[TopicPartition("orders", 0, 30)], asynchronous=False)
    return consumer


def healthy(console: Console) -> None:
    cluster = console.cluster
    urls = [f"http://{admin}" for _, admin in sorted(cluster.admins.items())]
    console.until("/overview", lambda page: page["verdict"] == "healthy" and [row["console_url"] for row in page["nodes"]] == urls)
    [largest] = console.until("/topics?sort=size&limit=1", lambda page: not page["survey"]["silent_brokers"])["topics"]["rows"]
    assert largest["name"] == "archive" and largest["size_bytes"] > 10_000_000, largest
    console.until("/topics/orders", lambda page: page["partitions"]["rows"][0]["end_offset"] == 100)
    [group] = console.until("/groups", lambda page: any(row["lag_seconds"] for row in page["groups"]["rows"]))["groups"]["rows"]
    for found in (group, console.until(GROUP_PAGE, lambda page: page["lag_seconds"])):
        assert (found["group"], found["member_count"], found["lag"]) == (GROUP, 1, 70) and found["lag_seconds"] >= RECORD_AGE_S, found
    hottest = console.until("/topics/clicks/hot", lambda page: [hot["key"] for hot in page["keys"][:1]] == [KEY])["keys"][0]["partition"]
    console.until(f"/topics/clicks/hot?partition={(hottest + 1) % 3}", lambda page: page["keys"] and page["keys"][0]["key"] != KEY)
    for path in ("/topics/missing", "/topics/missing/hot", "/node?shard=1", "/group", "/api/nothing"):
        assert console.status(path) == 404, path
    assert [console.status(f"{prefix}/topics/orders/records") for prefix in ("", "/api")] == [200, 200]

    console.look("healthy", "/", "Healthy", "3 of 3")
    console.look("brokers", "/brokers", "rack-3")
    console.look("node", "/node", "Latency by stage", "time until full")
    console.look("topic", "/topics/orders", "retention.ms", "Records")
    console.look("hot", "/topics/clicks/hot", KEY)
    console.look("group", GROUP_PAGE, GROUP, CLIENT, "2 h")
    console.look("groups", "/groups", GROUP)
    console.click("document.querySelector('td a').click()", GROUP_PAGE)
    console.look("search", "/groups?" + urllib.parse.urlencode({"q": CLIENT, "topic": KEY, GROUP: GROUP}), KEY, "No groups found")
    console.look("topics", "/topics", "orders", "clicks")
    found = console.click("document.forms[0].q.value = 'ORD'; document.forms[0].submit()", "?q=ORD")
    assert "orders" in found and "clicks" not in found, found
    console.look("partitions", "/partitions?limit=5", "page 1 of 3")
    assert "page 2 of 3" in console.click("document.querySelector('[rel=next]').click()", "page=2")


def waiting_pages_leave_connections_for_probes(cluster: LocalCluster, node: int) -> None:
    """Surveys of groups run one at a time with a pause between them, so these requests wait."""
    host, port = cluster.admins[node].rsplit(":", 1)

    def some_are_rejected() -> bool:
        with contextlib.ExitStack() as stack:
            sockets = [stack.enter_context(socket.create_connection((host, int(port)), WAIT_S)) for _ in range(48)]
            for connection in sockets:
                connection.sendall(f"GET /api/group?id={os.urandom(8).hex()} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
            answered = select.select(sockets, [], [], WAIT_S)[0]
            with contextlib.suppress(ConnectionError):
                return any(b"The console is busy" in connection.recv(4096) for connection in answered)
            return False

    until("the console rejects requests before the listener's 64 connections are in use", some_are_rejected)


def test_the_console_shows_a_cluster_from_healthy_to_unavailable(binary: str, folder: pathlib.Path) -> None:
    with LocalCluster(binary, folder / "cluster", 3, SETTINGS, racks=3) as cluster, Browser(folder) as browser:
        cluster.await_whole()
        cli = CommandLine(cluster)
        consumer = fill(cli)
        # The victim has no replica of `archive`. Each phase reads the console of another node, so no survey comes from a cache.
        source = int(re.search(r'"leader": (\d)', cli.run("topic describe archive --json").stdout)[1])
        target, victim = (node for node in cluster.clients if node != source)
        try:
            healthy(Console(cluster, browser, victim))
        finally:
            consumer.close()

        cli.run(f"partition move archive 0 --to {target} --throttle 1kB --max-disk-usage 100 --no-wait --yes")
        cluster.script("stop", victim)
        console = Console(cluster, browser, target)
        page = console.until("/overview", lambda page: page["verdict"] == "degraded" and "under_replicated" in kinds(page))
        assert victim in page["problems"][0]["nodes"], page["problems"]
        console.look("degraded", "/", "Degraded", "under-replicated", "orders", f"corelog cluster drain {victim} --yes")
        console.look("under-replicated", "/partitions?state=under_replicated", "clicks")
        [move] = console.until("/moves", lambda page: page["remaining_bytes"])["moves"]["rows"]
        assert (move["topic"], move["from"], move["to"]) == ("archive", [source], [target]), move
        console.look("moves", "/moves", "archive")

        cli.run("config alter --topic clicks --set min.insync.replicas=3")
        console.look("below-min-isr", "/", "Unavailable", "3 partitions below min.insync.replicas", "--topic clicks")

        # Without a quorum the frozen broker is never fenced, so every survey waits for it.
        cluster.freeze(target)
        try:
            console = Console(cluster, browser, source)
            console.until("/overview", lambda page: page["verdict"] == "unavailable" and page["survey"]["silent_brokers"])
            console.look("unavailable", "/", "Unavailable", "no controller", f"Broker {target} did not answer")
            console.look("silent", "/topics", "orders", f"Broker {target} did not answer")
            waiting_pages_leave_connections_for_probes(cluster, source)
        finally:
            os.kill(cluster.pids[target], signal.SIGCONT)
            for node in (source, target):
                cluster.script("kill", node)

        own = ("data:", *(f"http://{admin}/" for admin in cluster.admins.values()))
        assert browser.requests and all(url.startswith(own) for url in browser.requests), browser.requests
        assert not browser.violations, browser.violations
