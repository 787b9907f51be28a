"""Starts a cluster with logins by each documented way, and tries every port of its network namespace without a login.

A new listener fails these tests until testkit/doors.py has a rule for it. tests/machines has the same check for Ansible.
"""

import json
import re
import shlex
import subprocess
import sys

import pytest
import yaml
from harness.certificates import Authority
from harness.secured import AUTHORIZER
from harness.suite import CACHE, CHECKOUT
from page_commands import commands, run_in_bash

SMALL = ["cores.pinned=false", "log.tail.cache.bytes=67108864"]
REGISTRY = "schema.registry.listener=127.0.0.1:8081"


def open_doors(lines, rules, binary, folder):
    check = f"{sys.executable} {CHECKOUT}/tests/testkit/doors.py {binary} {rules}"
    return json.loads(run_in_bash([*lines, check], binary, folder).stdout.splitlines()[-1])


def broker(configs, *flags):
    return shlex.join(["in_other_terminal", "corelog", "broker", *flags, *(f"--set={config}" for config in [*SMALL, *configs])])


def logins(folder):
    """Only what clients need."""
    (folder / "users").write_text("admin=password-of-admin\n")
    keystore = Authority(folder / "ca").issue("node").keystore
    return [f"ssl.keystore.location={keystore}", "sasl.enabled.mechanisms=SCRAM-SHA-512", f"sasl.scram.initial.users.file={folder}/users"]


def test_the_check_finds_each_open_port_of_a_plain_cluster_and_a_port_without_a_rule(binary, folder):
    configs = ["peer.listener=127.0.0.1:9093", "controller.quorum.voters=1@127.0.0.1:9093", "node.id=1", REGISTRY]
    configs += ["listeners=A://127.0.0.1:9092,B://127.0.0.1:9095", "listener.security.protocol.map=A:PLAINTEXT,B:PLAINTEXT"]
    found = open_doors([broker(configs, "--data=data")], "kafka=9092 peer=9093 admin=9644 registry=8081", binary, folder)
    assert found == ["admin 9644", "kafka 9092", "no rule for tcp 9095", "peer 9093", "registry 8081"]


@pytest.mark.long
def test_the_steps_of_the_security_page_leave_no_port_open(binary, folder):
    steps = (CHECKOUT / "docs/security.md").read_text().partition("\n## Set up a cluster\n")[2].partition("\n### 5.")[0]
    rules = "kafka=19091,19092,19093 peer=19191,19192,19193 admin=19641,19642,19643"
    assert open_doors(commands(steps), rules, binary, folder) == []


def test_the_secured_test_cluster_leaves_no_port_open(binary, folder):
    lines = ["scripts/cluster start cluster 2 --secure"]
    assert open_doors(lines, "kafka=9092,9095 peer=9093,9096 admin=9094,9097", binary, folder) == []


@pytest.mark.parametrize("protocol", ["SASL_SSL", *(pytest.param(name, marks=pytest.mark.long) for name in ("SASL_PLAINTEXT", "SSL"))])
def test_a_login_for_clients_closes_every_port_of_the_packages_single_node(protocol, binary, folder):
    configs = [*logins(folder), f"listeners={protocol}://127.0.0.1:9092", f"log.dirs={folder}/data", REGISTRY]
    if protocol == "SSL":
        configs += ["ssl.client.auth=required", f"ssl.truststore.location={folder}/ca/ca.crt"]
    else:
        # The registry keeps its schemas in a topic, so it needs a login itself.
        client = [f"security.protocol={protocol}", "sasl.mechanism=SCRAM-SHA-512", "sasl.username=admin", "sasl.password=password-of-admin"]
        (folder / "client").write_text("\n".join([*client, f"ssl.ca.location={folder}/ca/ca.crt"]))
        configs.append(f"admin.client.config={folder}/client")
    lines = [broker(configs, f"--config={CHECKOUT}/packaging/server.properties")]
    assert open_doors(lines, "kafka=9092 admin=9644 registry=8081", binary, folder) == []


