"""The image and the Helm chart on a real Kubernetes node, which needs root or sudo. packaging/helm/README.md says what it cannot cover."""

import contextlib
import json
import re
import sys

import pytest
from harness import releases
from harness.certificates import Authority
from harness.suite import CHECKOUT
from node import ADDRESS, NAME, ZONE
from one_node import CHART, build_images, eventually, started_node
from release import WITH_IO_URING, Release

EARLIER_RELEASE = releases.PREVIOUS
BACKLOG_MB, CATCH_UP_BYTES_PER_S = 60, 3_000_000
PASSWORD = 'a "pass\\word" $1'


@contextlib.contextmanager
def slow_follower(release, stop):
    """`stop` ends broker 2. In the block, that broker is back and is copying a backlog slowly."""
    throttle = f"follower.replication.throttled.rate={CATCH_UP_BYTES_PER_S}"
    release.corelog("topic", "create", "backlog", "--partitions=1", "--set=follower.replication.throttled.replicas=*")
    release.corelog("config", "alter", "--broker=2", f"--set={throttle}")
    release.kubectl("cordon", NAME)
    stop()
    eventually("the new pod waits for the node", lambda: release.pods().get(2, {}).get("status", {}).get("phase") == "Pending")
    release.shell(f"yes $(printf %0999d 0) | head -n {BACKLOG_MB * 1000} | corelog produce backlog")
    release.kubectl("uncordon", NAME)
    eventually("broker 2 serves clients", lambda: " ready: " in release.log(2))
    assert probe(release, 2, "/readyz") == "ready" and "not in sync" in probe(release, 2, "/readyz?in-sync")
    yield
    release.await_rollout()
    release.corelog("topic", "delete", "backlog")
    release.corelog("config", "alter", "--broker=2", f"--unset={throttle.partition('=')[0]}")


def probe(release, broker, path):
    return release.node.run("curl", "--silent", "--max-time", "5", f"http://{release.host(broker)}:9644{path}", code=None).strip()


def assert_others_run_until_broker_2_is_in_sync(release):
    def is_in_sync():
        # Once the probe has passed it stays so, and therefore it is read last.
        others = [probe(release, broker, "/readyz") for broker in (0, 1)]
        has_passed = probe(release, 2, "/readyz?in-sync") == "ready"
        assert has_passed or others == ["ready", "ready"]
        return has_passed

    eventually("broker 2 is in sync", is_in_sync)


def evict(release, broker, code=0):
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": f"corelog-{broker}"}}
    path = f"/api/v1/namespaces/{release.namespace}/pods/corelog-{broker}/eviction"
    return release.kubectl("create", f"--raw={path}", "--filename=-", stdin=json.dumps(eviction), code=code)


def restart_with_empty_volume(release, broker, index):
    release.kubectl("cordon", NAME)
    release.kubectl("delete", f"pod/corelog-{broker}")
    release.node.run("find", release.volume(broker, index), "-mindepth", "1", "-delete")
    release.kubectl("uncordon", NAME)
    eventually(f"broker {broker} is ready", lambda: release.is_ready(broker))


def run_perf(release, out, *arguments):
    script = [sys.executable, CHECKOUT / "scripts/kubernetes-perf", f"--namespace={release.namespace}", "--workers=2", f"--out={out}"]
    release.node.run(*script, "--", "run", *arguments, "--rate=1MB/s", "--duration=5s", "--producers=2", "--read-duration=0s")
    report = json.loads((out / "report.json").read_text())
    assert report["audit"]["outcome"] == "passed" and len(report["provenance"]["workers"]) == 2
    eventually("the script's pods are gone", lambda: not release.get("pods", "--selector=corelog/perf-run")["items"])


@pytest.fixture(scope="class")
def node(optimized_binary, folder):
    perf = f"{optimized_binary}-perf"
    build_images(folder, new=(optimized_binary, perf), old=(releases.build(EARLIER_RELEASE), perf))
    with started_node(folder) as started:
        yield started


