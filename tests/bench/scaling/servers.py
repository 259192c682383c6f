"""servers.py - clusters of any size and Redis, as the parts use them: nothing of them outlives the command."""

import json
import os
import socket
import time

import systems
from systems import Failed, wait_for

PATIENCE_S = 60  # for whatever usually takes a moment
# The kernel ends the program with the thread that started it, even after a SIGKILL of that one.
TIED = ("setpriv", "--pdeathsig", "KILL")


def read_reply(stream):
    line = stream.readline()
    kind, rest = line[:1], line[1:].rstrip(b"\r\n").decode(errors="replace")
    if kind == b"*":
        return [read_reply(stream) for _ in range(int(rest))]
    if kind == b"$":
        return None if rest == "-1" else stream.read(int(rest) + 2)[:-2].decode(errors="replace")
    if kind in (b"+", b":"):
        return rest if kind == b"+" else int(rest)
    raise Failed(rest or "the connection was closed")


def ask(port, *words):
    request = f"*{len(words)}\r\n" + "".join(f"${len(word.encode())}\r\n{word}\r\n" for word in words)
    try:
        with socket.create_connection(("127.0.0.1", port), timeout=PATIENCE_S) as sock, sock.makefile("rb") as stream:
            sock.sendall(request.encode())
            return read_reply(stream)
    except (OSError, Failed) as error:
        raise Failed(f"{' '.join(words)} at port {port}: {error}") from None


def info(port):
    """The fields of INFO; those that are numbers as numbers."""
    fields = dict(line.split(":", 1) for line in ask(port, "INFO").splitlines() if ":" in line)
    return {name: int(text) if text.isdigit() else float(text) if name.startswith(("used_cpu", "busy_poll")) else text
            for name, text in fields.items()}


def proc_number(pid, file_name, field):
    with open(f"/proc/{pid}/{file_name}", encoding="utf-8", errors="replace") as file:
        return next((int(line.split()[1]) for line in file if line.startswith(field + ":")), 0)


class Owned(systems.System):
    def __init__(self, options, directory):
        super().__init__(options, directory)
        self.held = []

    def take_ports(self, count):
        """They stay bound, so that no other part is given them. A server can listen there all the same."""
        for _ in range(count):
            self.held.append(socket.socket())
            self.held[-1].setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            self.held[-1].bind(("127.0.0.1", 0))
        return [sock.getsockname()[1] for sock in self.held[-count:]]

    def spawn(self, name, command):
        super().spawn(name, [*TIED, *command])

    def stop(self):
        """Nobody needs the data, so nobody waits for an orderly end."""
        for _, process in self.processes:
            process.kill()
        super().stop()
        for sock in self.held:
            sock.close()


class Redis(Owned, systems.Redis):
    def leader(self):
        return self.port


class Cluster(Owned, systems.FlashKV):
    """`ports` and `processes` are those of the nodes, in one order."""

    def __init__(self, options, directory, node_options):
        super().__init__(options, directory)
        self.node_options, self.ports, self.started_count = node_options, [], 0

    def next_name(self):
        return f"node{self.started_count + 1}"

    def add_node(self, peer, *more):
        name, (port,) = self.next_name(), self.take_ports(1)
        self.spawn(name, [os.path.join(self.options.bin, "kvnode"), "--name", name, "--http", "off",
                          "--data", os.path.join(self.directory, name), "--client", f"127.0.0.1:{port}",
                          "--peer", f"127.0.0.1:{peer}", "--log-format", "json", *more, *self.node_options])
        self.ports.append(port)
        self.started_count += 1

    def drop_last_node(self):
        """Its files stay: removing them would load the disk of the others."""
        self.ports.pop()
        _, process = self.processes.pop()
        process.kill()
        process.wait()

    def launch(self, count):
        """Does not wait for the election: several clusters have theirs at the same time."""
        peers = self.take_ports(count)
        members = ",".join(f"node{number}=127.0.0.1:{peer}" for number, peer in enumerate(peers, 1))
        for peer in peers:
            self.add_node(peer, "--cluster", members)

    def leader(self):
        def ready():
            port = self.serves(self.ports[0]) and self.leader_port()
            return port and self.serves(port) and port

        return wait_for(ready, PATIENCE_S, "there is no leader")

    def pid(self, port):
        return self.processes[self.ports.index(port)][1].pid

    def settle(self, seconds):
        """Gives followers and compaction at most so long to end what the last load left them."""
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            self.check_alive()
            nodes = [info(port) for port in self.ports]
            if len({node["log_applied_index"] for node in nodes}) == 1 and not any(
                    node["compaction_running"] for node in nodes):
                return
            time.sleep(0.05)

    def log_lines(self, name, event):
        with open(os.path.join(self.directory, name + ".log"), encoding="utf-8", errors="replace") as log:
            lines = [json.loads(line) for line in log if line.startswith("{") and line.endswith("}\n")]
        return [line for line in lines if line["event"] == event]