def test_a_login_for_clients_closes_every_port_of_the_image(binary, folder):
    dockerfile = (CHECKOUT / "packaging/container/Dockerfile").read_text()
    configs = [*logins(folder), AUTHORIZER, f"log.dirs={folder}/data"]
    configs += ["listeners=SASL_SSL://0.0.0.0:9092", "advertised.listeners=SASL_SSL://127.0.0.1:9092"]
    own = [f"KAFKA_{name.upper().replace('.', '_')}={value}" for name, value in (config.split("=", 1) for config in configs)]
    _, *flags = json.loads(*re.findall(r"^CMD (.*)", dockerfile, re.MULTILINE))
    lines = [shlex.join(["export", *re.findall(r"^ENV (.*)", dockerfile, re.MULTILINE), *own]), broker([], *flags), "unset ${!KAFKA_*}"]
    assert open_doors(lines, "kafka=9092 admin=9644", binary, folder) == []


@pytest.mark.long
@pytest.mark.parametrize("tls", ["tls", ""], ids=["tls", "sasl alone"])
def test_the_rendered_chart_leaves_no_port_open(tls, binary, folder):
    """Runs the pod's own script and files. Their paths lead into `folder`, and the pod's name to loopback."""
    subprocess.run([CHECKOUT / "scripts/install-test-hosts", "helm"], check=True)
    values = "replicas=1,voters=1,sasl.secretName=sasl,schemaRegistry.enabled=true,external.enabled=true,external.hosts={localhost}"
    helm = [CACHE / "helm/bin/helm", "template", "corelog", CHECKOUT / "packaging/helm", f"--set={values},tls.secretName={tls}"]
    text = subprocess.run([*helm, "--show-only=templates/statefulset.yaml"], capture_output=True, text=True, check=True).stdout
    text = re.sub(r"corelog-0\.corelog-brokers[\w.]+|\$POD_NAME\.\$BROKER_DOMAIN", "localhost", text)
    objects = yaml.safe_load_all(re.sub(r"/(etc|run|var/lib)/corelog", rf"{folder}/\1", text))
    [pod] = (found["spec"]["template"] for found in objects if found["kind"] == "StatefulSet")
    for path in ("etc/chart", "etc/api", "run", "var/lib"):
        (folder / path).mkdir(parents=True)
    (folder / "etc/api/token").touch()
    for name, content in pod["metadata"]["annotations"].items():
        if name.startswith("files.corelog/"):
            (folder / "etc/chart" / name.partition("/")[2]).write_text(content)
    for name in filter(None, ["peer-tls", tls]):
        identity = Authority(folder / "etc" / name).issue("tls")
        (identity.authority.parent / "..data").symlink_to(".")
    [container] = pod["spec"]["containers"]
    variables = {entry["name"]: entry.get("value", "") for entry in container["env"]}
    variables |= {"POD_NAME": "corelog-0", "POD_IP": "127.0.0.1", "CORELOG_SASL_PASSWORD": "password-of-admin"}
    # Nothing listens there, and a broker starts while the API server is down.
    variables |= {"KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": "6443"}
    start = shlex.join(["in_other_terminal", "env", *(f"{name}={value}" for name, value in variables.items()), *container["command"]])
    lines = [start]
    for probe in (container[name]["httpGet"] for name in ("readinessProbe", "livenessProbe")):
        lines.append(f"curl -sSk --fail --retry 30 --retry-delay 1 -o /dev/null '{probe['scheme']}://127.0.0.1:9644{probe['path']}'")
    scheme = container["livenessProbe"]["httpGet"]["scheme"]
    lines.append(f"curl -sSk --fail -o /dev/null --user admin:password-of-admin {scheme}://127.0.0.1:9644/metrics")
    assert open_doors(lines, "kafka=9092,9094 peer=9093 admin=9644 registry=8081", binary, folder) == []
