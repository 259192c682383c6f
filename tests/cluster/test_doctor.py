#!/usr/bin/env python3
"""kvctl doctor tells what is wrong with real nodes. Findings that take their time are in tests/node/test_doctor.c."""

import contextlib
import json
import os
import pathlib
import re
import shutil
import signal
import socket
import socketserver
import subprocess
import threading
import unittest

import data
import faultio
import harness
import network
import test_upgrade
from certs import Certs, figure
from harness import SMALL, Cluster, wait_until
from test_damage import flip, inside, metric, sealed, shard, unsealed

OF_THE_MACHINE = {"few_files", "disk_nearly_full", "disk_slow", "frequent_elections", "frequent_stalls"}


def setUpModule():
    if network.is_entered():
        network.run("ip", "link", "set", "lo", "up")


def doctor_at(address, columns):
    return subprocess.run([os.path.join(harness.BIN, "kvctl"), "--nodes", address, "--timeout", "30s", "doctor"],
                          env=harness.clean_environment({"COLUMNS": str(columns)}), capture_output=True, text=True,
                          timeout=120, check=False)


class Case(unittest.TestCase):
    def doctor(self, cluster, *options, nodes=None):
        """A busy machine adds findings of its own: the exit code is held against all that is told."""
        done = cluster.kvctl(*options, "doctor", "-o", "json", nodes=nodes)
        self.assertEqual("", done.stderr)
        told = json.loads(done.stdout)
        severities = [finding["severity"] for finding in told["findings"]]
        self.assertEqual(sorted(severities, key=["critical", "warning", "note"].index), severities)
        self.assertEqual((severities or ["ok"])[0], told["severity"])
        is_kept_out = not told["members"] and told["findings"][0]["code"] == "not_examined"
        if told["leader"] or is_kept_out:
            self.assertEqual(0 if told["severity"] in ("ok", "note") else 1, done.returncode)
        else:
            self.assertEqual((3, "critical"), (done.returncode, told["severity"]))
        return told

    def finds(self, cluster, code, node, *options, nodes=None, without=()):
        """Waits for that finding about a node, or with None about the cluster, and returns it."""
        def found():
            findings = self.doctor(cluster, *options, nodes=nodes)["findings"]
            if any(finding["code"] in without for finding in findings):
                return None
            return next((finding for finding in findings
                         if (finding["code"], finding["member"]) == (code, node.name if node else "")), None)
        try:
            return wait_until(f"doctor finds {code}", found, 60, 0.25)
        except AssertionError:
            print(self.doctor(cluster, *options, nodes=nodes))
            raise


