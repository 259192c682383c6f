#!/usr/bin/env python3
"""A cluster that needs a log-in stays closed whatever happens to its nodes, keeps its secrets, and says who did what."""

import base64
import contextlib
import errno
import json
import os
import pathlib
import select
import signal
import unittest

import faultio
import harness
from certs import wait_log
from harness import EXIT_CLEAN, EXIT_CONFIG, SMALL, Client, Cluster, Lost, ReplyError, wait_until

ROOT, SECRET = "root-1b6f0c7e", "app-93d2a4c8"


def as_user(node, login, *command):
    """The reply to the command, or the code of the first error."""
    with node.client(10) as client:
        replies = client.pipeline([("AUTH", *login), command] if login else [command])
    return next((reply.code for reply in replies if isinstance(reply, ReplyError)), replies[-1])


def wait_for(node, login, expected, *command):
    wait_until(f"{node.name} answers {expected}", lambda: as_user(node, login, *command) == expected)


def close(cluster):
    wait_for(cluster.nodes[0], (), "OK", "ACL", "SETUSER", "app", "on", ">" + SECRET, "~app:*", "+@all", "-@admin")
    cluster.nodes[0].call("CONFIG", "SET", "requirepass", ROOT)
    for node in cluster.nodes:
        wait_for(node, (), "NOAUTH", "PING")


def files_of(folder):
    return [path for path in pathlib.Path(folder).rglob("*") if path.is_file()]


class StaysClosed(unittest.TestCase):
    def expect_closed_from_the_start(self, node):
        def knows_users():
            answer = as_user(node, (), "CONFIG", "GET", "name")
            self.assertIn(answer, ("NOAUTH", "LOADING"))
            return answer == "NOAUTH"
        wait_until(f"{node.name} knows the users", knows_users, 30, 0.002)
        wait_for(node, ("app", SECRET), "OK", "SET", "app:1", 1)

    def test_after_a_crash_a_loss_and_a_join(self):
        with Cluster(**SMALL, election_timeout=400) as cluster:
            close(cluster)
            first, second, third = cluster.nodes
            for node in cluster.nodes:
                node.kill()
            for path in files_of(os.path.join(first.data, "shard-0000")):
                if path.suffix == ".log":
                    path.unlink()
            pathlib.Path(second.data, "users").write_bytes(b"damaged")
            wait_for(first.start(), (), "NOAUTH", "PING")
            wait_for(second.start(), (), "LOADING", "PING")
            third.start()
            for node in cluster.nodes:
                self.expect_closed_from_the_start(node)
            joiner = cluster.joiner("node4").start()
            wait_log(joiner, "join-password")
            joiner.kill()
            add = ("KV.MEMBER", "ADD", "node4", f"127.0.0.1:{joiner.peer_port}", "LEARNER")
            wait_until("it is expected", lambda: isinstance(as_user(third, (ROOT,), *add), list))
            self.expect_closed_from_the_start(joiner.start({"join-password": ROOT}))

    def test_node_that_starts_without_a_majority_lets_its_users_in(self):
        with Cluster(**SMALL, election_timeout=400) as cluster:
            for name in "abcdefgh":  # more than any other small file holds
                wait_for(cluster.nodes[0], (), "OK", "ACL", "SETUSER", name, *(f"~{n:01000}" for n in range(10)))
            close(cluster)
            for node in cluster.nodes:
                node.kill()
            for node in cluster.nodes:
                wait_for(node.start(), (ROOT,), "PONG", "PING")
                node.kill()
            done = cluster.kvctl("dump", *files_of(cluster.nodes[0].data))
            self.assertEqual(0, done.returncode, done)
            self.assertIn("users version=10", done.stdout)

    def test_f08_after_its_file_of_users_could_not_be_synced(self):
        with Cluster(1, start=False, **SMALL) as cluster:
            node = cluster.nodes[0]
            faults = faultio.Faults(node)
            node.start(environment=faults.environment).wait_serving()
            close(cluster)
            faults.arm(faultio.SYNC_NEW, faultio.ERROR, 1, errno.EIO)
            with contextlib.suppress(Lost, harness.Unsent):
                as_user(node, (ROOT,), "ACL", "SETUSER", "new")
            self.assertEqual(harness.EXIT_DISK, node.wait_exit())
            self.expect_closed_from_the_start(node.start())

    def test_after_a_restore(self):
        with Cluster(1, **SMALL) as cluster:
            node, backup = cluster.nodes[0], os.path.join(cluster.directory, "backup")
            close(cluster)
            self.assertEqual(0, cluster.kvctl("--pass", ROOT, "backup", "save", backup).returncode)
            node.kill()
            listing = cluster.kvctl("dump", "--values", backup, *files_of(os.path.join(node.data, "shard-0000"))).stdout
            self.assertIn("user:app", listing)
            self.assertNotIn("argon2", listing)
            node.data += "-restored"
            done = cluster.kvctl("backup", "restore", backup, "--data", node.data, "--name", node.name,
                                 "--peer", f"127.0.0.1:{node.peer_port}")
            self.assertEqual(0, done.returncode, done)
            self.expect_closed_from_the_start(node.start())


