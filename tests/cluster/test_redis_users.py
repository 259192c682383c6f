#!/usr/bin/env python3
"""Users in redis-server mode, which follow Redis' rules, and ACL SAVE in a cluster."""

import hashlib
import os
import select
import shutil
import signal
import subprocess

import harness
from harness import Client, Cluster, Lost, Mount, ReplyError, wait_until
from redis_mode import Case

OPEN = "user default on nopass ~* &* +@all\n"
ALL = ("~*", "&*", "+@all")


class UsersCase(Case):
    def connect(self, server, *credentials):
        client = self.enterContext(Client(server.port, 20))
        if credentials:
            client.call("AUTH", *credentials)
        return client

    def assert_denied(self, server, *credentials):
        self.assertRaisesRegex(ReplyError, "WRONGPASS", self.connect, server, *credentials)

    def acl_file(self, text):
        path = self.dir / "users.acl"
        path.write_text(text)
        return path

    def restart(self, server, *flags):
        server.kill()
        return self.start(*flags, port=server.port)


class AclFile(UsersCase):
    def test_the_file_is_the_complete_list_of_users(self):
        path = self.acl_file(OPEN)
        path.chmod(0o640)
        server = self.start("--aclfile", path)
        server.call("ACL", "SETUSER", "guest", "on", ">secret", "~a:*", "+get", "(~b:* +set)")
        self.assertEqual(server.call("ACL", "SAVE"), "OK")
        self.assertEqual(path.read_bytes().splitlines(), server.call("ACL", "LIST"))
        self.assertIn(hashlib.sha256(b"secret").hexdigest(), path.read_text())
        self.assertEqual((path.stat().st_mode & 0o777, list(self.dir.glob("users.acl?*"))), (0o640, []))

        server.call("ACL", "SETUSER", "unsaved", "on", "nopass")
        server = self.restart(server, "--aclfile", path)
        self.assertEqual(server.call("ACL", "USERS"), [b"default", b"guest"])
        guest = self.connect(server, "guest", "secret")
        server.call("ACL", "SETUSER", "unsaved", "on", "nopass")
        path.write_text(OPEN)
        server.call("ACL", "LOAD")
        self.assertEqual(server.call("ACL", "USERS"), [b"default"])
        self.assertRaises(Lost, guest.call, "GET", "a:1")

    def test_commands_change_and_delete_the_users_of_the_file(self):
        path = self.acl_file(OPEN + "user app on >a ~* +@all\nuser old on >b ~* +@all\n")
        server = self.start("--aclfile", path)
        app, old = self.connect(server, "app", "a"), self.connect(server, "old", "b")
        server.call("ACL", "SETUSER", "app", "-set")
        self.assertRaisesRegex(ReplyError, "NOPERM", app.call, "SET", "k", 1)
        self.assertRaisesRegex(ReplyError, "cannot be removed", server.call, "ACL", "DELUSER", "app", "default")
        self.assertEqual(old.call("ACL", "DELUSER", "old", "old", "nobody"), 1)
        self.assertRaises(Lost, old.call, "PING")
        self.assert_denied(server, "old", "b")
        server.call("ACL", "LOAD")
        self.assertEqual(app.call("SET", "k", 1), "OK")

    def test_failures_change_nothing(self):
        self.drop_privileges()
        (self.dir / "etc").mkdir()
        path = self.dir / "etc/users.acl"
        text = "user default on >root ~* &* +@all\n"
        path.write_text(text)
        path.parent.chmod(0o555)
        self.addCleanup(path.parent.chmod, 0o755)
        server = self.start("--aclfile", path)
        client = self.connect(server, "root")
        client.call("ACL", "SETUSER", "app", "on")
        self.assertRaisesRegex(ReplyError, "error trying to save.*denied", client.call, "ACL", "SAVE")
        client.call("ACL", "SETUSER", "app", "~no\u00a0break")
        self.assertRaisesRegex(ReplyError, "could not be loaded again", client.call, "ACL", "SAVE")
        self.assertEqual(path.read_text(), text)
        for content, error in ((text + "user b +nonsense\n", "line 2"), ("", "lose its password")):
            path.write_text(content)
            self.assertRaisesRegex(ReplyError, error, client.call, "ACL", "LOAD")
            self.assertEqual(client.call("ACL", "USERS"), [b"app", b"default"])

    def test_a_full_or_hung_disk_affects_only_the_save(self):
        mount = self.enterContext(Mount(str(self.top / "etc"), "ext4", 32 << 20, options=("-m", "0")))
        path = self.top / "etc/users.acl"
        path.write_text(OPEN)
        server = self.start("--aclfile", path)
        client = self.connect(server)
        client.pipeline([("ACL", "SETUSER", f"app{number}", "~" + "k" * 600) for number in range(100)])
        mount.balloon(0)
        self.assertRaisesRegex(ReplyError, "No space", client.call, "ACL", "SAVE")
        self.assertEqual((path.read_text(), list(path.parent.glob("users.acl?*"))), (OPEN, []))
        mount.burst()

        mount.freeze(60)
        client.send("ACL", "SAVE")
        for number in range(20):
            self.assertEqual(server.call("INCR", "count"), number + 1)
        self.assertEqual(select.select([client.socket], [], [], 0)[0], [])
        mount.thaw()
        self.assertEqual(client.read(), "OK")
        self.assertIn("user app", path.read_text())

    def test_concurrent_saves_and_loads_of_many_users(self):
        path = self.acl_file(OPEN)
        link = self.dir / "link"
        link.symlink_to(path)
        server = self.start("--aclfile", link)
        clients = [self.connect(server) for _ in range(4)]
        clients[0].pipeline([("ACL", "SETUSER", f"user{i}", ">a", "~" + "k" * 600) for i in range(500)] + [("ACL", "SAVE")])
        for client, command in zip(clients, ("SAVE", "LOAD", "SAVE", "LOAD")):
            client.send_raw(Client.encode(("ACL", command)) * 2)
        self.assertEqual([client.read() for client in clients * 2], ["OK"] * 8)
        self.assertEqual((len(server.call("ACL", "USERS")), len(path.read_text().splitlines())), (501, 501))

    def test_sighup_loads_only_a_changed_file(self):
        path = self.acl_file(OPEN)
        server = self.start("--aclfile", path, "--audit", "log")
        server.call("ACL", "SETUSER", "saved")
        server.call("ACL", "SAVE")
        server.call("ACL", "SETUSER", "unsaved")
        server.process.send_signal(signal.SIGHUP)
        wait_until("the signal is handled", lambda: "SIGHUP" in server.log.read_text())
        self.assertEqual(server.call("ACL", "USERS"), [b"default", b"saved", b"unsaved"])
        path.write_text(OPEN + "user new\n")
        server.process.send_signal(signal.SIGHUP)
        wait_until("the file is loaded", lambda: server.call("ACL", "USERS") == [b"default", b"new"])

    def test_requirepass_applies_unless_the_file_protects_the_default_user(self):
        for text, password, other in (("user default on >file ~* +@all", "file", "flag"), (OPEN, "flag", "file"),
                                      ("user app", "flag", "file")):
            server = self.start("--aclfile", self.acl_file(text), "--requirepass", "flag")
            self.assertRaisesRegex(ReplyError, "NOAUTH", server.call, "PING")
            self.assert_denied(server, other)
            client = self.connect(server, password)
        client.call("CONFIG", "SET", "requirepass", "rotated")
        client.call("ACL", "LOAD")
        self.assert_denied(server, "flag")