class Members(Case):
    def test_all_is_well_then_one_hangs_then_they_go_one_by_one(self):
        with Cluster(**SMALL) as cluster:
            first, second, third = cluster.leader(), *cluster.followers()
            wait_until("nothing is wrong", lambda: OF_THE_MACHINE.issuperset(
                finding["code"] for finding in self.doctor(cluster, nodes=[second])["findings"]), 60)
            first.pause()
            hangs = self.finds(cluster, "member_hangs", first, "--timeout", "1500",
                               without=["member_unreachable", "no_leader"])
            self.assertRegex(hangs["advice"], "^First read .* waiting for disk space")
            first.kill()
            down = self.finds(cluster, "member_down", first, nodes=[third], without=["member_unreachable"])
            self.assertIn(f":{first.client_port}: Connection refused", down["what"])
            second.kill()
            self.finds(cluster, "no_majority", None)
            self.assertNotIn("replace", self.finds(cluster, "member_down", second)["advice"])
            wait_until("it tells since when", lambda: all(finding["since_ms"] > 0 for finding in
                                                          self.doctor(cluster)["findings"]), 60, 0.5)
            third.kill()
            gone = self.finds(cluster, "cluster_down", None)
            for node in cluster.nodes:
                self.assertIn(f":{node.client_port}", gone["what"])

            for columns in (40, 80):
                done = doctor_at(f"127.0.0.1:{first.client_port}", columns)
                self.assertRegex(done.stdout, r"\nCRITICAL the cluster: cluster_down\n(.*\n)+    To do: ")
                self.assertIn(max(map(len, done.stdout.splitlines())), range(columns - 15, columns + 1))
            self.assertEqual(2, doctor_at("127.0.0.1:port", 80).returncode)

    def test_a_split_network_and_a_member_that_only_kvctl_does_not_reach(self):
        with network.Network() as net:
            cluster = Cluster(network=net, insecure="yes", **SMALL)
            hidden = cluster.nodes[2]
            hidden.options["advertise-client"] = f"{hidden.host}:{harness.free_port()}"
            with cluster:
                note = self.finds(cluster, "not_examined", hidden, nodes=cluster.nodes[:1])
                self.assertEqual(("note", True), (note["severity"], "kvctl cannot reach it" in note["what"]))
                self.assertEqual("note", self.finds(cluster, "insecure", hidden, nodes=cluster.nodes[:1])["severity"])
                alone = cluster.followers()[0]
                net.isolate(alone)
                self.finds(cluster, "member_cut_off", alone, without=["no_majority", "member_unreachable"])

    def test_a_node_that_is_full_or_hangs_is_not_to_be_started(self):
        with Cluster(1, max_connections=20, **SMALL) as cluster, contextlib.ExitStack() as idle:
            node = cluster.nodes[0]

            def crowded(count=1):  # One more each time: a place may have become free.
                for _ in range(count):
                    idle.enter_context(socket.create_connection(("127.0.0.1", node.client_port), 30))
                return next((finding for finding in self.doctor(cluster, "--timeout", "700")["findings"]
                             if (finding["code"], finding["member"]) == ("many_connections", "")), None)
            full = crowded(25) or wait_until("doctor finds that it is full", crowded, 60, 0.25)
            self.assertIn("SIGHUP", full["advice"])
            node.pause()
            down = self.finds(cluster, "cluster_down", None, "--timeout", "500")
            advice = down["advice"]
            self.assertIn("no answer within 500 ms", down["what"])
            self.assertEqual((True, False), ("that hangs" in advice, "If a node is not running" in advice))
            node.kill()

    def test_a_mistyped_address_and_the_steps_that_mend_it(self):
        with Cluster(start=False, **SMALL) as cluster:
            first, second, third = cluster.nodes
            right = f"127.0.0.1:{third.peer_port}"
            mistyped = third.options["cluster"].replace(right, f"127.0.0.1:{harness.free_port()}")
            for node in (first, second):
                node.options["cluster"] = mistyped
                node.start()
            first.wait_serving()
            third.start()
            refused = self.finds(cluster, "refused", third, nodes=[third], without=["member_down", "no_majority"])
            self.assertRegex(refused["advice"], f"If {third.name} is new, .*A new member is refused")
            self.finds(cluster, "not_examined", first, nodes=[third])
            third.kill()
            shutil.rmtree(third.data)
            third.options["cluster"] = mistyped
            self.assertIn(f"`kvctl member address {third.name} {right}`",
                          self.finds(cluster, "address_differs", third.start())["advice"])

    def test_a_member_without_its_data_is_blamed_and_not_those_that_it_refuses(self):
        with Cluster(**SMALL) as cluster:
            joiner = cluster.joiner("node4")
            cluster.member("ADD", joiner.name, f"{joiner.host}:{joiner.peer_port}", "LEARNER")
            joiner.start().wait_serving()
            leader = cluster.leader()
            wiped, other = [node for node in cluster.nodes[:3] if node is not leader]
            cluster.kvctl("user", "add", "admin", "allkeys", "+@all", stdin="secret\n")
            login = ("--user", "admin", "--pass", "secret")
            # First as a member of the initial three, which does not know the joiner; then as a cluster of its own.
            for options, said in (({}, "is refused by"), ({"cluster": None}, "another cluster")):
                wiped.kill()
                shutil.rmtree(wiped.data)
                wiped.start(options)
                wait_until("doctor names the cause", lambda text=said: text in self.finds(
                    cluster, "refused", wiped, *login, nodes=[leader], without=["not_examined"])["what"], 60)
                findings = self.doctor(cluster, *login, nodes=[leader])["findings"]
                self.assertEqual([(wiped.name, "critical")],
                                 [(finding["member"], finding["severity"]) for finding in findings if finding["code"] == "refused"])
                for node in (leader, other, joiner):
                    self.assertNotIn("refused", node.status()["health"])
                rows = json.loads(cluster.kvctl(*login, "-o", "json", "status", nodes=[leader]).stdout)["nodes"]
                self.assertEqual([(wiped.name, "unknown")], [(row["name"], row["role"]) for row in rows if "rejected" in row])

    def test_one_member_is_down_and_one_has_lost_its_data(self):
        for login in ((), ("--user", "admin", "--pass", "secret")):
            with self.subTest(login=login), Cluster(**SMALL) as cluster:
                wiped, down, _ = cluster.nodes
                cluster.leader()
                self.assertEqual(0, cluster.kvctl("user", "add", "admin", "allkeys", "+@all", stdin="secret\n").returncode)
                cluster.wait_converged()  # The survivor cannot learn of the user without a leader.
                down.kill()
                wiped.kill()
                shutil.rmtree(wiped.data)
                wiped.start()
                steps = f"(?i)start {down.name}.* then.*`kvctl member replace {wiped.name}`"
                self.assertRegex(self.finds(cluster, "refused", wiped, *login)["advice"], steps)
                self.assertRegex(self.finds(cluster, "no_majority", None, *login)["advice"], steps)
                for nodes in (cluster.nodes, cluster.nodes[::-1]):
                    done = cluster.kvctl(*login, "--timeout", "1s", "member", "replace", wiped.name, nodes=nodes)
                    self.assertEqual(3, done.returncode, done.stderr)
                    self.assertRegex(done.stderr, steps)
                down.start().wait_serving()
                done = cluster.kvctl(*login, "--timeout", "15s", "member", "replace", wiped.name)
                self.assertEqual(0, done.returncode, done.stderr)

    def test_members_of_the_release_before(self):
        test_upgrade.setUpModule()
        with test_upgrade.cluster_of(test_upgrade.BEFORE, None, **SMALL) as cluster:
            old, new = cluster.start().nodes
            apart = self.finds(cluster, "versions_apart", None, nodes=[old])
            self.assertRegex(apart["what"], r"node1 0\.1\.0, node2 \d")
            self.finds(cluster, "even_voters", None)
            wait_until("the new one finds both itself",
                       lambda: all(code in str(new.call("KV.DOCTOR")) for code in ("versions_apart", "even_voters")), 60)
        with test_upgrade.cluster_of(test_upgrade.BEFORE, max_index_memory="1mb", **SMALL) as cluster:
            old = cluster.start().nodes[0]
            with old.client(30) as client:
                client.pipeline([("SET", f"{number:01000}", "v") for number in range(1500)])
            self.finds(cluster, "index_full", None)


