#!/usr/bin/env python3
"""A connection has one identity, and loses its permissions at one moment, whichever core serves it."""

import hashlib
import pathlib
import unittest

import harness
from certs import Certs
from harness import Lost, ReplyError, wait_until
from sharding import PATIENT, ShardedCluster

ALL = "allkeys allchannels +@all"
LIBRARY = "#!lua name=lib\nredis.register_function('f', function() return 1 end)"


def outcomes(client, *commands):
    """Sends the commands in one write. An error is reduced to its code."""
    return [reply.code if isinstance(reply, ReplyError) else reply for reply in client.pipeline(commands)]


def field(client, name):
    return client.call("INFO", "everything").decode().split(f"\n{name}:")[1].split()[0]


class Fixture(unittest.TestCase):
    """Database 0 is in shard 1, and database 1 in shard 0. Clients connect to `node`, where `default` is off."""

    @classmethod
    def prepare(cls, cluster, replica):
        cls.cluster, cls.node = cluster, cluster.nodes[0]
        cls.acl_file = pathlib.Path(cluster.directory, "acl")
        cls.acl_file.write_text(f"user default on nopass {ALL}\n")
        cls.node.options["aclfile"] = cls.acl_file
        cls.enterClassContext(cluster)
        cluster.run("MOVE", 0, cluster.add_shard(replica))
        cls.admin = cls.enterClassContext(cls.node.client(60))
        cls.acl_file.write_text(f"user default on nopass {ALL}\nuser admin on >admin {ALL}\n")
        cls.admin.pipeline([("ACL", "LOAD"), ("AUTH", "admin", "admin")])

    def setUp(self):
        self.load(f"user local on >local {ALL}")
        self.admin.call("FLUSHALL")
        self.admin.call("SET", "private", "value")
        self.set_user("watcher", "+kv.route +info")
        self.set_user("app", ALL)

    def load(self, line):
        self.acl_file.write_text(f"user default off\nuser admin on >admin {ALL}\n{line}\n")
        self.admin.call("ACL", "LOAD")

    def set_user(self, name, rules):
        self.admin.call("ACL", "SETUSER", name, "reset", "on", "#" + hashlib.sha256(name.encode()).hexdigest(),
                        *rules.split())

    def connect(self, user):
        client = self.enterContext(self.node.client(60))
        client.call("AUTH", user, user)
        return client

    def pinned(self, user, shard=1):
        client = self.connect(user)
        client.call("KV.ROUTE", shard)
        return client

    def assert_closed(self, client):
        self.assertRaisesRegex(Lost, "closed|reset", client.read)

    def block(self, client):
        client.send("BLPOP", "queue", 0)
        with self.pinned("admin") as shard:
            wait_until("the pop blocks", lambda: field(shard, "blocked_clients") == "1", pause=0.01)


