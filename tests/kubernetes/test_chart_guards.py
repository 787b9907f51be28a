"""What the scripts of the chart refuse and wait for, with stubs instead of a cluster."""

import pytest
from harness.certificates import Authority
from stubbed_pod import DOMAIN, FIRST_CLAIM, PODS, STATEFUL_SET, StubbedPod, broker_pod, rolling, stateful_set

pytestmark = pytest.mark.long

INTERNAL, EXTERNAL, OTHER = f"*.{DOMAIN}", "127.0.0.2", "other.invalid"
KEPT = '"argocd.argoproj.io/sync-options":"Prune=false,Delete=false"'
APPLIED = {"rendering": "new", "template": "new", "checked": "new"}


@pytest.fixture
def pod(tmp_path):
    return StubbedPod(tmp_path)


@pytest.mark.parametrize(
    ("running", "new", "code"),
    [
        ([INTERNAL], [OTHER], 1),
        ([INTERNAL, EXTERNAL], [INTERNAL], 1),
        (None, [OTHER], 1),
        (None, [EXTERNAL], 0),
        ([INTERNAL], [INTERNAL, OTHER], 0),
        ([OTHER], [OTHER], 0),
    ],
)
def test_the_certificate_for_clients_keeps_its_advertised_hosts(pod, running, new, code):
    authority = Authority(pod.folder / "ca")
    pod.mount("tls", authority.issue("new", hosts=new))
    if running:
        pod.mount("running-tls", authority.issue("running", hosts=running))
    error = pod.run("start-broker.sh", "check", code=code, EXTERNAL_TYPE="NodePort", EXTERNAL_PORT="1", NODE_IP=EXTERNAL)
    assert ("tls.secretName" in error) == bool(code)


@pytest.mark.parametrize(("subject", "configs", "is_added"), [("/", "", True), ("/CN=a", "", False), ("/", "peer.principals=", False)])
def test_only_a_peer_certificate_without_a_subject_admits_nodes_by_host(pod, subject, configs, is_added):
    pod.mount("peer-tls", Authority(pod.folder / "ca").issue("peer", subject=subject))
    pod.write("etc/chart/server.properties", configs)
    pod.run("start-broker.sh")
    assert bool(pod.calls(f"peer.principals=User:DNS:{INTERNAL}")) == is_added


@pytest.mark.parametrize(("error", "code"), [("the SASL login failed: wrong", 1), ("unknown CA", 0)])
def test_only_a_rejected_login_refuses_the_change(pod, error, code):
    pod.serve({STATEFUL_SET: stateful_set(), PODS: [broker_pod(0, SUPER_USER="root")]})
    stub = f"[[ $CORELOG_BOOTSTRAP != corelog-0.* ]] || {{ echo {error} >&2; exit 1; }}"
    assert error in pod.run("upgrade.sh", "drain", corelog=stub, code=code, CORELOG_SASL_PASSWORD="new")


def test_a_job_prints_once_why_the_cluster_does_not_answer(pod):
    objects = {STATEFUL_SET: stateful_set(**APPLIED), PODS: [], "test/jobs": {"items": []}}
    pod.serve(objects)
    pod.serve(objects, after_pause=1)
    error = pod.run("upgrade.sh", "settle", corelog="echo the reason >&2; false", code=1, IS_HOOK="false", GENERATED_SECRET="")
    assert error.count("the reason") == 1 and len(pod.calls("describe")) == 2


@pytest.mark.parametrize("value", ["tls.secretName", "sasl.secretName", "external.enabled", "tieredStorage.url"])
def test_a_value_may_be_left_out_only_if_the_running_pod_does_not_use_it(pod, value):
    pod.serve({PODS: [broker_pod(0)]})
    pod.run("upgrade.sh", "drain", OMITTED_VALUES=value)
    running = broker_pod(0, properties="a=b\nremote.storage.url=s3://a\n", SUPER_USER="admin", EXTERNAL_TYPE="NodePort")
    running["spec"]["volumes"] = [{"name": "tls", "secret": {"secretName": "tls"}}]
    pod.serve({PODS: [running]})
    assert f"{value}: is in use" in pod.run("upgrade.sh", "drain", code=1, OMITTED_VALUES=value)


def test_other_voters_than_on_the_kept_claim_are_refused_without_a_pod(pod):
    refusal = "voters: cannot change from '1'"
    pod.serve({FIRST_CLAIM: {"metadata": {"annotations": {"corelog/voters": "1"}}}, PODS: []})
    assert refusal in pod.run("upgrade.sh", "drain", code=1)
    pod.serve({STATEFUL_SET: stateful_set(**APPLIED)})
    assert refusal in pod.run("upgrade.sh", "settle", code=1)
    assert refusal in pod.run("start-broker.sh", code=2)
    assert not pod.calls("PATCH")


