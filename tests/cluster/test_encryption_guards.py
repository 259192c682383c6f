#!/usr/bin/env python3
"""The ways in which encrypted data could become readable: members, retired keys, the key file, exports and backups."""

import json
import pathlib
import secrets
import shutil
import signal
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import data
import harness
from archiving import KEYS, PATIENCE, Archive, kvctl
from harness import EXIT_CONFIG, ReplyError, wait_until
from history import Load
from sharding import ShardedCluster
from test_encryption import NAME, OPTION, VALUE, Case, contents, fill_secrets, revealed


def peer(node):
    return f"{node.host}:{node.peer_port}"


def retired(node, unit="keys"):
    return int(node.call("INFO", "persistence").decode().split(f"encryption_retired_{unit}:")[1].split()[0])


def data_keys(folder):
    """The IDs in the headers of the files."""
    return {content[16:24] for content in contents(folder).values() if content.startswith(b"KVCRYPT1")}


class Members(Case):
    def rejects(self, cluster, node, *words):
        node.start({OPTION: None})
        self.assertIn("allow-plaintext", kvctl("member", *words, "--wait", cluster=cluster, code=1))
        wait_until("the node logs why", lambda: "this node has no key" in node.log())
        node.kill()
        self.assertEqual({"LOCK", "JOINING"}, {path.name for path in contents(node.data)})

    def test_a_replacement_in_a_sharded_cluster_joins_once_it_has_a_key(self):
        cluster = self.cluster(3, ShardedCluster, split=[0], autopilot="on")
        first, _, node = cluster.nodes
        fill_secrets(first, 20)
        self.assertEqual(0, node.terminate())
        shutil.rmtree(node.data)
        node.options |= {"cluster": None, "join": f"{first.host}:{first.client_port}"}
        self.rejects(cluster, node, "replace", node.name)
        node.start({OPTION: self.key_file}).wait_serving(PATIENCE)
        wait_until("the node serves the data", lambda: node.call("DBSIZE") == 20)
        self.assertEqual(set(), revealed(contents(node.data)))

    def test_a_repeated_addition_waits_for_the_node_that_restarts_with_a_key(self):
        cluster = self.cluster()
        node = cluster.joiner("node2")
        self.rejects(cluster, node, "add", node.name, peer(node))
        with ThreadPoolExecutor() as pool:
            addition = pool.submit(kvctl, "member", "add", node.name, peer(node), "--wait", cluster=cluster)
            time.sleep(0.5)
            node.start({OPTION: self.key_file})
            addition.result()

    def test_plaintext_is_allowed_for_one_node_at_a_time(self):
        cluster = self.cluster()
        fill_secrets(cluster.nodes[0], 20)
        allowed = cluster.joiner("node2")
        self.rejects(cluster, allowed, "add", allowed.name, peer(allowed))
        allowed.start({OPTION: None, "allow-plaintext": "yes"})
        wait_until("it votes", lambda: [row[4] for row in allowed.call("KV.MEMBERS")] == [b"voter"] * 2, PATIENCE)
        self.assertIn((".log", "value"), revealed(contents(allowed.data)))

        allowed.kill()
        allowed.start({OPTION: None, "allow-plaintext": None}).wait_serving(PATIENCE)
        kvctl("leader", "transfer", allowed.name, cluster=cluster)
        third = cluster.joiner("node3")
        self.rejects(cluster, third, "add", third.name, peer(third), "--learner")

    def last_node_gets_nothing(self, cluster):
        *others, keyless = cluster.nodes
        for node in others:
            node.start()
        fill_secrets(others[0].wait_serving(PATIENCE), 20)
        for _ in range(2):
            self.assertEqual(EXIT_CONFIG, keyless.start({OPTION: None}).wait_exit(PATIENCE))
        self.assertIn("this node has no key", keyless.log())
        self.assertEqual(set(), revealed(contents(keyless.data)))
        keyless.start({OPTION: None, "allow-plaintext": "yes"})
        wait_until("it has the data", lambda: revealed(contents(keyless.data)), PATIENCE)

    def test_a_founding_member_without_a_key_exits(self):
        self.last_node_gets_nothing(self.cluster(3, start=False))

    def start_two_without_a_key(self):
        *keyless, last = self.cluster(3, start=False).nodes
        for node in keyless:
            node.start({OPTION: None})
        return [node.wait_serving(PATIENCE) for node in keyless], last

    def test_founding_members_without_a_key_exit_although_they_have_a_leader(self):
        keyless, last = self.start_two_without_a_key()
        last.start()
        self.assertEqual([EXIT_CONFIG] * 2, [node.wait_exit(PATIENCE) for node in keyless])

    def test_founding_members_that_have_data_warn_and_keep_serving(self):
        keyless, last = self.start_two_without_a_key()
        keyless[0].call("SET", "key", 1)
        wait_until("both have applied it", lambda: all(int(node.status()["keys"]) == 1 for node in keyless))
        last.start()
        wait_until("both warn", lambda: all("stores plaintext" in node.log() for node in keyless))
        self.assertEqual([b"1"] * 2, [node.call("GET", "key") for node in keyless])

    def test_a_member_that_was_restored_without_a_key_exits(self):
        source, cluster, backup = self.cluster(), self.cluster(3, start=False), self.folder / "backup"
        data.fill(source.nodes[0], "k", 10, 100)
        kvctl("backup", "save", backup, "--plaintext", cluster=source)
        for node in cluster.nodes:
            kvctl("backup", "restore", backup, "--data", node.data, "--name", node.name, "--cluster", node.options["cluster"],
                  *(() if node is cluster.nodes[-1] else ("--" + OPTION, self.key_file)))
        self.last_node_gets_nothing(cluster)


