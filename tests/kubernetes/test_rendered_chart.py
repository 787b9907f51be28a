"""The output of `helm template` on a real Kubernetes node, which needs root or sudo: with `kubectl apply`, and in Argo CD's phases."""

import json

import pytest
import yaml
from one_node import CHART, build_images, eventually, started_node
from release import TYPO, Release, chart_of

EARLIER_CHART = "0a0d097a"
SHORT_DRAIN = "--set=scaling.drainWaitSeconds=45"


def render(release, *flags, chart=CHART):
    text = release.helm("template", "corelog", chart, f"--values={release.values}", "--skip-tests", *flags)
    return list(filter(None, yaml.safe_load_all(text)))


def apply(release, objects, *flags):
    """Returns the name of the first Job."""
    release.kubectl("apply", "--filename=-", *flags, stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))
    return next((f"job/{found['metadata']['name']}" for found in objects if found["kind"] == "Job"), None)


def await_job(release, job, outcome="succeeded"):
    """Returns the log of its first attempt."""
    ended = eventually(f"{job} ends", lambda: {"succeeded", "failed"} & release.get(job)["status"].keys())
    log = release.kubectl("logs", f"--selector=job-name={job.removeprefix('job/')}", "--tail=-1", "--ignore-errors", code=None)
    assert ended == {outcome}, log
    return log


def change(release, *flags, outcome="succeeded"):
    return await_job(release, apply(release, render(release, SHORT_DRAIN, *flags)), outcome)


def sync(release, *flags, outcome="succeeded"):
    """As Argo CD documents it: pre-upgrade hooks are PreSync hooks, also in the first sync, and their failure ends the sync."""
    objects = render(release, *flags)
    hooks = [found for found in objects if "pre-upgrade" in found["metadata"].get("annotations", {}).get("helm.sh/hook", "")]
    log = await_job(release, apply(release, hooks, "--server-side"), outcome)
    release.kubectl("delete", *(f"{hook['kind']}/{hook['metadata']['name']}" for hook in hooks))
    if outcome == "succeeded":
        await_job(release, apply(release, [found for found in objects if found not in hooks], "--server-side"))
    return log


def brokers_of(release, topic):
    replicas = release.replicas(topic)
    assert {len(of_partition) for of_partition in replicas} == {3}
    return set().union(*replicas)


def templates(release):
    return [pod["metadata"]["annotations"]["corelog/template"] for pod in release.pods().values()]


def await_three_ready_pods(release):
    eventually("three pods are ready", lambda: not release.terminating() and all(map(release.is_ready, range(3))))


@pytest.fixture(scope="class")
def node(optimized_binary, folder):
    build_images(folder, new=(optimized_binary, f"{optimized_binary}-perf"))
    with started_node(folder) as started:
        yield started


@pytest.fixture(scope="class")
def release(node):
    return Release(node, "applied")


@pytest.mark.long
@pytest.mark.alone
@pytest.mark.sequence
@pytest.mark.timeout(2400)
class TestRenderedChart:
    def test_the_objects_of_the_earlier_chart_upgrade_under_load(self, release, folder):
        await_job(release, apply(release, render(release, chart=chart_of(EARLIER_CHART, folder))))
        release.await_rollout()
        before, secret = release.uids(), release.get("secret/corelog-peer-tls")["data"]
        with release.audited_load("orders"):
            change(release)
        assert not set(before.values()) & set(release.uids().values())
        assert release.get("secret/corelog-peer-tls")["data"] == secret

    def test_a_removed_broker_moves_its_replicas_before_it_stops(self, release):
        before = release.uids()
        with release.audited_load("scaling"):
            change(release, "--set=replicas=4")
            assert brokers_of(release, "orders") | brokers_of(release, "scaling") == {0, 1, 2, 3}
            release.corelog("topic", "create", "single", "--partitions=4", "--replication-factor=1")
            release.shell(f"echo kept | corelog produce single --partition={release.replicas('single').index([3])}")
            change(release)
        assert brokers_of(release, "orders") | brokers_of(release, "scaling") == {0, 1, 2} and release.node_ids() == [0, 1, 2]
        assert release.corelog("consume", "single", "--until-end") == "kept\n" and release.uids() == before

    def test_a_removed_broker_returns_if_its_replicas_cannot_move(self, release):
        change(release, "--set=replicas=4")
        release.corelog("topic", "create", "wide", "--replication-factor=4")
        assert "has 4 pods, not 3" in change(release, "--no-hooks", outcome="failed")
        eventually("pod 3 is replaced", lambda: not release.terminating())
        release.await_rollout()
        assert sorted(release.replicas("wide")[0]) == [0, 1, 2, 3]
        release.corelog("topic", "delete", "wide")

    def test_the_replicas_of_a_removed_broker_that_is_down_are_copied_from_the_others(self, release):
        release.corelog("topic", "delete", "single")
        release.break_pod(3)
        release.kubectl("delete", "jobs", "--selector=app.kubernetes.io/component=settle")
        change(release)
        assert brokers_of(release, "orders") | brokers_of(release, "scaling") == {0, 1, 2} and release.node_ids() == [0, 1, 2]

    def test_after_a_mistake_all_pods_run_with_their_former_values(self, release):
        before = templates(release)
        with release.audited_load("mistakes"):
            for flag, named in [(TYPO, "log.retention.hour"), ("--set=voters=1,replicas=1", "voters: cannot change")]:
                assert named in change(release, flag, outcome="failed")
                await_three_ready_pods(release)
                assert templates(release) == before
            change(release)

    def test_a_broken_pod_is_replaced_before_a_healthy_broker_stops(self, release):
        before = templates(release)
        with release.audited_load("broken"):
            release.break_pod(0)
            change(release, r"--set=config.num\.partitions=2")
        pods = release.pods()
        assert sorted(pods, key=lambda broker: pods[broker]["metadata"]["creationTimestamp"]) == [0, 2, 1]
        assert not set(before) & set(templates(release))

    def test_deleting_the_stateful_set_does_not_wait_for_a_safe_stop(self, release):
        release.kubectl("delete", "statefulset/corelog")
        eventually("the brokers stop", lambda: not release.pods())

    def test_syncs_install_scale_and_refuse_mistakes(self, node):
        release, volumes = Release(node, "synced"), "--set=storage.volumes=2"
        sync(release, volumes, "--set=replicas=4")
        before, secret = release.uids(), release.get("secret/corelog-peer-tls")["data"]
        with release.audited_load("orders"):
            assert "log.retention.hour" in sync(release, volumes, TYPO, outcome="failed")
            assert "broker 3 has no replicas" in sync(release, volumes)
        assert release.node_ids() == [0, 1, 2] and release.uids().items() < before.items()
        assert release.get("secret/corelog-peer-tls")["data"] == secret

        release.kubectl("delete", "statefulset/corelog", "--cascade=foreground", "--timeout=4m")
        refusal = "storage.volumes: 1 would leave out the claim data-1-corelog-0"
        assert refusal in sync(release, outcome="failed")
        apply(release, render(release, "--no-hooks"))
        eventually("the broker refuses to start", lambda: refusal in release.log(0))
        release.kubectl("delete", f"namespace/{release.namespace}")
