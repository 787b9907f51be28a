"""What the Helm chart renders and refuses, without a cluster."""

import json
import subprocess

import pytest
from harness.suite import CACHE, CHECKOUT
from one_node import CHART

pytestmark = pytest.mark.long


@pytest.mark.timeout(600)
class TestChartValues:
    @pytest.fixture(scope="class")
    @staticmethod
    def helm():
        subprocess.run([CHECKOUT / "scripts/install-test-hosts", "helm"], check=True)

        def run(*arguments, values=None):
            command = [CACHE / "helm/bin/helm", *arguments, CHART, "--values=-"]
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
            ("tieredStorage.url=bucket", "tieredStorage/url"),
            ("tieredStorage.secretName=keys", "tieredStorage.url"),
            ("scaling.throttle=fast", "throttle"),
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

    def test_prometheus_gets_a_job_that_the_rules_match_and_the_credentials(self, helm):
        values = {"prometheus": dict.fromkeys(["podMonitor", "rules", "dashboard"], True), "tls": {"secretName": "t"}}
        text = helm("template", "corelog", "--show-only=templates/prometheus.yaml", values=values | {"sasl": {"secretName": "s"}}).stdout
        for part in ('replacement: "corelog/default/corelog"', "scheme: https", "basicAuth", "CorelogPartitionsOffline", "corelog.json"):
            assert part in text

    def test_each_load_balancer_gets_its_brokers_annotations(self, helm):
        external = {"enabled": True, "host": "k{id}.example", "annotations": {"dns": "k{id}.example"}}
        text = helm("template", "corelog", "--show-only=templates/services.yaml", values={"external": external}).stdout
        assert text.count("type: LoadBalancer") == 3 and '{"dns":"k2.example"}' in text