class RetiredKey(Case):
    def rotate(self, *nodes):
        old, self.key = self.key, secrets.token_hex(32)
        self.put_keys(self.key, old)
        for node in nodes:
            node.process.send_signal(signal.SIGHUP)
        self.wait_key(nodes, self.key)
        self.put_keys(self.key)

    def test_it_reads_no_later_write_in_any_shard(self):
        cluster = self.cluster(1, ShardedCluster, split=[0], compaction_rate=0)
        node, old_key = cluster.nodes[0], self.key
        keyring = pathlib.Path(node.data, "keyring")
        node.call("SET", "earlier", 1)
        old_keyring = keyring.read_bytes()
        self.rotate(node)
        fill_secrets(node)
        self.finds(cluster, "retired_key_in_use", node)
        node.kill()

        self.put_keys(old_key)
        keyring.write_bytes(old_keyring)
        dumps = "".join(cluster.kvctl("dump", path, "--" + OPTION, self.key_file).stdout for path in contents(node.data))
        self.assertEqual((True, False), ("earlier" in dumps, NAME.decode() in dumps))

    def test_every_file_leaves_it_under_writes_and_a_flush_can_still_be_undone(self):
        cluster = self.cluster(1, ShardedCluster, split=[0], retention="64mb")
        node = cluster.nodes[0]
        fill_secrets(node)
        node.call("FT.CREATE", "index", "SCHEMA", "text", "TEXT", "SORTABLE")
        wait_until("there is a checkpoint", lambda: list(pathlib.Path(node.data).rglob("*.search")), PATIENCE)

        def reencrypt():
            before = data_keys(node.data)
            self.rotate(node)
            wait_until("no retired key is left", lambda: retired(node) == 0, PATIENCE)
            self.assertEqual((set(), 0), (before & data_keys(node.data), retired(node, "bytes")))
        with Load(cluster.nodes, value_size=500, clients=2, pause=0.01) as load:
            reencrypt()
            load.check(cluster.nodes)
        node.call("FLUSHALL")
        reencrypt()
        kvctl("undo", "flush", "--yes", cluster=cluster)
        node.kill()
        self.assertEqual(0, retired(node.start().wait_serving(PATIENCE)))
        self.assertIn(VALUE, wait_until("the key is served", lambda: node.call("HGET", NAME + b":1499", "text")))

    def test_a_rotation_leaves_a_full_disk_its_space_for_deletes(self):
        mount = self.enterContext(harness.Mount(str(self.folder / "disk"), "tmpfs", 16 << 20))
        node, new = self.cluster(data_root=[mount.path]).nodes[0], secrets.token_hex(32)
        node.call("SET", "key", 1)
        mount.balloon(128 << 10)  # The keyring fits, but no segment does.
        self.put_keys(new, self.key)
        node.process.send_signal(signal.SIGHUP)
        wait_until("the rotation waits", lambda: "a rotation needs" in node.log())
        self.assertEqual((0, 1), (retired(node), node.call("DEL", "key")))
        mount.burst()
        self.wait_key([node], new)

    def test_files_that_were_set_aside_keep_their_key(self):
        cluster = self.cluster()
        node = cluster.nodes[0]
        aside = pathlib.Path(node.data, "shard-0000/aside-1/identity")
        aside.parent.mkdir()
        shutil.copy(pathlib.Path(node.data, "identity"), aside)
        pathlib.Path(node.data, "notes..txt").write_text("an operator's file")
        self.rotate(node)
        self.rotate(node)
        wait_until("only that file is left", lambda: (retired(node), retired(node, "bytes")) == (1, aside.stat().st_size), PATIENCE)
        self.assertEqual(0, cluster.kvctl("dump", aside, "--" + OPTION, self.key_file).returncode)
        aside.unlink()
        wait_until("the node reports the end", lambda: "depends on a retired key any more" in node.log(), PATIENCE)


