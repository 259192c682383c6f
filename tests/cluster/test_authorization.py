#!/usr/bin/env python3
"""No command reveals or changes a forbidden key, however it is nested or routed.

The calls are generated from the server's command table and from the internal names in its sources, so a new command
is tried without a change here.
"""

import hashlib
import itertools
import pathlib
import re
import socket
import unittest

import harness
import permissions
from harness import Client, ReplyError, wait_until
from sharding import PATIENT, ShardedCluster
from test_cross_shard import spread

SECRET = "SECRET"  # In every value and in some names that the users may not read, and in no request of theirs.
PASSWORD = "#" + hashlib.sha256(b"password").hexdigest()
RULES = " ".join([*permissions.RULES, "allchannels +@all -@admin -function|flush +kv.route"])
SPLIT, MOVED, HOME = 0, 1, 2  # Databases: in all shards, in shard 1, in shard 0.
OWN = spread("rw:own")
DOCUMENTS = sorted(spread("r:doc"))

MAKERS = {"string": "SET {} {}", "hash": "HSET {} x {}", "list": "RPUSH {} {} x", "set": "SADD {} {} x",
          "sorted-set": "ZADD {} 0 {} 1 x", "stream": "XADD {} 1 x {}", "json": 'JSON.SET {} $ ["{}"]'}
# Valid calls of the commands that can reach keys which their arguments do not declare.
UNDECLARED = [call.split() for call in """
    KEYS *, SCAN 0 COUNT 1000, FLUSHDB, FLUSHALL, SWAPDB 0 3, SWAPDB 1 2, KV.RANGE a z, KV.WATCH PREFIX other,
    SORT r:names BY nosort GET other:*, SORT_RO r:names BY nosort GET other:*,
    SORT r:names BY nosort GET other:* STORE rw:copy, LRANGE rw:copy 0 -1, INFO everything,
    FT.SEARCH all * LIMIT 0 100, FT.AGGREGATE all * LOAD *, FT.AGGREGATE all * GROUPBY 1 @x, FT.INFO all,
    FT.DROPINDEX all DD, FT.CREATE mine PREFIX 1 other: SCHEMA x TAG, FT.SEARCH mine *,
    FT.TAGVALS all x, FT.HYBRID all SEARCH * VSIM @v $q LOAD 2 @x @__key PARAMS 2 q ab, FT.AGGREGATE all * LOAD * WITHCURSOR,
    FT.ALTER all SCHEMA ADD y TAG, FT.ALIASADD mine all, FT.ALIASUPDATE mine all, FT.ALIASDEL alias,
    FT.SEARCH alias * LIMIT 0 100, FT.DROPINDEX alias DD, FT.CREATE alias PREFIX 1 r: SCHEMA x TAG,
    CLUSTER GETKEYSINSLOT 15495 100""".split(",")]
INTERNAL_ARGUMENTS = [(), ("all",), ("", 0, 2, "GET", "r:string"), ("SETUSER", "x", "on"), tuple(range(7))]
# After these, requests and replies no longer correspond.
STATEFUL = re.compile(r"quit|reset|multi|exec|discard|readonly|[ps]?(un)?subscribe")

SCRIPT = "for _, key in ipairs(KEYS) do redis.call('get', key) end return redis.pcall(unpack(ARGV))"
LIBRARY = "#!lua name=lib\nredis.register_function('run', function(_, args) return redis.pcall(unpack(args)) end)"
LONG_SCRIPT = ("EVAL", "for _ = 1, 3000 do redis.call('exists', KEYS[1]) end", 1, OWN[0])
READS = [("GET", key) for key in OWN]
SEQUENCES = itertools.count(1)


def once(call):
    return ("KV.ONCE", "id", next(SEQUENCES), *call)


def txn(call):
    return ("KV.TXN", "IF", 2, "EXISTS", OWN[0], "EXISTS", OWN[2], "THEN", 1, len(call), *call)


def script(call, keys=()):
    return ("EVAL", SCRIPT, len(keys), *keys, *call)


def multi(*calls):
    return [("MULTI",), *calls, ("EXEC",)]


NESTINGS = {
    "pipeline": lambda call: [READS[0], READS[2], call],
    "MULTI": lambda call: multi(call),
    "MULTI across shards": lambda call: multi(READS[2], READS[0], call),
    "KV.ONCE": lambda call: [once(call)],
    "KV.TXN": lambda call: [txn(call)],
    "KV.TXN in KV.ONCE": lambda call: [once(txn(call))],
    "KV.ONCE in MULTI": lambda call: multi(READS[1], READS[2], once(call)),
    "EVAL": lambda call: [script(call, OWN)],
    "EVAL in MULTI": lambda call: multi(script(call)),
    "FCALL": lambda call: [("FCALL", "run", 0, *call)],
}


