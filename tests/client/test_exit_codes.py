#!/usr/bin/env python3
"""What a script may conclude from kvctl's exit code 0: the job is complete, and every node shows it."""

import json
import os
import shutil
import socket
import subprocess
import sys
import unittest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))

import harness  # noqa: E402
from certs import Certs  # noqa: E402
from harness import SMALL, Cluster, ReplyError, wait_until  # noqa: E402

DONE, REFUSED, USAGE, NO_ANSWER = range(4)


def command(node, *arguments):
    return [os.path.join(harness.BIN, "kvctl"), "--nodes", f"{node.host}:{node.client_port}", *arguments]


def run(arguments, **more):
    return subprocess.run(arguments, stderr=subprocess.PIPE, text=True, timeout=30 * harness.SLOW,
                          env=harness.clean_environment(), check=False, **more)


class Case(unittest.TestCase):
    def ctl(self, cluster, *arguments, code=DONE, **more):
        done = cluster.kvctl(*arguments, **more)
        self.assertEqual(code, done.returncode, f"{arguments}: {done.stdout}{done.stderr}")
        return done

    def json(self, cluster, *arguments, **more):
        return json.loads(self.ctl(cluster, "-o", "json", *arguments, **more).stdout)


class Members(Case):
    def test_a_replaced_member_is_gone_at_every_node(self):
        with Cluster(**SMALL) as cluster:
            leader, lost, other = cluster.leader(), *cluster.followers()
            old = lost.status()["id"]
            lost.kill()
            shutil.rmtree(lost.data)
            wait_until("it is replaced", lambda: cluster.kvctl("member", "replace", lost.name).returncode == DONE)
            for node in (other, leader):
                self.assertNotIn(old.encode(), [row[1] for row in node.call("KV.MEMBERS")])
            # A joining node has a member list of its own before it has a leader.
            lost.start({"cluster": None, "join": f"{leader.host}:{leader.client_port}"})

            def votes():
                done = cluster.kvctl("-o", "json", "member", "list", nodes=[lost])
                members = json.loads(done.stdout)["members"] if done.returncode == DONE else []
                self.assertNotIn(old, [member["id"] for member in members])
                return [member["role"] for member in members] == ["voter"] * 3
            wait_until("the new node votes", votes, 30)

    def test_without_a_quorum_lists_are_shown_and_marked_stale(self):
        with Cluster(reads="local", **SMALL) as cluster:
            leader, first, last = cluster.leader(), *cluster.followers()
            self.ctl(cluster, "user", "add", "viewer", "+get", "~*", stdin="secret\n")
            self.assertNotIn("stale", self.json(cluster, "--user", "viewer", "--pass", "secret", "member", "list"))
            leader.kill()
            first.kill()
            quick = ("--timeout", str(500 * harness.SLOW))
            self.ctl(cluster, *quick, "leader", code=NO_ANSWER, nodes=[last])
            for word, field, count in (("member", "members", 3), ("user", "users", 2)):
                done = self.ctl(cluster, *quick, "-o", "json", word, "list", code=NO_ANSWER, nodes=[last])
                listed = json.loads(done.stdout)
                self.assertEqual((True, count), (listed["stale"], len(listed[field])))
                self.assertEqual("stale", json.loads(done.stderr)["error"]["code"])
            done = self.ctl(cluster, *quick, "member", "list", code=NO_ANSWER, nodes=[last])
            self.assertIn(leader.name, done.stdout)
            self.assertIn("may be out of date", done.stderr)

    def test_local_reads_do_not_apply_to_commands_for_the_leader(self):
        with Cluster(reads="local", **SMALL) as cluster:
            leader, asked, target = cluster.leader(), *cluster.followers()
            asked.wait_serving()
            wait_until("it knows the leader", lambda: asked.call("KV.LEADER"))
            leader.call("SET", "k", "v")
            committed = int(leader.status()["committed"])
            self.assertGreaterEqual(asked.call("KV.INDEX"), committed)
            self.assertGreater(asked.call("KV.CHECK", "START")[1], 0)
            asked.call("KV.TRANSFER", target.name)
            wait_until("the leadership moves", lambda: cluster.leader() is target)


