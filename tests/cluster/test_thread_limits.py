"""A broker under a limit on threads: pids.max of a cgroup, or RLIMIT_NPROC. Needs root."""

import concurrent.futures
import http.server
import json
import os
import pathlib
import re
import shlex
import subprocess
import threading
import time
import types

import psutil
import pytest
from confluent_kafka import Producer
from harness import large_machine, registry, tiered_topic
from harness.command_line import CommandLine
from harness.local_cluster import WAIT_S, run, until
from harness.loop_mount import LoopMount
from harness.memory_limit import write_launcher
from harness.secured import PASSWORD, USER, SecuredBroker, TokenIssuer

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can create a cgroup and change the real user id")

BACKENDS = ["io_uring", "epoll"]
# The limit counts all threads of a real user id, so the broker gets an unused one.
OWN_USER = 1_000_000 + os.getpid()
AS_OWN_USER = f"setpriv --ruid={OWN_USER} --bounding-set=-sys_admin,-sys_resource"
PARTITION_COUNT = 128
# Long enough for the disk threads to reach their number, and too short for the disk to count as hung.
STALL_S = 1


class PidsGroup:
    """The limit is on a parent of the broker's cgroup, as for a pod."""

    def __init__(self, binary, folder):
        v1 = pathlib.Path("/sys/fs/cgroup/pids")
        self.path = (v1 if v1.exists() else v1.parent) / f"corelog-test-{os.getpid()}"
        self.inner = self.path / "broker"
        self.inner.mkdir(parents=True)
        self.launcher = str(write_launcher(folder / "in-group", f"echo $$ >{self.inner}/cgroup.procs && exec {shlex.quote(binary)}"))

    def limit(self, count):
        (self.path / "pids.max").write_text(str(count))

    def refusal_count(self):
        return sum(int(events.read_text().split()[1]) for events in self.path.glob("**/pids.events"))

    def remove(self):
        until("the cgroup is empty", lambda: not (self.inner / "cgroup.procs").read_text())
        self.inner.rmdir()
        self.path.rmdir()


@pytest.fixture(scope="class")
def group(binary, folder):
    """List it before `start_cluster`, so that the broker stops before the cgroup is removed."""
    created = PidsGroup(binary, folder)
    yield created
    created.remove()


@pytest.fixture(scope="class")
def volume(folder):
    """List it before `start_cluster` too."""
    image, path = folder / "volume.img", folder / "volume"
    path.mkdir()
    run("truncate", "--size", "2G", image)
    run("mkfs.ext4", "-q", image)
    mount = LoopMount.create(image, path)
    yield mount
    mount.remove()


def with_nproc(binary, folder, count):
    return str(write_launcher(folder / "with-nproc", f"exec prlimit --nproc={count} {AS_OWN_USER} {shlex.quote(binary)}"))


def all_features(folder, backend, log_dir_count=1):
    log_dirs = ",".join(f"{folder}/disk-{number}" for number in range(log_dir_count))
    store = tiered_topic.directory_configs(folder / "store")
    # Each partition then has its own writes and syncs.
    disks = [f"io.backend={backend}", f"log.dirs={log_dirs}", "log.journal.bypass.bytes=8192"]
    return [*disks, "cores.pinned=false", "admin.records.visible=true", registry.ON, *store]


def thread_finding(launcher, configs):
    done = subprocess.run([launcher, "preflight", "--json", *(f"--set={config}" for config in configs)], capture_output=True, text=True)
    assert done.stdout, done.stderr
    (finding,) = (check for check in json.loads(done.stdout)["checks"] if check["check"] == "threads")
    return finding


def needed_count(binary, folder, configs):
    return int(re.search(r"up to (\d+)", thread_finding(with_nproc(binary, folder, 30), configs)["found"])[1])


def start_limited(start_cluster, binary, launcher, configs, **options):
    cluster = start_cluster(1, configs, binary=launcher, **options)
    # The test's commands run outside the limit.
    cluster.binary = binary
    return cluster


