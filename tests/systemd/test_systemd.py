"""The Debian package, its unit and the playbooks under a real systemd. Building the guest's disk needs root or sudo."""

import contextlib
import json
import os
import re
import subprocess
import sys

import pytest
from guest import ADDRESS, DATA, Guest, eventually
from harness.suite import CACHE, CHECKOUT

PLAYBOOKS = CHECKOUT / "packaging/ansible"
SECRET = 'a "key" with $HOME, `id`, %n, a \\ and\na second line'
CONFIGS = {"log.tail.cache.bytes": 64 << 20, "log.journal.bytes": 16 << 20, "schema.registry.listener": "127.0.0.1:8081"}
# Emulation is slow.
CONFIGS |= {"broker.session.timeout.ms": 20000, "log.dirs.hang.timeout.ms": 60000, "offsets.topic.num.partitions": 1}
CLIENT = f"--bootstrap {ADDRESS}:9092 --timeout 2m"


class Site:
    def __init__(self, guest, folder, package):
        self.guest, self.folder, self.package = guest, folder, package

    def inventory(self, configs):
        host = {"ansible_ssh_common_args": f"-F {self.guest.ssh_config}", "ansible_python_interpreter": "/usr/bin/python3"}
        host |= {"corelog_address": ADDRESS, "corelog_data_dir": DATA, "corelog_allow_stop": ["single_replica", "quorum_loss"]}
        host |= {"corelog_without_login": True}
        host |= {"corelog_configs": CONFIGS | configs, "corelog_environment": {"AWS_SECRET_ACCESS_KEY": SECRET}}
        (path := self.folder / "inventory.yml").write_text(json.dumps({"brokers": {"hosts": {"guest": host}}}))
        return path

    def run(self, command, code):
        environment = os.environ | {"ANSIBLE_CONFIG": str(PLAYBOOKS / "ansible.cfg"), "ANSIBLE_TIMEOUT": "60"}
        done = subprocess.run(command, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True)
        assert done.returncode == code and "a second line" not in done.stdout, done.stdout + done.stderr
        print(done.stdout)
        return " ".join(done.stdout.split())

    def deploy(self, configs=None, code=0):
        arguments = ["deploy", "--inventory", self.inventory(configs or {}), "--package", self.package]
        return self.run([sys.executable, CHECKOUT / "scripts/machines", *arguments], code)

    def reproduction_step(self, step):
        """With --limit, the playbook does not insist on three brokers."""
        variables = json.dumps({"corelog_run": "test", "corelog_package": str(self.package), "corelog_scratch": str(self.folder)})
        (self.folder / "logs").mkdir(exist_ok=True)
        arguments = ["--inventory", self.inventory({}), "--limit=guest", f"--tags={step}", "--extra-vars", variables]
        self.run([CACHE / "ansible/bin/python", "-m", "ansible", "playbook", PLAYBOOKS / "reproduce.yml", *arguments], 0)


@pytest.fixture(scope="class")
def guest(folder):
    subprocess.run([CHECKOUT / "scripts/install-test-hosts", "guest"], check=True)
    subprocess.run([CHECKOUT / "scripts/install-test-peers", "--machines"], check=True)
    with contextlib.closing(Guest(folder)) as started:
        started.boot("6.1")
        yield started


@pytest.fixture(scope="class")
def site(guest, folder, optimized_binary):
    (binaries := folder / "binaries").mkdir()
    for suffix in ("", "-perf"):
        (binaries / f"corelog{suffix}").symlink_to(f"{optimized_binary}{suffix}")
    subprocess.run([CHECKOUT / "scripts/package", "--binaries", binaries, "--out", folder, "--gzip-level=1", "--only=deb"], check=True)
    return Site(guest, folder, next(folder.glob("*.deb")))


def register_schema(guest, subject):
    guest.shell(f"echo '\"string\"' >/tmp/schema.avsc; corelog schema register {subject} /tmp/schema.avsc --timeout 2m")
    return guest.shell("pgrep --exact schema-worker")


def io_backend(guest):
    return re.findall(r"io_backend=(\w+)", guest.shell("journalctl --boot --unit=corelog"))[-1]


def run_audited_load(guest):
    load = "--rate 200msg/s --duration 3s --warmup 0s --read-duration 0s --baseline-seconds 0s --acks all"
    guest.shell(f"corelog-perf run --bootstrap {ADDRESS}:9092 {load} --json /tmp/report.json")
    assert json.loads(guest.shell("cat /tmp/report.json; rm /tmp/report.json"))["audit"]["outcome"] == "passed"