class Hung(Case):
    def test_a_hung_member_is_named(self):
        with Cluster(**SMALL) as cluster:
            leader, hung = cluster.leader(), cluster.followers()[0]
            self.ctl(cluster, "check")
            hung.pause()
            done = self.ctl(cluster, "--timeout", "1s", "check", code=NO_ANSWER, nodes=[leader])
            self.assertRegex(done.stderr, f"within 1000 ms: no reply from .*{hung.name}")
            done = self.ctl(cluster, "check", code=NO_ANSWER, nodes=[leader])
            self.assertRegex(done.stdout, f"{hung.name} +silent")
            self.assertIn(f"no reply from {hung.name};", done.stderr)
            silence = r"has not answered for \d+ s, but its connection is still open"
            self.assertRegex(self.ctl(cluster, "member", "list", nodes=[leader]).stdout, f"{hung.name}: {silence}")
            done = self.ctl(cluster, "member", "replace", hung.name, code=REFUSED, nodes=[leader])
            self.assertRegex(done.stderr, f"{silence}.*member remove {hung.name}")
            for verb in ("remove", "replace"):
                self.ctl(cluster, "member", verb, hung.name, nodes=[leader])
            hung.kill()

    def test_periodic_comparisons_do_not_replace_the_result_of_a_check(self):
        with Cluster(check_interval="10ms", **SMALL) as cluster:
            leader = cluster.leader()
            with subprocess.Popen(command(leader, "check"), stdout=subprocess.DEVNULL, env=harness.clean_environment()) as check:
                wait_until("it ends during writes", lambda: leader.call("INCR", "n") and check.poll() is not None, 20)
            self.assertEqual(DONE, check.returncode)

    def test_status_fails_before_the_leader_notices_the_loss_of_its_quorum(self):
        with Cluster(**{**SMALL, "election_timeout": "2s"}) as cluster:
            leader, followers = cluster.leader(), cluster.followers()
            self.ctl(cluster, "status")
            for node in followers:
                node.pause()
            self.ctl(cluster, "--timeout", "400ms", "status", code=NO_ANSWER, nodes=[leader])
            for node in followers:
                node.kill()

    def test_status_accepts_a_quorum_that_only_the_leader_reaches(self):
        with Cluster(start=False, **SMALL) as cluster, socket.socket() as closed:
            closed.bind(("127.0.0.1", 0))
            first = cluster.nodes[0]
            for node in cluster.nodes[1:]:
                node.options["advertise-client"] = f"127.0.0.1:{closed.getsockname()[1]}"
            cluster.start()
            cluster.leader().call("KV.TRANSFER", first.name)
            wait_until("it leads", lambda: cluster.leader() is first)
            first.call("ACL", "SETUSER", "viewer", "on", ">secret", "+@all", "-kv.index")
            for login in ((), ("--user", "viewer", "--pass", "secret", "--timeout", str(1000 * harness.SLOW))):
                status = self.json(cluster, *login, "status", nodes=[first])
                self.assertEqual(["down", "down", "leader"], sorted(node["role"] for node in status["nodes"]))


class Users(Case):
    def test_a_change_holds_at_every_node(self):
        with Cluster(**SMALL) as cluster:
            self.ctl(cluster, "user", "add", "app", "+ping", stdin="first\n")
            for node in cluster.followers():
                self.assertEqual("OK", node.call("AUTH", "app", "first"))
            self.ctl(cluster, "user", "remove", "app")
            for node in cluster.followers():
                self.assertRaisesRegex(ReplyError, "WRONGPASS", node.call, "AUTH", "app", "first")

    def test_columns_are_aligned_for_any_name(self):
        with Cluster(1, **SMALL) as cluster:
            widths = {"J\u00fcrgen": 6, "Ju\u0308rgen": 6, "\u5c71\u7530\u592a\u90ce\u69d8": 10, "default": 7}
            for name in list(widths)[:3]:
                self.ctl(cluster, "user", "add", name, "--cert-only")
            lines = self.ctl(cluster, "user", "list").stdout.splitlines()
            self.assertTrue(lines[0].startswith("NAME" + " " * 8 + "STATE"), lines[0])
            for name, width in widths.items():
                self.assertTrue(any(line.startswith(name + " " * (12 - width) + "on") for line in lines), lines)

    def test_stray_characters_around_a_password_are_named(self):
        with Cluster(1, **SMALL) as cluster:
            self.ctl(cluster, "user", "add", "app", "+@all", stdin="secret\n")
            path = os.path.join(cluster.directory, "password")
            for text, hint in (("secret \n", "ends with whitespace"), ("secret\t\r\n", "ends with whitespace"),
                               (" secret\n", "begins with whitespace"), ('"secret"\n', "in quotes"), ("other\n", "or disabled\n")):
                with open(path, "w", encoding="ascii", newline="") as file:
                    file.write(text)
                self.assertIn(hint, self.ctl(cluster, "--user", "app", "--pass-file", path, "leader", code=REFUSED).stderr)


