"""A proxy between a client and the server that records the client's bytes."""

import contextlib
import socket
import threading

from harness.patience import sleep_at_least

CHUNK_BYTES = 1 << 16


class Proxy:
    """Forwards connections to `target()` and records the bytes from the clients. Answers wait for `delay_seconds`."""

    def __init__(self, target):
        self.target = target
        self.sent = bytearray()
        self.answer_sizes = []
        self.delay_seconds = 0
        # A request with these bytes never arrives.
        self.lost = None
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self):
        while True:
            try:
                client, _ = self.listener.accept()
            except OSError:
                return
            try:
                server = socket.create_connection(self.target())
            except ConnectionError:
                # The server is down. The client learns that, and its next attempt needs this thread.
                client.close()
                continue
            threading.Thread(target=self._forward, args=(client, server, self.sent), daemon=True).start()
            threading.Thread(target=self._forward, args=(server, client, None), daemon=True).start()

    def _forward(self, source, sink, record):
        try:
            while data := source.recv(CHUNK_BYTES):
                if record is not None:
                    record.extend(data)
                    if (lost := self.lost) and lost in data:
                        continue
                else:
                    self.answer_sizes.append(len(data))
                    if self.delay_seconds:
                        sleep_at_least(self.delay_seconds, "the proxy plays a slow network")
                sink.sendall(data)
        except OSError:
            pass
        finally:
            for end in (source, sink):
                try:
                    end.shutdown(socket.SHUT_RDWR)
                except OSError:
                    pass

    def close(self):
        """Refuses new connections."""
        # Linux keeps a closed socket listening while a thread waits in `accept`. macOS does not, and rejects the call.
        with contextlib.suppress(OSError):
            self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()
