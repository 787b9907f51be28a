"""The checks of test_machines.py, which starts this file as root in new namespaces: machine_checks.py CHECK FOLDER PACKAGES."""

import contextlib
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import time

import psutil
import yaml
from harness.certificates import Authority
from harness.failure import run
from harness.load import Load
from harness.local_cluster import until
from harness.network import CLIENTS_ID, address
from harness.suite import CHECKOUT
from ssh_hosts import DATA, start_hosts, without_system_records
from testkit import doors

SMALL_BROKER = {"cores": min(os.sched_getaffinity(0)), "log.tail.cache.bytes": 64 << 20, "log.journal.bytes": 16 << 20}
# The hosts share a few cores with each other and with Ansible.
PATIENT_BROKER = {"broker.session.timeout.ms": 6000, "controller.quorum.election.timeout.ms": 2000}
SMALL_LOAD = ("--rate", "2MB/s", "--minutes", "2")
UNUSED_ADDRESS = address(99)


class Site:
    """Three brokers in three racks, and a load machine."""

    def __init__(self, folder, packages, undo):
        self.folder, self.out, self.run_count = folder, None, 0
        self.tarball, self.deb, self.old_deb = (next(packages.glob(name)) for name in ("new/*.tar.gz", "new/*.deb", "old/*.deb"))
        self.hosts, ssh_arguments = start_hosts(folder, 4, undo)
        *self.brokers, self.load = self.hosts
        self.bootstrap = ",".join(f"{host.address}:9092" for host in self.brokers)
        self.groups = {
            "brokers": {f"broker-{host.number}": {"ansible_host": host.address, "rack": f"rack-{host.number}"} for host in self.brokers},
            "load": {"load-1": {"ansible_host": self.load.address}},
        }
        self.variables = {"ansible_user": "operator1", "ansible_ssh_common_args": ssh_arguments, "corelog_data_dir": DATA}
        self.variables["corelog_without_login"] = True
        self.configs = SMALL_BROKER | PATIENT_BROKER
        self.is_yaml = False
        # A socket's path must be short.
        run("mount", "-t", "tmpfs", "tmpfs", "/run")
        os.environ |= {"ANSIBLE_HOME": "/run/ansible", "ANSIBLE_SSH_CONTROL_PATH_DIR": "/run/ansible/ssh"}
        os.environ.pop("ANSIBLE_CONFIG", None)

    def inventory(self):
        variables = self.variables | {"corelog_configs": self.configs}
        if self.is_yaml:
            text = json.dumps({"all": {"vars": variables, "children": {name: {"hosts": hosts} for name, hosts in self.groups.items()}}})
        else:
            lines = ["[all:vars]", *(f"{name}={value}" for name, value in variables.items())]
            for group, hosts in self.groups.items():
                lines += [f"[{group}]", *(" ".join([name, *(f"{k}={v}" for k, v in host.items())]) for name, host in hosts.items())]
            text = "\n".join(lines)
        path = self.folder / ("inventory.yml" if self.is_yaml else "inventory.ini")
        path.write_text(text)
        return path

    def start(self, action, package, *arguments):
        self.run_count += 1
        self.out, self.log = self.folder / f"report-{self.run_count}", self.folder / f"run-{self.run_count}.log"
        command = ["scripts/reproduce", "--out", self.out] if action == "reproduce" else ["scripts/machines", action]
        command += ["--inventory", self.inventory(), *(["--package", package] if package else []), *arguments]
        with self.log.open("w") as log:
            return subprocess.Popen([sys.executable, *command], cwd=CHECKOUT, stdout=log, stderr=log, start_new_session=True)

    def finish(self, process, code):
        process.wait()
        print(output := self.log.read_text(), flush=True)
        assert process.returncode == code, f"{process.args} exited with {process.returncode}"
        return " ".join(output.split())

    def run(self, action, package, *arguments, code=0):
        return self.finish(self.start(action, package, *arguments), code)

    def changes(self):
        return [host.changes() for host in self.hosts]

    def refuses(self, action, package, *reasons, arguments=()):
        before = self.changes()
        output = self.run(action, package, *arguments, code=2 if action == "reproduce" else 1)
        for reason in reasons:
            assert reason in output, reason
        assert_same(before, self.changes())
        assert not self.out.exists()

    @contextlib.contextmanager
    def setting(self, host, **variables):
        (group,) = (hosts for hosts in self.groups.values() if host in hosts)
        earlier, group[host] = group[host], group[host] | variables
        yield
        group[host] = earlier

    def assert_restored(self, before):
        assert_same(map(without_system_records, before), map(without_system_records, self.changes()))
        for host in self.hosts:
            host.shell("dpkg --status corelog", codes=(1,))

    def broker_pids(self):
        return [host.pids("corelog") for host in self.brokers]

    def corelog(self, *arguments):
        return self.brokers[0].shell(" ".join(["PATH=/usr/local/bin:/usr/bin corelog", *arguments, "-b", self.bootstrap]))

    def open_doors(self):
        binary, rules = self.deb.parent.parent / "new-binaries/corelog", {9092: "kafka", 9093: "peer", 9644: "admin"}
        return [doors.open_doors(binary, host.shell(f"{doors.LIST_SOCKETS} sport != 22"), rules) for host in self.brokers]

    def await_while_running(self, process, condition):
        while not condition():
            assert process.poll() is None, f"the run ended early: {self.log.read_text()}"
            time.sleep(0.5)