class WithoutFile(UsersCase):
    def test_a_restart_discards_what_commands_have_changed(self):
        flags = ("--requirepass", "old", "--user", "app", "on", ">a", "+config")
        server = self.start(*flags)
        self.assertRaisesRegex(ReplyError, "NOPERM", self.connect(server, "app", "a").call, "CONFIG", "SET", "requirepass", "x")
        client = self.connect(server, "old")
        self.assertRaises(ReplyError, client.call, "CONFIG", "SET", "requirepass", "new", "hz", "often")
        self.assertRaisesRegex(ReplyError, "placeholder", client.call, "CONFIG", "SET", *client.call("CONFIG", "GET", "requirepass"))
        self.connect(server, "old")
        client.call("CONFIG", "SET", "requirepass", "new", "hz", 20)
        self.assertEqual(client.call("ACL", "DELUSER", "app"), 1)
        self.assert_denied(server, "old")
        for command in ("SAVE", "LOAD"):
            self.assertRaisesRegex(ReplyError, "not configured to use an ACL file", client.call, "ACL", command)
        server = self.restart(server, *flags)
        self.assertEqual(self.connect(server, "old").call("ACL", "USERS"), [b"app", b"default"])

    def test_the_client_that_sets_the_first_password_stays_authenticated(self):
        server = self.start()
        client = self.connect(server, "default", "any")
        server.call("ACL", "SETUSER", "default", "-keys")
        client.call("CONFIG", "SET", "requirepass", "secret")
        self.assertEqual(client.call("PING"), "PONG")
        self.assertRaisesRegex(ReplyError, "NOAUTH", server.call, "PING")

    def test_changes_reach_other_shards(self):
        server = self.start()
        for words in (("shard", "add"), ("database", "move", "0", "1")):
            subprocess.run([os.path.join(harness.BIN, "kvctl"), "--nodes", f"127.0.0.1:{server.port}", *words], check=True,
                           timeout=60, capture_output=True)
        server.call("ACL", "SETUSER", "app", "on", ">a", *ALL)
        app, blocked = self.connect(server, "app", "a"), self.connect(server, "app", "a")
        # A long run of commands moves the connection to the shard's thread.
        self.assertEqual(app.pipeline([("INCR", "k")] * 300)[-1], 300)
        server.call("ACL", "SETUSER", "app", "-incr")
        self.assertRaisesRegex(ReplyError, "NOPERM", app.call, "INCR", "k")
        blocked.send("BLPOP", "list", 0)
        wait_until("the client is blocked", lambda: b"blocked_clients:1\r" in server.call("INFO", "clients"))
        server.call("ACL", "DELUSER", "app")
        # The shard may reject the pop before the connection is closed.
        with self.assertRaises(Lost):
            self.assertRegex(str(blocked.read()), "^NOAUTH")
            blocked.read()
        self.assertRaises(Lost, app.call, "GET", "k")

    def test_acl_pubsub_default(self):
        server = self.start("--user", "a", "on", "--user", "b", "resetchannels", "--acl-pubsub-default", "allchannels")
        server.call("ACL", "SETUSER", "b", "on")
        server.call("ACL", "SETUSER", "c")
        server.call("CONFIG", "SET", "acl-pubsub-default", "resetchannels")
        server.call("ACL", "SETUSER", "d")
        server.call("ACL", "SETUSER", "a", "off")
        self.assertEqual([line.split()[1] for line in server.call("ACL", "LIST") if b"&*" in line], [b"a", b"c", b"default"])