class AnyReplica:
    def test_neither_reset_nor_a_wrong_password_authenticates(self):
        steps = {("RESET",): ["RESET", "NOAUTH"],
                 ("AUTH", "default", "wrong"): ["WRONGPASS", "NOPERM"],
                 ("HELLO", 2, "AUTH", "default", "wrong"): ["WRONGPASS", "NOPERM"]}
        for number, (step, expected) in enumerate(steps.items()):
            client = self.pinned("watcher")
            self.set_user(f"unrelated{number}", "")
            self.assertEqual(expected, outcomes(client, step, ("GET", "private")), step)

    def test_a_pipeline_changes_its_user_between_two_commands_and_stays_pinned(self):
        read = ("GET", "private")
        for shard, value in ((1, b"value"), (0, "WRONGSHARD")):
            replies = outcomes(self.connect("watcher"), ("KV.ROUTE", shard), read, ("AUTH", "local", "local"), read,
                               ("AUTH", "watcher", "watcher"), read, ("RESET",), read, ("AUTH", "app", "app"), read,
                               ("ACL", "WHOAMI"), ("KV.ROUTE", 1), ("SELECT", 1), ("GET", "k"))
            self.assertEqual(["OK", "NOPERM", "OK", value, "OK", "NOPERM", "RESET", "NOAUTH", "OK", value, b"app",
                              "ERR", "OK", "WRONGSHARD" if shard == 1 else None], replies)

    def test_scripts_run_as_the_current_user(self):
        self.set_user("app", "allkeys +eval")
        client, script = self.pinned("local"), ("EVAL", "return redis.call('get', KEYS[1])", 1, "private")
        self.assertEqual(b"value", client.call(*script))
        client.call("HELLO", 2, "AUTH", "app", "app")
        self.assertRaisesRegex(ReplyError, "no permissions", client.call, *script)

    def test_the_user_cannot_change_inside_a_transaction(self):
        self.set_user("watcher", "+kv.route +multi +exec")
        client = self.pinned("watcher")
        client.pipeline([("MULTI",), ("AUTH", "default", "wrong"), ("AUTH", "app", "app"), ("EXEC",)])
        self.assertEqual([b"watcher", "NOPERM"], outcomes(client, ("ACL", "WHOAMI"), ("GET", "private")))
        self.assertEqual(["OK", "RESET", "NOAUTH"], outcomes(client, ("MULTI",), ("RESET",), ("GET", "private")))

    def test_acl_commands_see_the_users_and_denials_of_the_node(self):
        client = self.pinned("local")
        self.assertEqual(self.admin.call("ACL", "LIST"), client.call("ACL", "LIST"))
        client.call("ACL", "LOG", "RESET")
        self.assertEqual(["NOPERM"], outcomes(self.pinned("watcher"), ("GET", "private")))
        self.assertEqual([b"watcher"], [entry[9] for entry in client.call("ACL", "LOG")])

    def test_a_revocation_applies_to_the_next_command_and_to_a_queued_transaction(self):
        for user, revoke in (("app", lambda rule: self.set_user("app", f"{ALL} {rule}")),
                             ("local", lambda rule: self.load(f"user local on >local {ALL} {rule}"))):
            idle, queued = self.pinned(user), self.pinned(user)
            queued.pipeline([("MULTI",), ("GET", "private")])
            revoke("-get")
            self.assertEqual(["NOPERM"], outcomes(idle, ("GET", "private")))
            self.assertEqual(["EXECABORT"], outcomes(queued, ("EXEC",)))
            revoke("off")
            self.assertEqual(["NOAUTH", "OK", b"value"],
                             outcomes(idle, ("EXISTS", "private"), ("AUTH", "admin", "admin"), ("GET", "private")))

    def test_a_blocked_pop_takes_nothing_after_a_revocation(self):
        for connect in (self.pinned, self.connect):
            for user, revoke in (("app", lambda rule: self.set_user("app", f"{ALL} {rule}")),
                                 ("local", lambda rule: self.load(f"user local on >local {ALL} {rule}"))):
                revoke("")
                client = connect(user)
                self.block(client)
                revoke("-blpop")
                self.admin.call("RPUSH", "queue", "element")
                self.assertRegex(str(client.read()), "^NOPERM")
                self.assertEqual(b"element", self.admin.call("LPOP", "queue"))

    def test_listeners_are_closed_when_they_lose_their_permission(self):
        for command in (("SUBSCRIBE", "news"), ("KV.WATCH", "KEY", "private"), ("MONITOR",)):
            self.load(f"user local on >local {ALL}")
            client = self.pinned("local")
            client.call(*command)
            self.load(f"user local on >local {ALL} -{command[0]}")
            self.assert_closed(client)

    def test_deleting_or_killing_a_user_closes_all_its_connections(self):
        for shard, command in ((1, ("CLIENT", "KILL", "USER", "app")), (0, ("ACL", "DELUSER", "app"))):
            clients = [self.pinned("app"), self.connect("app"), self.pinned("app")]
            self.block(clients[2])
            self.pinned("admin", shard).call(*command)
            for client in clients:
                self.assert_closed(client)
        self.assertRaisesRegex(ReplyError, "WRONGPASS", self.connect, "app")

    def test_changes_of_users_and_budgets_are_rejected(self):
        client, state = self.pinned("admin"), [("ACL", "LIST"), ("CONFIG", "GET", "maxmemory*", "slowlog-max-len")]
        before = [each.pipeline(state) for each in (self.admin, client)]
        for command in (("ACL", "DELUSER", "app"), ("acl", "setuser", "app", "off"),
                        ("KV.BUDGET", 0, "MAXBYTES", 1), ("CONFIG", "SET", "requirepass", "secret"),
                        ("CONFIG", "SET", "slowlog-max-len", 5, "MAXMEMORY", 1)):
            self.assertRaisesRegex(ReplyError, "without KV.ROUTE", client.call, *command)
        self.assertEqual(before, [each.pipeline(state) for each in (self.admin, client)])

    def test_options_scripts_and_functions_change_in_all_shards(self):
        client, other = self.pinned("admin"), self.connect("admin")
        other.call("SELECT", 1)
        client.call("CONFIG", "SET", "slowlog-max-len", 77)
        self.assertEqual(b"77", other.call("CONFIG", "GET", "slowlog-max-len")[1])
        client.call("FUNCTION", "LOAD", LIBRARY)
        calls = [("FCALL", "f", 1, "k"), ("EVALSHA", client.call("SCRIPT", "LOAD", "return 2"), 1, "k")]
        self.assertEqual([[1, 2]] * 2, [outcomes(each, *calls) for each in (client, other)])
        self.assertEqual(["OK", "OK"], outcomes(client, ("FUNCTION", "FLUSH"), ("SCRIPT", "FLUSH")))
        self.assertEqual([["ERR", "NOSCRIPT"]] * 2, [outcomes(each, *calls) for each in (client, other)])

    def test_nested_changes_are_rejected(self):
        client = self.pinned("admin")
        scripts = [("SCRIPT", "FLUSH"), ("FUNCTION", "LOAD", LIBRARY)]
        others = [("KV.BUDGET", 0, "MAXBYTES", 1), ("ACL", "DELUSER", "app")]
        for command in scripts:
            self.assertRegex(str(client.pipeline([("MULTI",), command, ("EXEC",)])[-1][0]), "^ERR with several shards")
        for command in others:
            self.assertEqual(["OK", "ERR", "EXECABORT"], outcomes(client, ("MULTI",), command, ("EXEC",)), command)
        for command in scripts + others:
            self.assertRaises(ReplyError, client.call, "KV.ONCE", "client", 1, *command)
            self.assertRaises(ReplyError, client.call, "EVAL", "return redis.call(unpack(ARGV))", 0, *command)

    def test_a_transaction_loads_a_script_and_runs_it(self):
        digest = hashlib.sha1(b"return 3").hexdigest().encode()
        commands = [("MULTI",), ("SCRIPT", "LOAD", "return 3"), ("EVALSHA", digest, 1, "k"), ("EXEC",)]
        self.assertEqual([digest, 3], self.pinned("app").pipeline(commands)[-1])

    def test_diagnostics_inside_a_transaction_report_on_the_replica(self):
        def replica_id(status):
            return status[status.index(b"id") + 1]

        client = self.pinned("app")
        expected = replica_id(client.call("KV.STATUS"))
        self.assertNotEqual(expected, replica_id(self.admin.call("KV.STATUS")))
        for count in (0, 1, 20):  # The last transaction does not fit in one request.
            writes = [("SET", f"key{at}", b"x" * 2**20) for at in range(count)]
            *_, replies, after = client.pipeline(
                [("MULTI",), ("INFO", "keyspace"), ("ECHO", "a"), *writes, ("KV.STATUS",), ("EXEC",), ("PING",)])
            self.assertRegex(replies[0], b"^# Keyspace")
            self.assertEqual(([b"a", *["OK"] * count], expected, "PONG"), (replies[1:-1], replica_id(replies[-1]), after))

    def test_other_commands_address_the_replica(self):
        client = self.pinned("admin")
        self.connect("admin").pipeline([("SELECT", 1), ("SET", "home", 1)])
        self.assertEqual(["OK", "OK", "QUEUED", ["OK"], [b"private"], 0], outcomes(
            client, ("WATCH", "private"), ("MULTI",), ("SET", "private", 2), ("EXEC",), ("KEYS", "*"), ("WAIT", 0, 0)))
        self.assertEqual(["OK", 0, "OK"], outcomes(client, ("SELECT", 1), ("DBSIZE",), ("SELECT", 0)))
        large = [("MULTI",), *[("SET", f"key{at}", b"x" * 2**20) for at in range(20)], ("EXEC",)]
        self.assertEqual(["OK"] * 20, client.pipeline(large)[-1])
        client.call("KV.WATCH", "KEY", "private")
        self.admin.call("SET", "private", "watched")
        self.assertIn("watched", str(client.read()))


