"""A proxy on loopback that delays everything to and from one broker's peer port."""

import collections
import contextlib
import queue
import socket
import threading
import time

from harness.local_cluster import LocalCluster

READ_BYTES = 1 << 20


class FarLink:
    """Restarts `node` behind the proxy. The replication window limits the bytes that wait here."""

    def __init__(self, cluster: LocalCluster, node: int) -> None:
        self.round_trip_s = 0.0
        self._target = ("127.0.0.1", cluster.base_port + 3 * node - 2)
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._lock = threading.Lock()
        self._recent: collections.deque[tuple[float, int]] = collections.deque()
        self._recent_bytes = self._window_bytes = 0
        threading.Thread(target=self._accept, daemon=True).start()
        with open(cluster.path(node, "server.properties"), "a") as configs:
            configs.write(f"advertised.peer.listener=127.0.0.1:{self._listener.getsockname()[1]}\n")
        cluster.script("restart", node)

    def take_window_bytes(self) -> int:
        """The most bytes that the broker has sent within one round trip, since the last call."""
        with self._lock:
            window_bytes, self._window_bytes = self._window_bytes, 0
        return window_bytes

    def _accept(self) -> None:
        while True:
            peer, _ = self._listener.accept()
            try:
                broker = socket.create_connection(self._target)
            except OSError:
                peer.close()
                continue
            for source, sink in (peer, broker), (broker, peer):
                sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                in_flight: queue.SimpleQueue[tuple[float, bytes]] = queue.SimpleQueue()
                threading.Thread(target=self._receive, args=(source, in_flight, source is broker), daemon=True).start()
                threading.Thread(target=self._deliver, args=(in_flight, sink), daemon=True).start()

    def _receive(self, source: socket.socket, in_flight: queue.SimpleQueue[tuple[float, bytes]], is_from_broker: bool) -> None:
        with contextlib.suppress(OSError):
            while content := source.recv(READ_BYTES):
                in_flight.put((time.monotonic() + self.round_trip_s / 2, content))
                if is_from_broker:
                    self._count(len(content))
        in_flight.put((time.monotonic() + self.round_trip_s / 2, b""))

    @staticmethod
    def _deliver(in_flight: queue.SimpleQueue[tuple[float, bytes]], sink: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while True:
                due, content = in_flight.get()
                time.sleep(max(0, due - time.monotonic()))
                if not content:
                    break
                sink.sendall(content)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)

    def _count(self, size_bytes: int) -> None:
        with self._lock:
            now = time.monotonic()
            self._recent.append((now, size_bytes))
            self._recent_bytes += size_bytes
            while self._recent[0][0] < now - self.round_trip_s:
                self._recent_bytes -= self._recent.popleft()[1]
            self._window_bytes = max(self._window_bytes, self._recent_bytes)
