"""same_answers.py - sends every command of the table in one form to one node, and records the replies."""

import itertools
import re

import every_command
import harness
import permissions
from every_command import command_cases, command_driver

PATIENCE = 90
DIRECT, MULTI, SCRIPT = FORMS = "directly", "in MULTI", "in a script"
CALL = "return redis.pcall(unpack(ARGV))"
# The errors for a command that a form does not allow in any shard.
REFUSAL = re.compile("ERR .*(not allowed|not possible|cannot change|must be called|can not be nested).*"
                     "(from scripts?|a transaction|inside MULTI)|ERR WATCH inside|ERR MULTI calls|ERR Unknown Redis command")
TRANSACTIONS = "MULTI | EXEC | DISCARD | WATCH k | UNWATCH"
# These would change the cluster under the test, or depend on an earlier pass.
REPLACED = {
    "KV.TRANSFER": "KV.TRANSFER nobody", "kv.shard add": "kv.shard add nothing", "kv.shard rebalance": "kv.shard rebalance nothing",
    "KV.RECEIPT PREPARE 1": "KV.RECEIPT PREPARE 2", "KV.RECEIPT COMMIT 1 0": "KV.RECEIPT COMMIT 2 0",
    "KV.RECEIPTNOTE 1": "KV.RECEIPTNOTE 2", "KV.NEWER k 1": "KV.NEWER k 2", "acl setuser k": "acl setuser app",
    "KV.HISTORY b": "KV.HISTORY b COUNT 5",
}
# Their numbers are times, sizes, revisions, tokens, ids, or the followers that have replied so far.
VARYING_NUMBERS = """expiretime pexpiretime hexpiretime hpexpiretime kv.get kv.history kv.lock kv.range memory|usage
    xinfo|stream ft.cursor|read ft.hybrid ft.info hello wait waitaof""".split()
# They describe the node or the connection, or return a position, which is a token in a split database.
OWN_STATE = """acl|genpass client|id client|info client|list cluster|myid kv.backup kv.check kv.databases kv.disk kv.doctor
    kv.index kv.overview kv.shard|list kv.slowlog kv.status kv.watch latency|histogram latency|latest latency|reset
    role sentinel|myid
    slowlog|get""".split()
# Their keys hold times or random choices.
VARYING_DATASETS = "set expiring-hash stream old-stream consumer-group claiming-group idempotent-producers".split()

_passes = itertools.count()


class Error(str):
    """The text of an error reply."""


def plain(reply):
    if isinstance(reply, harness.ReplyError):
        return Error(reply)
    return [plain(item) for item in reply] if isinstance(reply, list) else reply


def is_refusal(reply):
    return isinstance(reply, Error) and bool(REFUSAL.match(reply))


def without_numbers(reply):
    if isinstance(reply, list):
        return [without_numbers(item) for item in reply]
    if isinstance(reply, Error):
        return re.sub(r"\d+", "0", reply)
    return 0 if isinstance(reply, int) or (isinstance(reply, bytes) and re.fullmatch(rb"\d+\.\d+", reply)) else reply


def shape(reply):
    """The types in a reply, and which of its parts are empty."""
    if isinstance(reply, list):
        return sorted({str(shape(item)) for item in reply})
    return reply if isinstance(reply, Error) or reply in (None, b"") else type(reply).__name__


class Table:
    """The server's commands and subcommands, by the names that COMMAND LIST gives."""

    def __init__(self, client):
        rows = client.call("COMMAND")
        self.rows = {row[0].decode(): row for row in rows + [part for row in rows for part in row[9]]}

    def name(self, command):
        name = "|".join(map(str, command[:2])).lower()
        return name if name in self.rows else str(command[0]).lower()

    def has_tip(self, name, tip):
        return name in self.rows and tip.encode() in self.rows[name][7]

    def comparable(self, command, reply):
        """What remains of a reply if it may be anything that the command could also return in one place."""
        name = self.name(command)
        if name in VARYING_NUMBERS or "CLAIM" in command:
            return without_numbers(reply)
        if name in OWN_STATE and not isinstance(reply, Error):
            return "a reply"
        if self.has_tip(name, "nondeterministic_output"):
            return shape(reply)
        is_unordered = self.has_tip(name, "nondeterministic_output_order") or name.endswith("channels")
        return sorted(reply, key=repr) if is_unordered and isinstance(reply, list) else reply

    def subcommand_lines(self):
        """A call of each subcommand with the fewest arguments."""
        return [" ".join([*name.split("|"), *["k"] * (abs(row[1]) - 2)]) for name, row in sorted(self.rows.items()) if "|" in name]