def write_synced(cluster, topic, round_count, security=()):
    """Each round has a write and a sync for every partition in flight."""
    producer, errors = Producer({"bootstrap.servers": cluster.bootstrap, "max.in.flight": PARTITION_COUNT, **dict(security)}), []
    for _ in range(round_count):
        for partition in range(PARTITION_COUNT):
            producer.produce(topic, bytes(70_000), partition=partition, on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(WAIT_S) == 0
    assert errors == [None] * round_count * PARTITION_COUNT


def use_tiered_topic(cluster):
    topic = tiered_topic.TieredTopic(cluster, "tiered")
    topic.write(25)
    topic.await_evicted(10)
    topic.expect_all()


def use_registry_and_console(cluster):
    schemas = registry.Registry(cluster)
    for number in range(1, 4):
        assert schemas.register(f"subject-{number}", registry.avro(f"Record{number}")) == number
        assert "synced" in cluster.page(1, "/topics")
        assert "corelog_" in cluster.page(1, "/metrics")


def use_everything(cluster):
    CommandLine(cluster).create_topic("synced", f"--partitions {PARTITION_COUNT} --set flush.messages=1")
    write_synced(cluster, "synced", 1)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        jobs = [pool.submit(use, cluster) for use in (use_tiered_topic, use_registry_and_console)]
        write_synced(cluster, "synced", 3)
        for job in jobs:
            job.result()


def expect_unharmed(cluster, binary):
    run(binary, "cluster", "health", "--wait", "-b", cluster.bootstrap)
    log = cluster.path(1, "broker.log").read_text()
    assert not [line for line in log.splitlines() if "panicked" in line or " ERROR " in line]


@pytest.mark.parametrize("backend", ["io_uring", pytest.param("epoll", marks=pytest.mark.long)])
def test_a_stalled_disk_leaves_threads_to_the_registry_and_the_console(volume, group, start_cluster, binary, folder, backend):
    configs = [*all_features(folder, backend), "cores=0-1", f"log.dirs={volume.path}/data", f"metadata.log.dir={folder}/metadata"]
    group.limit(64)
    assert thread_finding(group.launcher, configs)["status"] != "fail"
    cluster = start_limited(start_cluster, binary, group.launcher, configs)
    # The start itself finds the limit by reaching it.
    refused_at_start = group.refusal_count()
    CommandLine(cluster).create_topic("synced", f"--partitions {PARTITION_COUNT} --set flush.messages=1")
    write_synced(cluster, "synced", 1)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        volume.freeze()
        try:
            jobs = [pool.submit(write_synced, cluster, "synced", 1)]
            time.sleep(STALL_S)
            jobs.append(pool.submit(use_registry_and_console, cluster))
            time.sleep(STALL_S)
        finally:
            volume.thaw()
        for job in jobs:
            job.result()
    assert group.refusal_count() == refused_at_start
    expect_unharmed(cluster, binary)


@pytest.mark.long
@pytest.mark.parametrize("log_dir_count", [1, 12])
@pytest.mark.parametrize("backend", BACKENDS)
def test_no_thread_is_refused_under_the_lowest_pids_max_that_preflight_accepts(
    group, start_cluster, binary, folder, backend, log_dir_count
):
    configs = [*all_features(folder, backend, log_dir_count), "cores=0-1"]
    group.limit(needed_count(binary, folder, configs))
    assert thread_finding(group.launcher, configs)["status"] != "fail"
    cluster = start_limited(start_cluster, binary, group.launcher, configs)
    refused_at_start = group.refusal_count()
    use_everything(cluster)
    assert group.refusal_count() == refused_at_start
    expect_unharmed(cluster, binary)


@pytest.mark.long
@pytest.mark.parametrize("backend", BACKENDS)
def test_everything_works_under_the_lowest_rlimit_nproc_that_preflight_accepts(start_cluster, binary, folder, backend):
    configs = all_features(folder, backend, log_dir_count=3)
    cluster = start_limited(start_cluster, binary, with_nproc(binary, folder, needed_count(binary, folder, configs)), configs)
    use_everything(cluster)
    cluster.script("kill", 1)
    # The broker and its schema parser count against the limit until this process has reaped them.
    for child in psutil.Process().children():
        if child.uids().real == OWN_USER:
            child.wait(WAIT_S)
    cluster.script("restart", 1)
    write_synced(cluster, "synced", 1)
    expect_unharmed(cluster, binary)


@pytest.mark.long
@pytest.mark.parametrize("backend", BACKENDS)
def test_many_shards_with_tls_and_logins_get_their_threads_under_the_lowest_limit(group, binary, folder, backend):
    topics = ["auto.create.topics.enable=true", f"num.partitions={PARTITION_COUNT}"]
    configs = [*all_features(folder, backend), *large_machine.CONFIGS, *topics]
    broker = SecuredBroker(str(large_machine.launcher(group.launcher, folder, [24])), folder, configs)
    broker.data_dir = folder / "disk-0"
    group.limit(30)
    group.limit(int(re.search(r"up to (\d+)", thread_finding(broker.binary, broker.settings)["found"])[1]))
    with broker:
        assert int(re.search(r"shards=(\d+)", broker.log_path.read_text())[1]) > 16
        refused_at_start = group.refusal_count()
        login = {"sasl.mechanism": "SCRAM-SHA-512", "sasl.username": USER, "sasl.password": PASSWORD}
        tls = {"security.protocol": "SASL_SSL", "ssl.ca.location": str(broker.authority.certificate)}
        write_synced(types.SimpleNamespace(bootstrap=broker.addresses["SASL_SSL"]), "created", 2, login | tls)
        assert group.refusal_count() == refused_at_start


@pytest.mark.parametrize("backend", BACKENDS)
def test_a_start_refuses_the_limit_that_preflight_refuses(group, binary, folder, backend):
    configs = [*all_features(folder, backend), "listeners=PLAINTEXT://127.0.0.1:0", "admin.listener=127.0.0.1:0"]
    needed = needed_count(binary, folder, configs)
    group.limit(needed)
    assert thread_finding(group.launcher, configs)["status"] == "warn"
    group.limit(needed - 1)
    assert thread_finding(group.launcher, configs)["status"] == "fail"
    command = [group.launcher, "broker", *(f"--set={config}" for config in configs)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=WAIT_S)
    assert done.returncode == 1
    assert f"only {needed - 1} threads can run, and this node needs up to {needed}" in done.stderr
    assert "TasksMax" in done.stderr


@pytest.mark.long
@pytest.mark.parametrize("backend", BACKENDS)
def test_a_broker_serves_while_other_processes_have_taken_all_free_threads(group, start_cluster, binary, folder, backend):
    cluster = start_limited(start_cluster, binary, group.launcher, all_features(folder, backend))
    group.limit(1)
    CommandLine(cluster).create_topic("synced", f"--partitions {PARTITION_COUNT} --set flush.messages=1")
    write_synced(cluster, "synced", 2)
    use_tiered_topic(cluster)
    # The schema parser needs a process, but a change of the registry's config needs only the node's own client.
    schemas = registry.Registry(cluster)
    schemas.call("PUT", "/config", {"compatibility": "FULL"})
    status, answer = schemas.send("POST", "/subjects/first/versions", {"schema": registry.avro()})
    assert status >= 500 and "unavailable" in answer["message"]
    group.limit("max")
    use_registry_and_console(cluster)
    expect_unharmed(cluster, binary)


def test_token_keys_are_reloaded_while_no_thread_can_start(group, start_cluster, binary, folder):
    key_set, loads = TokenIssuer(folder).key_set.read_bytes(), []

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            loads.append(self.path)
            self.send_response(200)
            self.end_headers()
            self.wfile.write(key_set)

    with http.server.HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        oauth = {"jwks.endpoint.url": f"http://127.0.0.1:{server.server_port}/", "jwks.endpoint.refresh.ms": 100}
        oauth |= {"expected.issuer": "issuer", "expected.audience": "audience"}
        configs = ["sasl.enabled.mechanisms=OAUTHBEARER", *(f"sasl.oauthbearer.{name}={value}" for name, value in oauth.items())]
        cluster = start_limited(start_cluster, binary, group.launcher, configs, sasl=True)
        group.limit(1)
        before = len(loads)
        until("the keys are loaded again", lambda: len(loads) > before + 2 or "panicked" in cluster.path(1, "broker.log").read_text())
        expect_unharmed(cluster, binary)
        server.shutdown()


def test_a_command_that_gets_no_thread_works_or_says_so(group, start_cluster):
    cluster = start_cluster(1)
    group.limit(1)
    for command in ("topic create t", "cluster health --wait"):
        run(group.launcher, *command.split(), "-b", cluster.bootstrap)
    assert "cannot start a thread" in run(group.launcher, "produce", "t", "--file", "/dev/null", "-b", cluster.bootstrap, code=1)
