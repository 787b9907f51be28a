"""Files written for Apache Kafka form one cluster. Only the command line makes the nodes small."""

import contextlib
import json
import subprocess

from harness.local_cluster import run, until
from harness.ports import reserve

SMALL = ["--set=cores=0", "--set=cores.pinned=false", f"--set=log.tail.cache.bytes={64 << 20}"]
# A busy machine must not fence a broker that a check counts on.
SMALL += ["--set=broker.session.timeout.ms=6000"]


class Nodes(contextlib.ExitStack):
    def __init__(self, binary, folder):
        super().__init__()
        self.binary, self.folder, self.processes = binary, folder, {}
        self.base_port = reserve(20)[0]

    def client(self, node):
        return f"localhost:{self.base_port + node}"

    def controller(self, node, host="localhost"):
        return f"{host}:{self.base_port + 10 + node}"

    def start(self, node, roles, quorum):
        listeners = [f"PLAINTEXT://{self.client(node)}"] if "broker" in roles else []
        listeners += [f"CONTROLLER://{self.controller(node)}"] if "controller" in roles else []
        lines = [f"process.roles={roles}", f"node.id={node}", quorum, f"listeners={','.join(listeners)}"]
        lines += ["controller.listener.names=CONTROLLER", f"log.dirs={self.folder}/data-{node}", "num.network.threads=3"]
        file = self.folder / f"{node}.properties"
        file.write_text("\n".join(lines))
        with open(self.folder / f"{node}-broker.log", "w") as log:
            self.processes[node] = self.enter_context(subprocess.Popen([self.binary, "broker", "--config", file, *SMALL], stderr=log))
        self.callback(self.processes[node].kill)

    def await_log(self, node, text):
        def is_logged():
            assert self.processes[node].poll() is None, f"node {node} has exited"
            return text in self.log(node)

        until(f"node {node} logs {text!r}", is_logged)

    def log(self, node):
        return (self.folder / f"{node}-broker.log").read_text()

    def expect_one_cluster(self, brokers, voters):
        for node in self.processes:
            self.await_log(node, "ready:")
        described = [json.loads(run(self.binary, "cluster", "describe", "--json", "-b", self.client(node))) for node in brokers]
        assert len({cluster["cluster_id"] for cluster in described}) == 1, described
        assert [node["id"] for node in described[0]["nodes"] if node["voter"]] == voters, described[0]

    def expect_replication(self, topic, brokers):
        server = ["-b", self.client(brokers[0]), "--timeout", "50s"]
        run(self.binary, "topic", "create", topic, "-r", len(brokers), "--set", f"min.insync.replicas={len(brokers)}", *server)
        subprocess.run([self.binary, "produce", topic, *server], input=b"record\n", check=True, capture_output=True, timeout=60)


def test_bootstrap_servers_form_one_cluster_and_no_node_forms_one_alone(binary, folder):
    with Nodes(binary, folder) as nodes:
        quorum = "controller.quorum.bootstrap.servers=" + ",".join(nodes.controller(node) for node in (1, 2, 3))
        for node in (1, 2):
            nodes.start(node, "broker,controller", quorum)
        nodes.await_log(1, f"no answer from: {nodes.controller(3)}")
        assert "ready:" not in nodes.log(1) + nodes.log(2)
        nodes.start(3, "broker,controller", quorum)
        nodes.start(4, "broker", quorum)
        nodes.expect_one_cluster(brokers=[1, 2, 3, 4], voters=[1, 2, 3])
        nodes.expect_replication("replicated", [1, 2, 3, 4])


def test_a_node_recognises_itself_under_another_name(binary, folder):
    with Nodes(binary, folder) as nodes:
        nodes.start(1, "broker,controller", f"controller.quorum.bootstrap.servers={nodes.controller(1, 'LOCALHOST')}")
        nodes.expect_one_cluster(brokers=[1], voters=[1])


def test_controller_only_and_broker_only_files_with_static_voters_form_one_cluster(binary, folder):
    with Nodes(binary, folder) as nodes:
        quorum = "controller.quorum.voters=" + ",".join(f"{node}@{nodes.controller(node)}" for node in (1, 2, 3))
        for node, roles in [(4, "broker"), (5, "broker"), (3, "controller"), (2, "controller"), (1, "controller")]:
            nodes.start(node, roles, quorum)
        nodes.expect_one_cluster(brokers=[4, 5], voters=[1, 2, 3])
        nodes.expect_replication("before", [4, 5])
        nodes.processes[5].kill()
        nodes.processes[5].wait()
        # The same id with an empty directory is admitted only at the same peer address.
        (folder / "data-5").rename(folder / "lost-disk")
        nodes.start(5, "broker", quorum)
        nodes.expect_one_cluster(brokers=[4, 5], voters=[1, 2, 3])
        nodes.expect_replication("after", [4, 5])
