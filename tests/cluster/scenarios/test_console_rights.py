"""The admin listener inherits the clients' login, and shows each viewer only what the ACLs allow."""

import base64
import html
import http.client
import json
import re
import ssl
import subprocess

import pytest
from confluent_kafka import Consumer, TopicPartition

from harness.broker import Corelog
from harness.certificates import Authority
from harness.local_cluster import LocalCluster, until

PASSWORD = "password-of-all"


def get(address, path, context=None, login=None, **headers):
    connect = http.client.HTTPSConnection if context else http.client.HTTPConnection
    connection = connect(address, timeout=30, **({"context": context} if context else {}))
    if login:
        headers["Authorization"] = "Basic " + base64.b64encode(login.encode()).decode()
    try:
        connection.request("GET", path, headers=headers)
        response = connection.getresponse()
        return response.status, response.read().decode()
    finally:
        connection.close()


class Shop:
    """`shop` reads `orders`, `watcher` describes it and the cluster, and `prometheus` describes everything. `salaries` is hidden."""

    def __init__(self, cluster):
        self.cluster, self.admin = cluster, cluster.admins[1]
        self.context = ssl.create_default_context(cafile=cluster.folder / "security/ca.crt")
        password = cluster.folder / "password"
        password.write_text(PASSWORD)
        for user, acls in [
            ("shop", "--operation Read --topic orders --group shop"),
            ("watcher", "--operation Describe --cluster --topic orders --group shop"),
            ("prometheus", "--operation Describe --cluster --topic * --group *"),
        ]:
            self.corelog(f"user create {user} --password-file {password}")
            self.corelog(f"acl add --principal User:{user} {acls}")
        for topic, count in [("orders", 2), ("salaries", 769)]:
            self.corelog(f"topic create {topic} --partitions 1")
            self.corelog(f"produce {topic}", f"first-of-{topic}\n" * count)
        properties = dict(line.split("=", 1) for line in (cluster.folder / "librdkafka.properties").read_text().splitlines())
        self.consumers = [Consumer(properties | {"group.id": group, "enable.auto.commit": False}) for group in ("shop", "payroll")]
        for consumer in self.consumers:
            consumer.commit(offsets=[TopicPartition(topic, 0, 0) for topic in ("orders", "salaries")], asynchronous=False)
        self.consumers[0].subscribe(["orders", "salaries"])
        until("the member has joined", lambda: self.consumers[0].poll(0.1) and self.consumers[0].assignment())

    def corelog(self, line, stdin=""):
        command = [self.cluster.binary, *line.split(), "--command-config", self.cluster.folder / "client.properties"]
        subprocess.run(command, input=stdin, text=True, check=True, capture_output=True, timeout=60)

    def get(self, user, path, **headers):
        return get(self.admin, path, self.context, user and f"{user}:{PASSWORD}", **headers)

    def json(self, user, path):
        status, body = self.get(user, f"/api{path}")
        assert status == 200, body
        return json.loads(body)


def test_a_secured_broker_shows_each_viewer_only_what_the_acls_allow(binary, folder):
    settings = ["admin.records.visible=true", "offsets.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0"]
    with LocalCluster(binary, folder, 1, settings, flags=["--secure"]) as cluster:
        shop = Shop(cluster)
        try:
            without_a_login_only_the_probes_answer_and_they_also_do_over_plain_http(shop)
            a_browser_gets_its_errors_as_pages_and_a_program_as_json(shop)
            for user in ("shop", "watcher"):
                every_link_leads_to_a_page_that_names_its_viewer_and_nothing_hidden(shop, user)
            totals_count_only_the_visible_topics(shop)
            the_metrics_name_only_what_the_scraper_may_describe(shop)
        finally:
            for consumer in shop.consumers:
                consumer.close()


def without_a_login_only_the_probes_answer_and_they_also_do_over_plain_http(shop):
    for context, refusal in [(shop.context, 401), (None, 403)]:
        for path in ("/healthz", "/readyz", "/readyz?in-sync"):
            assert get(shop.admin, path, context)[0] == 200, path
        status, verdict = get(shop.admin, "/can-stop", context)
        assert status == 503 and not re.search("orders|salaries|hidden|127.0.0.1", verdict), verdict
        for path in ("/", "/metrics", "/api/topics", "/topics/orders/records"):
            assert get(shop.admin, path, context)[0] == refusal, path
    assert get(shop.admin, "/api/topics", login=f"shop:{PASSWORD}")[0] == 403


def a_browser_gets_its_errors_as_pages_and_a_program_as_json(shop):
    for user, path, who in [(None, "/", "Not signed in"), ("shop", "/metrics", "User:shop"), ("shop", "/topics/salaries", "User:shop")]:
        status, page = shop.get(user, path, Accept="text/html,*/*")
        assert status in (401, 403) and page.startswith("<!DOCTYPE html>") and who in page, page
    for user, path in [(None, "/api/topics"), ("shop", "/metrics"), ("shop", "/api/brokers")]:
        assert json.loads(shop.get(user, path)[1])["error"]