class Options(unittest.TestCase):
    def test_users_of_a_file_hold_through_a_leader_without_it(self):
        with Cluster(**SMALL) as cluster:
            node, path = cluster.followers()[0], pathlib.Path(cluster.directory, "users.acl")
            node.call("MSET", "a:1", 1, "b:1", 1)
            node.kill()
            path.write_bytes(f"# ours\r\nuser app on >{SECRET} ~a:* +@read +hget # why\r\n".encode("utf-16"))
            node.start({"aclfile": path, "requirepass": ROOT})
            wait_for(node, ("app", SECRET), b"1", "GET", "a:1")
            self.assertNotIn(ROOT, pathlib.Path(f"/proc/{node.process.pid}/cmdline").read_text())
            self.assertEqual("ERR", as_user(node, (ROOT,), "ACL", "DELUSER", "app"))
            client = self.enterContext(node.client())
            client.call("AUTH", "app", SECRET)
            self.assertEqual([b"a:1"], client.call("SCAN", 0, "COUNT", 99)[1])
            path.write_text(f"\ufeffuser app on >{SECRET} ~b:* +@read")
            node.process.send_signal(signal.SIGHUP)
            wait_until("the rules hold", lambda: client.call("SCAN", 0, "COUNT", 99)[1] == [b"b:1"])
            path.write_text(f"\nuser app on {SECRET}\n")
            node.process.send_signal(signal.SIGHUP)
            wait_log(node, "users.acl: line 2: ")
            self.assertEqual(b"1", client.call("GET", "b:1"))
            path.write_text("")
            self.assertEqual("OK", as_user(node, (ROOT,), "ACL", "LOAD"))
            self.assertRaises(Lost, client.call, "PING")
            self.assertEqual(EXIT_CLEAN, node.terminate())
            path.unlink()
            self.assertEqual(EXIT_CONFIG, node.start({"aclfile": path}).wait_exit())
            self.assertNotIn(SECRET, node.log())

    def test_commands_that_wait_at_the_leader_go_by_a_reloaded_file(self):
        with Cluster(**SMALL, election_timeout=2000) as cluster:
            leader, node = cluster.leader(), cluster.followers()[0]
            path = pathlib.Path(cluster.directory, "users.acl")
            path.write_text(f"user app on >{SECRET} ~* +@all")
            node.kill()
            node.start({"aclfile": path})
            wait_for(node, ("app", SECRET), None, "GET", "list")
            leader.call("KV.LOCK", "lock", 60_000, "holder")
            waiters = [self.enterContext(node.client(15)) for _ in range(2)]
            for waiter, command in zip(waiters, (("BLPOP", "list", 0), ("KV.LOCK", "lock", 9000, "app", "WAIT", 60_000))):
                waiter.call("AUTH", "app", SECRET)
                waiter.send(*command)
            wait_until("both wait", lambda: node.call("CLIENT", "LIST").count(b"flags=b") == 2)
            path.write_text(f"user app on >{SECRET} ~other +@all")
            node.call("ACL", "LOAD")
            node.call("RPUSH", "list", 1)
            node.call("KV.UNLOCK", "lock", "holder")
            self.assertEqual(["NOPERM"] * 2, [getattr(waiter.read(), "code", None) for waiter in waiters])

    def test_files_of_redis_8_and_valkey_9(self):
        with Cluster(1, start=False, **SMALL) as cluster:
            node, path = cluster.nodes[0], pathlib.Path(cluster.directory, "users.acl")
            path.write_text("user default on nopass sanitize-payload ~* &* alldbs +@all -@array -hotkeys|start\n"
                            "user app on nopass resetchannels alldbs -@all +@json (~a resetchannels alldbs -@all +get)\n")
            node.start({"aclfile": path})
            wait_for(node, ("app", "any"), None, "GET", "a")
            self.assertEqual("NOPERM", as_user(node, ("app", "any"), "SET", "a", 1))
            path.write_text("user default on nopass ~* &* db=0,1 +@all\n")
            node.call("ACL", "LOAD")
            self.assertEqual("OK", node.call("SELECT", 1))
            self.assertRaisesRegex(ReplyError, "NOPERM", node.call, "SELECT", 2)

    def test_requirepass_lets_in_who_has_locked_everybody_out(self):
        with Cluster(1, **SMALL) as cluster:
            node = cluster.nodes[0]
            node.call("ACL", "SETUSER", "default", "off")
            node.kill()
            node.start({"requirepass": ROOT})
            wait_for(node, (ROOT,), "OK", "ACL", "SETUSER", "admin", "on", ">" + SECRET, "+@all")
            self.assertEqual("PONG", as_user(node, ("admin", SECRET), "PING"))


