"""command_driver.py - runs the cases of command_cases.py on a real server, or on a node under callgrind."""

import contextlib
import functools
import itertools
import os
import re
import shlex
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple

import systems
from command_cases import Case, Command, Dataset, document, member, text
from systems import Failed

LAST_REQUEST, LAST_REPLY = b"ECHO end-of-pipeline\r\n", b"$15\r\nend-of-pipeline\r\n"  # countpipe.c waits for it, too.
BLOCK_COUNT_MIN = 16  # A list or stream that would have fewer blocks gets none.
NEVER_MS = 86_400_000


class Cost(NamedTuple):
    cpu: float  # Microseconds or instructions.
    logged: float  # Bytes.


def cpu_us(pid: int) -> float:
    return 1e6 * time.clock_gettime(~pid << 3 | 2)  # Linux's id of a process's CPU clock.


def encode(commands: Iterable[Command]) -> bytes:
    return "".join(f"*{len(command)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in map(str, command))
                   for command in commands).encode("latin-1")


def receive(read: Callable[[int], bytes]) -> bytes:
    """Returns the replies to a pipeline, none of which may be an error."""
    replies = bytearray(b"\r\n")
    while not replies.endswith(LAST_REPLY):
        if not (more := read(1 << 18)):
            raise Failed("the server closed the connection")
        replies += more
    if error := re.search(rb"\r\n-([A-Z]{3,} [^\r]*)", replies):
        raise Failed(error[1].decode())
    return bytes(replies[2:-len(LAST_REPLY)])


@functools.cache
def parse(template: str) -> list[list[str]]:
    return [shlex.split(command) for command in template.split(" ; ") if command]


def command_names(*templates: str) -> set[str]:
    return {command[0].lower() for template in templates for command in parse(template)}


class Target:
    is_flashkv = True

    def __init__(self) -> None:
        self.size = 0
        self.serials = itertools.count(100_000)

    def send(self, commands: list[Command]) -> bytes:
        raise NotImplementedError

    def measure(self, commands: list[Command], leaves_garbage: bool) -> tuple[bytes, Cost]:
        raise NotImplementedError

    def idle(self, ms: int) -> None:
        raise NotImplementedError

    def settle(self) -> None:
        """Waits for the garbage collector, unless send() does."""

    def info(self) -> dict[str, int]:
        return {name: int(value) for name, value in re.findall(r"\n(\w+):(\d+)\r", self.send([["INFO"]]).decode())}

    def commands(self, *conditions: str) -> set[str]:
        return {name.partition("|")[0] for name in self.send([["COMMAND", "LIST", *conditions]]).decode().split()[2::2]}

    def send_all(self, commands: list[Command]) -> None:
        for at in range(0, len(commands), 500):
            self.send(commands[at:at + 500])

    def load(self, dataset: Dataset, size: int) -> None:
        self.size = size
        self.send([["FLUSHALL"]])
        if self.is_flashkv:
            self.send([["CONFIG", "SET", "block-after", NEVER_MS]])
        self.send_all(dataset.load(size))
        if self.is_flashkv and dataset.has_blocks:
            self.write_blocks()
        self.settle()

    def write_blocks(self) -> None:
        if self.size < BLOCK_COUNT_MIN * int(self.send([["CONFIG", "GET", "block-entries"]]).split()[-1]):
            return
        first = last = self.info()["blocks_written"]
        self.send([["CONFIG", "SET", "block-after", 0]])
        for _ in range(200):
            self.idle(300)
            previous, last = last, self.info()["blocks_written"]
            if first < previous == last:
                self.send([["CONFIG", "SET", "block-after", NEVER_MS]])
                self.idle(1100)  # The block writer stays active for a second.
                return
        raise Failed("the entries were not moved into blocks within a minute")

    def expand(self, template: str, serials: list[int]) -> list[Command]:
        """Replaces the placeholders, once for each of the serial numbers."""
        values: dict[str, object] = {"n": self.size, "$": "$"}
        if "$whole" in template:
            values["whole"] = text(self.size)
        if "$json" in template:
            values["json"] = document(self.size)
        if "$cursor" in template:
            reply = self.send([["FT.AGGREGATE", "index", "*", "WITHCURSOR", "COUNT", 10]])
            values["cursor"] = int(reply.rpartition(b":")[2])
        if "$dump" in template:
            values["dump"] = self.send([["DUMP", "k"]]).partition(b"\r\n")[2][:-2].decode("latin-1")

        commands: list[Command] = []
        substitute = functools.partial(re.compile(r"\$([a-z]+|\$)").sub, lambda name: str(values[name[1]]))
        for at, serial in enumerate(serials if template else ()):
            rank = self.size * (2 * at + 1) // (2 * len(serials))
            values.update(i=at, u=serial, r=rank, m=member(rank), e=text(100, rank), v=text(100, -serial))
            commands += [[substitute(word) if "$" in word else word for word in command] for command in parse(template)]
        return commands

    def run_round(self, case: Case, count: int, is_measured: bool = True) -> Cost:
        """Returns the cost of one request in a pipeline of `count`."""
        serials = list(itertools.islice(self.serials, 1 if case.is_single else count))
        leaves_garbage = case.log_power == 1
        try:
            if case.before:
                self.send(self.expand(case.before, serials))
            requests = self.expand(case.request, serials)
            replies, cost = self.measure(requests, leaves_garbage) if is_measured else (self.send(requests), Cost(0, 0))
            if case.after:
                self.send(self.expand(case.after, serials))
        except Failed as error:
            raise Failed(f"{case.request}: {error}") from None
        if leaves_garbage:
            self.settle()
        if replies.startswith((b"$-1", b"*-1", b"*0")) and not case.is_miss:
            raise Failed(f"{case.request} finds nothing: correct the case, or set is_miss")
        return Cost(cost.cpu / len(serials), cost.logged / len(serials))