class StoredUsers(UsersCase):
    """Release 0.5 stored users in the data directory in this mode too, as kvnode does."""

    def setUp(self):
        super().setUp()
        with Cluster(1, **harness.SMALL) as cluster, cluster.nodes[0].client() as client:
            for name in ("app", "gone", *range(40)):
                client.call("ACL", "SETUSER", name, "on", "#" + hashlib.sha256(b"stored").hexdigest(), *ALL)
            client.call("CONFIG", "SET", "requirepass", "root")
            cluster.nodes[0].terminate()
            shutil.copytree(cluster.nodes[0].data, self.dir / "data")
        self.flags = ("--data", "data")

    def test_they_stay_in_force_until_they_are_deleted(self):
        server = self.start(*self.flags)
        self.assertIn("has 43 users", server.log.read_text())
        self.assertRaisesRegex(ReplyError, "NOAUTH", server.call, "PING")
        self.assertEqual(self.connect(server, "root").call("ACL", "DELUSER", "gone", "nobody"), 1)
        server = self.restart(server, *self.flags)
        self.assert_denied(server, "gone", "stored")
        self.connect(server, "app", "stored").call("ACL", "SETUSER", "default", "nopass")
        self.assertEqual(self.restart(server, *self.flags).call("PING"), "PONG")

    def test_their_changes_are_stored(self):
        server = self.start(*self.flags)
        clients = [self.connect(server, "root") for _ in range(2)]
        for client, command in zip(clients, (("SETUSER", 7, "+get"), ("DELUSER", 7))):
            client.send("ACL", *command)
        self.assertEqual([client.read() for client in clients], ["OK", 1])
        clients[0].pipeline([("CONFIG", "SET", "requirepass", "new"), ("ACL", "SETUSER", "gone", "off"),
                             ("ACL", "SETUSER", "app", "resetpass", ">changed"), ("ACL", "SETUSER", "unsaved")])
        server.kill()
        server = self.start(*self.flags)
        for credentials in ("root",), ("gone", "stored"), ("app", "stored"), (7, "stored"):
            self.assert_denied(server, *credentials)
        self.connect(server, "app", "changed")
        self.assertNotIn(b"unsaved", self.connect(server, "new").call("ACL", "USERS"))

    def test_save_moves_them_to_the_file(self):
        flags = (*self.flags, "--aclfile", self.acl_file(""))
        server = self.start(*flags)
        self.assertRaisesRegex(ReplyError, "lose its password", self.connect(server, "root").call, "ACL", "LOAD")
        self.connect(server, "app", "stored").call("ACL", "SAVE")
        server = self.restart(server, *flags)
        self.assertEqual(len(self.connect(server, "root").call("ACL", "USERS")), 43)
        self.assertNotIn("the data directory has", server.log.read_text())
        self.assertEqual(self.restart(server, *self.flags).call("ACL", "USERS"), [b"default"])

    def test_a_restored_dump_does_not_remove_the_password(self):
        (self.top / "other").mkdir()
        other = self.start("--dir", self.top / "other")
        other.call("SET", "k", "restored")
        other.call("SAVE")
        self.start(*self.flags).stop()
        shutil.copy(self.top / "other/dump.rdb", self.dir)
        self.assert_rejected("protects the user default", *self.flags)
        server = self.start(*self.flags, "--user", "default", "on", ">new", "~*", "+get")
        self.assertEqual(self.connect(server, "new").call("GET", "k"), b"restored")
        self.assertIn("43 users in data are set aside", server.log.read_text())

    def test_load_removes_them(self):
        flags = (*self.flags, "--aclfile", self.acl_file(OPEN))
        server = self.start(*flags)
        self.connect(server, "app", "stored")
        server.call("ACL", "LOAD")
        self.assertEqual(self.restart(server, *flags).call("ACL", "USERS"), [b"default"])


class InCluster(UsersCase):
    def test_save_fails_and_the_doctor_lists_what_the_file_lacks(self):
        text = OPEN + "user listed\n"
        path = self.acl_file(text)
        with Cluster(1, aclfile=os.fspath(path), **harness.SMALL) as cluster, cluster.nodes[0].client() as client:
            client.call("ACL", "SETUSER", "contractor", "on", "nopass")
            self.assertRaisesRegex(ReplyError, "aclfile was not written", client.call, "ACL", "SAVE")
            self.assertEqual(path.read_text(), text)

            def report():
                return " ".join(cluster.kvctl("-o", "json", "doctor").stdout.split())
            wait_until("the doctor lists the user", lambda: "lacks 1 of the replicated users: contractor." in report())
            self.assertTrue("users_not_in_aclfile" in report())
            client.call("ACL", "DELUSER", "contractor")
            wait_until("the finding has ended", lambda: "users_not_in_aclfile" not in report())


if __name__ == "__main__":
    harness.main()