def assert_same(before, after):
    for number, (old, new) in enumerate(zip(before, after, strict=True), 1):
        differences = {name: (old.get(name), new.get(name)) for name in old | new if old.get(name) != new.get(name)}
        assert not differences, f"host {number} has changed: {differences}"


def a_reproduction_survives_its_kills_and_restores_the_hosts(site):
    before = site.changes()
    process = site.start("reproduce", site.deb, *SMALL_LOAD)
    process.wait()
    # Whether hosts that share a few cores keep up is no subject of this check.
    site.finish(process, 1 if process.returncode == 1 else 0)
    report = json.loads((site.out / "report.json").read_text())
    assert (report["partial"], report["not_run"]) == (None, [])
    assert process.returncode == bool(report["failures"])
    assert {name: len(stretch["down"]) for name, stretch in report["stretches"].items()} == {"whole": 0, "one killed": 1, "rack lost": 1}
    assert set(report["stretches"]["whole"]["measured"]) == {"1", "2", "3"}
    assert [load["audit"]["outcome"] for load in report["loads"].values()] == ["passed"] * 3
    assert [worker["address"] for worker in report["workers"]] == [f"{site.load.address}:9096"]
    (restarted,), (in_lost_rack,) = (report["stretches"][name]["down"] for name in ("one killed", "rack lost"))
    for number in (1, 2, 3):
        assert "io_uring" in (site.out / f"hosts/broker-{number}.preflight.txt").read_text()
        log = (site.out / f"hosts/broker-{number}.log").read_text()
        # The clean-up does not wait until the restarted rack is ready.
        assert log.count(" ready: ") in {restarted: [2], in_lost_rack: [1, 2]}.get(number, [1]), log
    site.assert_restored(before)


def one_unsuitable_host_stops_the_run_before_any_host_changes(site):
    def refuses(*reasons, load=SMALL_LOAD):
        site.refuses("reproduce", site.tarball, *reasons, arguments=load)

    last = site.brokers[-1]
    with site.setting("load-1", ansible_host=UNUSED_ADDRESS):
        refuses("[load-1]: UNREACHABLE")
    with site.setting("broker-3", ansible_host=UNUSED_ADDRESS):
        site.refuses("deploy", site.tarball, "[broker-3]: UNREACHABLE")

    # By default each of three brokers stores 1.1 x 1 GB/s x 3 minutes, and needs spare room.
    last.shell("mkdir /srv/small; mount -t tmpfs -o size=1G tmpfs /srv/small")
    with site.setting("broker-3", corelog_data_dir="/srv/small"):
        refuses("/srv/small is too small: it has room for 1.0 GB, but 200.0 GB are needed", load=())

    (last.disk / ".precious").write_text("kept")
    refuses(f"the data directory {DATA} is not empty: it contains .precious")
    site.refuses("deploy", site.tarball, "is not empty")
    (last.disk / ".precious").unlink()

    listener = site.load.start_foreign(f"python3 -m http.server --bind {site.load.address} --directory {DATA} 9096")
    until("the port is in use", lambda: site.load.shell("ss -Hltn sport = 9096"))
    refuses("port 9096 is in use")
    site.load.shell(f"kill {listener}")

    last.shell("touch /usr/bin/corelog")
    refuses("Corelog is already installed, and not by these playbooks: /usr/bin/corelog exists")
    last.shell("rm /usr/bin/corelog")

    last.shell("nft 'table ip wall { chain input { type filter hook input priority 0; tcp dport 9644 drop; }; }'")
    refuses(f"this machine cannot reach {last.address}:9644")

    del site.groups["brokers"]["broker-1"]["rack"]
    with site.setting("broker-2", node_id=3):
        refuses("set rack for broker-1", "each broker needs a node_id of its own")