@pytest.fixture(scope="class")
def release(node):
    return Release(node, "main")


@pytest.mark.long
@pytest.mark.alone
@pytest.mark.sequence
@pytest.mark.timeout(2400)
class TestOnOneNode:
    def test_the_earlier_release_installs_under_the_restricted_policy(self, release):
        release.install(*WITH_IO_URING, "--set=image.tag=old,scaling.refuseKubectlScale=true")
        release.await_rollout()
        assert [node["rack"] for node in json.loads(release.corelog("cluster", "describe", "--json"))["nodes"]] == [ZONE] * 3

    def test_an_upgrade_of_the_image_loses_nothing(self, release):
        with release.audited_load("upgrade"):
            release.upgrade("--set=image.tag=new")
            release.await_rollout()
        assert {pod["spec"]["containers"][0]["image"] for pod in release.pods().values()} == {"corelog:new"}
        assert {release.io_backend(broker) for broker in release.pods()} == {"io_uring"}

    def test_helm_test_runs_an_audited_load(self, release):
        assert re.search("audit.*passed", release.helm("test", "corelog", "--logs"), re.IGNORECASE)

    def test_the_peer_port_has_tls(self, release):
        handshake = release.node.run("openssl", "s_client", "-connect", f"{release.host(0)}:9093", code=None)
        assert "CN = corelog-peer" in handshake

    def test_preflight_pins_nothing_and_names_no_mount_of_the_runtime(self, release):
        report = release.shell("corelog preflight --data /var/lib/corelog")
        assert "not pinned" in report and "/etc/hosts" not in report
        assert "WARN discard" not in report or "volume of /var/lib/corelog " in report

    def test_a_rolling_restart_waits_for_a_slow_follower(self, release):
        before = release.uids()
        with release.audited_load("restart"), slow_follower(release, lambda: release.kubectl("rollout", "restart", "statefulset/corelog")):
            assert not any("deletionTimestamp" in pod["metadata"] for pod in release.pods().values())
            assert_others_run_until_broker_2_is_in_sync(release)
        assert not set(before.values()) & set(release.uids().values())

    def test_a_second_eviction_is_refused_and_a_deleted_pod_waits(self, release):
        before = release.uids()
        with release.audited_load("eviction"), slow_follower(release, lambda: evict(release, 2)):
            assert "disruption budget" in evict(release, 1, code=1)
            release.kubectl("delete", "pod/corelog-1", "--wait=false")
            assert_others_run_until_broker_2_is_in_sync(release)
            eventually("pod 1 is replaced", lambda: release.uids().get(1) not in (None, before[1]))

    def test_a_broker_with_an_emptied_volume_catches_up_and_votes_again(self, release):
        with release.audited_load("emptied"):
            restart_with_empty_volume(release, broker=1, index=0)
            release.corelog("cluster", "health", "--can-stop=0")
            release.await_rollout()
        assert list(release.volume(1).glob("upgrade-0/*.log"))

    def test_a_rollback_undoes_a_misspelled_config_that_no_hook_has_checked(self, release):
        before = release.uids()
        with release.audited_load("misspelled"):
            release.upgrade(r"--set=config.num\.partitionz=2", "--no-hooks")
            eventually("the pod names the config", lambda: "num.partitionz" in json.dumps(release.pods().get(2, {}).get("status")))
            release.restart_container(0)
            release.helm("rollback", "corelog")
            release.await_rollout()
        assert [release.uids()[broker] for broker in (0, 1)] == [before[0], before[1]]

    def test_what_would_break_the_cluster_is_refused(self, release):
        for value in ("voters=1", "storage.volumes=2", "peerTls.enabled=false"):
            assert f"{value.partition('=')[0]}: cannot change" in release.upgrade(f"--set={value}", code=1)
        assert "helm upgrade" in release.kubectl("scale", "statefulset/corelog", "--replicas=2", code=1)

    def test_scaling_moves_replicas_and_drops_none(self, release):
        def brokers():
            replicas = [replicas for topic in ("upgrade", "emptied", "scaling") for replicas in release.replicas(topic)]
            assert {len(of_partition) for of_partition in replicas} == {3}
            return set().union(*replicas)

        before = release.uids()
        with release.audited_load("scaling"):
            release.upgrade("--set=replicas=5")
            assert brokers() == {0, 1, 2, 3, 4}
            release.corelog("topic", "create", "wide", "--replication-factor=4")
            assert "too few brokers" in release.upgrade("--set=replicas=3", code=1)
            assert len(release.pods()) == 5
            release.corelog("topic", "delete", "wide")
            release.upgrade("--set=replicas=3")
            assert brokers() == {0, 1, 2} and release.node_ids() == [0, 1, 2]
            # The new broker gets the volume of the removed one.
            release.upgrade("--set=replicas=4")
            assert brokers() == {0, 1, 2, 3}
            release.helm("rollback", "corelog")
            assert brokers() == {0, 1, 2} and release.node_ids() == [0, 1, 2]
            release.await_rollout()
        assert release.uids() == before

    def test_perf_runs_with_worker_pods_and_its_report_sizes_a_cluster(self, release, folder, optimized_binary):
        run_perf(release, folder / "report", "1-topic-16-partitions-1kb", "--replication-factor=3", "--acks=all")
        plan = ("--disk-rate=500MB/s", "--ingest=1MB/s", "--disk-space=10TB")
        assert "Brokers needed" in release.node.run(f"{optimized_binary}-perf", "size", "--details", f"--from={folder}/report", *plan)
        assert "MB/s" in release.shell("corelog-perf baseline --dir /var/lib/corelog --baseline-seconds 100ms --baseline-bytes 16MiB")

    def test_an_uninstallation_does_not_wait_for_brokers_that_never_return(self, release):
        release.uninstall()

    def test_the_default_profile_gets_epoll_and_no_upgrade_loses_io_uring_unasked(self, node):
        release = Release(node, "seccomp", policy="privileged")
        notes = release.helm("install", "corelog", CHART, "--set=replicas=1,voters=1,image.tag=new,image.pullPolicy=Never")
        assert "rack.source=node" in notes
        release.await_rollout()
        assert release.io_backend(0) == "epoll" and "seccomp.type=Localhost" in release.log(0)
        assert re.search("audit.*passed", release.helm("test", "corelog", "--logs"), re.IGNORECASE)
        release.shell("echo kept | corelog produce orders --create")
        for flags in (["--set=seccomp.type=Unconfined"], WITH_IO_URING):
            release.upgrade(*flags)
            release.await_rollout()
            assert release.io_backend(0) == "io_uring"
        default_profile = "--set=seccomp.type=RuntimeDefault,seccomp.installer.enabled=false"
        assert "may lose io_uring" in release.upgrade(default_profile, code=1)
        release.upgrade(default_profile, r"--set=config.io\.backend=auto")
        release.await_rollout()
        assert release.io_backend(0) == "epoll" and release.corelog("consume", "orders", "--until-end").strip() == "kept"
        release.uninstall()

    def test_tls_logins_node_ports_racks_tiering_and_the_registry_work_together(self, node, folder):
        release, authority = Release(node, "secure"), Authority(folder / "ca")

        def issue_certificate(name):
            identity = authority.issue(name, hosts=[release.host(0).replace("corelog-0", "*"), ADDRESS])
            release.put_certificate("tls", identity)
            return identity.authority

        ca = issue_certificate("first")
        release.put_secret("sasl", {"password": PASSWORD, "users.properties": "shop=shop-password\n"})
        release.put_secret("store", {"AWS_REGION": "test-region"})
        claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
        metadata = {"name": "store", "namespace": release.namespace}
        node.create({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": claim})
        values = {
            "tls": {"secretName": "tls"},
            "sasl": {"secretName": "sasl"},
            "rack": {"source": "node", "nodeLabel": "kubernetes.io/hostname"},
            "external": {"enabled": True, "type": "NodePort"},
            "schemaRegistry": {"enabled": True},
            "tieredStorage": {"url": "file:///store", "secretName": "store"},
            "extraVolumes": [{"name": "store", "persistentVolumeClaim": {"claimName": "store"}}],
            "extraVolumeMounts": [{"name": "store", "mountPath": "/store"}],
        }
        (folder / "secure.json").write_text(json.dumps(values))
        release.install(*WITH_IO_URING, f"--values={folder}/secure.json")
        release.await_rollout()
        forgetful = ("upgrade", "corelog", CHART, f"--values={release.values}", *WITH_IO_URING)
        turned_off = {"tls.secretName": "", "sasl.secretName": "", "external.enabled": "false", "tieredStorage.url": ""}
        assert set(re.findall(r"(\S+): is in use", release.helm(*forgetful, code=1))) == set(turned_off)
        release.helm(*forgetful, "--dry-run=server", *(f"--set={name}={value}" for name, value in turned_off.items()))
        release.upgrade(r"--set=config.num\.partitions=2")
        release.await_rollout()
        assert release.shell("printenv AWS_REGION") == "test-region\n"
        release.helm("test", "corelog")
        (folder / "driver.yaml").write_text("replicationFactor: 3\n")
        run_perf(release, folder / "secure-report", "--driver", folder / "driver.yaml")

        def outside(*arguments, user="admin", password=PASSWORD, **options):
            login = [f"--bootstrap={ADDRESS}:31091", f"--tls-ca={ca}", f"--sasl-username={user}"]
            return node.run("env", f"CORELOG_SASL_PASSWORD={password}", folder / "images/new/out/corelog", *arguments, *login, **options)

        nodes = json.loads(outside("cluster", "describe", "--json"))["nodes"]
        assert [(broker["client"], broker["rack"]) for broker in nodes] == [(f"{ADDRESS}:{31090 + number}", NAME) for number in range(3)]
        outside("topic", "create", "tiered", "--partitions=3", "--set=remote.storage.enable=true", "--set=local.retention.ms=1000")
        for partition in range(3):
            outside("produce", "tiered", f"--partition={partition}", stdin="record\n")
        eventually("a segment is uploaded", lambda: release.shell("find /store -name '*.log'"))
        assert outside("consume", "tiered", "--until-end") == "record\n" * 3
        assert "AUTHORIZATION_FAILED" in outside("topic", "create", "denied", user="shop", password="shop-password", code=None)

        def https(port, path, *flags):
            return node.run("curl", "--silent", "--cacert", ca, *flags, f"https://{release.host(1)}:{port}{path}")

        assert "needs a login" in https(9644, "/metrics") and "corelog_shards" in https(9644, "/metrics", "--user", f"admin:{PASSWORD}")
        assert https(8081, "/subjects", "--user", f"admin:{PASSWORD}").strip() == "[]"

        before, handshake = release.uids(), ("openssl", "s_client", "-connect", f"{ADDRESS}:31090")
        issue_certificate("renewed")
        eventually("the new certificate is in use", lambda: "CN = renewed" in node.run(*handshake, code=None))
        assert release.uids() == before
        release.uninstall()

    def test_a_broker_spreads_its_partitions_over_several_volumes_and_replaces_an_emptied_one(self, node):
        release = Release(node, "volumes")
        release.install(*WITH_IO_URING, "--set=storage.volumes=2")
        release.await_rollout()
        with release.audited_load("orders"):
            release.kubectl("rollout", "restart", "statefulset/corelog")
            release.await_rollout()
            # Volume 0 also holds the metadata log.
            for index in range(2):
                restart_with_empty_volume(release, broker=1, index=index)
                release.await_rollout()
        assert all(list(release.volume(0, index).glob("orders-*")) for index in range(2))
        release.uninstall()