class Disks(Case):
    def test_a_slow_disk(self):
        with Cluster(1, start=False, **SMALL) as cluster:
            node = cluster.nodes[0]
            faults = faultio.Faults(node)
            node.start(environment=faults.environment).wait_serving()
            faults.delay(200)
            wait_until("the node finds it", lambda: node.call("INCR", "n") and "with fsync takes" in node.log(), 60)
            self.assertRegex(self.finds(cluster, "disk_slow", node)["what"], r"takes \d{3,} ms")

    def test_a_member_with_damage_of_each_kind(self):
        with Cluster(**SMALL) as cluster:
            data.fill(cluster.leader(), "k", 12, 40_000)
            cluster.wait_converged()
            first, second, third = cluster.nodes
            wait_until("all have a base, and have met", lambda: all(
                figure(node, "base_index") > 0 and metric(node, "members_in_reach") == 3 for node in cluster.nodes), 40)
            for node in cluster.nodes:
                node.kill()

            # Each one runs alone, so that nobody mends it.
            os.unlink(sealed(first)[0])
            self.finds(cluster, "damaged", first.start())
            first.kill()
            flip(shard(second, "MANIFEST"), 100)
            self.assertIn("MANIFEST", self.finds(cluster, "quarantined", second.start())["what"])

            second.kill()
            shutil.rmtree(third.data)
            first.start()
            self.finds(cluster, "refused", third.start())

    def test_a_member_that_repairs_its_log_takes_no_client_and_is_heard_of(self):
        with Cluster(5, start=False, **SMALL) as cluster:
            victim, other, *rest = cluster.nodes
            for node in (victim, *rest[:2]):
                node.start()
            victim.wait_serving()
            for number in range(3):
                data.fill(cluster.leader(), "k", 1, 20_000, start=number)
                cluster.wait_converged()
            for node in cluster.alive():
                node.kill()
            path = unsealed(victim)
            flip(path, inside(path))
            victim.start()
            other.start()  # It has nothing to give.
            wait_until("it has told the other one", lambda: "repairing" in str(other.call("KV.DOCTOR")), 60)
            self.finds(cluster, "repairing", victim, "--timeout", "1000")


class Access(Case):
    def test_certificates_files_and_users(self):
        certs = Certs("node1=127.0.0.1")
        certs.issue("node1", "ca", "IP:127.0.0.1", days=(-1, 5))
        tls = ("--cacert", str(certs / "ca.crt"))
        with Cluster(1, start=False, **SMALL) as cluster:
            node = cluster.nodes[0]
            node.options.update({"tls-cert-file": certs / "node1.crt", "tls-key-file": certs / "node1.key"})
            node.tls = certs.context()
            node.prefix = ["prlimit", "--nofile=200"]
            node.start()
            self.assertIn("within 5 days", self.finds(cluster, "certificate_ends", node, *tls)["what"])
            self.assertEqual("warning", self.finds(cluster, "few_files", node, *tls)["severity"])
            (certs / "node1.key").write_text("nothing")
            node.process.send_signal(signal.SIGHUP)
            self.assertIn("node1.key", self.finds(cluster, "tls_files_unusable", node, *tls)["what"])

            node.call("ACL", "SETUSER", "app", "on", ">secret of the app", "+@read", timeout=30)
            app = (*tls, "--user", "app", "--pass")
            self.assertIn("expires", self.finds(cluster, "unhealthy", node, *app, "secret of the app")["what"])
            self.assertIn("WRONGPASS", self.finds(cluster, "not_examined", None, *app, "wrong")["what"])