def each_missing_firewall_rule_is_named_before_any_host_changes(site):
    def block(host, hook, rule):
        host.shell(f"nft 'table ip wall {{ chain {hook} {{ type filter hook {hook} priority 0; {rule}; }}; }}'")

    def rule(source, target, port):
        return f"allow TCP from {source} to {target.address} port {port}"

    first, second, third = site.brokers
    block(third, "input", f"ip saddr {first.address} tcp dport 9093 drop")
    block(second, "output", f"ip daddr {first.address} tcp dport 9092 drop")
    # This looks like a closed port.
    block(first, "input", f"ip saddr {site.load.address} tcp dport 9092 reject")
    block(site.load, "input", "tcp dport 9096 reject")
    between_brokers = [rule(first.address, third, 9093), rule(second.address, first, 9092)]
    others = [rule(site.load.address, first, 9092), rule(address(CLIENTS_ID), site.load, 9096)]
    for action, arguments, rules in (("reproduce", SMALL_LOAD, between_brokers + others), ("deploy", (), between_brokers)):
        site.refuses(action, site.tarball, *rules, arguments=arguments)
        assert len(set(re.findall(r"allow TCP from \S+ to \S+ port \d+", " ".join(site.log.read_text().split())))) == len(rules)
        assert [host.shell("ss -Hltn sport != 22") for host in site.hosts] == [""] * 4

    # The brokers that are left out do not run, so they refuse the connections.
    site.variables["corelog_health_timeout"] = "1s"
    output = site.run("deploy", site.tarball, "--", "--limit=broker-1", code=1)
    assert f"warning: broker-1 cannot reach {third.address}:9093" in output and first.pids("corelog")


def no_broker_starts_on_the_root_volume_or_a_bare_mount_point_unasked(site):
    first = site.brokers[0]
    site.groups["brokers"] = {"broker-1": site.groups["brokers"]["broker-1"]}
    blank = {"name": "/dev/blank", "type": "disk", "size": 1900e9, "ro": False, "rm": False, "fstype": None, "mountpoint": None}
    first.shell(f"echo '{json.dumps({'blockdevices': [blank]})}' >/srv/disks.json; touch /dev/blank")
    with site.setting("broker-1", corelog_data_dir="/var/lib/corelog"):
        site.refuses("deploy", site.tarball, "/var/lib/corelog is on the root volume", "/dev/blank (1900 GB, no file system)")

    site.run("deploy", site.tarball)
    first.shell(f"kill {first.pids('corelog')[0]}")
    until("the broker has stopped", lambda: not first.pids("corelog"))
    first.shell(f"umount --lazy {DATA}")
    site.refuses("deploy", site.tarball, f"the disk of {DATA} is not mounted")


def an_interrupted_reproduction_removes_only_what_it_created(site):
    first = site.brokers[0]
    first.shell("useradd --system --user-group corelog; cp /usr/bin/sleep /srv/corelog")
    foreign = first.start_foreign("setpriv --reuid corelog /srv/corelog 1000")
    before = site.changes()
    process = site.start("reproduce", site.tarball, *SMALL_LOAD)
    site.await_while_running(process, lambda: site.load.pids("corelog-perf"))
    files = f"{DATA}/foreign /etc/corelog/foreign /usr/local/share/corelog/foreign"
    first.shell(f"touch {files}")
    site.await_while_running(process, site.out.exists)
    os.killpg(process.pid, signal.SIGINT)
    site.finish(process, 1)
    assert json.loads((site.out / "report.json").read_text())["partial"]
    assert first.is_alive(foreign)
    first.shell(f"rm {files}; rmdir /etc/corelog /usr/local/share/corelog")
    site.assert_restored(before)


def a_reproduction_whose_broker_cannot_start_restores_the_hosts(site):
    before = site.changes()
    site.configs["num.partitions"] = "many"
    # The installation waits for dpkg's lock, as during a host's automatic updates.
    lock = "import fcntl, os, time; fcntl.lockf(os.open('/var/lib/dpkg/lock-frontend', os.O_RDWR), fcntl.LOCK_EX)"
    until_copied = "while not os.path.exists('/var/lib/corelog-ansible/package'): time.sleep(0.2)"
    site.load.start_foreign(f'python3 -c "{lock}\n{until_copied}\ntime.sleep(10)"')
    output = site.run("reproduce", site.deb, *SMALL_LOAD, code=1)
    assert "the broker has exited" in output and "num.partitions" in (site.out / "hosts/broker-1.log").read_text()
    site.assert_restored(before)


