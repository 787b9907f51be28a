"""No `helm` command stops writes or drops a replica unasked. These tests run on a real Kubernetes node, which needs root or sudo."""

import concurrent.futures
import json

import pytest
from harness import releases
from harness.certificates import Authority
from one_node import CHART, build_images, eventually, started_node
from release import TYPO, WITH_IO_URING, Release, chart_of

EARLIER_RELEASE = releases.PREVIOUS


@pytest.fixture(scope="class")
def node(optimized_binary, folder):
    perf = f"{optimized_binary}-perf"
    build_images(folder, new=(optimized_binary, perf), old=(releases.build(EARLIER_RELEASE), perf))
    with started_node(folder) as started:
        yield started


@pytest.fixture(scope="class")
def release(node):
    return Release(node, "mistakes")


def certificate_without_subject(release, folder):
    return Authority(folder / "ca").issue("peer", hosts=[release.host(0).replace("corelog-0", "*")], subject="/", purposes="serverAuth")


@pytest.mark.long
@pytest.mark.alone
@pytest.mark.sequence
@pytest.mark.timeout(2400)
class TestHelmMistakes:
    def test_a_release_of_the_earlier_chart_upgrades_under_load(self, release, folder):
        release.install(*WITH_IO_URING, "--set=image.tag=old,storage.size=5Gi,storage.volumes=2", chart=chart_of(EARLIER_RELEASE, folder))
        release.await_rollout()
        before, secret = release.uids(), release.get("secret/corelog-peer-tls")["data"]
        with release.audited_load("orders"):
            assert "log.retention.hour" in release.upgrade(TYPO, code=1)
            release.helm("rollback", "corelog")
            assert release.uids() == before and not release.terminating()
            release.upgrade("--set=image.tag=new", r"--set=config.log\.retention\.ms=9223372036854775807", "--wait")
            release.await_rollout()
        assert not set(before.values()) & set(release.uids().values())
        assert release.get("secret/corelog-peer-tls")["data"] == secret

    def test_values_with_which_no_broker_starts_are_refused_before_anything_changes(self, release, folder):
        release.put_certificate("foreign", certificate_without_subject(release, folder))
        before = release.uids(), release.get("statefulset/corelog")["spec"]
        for flag, named in [
            (TYPO, "log.retention.hour"),
            ("--set=config.cores=4000", "cores"),
            ("--set=tls.secretName=misspelled", '"misspelled" not found'),
            ("--set=seccomp.type=Unconfined,seccomp.installer.enabled=false", "PodSecurity"),
            ("--set=peerTls.secretName=foreign", "another CA"),
            ("--set=clusterDomain=other.local", "clusterDomain: cannot change"),
        ]:
            assert named in release.upgrade(flag, code=1).replace("\\", "")
        assert (release.uids(), release.get("statefulset/corelog")["spec"]) == before

    def test_an_upgrade_replaces_a_broken_pod_first_and_waits_until_it_is_ready(self, release):
        before, lock = release.uids(), release.volume(0) / ".lock"
        with release.audited_load("broken"), concurrent.futures.ThreadPoolExecutor() as pool:
            release.node.run("sh", "-c", f"rm {lock} && mkdir {lock}")
            release.break_pod(0)
            upgrade = pool.submit(release.upgrade, r"--set=config.num\.partitions=2", "--wait", "--timeout=10m")
            eventually("pod 0 is replaced", lambda: release.uids().get(0) not in (None, before[0]))
            eventually("the new pod fails too", lambda: "CrashLoopBackOff" in json.dumps(release.pods()[0]["status"]))
            assert not release.terminating() and [release.uids()[broker] for broker in (1, 2)] == [before[1], before[2]]
            advice = release.shell("corelog cluster health", broker=1, code=3)
            release.node.run("rmdir", lock)
            upgrade.result()
            assert not set(before.values()) & set(release.uids().values())
            release.await_rollout()
        assert "server.properties" not in release.get("configmap/corelog")["data"]
        assert f"kubectl -n {release.namespace} describe pod corelog-0" in advice and "systemctl" not in advice

    def test_the_procedure_for_larger_volumes_restarts_no_broker(self, release):
        before, size = release.uids(), {"spec": {"resources": {"requests": {"storage": "10Gi"}}}}
        with release.audited_load("larger"):
            assert "--cascade=orphan" in release.upgrade("--set=storage.size=10Gi", code=1)
            claims = release.kubectl("get", "pvc", "--selector=app.kubernetes.io/name=corelog,app.kubernetes.io/instance=corelog", "-oname")
            release.kubectl("patch", *claims.split(), f"--patch={json.dumps(size)}")
            release.kubectl("delete", "statefulset/corelog", "--cascade=orphan")
            release.upgrade("--set=storage.size=10Gi")
            release.upgrade("--set=replicas=4")
            release.await_rollout()
        assert before.items() < release.uids().items()
        assert [claim["spec"]["resources"] for claim in release.get("pvc")["items"]] == [size["spec"]["resources"]] * 8

    def test_a_scale_to_zero_does_not_wait_for_a_safe_stop(self, release):
        release.corelog("topic", "create", "strict", "--replication-factor=4", "--set=min.insync.replicas=4")
        release.shell("echo kept | corelog produce kept --create")
        release.kubectl("scale", "statefulset/corelog", "--replicas=0")
        eventually("the brokers stop", lambda: not release.pods())

    def test_a_reinstallation_must_use_all_claims_that_have_replicas(self, release):
        release.uninstall()
        assert "storage.volumes: would leave out the kept claims data-1-corelog-0" in release.install("--set=replicas=4", code=1)
        assert "replicas: would leave out the kept claims data-0-corelog-3" in release.install("--set=storage.volumes=2", code=1)

    def test_an_upgrade_repairs_an_installation_in_which_no_broker_starts(self, release):
        release.install("--set=replicas=4,storage.volumes=2", TYPO)
        eventually("a pod names the config", lambda: "log.retention.hour" in release.log(0))
        release.helm("upgrade", "corelog", CHART, "--reset-then-reuse-values", r"--set=config.log\.retention\.hour=null")
        release.await_rollout()
        release.corelog("topic", "delete", "strict")
        release.upgrade("--set=replicas=3")
        release.uninstall()

    def test_a_peer_certificate_without_a_subject_forms_the_cluster(self, release, folder):
        release.put_certificate("peers", certificate_without_subject(release, folder))
        # The claims of broker 3 are drained by now.
        release.install("--set=storage.volumes=2,peerTls.secretName=peers")
        release.await_rollout()
        assert release.corelog("consume", "kept", "--until-end") == "kept\n"

    def test_the_procedure_for_another_peer_ca_loses_nothing(self, release, folder):
        identity = certificate_without_subject(release, folder / "other")
        with release.audited_load("renewed"):
            for secret in ("peers", "other-peers"):
                release.put_certificate(secret, identity)
            eventually("all brokers reload", lambda: all("reloaded the TLS stores" in release.log(broker) for broker in range(3)))
            release.upgrade("--set=peerTls.secretName=other-peers")
            release.await_rollout()

    def test_pods_that_are_deleted_together_stop_one_at_a_time(self, release):
        with release.audited_load("together"):
            release.kubectl("delete", "pods", "--selector=app.kubernetes.io/component=broker", "--timeout=4m")
            release.await_rollout()
        pods = release.pods()
        for earlier, later in ((2, 1), (1, 0)):
            assert pods[earlier]["status"]["containerStatuses"][0]["state"]["running"]["startedAt"] <= pods[later]["status"]["startTime"]

    def test_deleting_the_namespace_does_not_wait_for_a_safe_stop(self, release):
        release.kubectl("delete", f"namespace/{release.namespace}", "--wait=false")
        eventually("the brokers stop", lambda: not release.pods())
