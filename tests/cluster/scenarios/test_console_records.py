"""The console's page of records: on a secured three-broker cluster as JSON, and on one broker in headless Chromium."""

import base64
import http.client
import json
import os
import pathlib
import signal
import ssl
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import Producer
from harness.command_line import CommandLine
from harness.local_cluster import WAIT_S, LocalCluster, run, until
from harness.secured import AUTHORIZER
from testkit.browser import Browser

from .console import Console

pytestmark = pytest.mark.long

SETTINGS = [
    f"cores={min(os.sched_getaffinity(0))}",
    "log.journal.bytes=4194304",
    "transaction.state.log.num.partitions=1",
    "log.cleaner.backoff.ms=100",
    # A busy machine must not fence a broker.
    "broker.session.timeout.ms=8000",
]
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
PASSWORD = "password-of-ann"
MARKUP = "</div><script>alert(1)</script><img src=//x.invalid onerror=alert(2)>"


class Secured:
    """Sends requests to a cluster with TLS, SCRAM and ACLs on all listeners. The user `admin` is a super user."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.context = ssl.create_default_context(cafile=cluster.folder / "security/ca.crt")
        self.properties = dict(line.split("=", 1) for line in (cluster.folder / "librdkafka.properties").read_text().splitlines())

    def corelog(self, line):
        login = ["--command-config", self.cluster.folder / "client.properties"]
        return run(self.cluster.binary, *line.split(), f"--timeout={WAIT_S}s", *login)

    def producer(self, **settings):
        dotted = {name.replace("_", "."): value for name, value in settings.items()}
        return Producer(self.properties | {"enable.idempotence": True} | dotted)

    def get(self, path, user="admin", node=1):
        password = self.properties["sasl.password"] if user == "admin" else PASSWORD
        login = {"Authorization": "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()} if user else {}
        connection = http.client.HTTPSConnection(self.cluster.admins[node], context=self.context, timeout=WAIT_S)
        try:
            connection.request("GET", path, headers=login)
            response = connection.getresponse()
            return response.status, response.read().decode()
        finally:
            connection.close()

    def page(self, topic, query="", node=1):
        """Waits until all partitions answer, which new leaders do not at once."""

        def complete():
            status, body = self.get(f"/api/topics/{topic}/records{query}", node=node)
            assert status in (200, 404, 503), body
            return status == 200 and not any(read["error"] for read in json.loads(body)["partitions"]) and json.loads(body)

        return until(f"the records of {topic} can be read", complete)

    def records(self, topic, query, link, node=1):
        """Follows `link` to the last page."""
        found = []
        while query is not None:
            page = self.page(topic, query, node)
            found += page["records"]
            query = page[link]
        return found

    def values(self, topic, query="", link="older", node=1):
        return [record["value"] and record["value"]["text"] for record in self.records(topic, query, link, node)]


def every_node_pages_through_all_partitions_and_codecs(secured):
    secured.corelog("topic create orders -p 3 -r 3")
    start_ms, values = int(time.time() * 1000) - 60_000, [f"order {number} " + "x" * 200 for number in range(30)]
    for index, codec in enumerate(CODECS):
        producer = secured.producer(compression_type=codec)
        for number in range(6 * index, 6 * index + 6):
            producer.produce("orders", values[number], partition=number % 3, timestamp=start_ms + number)
        assert producer.flush(WAIT_S) == 0
    for node in secured.cluster.admins:
        assert secured.values("orders", "?limit=13", node=node) == values[::-1]
    assert {record["compression"] for record in secured.page("orders")["records"]} == set(CODECS)
    assert secured.values("orders", f"?time={start_ms + 11}&limit=7", "newer") == values[11:]
    assert secured.values("orders", "?partition=1&offset=4", "newer") == values[13::3]
    assert secured.values("orders", secured.page("orders", f"?time={start_ms + 11}")["older"]) == values[10::-1]
    assert secured.page("orders", "?offset=999")["records"] == []
    paths = ["missing/records", "orders/records?partition=3", "orders/records?time=soon"]
    assert [secured.get(f"/api/topics/{path}")[0] for path in paths] == [404, 404, 400]
    listed = secured.corelog("topic list")
    assert "missing" not in listed and "__consumer_offsets" not in listed, listed


def only_committed_records_are_shown(secured):
    secured.corelog("topic create payments -p 1 -r 3")
    producer = secured.producer(transactional_id="payer")
    producer.init_transactions(WAIT_S)
    for value, end in [("first", producer.commit_transaction), ("aborted", producer.abort_transaction), ("open", None)]:
        producer.begin_transaction()
        producer.produce("payments", value)
        assert producer.flush(WAIT_S) == 0
        if end:
            end(WAIT_S)
    assert secured.values("payments") == secured.values("payments", "?offset=0", "newer") == ["first"]
    until("the page names the open transaction", lambda: "from offset 4 on" in secured.get("/topics/payments/records")[1])
    producer.commit_transaction(WAIT_S)
    until("the committed record appears", lambda: secured.values("payments", "?limit=1") == ["open", "first"])


def paging_crosses_the_gaps_of_compaction(secured):
    secured.corelog("topic create table -p 1 -r 3")
    secured.corelog("config alter --topic table --set cleanup.policy=compact --set segment.ms=100 --set min.cleanable.dirty.ratio=0")
    producer = secured.producer()
    for key, value in [("old", "kept"), *(("hot", str(number)) for number in range(2000)), ("deleted", None)]:
        producer.produce("table", value, key)

    def is_compacted():
        producer.produce("table", "tick", "tick")
        assert producer.flush(WAIT_S) == 0
        return [record["offset"] for record in secured.page("table", "?offset=0&limit=3")["records"]] == [0, 2000, 2001]

    until("the topic is compacted", is_compacted)
    assert secured.values("table", "?before=2002&limit=2") == [None, "1999", "kept"]
    assert secured.values("table", "?offset=7", "newer")[:2] == ["1999", None]


def the_viewer_needs_read_on_the_topic(secured, folder):
    (folder / "password").write_text(PASSWORD)
    secured.corelog(f"user create ann --password-file {folder / 'password'}")

    def after(acl, topic, status):
        secured.corelog(f"acl add --principal User:ann {acl}")
        until(f"{topic} answers {status} after {acl}", lambda: secured.get(f"/api/topics/{topic}/records", "ann")[0] == status)

    def is_refused(topic):
        """The super user reads the topic first, so that a cache would have its records."""
        assert secured.page(topic)["records"]
        paths = [f"{prefix}/topics/{topic}/records" for prefix in ("", "/api")]
        return [secured.get(path, user)[0] for path in paths for user in ("ann", None)] == [403, 401] * 2

    secured.corelog("acl add --principal User:ann --cluster --operation Describe")
    secured.corelog("acl add --principal User:ann --topic orders --operation Describe")
    secured.corelog("acl add --principal User:ann --topic orders --operation Read --host 192.0.2.1")
    after("--topic pay --prefixed --operation Read", "payments", 200)
    assert is_refused("orders") and is_refused("table") and is_refused("__transaction_state")
    assert secured.get("/api/topics/table/records", "ann") == secured.get("/api/topics/missing/records", "ann")
    after("--topic * --operation Read --host 127.0.0.1", "__transaction_state", 200)
    after("--deny --topic ord --prefixed --operation Read", "orders", 403)
    after("--deny --topic payments --operation Read --host 127.0.0.1", "payments", 403)


def a_silent_leader_delays_neither_probes_nor_other_partitions(secured):
    rows = json.loads(secured.get("/api/topics/orders")[1])["partitions"]["rows"]
    victim = next(row["leader"] for row in rows if row["leader"] != 1)
    secured.cluster.freeze(victim)
    try:
        with ThreadPoolExecutor(5) as clients:
            reads = [clients.submit(secured.get, "/api/topics/orders/records") for _ in range(5)]
            assert [secured.get(path)[0] for path in ("/healthz", "/metrics")] == [200, 200]
            answers = [read.result() for read in reads]
    finally:
        os.kill(secured.cluster.pids[victim], signal.SIGCONT)
    assert any(status == 503 and "busy" in body for status, body in answers), answers
    assert any(status == 200 and f"broker {victim} did not answer" in body and "order " in body for status, body in answers), answers


def test_a_secured_cluster_shows_records_to_those_who_may_read_them(binary: str, folder: pathlib.Path) -> None:
    settings = SETTINGS
    with LocalCluster(binary, folder / "cluster", 3, settings, flags=["--secure"]) as cluster:
        secured = Secured(cluster)
        until("all brokers serve", lambda: all("corelog_brokers 3" in secured.get("/metrics", node=node)[1] for node in cluster.admins))
        every_node_pages_through_all_partitions_and_codecs(secured)
        only_committed_records_are_shown(secured)
        paging_crosses_the_gaps_of_compaction(secured)
        the_viewer_needs_read_on_the_topic(secured, folder)
        a_silent_leader_delays_neither_probes_nor_other_partitions(secured)


def test_records_stay_text_in_a_browser(binary: str, folder: pathlib.Path) -> None:
    settings = [*SETTINGS, AUTHORIZER, "allow.everyone.if.no.acl.found=true"]
    with LocalCluster(binary, folder / "cluster", 1, settings) as cluster, Browser(folder) as browser:
        cli, console = CommandLine(cluster), Console(cluster, browser, 1)
        cli.create_topic("events", "-p 1")
        producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True})
        producer.produce("events", "w" * 100_000 + "the end")
        producer.produce("events", MARKUP, MARKUP, headers=[(MARKUP, MARKUP.encode()), ("absent", None)])
        producer.produce("events", "an invoice \u202efdp.exe \x1b[2J", "a key with \u2066", headers=[("a name with \u202e", b"")])
        producer.produce("events", b"\xff\xfe<b>" + bytes(range(40)), (7).to_bytes(4, "big"))
        producer.produce("events", '{"z":12345678901234567890123,"a":[1.10,"<i>"]}', "order-1", headers=[("trace", b"4bf92f35")])
        producer.produce("events", None, "order-1")
        assert producer.flush(WAIT_S) == 0

        path = "/topics/events/records"
        indented = '{\n  "z": 12345678901234567890123,\n  "a": [\n    1.10,\n    "<i>"\n  ]\n}'
        console.look("records", path, indented, "tombstone", r"\u202efdp.exe \u001b[2J", "ff fe 3c 62 3e", "truncated from 100.0 kB")
        text = console.inspect()["text"]
        assert text.count(MARKUP) == 4 and not set(text) & set("\u202e\u2066\x1b") and "the end" not in text, text
        assert browser.evaluate("document.querySelectorAll('.payload *').length") == 0
        assert "the end" in console.click("[...document.querySelectorAll('.record a')].pop().click()", "offset=0&limit=1")
        assert MARKUP in console.click("document.querySelector('[rel=next]').click()", "offset=1&limit=1")
        assert "12345" in console.click("document.forms[0].offset.value = 4; document.forms[0].submit()", "offset=4&time=&key=&limit=1")
        browser.open(f"http://{cluster.admins[1]}/topics/events")
        until("the topic page has loaded", lambda: "Configs" in console.inspect()["text"])
        assert "6 records" in console.click("document.querySelector('.tools .button').click()", path)
        assert all(url.startswith(("data:", f"http://{cluster.admins[1]}/")) for url in browser.requests), browser.requests
        assert not browser.violations, browser.violations

        cli.run("acl add --principal User:ANONYMOUS --topic events --operation Describe")
        until("a viewer without a login needs Read too", lambda: console.status(path) == 403)