def every_link_leads_to_a_page_that_names_its_viewer_and_nothing_hidden(shop, user):
    pages, waiting = {}, ["/"]
    while waiting:
        path = waiting.pop()
        status, pages[path] = shop.get(user, path)
        assert status == 200 and not re.search("salaries|payroll", pages[path]), (path, pages[path])
        if pages[path].startswith("<!DOCTYPE"):
            assert f"Signed in as <bdi>User:{user}<" in pages[path], path
            links = map(html.unescape, re.findall(r'href="(/[^"]*)"', pages[path]))
            waiting += {link for link in links if "&" not in link and "sort=" not in link} - pages.keys() - set(waiting)
    assert {"/topics/orders", "/group?id=shop"} <= pages.keys()
    assert ("/metrics" in pages, "first-of-orders" in pages.get("/topics/orders/records", "")) == (user == "watcher", user == "shop")


def totals_count_only_the_visible_topics(shop):
    for user, lag, partitions in [("shop", 2, 1), ("watcher", 2, 1), ("prometheus", 771, 2)]:
        [row] = shop.json(user, "/groups?q=shop")["groups"]["rows"]
        group = shop.json(user, "/group?id=shop")
        [member] = group["members"]
        assert (row["lag"], group["lag"], member["lag"], member["partitions"]) == (lag, lag, lag, partitions), user
    overview = shop.json("watcher", "/overview")
    assert (overview["topic_count"], overview["partition_count"], overview["nodes"][0]["broker"]["replica_count"]) == (1, 1, 1)
    assert shop.json("shop", "/overview")["topic_count"] == 1


def the_metrics_name_only_what_the_scraper_may_describe(shop):
    def scrape(user, query=""):
        page = shop.get(user, f"/metrics{query}")[1]
        return set(re.findall(r'(?:topic|group)="([a-z]+)"', page)), re.search(r"^corelog_series_hidden (.*)", page, re.M)[1]

    until("the series exist", lambda: scrape("prometheus") == ({"orders", "salaries", "shop", "payroll"}, "0"))
    assert scrape("watcher") == scrape("watcher", "?shards=total") == ({"orders", "shop"}, "1")


@pytest.mark.parametrize("own", ["", "admin.listener.name=OWN", "listener.name.admin.ssl.enabled.protocols=TLSv1.3"])
def test_a_required_client_certificate_is_inherited_whatever_else_the_admin_listener_overrides(binary, folder, own):
    authority = Authority(folder / "ca")
    stores = [f"ssl.keystore.location={authority.issue('node').keystore}", f"ssl.truststore.location={authority.certificate}"]
    broker = Corelog(binary, folder, [*stores, "listener.name.ssl.ssl.client.auth=required", *own.split()])
    broker.settings[0] = f"listeners=SSL://{broker.bootstrap}"
    broker.start()
    try:
        address, context = f"127.0.0.1:{broker.admin_port}", ssl.create_default_context(cafile=authority.certificate)
        assert get(address, "/metrics", context)[0] == 403
        context.load_cert_chain(authority.issue("viewer").keystore)
        assert get(address, "/metrics", context)[0] == 200
    finally:
        broker.kill9()


def test_a_listener_without_a_login_refuses_a_foreign_host_on_every_address(binary, folder):
    broker = Corelog(binary, folder, ["admin.allowed.hosts=console.example.com"])
    broker.settings[1] = f"admin.listener=0.0.0.0:{broker.admin_port}"
    broker.start()
    try:
        address = f"127.0.0.1:{broker.admin_port}"
        for host in ("10.1.2.3:9644", "[fd00::1]:9644", "corelog:9644", "c.shop.svc", "c.shop.svc.cluster.local", "Console.example.com"):
            assert get(address, "/metrics", Host=host)[0] == 200, host
        for path in ("/", "/metrics", "/api/topics", "/can-stop"):
            status, body = get(address, path, Host="other.example.com")
            assert status == 403 and "admin.allowed.hosts" in body, path
        assert get(address, "/readyz", Host="other.example.com")[0] == 200
    finally:
        broker.kill9()


@pytest.mark.long
def test_a_controller_of_a_secured_cluster_is_closed_until_its_protocol_is_chosen(binary, folder):
    with LocalCluster(binary, folder, 1, controllers=1, flags=["--secure"]) as cluster:
        context = ssl.create_default_context(cafile=folder / "security/ca.crt")
        login = (folder / "security/users.properties").read_text().strip().replace("=", ":", 1)
        assert get(cluster.admins[2], "/metrics", context)[0] == 401
        until("the controller knows the users", lambda: get(cluster.admins[2], "/metrics", context, login)[0] == 200)
        link = f"https://{cluster.admins[1]}/node"
        until("the broker's console is linked", lambda: link in get(cluster.admins[2], "/brokers", context, login)[1])
        file = cluster.path(2, "server.properties")
        file.write_text(file.read_text().replace("admin.security.protocol=SASL_SSL\n", ""))
        cluster.script("restart", 2)
        for path in ("/metrics", "/api/topics"):
            status, body = get(cluster.admins[2], path)
            assert status == 403 and "admin.security.protocol" in body, body
