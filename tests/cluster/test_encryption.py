#!/usr/bin/env python3
"""Encryption at rest: what files reveal, wrong keys, rotation, conversion, repair, and kvctl."""

import contextlib
import hashlib
import itertools
import json
import os
import pathlib
import secrets
import shutil
import signal
import subprocess

import archiving
import data
import golden
import harness
import test_doctor
import test_golden
from archiving import KEYS, PATIENCE, Archive, kvctl
from harness import EXIT_CONFIG, EXIT_DATA, SMALL, Cluster, wait_until
from history import Load
from sharding import ShardedCluster

OPTION = "encryption-key-file"
HEADER_SIZE = 8192
NAME, VALUE = b"confidentialname", b"confidentialvalue"
PASSWORD_HASH = hashlib.sha256(b"a password").hexdigest()
SECRETS = {NAME: "name", VALUE: "value", PASSWORD_HASH.encode(): "hash", bytes.fromhex(PASSWORD_HASH): "hash"}


def key_id(key):
    return hashlib.sha256(key.encode()).hexdigest()[:16]


def record(before, key, outcome):
    return key_id(before), key and key_id(key), outcome


def audited(text):
    """The audit records of rotations in a log, as record() returns them."""
    rows = (json.loads(line) for line in text.splitlines() if '"event":"key_rotation"' in line)
    return [(row["key_id_before"], row.get("key_id"), row["outcome"]) for row in rows]


def read(path):
    """The contents, up to the first megabyte that is preallocated and unused."""
    with open(path, "rb") as file:
        return b"".join(itertools.takewhile(bytes(1 << 20).__ne__, iter(lambda: file.read(1 << 20), b"")))


def contents(folder):
    found = {}
    for root, _, names in os.walk(folder):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                found[pathlib.Path(root, name)] = read(pathlib.Path(root, name))
    return found


def revealed(files):
    """Pairs of a kind of file and a kind of secret in it."""
    return {(path.suffix or path.name, kind) for path, content in files.items()
            for secret, kind in SECRETS.items() if secret in content}


def open_files(process, folder):
    """The contents of the files under `folder` that the process has open, including unlinked ones."""
    found = {}
    with contextlib.suppress(OSError):
        for link in pathlib.Path(f"/proc/{process.pid}/fd").iterdir():
            with contextlib.suppress(OSError):
                target = link.readlink()
                if target.is_relative_to(folder) and link.is_file():
                    found[target] = read(link)
    return found


def overwrite(path, offset, content):
    with open(path, "r+b") as file:
        file.seek(offset)
        file.write(content)


def fill_secrets(node, count=1500):
    with node.client(PATIENCE) as client:
        client.call("ACL", "SETUSER", "app", "on", "#" + PASSWORD_HASH)
        replies = client.pipeline([("HSET", NAME + b":%d" % n, "text", VALUE + b" " + data.value("", n, 300).hex().encode())
                                   for n in range(count)])
        assert replies == [1] * count, replies


class Case(test_doctor.Case):
    def setUp(self):
        self.folder = pathlib.Path(harness.work_directory("-keys"))
        self.addCleanup(shutil.rmtree, self.folder)
        self.key = secrets.token_hex(32)
        self.key_file = self.folder / "master key"
        self.key_file.touch(0o600)
        self.key_file.write_text(self.key + "\n")

    def cluster(self, count=1, kind=Cluster, **options):
        return self.enterContext(kind(count, **{**SMALL, "compress_above": 0, "drain": 0,
                                                "encryption_key_file": self.key_file, **options}))

    def refuses(self, node, text, code=EXIT_CONFIG, options=None):
        before, logged = contents(node.data), len(node.log())
        self.assertEqual(code, node.start(options).wait_exit(), node.log_tail())
        self.assertIn(text, node.log()[logged:])
        self.assertEqual(set(), {path.name for path, _ in before.items() ^ contents(node.data).items()})

    def put_keys(self, *keys, encoding="ascii"):
        """Switches a symbolic link, as Kubernetes does to update a Secret."""
        target, link = self.folder / secrets.token_hex(8), self.folder / "link"
        target.touch(0o600)
        target.write_text("".join(key + "\n" for key in keys), encoding)
        link.symlink_to(target)
        link.replace(self.key_file)

    def wait_key(self, nodes, key):
        wait_until("the key is in use", lambda: all(node.status()["encryption_key_id"] == key_id(key) for node in nodes))


