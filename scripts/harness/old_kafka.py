"""Clusters of the Kafka releases that people migrate from. `scripts/install-test-peers --old-kafka` installs them.

    with OldKafka("2.3", folder, brokers=3, settings=["num.partitions=4"], users=["mirror"]) as kafka:
        kafka.bootstrap                      # PLAINTEXT, with every right
        kafka.client_properties("mirror")    # a file for SASL_SSL, as a user without any ACL
"""

import pathlib
import socket
import ssl
import struct
import subprocess
from collections.abc import Sequence

from .apache_kafka import CLUSTER_ID
from .broker import free_ports, is_running, kill9, wait_until_ready
from .certificates import Authority
from .suite import CACHE

VERSIONS = ("1.1", "2.3", "2.8", "3.9")
STORE_PASSWORD = "store-secret"
PLAIN_MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule"
LOGGING = """\
log4j.rootLogger=WARN, out
log4j.logger.kafka.authorizer.logger=INFO
log4j.appender.out=org.apache.log4j.ConsoleAppender
log4j.appender.out.target=System.err
log4j.appender.out.layout=org.apache.log4j.PatternLayout
log4j.appender.out.layout.ConversionPattern=%d %p %m (%c)%n
"""
# Kafka before 2.1 unmaps its indexes through these packages.
OPENED_PACKAGES = ("java.nio", "sun.nio.ch", "jdk.internal.ref")


def password_of(user: str) -> str:
    return f"{user}-secret"


def accepts_connections(port: int) -> bool:
    try:
        socket.create_connection(("127.0.0.1", port), timeout=1).close()
    except OSError:
        return False
    return True


def known_broker_count(port: int) -> int:
    """From a Metadata request of version 1 for no topic. 0 if the broker does not respond."""
    request = struct.pack(">hhihi", 3, 1, 0, 0, 0)
    try:
        with socket.create_connection(("127.0.0.1", port), timeout=2) as connection, connection.makefile("rb") as response:
            connection.sendall(struct.pack(">i", len(request)) + request)
            return int(struct.unpack(">iii", response.read(12))[2])
    except (OSError, struct.error):
        return 0


