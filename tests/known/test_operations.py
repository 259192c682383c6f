#!/usr/bin/env python3
"""Known issues of restarts, membership, encryption and diagnostics."""

import secrets
import shutil
import signal
from pathlib import Path

from known import PATIENCE, Case, ask, expected_failure, happens, harness, has_input, info

from harness import Node, wait_until

# Stands for any bug that a read can reach.
CRASHING_REGEX = "#include <signal.h>\nvoid pcre2_compile_8(void) { raise(SIGSEGV); }"


class BootedCopy(Case):
    def test_the_original_keeps_its_vote(self):
        cluster = self.cluster(3)
        cluster.wait_connected()
        leader, (original, witness) = cluster.leader(), cluster.followers()
        copy = Node(original.name, self.directory(), original.options)
        original.pause()
        shutil.copytree(original.data, copy.data)
        original.resume()
        for _ in range(50):
            leader.call("INCR", "writes")
        cluster.wait_converged()

        self.addCleanup(copy.start().kill)
        happens(lambda: "outdated" in original.log(), 15)
        copy.kill()
        leader.kill()
        client = self.connect(witness)
        happens(lambda: ask(client, "GET", "writes") == b"50", 15)
        with expected_failure("CLUSTERDOWN"):
            self.assertEqual(ask(client, "GET", "writes"), b"50")


class ChangedAddresses(Case):
    def test_members_that_joined_are_found_by_the_cluster_option(self):
        cluster = self.cluster(election_timeout=1000)
        for name in "second", "third":
            node = cluster.joiner(name).start()
            self.ctl(cluster, "member", "add", name, f"{node.host}:{node.peer_port}", "--wait")
        self.ctl(cluster, "member", "remove", "node1", "--yes")
        founder, *joined = cluster.nodes
        wait_until("the founder has left", lambda: len(joined[0].call("KV.MEMBER", "LIST")) == 2, PATIENCE)
        founder.kill()
        cluster.wait_converged()

        for node in joined:
            node.kill()
            node.peer_port = harness.free_port()
        for node in joined:
            node.start({"join": None, "cluster": ",".join(f"{one.name}={one.host}:{one.peer_port}" for one in joined)})
        client, _ = (wait_until("the node listens", lambda node=node: self.connect(node)) for node in joined)
        happens(lambda: ask(client, "DBSIZE") == 0, 10)
        with expected_failure("CLUSTERDOWN|LOADING"):
            self.assertEqual(ask(client, "DBSIZE"), 0)


class Crashes(Case):
    def test_one_request_crashes_at_most_one_node(self):
        cluster = self.cluster(3, start=False, park=30_000)
        environment = self.preload(CRASHING_REGEX)
        for node in cluster.nodes:
            node.environment = environment
        client = self.connect(cluster.start().followers()[0])
        client.call("JSON.SET", "words", "$", '["word"]')
        client.send("JSON.GET", "words", '$[?(@ =~ "w")]')
        wait_until("the leader crashes", lambda: len(cluster.alive()) < 3)
        happens(lambda: len(cluster.alive()) < 2, 30)
        with expected_failure("^1 != 2"):
            self.assertEqual(len(cluster.alive()), 2)

    def test_a_fatal_signal_is_logged(self):
        (node,) = self.cluster().nodes
        node.process.send_signal(signal.SIGBUS)
        node.wait_exit()
        with expected_failure("not found"):
            self.assertRegex(node.log(), "SIGBUS|signal 7")


class EditedOption(Case):
    def test_an_edit_overrides_an_older_config_set(self):
        cluster, client = self.single(max_connections=100)
        client.call("CONFIG", "SET", "maxclients", 50)
        (node,) = cluster.nodes
        node.terminate()
        node.start({"max-connections": 200}).wait_serving()
        happens(lambda: node.call("CONFIG", "GET", "maxclients")[1] != b"200", 10)
        with expected_failure("^b'50'"):
            self.assertEqual(node.call("CONFIG", "GET", "maxclients")[1], b"200")