class LocalReplica(AnyReplica, Fixture):
    @classmethod
    def setUpClass(cls):
        cluster = ShardedCluster(1, shards=1, handoff_after=2, io_threads=1, **PATIENT)
        cls.prepare(cluster, cluster.nodes[0])

    def handed_off(self, user):
        client, before = self.connect(user), int(field(self.admin, "connection_handoffs"))
        wait_until("the connection is handed off", lambda: client.pipeline([("EXISTS", "a")] * 20) and
                   int(field(self.admin, "connection_handoffs")) > before, pause=0.01)
        return client

    def test_a_connection_that_is_handed_off_follows_its_user(self):
        self.assertEqual(["RESET", "NOAUTH"], outcomes(self.handed_off("app"), ("RESET",), ("GET", "private")))
        client = self.handed_off("local")
        self.load(f"user local on >local {ALL} -get")
        self.assertEqual(["NOPERM"], outcomes(client, ("GET", "private")))
        for command in (("CLIENT", "KILL", "USER", "app"), ("ACL", "DELUSER", "app")):
            client = self.handed_off("app")
            self.admin.call(*command)
            self.assertRaises(Lost, client.call, "GET", "private")

    def test_a_transaction_that_is_not_executed_runs_no_diagnostic(self):
        threshold = self.admin.call("CONFIG", "GET", "slowlog-log-slower-than")
        self.addCleanup(self.admin.call, "CONFIG", "SET", *threshold)
        self.admin.call("CONFIG", "SET", threshold[0], 0)
        client = self.pinned("app")

        def is_logged():
            return "marker" in str(client.call("SLOWLOG", "GET", 100))

        wait_until("a command is logged", lambda: client.call("SET", "marker", 1) and is_logged())
        reset = [("MULTI",), ("SLOWLOG", "RESET"), ("GET", "private")]
        self.assertEqual("OK", outcomes(client, *reset, ("DISCARD",))[-1])
        self.assertEqual("EXECABORT", outcomes(client, *reset, ("GET",), ("EXEC",))[-1])
        client.pipeline(reset)
        self.set_user("app", f"{ALL} -get")
        self.assertEqual(["EXECABORT"], outcomes(client, ("EXEC",)))
        self.assertTrue(is_logged())

        self.assertEqual(["OK"], outcomes(client, *reset[:2], ("EXEC",))[-1])
        self.assertFalse(is_logged())

    def test_a_pause_holds_pinned_connections(self):
        client = self.pinned("app")
        self.pinned("admin").call("CLIENT", "PAUSE", 60000, "WRITE")
        self.addCleanup(self.admin.call, "CLIENT", "UNPAUSE")
        client.send("SET", "private", "changed")
        wait_until("the write is paused", lambda: b"flags=b" in self.admin.call("CLIENT", "LIST"), pause=0.01)
        self.assertEqual([b"value", "OK"], outcomes(self.admin, ("GET", "private"), ("CLIENT", "UNPAUSE")))
        self.assertEqual("OK", client.read())