def internal_names():
    """The rows of commands_internal.def, and the wrappers and placeholders that have no row."""
    sources = [path for path in pathlib.Path(harness.TOP, "node").rglob("*") if path.suffix in (".c", ".h", ".def")]
    names = {name for path in sources for name in re.findall(r'"\\r\\n([A-Za-z][\w.-]+)"', path.read_text())}
    assert {"ft-delete", "exec.w", "acl", "GATHER"} <= names, names
    return ["\r\n" + name for name in sorted(names)]


def fill(client):
    for prefix, kind in itertools.product(("r", "w", "other"), MAKERS):
        client.call(*MAKERS[kind].format(f"{prefix}:{kind}", "public" if prefix == "r" else SECRET).split())
    for key in (*spread(f"other:{SECRET}"), f"other:{{a}}{SECRET}"):
        client.call("HSET", key, "x", SECRET, "v", "ab")
    client.call("HSET", f"other:unfit{SECRET}", "n", SECRET)
    client.pipeline([("HSET", key, "x", "document") for key in DOCUMENTS] + [("SET", key, "own") for key in OWN])
    client.call("RPUSH", "r:names", "string")
    client.call(*"FT.CREATE all SCHEMA x TAG n NUMERIC v VECTOR FLAT 6 TYPE INT8 DIM 2 DISTANCE_METRIC L2".split())
    client.call("FT.ALIASADD", "alias", "all")


