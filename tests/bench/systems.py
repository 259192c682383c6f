"""systems.py - the systems that tests/bench/run compares: each starts its own processes on loopback, with a fresh
data directory, and stops them by their numbers."""

import argparse
import contextlib
import copy
import json
import os
import platform
import re
import shutil
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
import time
import unittest
import urllib.error
import urllib.request
from collections.abc import Iterator
from typing import TypeVar

T = TypeVar("T")
TOP = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
HZ = os.sysconf("SC_CLK_TCK")
# callgrind would count each byte that `rep movsb` copies as an instruction.
NO_REP = "glibc.cpu.x86_rep_movsb_threshold=0x10000000:glibc.cpu.x86_rep_stosb_threshold=0x10000000"


class Failed(Exception):
    """A system did not do what the comparison needs; the text says what."""


def free_ports(count):
    """Ports that nobody listens on; held together so that no two are the same."""
    sockets = []
    for _ in range(count):
        sock = socket.socket()
        sock.bind(("127.0.0.1", 0))
        sockets.append(sock)
    ports = [sock.getsockname()[1] for sock in sockets]
    for sock in sockets:
        sock.close()
    return ports


def wait_for(question, seconds, what):
    """Asks until the answer is neither None nor False, and returns it."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        answer = question()
        if answer:
            return answer
        time.sleep(0.05)
    raise Failed(f"{what} after {seconds} s")


def ask_redis(port, *words):
    """One command, its whole reply as lines of bytes; None when it cannot be had."""
    request = f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words)
    try:
        with socket.create_connection(("127.0.0.1", port), timeout=2) as sock:
            sock.sendall(request.encode())
            stream = sock.makefile("rb")
            lines = [stream.readline().rstrip(b"\r\n")]
            if lines[0][:1] == b"*" and lines[0] != b"*-1":
                for _ in range(2 * int(lines[0][1:])):
                    lines.append(stream.readline().rstrip(b"\r\n"))
            elif lines[0][:1] == b"$" and lines[0] != b"$-1":
                lines.append(stream.read(int(lines[0][1:])))
            return lines
    except (OSError, ValueError):
        return None


def post_json(port, path):
    try:
        request = urllib.request.Request(f"http://127.0.0.1:{port}{path}", data=b"{}")
        with urllib.request.urlopen(request, timeout=2) as answer:
            return json.load(answer)
    except (OSError, ValueError, urllib.error.URLError):
        return None


def version_of(command, pattern):
    try:
        output = subprocess.run(command, capture_output=True, text=True, timeout=10, check=False).stdout
    except OSError:
        return "?"
    found = re.search(pattern, output)
    return found.group(1) if found else "?"


def describe_machine(directory, systems):
    model = "unknown CPU"
    with open("/proc/cpuinfo", encoding="utf-8", errors="replace") as file:
        found = re.search(r"^model name\s*: (.*)$", file.read(), re.M)
        if found:
            model = " ".join(found.group(1).split())
    with open("/proc/meminfo", encoding="ascii") as file:
        memory = int(re.search(r"MemTotal:\s+(\d+)", file.read()).group(1)) / 1024 / 1024
    kind = subprocess.run(["df", "--output=fstype", directory], capture_output=True, text=True, check=False)
    versions = ", ".join(f"{system.name} {system.version()}" for system in systems)
    return (f"{os.cpu_count()} CPUs ({model}), {memory:.0f} GiB, Linux {platform.release().split('-')[0]}, "
            f"{(kind.stdout.split() or ['unknown'])[-1]} file system; {versions}; {time.strftime('%Y-%m-%d')}")


def cpu_ticks():
    """Busy and all ticks of all CPUs so far."""
    with open("/proc/stat", encoding="ascii") as file:
        words = [int(word) for word in file.readline().split()[1:9]]
    return sum(words) - words[3] - words[4], sum(words)


def busy_percent(seconds):
    before = cpu_ticks()
    time.sleep(seconds)
    after = cpu_ticks()
    return 100 * (after[0] - before[0]) / max(1, after[1] - before[1])


def rotated(items: list[T], round_number: int) -> list[T]:
    """Starts each round with a different item, so that none always runs first."""
    first = round_number % max(1, len(items))
    return items[first:] + items[:first]


def measure_round_trip_ms(proxy_port: int, target: socket.socket) -> float:
    """Returns the median round-trip time through a proxy that forwards to the listening socket `target`."""
    def connect() -> socket.socket | None:
        with contextlib.suppress(ConnectionRefusedError):
            return socket.create_connection(("127.0.0.1", proxy_port), timeout=10)
        return None

    times = []
    target.settimeout(10)
    with wait_for(connect, 10, "delayproxy does not listen") as client, target.accept()[0] as server:
        server.settimeout(10)
        for _ in range(51):
            begin = time.monotonic()
            client.sendall(b"x")
            server.sendall(server.recv(1))
            if client.recv(1) != b"x":
                raise Failed("delayproxy closed the connection")
            times.append(time.monotonic() - begin)
    return 1000 * statistics.median(times)


class System:
    """One system under test. `rows` are the ways in which it is measured: (name, name of its address)."""

    name = ""
    protocol = "resp"
    rows = ()
    operations = ("set", "get", "mix")
    stop_signal = signal.SIGTERM
    delay_ms = 0.0  # Between the nodes, in each direction. Set it before start().
    round_trip_ms = 0.0  # Measured by start() if there is a delay.

    def __init__(self, options, directory):
        self.options = options
        self.directory = os.path.join(directory, self.name.lower())
        self.processes = []

    @classmethod
    def missing(cls, options):
        """What is not installed or built, or None."""
        raise NotImplementedError

    def start(self):
        raise NotImplementedError

    def address(self, row):
        raise NotImplementedError

    def take_ports(self, count):
        return free_ports(count)

    def advertised(self, peer_ports: list[int], spare_ports: list[int]) -> list[int]:
        """Returns the ports at which the nodes reach each other. With a delay, starts a proxy that uses one spare port
        per node and two more to measure the delay."""
        if not self.delay_ms:
            return peer_ports
        *proxy_ports, probe_port = spare_ports
        routes = [str(port) for route in zip(proxy_ports, [*peer_ports, probe_port], strict=True) for port in route]
        with socket.create_server(("127.0.0.1", probe_port)) as probe:
            self.spawn("proxy", [os.path.join(self.options.bin, "delayproxy"), f"{1000 * self.delay_ms:.0f}", *routes])
            self.round_trip_ms = measure_round_trip_ms(proxy_ports.pop(), probe)
        return proxy_ports

    def spawn(self, name, command):
        os.makedirs(self.directory, exist_ok=True)
        with open(os.path.join(self.directory, name + ".log"), "wb") as log:
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                                       start_new_session=True)
        self.processes.append((name, process))

    def check_alive(self):
        for name, process in self.processes:
            if process.poll() is not None:
                raise Failed(f"{self.name}: {name} exited with code {process.returncode}\n{self.last_lines(name)}")

    def last_lines(self, name, count=8):
        try:
            with open(os.path.join(self.directory, name + ".log"), "rb") as log:
                return log.read()[-4000:].decode(errors="replace").strip()[-1500:] if count else ""
        except OSError:
            return ""

    def cpu_seconds(self):
        """CPU time of every process so far, in the order in which they were started."""
        times = []
        for _, process in self.processes:
            try:
                with open(f"/proc/{process.pid}/stat", encoding="ascii", errors="replace") as file:
                    words = file.read().rpartition(")")[2].split()
                times.append((int(words[11]) + int(words[12])) / HZ)
            except (OSError, IndexError):
                times.append(0.0)
        return times

    def stop(self):
        for _, process in self.processes:
            if process.poll() is None:
                process.send_signal(self.stop_signal)
        deadline = time.monotonic() + 15
        for _, process in self.processes:
            try:
                process.wait(max(0.1, deadline - time.monotonic()))
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()
        self.processes = []
        if not self.options.keep:
            shutil.rmtree(self.directory, ignore_errors=True)


class FlashKV(System):
    name = "FlashKV"
    rows = (("FlashKV", "leader"), ("FlashKV through a follower", "follower"))

    @classmethod
    def missing(cls, options):
        path = os.path.join(options.bin, "kvnode")
        return None if os.access(path, os.X_OK) else "kvnode is not built"

    def version(self):
        return version_of([os.path.join(self.options.bin, "kvnode"), "--version"], r"(\d+\.\d+\S*)")

    def start(self, options_of=lambda name: ()):
        ports = free_ports(14)
        peers = self.advertised(ports[3:6], ports[9:])
        self.ports = ports[0:3]
        members = ",".join(f"node{n + 1}=127.0.0.1:{peers[n]}" for n in range(3))
        for n in range(3):
            self.spawn(f"node{n + 1}", [
                os.path.join(self.options.bin, "kvnode"), "--name", f"node{n + 1}", "--cluster", members,
                "--data", os.path.join(self.directory, f"node{n + 1}"),
                "--client", f"127.0.0.1:{ports[n]}", "--peer", f"127.0.0.1:{ports[3 + n]}",
                "--http", f"127.0.0.1:{ports[6 + n]}", *self.options.kvnode_option, *options_of(f"node{n + 1}")])
        for port in self.ports:
            wait_for(lambda port=port: self.serves(port), 30, f"FlashKV does not serve on port {port}")

    def serves(self, port):
        self.check_alive()
        lines = ask_redis(port, "EXISTS", "bench")
        return lines is not None and lines[0][:1] == b":"

    def leader_port(self):
        lines = ask_redis(self.ports[0], "KV.LEADER")
        # An array of name and client address.
        if lines is None or lines[0] != b"*2" or len(lines) != 5:
            return None
        port = int(lines[4].rpartition(b":")[2])
        return port if port in self.ports else None

    def address(self, row):
        leader = wait_for(self.leader_port, 10, "FlashKV names no leader")
        port = leader if row == "leader" else next(port for port in self.ports if port != leader)
        return f"127.0.0.1:{port}"


class Lease(FlashKV):
    name = "FlashKV-lease"
    rows = (("FlashKV, lease reads", "leader"),)
    operations = ("get", "mix")

    def start(self) -> None:
        super().start(lambda name: ("--reads", "lease"))


class Split(FlashKV):
    """Databases 0 and 1 are split over three shards on the same three nodes."""

    name = "FlashKV-split"

    def start(self) -> None:
        super().start()
        wait_for(lambda: sum(node["up"] for node in self.shard("LIST").get("nodes", ())) == 3, 30, "a node is down")
        for words in ("ADD", "ADD", "SPLIT 0", "SPLIT 1"):
            number = wait_for(lambda words=words: self.shard(words), 30, f"KV.SHARD {words} is rejected")["operation"]
            wait_for(lambda number=number: self.is_done(number), 60, f"KV.SHARD {words} is not done")

    def shard(self, words):
        """The reply to KV.SHARD, or an empty one after an error."""
        lines = ask_redis(self.ports[0], "KV.SHARD", *words.split())
        return json.loads(lines[1]) if lines and len(lines) == 2 else {}

    def is_done(self, number):
        operation = self.shard("LIST").get("operation")
        return operation and operation["id"] >= number and operation["state"] == "done"


class Before(FlashKV):
    """Another build of FlashKV, or the same one with other options."""

    name = "before"
    rows = (("before", "leader"),)

    def __init__(self, options, directory):
        own = copy.copy(options)
        own.bin, own.kvnode_option = options.before, options.before_option
        super().__init__(own, directory)

    @classmethod
    def missing(cls, options):
        return None if os.access(os.path.join(options.before, "kvnode"), os.X_OK) else f"{options.before} has no kvnode"


class Etcd(System):
    name = "etcd"
    protocol = "etcd"
    rows = (("etcd", "leader"),)
    stop_signal = signal.SIGKILL  # After SIGTERM, the leader spends seconds trying to transfer leadership.

    @classmethod
    def missing(cls, options):
        return None if shutil.which("etcd") else "etcd is not installed (deploy/deps --test installs it)"

    def version(self):
        return version_of(["etcd", "--version"], r"etcd Version: (\S+)")

    def start(self):
        ports = free_ports(11)
        peers = self.advertised(ports[3:6], ports[6:])
        self.ports = ports[0:3]
        cluster = ",".join(f"etcd{n + 1}=http://127.0.0.1:{peers[n]}" for n in range(3))
        for n in range(3):
            client, peer = f"http://127.0.0.1:{ports[n]}", f"http://127.0.0.1:{ports[3 + n]}"
            data = os.path.join(self.directory, f"etcd{n + 1}")
            os.makedirs(data, mode=0o700)
            # Without the quota etcd stops taking writes in the middle of a longer comparison.
            self.spawn(f"etcd{n + 1}-log", [
                "etcd", "--name", f"etcd{n + 1}", "--data-dir", data, "--log-level", "warn", "--logger", "zap",
                "--listen-client-urls", client, "--advertise-client-urls", client,
                "--listen-peer-urls", peer, "--initial-advertise-peer-urls", f"http://127.0.0.1:{peers[n]}",
                "--initial-cluster", cluster, "--initial-cluster-state", "new",
                "--initial-cluster-token", "flashkv-bench", "--quota-backend-bytes", "8589934592"])
        wait_for(self.leader_port, 30, "etcd has no leader")

    def leader_port(self):
        self.check_alive()
        for port in self.ports:
            status = post_json(port, "/v3/maintenance/status")
            if status and status.get("leader", "0") == status["header"]["member_id"]:
                return port
        return None

    def address(self, row):
        return f"127.0.0.1:{wait_for(self.leader_port, 10, 'etcd has no leader')}"


class Redis(System):
    name = "Redis"
    rows = (("Redis", "node"),)

    @classmethod
    def missing(cls, options):
        return None if shutil.which("redis-server") else "redis-server is not installed (deploy/deps --test installs it)"

    @classmethod
    def program(cls) -> str:
        return "redis-server"

    def version(self):
        return version_of([self.program(), "--version"], r"v=(\S+)")

    def start(self, more=()):
        self.port = self.take_ports(1)[0]
        os.makedirs(self.directory)
        # No rewrite of the append-only file in the background: that would take CPU time from Redis here.
        self.spawn("redis", [
            self.program(), "--bind", "127.0.0.1", "--port", str(self.port), "--dir", self.directory,
            "--save", "", "--appendonly", "yes", "--appendfsync", "always", "--auto-aof-rewrite-percentage", "0", *more])
        wait_for(self.serves, 20, f"{self.name} does not serve")

    def serves(self):
        self.check_alive()
        return ask_redis(self.port, "PING") == [b"+PONG"]

    def address(self, row):
        return f"127.0.0.1:{self.port}"


class Valkey(Redis):
    name = "Valkey"
    rows = (("Valkey", "node"),)

    @classmethod
    def program(cls) -> str:
        """Installs the release that the compatibility tests use, unless it is already installed."""
        sys.path.append(os.path.join(TOP, "tests", "compat"))
        import reference
        return str(reference.fetch("valkey"))

    @classmethod
    def missing(cls, options: argparse.Namespace) -> str | None:
        try:
            cls.program()
        except unittest.SkipTest as error:
            return f"{error} (install micromamba, or omit valkey from --systems)"
        return None


SYSTEMS = {"flashkv": FlashKV, "lease": Lease, "before": Before, "etcd": Etcd, "redis": Redis, "valkey": Valkey}


@contextlib.contextmanager
def running(options: argparse.Namespace, kind: type[System]) -> Iterator[System]:
    """Runs a system in a temporary directory."""
    if missing := kind.missing(options):
        raise Failed(missing)
    parent = os.path.join(TOP, "build", "bench-data")
    os.makedirs(parent, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=parent) as directory:
        system = kind(options, directory)
        try:
            system.start()
            yield system
        finally:
            system.stop()