class DoctorWithoutQuorum(Case):
    def test_doctor_does_not_deny_a_backup(self):
        cluster = self.cluster(3)
        cluster.leader().call("SET", "key", 1)
        self.ctl(cluster, "backup", "save", self.directory() / "backup")
        cluster.wait_converged()
        for node in cluster.nodes:
            node.kill()
        wait_until("one node is back", cluster.nodes[0].start().status)
        report = cluster.kvctl("doctor", timeout=PATIENCE).stdout
        with expected_failure("Regex matched"):
            self.assertNotRegex(report, "last backup: (none|never)|has no keys")


class UnauditedBackup(Case):
    def test_reading_the_log_is_audited(self):
        path = self.directory() / "audit"
        _, client = self.single(audit=path)
        client.call("SET", "key", "confidential")
        self.assertIn("confidential", str(client.call("KV.BACKUP", "LOG", 1)))
        client.call("FLUSHALL")
        wait_until("a later command is audited", lambda: "FLUSHALL" in path.read_text())
        with expected_failure("not found"):
            self.assertIn("KV.BACKUP", path.read_text())


class Encrypted(Case):
    OLD, NEW = secrets.token_hex(32), secrets.token_hex(32)

    def setUp(self):
        self.key_file = self.directory() / "master.key"
        self.write_keys(self.OLD)

    def write_keys(self, *keys):
        staged = self.key_file.with_name("staged")
        staged.touch(0o600)
        staged.write_text("\n".join(keys))
        staged.replace(self.key_file)


class MemberWithoutKey(Encrypted):
    def test_a_new_member_stores_no_plaintext(self):
        cluster, client = self.single(encryption_key_file=self.key_file)
        client.call("SET", "key", "confidential")
        node = cluster.joiner("keyless").start({"encryption-key-file": None})
        self.risky_ctl(cluster, "member", "add", node.name, f"{node.host}:{node.peer_port}", "--wait")
        node.kill()
        files = [path.name for path in Path(node.data).rglob("*") if path.is_file() and b"confidential" in path.read_bytes()]
        with expected_failure("Lists differ"):
            self.assertEqual(files, [])


class PlaintextExport(Encrypted):
    def test_kvctl_warns_or_refuses(self):
        cluster, client = self.single(encryption_key_file=self.key_file)
        client.call("SET", "key", "confidential")
        path = self.directory() / "dump.rdb"
        done = cluster.kvctl("export", path, stdin="", timeout=PATIENCE)
        has_warned = "plaintext" in done.stdout + done.stderr
        with expected_failure("unexpectedly found"):
            self.assertNotIn(b"confidential", b"" if has_warned else path.read_bytes())


class RetiredKey(Encrypted):
    def test_a_retired_key_reads_no_later_write(self):
        cluster, client = self.single(encryption_key_file=self.key_file)
        data = Path(cluster.nodes[0].data)
        old_keyring, old_id = (data / "keyring").read_bytes(), info(client)["encryption_key_id"]
        self.write_keys(self.NEW, self.OLD)
        wait_until("the key is rotated", lambda: info(client)["encryption_key_id"] != old_id)
        client.call("SET", "confidential", 1)
        cluster.nodes[0].terminate()

        self.write_keys(self.OLD)
        (data / "keyring").write_bytes(old_keyring)
        dumps = [cluster.kvctl("dump", path, "--encryption-key-file", self.key_file).stdout for path in data.rglob("*.log")]
        with expected_failure("unexpectedly found"):
            self.assertNotIn("confidential", "".join(dumps))


class HungKeyFile(Encrypted):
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

    def test_the_node_serves_meanwhile(self):
        cluster = self.cluster(start=False, encryption_key_file=self.key_file)
        armed = self.key_file.with_name("armed")
        cluster.nodes[0].environment = self.preload(self.HUNG_OPEN % (self.key_file, armed))
        client = self.connect(cluster.start().nodes[0])
        armed.touch()
        wait_until("the node opens the key file", lambda: not armed.exists())
        client.send("PING")
        with expected_failure("no reply"):
            self.assertTrue(has_input(client, 3), "no reply")


if __name__ == "__main__":
    harness.main()
