"""What the Helm chart renders and refuses, without a cluster."""

import json
import re
import shutil
import subprocess

import pytest
import yaml
from harness.suite import CACHE, CHECKOUT
from one_node import CHART

pytestmark = pytest.mark.long
FIXED_USER = {"spec": {"securityContext": {"runAsUser": 10001}}}
USED_CLAIM = {"metadata": {"annotations": {"corelog/voters": "3"}}}


def objects(done, *kinds):
    assert done.returncode == 0, done.stderr
    return [found for found in yaml.safe_load_all(done.stdout) if found and found["kind"] in kinds]


@pytest.mark.timeout(600)
class TestChartValues:
    @pytest.fixture(scope="class")
    @staticmethod
    def helm():
        subprocess.run([CHECKOUT / "scripts/install-test-hosts", "helm"], check=True)

        def run(*arguments, values=None, chart=CHART):
            command = [CACHE / "helm/bin/helm", *arguments, chart, "--values=-"]
            return subprocess.run(command, input=json.dumps(values or {}), capture_output=True, text=True, env={"KUBECONFIG": "/dev/null"})

        return run

    def test_the_chart_passes_lint(self, helm):
        done = helm("lint", "--strict")
        assert done.returncode == 0, done.stdout

    @pytest.mark.parametrize(
        ("flags", "named"),
        [
            ("replica=3", "replica"),
            ("replicas=many", "replicas"),
            ("replicas=2", "replicas: must be at least voters"),
            ("replicas=null", "replicas"),
            ("voters=2", "voters"),
            ("storage.sise=1Gi", "sise"),
            ("storage.size=20GB", "size"),
            ("storage.volumes=0", "volumes"),
            ("seccomp.type=unconfined", "seccomp/type"),
            ("seccomp.installer.enabled=true", "seccomp.type=Localhost"),
            ("resources.limits.memory=null", "memory"),
            ("resources.limits.memory=512m", "limits/memory"),
            ("resources.limits.memory=4", "limits/memory"),
            ("resources.limits.cpu=2Gi", "limits/cpu"),
            ("perf.resources.requests.memory=256m", "requests/memory"),
            ("rack.nodeLabel=example.com/rack", "rack.source=node"),
            ("sasl.superUsers={User:ops}", "sasl.secretName"),
            ("resources.limit.cpu=1", "limit"),
            ("config.num.partitions=3", "config/num"),
            (r"config.node\.id=3", "config.node.id"),
            (r"config.log\.dirs=/data", "config.log.dirs"),
            ("exclusiveCores=true", "resources.requests.cpu"),
            ("external.enabled=true", "external.host"),
            ("external.enabled=true,external.hosts={a,b}", "external.hosts"),
            ("external.enabled=true,external.hosts={a,b,c}", "--set external.withoutLogin=true"),
            ("external.enabled=true,external.hosts={a,b,c},tls.secretName=t", "withoutLogin"),
            ("external.enabled=true,external.hosts={a,b,c},external.loadBalancerSourceRanges={10.0.0.0/8,::/0}", "withoutLogin"),
            ("external.enabled=true,external.type=NodePort,external.loadBalancerSourceRanges={10.0.0.0/8}", "withoutLogin"),
            ("tieredStorage.url=bucket", "tieredStorage/url"),
            ("tieredStorage.secretName=keys", "tieredStorage.url"),
            ("scaling.throttle=fast", "throttle"),
            ("podSecurityContext.runAsUserr=1", "runAsUserr"),
            ("podSecurityContext.fsGroup=staff", "fsGroup"),
            ("openShift=maybe", "openShift"),
            ("sasl.secretName=s,prometheus.podMonitor=true", "prometheus.podMonitor: would send the super user's password unencrypted"),
        ],
    )
    def test_a_mistake_is_refused_by_name(self, helm, flags, named):
        done = helm("template", "corelog", f"--set={flags}")
        assert done.returncode != 0 and named in done.stderr, done.stderr

    def test_configs_keep_their_digits_and_backslashes(self, helm):
        values = {"config": {"log.segment.bytes": 1 << 30, "log.dirs.high.watermark": 0.9, "a.flag": False, "a.rule": r"RULE:\d/$1/"}}
        lines = helm("template", "corelog", values=values).stdout.split()
        assert {"log.segment.bytes=1073741824", "log.dirs.high.watermark=0.9", "a.flag=false", r"a.rule=RULE:\\d/$1/"} <= set(lines)

    @pytest.mark.parametrize("profile", ["RuntimeDefault", "Localhost", "Unconfined"])
    def test_no_seccomp_type_sets_a_config_that_earlier_images_lack(self, helm, profile):
        text = helm("template", "corelog", f"--set=seccomp.type={profile}").stdout
        assert f"type: {profile}\n" in text and "io.backend" not in text

    def test_scaling_restarts_no_broker_and_a_config_change_does(self, helm):
        def pod(*flags):
            return helm("template", "corelog", "--show-only=templates/statefulset.yaml", *flags).stdout.split("  template:\n")[1]

        assert pod() == pod("--set=replicas=7") != pod(r"--set=config.num\.partitions=2")

    @pytest.mark.parametrize(("values", "turns_off"), [({}, False), ({"sasl": {"secretName": ""}}, True)])
    def test_acls_are_turned_off_only_with_the_logins_by_name(self, helm, values, turns_off):
        assert ("authorizer.class.name=\n" in helm("template", "corelog", values=values).stdout) == turns_off

    def test_prometheus_gets_a_job_that_the_rules_match_and_the_credentials(self, helm):
        values = {"prometheus": dict.fromkeys(["podMonitor", "rules", "dashboard"], True), "tls": {"secretName": "t"}}
        text = helm("template", "corelog", "--show-only=templates/prometheus.yaml", values=values | {"sasl": {"secretName": "s"}}).stdout
        for part in ('replacement: "corelog/default/corelog"', "scheme: https", "basicAuth", "CorelogPartitionsOffline", "corelog.json"):
            assert part in text

    @pytest.mark.parametrize(
        ("flags", "scheme", "logs_in"),
        [
            (r"sasl.secretName=s,config.admin\.security\.protocol=SASL_PLAINTEXT", "http", True),
            ("tls.secretName=t", "https", False),
            (r"tls.secretName=t,sasl.secretName=s,config.admin\.security\.protocol=PLAINTEXT", "http", False),
        ],
    )
    def test_prometheus_and_the_probes_follow_the_admin_listener(self, helm, flags, scheme, logs_in):
        done = helm("template", "corelog", f"--set=prometheus.podMonitor=true,{flags}")
        [endpoint] = objects(done, "PodMonitor")[0]["spec"]["podMetricsEndpoints"]
        assert (endpoint["scheme"], "basicAuth" in endpoint, len(objects(done, "Secret"))) == (scheme, logs_in, logs_in)
        [broker] = objects(done, "StatefulSet")[0]["spec"]["template"]["spec"]["containers"]
        assert broker["readinessProbe"]["httpGet"]["scheme"] == scheme.upper()
        [files] = (found["data"] for found in objects(done, "ConfigMap") if "perf.json" in found["data"])
        assert json.loads(files["perf.json"])["metrics_user"] == ("admin" if logs_in else "")

    def test_nothing_sends_the_super_users_password_unencrypted_by_default(self, helm):
        done = helm("template", "corelog", "--set=sasl.secretName=s")
        [files] = (found["data"] for found in objects(done, "ConfigMap") if "perf.json" in found["data"])
        perf = json.loads(files["perf.json"])
        assert (perf["broker_metrics"], perf["metrics_user"]) == ([], "")

    @pytest.mark.parametrize("flag", ["sasl.secretName=s", "external.withoutLogin=true", "external.loadBalancerSourceRanges={10.0.0.0/8}"])
    def test_a_login_or_one_value_admits_external_clients(self, helm, flag):
        done = helm("template", "corelog", f"--set=external.enabled=true,external.hosts={{a,b,c}},{flag}")
        assert [service["spec"].get("type") for service in objects(done, "Service")].count("LoadBalancer") == 3

    def test_each_load_balancer_gets_its_brokers_annotations(self, helm):
        external = {"enabled": True, "withoutLogin": True, "host": "k{id}.example", "annotations": {"dns": "k{id}.example"}}
        text = helm("template", "corelog", "--show-only=templates/services.yaml", values={"external": external}).stdout
        assert text.count("type: LoadBalancer") == 3 and '{"dns":"k2.example"}' in text

    def test_a_large_number_keeps_its_digits_or_is_refused_by_name(self, helm):
        configs = {"a.max": 2**63 - 1, "a.min": -(2**63), "a.round": 10**18, "a.exact": 2**53 - 1, "a.quoted": str(2**62 + 1)}
        lines = helm("template", "corelog", values={"config": configs}).stdout.split()
        assert {f"{name}={value}" for name, value in configs.items()} <= set(lines)
        for value in (2**53 + 1, -(2**62) - 1):
            assert "config.a.b: Helm rounds" in helm("template", "corelog", values={"config": {"a.b": value}}).stderr

    def test_an_empty_key_means_its_default_and_every_rendering_is_the_same(self, helm):
        defaults = yaml.safe_load((CHART / "values.yaml").read_text())
        sections = {name: value for name, value in defaults.items() if isinstance(value, dict)}
        outer = {name: None for name, value in defaults.items() if name in sections or value in ("", [])}
        inner = {name: {key: None for key, value in section.items() if value in ("", [], {})} for name, section in sections.items()}
        expected = helm("template", "corelog").stdout
        for values in (outer, inner, {"config": {"a.b": None}}):
            done = helm("template", "corelog", values=values)
            assert done.returncode == 0 and done.stdout == expected, done.stderr

    def test_a_parent_chart_switches_the_packaged_chart_on_and_off(self, helm, tmp_path):
        dependency = {"name": "corelog", "version": "*", "condition": "corelog.enabled"}
        parent = {"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": [dependency]}
        (tmp_path / "Chart.yaml").write_text(json.dumps(parent))
        subprocess.run([CACHE / "helm/bin/helm", "package", CHART, f"--destination={tmp_path}/charts"], check=True)
        for enabled in (True, False):
            done = helm("template", "shop", chart=tmp_path, values={"corelog": {"enabled": enabled, "config": None}})
            assert len(objects(done, "StatefulSet")) == enabled

    def test_the_installer_names_only_pull_secrets_of_its_own_namespace(self, helm):
        def secrets(**installer):
            values = {"image": {"pullSecrets": ["own"]}, "seccomp": {"type": "Localhost", "installer": {"enabled": True, **installer}}}
            [daemons] = objects(helm("template", "corelog", values=values), "DaemonSet")
            return [secret["name"] for secret in daemons["spec"]["template"]["spec"].get("imagePullSecrets", [])]

        assert (secrets(), secrets(namespace="default"), secrets(pullSecrets=["other"])) == ([], ["own"], ["other"])

    def test_without_lookup_a_changed_job_or_pod_gets_another_name(self, helm):
        specs = {}
        for flag in ("replicas=3", "replicas=4", "image.tag=next", "scaling.throttle=1MB"):
            for found in objects(helm("template", "a" * 37, f"--set={flag}"), "Job", "Pod"):
                name = found["metadata"]["name"]
                assert len(name) <= 63 and specs.setdefault(name, found["spec"]) == found["spec"]
        assert len(specs) == 4 * 2 + 2

    def test_the_jobs_get_only_the_rights_that_they_use(self, helm):
        roles = objects(helm("template", "corelog", "--set=restart.checkPod=false"), "Role")
        rights = {}
        for role in roles:
            granted = rights[role["metadata"]["name"]] = set()
            for rule in role["rules"]:
                assert "patch" not in rule["verbs"] or rule["resourceNames"]
                granted |= {f"{verb} {resource}" for verb in rule["verbs"] for resource in rule["resources"]}
        reads = {"get statefulsets", "list pods", "get persistentvolumeclaims"}
        assert rights["corelog-drain"] == reads | {"patch statefulsets"}
        assert not rights["corelog-settle"] & {"create pods", "list events"}

    def test_without_lookup_the_jobs_learn_which_features_are_neither_on_nor_off(self, helm):
        values = {"tls": {"secretName": ""}, "config": {"remote.storage.url": "s3://bucket"}}
        for job in objects(helm("template", "corelog", values=values), "Job"):
            [container] = job["spec"]["template"]["spec"]["containers"]
            assert {"name": "OMITTED_VALUES", "value": "sasl.secretName external.enabled"} in container["env"]

    def test_the_grace_period_covers_the_check_of_the_values(self, helm):
        [brokers] = objects(helm("template", "corelog", "--set=restart.canStopWaitSeconds=0,scaling.drainWaitSeconds=60"), "StatefulSet")
        assert brokers["spec"]["template"]["spec"]["terminationGracePeriodSeconds"] == 300 + 180

    @pytest.mark.parametrize(
        ("flags", "ids"),
        [
            ("", (10001, 10001, 10001)),
            ("--api-versions=security.openshift.io/v1", (None, None, None)),
            ("--set=openShift=true", (None, None, None)),
            ("--api-versions=security.openshift.io/v1 --set=openShift=false", (10001, 10001, 10001)),
            ("--set=podSecurityContext.runAsUser=null,podSecurityContext.runAsGroup=0,podSecurityContext.fsGroup=7", (None, 0, 7)),
        ],
    )
    def test_every_pod_gets_the_chosen_ids_and_none_on_openshift(self, helm, flags, ids):
        done = helm("template", "corelog", *flags.split())
        templates = [found["spec"]["template"] for found in objects(done, "StatefulSet", "Job")]
        pods = [*templates, *objects(done, "Pod"), json.loads(templates[-1]["metadata"]["annotations"]["files.corelog/check-pod.json"])]
        specs = [*(pod["spec"] for pod in pods), json.loads(objects(done, "ConfigMap")[0]["data"]["perf.json"])["pod"]]
        assert len(specs) == 6
        for context in (spec["securityContext"] for spec in specs):
            assert tuple(map(context.get, ("runAsUser", "runAsGroup", "fsGroup"))) == ids and context["runAsNonRoot"]
            assert None not in context.values()

    @pytest.mark.parametrize(
        ("found", "user"),
        [
            ({"StatefulSet": {"spec": {"template": FIXED_USER}, "status": {"replicas": 3}}}, 10001),
            ({"StatefulSet": {"spec": {"template": FIXED_USER}}, "PersistentVolumeClaim": USED_CLAIM}, 10001),
            ({"Pod": FIXED_USER, "PersistentVolumeClaim": USED_CLAIM}, 10001),
            ({"StatefulSet": {"spec": {"template": FIXED_USER}}, "PersistentVolumeClaim": {"metadata": {}}}, None),
            ({"StatefulSet": {"status": {"replicas": 3}}, "Pod": FIXED_USER, "PersistentVolumeClaim": USED_CLAIM}, None),
            ({"Pod": {"spec": {}}, "PersistentVolumeClaim": USED_CLAIM}, None),
        ],
        ids=["running", "stopped", "orphaned", "never admitted", "changing to assigned ids", "orphaned with assigned ids"],
    )
    def test_a_release_that_has_run_on_openshift_keeps_its_user(self, helm, tmp_path, found, user):
        chart = shutil.copytree(CHART, tmp_path / "chart")
        # A file stands in for the API server.
        (chart / "found.json").write_text(json.dumps(found))
        template = chart / "templates/_pods.tpl"
        stub = r'dig \1 dict (.Files.Get "found.json" | fromJson) -}}'
        template.write_text(re.sub(r'lookup "\S+" ("\w+") .* -}}', stub, template.read_text()))
        [brokers] = objects(helm("template", "corelog", "--api-versions=security.openshift.io/v1", chart=chart), "StatefulSet")
        assert brokers["spec"]["template"]["spec"]["securityContext"].get("runAsUser") == user

    @pytest.mark.parametrize("name", ["alerts.yml", "dashboard.json", "defaults.yaml", "seccomp.json"])
    def test_a_copy_of_the_chart_that_lacks_a_file_is_refused(self, helm, tmp_path, name):
        chart = shutil.copytree(CHART, tmp_path / "chart", ignore=shutil.ignore_patterns(name))
        assert f"lacks files/{name}" in helm("template", "corelog", chart=chart).stderr

    def test_an_orphaned_pod_is_not_pruned_and_keeps_its_own_annotations(self, helm):
        [brokers] = objects(helm("template", "corelog", values={"podAnnotations": {"team": "a"}}), "StatefulSet")
        annotations = brokers["spec"]["template"]["metadata"]["annotations"]
        assert {"argocd.argoproj.io/sync-options": "Prune=false", "team": "a"}.items() <= annotations.items()

    def test_naming_a_peer_secret_admits_no_further_certificate(self, helm):
        [brokers] = objects(helm("template", "corelog", "--set=peerTls.secretName=peers"), "StatefulSet")
        assert "peer.principals" not in brokers["spec"]["template"]["metadata"]["annotations"]["files.corelog/server.properties"]