class Files(Case):
    def files_of_a_busy_node(self, key_file):
        cluster = self.cluster(1, ShardedCluster, split=[0], encryption_key_file=key_file, retention=0, audit="log",
                               log_level="debug")
        node, files = cluster.nodes[0], {}
        fill_secrets(node)
        node.call("FT.CREATE", "index", "SCHEMA", "text", "TEXT", "SORTABLE")

        def has_all_kinds():
            data.fill(node, "garbage", 100, 4000)
            cluster.kvctl("compact")
            files.update(contents(node.directory))
            return {".log", ".tab", ".idx", ".search"} <= {path.suffix for path in files if len(files[path]) > HEADER_SIZE + 1000}
        wait_until("all kinds of files exist", has_all_kinds, PATIENCE, 0.3)
        self.assertEqual(0, node.terminate())
        node.start().wait_serving()
        wait_until("the index is loaded", lambda: node.call("FT.SEARCH", "index", VALUE, "LIMIT", 0, 0) == [1500])
        self.assertIn("from its checkpoint (complete)", node.log())
        return files | contents(node.directory)

    def test_no_file_of_a_node_reveals_a_secret(self):
        self.assertLessEqual({(".log", "value"), (".tab", "value"), (".idx", "name"), (".search", "value"), ("users", "hash")},
                             revealed(self.files_of_a_busy_node(None)))
        files = self.files_of_a_busy_node(self.key_file)
        self.assertEqual(set(), revealed(files))
        self.assertLessEqual({path.name for path, content in files.items()
                              if not content.startswith(b"KVCRYPT1") and path.suffix != ".tmp"},
                             {"LOCK", "keyring", "vote", "expected", "reserve", "kvnode.log"})
        for content in files.values():
            self.assertFalse(self.key.encode() in content or bytes.fromhex(self.key) in content)

    def temporaries(self, cluster, *words, source=os.devnull):
        """Runs kvctl in short steps, with `source` in a pipe. Returns the files that it had in TMPDIR."""
        root, files = self.folder / "tmp", {}
        root.mkdir(exist_ok=True)
        with subprocess.Popen(["cat", source], stdout=subprocess.PIPE) as pipe:
            process = harness.spawn(archiving.command(cluster, *words), self.folder / "kvctl.log",
                                    harness.clean_environment({"TMPDIR": str(root)}), pipe.stdout)

            def has_ended():
                process.send_signal(signal.SIGSTOP)
                files.update(contents(root) | open_files(process, root))
                process.send_signal(signal.SIGCONT)
                return process.poll() is not None
            wait_until("kvctl ends", has_ended, PATIENCE, 0.02)
        self.assertEqual(0, process.returncode, (self.folder / "kvctl.log").read_text())
        self.assertGreater(sum(map(len, files.values())), 100_000, words)
        return files

    def test_no_temporary_file_of_kvctl_reveals_a_secret(self):
        cluster = self.cluster(retention="64mb")
        node, rdb, backup = cluster.nodes[0], self.folder / "all.rdb", self.folder / "all.backup"
        fill_secrets(node)
        large = [VALUE + data.value("large", n, 20_000) for n in range(300)]
        with node.client(PATIENCE) as client:
            client.pipeline([("RPUSH", "large", element) for element in large])
        kvctl("backup", "save", backup, "--plaintext", cluster=cluster)
        self.assertEqual(set(), revealed(self.temporaries(cluster, "export", rdb)))
        self.assertLessEqual({(".rdb", "value"), (".backup", "name"), (".backup", "hash")}, revealed(contents(self.folder)))
        for words, source in (("undo flush --yes", os.devnull), ("import -", rdb), ("import -", backup)):
            node.call("FLUSHALL")
            self.assertEqual(set(), revealed(self.temporaries(cluster, *words.split(), source=source)), words)
            self.assertTrue(large == node.call("LRANGE", "large", 0, -1))
            self.assertIn(VALUE, node.call("HGET", NAME + b":1499", "text"))

    def test_u8_the_golden_directory_opens(self):
        node = self.cluster(start=False, **golden.OPTIONS, encryption_key_file=harness.TEST_KEY_FILE).nodes[0]
        test_golden.unpack(os.path.join(test_golden.FOLDER, "encrypted.tar.gz"), node.data)
        with node.start().wait_serving().client() as client:
            for database in 0, 1:
                client.call("SELECT", database)
                self.assertEqual(golden.ENCRYPTED_VALUE, client.call("GET", "encrypted"))