def test_a_starting_broker_is_no_longer_drained_and_needs_no_api_server(pod):
    pod.run("start-broker.sh", POD_NAME="corelog-3")
    pod.run("start-broker.sh", KUBERNETES_SERVICE_HOST="")
    undrained = 'PATCH persistentvolumeclaims/data-0-corelog-3 {"metadata":{"annotations":{"corelog/drained":null}}}'
    assert pod.calls("PATCH") == [undrained, *pod.calls(KEPT)]
    assert len(pod.calls("broker --config")) == 2


def protected_claims(pod):
    return [call.split()[1].removeprefix("persistentvolumeclaims/") for call in pod.calls(KEPT)]


def test_a_starting_broker_protects_each_of_its_claims_from_pruning(pod):
    pod.write("second/log", "")
    pod.run("start-broker.sh", POD_NAME="corelog-3", LOG_DIRS="data,second")
    assert protected_claims(pod) == ["data-0-corelog-3", "data-1-corelog-3"]


def test_a_change_protects_the_claims_of_stopped_and_removed_brokers_from_pruning(pod):
    claims = [f"data-{volume}-corelog-{broker}" for broker in (0, 2, 3, 4) for volume in (0, 1)]
    pod.serve({f"persistentvolumeclaims/{claim}": {"metadata": {"name": claim}} for claim in claims})
    pod.serve({STATEFUL_SET: stateful_set(**APPLIED, **{"storage.volumes": "2"}), PODS: []})
    pod.run("upgrade.sh", "settle", VOLUMES="2")
    assert set(claims) <= set(protected_claims(pod))


@pytest.mark.parametrize(
    ("minor", "other", "pauses"),
    [
        ("25", broker_pod(0), ["sleep 30"]),
        ("33+", broker_pod(0), ["sleep 30"]),
        ("34", broker_pod(0), []),
        ("33", broker_pod(0, "new"), []),
        ("33", broker_pod(0, ready=False), []),
        (None, broker_pod(0), []),
    ],
)
def test_a_new_pod_pauses_only_a_rollout_that_kubernetes_does_not_pause(pod, minor, other, pauses):
    objects = {STATEFUL_SET: stateful_set(), PODS: [other, broker_pod(1, "new", ready=False)]}
    pod.serve(objects | ({"version": {"major": "1", "minor": minor}} if minor else {}))
    pod.serve(objects, after_pause=1)
    pod.run("pace-rollout.sh", POD_NAME="corelog-1")
    assert pod.calls("sleep") == pauses


@pytest.mark.parametrize(("limit_s", "partition"), [("0", 0), ("60", 2)])
def test_a_pod_without_a_wait_or_a_canary_still_waits_for_the_check_of_the_values(pod, limit_s, partition):
    pod.serve({STATEFUL_SET: stateful_set(rolling(partition), template="new", **{"checked-by": "job"}), PODS: [broker_pod(2)]})
    pod.serve({STATEFUL_SET: stateful_set(**APPLIED)}, after_pause=2)
    pod.run("await-can-stop.sh", limit_s, "", POD_NAME="corelog-2")
    assert len(pod.calls("sleep")) == 2


def test_a_hold_lasts_until_the_repaired_pod_stays_ready_and_then_restores_the_canary(pod):
    def pods(**first):
        return {PODS: [broker_pod(0, "new", **first), broker_pod(1), broker_pod(2, "new")]}

    pod.serve({STATEFUL_SET: stateful_set({"type": "OnDelete"}, partition="2", **APPLIED)} | pods())
    for pause, state in enumerate([pods(ready=False, since="1"), pods(since="2"), pods(since="3"), pods(since="3")], 1):
        pod.serve(state, after_pause=pause)
    pod.run("upgrade.sh", "settle")
    *pauses, resumption = pod.calls("sleep", "RollingUpdate")
    assert pauses == ["sleep 30", "sleep 2", "sleep 30", "sleep 30"] and '{"partition":2}' in resumption


def test_the_objects_of_the_chart_of_0_3_0_are_refused_before_anything_changes(pod):
    pod.serve({STATEFUL_SET: stateful_set(template=""), PODS: [broker_pod(broker) for broker in range(3)]})
    assert "needs a full stop" in pod.run("upgrade.sh", "drain", code=1)
    assert not pod.calls("PATCH")


def test_a_refusal_keeps_the_partition_of_a_canary(pod):
    pod.serve({STATEFUL_SET: stateful_set(rolling(2), rendering="new", template="new"), PODS: [broker_pod(broker) for broker in range(3)]})
    pod.run("upgrade.sh", "settle", code=1, VOTERS="1")
    pod.serve({STATEFUL_SET: stateful_set(rolling(64), partition="2", **APPLIED)})
    pod.run("upgrade.sh", "settle")
    refusal, resumption = pod.calls("RollingUpdate")
    assert '"corelog/partition":"2"' in refusal and '{"partition":2}' in resumption
