"""scripts/machines and its playbooks, against real sshd processes in namespaces. These tests need root or sudo."""

import os
import pathlib
import subprocess
import sys

import pytest
from harness import releases
from harness.suite import CHECKOUT

AS_ROOT = [] if os.geteuid() == 0 else ["sudo", "--non-interactive"]
# When the first process of a pid namespace exits, the kernel ends all others, and with them the hosts' mounts and links.
NAMESPACES = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
HERE = pathlib.Path(__file__).parent


@pytest.fixture(scope="class")
def packages(optimized_binary, folder):
    for name, broker, formats in (("new", optimized_binary, []), ("old", releases.build(releases.PREVIOUS), ["--only", "deb"])):
        (binaries := folder / f"{name}-binaries").mkdir()
        (binaries / "corelog").symlink_to(broker)
        (binaries / "corelog-perf").symlink_to(f"{optimized_binary}-perf")
        command = [CHECKOUT / "scripts/package", "--binaries", binaries, "--out", folder / name, "--gzip-level", "1", *formats]
        subprocess.run(command, check=True)
    return folder


def check_rule(rule, site, packages):
    site.mkdir()
    python = ["env", f"PYTHONPATH={CHECKOUT / 'scripts'}:{CHECKOUT / 'tests'}", sys.executable, "-B"]
    try:
        assert subprocess.run([*AS_ROOT, *NAMESPACES, *python, HERE / "machine_checks.py", rule, site, packages]).returncode == 0
    finally:
        subprocess.run([*AS_ROOT, "rm", "-rf", site], check=True)


@pytest.mark.long
@pytest.mark.alone
@pytest.mark.timeout(2400)
class TestMachines:
    @pytest.mark.parametrize(
        "rule",
        [
            "one_unsuitable_host_stops_the_run_before_any_host_changes",
            "each_missing_firewall_rule_is_named_before_any_host_changes",
            "no_broker_starts_on_the_root_volume_or_a_bare_mount_point_unasked",
            "a_reproduction_survives_its_kills_and_restores_the_hosts",
            "an_interrupted_reproduction_removes_only_what_it_created",
            "a_reproduction_whose_broker_cannot_start_restores_the_hosts",
            "clean_removes_what_a_killed_reproduction_left",
            "a_second_deployment_changes_nothing_and_no_reproduction_touches_it",
            "a_deployment_undoes_a_bad_config_without_stopping_a_broker_that_is_needed",
            "a_rolling_upgrade_stops_at_an_unhealthy_broker_and_loses_nothing",
            "a_deployment_needs_logins_and_then_has_no_open_port",
            "a_cluster_without_peer_tls_gets_it_one_broker_at_a_time",
        ],
    )
    def test_on_ssh_hosts(self, rule, packages):
        check_rule(rule, packages / rule, packages)
