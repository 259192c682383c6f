"""tripwire.py - TCP proxies that stop a client at an exact request, for interruptions that do not depend on timing."""

import contextlib
import re
import socket
import threading

from harness import Client, free_port

SENTINEL = b"tripwire:executed"


def read_request(stream):
    header = stream.readline()
    return [stream.read(int(stream.readline()[1:]) + 2)[:-2] for _ in range(int(header[1:]))]


class Tripwire:
    """After arm(), it waits for requests that match the patterns, in order. The server executes the last of them, and
    `executed` is set. The client gets no reply to it, and none of its later requests arrive."""

    def __init__(self):
        self.sockets = []
        self.lock = threading.Lock()
        self.patterns = []
        self.is_tripped = False
        self.executed = threading.Event()
        self.generation = 0  # The connections of an earlier one belong to an interrupted client.

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for connection in self.sockets:
            self.shut_down(connection)
            connection.close()

    @staticmethod
    def shut_down(*connections):
        for connection in connections:
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)

    def proxy(self, port):
        """Returns the address of a new proxy for a server on loopback."""
        listener = socket.create_server(("127.0.0.1", free_port()))
        self.sockets.append(listener)
        threading.Thread(target=self.accept, args=(listener, port), daemon=True).start()
        return f"127.0.0.1:{listener.getsockname()[1]}"

    def arm(self, patterns):
        """Each pattern matches the beginning of a request's words, joined by spaces."""
        self.patterns = [re.compile(pattern.encode(), re.IGNORECASE | re.DOTALL) for pattern in patterns]
        self.executed.clear()

    def reset(self):
        with self.lock:
            self.generation += 1
            self.is_tripped = False

    def accept(self, listener, port):
        with contextlib.suppress(OSError):
            for client, _ in iter(listener.accept, None):
                server = socket.socket()
                self.sockets += client, server
                server.connect_ex(("127.0.0.1", port))  # The threads notice a failure.
                for connection in client, server:
                    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                threading.Thread(target=self.forward_requests, args=(client, server, self.generation), daemon=True).start()
                threading.Thread(target=self.forward_replies, args=(client, server), daemon=True).start()

    def forward_requests(self, client, server, generation):
        with contextlib.suppress(OSError, ValueError), client.makefile("rb") as stream:
            while (words := read_request(stream)) and generation == self.generation:
                request = Client.encode(words)
                with self.lock:
                    if self.is_tripped:
                        continue
                    if self.patterns and self.patterns[0].match(b" ".join(words)):
                        del self.patterns[0]
                        self.is_tripped = not self.patterns
                    if self.is_tripped:
                        request += Client.encode(["ECHO", SENTINEL])
                server.sendall(request)
        self.shut_down(client, server)

    def forward_replies(self, client, server):
        withheld = b""
        with contextlib.suppress(OSError):
            while data := server.recv(65536):
                if not self.is_tripped:
                    client.sendall(data)
                elif SENTINEL in (withheld := withheld[-len(SENTINEL):] + data):
                    self.executed.set()
        self.shut_down(client, server)
