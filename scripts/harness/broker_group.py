"""Several brokers of one kind that form a cluster, with the interface of a single broker."""

import pathlib
from collections.abc import Sequence

from .apache_kafka import ApacheKafka
from .broker import Corelog, free_ports


class BrokerGroup:
    """Every node is a broker and a controller. Node N is in the rack RACKN, as librdkafka's tests expect."""

    def __init__(self, folder: pathlib.Path, count: int, settings: Sequence[str], binary: str | None, kafka_libs: pathlib.Path) -> None:
        """Without a `binary`, the brokers are Apache Kafka's."""
        spare = free_ports(2 * count)
        ports = list(zip(spare[:count], spare[count:], strict=True))
        voters = ",".join(f"{node}@127.0.0.1:{port}" for node, (_, port) in enumerate(ports, 1))
        self.members: list[ApacheKafka | Corelog] = []
        for node, (_, peer_port) in enumerate(ports, 1):
            own = folder / f"node-{node}"
            own.mkdir()
            common = [*settings, f"broker.rack=RACK{node}"]
            if binary is None:
                self.members.append(ApacheKafka(kafka_libs, own, common, node, ports))
            else:
                quorum = [f"node.id={node}", f"peer.listener=127.0.0.1:{peer_port}", f"controller.quorum.voters={voters}"]
                self.members.append(Corelog(binary, own, [*common, *quorum]))
        self.name: str = self.members[0].name
        self.bootstrap = ",".join(member.bootstrap for member in self.members)

    @property
    def log_path(self) -> pathlib.Path:
        """The log of a broker that has stopped, if there is one."""
        stopped = [member for member in self.members if not member.is_running()]
        return pathlib.Path((stopped or self.members)[0].log_path)

    def start(self) -> None:
        for member in self.members:
            member.spawn()
        for member in self.members:
            member.wait_until_ready()

    def is_running(self) -> bool:
        return all(member.is_running() for member in self.members)

    def stop(self) -> None:
        """Kills the brokers: the last ones could not shut down in a controlled way without a quorum."""
        for member in self.members:
            if member.is_running():
                member.kill9()
