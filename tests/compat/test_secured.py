#!/usr/bin/env python3
"""Unmodified clients over TLS, as a user with few rights, and tools that manage users. docs/using/clients.md has what each needs."""

import hashlib
import os
import shutil
import subprocess
import sys
import unittest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))

import harness  # noqa: E402
from certs import NODES, Certs  # noqa: E402
from clients import Driver, Load, Missing, import_redis_py  # noqa: E402
from harness import ReplyError, wait_until  # noqa: E402
from layout import new_cluster  # noqa: E402

ADMIN = ("admin", "password of the admin")
APP = ("app", "password of the application")
FACES = ("standalone", "sentinel", "cluster")


def call(node, who, *command):
    with node.client() as client:
        client.call("AUTH", *who)
        return client.call(*command)


def is_refused(node, who):
    try:
        call(node, who, "PING")
    except ReplyError as error:
        return error.code == "WRONGPASS"
    return False


class Secured(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        certs = Certs(*NODES)
        cls.authority = str(certs / "ca.crt")
        cls.cluster = new_cluster()
        for node in cls.cluster.nodes:
            certs.secure(node)
        cls.enterClassContext(cls.cluster)
        leader = cls.cluster.leader()
        leader.call("ACL", "SETUSER", ADMIN[0], "on", ">" + ADMIN[1], "~*", "&*", "+@all")
        leader.call("ACL", "SETUSER", APP[0], "on", ">" + APP[1], "~{*", "~load:*", "&news", "+@all", "-@dangerous")
        call(leader, ADMIN, "ACL", "SETUSER", "default", "off")
        wait_until("default is off", lambda: all(is_refused(node, ("default", "any")) for node in cls.cluster.nodes))

    def setUp(self):
        # The leader comes last, so that clients have to find it.
        self.nodes = sorted(self.cluster.nodes, key=lambda node: b"leader" == self.role(node))

    @staticmethod
    def role(node):
        status = call(node, ADMIN, "KV.STATUS")
        return status[status.index(b"role") + 1]

    def wait_refused(self, who):
        """A follower's log-ins go by a change a moment after it was acknowledged."""
        wait_until(f"{who} is refused", lambda: is_refused(self.nodes[0], who))

    def wait_taken(self, who):
        wait_until(f"{who} is taken", lambda: call(self.nodes[0], who, "PING"), pause=0.25)

    def drive(self, library, faces=FACES):
        try:
            driver = Driver(library)
        except Missing as missing:
            self.skipTest(f"{library}: {missing}")
        access = {"DRIVER_CA": self.authority, "DRIVER_USER": APP[0], "DRIVER_PASSWORD": APP[1]}
        for face in faces:
            with self.subTest(face):
                self.assertEqual("", driver.check(face, self.nodes, access))
        if not harness.LONG:
            return
        loads = [Load(driver, face, self.nodes, 5, access) for face in faces]
        for load in loads:
            self.assertTrue(load.running.wait(30 * harness.SLOW), load.face)
        done = self.cluster.kvctl("--cacert", self.authority, "--user", ADMIN[0], "--pass", ADMIN[1],
                                  "leader", "transfer", self.nodes[1].name)
        self.assertEqual(0, done.returncode, done.stderr)
        for load in loads:
            with self.subTest(f"another leader, {load.face}"):
                counts = load.counts()
                self.assertEqual(0, counts["failed"], counts)

    def test_redis_py(self):
        self.drive("redis-py")

    def test_ioredis6(self):
        self.drive("ioredis6")

    def test_ioredis5(self):
        self.drive("ioredis5")

    def test_node_redis6(self):
        self.drive("redis6")

    def test_node_redis4(self):
        self.drive("redis4", ("standalone", "cluster"))

    def test_go_redis(self):
        self.drive("go-redis")

    def test_jedis(self):
        self.drive("jedis")

    def test_hiredis(self):
        call(self.nodes[0], ADMIN, "CONFIG", "SET", "allow-plain-clients", "yes")
        self.addCleanup(call, self.nodes[0], ADMIN, "CONFIG", "SET", "allow-plain-clients", "no")
        self.drive("hiredis", ("standalone",))

    @unittest.skipUnless(shutil.which("redis-cli"), "redis-cli is not installed")
    def test_redis_cli(self):
        def cli(port, *words):
            command = ["redis-cli", "--tls", "--cacert", self.authority, "--user", APP[0], "-p", str(port), *words]
            return subprocess.check_output(command, text=True, timeout=60,
                                           env={**os.environ, "REDISCLI_AUTH": APP[1]}).strip()
        node = self.nodes[0]
        self.assertEqual("OK", cli(node.cluster_client_port, "-c", "set", "{cli}k", "v"))
        self.assertEqual("v", cli(node.client_port, "-3", "get", "{cli}k"))
        self.assertIn("127.0.0.1", cli(node.client_port, "sentinel", "get-master-addr-by-name", "mymaster"))
        self.assertIn("NOPERM", cli(node.client_port, "get", "other"))
        self.assertIn("NOPERM", cli(node.client_port, "flushall"))

    def test_sentinel_clients_may_hear_of_a_new_leader(self):
        self.assertEqual(1, call(self.nodes[0], APP, "SUBSCRIBE", "+switch-master")[2])

    def test_what_the_plugin_of_vault_sends(self):
        node = self.nodes[0]
        name = "V_OIDC-SOMEBODY@EXAMPLE.ORG_MY-ROLE_".ljust(100, "X")
        first, second = (name, "A1a-0123456789abcdef"), (name, "B2b-0123456789abcdef")
        self.assertEqual("OK", call(node, ADMIN, "ACL", "SETUSER", name, "ON", ">" + first[1], "~*", "+@read"))
        self.wait_taken(first)
        self.assertIsNone(call(node, first, "GET", "vault"))
        with self.assertRaisesRegex(ReplyError, "^NOPERM"):
            call(node, first, "SET", "vault", "v")
        self.assertIn(b"flags", call(node, ADMIN, "ACL", "GETUSER", name))
        self.assertEqual("OK", call(node, ADMIN, "ACL", "SETUSER", name, "RESETPASS", ">" + second[1]))
        self.wait_taken(second)
        self.assertIsNone(call(node, second, "GET", "vault"))
        self.wait_refused(first)
        self.assertEqual(1, call(node, ADMIN, "ACL", "DELUSER", name))
        self.wait_refused(second)
        self.assertIsNone(call(node, ADMIN, "ACL", "GETUSER", name))

    def test_acl_methods_of_redis_py(self):
        redis = import_redis_py()
        for protocol in (2, 3):
            with self.subTest(protocol=protocol), redis.Redis(
                    port=self.nodes[0].client_port, ssl=True, ssl_ca_certs=self.authority, username=ADMIN[0],
                    password=ADMIN[1], protocol=protocol, decode_responses=True) as client:
                self.manage(client)

    def manage(self, client):
        self.assertEqual("admin", client.acl_whoami())
        self.assertIn("read", client.acl_cat())
        self.assertIn("get", client.acl_cat("read"))
        password, other = client.acl_genpass(), client.acl_genpass(128)
        self.assertEqual((64, 32), (len(password), len(other)))
        hashed = hashlib.sha256(other.encode()).hexdigest()
        self.assertTrue(client.acl_setuser("py", enabled=True, reset=True, passwords=["+" + password],
                                           hashed_passwords=["+" + hashed], categories=["+@read"], commands=["+set"],
                                           keys=["py:*", "%R~all:*"], channels=["news"]))
        self.wait_taken(("py", other))
        user = client.acl_getuser("py")
        self.assertTrue(user["enabled"])
        self.assertEqual(2, len(user["passwords"]))
        self.assertEqual((["~py:*", "%R~all:*"], ["&news"], ["+set"]), (user["keys"], user["channels"], user["commands"]))
        self.assertIn("+@read", user["categories"])
        self.assertIn("py", client.acl_users())
        self.assertTrue(any(line.startswith("user py on ") for line in client.acl_list()))
        self.assertEqual("OK", client.acl_dryrun("py", "set", "py:k", "v"))
        self.assertIn("no permissions", client.acl_dryrun("py", "set", "all:k", "v"))
        self.assertTrue(client.acl_log_reset())
        with self.assertRaisesRegex(ReplyError, "^NOPERM"):
            call(self.nodes[0], ("py", other), "GET", "foreign")
        (entry,) = client.acl_log()
        self.assertEqual(("py", "key", "foreign"), (entry["username"], entry["reason"], entry["object"]))
        self.assertTrue(client.acl_setuser("py", enabled=True, passwords=["-" + password]))
        self.wait_refused(("py", password))
        self.assertEqual(1, client.acl_deluser("py", "nobody"))
        self.wait_refused(("py", other))
        self.assertIsNone(client.acl_getuser("py"))


if __name__ == "__main__":
    harness.main()