class Server:
    """One JVM: a broker or ZooKeeper. It keeps its ports and its data over restarts."""

    def __init__(self, name: str, command: list[str], log_path: pathlib.Path, port: int) -> None:
        self.name, self.command, self.log_path, self.port = name, command, log_path, port
        self.process: subprocess.Popen[bytes] | None = None

    def spawn(self) -> None:
        with self.log_path.open("ab") as log:
            self.process = subprocess.Popen(self.command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def start(self) -> None:
        self.spawn()
        wait_until_ready(self, lambda: accepts_connections(self.port))

    def kill9(self) -> None:
        if is_running(self):
            kill9(self)


class OldKafka:
    """Brokers 1 to `brokers` on loopback. 3.9 uses KRaft unless `zookeeper` is set, and the others always use ZooKeeper.

    With `users`, the brokers have an authorizer and a second listener: SASL_SSL with PLAIN. Its user "admin" is a super user, as is every
    client of the PLAINTEXT listener.
    """

    def __init__(
        self,
        version: str,
        folder: pathlib.Path,
        *,
        brokers: int = 1,
        settings: Sequence[str] = (),
        users: Sequence[str] = (),
        zookeeper: bool = False,
        heap_mb: int = 384,
    ) -> None:
        self.version, self.folder, self.heap_mb = version, folder, heap_mb
        self.libs = CACHE / f"kafka-{version}/libs"
        assert self.libs.exists(), f"Kafka {version} is missing: run scripts/install-test-peers --old-kafka"
        folder.mkdir(parents=True, exist_ok=True)
        (folder / "log4j.properties").write_text(LOGGING)
        nodes = range(1, brokers + 1)
        self.ports, self.secure_ports, self.controller_ports = (dict(zip(nodes, free_ports(brokers), strict=True)) for _ in range(3))
        self.zookeeper = self.configure_zookeeper() if zookeeper or version != "3.9" else None
        self.authority = Authority(folder / "ca") if users else None
        shared = [*self.defaults(), *self.security(users), *settings]
        self.brokers = {node: self.configure_broker(node, shared) for node in nodes}

    @property
    def bootstrap(self) -> str:
        return ",".join(f"127.0.0.1:{port}" for port in self.ports.values())

    @property
    def secure_bootstrap(self) -> str:
        return ",".join(f"127.0.0.1:{port}" for port in self.secure_ports.values())

    def config_path(self, node: int = 1) -> pathlib.Path:
        return self.folder / f"server-{node}.properties"

    def client_properties(self, user: str | None = None) -> pathlib.Path:
        """Writes a file for the user on the SASL_SSL listener, or without a user for the PLAINTEXT listener."""
        lines = [f"bootstrap.servers={self.secure_bootstrap if user else self.bootstrap}"]
        if user:
            assert self.authority, "the cluster has no users"
            lines += [
                "security.protocol=SASL_SSL",
                "ssl.truststore.type=PEM",
                f"ssl.truststore.location={self.authority.certificate}",
                "sasl.mechanism=PLAIN",
                f'sasl.jaas.config={PLAIN_MODULE} required username="{user}" password="{password_of(user)}";',
            ]
        path = self.folder / f"{user or 'plaintext'}.properties"
        path.write_text("\n".join([*lines, ""]))
        return path

    def java(self, main: str, *arguments: object, heap_mb: int = 128) -> list[str]:
        """The command for a class of this release, such as kafka.admin.ConfigCommand."""
        options = [f"-Xmx{heap_mb}m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
        options += [f"--add-opens=java.base/{package}=ALL-UNNAMED" for package in OPENED_PACKAGES]
        options += [f"-Dlog4j.configuration=file:{self.folder}/log4j.properties", "-Dzookeeper.jmx.log4j.disable=true"]
        return [f"{CACHE}/jdk-17/bin/java", *options, "-cp", f"{self.libs}/*", main, *map(str, arguments)]

    def tool(self, main: str, *arguments: object) -> str:
        done = subprocess.run(self.java(main, *arguments), stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=180)
        assert done.returncode == 0, f"{main} exited with {done.returncode}\n{done.stdout}{done.stderr}"
        return done.stdout

    def set_quota(self, quota: str, entity_type: str = "clients", name: str | None = None) -> None:
        """Sets a quota such as "consumer_byte_rate=1000" for one of the "clients" or "users", or without a name for all of them."""
        place = ["--zookeeper", f"127.0.0.1:{self.zookeeper.port}"] if self.zookeeper else ["--bootstrap-server", self.bootstrap]
        entity = ["--entity-type", entity_type, *(["--entity-name", name] if name else ["--entity-default"])]
        self.tool("kafka.admin.ConfigCommand", *place, "--alter", "--add-config", quota, *entity)

    def start(self) -> None:
        """Starts the servers that do not run, and returns when every broker knows all the others."""
        if self.zookeeper and not is_running(self.zookeeper):
            self.zookeeper.start()
        for node, broker in self.brokers.items():
            if not self.zookeeper and not (self.folder / f"data-{node}").exists():
                self.tool("kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c", self.config_path(node))
            if not is_running(broker):
                broker.spawn()
        for broker in self.brokers.values():
            wait_until_ready(broker, lambda port=broker.port: known_broker_count(port) == len(self.brokers))
        if self.authority:
            # A JVM's first TLS handshake can take longer than a client waits.
            tls = ssl.create_default_context(cafile=self.authority.certificate)
            for node, port in self.secure_ports.items():
                wait_until_ready(self.brokers[node], lambda port=port: accepts_connections(port))
                tls.wrap_socket(socket.create_connection(("127.0.0.1", port), timeout=120), server_hostname="127.0.0.1").close()

    def stop(self) -> None:
        """Kills every server. A controlled shutdown of the last broker would wait for other leaders."""
        for server in [*self.brokers.values(), *([self.zookeeper] if self.zookeeper else [])]:
            server.kill9()

    def __enter__(self) -> OldKafka:
        try:
            self.start()
        except BaseException:
            self.stop()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def configure_zookeeper(self) -> Server:
        [port] = free_ports(1)
        path = self.folder / "zookeeper.properties"
        lines = [f"dataDir={self.folder}/zookeeper", f"clientPort={port}", "clientPortAddress=127.0.0.1", "maxClientCnxns=0"]
        path.write_text("\n".join([*lines, "admin.enableServer=false", "forceSync=no", "preAllocSize=1024", ""]))
        command = self.java("org.apache.zookeeper.server.ZooKeeperServerMain", path)
        return Server("zookeeper", command, self.folder / "zookeeper.log", port)

    def defaults(self) -> list[str]:
        replicas = min(3, len(self.ports))
        return [
            f"offsets.topic.replication.factor={replicas}",
            "offsets.topic.num.partitions=3",
            f"transaction.state.log.replication.factor={replicas}",
            "transaction.state.log.num.partitions=3",
            "transaction.state.log.min.isr=1",
            "group.initial.rebalance.delay.ms=0",
            "log.cleaner.dedupe.buffer.size=8388608",
        ]

    def security(self, users: Sequence[str]) -> list[str]:
        if not self.authority:
            return []
        if not self.zookeeper:
            authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
        elif self.version in ("1.1", "2.3"):
            authorizer = "kafka.security.auth.SimpleAclAuthorizer"
        else:
            authorizer = "kafka.security.authorizer.AclAuthorizer"
        passwords = " ".join(f'user_{user}="{password_of(user)}"' for user in {"admin", *users})
        return [
            f"authorizer.class.name={authorizer}",
            "super.users=User:admin;User:ANONYMOUS",
            "sasl.enabled.mechanisms=PLAIN",
            f"listener.name.sasl_ssl.plain.sasl.jaas.config={PLAIN_MODULE} required {passwords};",
            "ssl.keystore.type=PKCS12",
            f"ssl.keystore.location={self.authority.issue('broker').pkcs12(STORE_PASSWORD)}",
            f"ssl.keystore.password={STORE_PASSWORD}",
        ]

    def configure_broker(self, node: int, shared: Sequence[str]) -> Server:
        listeners = [f"PLAINTEXT://127.0.0.1:{self.ports[node]}"]
        if self.authority:
            listeners.append(f"SASL_SSL://127.0.0.1:{self.secure_ports[node]}")
        if self.zookeeper:
            lines = [f"broker.id={node}", f"zookeeper.connect=127.0.0.1:{self.zookeeper.port}", "zookeeper.session.timeout.ms=18000"]
        else:
            listeners.append(f"CONTROLLER://127.0.0.1:{self.controller_ports[node]}")
            voters = ",".join(f"{voter}@127.0.0.1:{port}" for voter, port in self.controller_ports.items())
            lines = ["process.roles=broker,controller", f"node.id={node}", f"controller.quorum.voters={voters}"]
            lines.append("controller.listener.names=CONTROLLER")
            lines.append("listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT")
        lines += [f"listeners={','.join(listeners)}", f"log.dirs={self.folder}/data-{node}", *shared, ""]
        self.config_path(node).write_text("\n".join(lines))
        command = self.java("kafka.Kafka", self.config_path(node), heap_mb=self.heap_mb)
        return Server(f"kafka-{self.version}", command, self.folder / f"kafka-{node}-broker.log", self.ports[node])