class Strangers(unittest.TestCase):
    def test_they_keep_nobody_out_and_are_closed(self):
        with Cluster(1, **SMALL, max_connections=80, handshake_timeout=3000) as cluster:
            node = cluster.nodes[0]
            close(cluster)
            crowd = [self.enterContext(node.client(10)) for _ in range(100)]
            value = "x" * 60_000  # right behind AUTH, and more than a stranger may send
            self.assertEqual("OK", as_user(node, ("app", SECRET), "SET", "app:1", value))
            self.assertEqual("NOAUTH", as_user(node, (), "SET", "app:1", value))
            for stranger in crowd:
                self.assertRaisesRegex(Lost, "closed by the server|reset", stranger.read)

    def test_f18_writes_do_not_wait_for_hashes(self):
        with Cluster(1, **SMALL) as cluster:
            node = cluster.nodes[0]
            close(cluster)
            writer = self.enterContext(node.client())
            writer.call("AUTH", "app", SECRET)
            before = node.memory()
            crowd = [self.enterContext(Client(node.client_port, source=f"127.0.1.{n}")) for n in range(1, 201)]
            for number, client in enumerate(crowd):
                client.send("AUTH", f"user{number}", "wrong")
            for number in range(5):
                self.assertEqual("OK", writer.call("SET", "app:1", number))
            self.assertLess(node.memory() - before, (64 << 20) * harness.SLOW)
            answered = select.select([client.socket for client in crowd], [], [], 0)[0]
            self.assertLess(len(answered), len(crowd), "the writes came after all hashes")
            self.assertIn("TRYAGAIN", {client.read().code for client in crowd if client.socket in answered})

    def test_pool_logs_in_with_one_hash(self):
        with Cluster(1, **SMALL) as cluster:
            node = cluster.nodes[0]
            close(cluster)
            node.kill()
            wait_for(node.start(), (), "NOAUTH", "PING")
            pool = [self.enterContext(node.client(10)) for _ in range(300)]
            for client in pool:
                client.send("AUTH", "app", SECRET)
            self.assertEqual({"OK"}, {client.read() for client in pool})
            self.assertIn(b"password_hashes:1\r\n", pool[0].call("INFO", "security"))