class Status(Case):
    def rejected(self, cluster, node, *options, asked):
        status = self.json(cluster, *options, "status", nodes=[asked])
        self.assertEqual([node.name], [one["name"] for one in status["nodes"] if one.get("rejected")])
        self.assertEqual(cluster.leader().name, status["leader"])
        self.assertEqual(["follower", "follower", "leader"], sorted(one["role"] for one in status["nodes"]))
        text = self.ctl(cluster, *options, "status", nodes=[asked]).stdout
        self.assertRegex(text, f"{node.name} .*running, but rejects kvctl")
        return text

    def test_a_node_with_an_untrusted_certificate_is_not_down(self):
        certs = Certs("node1=127.0.0.1")
        with Cluster(start=False, **SMALL) as cluster:
            odd = cluster.nodes[2]
            for node in cluster.nodes:
                stem = certs.issue(f"for-{node.name}", "ca", "DNS:elsewhere" if node is odd else "IP:127.0.0.1")
                node.options.update({"tls-cert-file": f"{stem}.crt", "tls-key-file": f"{stem}.key"})
                node.tls = certs.context()
                node.tls.check_hostname = False
            cluster.start()
            for leader in (cluster.nodes[0], odd):
                cluster.leader().call("KV.TRANSFER", leader.name)
                wait_until("all follow it", lambda name=leader.name: all(
                    node.status()["leader"] == name and all(row[5] for row in node.call("KV.MEMBERS")) for node in cluster.nodes))
                text = self.rejected(cluster, odd, "--cacert", str(certs / "ca.crt"), asked=cluster.nodes[0])
                self.assertIn("certificate is not valid", text)


