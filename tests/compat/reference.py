"""reference.py - a real redis-server, and connections that keep the bytes of replies."""

import collections
import os
import socket
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))
sys.path.append(os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "deploy"))

import harness  # noqa: E402
import tools  # noqa: E402
from harness import free_port, spawn, wait_until, work_directory  # noqa: E402

RELEASES = {"7.2": "redis-server=7.2.11", "7.4": "redis-server=7.4.7", "8.8": "redis-server=8.8.0",
            "valkey": "valkey-server=9.1.0"}

# `value` is a bulk string as bytes, an aggregate as a list of values, anything else as its line. Aggregates have `parts`.
Reply = collections.namedtuple("Reply", "raw value parts")


def fetch(release):
    """The path of its program. See tools.program() for what happens when it cannot be had."""
    name = RELEASES[release].split("=")[0]
    tools.fetch(name, RELEASES[release], exact=True)
    return tools.program(name, RELEASES[release], exact=True)


class Raw:
    """A connection whose replies are given as the bytes that came."""

    def __init__(self, port, protocol):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=20 * harness.SLOW)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.file = self.socket.makefile("rb")
        if protocol == 3:
            self.ask([b"HELLO", b"3"])

    def close(self):
        self.file.close()
        self.socket.close()

    def read(self):
        head = self.file.readline()
        if not head:
            raise AssertionError("the connection was closed")
        kind = head[:1]
        if kind not in b"$=*~>%" or head[1:2] == b"-":
            return Reply(head, head, None)
        if kind in b"$=":
            body = self.file.read(int(head[1:]) + 2)
            return Reply(head + body, body[:-2], None)
        parts = [self.read() for _ in range(int(head[1:]) * (2 if kind == b"%" else 1))]
        return Reply(head + b"".join(part.raw for part in parts), [part.value for part in parts], parts)

    def send(self, commands):
        self.socket.sendall(b"".join(map(harness.Client.encode, commands)))

    def ask(self, command):
        self.send([command])
        return self.read()


class Redis:
    """redis-server without persistence: the machine's own, or one of RELEASES. It notices timeouts soon, and
    sorts by bytes."""

    def __init__(self, release=None, options=()):
        self.options = [str(option) for option in options]
        self.program = fetch(release) if release else "redis-server"

    def __enter__(self):
        self.port = free_port()
        self.directory = work_directory("redis")
        self.start()
        return self

    def start(self):
        self.process = spawn([self.program, "--port", str(self.port), "--bind", "127.0.0.1", "--save", "",
                              "--appendonly", "no", "--hz", "500", "--dir", self.directory, *self.options],
                             os.path.join(self.directory, "redis.log"), {**os.environ, "LC_ALL": "C"})
        wait_until("redis-server answers", self.answers)

    def answers(self):
        try:
            with socket.create_connection(("127.0.0.1", self.port), timeout=1):
                return True
        except OSError:
            return False

    def __exit__(self, *_):
        self.stop()

    def stop(self):
        self.process.kill()
        self.process.wait()
