"""Stands before a broker's peer port, and can keep what it sends from single followers. SIGSTOP would not do: their sockets take it."""

import contextlib
import socket
import threading

from harness.local_cluster import run


class Relay:
    def __init__(self, cluster, node):
        self.cluster, self.target, self.deaf = cluster, ("127.0.0.1", cluster.base_port + 3 * node - 2), set()
        self.listener = socket.create_server(("127.0.0.1", 0))
        threading.Thread(target=self.accept, daemon=True).start()
        with open(cluster.path(node, "server.properties"), "a") as settings:
            settings.write(f"advertised.peer.listener=127.0.0.1:{self.listener.getsockname()[1]}\n")
        cluster.script("restart", node)

    def accept(self):
        while True:
            near, (_, port) = self.listener.accept()
            try:
                far = socket.create_connection(self.target)
            except OSError:
                near.close()
                continue
            owner = run("ss", "-Htnp", f"sport = :{port}")
            threading.Thread(target=self.carry, args=(near, far, ""), daemon=True).start()
            threading.Thread(target=self.carry, args=(far, near, owner), daemon=True).start()

    def pid_of(self, node):
        """Also while it starts."""
        return self.cluster.path(node, "pid").read_text().strip()

    def carry(self, source, sink, owner):
        has_gap = False
        with contextlib.suppress(OSError):
            while content := source.recv(1 << 16):
                is_deaf = any(f"pid={self.pid_of(node)}," in owner for node in self.deaf)
                if has_gap and not is_deaf:
                    break
                has_gap |= is_deaf
                if not is_deaf:
                    sink.sendall(content)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)