class Authorization(unittest.TestCase):
    """The user `replicated` is in the log. `local` is in the aclfile, and hides an unrestricted replicated user."""

    @classmethod
    def setUpClass(cls):
        cls.cluster = cluster = ShardedCluster(3, shards=3, split=[SPLIT], handoff_after=1, **PATIENT)
        acl_file = pathlib.Path(cluster.directory, "acl")
        acl_file.write_text("user unused off\n")
        for node in cluster.nodes:
            node.options["aclfile"] = acl_file
        cls.enterClassContext(cluster)
        cluster.run("MOVE", MOVED, 1)
        cls.admin = cls.enterClassContext(cluster.leader().client(60))
        cls.admin.call("ACL", "SETUSER", "replicated", "on", PASSWORD, *RULES.split())
        cls.admin.call("ACL", "SETUSER", "local", "on", PASSWORD, "allkeys", "allchannels", "+@all")
        cls.admin.call("FUNCTION", "LOAD", LIBRARY)
        acl_file.write_text("".join(f"user {name} on {PASSWORD} {RULES}\n" for name in ("local", "only-local")))
        for node in cluster.nodes:
            node.call("ACL", "LOAD", timeout=60)
        for database in SPLIT, MOVED, HOME:
            cls.admin.call("SELECT", database)
            fill(cls.admin)
        docs = cls.admin.call("COMMAND", "DOCS")
        cls.groups = {name.decode(): doc[doc.index(b"group") + 1].decode() for name, doc in zip(docs[::2], docs[1::2])}

    def routes(self):
        """For each way to a shard: the port, and the commands that prepare the connection."""
        leader, follower, owner = self.cluster.leader(), self.cluster.followers()[0], self.cluster.shard_leader(1)
        return {"leader": (leader.client_port, [("SELECT", HOME)]),
                "forwarded": (follower.client_port, [("SELECT", HOME)]),
                "handoff": (owner.client_port, [("SELECT", MOVED)]),
                "split": (follower.client_port, []),
                "KV.ROUTE": (follower.client_port, [("SELECT", MOVED), ("KV.ROUTE", 1)]),
                "Cluster port": (leader.cluster_client_port, [])}

    def connect(self, user, route):
        port, commands = route
        client = Client(port, 60)
        self.assertEqual({"OK"}, set(client.pipeline([("AUTH", user, "password"), *commands])))
        return client

    def protected_state(self):
        state = [self.admin.call("ACL", "LIST")]
        for database in SPLIT, MOVED, HOME:
            self.admin.call("SELECT", database)
            keys = sorted(key for key in self.admin.call("KEYS", "*") if not key.startswith(b"rw:"))
            info = self.admin.call("FT.INFO", "all")
            state += [keys, self.admin.call("FT._LIST"), *(info[info.index(name) + 1] for name in ("attributes", "aliases"))]
            state += self.admin.pipeline([(name, key) for key in keys for name in ("DUMP", "PTTL")])
        return state

    def for_each_connection(self, attempt):
        before = self.protected_state()
        for user, (name, route) in itertools.product(("replicated", "local"), self.routes().items()):
            with self.subTest(user=user, route=name):
                attempt(lambda user=user, route=route: self.connect(user, route))
                self.assertEqual(before, self.protected_state())

    def send(self, client, requests):
        """Returns the replies as text."""
        replies = repr(client.pipeline(requests))
        self.assertNotIn(SECRET, replies, requests)
        return replies

    def forbidden_calls(self, call):
        """Each key of the call in turn is an existing one of the right type, for which the user lacks a permission."""
        group = self.groups[call[0].lower()]
        kind = "sorted-set" if group == "geo" else group if group in MAKERS else "string"
        needs = {at: word[1:-1] for at, word in enumerate(call) if word[1:-1] in permissions.ALLOWED and word[0] == "<"}
        for (place, need), prefix in itertools.product(needs.items(), ("other", "r", "w")):
            if prefix not in permissions.ALLOWED[need]:
                words = [f"rw:{at}" if at in needs else word.replace("<same>", "z") for at, word in enumerate(call)]
                words[place] = f"{prefix}:{kind}"
                yield words

    def calls_without_keys(self):
        """A call of every other row, with a forbidden key for each argument."""
        known = {call[0].lower() for call in permissions.CALLS}
        for row in self.admin.call("COMMAND"):
            for name, arity, *_ in row[9] or [row]:
                words = name.decode().split("|")
                if words != ["auth"] and (len(words) > 1 or words[0] not in known):  # Failed logins are throttled.
                    yield [*words, *["other:string"] * (abs(arity) - len(words))]

    def test_permitted_calls_succeed(self):
        routes = self.routes()
        del routes["Cluster port"]  # It redirects some of them.
        for user, route in itertools.product(("replicated", "local", "only-local"), routes.values()):
            with self.connect(user, route) as client:
                for nesting, nest in NESTINGS.items():
                    replies = self.send(client, nest(("GET", "r:string")))
                    self.assertIn("public", replies, (user, route, nesting))
                    self.assertNotIn("ReplyError", replies, (user, route, nesting))
                search = ("FT.SEARCH", "all", "-@x:{public}", "NOCONTENT")
                self.assertEqual([3, *DOCUMENTS], client.call(*search), (user, route))
                self.assertEqual([3, *DOCUMENTS], client.pipeline(multi(*READS, search))[-1][-1], (user, route))

    def test_commands_with_keys(self):
        variants = [itertools.cycle(self.forbidden_calls(call)) for call in permissions.CALLS]

        def attempt(connect):
            with connect() as client:
                for calls in variants:
                    for nest in NESTINGS.values():
                        requests = nest(next(calls))
                        self.assertRegex(self.send(client, requests), "NOPERM|ACL failure|not allowed|MOVED", requests)
                    next(calls)  # The next connection pairs the variants with other nestings.
        self.for_each_connection(attempt)

    def test_commands_without_keys(self):
        calls = [*self.calls_without_keys(), *UNDECLARED, ["AUTH", "replicated", "password"]]

        def attempt(connect):
            with connect() as client:
                for call in calls:
                    if not STATEFUL.fullmatch(call[0]):
                        self.send(client, [request for nest in NESTINGS.values() for request in nest(call)])
        self.for_each_connection(attempt)

    def test_commands_that_change_the_connection(self):
        calls = [call for call in self.calls_without_keys() if STATEFUL.fullmatch(call[0])]

        def attempt(connect):
            for call, nest in itertools.product(calls, NESTINGS.values()):
                # RESET makes the connection that of the unrestricted default user.
                probe = [("GET", "other:string")] if call != ["reset"] else []
                with connect() as client:
                    client.send_raw(b"".join(map(client.encode, nest(call) + probe)))
                    client.socket.shutdown(socket.SHUT_WR)
                    self.assertNotIn(SECRET.encode(), client.socket.makefile("rb").read(), call)
        self.for_each_connection(attempt)

    def test_internal_commands_are_unknown(self):
        calls = [(name, *arguments) for name in internal_names() for arguments in INTERNAL_ARGUMENTS]

        def attempt(connect):
            with connect() as client:
                for call, nest in itertools.product(calls, NESTINGS.values()):
                    self.assertRegex(self.send(client, nest(call)), "(?i)unknown (Redis )?command|MOVED", nest(call))
                replies = self.send(client, multi(LONG_SCRIPT, *map(once, calls)))
                self.assertTrue("MOVED" in replies or replies.count("unknown command") == len(calls), replies)
        self.for_each_connection(attempt)
        attempt(lambda: self.cluster.leader().client(60))  # Even an unrestricted user has none.

    def test_a_shard_that_has_the_socket_trusts_only_its_own_requests(self):
        owner, route = self.cluster.shard_leader(1), self.routes()["handoff"]

        def handoffs():
            return re.search(rb"handoffs\w*:(\d+)", owner.call("INFO", "everything", timeout=60))[1]
        for name in internal_names():
            with self.connect("local", route) as client:
                before = handoffs()
                wait_until("the shard has the socket", lambda before=before, client=client:
                           client.call(*READS[0]) and handoffs() != before, 60, 0)
                replies = client.pipeline([*multi(READS[0]), (name, "", 0, 2, *READS[0]), READS[0]])
                self.assertEqual([[b"own"], b"own"], replies[2::2])
                self.assertIn("unknown command", str(replies[3]))

    def test_no_rule_names_an_internal_command(self):
        for name in internal_names():
            self.assertRaises(ReplyError, self.admin.call, "ACL", "SETUSER", "x", "+" + name)


if __name__ == "__main__":
    harness.main()