class Alone(Case):
    def test_output_that_is_lost_is_an_error(self):
        with Cluster(1, **SMALL) as cluster, open("/dev/full", "wb") as full:
            node = cluster.nodes[0]
            node.call("SET", "large", "x" * 16384)
            node.call("SET", "inline", "SET injected 1\r\n")
            for arguments in (("get", "large", "--raw"), ("get", "inline"), ("scan",), ("watch", "--from", "0"), ("status",),
                              ("top", "--once"), ("--help",), ("user", "add", "app", "--generate")):
                with self.subTest(arguments):
                    done = run(command(node, *arguments), stdout=full)
                    self.assertEqual(REFUSED, done.returncode)
                    self.assertIn("the output could not be written", done.stderr)
            self.assertEqual(REFUSED, run(command(node, "shell"), stdout=full, input="get large --raw\nset after 1\n").returncode)
            closed = run(["sh", "-c", 'exec "$@" >&-', "sh", *command(node, "get", "inline", "--raw")])
            self.assertEqual(REFUSED, closed.returncode)
            reader, writer = os.pipe()
            os.close(reader)
            # Service managers start programs with SIGPIPE ignored, as Python has it.
            self.assertEqual(REFUSED, run(command(node, "watch", "--from", "0"), stdout=writer, restore_signals=False).returncode)
            os.close(writer)
            self.assertEqual(0, node.call("EXISTS", "injected", "after"))

    def test_lost_output_says_whether_a_change_was_made(self):
        with Cluster(1, **SMALL) as cluster, open("/dev/full", "wb") as full:
            node = cluster.nodes[0]

            def lost(*arguments, stdout=full, text=""):
                done = run(command(node, *arguments), stdout=stdout, input=text)
                self.assertEqual((REFUSED, 1), (done.returncode, done.stderr.count("could not be written")), done.stderr)
                return done.stderr
            for arguments in (("incr", "n"), ("set", "k", "v"), ("del", "k"), ("member", "add", "new", "127.0.0.1:1")):
                self.assertIn("the change was made: do not retry", lost(*arguments))
            for arguments in (("get", "n"), ("member", "remove", "new", "--dry-run")):
                self.assertNotIn("change", lost(*arguments))
            for verb in ("add", "password"):
                self.assertRegex(lost("user", verb, "app", "--generate"), "change was made.*kvctl user password app --generate")
            self.assertIn("was executed", lost("txn", text="if\nvalue n = 0\nthen\nget n\nelse\nincr n\n"))
            self.assertRegex(lost("shell", text="incr n\nincr n\n"), "change was made.*later ones are not")
            reader, writer = os.pipe()
            os.close(reader)
            self.addCleanup(os.close, writer)
            self.assertIn("the change was made", lost("incr", "n", stdout=writer))
            self.assertEqual(b"4", node.call("GET", "n"))

    def test_unreadable_input_is_not_an_empty_script(self):
        with Cluster(1, **SMALL) as cluster:
            directory = os.open(cluster.directory, os.O_RDONLY)
            self.addCleanup(os.close, directory)
            for word in ("shell", "txn"):
                done = run(command(cluster.nodes[0], word), stdin=directory)
                self.assertEqual(USAGE, done.returncode)
                self.assertIn("cannot be read", done.stderr)

    def test_a_failed_command_fails_the_transaction(self):
        with Cluster(1, **SMALL) as cluster:
            text = "then\nset a x\nincr a\n"
            done = self.ctl(cluster, "txn", stdin=text, code=REFUSED)
            self.assertNotIn("succeeded", done.stdout)
            self.assertIn("1 of 2 commands failed", done.stderr)
            result = self.json(cluster, "txn", stdin=text, code=REFUSED)
            self.assertEqual((True, 1), (result["succeeded"], result["failed"]))

    def test_the_shell_does_not_execute_the_rest_of_a_malformed_transaction(self):
        with Cluster(1, **SMALL) as cluster:
            for head in ("txn\nif\nvalue a == 1\n", "txn now\nif\nvalue a = 1\n"):
                self.ctl(cluster, "shell", stdin=head + "then\nset b 1\nelse\nset c 1\nend\nincr later\n", code=USAGE)
            self.assertEqual([None, None, b"2"], cluster.nodes[0].call("MGET", "b", "c", "later"))

    def test_a_lock_that_was_lost_before_the_end_is_reported(self):
        with Cluster(1, **SMALL) as cluster:
            node = cluster.nodes[0]
            done = self.ctl(cluster, "lock", "job", "--ttl", "10m", "--", *command(node, "del", "job"), code=REFUSED)
            self.assertIn("no longer held", done.stderr)
            self.ctl(cluster, "lock", "job", "--", "true")
            for word in ("lock", "elect"):
                done = self.ctl(cluster, word, "job", "--ttl", "10m", "--", "sh", "-c", '"$@"; exit 7', "sh",
                                *command(node, "del", "job"), code=7)
                self.assertIn("the lock was lost", done.stderr)
            self.assertEqual("", self.ctl(cluster, "lock", "job", "--", "sh", "-c", "exit 7", code=7).stderr)

    def test_a_restore_explains_ttls(self):
        with Cluster(1, **SMALL) as cluster:
            target = ("--data", os.path.join(cluster.directory, "restored"), "--name", "new")
            path = os.path.join(cluster.directory, "backup")
            self.ctl(cluster, "backup", "save", path)
            self.assertIn("counts against TTLs", self.ctl(cluster, "backup", "restore", path, *target).stdout)
            shutil.rmtree(target[1])
            self.assertEqual(self.json(cluster, "backup", "verify", path)["made_ms"],
                             self.json(cluster, "backup", "restore", path, *target)["ttls_resume_from_ms"])


if __name__ == "__main__":
    harness.main()