def clean_removes_what_a_killed_reproduction_left(site):
    before = site.changes()
    site.variables["corelog_data_dir"] = f"{DATA}/new/data/"
    process = site.start("reproduce", site.tarball, *SMALL_LOAD)
    site.await_while_running(process, lambda: site.load.pids("corelog-perf"))
    steps = psutil.Process(process.pid).children()
    command = steps[0].cmdline()
    process.kill()
    process.wait()
    # This process is the namespace's first, so it inherits the playbook.
    psutil.wait_procs(steps)
    shutil.rmtree(json.loads(command[command.index("--extra-vars") + 1])["corelog_scratch"])
    site.refuses("deploy", site.tarball, "another reproduction uses this host")
    site.run("clean", None)
    site.assert_restored(before)


def a_second_deployment_changes_nothing_and_no_reproduction_touches_it(site):
    site.is_yaml = True
    site.configs |= {"num.partitions": 7, "auto.create.topics.enable": False, "log.cleanup.policy": ["compact", "delete"]}
    untouched = site.load.changes()
    site.run("deploy", site.tarball)
    assert site.load.changes() == untouched
    site.corelog("topic create orders")
    until("the seventh partition exists", (site.brokers[0].disk / "orders-6").exists)
    for host in site.brokers:
        configs = host.shell("cat /etc/corelog/server.properties").splitlines()
        assert {f"broker.rack=rack-{host.number}", "auto.create.topics.enable=false", "log.cleanup.policy=compact,delete"} <= set(configs)
        assert host.shell("stat -c '%U:%G %a' /etc/corelog/server.properties; ps -o user= -C corelog") == "root:corelog 640\ncorelog"

    def installation():
        return [{name: value for name, value in host.items() if not name.startswith("disk/")} for host in site.changes()]

    before = installation()
    assert site.run("deploy", site.tarball).count("changed=0") == 4
    assert "this host belongs to a deployed cluster" in site.run("reproduce", site.tarball, *SMALL_LOAD, code=2)
    site.run("clean", None)
    with site.setting("broker-2", corelog_data_dir="/srv/other"):
        assert f"the data directory cannot change from {DATA}" in site.run("deploy", site.tarball, code=1)
    assert_same(before, installation())

    pids = site.broker_pids()
    with site.setting("broker-2", corelog_configs=site.configs | {"num.partitions": 8}):
        site.run("deploy", site.tarball)
    assert [old == new for old, new in zip(pids, site.broker_pids(), strict=True)] == [True, False, True]


def a_deployment_undoes_a_bad_config_without_stopping_a_broker_that_is_needed(site):
    site.is_yaml = True
    site.variables["corelog_environment"] = {"AWS_SECRET_ACCESS_KEY": (key := 'a "key" with $HOME, \\ and\na second line')}
    first, second, _ = site.brokers
    first.shell("mkdir /etc/corelog; touch /etc/corelog/ca.crt")
    site.run("deploy", site.tarball)
    assert f"AWS_SECRET_ACCESS_KEY={key}" in first.shell("cat /proc/$(pgrep --exact corelog)/environ; test -f /etc/needrestart/*/corelog*")
    site.corelog("topic create orders -p 3 -r 3")
    pids = site.broker_pids()
    with site.setting("broker-1", corelog_configs=site.configs | {"listeners": f"PLAINTEXT://{first.address}:9099"}):
        assert "must include corelog_port" in site.run("deploy", site.tarball, code=1)
    assert site.broker_pids() == pids
    elsewhere = {"listeners": "PLAINTEXT://127.0.0.1:9092", "advertised.listeners": f"PLAINTEXT://{first.address}:9092"}
    with site.setting("broker-1", corelog_configs=site.configs | elsewhere):
        assert "does not listen on" in site.run("deploy", site.tarball, code=1)

    misconfigured = first.pids("corelog")
    second.shell(f"kill -STOP {pids[1][0]}")
    until("broker 2 is fenced", lambda: "fenced" in site.brokers[2].shell(f"/usr/local/bin/corelog cluster describe -b {address(3)}"))
    with site.setting("broker-1", corelog_health_timeout="5s"):
        assert "quorum would be lost" in site.run("deploy", site.tarball, code=1)
    assert first.pids("corelog") == misconfigured
    second.shell(f"kill -CONT {pids[1][0]}")

    site.run("deploy", site.tarball)
    assert first.pids("corelog") != misconfigured and site.broker_pids()[1:] == pids[1:]