class Recorder(command_driver.Target):
    """A transaction or script first uses the key `anchor`, whose shard therefore executes it."""

    def __init__(self, port, table, form, anchor):
        super().__init__()
        self.port, self.table, self.form, self.anchor = port, table, form, anchor
        self.number = next(_passes)
        self.client = None
        self.answers = []  # (the name in the table, what was sent, whether the form refused it, the comparable reply)

    def send(self, commands):
        self.client.send_raw(command_driver.encode(commands) + command_driver.LAST_REQUEST)
        return command_driver.receive(self.client.socket.recv)

    def exchange(self, client, *commands):
        client.send_raw(command_driver.encode(commands))
        replies = []
        try:
            replies.extend(plain(client.read()) for _ in commands)
        except harness.Lost as error:
            if "timed out" in str(error):
                raise AssertionError(f"no reply to {commands}") from None
        return replies

    def ask(self, client, command, form):
        if form == DIRECT and command == ["SYNC"]:
            return every_command.start_of_file(client)
        if form == DIRECT:
            return self.exchange(client, command)[0]
        if form == SCRIPT:
            return self.exchange(client, ["EVAL", CALL, 1, self.anchor, *command])[0]
        _, _, queued, *rest = self.exchange(client, ["MULTI"], ["EXISTS", self.anchor], command, ["EXEC"])
        if queued != "QUEUED":
            return queued
        return rest[0][1] if isinstance(rest[0], list) else rest[0]

    def record(self, client, commands, label):
        """A refused command is then sent directly, so that the data stays the same in all forms."""
        form = DIRECT if len(commands) > 1 and commands[0][0] in ("MULTI", "WATCH") else self.form
        for command in commands:
            if command[0] == "KV.ONCE":
                command = [command[0], f"{command[1]}:{self.number}", *command[2:]]
            reply = self.ask(client, command, form)
            is_refused = form != DIRECT and is_refusal(reply)
            self.answers.append((self.table.name(command), label, is_refused, self.table.comparable(command, reply)))
            if is_refused and client is self.client:
                self.ask(client, command, DIRECT)

    def run_dataset(self, dataset):
        self.size = dataset.usual_size
        self.send([["FLUSHALL"]])
        self.send_all(dataset.load(self.size))
        for case in dataset.cases:
            serials = [next(self.serials)]
            if case.before:
                self.send(self.expand(case.before, serials))
            self.record(self.client, self.expand(case.request, serials), f"{dataset.name}: {case.request}")
            if case.after:
                self.exchange(self.client, *self.expand(case.after, serials))
        keys = sorted(self.client.call("KEYS", "*"))
        values = self.client.pipeline([("TYPE" if dataset.name in VARYING_DATASETS else "DUMP", key) for key in keys])
        self.answers.append(("dump", f"{dataset.name}: the keys afterwards", False, list(zip(keys, values))))

    def run_lines(self, lines):
        """Each line has a connection of its own."""
        for line in lines:
            with harness.Client(self.port, PATIENCE) as client:
                self.record(client, command_driver.parse(REPLACED.get(line, line)), line)

    def run(self):
        """Returns the answers."""
        others = [line.strip().removeprefix("?") for line in f"{every_command.OTHERS} | {TRANSACTIONS}".split("|")]
        with harness.Client(self.port, PATIENCE) as self.client:
            self.exchange(self.client, ["CLUSTER", "SLOTS"])  # As a Cluster client does after slots have moved.
            for dataset in command_cases.DATASETS:
                self.run_dataset(dataset)
            self.send([["FLUSHALL"]])
            self.run_lines(" ".join(re.sub("<.*>", "abc"[at % 3], word) for at, word in enumerate(call))
                           for call in permissions.CALLS)
            self.run_lines([*others, *self.table.subcommand_lines()])
        return self.answers