class Stranger(socketserver.StreamRequestHandler):
    """Answers as a node of a later version might, and with escape sequences wherever there is a text."""

    WORD = "x\x1b[2J\x9b\a"
    FINDING = ("code", WORD, "severity", WORD, "member", WORD, "since_ms", 2**62, "what", WORD, "advice", f"`{WORD}")
    REPLIES = {
        b"KV.STATUS": tuple(word for field in ("name", "cluster", "leader", "version", "health")
                            for word in (field, "x\x1b[2J\x9b\a")) + ("role", "leader"),
        b"KV.MEMBERS": ((WORD, "1", WORD, WORD, "voter", 1),),
        b"KV.DOCTOR": ("findings", (FINDING,), "backup_age_ms", 2**62, "flushes", (("time_ms", 2**62, "text", WORD),),
                       "undo_since_ms", 2**62, "zone_tolerance", WORD, "member_without_zone", WORD,
                       "zone_failures", (("zone", WORD, "shards", (-1, 2**62, WORD)), WORD)),
    }

    def encode(self, reply):
        if isinstance(reply, tuple):
            return b"*%d\r\n" % len(reply) + b"".join(map(self.encode, reply))
        if isinstance(reply, int):
            return b":%d\r\n" % reply
        return b"$%d\r\n%s\r\n" % (len(reply.encode()), reply.encode())

    def handle(self):
        while line := self.rfile.readline():
            words = [self.rfile.readline().strip() for _ in range(2 * int(line[1:]))]
            self.wfile.write(self.encode(self.REPLIES.get(words[1].upper(), "OK")))


class Texts(unittest.TestCase):
    def test_what_a_server_says_cannot_command_the_terminal(self):
        with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Stranger) as server:
            threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
            done = doctor_at(f"127.0.0.1:{server.server_address[1]}", 80)
            server.shutdown()
        self.assertIn("CRITICAL x?[2J???: x?[2J???\n", done.stdout)
        self.assertRegex(done.stdout + done.stderr, r"\A[ -~\n]*\Z")


class Table(unittest.TestCase):
    def test_each_finding_has_a_test_that_causes_it_and_a_section(self):
        def read(path):
            return pathlib.Path(harness.TOP, path).read_text()

        codes = set(re.findall(r'^KIND\(\w+, "(\w+)"', read("node/monitoring/doctor.def"), re.M))
        codes |= set(re.findall(r'report\(\s*doctor,\s*"(\w+)"', read("client/kvctl/ctl_doctor_judge.c")))
        self.assertEqual(codes, set(re.findall(r"^### (\w+)$", read("docs/reference/findings.md"), re.M)))
        caused = set(re.findall(r'self\.finds\(cluster, "(\w+)"', read("tests/cluster/test_doctor.py")
                                + read("tests/cluster/test_shard_tools.py") + read("tests/cluster/test_advice.py")
                                + read("tests/cluster/test_doctor_protection.py")
                                + read("tests/cluster/test_crashes.py")
                                + read("tests/cluster/test_encryption.py") + read("tests/cluster/test_encryption_guards.py")))
        caused |= set(re.findall(r'EXPECT_TRUE\(has_finding\(sim, "(\w+)"', read("tests/sim/scenario_reports.c")
                                 + read("tests/sim/scenario_autopilot.c")))
        caused |= set(re.findall(r'(?:has_finding\(|self\.finds\(cluster, )"(\w+)"', read("tests/sim/scenario_health.c")
                                 + read("tests/cluster/test_health.py")))
        caused |= set(re.findall(r'expect_finding\("(\w+)", True', read("tests/cluster/test_rollback.py")))
        caused |= codes & set(re.findall(r'"(\w+)" in str\(', read("tests/cluster/test_booted_copy.py")
                                         + read("tests/cluster/test_plan_limits.py") + read("tests/cluster/test_wait_events.py")))
        caused |= codes & set(re.findall(r'"(\w+)" in report\(', read("tests/cluster/test_redis_users.py")))
        for expected in re.findall(r'EXPECT_(?:ALL_)?FOUND\(.*, "(.+)"\)', read("tests/node/test_doctor.c")):
            caused |= set(re.findall(r"(\w+):", expected))
        self.assertEqual(codes, caused)
        self.assertLessEqual(set(re.findall(r'"([a-z]+_\w+)"', read("node/monitoring/finding.c"))), codes)


if __name__ == "__main__":
    network.enter()
    harness.main()