@pytest.mark.long
@pytest.mark.alone
@pytest.mark.sequence
@pytest.mark.timeout(2400)
class TestUnderSystemd:
    def test_a_deployment_names_the_blank_disk_and_leaves_it_blank(self, guest, site):
        assert "these disks are unused: /dev/vda (9 GB, no file system)" in site.deploy(code=1)
        assert not guest.shell("wipefs /dev/vda")
        guest.shell(f"mkfs.xfs -q /dev/vda; mkdir {DATA}; echo /dev/vda {DATA} xfs defaults >>/etc/fstab; mount {DATA}")

    def test_a_broker_that_crashes_in_a_reproduction_stays_down(self, guest, site):
        site.reproduction_step("install")
        guest.shell("kill -KILL $(systemctl show corelog --value --property=MainPID)")
        eventually("the unit has failed", lambda: guest.unit("ActiveState") == "failed")
        assert guest.unit("NRestarts") == "0"
        site.reproduction_step("clean")
        assert not guest.shell(f"find /etc /usr/bin {DATA}/* -name '*corelog*' 2>/dev/null", code=None)

    def test_a_deployment_accepts_prepared_files_and_supplies_the_stores_keys(self, guest, site):
        guest.shell(
            "mkdir /etc/corelog /etc/systemd/system/corelog.service.d; touch /etc/corelog/ca.crt; "
            "printf '[Service]\\nEnvironment=PREPARED=yes\\n' >/etc/systemd/system/corelog.service.d/own.conf"
        )
        site.deploy()
        variables = guest.shell(f"cat /proc/{guest.unit('MainPID')}/environ").split("\0")
        assert {"PREPARED=yes", f"AWS_SECRET_ACCESS_KEY={SECRET}"} <= set(variables)
        assert guest.shell("stat -c '%U %a' /etc/corelog/ansible.env") == "root 600"
        run_audited_load(guest)

    def test_another_programs_memory_leak_does_not_restart_the_broker(self, guest):
        broker, worker = guest.unit("MainPID"), register_schema(guest, "first")
        guest.shell("systemd-run --wait --quiet tail /dev/zero", code=None)
        assert re.findall(r"Killed process \d+ \((.*?)\)", guest.shell("dmesg")) == ["tail"]
        assert (guest.unit("MainPID"), guest.shell("pgrep --exact schema-worker")) == (broker, worker)

    def test_the_unit_outlives_an_oom_kill_of_its_schema_worker(self, guest):
        broker, worker = guest.unit("MainPID"), guest.shell("pgrep --exact schema-worker")
        guest.shell(f"echo 1000 >/proc/{worker}/oom_score_adj; echo f >/proc/sysrq-trigger")
        eventually("the kernel kills the worker", lambda: "(schema-worker)" in guest.shell("dmesg"))
        assert register_schema(guest, "second") != worker and guest.unit("MainPID") == broker

    def test_needrestart_leaves_the_broker_running(self, guest):
        broker = guest.unit("MainPID")
        guest.shell("library=$(realpath /usr/lib/*/libgcc_s.so.1); cp $library /usr/lib/new; mv /usr/lib/new $library")
        assert "NEEDRESTART-SVC: corelog.service" in guest.shell("needrestart -b -l")
        guest.shell("DEBIAN_FRONTEND=noninteractive needrestart -r a -l")
        assert guest.unit("MainPID") == broker

    def test_a_deployment_undoes_a_bad_config(self, guest, site):
        broker = guest.unit("MainPID")
        assert "must include corelog_port" in site.deploy({"listeners": f"PLAINTEXT://{ADDRESS}:9099"}, code=1)
        assert guest.unit("MainPID") == broker
        assert f"does not listen on {ADDRESS}:9092" in site.deploy({"listeners": "PLAINTEXT://127.0.0.1:9092"}, code=1)
        site.deploy()
        guest.shell(f"corelog cluster health {CLIENT}")

    def test_systemd_restarts_a_killed_broker_with_its_records(self, guest):
        guest.shell(f"echo kept | corelog produce orders --create {CLIENT}; kill -KILL {guest.unit('MainPID')}")
        eventually("systemd restarts the broker", lambda: guest.unit("NRestarts") == "1")
        guest.await_ready()
        assert guest.shell(f"corelog consume orders --until-end {CLIENT}") == "kept"

    def test_no_broker_starts_after_a_boot_without_its_only_disk(self, guest, site):
        assert "/var/lib/corelog" in guest.unit("RequiresMountsFor").split()
        guest.shell(f"systemctl stop corelog; umount {DATA}; chown corelog {DATA}; mv /etc/fstab /etc/fstab.kept")
        guest.power_off()
        guest.boot("6.1")
        eventually("systemd has tried to start the broker", lambda: guest.unit("AssertTimestampMonotonic") != "0")
        assert (guest.unit("AssertResult"), guest.unit("MainPID")) == ("no", "0")
        assert f"the disk of {DATA} is not mounted" in site.deploy(code=1)
        assert not guest.shell(f"ls -A {DATA}")
        guest.shell(f"mv /etc/fstab.kept /etc/fstab; mount {DATA}; systemctl start corelog")
        guest.await_ready()
        assert guest.shell(f"corelog consume orders --until-end {CLIENT}") == "kept"

    def test_the_manuals_mount_options_make_the_unit_require_its_disk(self, guest):
        (options,) = re.findall(r"`(x-systemd.required-by=\S+)`", (CHECKOUT / "docs/install.md").read_text())
        guest.shell(f"sed -i 's/xfs defaults/xfs {options}/' /etc/fstab; systemctl daemon-reload")
        assert "srv-disk.mount" in guest.unit("Requires").split()

    def test_the_unit_and_the_playbooks_work_without_io_uring(self, guest, site):
        guest.shell("echo kernel.io_uring_disabled=2 >>/etc/sysctl.conf")
        guest.power_off()
        guest.boot("6.12")
        guest.await_ready()
        site.deploy({"num.partitions": 2})
        assert io_backend(guest) == "epoll"
        run_audited_load(guest)

    def test_the_advice_to_enable_io_uring_outlasts_a_reboot(self, guest):
        preflight = "corelog preflight --data /var/tmp --set io.backend=io_uring"
        (advice,) = re.findall(r"FAIL io_uring.*\n *fix: (.*)", guest.shell(preflight, code=3))
        guest.shell(advice)
        guest.shell(preflight)
        guest.power_off()
        guest.boot("6.12")
        guest.await_ready()
        assert io_backend(guest) == "io_uring"
        run_audited_load(guest)