class Startup(Case):
    def stopped_node(self, **options):
        node = self.cluster(**options).nodes[0]
        data.fill(node, "k", 200, 2000)
        node.kill()
        return node

    def test_a_wrong_or_missing_key_changes_nothing(self):
        node = self.stopped_node()
        pathlib.Path(node.data, "left.tmp").write_text("a start would delete this")
        self.refuses(node, key_id(self.key), options={OPTION: None})
        self.refuses(node, "No such file", options={OPTION: self.folder / "none"})
        self.refuses(node, "not a regular file", options={OPTION: self.folder})
        self.refuses(node, "not the key itself", options={OPTION: self.key})
        for text, error in (("", "no key"), (self.key[1:], "line 1"), (secrets.token_hex(32), "wrong key")):
            self.key_file.write_text(text)
            self.refuses(node, error)
        self.key_file.write_text(f"\ufeff# Production\r\n{self.key.upper()}", encoding="utf-8")
        data.verify(node.start({"name": None}).wait_serving(), "k", 200, 2000)
        self.assertNotIn(self.key[1:], node.log().lower())

    def test_f07_a_corrupt_keyring_is_repaired_or_named(self):
        node = self.stopped_node()
        keyring = pathlib.Path(node.data, "keyring")
        for offset in 16, 4096 + 16:
            overwrite(keyring, offset, b"corrupt")
            node.start().wait_serving().kill()
        node.start().wait_serving()
        keyring.unlink()
        node.process.send_signal(signal.SIGHUP)
        wait_until("the keyring is back", keyring.exists)
        node.kill()
        data.verify(node.start().wait_serving(), "k", 200, 2000)
        node.kill()
        for offset in 16, 4096 + 16:
            overwrite(keyring, offset, b"corrupt")
        self.refuses(node, "file keyring: ", EXIT_DATA)
        keyring.unlink()
        for key_file in self.key_file, None:
            self.refuses(node, "keyring is missing", EXIT_DATA, {OPTION: key_file})

    def test_f07_a_file_without_its_header_is_repaired_from_peers(self):
        cluster = self.cluster(3, retention="64mb", log_format="json")
        data.fill(cluster.leader(), "k", 400, 2000)
        node = cluster.followers()[0]
        for position, event in (1, "files_repaired"), (-1, "quarantine_over"):  # A sealed segment, and the active one.
            data.fill(cluster.leader(), "k", 1, 2000)
            cluster.wait_converged()
            node.kill()
            used = [path for path in sorted(pathlib.Path(node.data).glob("shard-0000/*.log"))
                    if any(read(path)[HEADER_SIZE + 4096:])]
            overwrite(used[position], 0, bytes(HEADER_SIZE))
            node.start({"reads": "local"}).wait_serving(PATIENCE)
            wait_until(event, lambda event=event: event in node.log(), PATIENCE)
            cluster.wait_converged()
            data.verify(node.wait_serving(), "k", 400, 2000)