def a_rolling_upgrade_stops_at_an_unhealthy_broker_and_loses_nothing(site):
    def programs():
        return [host.shell("sha1sum </proc/$(pgrep --exact corelog)/exe") for host in site.brokers]

    site.is_yaml = True
    site.run("deploy", site.old_deb)
    site.corelog("topic create orders -p 3 -r 3")
    load = Load(site.bootstrap, "orders", 3, records_per_second=200)
    load.await_progress()
    pids, old = site.broker_pids(), programs()
    assert "another package is installed" in site.run("deploy", site.deb, code=1)
    assert site.broker_pids() == pids

    with site.setting("broker-2", corelog_configs=site.configs | {"num.partitions": "many"}):
        assert "the broker has exited" in site.run("upgrade", site.deb, code=1)
    first, second, third = site.broker_pids()
    assert first not in ([], pids[0]) and (second, third) == ([], pids[2])
    assert site.brokers[2].shell("sha1sum </usr/bin/corelog") == old[2]
    load.await_progress()

    site.run("upgrade", site.deb)
    assert site.broker_pids()[0] == first
    assert len(set(programs())) == 1 and programs() != old
    load.await_progress()
    load.stop()
    load.audit()

    site.brokers[2].shell("pkill -KILL --exact corelog")
    until("the broker is dead", lambda: not site.brokers[2].pids("corelog"))
    pids = site.broker_pids()
    assert "the broker is not running" in site.run("upgrade", site.deb, code=1)
    assert site.broker_pids() == pids


def a_deployment_needs_logins_and_then_has_no_open_port(site):
    site.is_yaml = True
    del site.variables["corelog_without_login"]
    site.refuses("deploy", site.tarball, "corelog_without_login=true")

    [documented] = re.findall(r"```yaml\n(.*?)```", (CHECKOUT / "packaging/ansible/README.md").read_text(), re.DOTALL)
    site.variables |= yaml.safe_load(documented)
    site.configs |= site.variables["corelog_configs"]
    authority = Authority(site.folder / "ca")
    client = ["security.protocol=SASL_SSL", "ssl.ca.location=/etc/corelog/ca.crt", "sasl.mechanism=SCRAM-SHA-512", "sasl.username=admin"]
    for host in site.brokers:
        files = {"node.pem": authority.issue("node", [host.address]).keystore.read_text(), "ca.crt": authority.certificate.read_text()}
        files |= {"users.properties": "admin=password", "admin.properties": "\n".join([*client, "sasl.password=password"])}
        host.shell("mkdir /etc/corelog; " + "; ".join(f"echo '{text}' >/etc/corelog/{name}" for name, text in files.items()))
    assert "PRIVATE KEY" not in site.run("deploy", site.tarball, "--", "--verbose", "--diff")
    assert site.open_doors() == [[]] * 3


def a_cluster_without_peer_tls_gets_it_one_broker_at_a_time(site):
    def migrations():
        return [host.shell("sed -n 's/^peer.tls.migration=//p' /etc/corelog/server.properties") for host in site.brokers]

    site.is_yaml = True
    site.configs["peer.security.protocol"] = "PLAINTEXT"
    site.run("deploy", site.deb)
    assert site.open_doors() == [["admin 9644", "kafka 9092", "peer 9093"]] * 3
    site.corelog("topic create orders -p 3 -r 3")
    load = Load(site.bootstrap, "orders", 3, records_per_second=200)
    load.await_progress()
    del site.configs["peer.security.protocol"]
    site.run("deploy", site.deb, "--", "--limit=broker-2")
    assert migrations() == ["", "accept", ""]
    # This broker gets the certificate from one that is left out.
    site.run("deploy", site.deb, "--", "--limit=broker-3")
    site.run("deploy", site.deb)
    load.await_progress()
    load.stop()
    load.audit()
    assert migrations() == [""] * 3 and site.open_doors() == [["admin 9644", "kafka 9092"]] * 3
    site.configs["inter.broker.listener.name"] = "PLAINTEXT"
    site.refuses("deploy", site.deb, "would drop the generated peer certificate")


if __name__ == "__main__":
    assert os.getpid() == 1 and not run("ip", "route"), "this must run in new namespaces"
    with contextlib.ExitStack() as stack:
        globals()[sys.argv[1]](Site(pathlib.Path(sys.argv[2]), pathlib.Path(sys.argv[3]), stack))