class KeyFile(Case):
    # Once the file `armed` exists, opening the key file removes it and never returns.
    HUNG_OPEN = """
    #include <string.h>
    #include <sys/syscall.h>
    #include <linux/fcntl.h>
    #include <unistd.h>
    int open(const char *path, int flags, int mode)
    {
        if (strcmp(path, "%s") == 0 && unlink("%s") == 0) for (;;) pause();
        return syscall(SYS_openat, AT_FDCWD, path, flags, mode);
    }
    int open64(const char *, int, int) __attribute__((alias("open")));
    """

    def test_a_node_serves_reports_and_stops_while_the_file_hangs(self):
        cluster, armed, library = self.cluster(start=False), self.folder / "armed", self.folder / "hung.so"
        subprocess.run(["cc", "-shared", "-fPIC", "-xc", "-", "-o", library], text=True, check=True,
                       input=self.HUNG_OPEN % (self.key_file, armed))
        node = cluster.nodes[0]
        node.environment = {"LD_PRELOAD": str(library), "ASAN_OPTIONS": "verify_asan_link_order=0"}
        cluster.start()
        armed.touch()
        wait_until("the node opens the key file", lambda: not armed.exists())
        node.process.send_signal(signal.SIGHUP)
        data.fill(node, "k", 200, 2000)
        self.finds(cluster, "key_update_failing", node)
        self.assertEqual(0, node.terminate())

    def test_an_exposed_file_is_reported(self):
        self.key_file.chmod(0o440)
        cluster = self.cluster()
        node = cluster.nodes[0]
        self.assertNotIn("mode 600", node.log())
        self.key_file.chmod(0o644)
        self.assertIn("other users", self.finds(cluster, "key_file_exposed", node)["what"])
        self.key_file.chmod(0o600)
        self.key_file.symlink_to(shutil.move(self.key_file, node.data))
        wait_until("the node warns", lambda: "inside the data directory" in node.log())
        self.assertEqual(2, node.log().count("mode 600"))


class Copies(Case):
    def warnings(self, cluster, *words):
        done = cluster.kvctl(*words, timeout=PATIENCE)
        self.assertEqual(0, done.returncode, done)
        return done.stderr.count("the source is encrypted")

    def test_each_way_to_plaintext_warns_once_unless_it_was_requested(self):
        source, plain = self.cluster(1, ShardedCluster, split=[0]), self.cluster(encryption_key_file=None)
        archive, backup = self.enterContext(Archive()), self.folder / "backup"
        fill_secrets(source.nodes[0], 20)
        kvctl("backup", "save", backup, "--recipient", KEYS[0][0], cluster=source)
        secret = (backup, "--identity", archive.identity)
        restore = ("backup", "restore", *secret, "--name", "new", "--data")
        for count, flags in (1, ("-o", "json")), (0, ("--plaintext",)):
            self.assertEqual(count, self.warnings(source, "export", self.folder / f"{count}.rdb", *flags))
            self.assertEqual(count, self.warnings(source, *restore, self.folder / str(count), *flags))
            self.assertEqual(count, self.warnings(self.cluster(encryption_key_file=None), "import", *secret, *flags))
        self.assertEqual(0, self.warnings(plain, "export", self.folder / "plain.rdb"))
        self.assertEqual(0, self.warnings(source, *restore, self.folder / "encrypted", "--" + OPTION, self.key_file))
        self.assertEqual(0, self.warnings(self.cluster(), "import", *secret))


class Audit(Case):
    def records(self):
        rows = map(json.loads, (self.folder / "audit").read_text().splitlines())
        return [(row["user"], " ".join(row["command"][1:]), row["outcome"]) for row in rows if row["event"] == "backup"]

    def test_each_reader_is_recorded_once(self):
        node = self.cluster(audit=self.folder / "audit").nodes[0]
        fill_secrets(node, 200)
        node.call("ACL", "SETUSER", "other", "on", "nopass", "~*", "+@all")
        with node.client() as client:
            for user in "default", "other":
                client.call("AUTH", user, "any")
                for index in range(1, 20):
                    client.call("KV.BACKUP", "LOG", index)
            node.call("ACL", "SETUSER", "other", "-kv.backup")
            for _ in range(3):
                self.assertRaises(ReplyError, client.call, "KV.BACKUP", "LOG", 1)
        self.assertEqual([("default", "LOG 1", "ok"), ("other", "LOG 1", "ok"), ("other", "LOG 1", "NOPERM")], self.records())

    def test_the_tools_are_recorded_for_each_shard_without_key_names(self):
        cluster = self.cluster(1, ShardedCluster, split=[0], audit=self.folder / "audit", retention="64mb")
        node = cluster.nodes[0]
        node.call("SET", NAME, VALUE)
        node.call("DEL", NAME)
        kvctl("undo", "key", NAME.decode(), "--yes", cluster=cluster)
        self.enterContext(Archive()).stream(cluster, "--plaintext").wait_for()
        wanted = {(word, shard) for word in ("LOG", "READ") for shard in "01"}
        wait_until("all are recorded", lambda: wanted <= {(words.split()[0], words[-1]) for _, words, _ in self.records()})
        self.assertLessEqual({("default", word, "ok") for word in ("SELECT", "NEXT", "READ", "LOG")},
                             {(user, words.split()[0], outcome) for user, words, outcome in self.records()})
        self.assertNotIn(NAME.decode(), str(self.records()))

        before = len(self.records())
        for _ in range(20):  # The archiver polls meanwhile.
            data.fill(node, "k", 5, 10)
            time.sleep(0.1)
        self.assertLess(len(self.records()) - before, 6, self.records())


if __name__ == "__main__":
    harness.main()