class Rotation(Case):
    def test_keys_rotate_under_writes_and_across_crashes(self):
        cluster = self.cluster(3, ShardedCluster, split=[0])
        second, third = secrets.token_hex(32), secrets.token_hex(32)
        with Load(cluster.nodes, value_size=2000, clients=3) as load:
            load.wait_ok(100)
            self.key_file.write_text(f"{second}\n{self.key}")
            for node in cluster.nodes[1:]:  # The first one gets no signal.
                node.process.send_signal(signal.SIGHUP)
            self.wait_key(cluster.nodes, second)
            load.wait_ok(200)
            down = cluster.followers()[0]
            down.kill()
            self.key_file.write_text(f"{third}\n{second}\n")
            down.start()
            self.wait_key(cluster.nodes, third)
            self.key_file.write_text(third)
            load.wait_ok(200)
            for node in cluster.nodes:
                node.kill()
            cluster.start()
            load.wait_ok(100)
            load.check(cluster.nodes)
        wait_until("the retired keys are dropped", lambda:
                   f"encryption_key_id:{key_id(third)}\r\nencryption_data_keys:1\r" in down.call("INFO").decode(), PATIENCE)
        self.assertIn(b"encryption_enabled 1", down.http("/metrics")[1])
        down.kill()
        self.key_file.write_text(f"{self.key}\n{second}\n")
        self.refuses(down, "wrong key")

    def test_a_node_rotates_while_it_waits_to_join(self):
        cluster, key = self.cluster(), secrets.token_hex(32)
        new = cluster.joiner("node2").start({"audit": "log"})
        wait_until("the node waits", lambda: "waiting to join" in new.log())
        self.put_keys(key)
        wait_until("the node rejects the key", lambda: "no longer lists the current key" in new.log())
        self.put_keys(key, self.key)
        wait_until("the node rotates", lambda: "the master key is now" in new.log())
        self.assertEqual([record(self.key, key, "MISSINGKEY"), record(self.key, key, "ok")], audited(new.log()))
        done = cluster.kvctl("member", "add", new.name, f"{new.host}:{new.peer_port}", "--wait", timeout=PATIENCE)
        self.assertEqual(0, done.returncode, done)
        self.wait_key([new], key)

    def test_f11_a_rotation_waits_for_a_valid_key_and_for_space(self):
        mount = self.enterContext(harness.Mount(str(self.folder / "disk"), "tmpfs", 16 << 20))
        cluster, new = self.cluster(data_root=[mount.path], audit="log"), secrets.token_hex(32)
        node = cluster.nodes[0]
        self.key_file.write_text("not a key")
        node.process.send_signal(signal.SIGHUP)
        self.assertIn(key_id(self.key), self.finds(cluster, "key_update_failing", node)["what"])
        data.fill(node, "k", 10, 2000)
        mount.balloon(0)
        self.key_file.write_text(f"{new}\n{self.key}")
        node.process.send_signal(signal.SIGHUP)
        wait_until("the rotation fails", lambda: "keyring: cannot be written" in node.log())
        self.wait_key([node], self.key)
        self.assertLessEqual({record(self.key, None, "BADFILE"), record(self.key, new, "IOERR")}, set(audited(node.log())))
        self.assertEqual(0, node.terminate())
        data.verify(node.start().wait_serving(), "k", 10, 2000)
        mount.burst()
        self.wait_key([node], new)