class RemoteReplica(AnyReplica, Fixture):
    """The replica's node has no local users, so its `default` needs no password."""

    @classmethod
    def setUpClass(cls):
        cluster = ShardedCluster(2, shards=1, **PATIENT)
        cls.prepare(cluster, cluster.nodes[1])


class OwnCluster(unittest.TestCase):
    def test_reset_returns_to_the_user_of_the_certificate(self):
        certs, cluster = Certs("--user", "watcher", "node1"), ShardedCluster(1, **PATIENT)
        node = cluster.nodes[0]
        certs.secure(node)
        node.options["tls-auth-clients"] = "yes"
        with cluster, node.client(60) as admin:
            cluster.run("MOVE", 0, 1)
            admin.call("ACL", "SETUSER", "watcher", "on", "+kv.route")
            node.tls = certs.context(certs / "user-watcher")
            with node.client(60) as client:
                client.call("KV.ROUTE", 1)
                admin.call("ACL", "SETUSER", "unrelated")
                self.assertEqual(["RESET", b"watcher", "NOPERM", "WRONGPASS", "NOPERM"], outcomes(
                    client, ("RESET",), ("ACL", "WHOAMI"), ("GET", "k"), ("AUTH", "default", "x"), ("GET", "k")))

    def test_the_connection_closes_when_its_replica_stops(self):
        with ShardedCluster(1, **PATIENT) as cluster, cluster.route(1) as client:
            cluster.run("REMOVE", 1)
            self.assertRaisesRegex(Lost, "closed", client.read)


if __name__ == "__main__":
    harness.main()