class Audit(unittest.TestCase):
    def test_events_are_json_and_no_secret_is_kept_anywhere(self):
        name = 'x"\n\x1b[2J\u00e4\U0001f600'
        cluster = Cluster(**SMALL, slowlog_log_slower_than=0, log_level="debug", election_timeout=2000)
        for node in cluster.nodes:
            node.options["audit"] = pathlib.Path(node.directory, "audit")

        def events(node):
            lines = [json.loads(line) for line in node.options["audit"].read_text("ascii").splitlines()]
            self.assertTrue(all(line["address"].startswith("127.0.0.1:") for line in lines if "user" in line))
            return [(line["event"], line.get("user"), " ".join(line.get("command", ())), line["outcome"]) for line in lines]

        with cluster:
            leader, follower = cluster.leader(), cluster.followers()[0]
            close(cluster)
            as_user(follower, (), "KV.JOIN", "stranger")
            self.assertNotIn("stranger", repr(events(follower)))
            as_user(follower, (name.encode() + b"\xff", SECRET), "PING")
            as_user(follower, ("app", SECRET), "ACL", "SETUSER", "app", ">" + ROOT)
            with follower.client() as client:
                client.pipeline([("HELLO", 2, "AUTH", "default", ROOT), ("ACL", "SETUSER", "new", "on", ">" + SECRET),
                                 ("ACL", "SETUSER", ">" + SECRET), ("ACL", "SETUSER", "new", SECRET),
                                 ("CONFIG", "SET", "park", 1, "requirepass", ROOT),
                                 ("MULTI",), ("CONFIG", "SET", "park", 3000), ("EXEC",), ("KV.MEMBER", "REMOVE", "nobody")])
            cluster.kvctl("--pass", ROOT, "backup", "save", os.path.join(cluster.directory, "backup"))
            for event in (("login", name + "\\xff", "", "WRONGPASS"), ("login", "app", "", "ok"),
                          ("users", "app", "ACL SETUSER app", "NOPERM"), ("config", "default", "CONFIG SET park 3000", "ok"),
                          ("members", "default", "KV.MEMBER REMOVE nobody", "forwarded")):
                self.assertIn(event, events(follower))
            self.assertIn(("users", "default", "ACL SETUSER new on (redacted)", "ok"), events(leader))
            self.assertIn("backup", [event[0] for node in cluster.nodes for event in events(node)])
            follower.options["audit"].rename(os.path.join(follower.directory, "audit.1"))
            follower.process.send_signal(signal.SIGHUP)
            wait_until("a new file", lambda: events(follower) == [("config", None, "SIGHUP", "ok")])
            told = repr([as_user(node, (ROOT,), *command.split()) for node in cluster.nodes
                         for command in ("SLOWLOG GET 999", "CLIENT LIST", "CONFIG GET *", "ACL LOG", "ACL LIST", "INFO all")])
            self.assertIn("(redacted)", told)
            for node in cluster.nodes:
                node.kill()
            kept = b"".join(path.read_bytes() for path in files_of(cluster.directory)) + told.encode()
            self.assertEqual([], [secret for secret in (ROOT, SECRET) if secret.encode() in kept])

    def test_passwords_within_other_commands_are_hidden(self):
        inner = [("AUTH", SECRET), ("auth", "app", SECRET), ("HELLO", 2, "AUTH", "app", SECRET), ("HELLO", 2, "app", SECRET),
                 ("ACL", "SETUSER", "app", ">" + SECRET), ("ACL", "DRYRUN", "default", "AUTH", SECRET),
                 ("CONFIG", "SET", "masterauth", SECRET), ("MIGRATE", "h", 1, "k", 0, 1, "AUTH2", "app", SECRET)]
        commands = [("ACLL", "SETUSER", "app", ">" + SECRET), inner[3], inner[-1],
                    ("EVAL", f"return redis.call('AUTH', '{SECRET}')", 0),
                    ("EVAL", 'return redis.pcall( "auth", ARGV[1])', 0, SECRET)]
        for one in inner:
            txn = ("KV.TXN", "THEN", 1, len(one), *one)
            for wrapped in (("KV.ONCE", "id", 1, *one), txn, ("KV.ONCE", "id", 2, *txn), ("KV.TXN", "THEN", 9, *one),
                            ("COMMAND", "GETKEYS", *one), ("EVAL", "return redis.call(unpack(ARGV))", 0, *one)):
                commands += [wrapped, ("MULTI",), wrapped, ("EXEC",)]
        with Cluster(**SMALL, slowlog_log_slower_than=0, slowlog_max_len=1000, audit="log", election_timeout=2000) as cluster:
            node = cluster.followers()[0]
            monitor, client = self.enterContext(node.client(15)), self.enterContext(node.client(15))
            monitor.call("MONITOR")
            shown = [client.pipeline(commands), client.call("KV.ONCE", "last", 1, "SET", "auth", "no secret")]
            while "no secret" not in repr(shown[-1]):
                shown.append(monitor.read())
            self.assertIn('"KV.ONCE" "id" "1" "ACL" "SETUSER" "(redacted)" "(redacted)"', repr(shown))
            for node in cluster.nodes:
                shown += [node.call("SLOWLOG", "GET", 1000), node.call("ACL", "LOG"), node.call("CLIENT", "LIST"), node.log()]
            self.assertEqual([], [one for one in shown if SECRET in repr(one)])

    def test_flushes_that_take_effect_are_recorded(self):
        with Cluster(**SMALL, audit="log", election_timeout=2000) as cluster:
            leader, follower = cluster.leader(), cluster.followers()[0]
            wait_for(follower, (), "OK", "ACL", "SETUSER", "ops", "on", "nopass", "allkeys", "+@all")
            client = self.enterContext(follower.client(15))
            client.pipeline([("AUTH", "ops", "any"), ("SELECT", 3), ("FLUSHALL", "wrong"), ("SWAPDB", 1, 1),
                             ("MULTI",), ("FLUSHALL",), ("DISCARD",),
                             ("KV.TXN", "IF", 1, "VALUE", "k", "=", "other", "THEN", 1, 1, "FLUSHALL"),
                             ("SWAPDB", 1, 2), ("flushall",), ("EVAL", "return redis.call('FLUSHDB')", 0),
                             ("MULTI",), ("FLUSHDB",), ("SET", "k", 1), ("EXEC",)])

            def recorded():
                return [json.loads(line) for line in leader.log().splitlines() if '"event":"flush"' in line]
            wait_until("all are recorded", lambda: len(recorded()) >= 4)
            self.assertEqual([["SWAPDB", "1", "2"], ["FLUSHALL"], ["FLUSHDB"], ["FLUSHDB"]],
                             [line["command"] for line in recorded()])
            address = "%s:%d" % client.socket.getsockname()
            for line in recorded():
                self.assertEqual(["ops", address, follower.name, 3, "ok"],
                                 [line[name] for name in ("user", "address", "through", "database", "outcome")])
                wait_log(leader, f"{' '.join(line['command'])} by user ops at {address} (database 3) took effect at "
                                 f"revision {line['revision']}")
            # The key was set by the same log entry as the last flush, and later.
            self.assertIn(client.call("KV.GET", "k")[1] - recorded()[-1]["revision"], range(1, 100))

    def test_a_hung_audit_file_delays_only_the_replies_that_it_must_record(self):
        basic = "GET /overview HTTP/1.1\r\nHost: localhost\r\nAuthorization: Basic {}\r\n\r\n"
        commands = [("ACL", "SETUSER", "late"), ("AUTH", ROOT), ("FLUSHDB",)]
        for threads in (1, 2):
            cluster = Cluster(1, start=False, requirepass=ROOT, http_password=SECRET, io_threads=threads)
            with cluster, contextlib.ExitStack() as stack:
                node = cluster.nodes[0]
                faults = faultio.Faults(node)
                node.options["audit"] = path = pathlib.Path(f"{node.data}.audit")
                node.start(environment=faults.environment)
                wait_for(node, (ROOT,), "OK", "SET", "k", 1)
                other, *clients = (stack.enter_context(node.client()) for _ in range(4))
                for client in (other, *clients):
                    client.call("AUTH", ROOT)
                browsers = [stack.enter_context(Client(node.http_port)) for _ in range(2)]

                faults.arm(faultio.WRITE, faultio.HANG, name=".audit")
                stack.callback(faults.disarm)
                with node.client() as departed:
                    departed.send("AUTH", ROOT)
                for client, command in zip(clients, commands, strict=True):
                    client.send(*command)
                for browser, password in zip(browsers, (ROOT, "wrong"), strict=True):
                    browser.send_raw(basic.format(base64.b64encode(f"default:{password}".encode()).decode()).encode())
                self.assertEqual([], select.select([client.socket for client in clients + browsers], [], [], 0.5)[0])
                self.assertEqual("OK", other.call("SET", "k", 2))
                self.assertIn(b"wait=audit", other.call("CLIENT", "LIST"))

                faults.disarm()
                self.assertEqual(["OK"] * 3, [client.read() for client in clients])
                self.assertEqual([b"HTTP/1.1 200", b"HTTP/1.1 401"], [browser.socket.recv(12) for browser in browsers])
                self.assertEqual([1, 1, 2], [path.read_text().count(text) for text in ('"late"', '"FLUSHDB"', '"http"')])

    def test_lines_that_a_full_disk_refuses_go_to_the_log(self):
        with Cluster(1, start=False, audit="/dev/full", requirepass=ROOT) as cluster:
            node = cluster.nodes[0].start()
            wait_for(node, (ROOT,), "PONG", "PING")
            self.assertIn("audit: the file cannot be written", node.log())
            self.assertIn('"event":"login"', node.log())


if __name__ == "__main__":
    harness.main()