class OverwrittenKeyFile(Case):
    def setUp(self):
        super().setUp()
        self.wrong = secrets.token_hex(32)

    def wait_failing(self, nodes, value):
        wait_until(f"the metric is {value}", lambda: all(
            b"\nflashkv_encryption_key_update_failing %d" % value in node.http("/metrics")[1] for node in nodes))

    def test_the_saved_key_opens_every_node_and_the_shards_that_were_added_meanwhile(self):
        cluster = self.cluster(3, ShardedCluster, shards=1, audit="log")
        signaled, stopped, killed = cluster.nodes
        data.fill(signaled, "k", 100, 2000)
        self.put_keys(self.wrong)
        signaled.process.send_signal(signal.SIGHUP)
        self.wait_failing(cluster.nodes, 1)
        self.assertRegex(self.finds(cluster, "key_update_failing", killed)["what"], f"no longer lists.*{key_id(self.key)}")
        cluster.add_shard(*cluster.nodes)
        cluster.run("SPLIT", 0)

        self.assertEqual([0, 0], [signaled.terminate(), stopped.terminate()])
        killed.kill()
        self.refuses(stopped, "wrong key")
        self.put_keys(self.key)
        for node in cluster.start().nodes:
            self.assertEqual([record(self.key, self.wrong, "MISSINGKEY")], audited(node.log()))
            data.verify(node, "k", 100, 2000)

    def test_a_shutdown_and_a_start_follow_the_same_rule(self):
        log, second, third = self.folder / "audit", secrets.token_hex(32), secrets.token_hex(32)
        node = self.cluster(audit=log).nodes[0]
        self.put_keys(self.wrong)
        self.assertEqual(0, node.terminate())
        self.put_keys(second + "\r", self.key.upper() + "\r", encoding="utf-16")
        node.start().wait_serving()
        self.put_keys(third, second)
        self.assertEqual(0, node.terminate())
        self.assertEqual([record(self.key, self.wrong, "MISSINGKEY"), record(self.key, second, "ok"), record(second, third, "ok")],
                         audited(log.read_text()))
        self.assertNotRegex((log.read_text() + node.log()).lower(), "|".join((self.key, self.wrong, second, third)))

    def test_f07_a_repair_of_the_keyring_uses_only_the_current_key(self):
        node = self.cluster().nodes[0]
        keyring = pathlib.Path(node.data, "keyring")
        data.fill(node, "k", 10, 2000)
        self.put_keys(self.wrong)
        keyring.unlink()
        self.wait_failing([node], 1)
        self.assertFalse(keyring.exists())
        self.put_keys("0" * 64, self.key)
        wait_until("the keyring is back", keyring.exists)
        node.kill()
        self.put_keys(self.key)
        data.verify(node.start().wait_serving(), "k", 10, 2000)

    def test_a_node_that_was_created_meanwhile_follows_to_the_saved_key(self):
        cluster = self.cluster()
        old = cluster.nodes[0]
        self.put_keys(self.wrong)
        new = cluster.joiner("node2").start()
        kvctl("member", "add", new.name, f"{new.host}:{new.peer_port}", "--wait", cluster=cluster)
        self.put_keys(self.key)
        self.wait_failing([old], 0)
        self.assertIn(key_id(self.wrong), self.finds(cluster, "key_update_failing", new)["what"])
        self.put_keys(self.key, self.wrong)
        self.wait_key([old, new], self.key)
        self.wait_failing([old, new], 0)

    def test_a_node_that_is_admitted_meanwhile_starts_with_the_saved_key(self):
        cluster = self.cluster()
        new = cluster.joiner("node2").start()
        wait_until("the node waits", lambda: "waiting to join" in new.log())
        self.put_keys(self.wrong)
        kvctl("member", "add", new.name, f"{new.host}:{new.peer_port}", cluster=cluster)
        self.assertEqual(EXIT_CONFIG, new.wait_exit(PATIENCE))
        self.assertIn("wrong key", new.log())
        self.put_keys(self.key)
        new.start().wait_serving(PATIENCE)

    def test_a_backup_saves_the_data_if_the_key_is_lost(self):
        cluster, archive = self.cluster(), self.enterContext(Archive())
        node, backup = cluster.nodes[0], self.folder / "backup"
        data.fill(node, "k", 10, 2000)
        self.put_keys(self.wrong)
        self.wait_failing([node], 1)
        kvctl("backup", "save", backup, "--recipient", KEYS[0][0], cluster=cluster)
        node.kill()

        restore = ("backup", "restore", backup, "--identity", archive.identity, "--data", node.data, "--name", node.name,
                   "--peer", f"{node.host}:{node.peer_port}", "--" + OPTION, self.key_file)
        before = contents(node.data)
        self.assertNotEqual(0, cluster.kvctl(*restore).returncode)
        self.assertTrue(before == contents(node.data))
        shutil.rmtree(node.data)
        kvctl(*restore)
        data.verify(node.start().wait_serving(), "k", 10, 2000)

    def test_a_weak_key_opens_its_data_but_replaces_no_key(self):
        weak = "0" * 64
        self.put_keys(weak)
        cluster = self.cluster(audit="log")
        node = cluster.nodes[0]
        data.fill(node, "k", 10, 2000)
        node.kill()
        data.verify(node.start().wait_serving(), "k", 10, 2000)
        self.put_keys(self.key, weak)
        self.wait_key([node], self.key)

        self.assertEqual(0, node.terminate())
        self.put_keys(weak, self.key)
        node.start().wait_serving()
        self.assertIn("not random", self.finds(cluster, "key_update_failing", node)["what"])
        self.assertEqual([record(weak, self.key, "ok"), record(self.key, weak, "WEAKKEY")], audited(node.log()))
        self.assertEqual(2, node.log().count("can be guessed"))