class Server(Target):
    """The leader of a cluster, or Valkey. Costs are the CPU time of all threads, and the growth of the log or AOF."""

    def __init__(self, system: systems.System) -> None:
        super().__init__()
        self.system = system
        self.is_flashkv = isinstance(system, systems.FlashKV)
        self.port = int(system.address("leader").rpartition(":")[2])
        self.socket = socket.create_connection(("127.0.0.1", self.port), timeout=120)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.pid = self.info()["process_id"]

    def send(self, commands: list[Command]) -> bytes:
        self.socket.sendall(encode(commands) + LAST_REQUEST)
        return receive(self.socket.recv)

    def logged(self) -> int:
        if not self.is_flashkv:
            return self.info()["aof_current_size"]
        # A leader may reply before its own write is complete.
        while (info := self.info())["log_persisted_index"] < info["log_applied_index"]:
            self.idle(1)
        return info["bytes_written"]

    def cost_of(self, action: Callable[[], object], count: int = 1) -> Cost:
        logged = self.logged()
        # Linux updates the CPU time of another process only on a timer tick, or when that process sleeps.
        time.sleep(0.0002)
        start_us = cpu_us(self.pid)
        action()
        time.sleep(0.0002)
        return Cost((cpu_us(self.pid) - start_us) / count, (self.logged() - logged) / count)

    def measure(self, commands: list[Command], leaves_garbage: bool) -> tuple[bytes, Cost]:
        request, replies = encode(commands) + LAST_REQUEST, []

        def exchange() -> None:
            self.socket.sendall(request)
            replies.append(receive(self.socket.recv))
            if leaves_garbage:
                self.settle()

        cost = self.cost_of(exchange)
        return replies[0], cost

    def idle(self, ms: int) -> None:
        time.sleep(ms / 1000)

    def settle(self) -> None:
        previous = b""
        while self.is_flashkv and (index := self.send([["KV.INDEX"]])) != previous:
            previous = index
            self.idle(15)


class CountedNode(Target):
    """countpipe under callgrind. Costs are instructions and the growth of the log, and are the same in each run."""

    def __init__(self, connection: socket.socket, directory: str) -> None:
        super().__init__()
        self.socket = connection
        self.profiles = (f"{directory}/profile.{number}" for number in itertools.count(1))

    def send(self, commands: list[Command], idle_ms: int = 0, is_counted: bool = False) -> bytes:
        request = encode(commands) + LAST_REQUEST
        self.socket.sendall(b"".join(field.to_bytes(4, "little") for field in (len(request), idle_ms, is_counted)) + request)
        return receive(self.socket.recv)

    def measure(self, commands: list[Command], leaves_garbage: bool) -> tuple[bytes, Cost]:
        replies = self.send(commands, is_counted=True)
        with open(next(self.profiles), "rb") as file:
            logged, instructions = re.findall(rb"\n(?:desc: Trigger: Client Request|totals): (\d+)", file.read())
        return replies, Cost(int(instructions), int(logged))

    def idle(self, ms: int) -> None:
        self.send([], idle_ms=ms)


@contextlib.contextmanager
def counted_node(programs: str, profiles: str | None) -> Iterator[CountedNode]:
    program = os.path.join(programs, "countpipe")
    if not shutil.which("valgrind") or not os.path.exists(program):
        raise Failed(f"valgrind or {program} is missing: run deploy/deps --test, then build")
    ours, theirs = socket.socketpair()
    ours.settimeout(600)
    with ours, tempfile.TemporaryDirectory() as directory:
        with theirs:
            process = subprocess.Popen(
                ["valgrind", "-q", "--tool=callgrind", "--collect-atstart=no",
                 f"--callgrind-out-file={directory}/profile", program],
                stdin=theirs.fileno(), stdout=theirs.fileno(), env={**os.environ, "GLIBC_TUNABLES": systems.NO_REP})
        try:
            yield CountedNode(ours, directory)
        finally:
            process.kill()
            process.wait()
            if profiles:
                shutil.copytree(directory, profiles, dirs_exist_ok=True)
