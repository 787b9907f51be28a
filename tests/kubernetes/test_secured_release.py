"""Mistakes with the certificate, the login and the kept claims of a release, on a real Kubernetes node, which needs root or sudo."""

import json
import re

import pytest
from harness.certificates import Authority
from one_node import CHART, build_images, eventually, started_node
from release import SMALL, Release, chart_of

EARLIER_CHART = "0a0d097a"
SECURED = "--set=tls.secretName=tls,sasl.secretName=sasl,sasl.username=root"
SINGLE = {"replicas": 1, "voters": 1}


def apply_as_in_readme(release, values, code):
    [commands] = re.findall(r"```sh\n(helm template.*?)```", (CHART / "README.md").read_text(), re.DOTALL)
    (release.node.folder / "values.yaml").write_text(json.dumps(SMALL | values))
    script = commands.replace("packaging/helm", str(CHART))
    return release.node.run("env", f"NAMESPACE={release.namespace}", "bash", "-c", script, code=code)


def is_drained(release, broker):
    return "corelog/drained" in release.get(f"pvc/data-0-corelog-{broker}")["metadata"]["annotations"]


@pytest.fixture(scope="class")
def node(optimized_binary, folder):
    build_images(folder, new=(optimized_binary, f"{optimized_binary}-perf"))
    with started_node(folder) as started:
        yield started


@pytest.fixture(scope="class")
def release(node):
    return Release(node, "secured")


@pytest.mark.long
@pytest.mark.alone
@pytest.mark.sequence
@pytest.mark.timeout(2400)
class TestSecuredRelease:
    def test_it_installs_with_a_peer_certificate_without_a_subject(self, release, folder):
        authority, hosts = Authority(folder / "ca"), [release.host(0).replace("corelog-0", "*")]
        release.put_certificate("tls", authority.issue("tls", hosts=hosts))
        release.put_certificate("other-host", authority.issue("other", hosts=["other.example"]))
        release.put_certificate("peers", Authority(folder / "peer-ca").issue("peer", hosts=hosts, subject="/"))
        release.put_secret("sasl", {"password": "first-password"})
        release.put_secret("other-password", {"password": "other-password"})
        release.install(SECURED, "--set=replicas=4,peerTls.secretName=peers")
        release.await_rollout()
        assert "peer.principals=User:DNS:" in release.shell("cat /proc/1/cmdline")
        release.shell("echo kept | corelog produce kept --create")

    def test_a_wrong_certificate_or_login_is_refused(self, release):
        before = release.uids()
        assert "tls.secretName: the certificate is not valid" in release.upgrade("--set=tls.secretName=other-host", code=1)
        for value in ("sasl.username=admin", "sasl.secretName=other-password"):
            assert "refuse this login" in release.upgrade(f"--set={value}", code=1)
        assert release.uids() == before and not release.terminating()

    def test_a_scale_down_needs_no_rights_of_the_check_pod(self, release):
        release.upgrade("--set=replicas=3,restart.checkPod=false")
        assert release.node_ids() == [0, 1, 2] and is_drained(release, 3)

    def test_a_repair_keeps_the_partition_of_a_canary(self, release):
        before, strategy = release.uids(), {"type": "RollingUpdate", "rollingUpdate": {"partition": 1}}
        release.kubectl("patch", "statefulset/corelog", f"--patch={json.dumps({'spec': {'updateStrategy': strategy}})}")
        release.break_pod(1)
        release.upgrade(r"--set=config.num\.partitions=2,restart.checkPod=true")
        assert release.get("statefulset/corelog")["spec"]["updateStrategy"] == strategy
        assert dict(before.items() & release.uids().items()) == {0: before[0]}
        assert release.corelog("consume", "kept", "--until-end") == "kept\n"

    def test_a_reinstallation_needs_the_voters_and_a_broker_that_has_returned(self, release):
        release.kubectl("scale", "statefulset/corelog", "--replicas=4")
        eventually("broker 3 is ready", lambda: release.is_ready(3))
        release.uninstall()
        assert "would leave out the kept claims data-0-corelog-3" in release.install(SECURED, code=1)
        assert "voters: cannot change from '3'" in release.install(SECURED, "--set=replicas=4,voters=1", code=1)

    def test_forgotten_tiering_of_the_earlier_chart_is_refused_on_every_route(self, node, folder):
        release, single, url = Release(node, "forgetful"), "--set=replicas=1,voters=1", "file:///run/corelog"
        release.install(single, f"--set=tieredStorage.url={url}", chart=chart_of(EARLIER_CHART, folder))
        release.await_rollout()
        forgetful, refusal = ("upgrade", "corelog", CHART, f"--values={release.values}", single), "tieredStorage.url: is in use"
        assert refusal in release.helm(*forgetful, code=1)
        release.kubectl("delete", "statefulset/corelog", "--cascade=orphan")
        assert refusal in release.helm(*forgetful, code=1)
        assert refusal in apply_as_in_readme(release, SINGLE, code=1)
        assert not release.get("statefulsets")["items"]
        apply_as_in_readme(release, SINGLE | {"tieredStorage": {"url": url}}, code=0)
        release.kubectl("wait", "jobs", "--selector=app.kubernetes.io/component=settle", "--for=condition=complete", "--timeout=4m")
        assert refusal in apply_as_in_readme(release, SINGLE | {"podLabels": {"another": "job"}}, code=1)
        release.kubectl("delete", f"namespace/{release.namespace}", "--wait=false")