class Conversion(Case):
    def test_a_sharded_cluster_converts_node_by_node_under_writes(self):
        cluster = self.cluster(3, ShardedCluster, split=[0], encryption_key_file=None, autopilot="on", retention=0)
        fill_secrets(cluster.nodes[0])
        with Load(cluster.nodes, value_size=500, clients=3, pause=0.01) as load:
            for node in cluster.nodes:
                self.assertEqual(0, node.terminate())
                node.options |= {OPTION: self.key_file, "cluster": None,
                                 "join": ",".join(f"{other.host}:{other.client_port}" for other in cluster.alive())}
                self.refuses(node, "the data directory is not encrypted")
                shutil.rmtree(node.data)
                node.start()
                done = cluster.kvctl("member", "replace", node.name, "--wait", timeout=PATIENCE,
                                     nodes=[other for other in cluster.nodes if other is not node])
                self.assertEqual(0, done.returncode, done)
                if node is cluster.nodes[0]:
                    self.assertIn("node2, node3", self.finds(cluster, "partly_encrypted", None)["what"])
                load.wait_ok(70)
            load.check(cluster.nodes)
        self.assertNotIn("partly_encrypted", str(self.doctor(cluster)))
        self.assertEqual(1500, len(cluster.nodes[0].call("KEYS", NAME + b"*")))
        self.assertEqual(set(), revealed(contents(cluster.directory)))

    def test_a_single_node_hands_over_to_an_encrypted_one_under_writes(self):
        cluster = self.cluster(encryption_key_file=None)
        old, new = cluster.nodes[0], cluster.joiner("node2")
        fill_secrets(old)
        archiver = self.enterContext(Archive()).stream(cluster).wait_for()
        with Load(cluster.nodes, clients=3, pause=0.005) as load:
            new.start({OPTION: self.key_file})
            for words in ("add", new.name, f"{new.host}:{new.peer_port}", "--wait"), ("remove", old.name):
                done = cluster.kvctl("member", *words, timeout=PATIENCE)
                self.assertEqual(0, done.returncode, done)
                load.wait_ok(100)
            self.assertEqual(0, old.wait_exit())
            load.check([new])
        archiver.wait_for("--plaintext")
        self.assertEqual(1500, len(new.call("KEYS", NAME + b"*")))
        self.assertEqual(set(), revealed(contents(new.directory)))


