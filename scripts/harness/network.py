"""A bridge in the lab's network namespace, and a namespace for each broker. No link leads to the machine's own network."""

import contextlib
import pathlib
from collections.abc import Iterable, Iterator

from .failure import run

HOST = "10.0.0.{id}"
CLIENTS_ID = 254


def address(broker: int) -> str:
    return HOST.format(id=broker)


def addresses(brokers: Iterable[int]) -> str:
    return "{ " + ", ".join(map(address, brokers)) + " }"


class Network:
    def __init__(self, folder: pathlib.Path, brokers: Iterable[int], undo: contextlib.ExitStack) -> None:
        self.namespaces = {broker: folder / f"network-{broker}" for broker in brokers}
        # Without an address of its own, the bridge would take that of a port.
        run("ip", "link", "add", "lab", "address", "02:00:00:00:00:01", "type", "bridge")
        undo.callback(run, "ip", "link", "delete", "lab")
        run("ip", "-batch", "-", stdin=f"address add {address(CLIENTS_ID)}/24 dev lab\nlink set lab up\nlink set lo up\n")
        for broker, namespace in self.namespaces.items():
            namespace.touch()
            run("unshare", f"--net={namespace}", "true")
            run("ip", "link", "add", f"broker{broker}", "master", "lab", "up", "type", "veth", "peer", "name", "eth0", "netns", namespace)
            undo.callback(run, "ip", "link", "delete", f"broker{broker}")
            self._run(broker, "ip", "-batch", "-", stdin=f"address add {address(broker)}/24 dev eth0\nlink set eth0 up\nlink set lo up\n")
        # A kernel without nftables or tbf fails here, and not in the middle of a run.
        with self.dropping(broker, incoming="numgen random mod 100 < 1"), self.limited(broker, "1gbit"):
            pass

    def _run(self, broker: int, *command: str, stdin: str = "") -> None:
        run("nsenter", f"--net={self.namespaces[broker]}", *command, stdin=stdin)

    @contextlib.contextmanager
    def dropping(self, broker: int, *, incoming: str = "", outgoing: str = "") -> Iterator[None]:
        """Drops the broker's packets that match these nftables expressions."""
        chains = [
            f"chain {hook} {{ type filter hook {hook} priority 0; {match} drop; }}\n"
            for hook, match in (("input", incoming), ("output", outgoing))
            if match
        ]
        self._run(broker, "nft", "-f", "-", stdin=f"table ip lab {{\n{''.join(chains)}}}\n")
        yield
        self._run(broker, "nft", "delete", "table", "ip", "lab")

    @contextlib.contextmanager
    def limited(self, broker: int, rate: str) -> Iterator[None]:
        """Limits both directions of the broker's link."""
        bucket = ("root", "tbf", "rate", rate, "burst", "32kb", "latency", "200ms")
        run("tc", "qdisc", "add", "dev", f"broker{broker}", *bucket)
        self._run(broker, "tc", "qdisc", "add", "dev", "eth0", *bucket)
        yield
        run("tc", "qdisc", "delete", "dev", f"broker{broker}", "root")
        self._run(broker, "tc", "qdisc", "delete", "dev", "eth0", "root")
