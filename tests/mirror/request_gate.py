"""A proxy that can hold the mirror's requests without an error, as a stalled network does. Other clients pass."""

import contextlib
import socket
import threading

MIRROR_CLIENT_ID = b"corelog-mirror"


class RequestGate:
    def __init__(self):
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self.listener.getsockname()[1]}"
        self.is_open = threading.Event()
        self.is_open.set()

    def forward_to(self, port):
        threading.Thread(target=self.accept, args=[port], daemon=True).start()

    @contextlib.contextmanager
    def closed(self):
        self.is_open.clear()
        try:
            yield
        finally:
            self.is_open.set()

    def accept(self, port):
        while True:
            client, _ = self.listener.accept()
            threading.Thread(target=self.serve, args=[client, port], daemon=True).start()

    def serve(self, client, port):
        with contextlib.suppress(OSError), client, socket.create_connection(("127.0.0.1", port)) as broker:
            responses = threading.Thread(target=self.carry, args=[broker, client], daemon=True)
            responses.start()
            self.carry(client, broker)
            responses.join()

    def carry(self, source, sink):
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while content := source.recv(1 << 16):
                if MIRROR_CLIENT_ID in content:
                    self.is_open.wait()
                sink.sendall(content)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)