class Tools(Case):
    def test_backups_need_a_recipient_and_restore_and_dump_take_the_key(self):
        cluster, archive = self.cluster(1, ShardedCluster, split=[0]), self.enterContext(Archive())
        node, backup = cluster.nodes[0], archive.directory / "backup"
        fill_secrets(node)
        for source in cluster, self.cluster(cluster_token="unsharded"):
            for words in ("save", backup), ("stream", archive.url + str(source.nodes[0].client_port)):
                self.assertIn("--plaintext", kvctl("backup", *words, cluster=source, code=1))
        kvctl("backup", "save", backup, "--recipient", KEYS[0][0], cluster=cluster)
        archive.stream(cluster, "--recipient", KEYS[0][0]).wait_for().stop()
        done = cluster.kvctl("backup", "restore", backup, "--identity", archive.identity, "--data", self.folder / "plain",
                             "--name", "plain")
        self.assertIn("the directory is not encrypted", done.stderr)
        for source in backup, archive.url:
            node.kill()
            shutil.rmtree(node.data)
            kvctl("backup", "restore", source, "--identity", archive.identity, "--data", node.data, "--name", node.name,
                  "--peer", f"{node.host}:{node.peer_port}", "--" + OPTION, self.key_file)
            self.assertEqual(set(), revealed(contents(node.data) | contents(archive.directory)))
            node.start()
            wait_until("all keys are back", lambda: node.call("DBSIZE") == 1500)
        self.assertEqual(0, node.terminate())
        files = [pathlib.Path(node.data, "keyring"), *pathlib.Path(node.data).glob("shards/1/shard-0000/0*")]
        self.assertIn("no key was given", cluster.kvctl("dump", *files).stderr)
        done = cluster.kvctl("dump", *files, "--" + OPTION, self.key_file)
        self.assertEqual(0, done.returncode, done.stderr)
        self.assertTrue(NAME.decode() in done.stdout and key_id(self.key) in done.stdout)

    def test_the_shell_keeps_no_history_file(self):
        for key_file, rule in (self.key_file, "+kv.status"), (self.key_file, "-kv.status"), (None, "+kv.status"):
            cluster = self.cluster(encryption_key_file=key_file)
            cluster.nodes[0].call("ACL", "SETUSER", "default", rule)
            ours, theirs = os.openpty()
            with open(ours, "r+b", buffering=0) as terminal, open(theirs, "rb") as device, subprocess.Popen(
                    archiving.command(cluster, "shell"), stdin=device, stdout=device,
                    env=harness.clean_environment({"HOME": str(self.folder), "TERM": "dumb"})) as shell:
                terminal.write(b"set %s 1\nexit\n" % NAME)
                try:
                    self.assertEqual(0, shell.wait(PATIENCE))
                finally:
                    shell.kill()
            self.assertEqual(set() if key_file else {(".kvctl_history", "name")}, revealed(contents(self.folder)))

    def test_a_forced_recovery_takes_the_replica_of_another_node(self):
        cluster = self.cluster(2, ShardedCluster, shards=1)
        first, second = cluster.nodes
        cluster.run("MOVE", 0, cluster.add_shard(second))
        data.fill(first, "k", 200, 2000)
        first.kill()
        second.kill()

        def recover(*options, answer="writes that node1 does not have are lost\n"):
            return subprocess.run([os.path.join(harness.BIN, "kvnode"), "recover", "--force", "--data", first.data, *options],
                                  input=answer, capture_output=True, text=True,
                                  timeout=PATIENCE, env=harness.clean_environment(), check=False).stderr
        replica = shutil.copytree(pathlib.Path(second.data, "shards/1"), pathlib.Path(first.data, "shards/1"))
        self.assertIn("no key was given", recover())
        self.assertIn("not in the node's keyring", recover("--" + OPTION, self.key_file))
        shutil.copy(pathlib.Path(second.data, "keyring"), replica)
        pathlib.Path(first.data, "left.tmp").write_text("a start would delete this")
        before = contents(first.data)
        self.assertIn("confirmation does not match", recover("--" + OPTION, self.key_file, answer="no\n"))
        self.assertEqual(set(), {path for path, _ in before.items() ^ contents(first.data).items()})
        self.put_keys(secrets.token_hex(32), self.key)  # Only a node rotates, because it has the audit log.
        self.assertEqual("", recover("--" + OPTION, self.key_file))
        self.put_keys(self.key)
        data.verify(first.start().wait_serving(PATIENCE), "k", 200, 2000)


if __name__ == "__main__":
    harness.main()
