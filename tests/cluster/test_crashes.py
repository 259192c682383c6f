#!/usr/bin/env python3
"""Crash reports, requests that crash or hang a node, and the bundle for a bug report."""

import gzip
import hashlib
import json
import os
import re
import signal
import subprocess
import threading
import time
import unittest
from pathlib import Path

import faultio
import harness
from bugs import infect, outcome, prepare, read
from certs import NODES, Certs, wait_log
from harness import Cluster, wait_until
from sharding import ShardedCluster


def exits(node):
    return [dict(zip(row[::2], row[1::2], strict=True)) for row in node.call("KV.CRASHES")]


def restart(node):
    node.wait_exit(60)
    node.start().wait_serving(60)


def run(*words):
    return subprocess.run(words, capture_output=True, text=True, check=True).stdout


class Case(unittest.TestCase):
    def start(self, cluster):
        for node in cluster.nodes:
            node.log_trouble = lambda node=node: re.findall(r".*(?:Sanitizer|runtime error|bug: (?!file\.c)).*", node.log())
        self.enterContext(infect(cluster))
        prepare(cluster.nodes[0])
        return cluster

    def finds(self, cluster, code):
        wait_until(code, lambda: f'"{code}"' in cluster.kvctl("-o", "json", "doctor").stdout, 30)


class Reports(Case):
    def test_the_finding_has_the_time_of_the_crash(self):
        cluster = self.start(Cluster(1))
        (node,) = cluster.nodes
        outcome(node, read("segfault"))
        node.wait_exit()
        exited_ms = time.time() * 1000
        time.sleep(1)
        restart(node)

        self.finds(cluster, "crashed")
        findings = json.loads(cluster.kvctl("-o", "json", "doctor").stdout)["findings"]
        (since_ms,) = (finding["since_ms"] for finding in findings if finding["code"] == "crashed")
        self.assertLess(since_ms, exited_ms + 500)
        self.assertGreater(since_ms, exited_ms - 30000)

    def test_each_kind_of_crash_is_logged_and_reported_by_the_next_start(self):
        cluster = self.start(Cluster(1))
        (node,) = cluster.nodes
        kinds = [("segfault", "SIGSEGV", -signal.SIGSEGV), ("overflow", "SIGSEGV", -signal.SIGSEGV), ("assertion", "check failed", 70)]
        if not harness.sanitizer_flags():
            kinds.append(("heap", "SIGABRT", -signal.SIGABRT))
        for bug, cause, code in kinds:
            self.assertEqual("lost", outcome(node, read(bug)))
            self.assertEqual(code, node.wait_exit())
            restart(node)
            report = exits(node)[0][b"report"].decode()
            self.assertRegex(report, rf"(?s){cause}.*commit: \w+.*command: json.get\nclient: 127.0.0.1:\d+, id .*bugs.so\+0x.*kvnode\+0x")
            self.assertIn(report, node.log())
            self.assertRegex(node.log(), f"the last run crashed: .*{cause}")
            self.assertNotRegex(report, "private|=~")
            self.assertIn("CRASHED", outcome(node, read(bug)))
        self.finds(cluster, "crashed")
        self.assertIn("json.get", cluster.kvctl("dump", node.data + "/exits", *self.key_option()).stdout)

    @staticmethod
    def key_option():
        return ["--encryption-key-file", harness.TEST_KEY_FILE] if harness.ENCRYPTED else []

    def test_the_stack_of_a_stripped_program_is_symbolized_with_its_debug_file(self):
        cluster = Cluster(1, log_format="json")
        (node,) = cluster.nodes
        node.bin, symbols = cluster.directory, cluster.directory + "/kvnode.debug"
        run("strip", "-o", node.bin + "/kvnode", harness.BIN + "/kvnode")
        run("objcopy", "--only-keep-debug", harness.BIN + "/kvnode", symbols)
        self.start(cluster)
        outcome(node, read("segfault"))
        node.wait_exit()
        (report,) = (line["stack"] for line in map(json.loads, node.log().splitlines()) if line["event"] == "crash")
        self.assertIn(re.findall(r"build ID: (\w{16,})", report)[0], run("readelf", "-n", symbols))
        self.assertIn("run_with_stats", run("addr2line", "-fipe", symbols, *re.findall(r"kvnode\+(0x\w+)", report)))

    def test_the_history_is_encrypted_and_tells_crashes_from_kills_and_shutdowns(self):
        (node,) = self.start(Cluster(1, encryption_key_file=harness.TEST_KEY_FILE)).nodes
        for number in signal.SIGTERM, signal.SIGBUS, signal.SIGKILL, signal.SIGTERM:
            node.process.send_signal(number)
            node.wait_exit()
            self.assertFalse([path for path in Path(node.data).glob("exits*") if b"SIGBUS" in path.read_bytes()])
            restart(node)
        self.assertEqual([b"unreported", b"crash"], [record[b"kind"] for record in exits(node)])
        self.assertEqual(exits(node)[0][b"restart_ms"], exits(node)[0][b"time_ms"])
        self.assertRegex(exits(node)[1][b"report"], b"^SIGBUS.*from another process")
        self.assertEqual(1, node.log().count("the last run crashed"))

    def test_a_user_may_read_the_history_without_the_permission_to_unblock(self):
        (node,) = self.start(Cluster(1)).nodes
        node.call("ACL", "SETUSER", "reader", "on", ">password", "+kv.crashes", "-kv.crashes|unblock")
        outcome(node, read("segfault"))
        restart(node)
        self.assertRegex(outcome(node, ["AUTH", "reader", "password"], ["KV.CRASHES"], ["KV.CRASHES", "UNBLOCK"]), "SIGSEGV.*NOPERM")
        self.assertIn("CRASHED", outcome(node, read("segfault")))

    def test_a_restart_does_not_restore_a_block_that_was_ended(self):
        for is_clean in True, False:
            (node,) = self.start(Cluster(1)).nodes
            outcome(node, read("segfault"))
            restart(node)
            node.call("KV.CRASHES", "UNBLOCK")
            if is_clean:
                node.terminate()
            else:
                node.kill()
            restart(node)
            self.assertEqual(b"crash", exits(node)[-1][b"kind"])
            self.assertEqual("lost", outcome(node, read("segfault")))

    def test_an_unblock_that_cannot_be_stored_is_an_error(self):
        cluster = self.start(Cluster(1))
        (node,) = cluster.nodes
        outcome(node, read("segfault"))
        restart(node)
        history = Path(node.data, "exits")
        history.unlink()
        history.mkdir()
        self.assertRegex(outcome(node, ["KV.CRASHES", "UNBLOCK"]), "a restart may restore them")
        done = cluster.kvctl("debug", "unblock", "--yes")
        self.assertNotEqual(0, done.returncode)
        self.assertRegex(done.stderr, "node1: .*exits could not be written")

        history.rmdir()
        self.assertEqual("OK", node.call("KV.CRASHES", "UNBLOCK"))
        self.assertTrue(history.is_file())

    def test_the_golden_history_is_read(self):
        (node,) = self.start(Cluster(1, encryption_key_file=None)).nodes
        node.terminate()
        Path(node.data, "exits").write_bytes(gzip.decompress(Path(harness.TOP, "tests/cluster/golden/exits.gz").read_bytes()))
        restart(node)
        self.assertEqual([b"crash", b"unreported"], [record[b"kind"] for record in exits(node)])
        self.assertIn("CRASHED", outcome(node, read("segfault")))


class Poison(Case):
    def expect_one_victim(self, cluster, origin, *commands):
        self.assertIn("CRASHED", outcome(origin, *commands))
        wait_until("the victim has ended", lambda: len(cluster.alive()) == 2)
        for node in cluster.alive():
            self.assertIn("CRASHED", outcome(node, *commands))
            self.assertIn("word", outcome(node, read("w")))
        (victim,) = set(cluster.nodes) - set(cluster.alive())
        restart(victim)
        return victim

    def crash_leader(self, leader, follower, *commands):
        """A write that the follower still sent to the old leader would be UNCERTAIN."""
        self.assertEqual("lost", outcome(leader, *commands))
        self.assertIn("word", outcome(follower, read("w")))

    def wait_shards_connected(self, cluster):
        for shard in cluster.shards():
            def is_connected(shard=shard):
                with cluster.route(shard, cluster.shard_leader(shard)) as client:
                    return all(row[5] == 1 for row in client.call("KV.MEMBERS"))
            wait_until("the replicas are connected", is_connected, 60)

    def test_a_request_crashes_one_node_until_it_is_unblocked(self):
        cluster = self.start(Cluster(3, park=30_000))
        cluster.wait_connected()
        self.expect_one_victim(cluster, cluster.followers()[0], read("segfault"))
        self.finds(cluster, "request_blocked")
        leader = cluster.leader()
        script = "EVAL", "redis.call('set', 'written', 1) return redis.call(unpack(ARGV))", 0, *read("segfault")
        self.assertIn("CRASHED", outcome(leader, script))
        self.assertIn("EXECABORT", outcome(leader, ["MULTI"], ["SET", "written", 1], read("segfault"), ["EXEC"]))
        self.assertIsNone(leader.call("GET", "written"))

        cluster.wait_connected()
        self.assertEqual(0, cluster.kvctl("debug", "unblock", "--yes").returncode)
        self.assertEqual("lost", outcome(cluster.leader(), read("segfault")))

    def test_a_request_that_gets_its_node_killed_is_blocked_over_tls(self):
        cluster = self.start(Certs(*NODES).cluster(park=30_000))
        cluster.wait_connected()
        victim = self.expect_one_victim(cluster, cluster.followers()[0], read("greedy"))
        wait_log(victim, "identical requests are blocked")

    def test_a_suspect_is_allowed_in_all_shards_once_its_node_is_back(self):
        cluster = self.start(ShardedCluster(3, shards=2, park=30_000))
        cluster.wait_connected()
        victim, request = cluster.leader(), read("unlucky")
        Path(cluster.directory, "unlucky").touch()
        self.assertEqual("lost", outcome(victim, request))
        victim.wait_exit()
        for node in cluster.alive():
            wait_until("all shards know", lambda node=node: node.log().count("identical requests are blocked") >= 2)
            self.assertIn("CRASHED", outcome(node, request))
        restart(victim)
        for node in cluster.nodes:
            wait_until("it is allowed", lambda node=node: outcome(node, request) == repr([b"[]"]), 30)

    def test_a_script_that_crashes_its_node_or_gets_it_killed_is_blocked(self):
        cluster = self.start(Cluster(3, park=30_000))
        script = "for i = 1, ARGV[1] do end return redis.call(unpack(ARGV, 2))"
        cluster.leader().call("FUNCTION", "LOAD", f"#!lua name=lib\nredis.register_function('run', function(_, ARGV) {script} end)")
        for request in (("EVAL", script, 0, 0, *read("greedy")),
                        ("EVAL", script, 0, 3_000_000, *read("greedy")),  # In a later slice.
                        ("FCALL", "run", 0, 0, *read("segfault"))):
            cluster.wait_connected()
            leader, follower = cluster.leader(), cluster.followers()[0]
            self.assertRegex(outcome(follower, request), "UNCERTAIN|CRASHED")
            self.assertIs(leader, self.expect_one_victim(cluster, follower, request))

    def test_eval_and_evalsha_are_the_same_request(self):
        script = "return redis.call(unpack(ARGV))"
        forms = [("EVALSHA", hashlib.sha1(script.encode()).hexdigest().upper()), ("EVAL", script)]
        cluster = self.start(Cluster(3, park=30_000))
        cluster.leader().call("SCRIPT", "LOAD", script)
        for bug, (first, retry) in ("segfault", forms), ("assertion", forms[::-1]):
            cluster.wait_connected()
            leader, follower = cluster.leader(), cluster.followers()[0]
            self.crash_leader(leader, follower, (*first, 0, *read(bug)))
            self.assertIs(leader, self.expect_one_victim(cluster, follower, (*retry, 0, *read(bug))))
            self.assertIn("word", outcome(follower, (*retry, 0, *read("w"))))

    def test_kv_once_and_kv_txn_are_blocked_themselves(self):
        cluster = self.start(Cluster(3, park=30_000))
        cluster.leader().call("ACL", "SETUSER", "segfault", "on", "nopass", "~*", "+@all")
        for commands in ([("AUTH", "segfault", "any"), ("KV.ONCE", "client", 1, "INCR", "counter")],
                         [("KV.ONCE", "client", 2, "KV.TXN", "THEN", 1, 3, *read("segfault"))]):
            cluster.wait_connected()
            leader, follower = cluster.leader(), cluster.followers()[0]
            self.crash_leader(leader, follower, *commands)
            self.assertIs(leader, self.expect_one_victim(cluster, follower, *commands))

    def test_a_request_that_deadlocks_hangs_one_node(self):
        cluster = self.start(Cluster(3, park=30_000, election_timeout=3000))
        cluster.wait_connected()
        for node in cluster.followers():
            self.assertIn("CRASHED", outcome(node, read("deadlock")))
            self.assertIn("word", outcome(node, read("w")))

    def test_a_restarted_node_passes_on_a_notice_that_nobody_has(self):
        cluster = self.start(Cluster(3, park=30_000))
        leader, followers = cluster.leader(), cluster.followers()
        self.assertEqual("lost", outcome(leader, read("segfault")))
        for node in followers:
            node.kill()
        for node in followers:
            node.start()
        restart(leader)
        self.assertEqual(3, len(cluster.alive()))
        for node in followers:
            wait_until("it knows", lambda node=node: "request_blocked" in outcome(node, ["KV.DOCTOR"]), 30)
            self.assertIn("CRASHED", outcome(node, read("segfault")))

    def test_an_endless_read_hangs_one_node_and_a_slow_one_is_not_blocked(self):
        cluster = self.start(Cluster(3, park=30_000, election_timeout=3000))
        cluster.wait_connected()
        self.assertEqual(repr([b"[]"] * 2), outcome(cluster.followers()[0], read("sluggish"), read("sluggish")))
        followers = cluster.followers()
        for node in followers:
            self.assertIn("CRASHED", outcome(node, read("endless")))
        self.assertEqual(repr([b"[]"]), outcome(followers[0], read("sluggish")))

    def test_doctor_reports_a_request_that_hangs_a_data_shard(self):
        cluster = self.start(ShardedCluster(3, shards=2, park=30_000))
        cluster.run("MOVE", 0, 1)
        self.wait_shards_connected(cluster)
        origin = next(node for node in cluster.nodes if node is not cluster.shard_leader(1))
        self.enterContext(origin.client()).send(*read("deadlock"))
        self.finds(cluster, "request_blocked")
        self.assertEqual(3, len(cluster.alive()), "the finding waited for the watchdog")

    def test_a_search_that_has_crashed_in_one_shard_is_blocked_in_all(self):
        cluster = self.start(ShardedCluster(3, shards=3, split=[0], park=30_000))
        search = "FT.SEARCH", "index", "segfault"
        origin = cluster.followers()[0]
        origin.call("FT.CREATE", "index", "SCHEMA", "text", "TEXT")
        origin.call("FT.SEARCH", "index", "word", timeout=30)
        outcome(origin, search)
        wait_until("all shards know", lambda: len(cluster.alive()) == 2 and all(
            node.log().count("identical requests are blocked") >= 3 for node in cluster.alive()))
        for node in cluster.alive():
            self.assertIn("CRASHED", outcome(node, search))

    def test_requests_across_shards_crash_one_node(self):
        cluster = self.start(ShardedCluster(3, shards=2, split=[0], park=30_000, avoid_sick_nodes="no"))
        others = [f"key{i}" for i in range(8)]
        for key, commands in (("{a}1", lambda bad: [bad]),
                              ("{a}2", lambda bad: [*(["GET", key] for key in others), bad]),
                              ("{a}3", lambda bad: [["MULTI"], *(["GET", key] for key in others), bad, ["EXEC"]]),
                              ("{b}4", lambda bad: [["MULTI"], *(["GET", key] for key in others), bad, ["EXEC"]])):
            prepare(cluster.nodes[0], key)
            self.wait_shards_connected(cluster)
            leaders = {cluster.shard_leader(shard) for shard in cluster.shards()}
            origin = next(node for node in cluster.nodes if node not in leaders)
            self.expect_one_victim(cluster, origin, *commands(read("segfault", key)))

        cluster.wait_connected()
        wait_until("no shard blocks them", lambda: cluster.kvctl("debug", "unblock", "--yes").returncode == 0
                   and "request_blocked" not in cluster.kvctl("-o", "json", "doctor").stdout, 30, pause=1)


class Watchdog(Case):
    def test_a_hung_read_ends_the_leader_and_is_answered_by_the_next(self):
        cluster = Cluster(3, memory_limit="256mb", park=30_000)
        faults = {node: faultio.Faults(node) for node in cluster.nodes}
        for node, fault in faults.items():
            node.environment = fault.environment
        leader, follower = self.enterContext(cluster).leader(), cluster.followers()[0]
        for key in range(100):
            leader.call("SET", key, os.urandom(400_000))
        faults[leader].arm(faultio.READ, faultio.HANG)
        self.assertEqual(400_000, len(follower.call("GET", 0, timeout=60)))
        self.assertEqual(3, leader.wait_exit(30))
        self.assertIn("has not completed a read", leader.log())

    def test_a_blocked_event_loop_ends_with_its_stack(self):
        (node,) = self.start(Cluster(1)).nodes
        self.assertEqual("lost", outcome(node, read("deadlock")))
        node.wait_exit()
        self.assertRegex(node.log(), r"(?s)'main' has made no progress.*from the watchdog.*command: json.get.*bugs.so")

    def test_a_sample_may_interrupt_the_release_of_a_request(self):
        """The watchdog samples with SIGRTMIN + 1. Under ASan, a read of freed arguments ends the node."""
        (node,) = self.enterContext(Cluster(1)).nodes
        is_done = threading.Event()

        def sample():
            for _ in range(1_000_000):
                if is_done.wait(0.0001):
                    return
                node.process.send_signal(signal.SIGRTMIN + 1)

        sampler = threading.Thread(target=sample)
        sampler.start()
        self.addCleanup(sampler.join)
        self.addCleanup(is_done.set)
        many, large = ("EXISTS", *["k"] * 5000), ("EXISTS", "k", *["x" * 1000] * 100)
        transaction = [("MULTI",), large, many, ("EXEC",)]
        with node.client(60) as client:
            client.call("SET", "k", 1)
            for _ in range(200):
                self.assertEqual([5000, 1], client.pipeline([many, large]))
                self.assertEqual([[1, 5000], 1], client.pipeline([*transaction, large])[3:])
                client.send_raw(" ".join(many).encode() + b"\r\n")
                self.assertEqual(5000, client.read())

    def test_the_event_loop_does_not_wait_for_files(self):
        cluster = Cluster(1)
        (node,) = cluster.nodes
        files = {"aclfile": "user default on nopass ~* +@all\n", "config": "", "audit": "", "encryption-key-file": os.urandom(32).hex()}
        for option, text in files.items():
            node.options[option] = Path(cluster.directory, option)
            node.options[option].write_text(text)
        self.start(cluster)
        node.options["aclfile"].write_text(files["aclfile"] + "user added on nopass\n")
        markers = [Path(cluster.directory, option + ".hangs") for option in files]
        for marker in markers:
            marker.touch()

        node.process.send_signal(signal.SIGHUP)
        self.assertIn("within 30 s, so the users are unchanged", outcome(node, ["ACL", "LOAD"]))
        self.assertEqual([b"default"], node.call("ACL", "USERS"))
        for marker in markers:
            marker.unlink()
        wait_until("the reload ends", lambda: b"added" in node.call("ACL", "USERS"))
        wait_until("ACL LOAD works", lambda: "OK" in outcome(node, ["ACL", "LOAD"]))


class SlowAclFile(Case):
    USERS = "user default on nopass ~* +@all\n"

    def setUp(self):
        cluster = Cluster(1)
        (self.node,) = cluster.nodes
        self.path = self.node.options["aclfile"] = Path(cluster.directory, "users")
        self.path.write_text(self.USERS)
        self.start(cluster)
        self.path.write_text(self.USERS + "user old on nopass")
        self.path.with_suffix(".hangs").touch()

    def load(self):
        client = self.enterContext(self.node.client(60))
        client.id = client.call("CLIENT", "ID")
        client.send("ACL", "LOAD")
        wait_until("it has waited for a second", lambda: re.search(
            rb"wait=disk_read wait-ms=\d{4}", self.node.call("CLIENT", "LIST", "ID", client.id)))
        return client

    def finish(self, later):
        """The read that hangs still gets the old file."""
        self.path.unlink()
        self.path.write_text(self.USERS + later)
        self.path.with_suffix(".hangs").unlink()

    def test_each_call_gets_a_read_that_began_after_it(self):
        clients = [self.load() for _ in range(3)]
        self.assertIn("not allowed inside a transaction", outcome(self.node, ["MULTI"], ["ACL", "LOAD"], ["EXEC"]))
        self.finish("user new on nopass")
        self.assertEqual(["OK"] * 3, [client.read() for client in clients])
        self.assertEqual([b"default", b"new"], self.node.call("ACL", "USERS"))

    def test_the_read_of_a_closed_connection_is_not_applied(self):
        self.node.call("CLIENT", "KILL", "ID", self.load().id)
        self.finish("nonsense")
        self.assertIn("ERR aclfile", outcome(self.node, ["ACL", "LOAD"]))
        self.assertEqual([b"default"], self.node.call("ACL", "USERS"))

    def test_a_client_that_does_not_wait_for_the_reply_still_loads(self):
        self.load().close()
        self.finish("")
        wait_until("the user exists", lambda: b"old" in self.node.call("ACL", "USERS"))

    def test_a_shutdown_does_not_wait_for_the_file(self):
        self.load()
        self.node.process.terminate()
        self.assertEqual(0, self.node.wait_exit(20))


class Bundle(Case):
    def unpack(self, path):
        """Returns each member's entry with its files, by the member's name."""
        directory = Path(f"{path}.files")
        directory.mkdir()
        subprocess.run(["tar", "-xzf", path, "-C", directory], check=True, timeout=60)
        (top,) = directory.iterdir()
        return {row["name"]: row | {file.stem: json.loads(file.read_text()) for file in (top / row["directory"]).glob("*")}
                for row in json.loads((top / "bundle.json").read_text())["nodes"]}

    def test_it_has_the_crash_but_nothing_private_even_without_a_quorum(self):
        cluster = self.start(Cluster(3, cluster_token="918273645546", http_password="918273645546", slowlog_log_slower_than=0,
                                     zone="918273645546", sentinel_master="918273645546"))
        node = cluster.leader()
        outcome(node, read("segfault"))
        restart(node)
        cluster.leader()
        outcome(node, ["CLIENT", "SETNAME", "private"], ["FLUSHALL"], ["ACL", "SETUSER", "private", "on", ">private-password"],
                ["FT.CREATE", "private", "SCHEMA", "private", "TEXT"], ["HSET", "private", "private", "private"],
                ["EVAL", "return redis.error_reply('PRIVATE error')", 0])
        self.finds(cluster, "crashed")
        wait_until("the leader has sent its event", lambda: "FLUSHALL" in str(node.call("KV.OVERVIEW")).upper())

        for reachable, code in (3, 0), (1, 3):
            path = Path(cluster.directory, f"bundle{reachable}.tar.gz")
            self.assertEqual(code, cluster.kvctl("debug", "bundle", path, nodes=[node], timeout=60).returncode)
            text = gzip.decompress(path.read_bytes()).decode()
            self.assertEqual([], re.findall(r"(?i).*(?:private|918273645546|127\.0\.0\.1|/data).*", text))
            nodes = self.unpack(path)
            self.assertEqual(reachable, sum(row["reachable"] for row in nodes.values()))
            own = nodes[node.name]
            self.assertIn("command: json.get", own["exits"][0]["report"])
            self.assertIn("crashed", [finding["code"] for finding in own["doctor"]["findings"]])
            events = {event["kind"]: event["text"] for event in own["events"]}
            self.assertRegex(events["leader"], "leads in term")
            self.assertEqual("(redacted)", events["flush"])
            self.assertRegex(own["options"]["max-inflight"], r"^\d+mb$")
            self.assertEqual("0", own["options"]["slowlog-log-slower-than"])
            self.assertTrue(own["info"]["used_memory"] and own["disk"]["files"] and own["shards"])
            self.assertIn("File exists", cluster.kvctl("debug", "bundle", path, timeout=60).stderr)
            for other in set(cluster.nodes) - {node}:
                other.kill()

    def test_it_goes_to_a_pipe_and_leaves_no_partial_file(self):
        cluster = self.start(Cluster(1))
        node = cluster.leader()
        path = Path(cluster.directory, "bundle.tar.gz")

        def shell(line):
            kvctl = f"{harness.BIN}/kvctl --nodes {node.host}:{node.client_port} debug bundle"
            return subprocess.run(["bash", "-o", "pipefail", "-c", line.format(kvctl=kvctl, path=path)],
                                  capture_output=True, text=True, timeout=60, check=False)

        result = shell("ulimit -f 1; {kvctl} {path}")
        self.assertEqual(1, result.returncode)
        self.assertIn("File too large", result.stderr)
        self.assertFalse(path.exists())
        self.assertEqual(1, shell("{kvctl} - >/dev/full").returncode)
        self.assertEqual(2, shell("{kvctl} -o json -").returncode)

        self.assertEqual(0, shell("{kvctl} - | cat >{path}").returncode)
        self.assertTrue(gzip.decompress(path.read_bytes()))
        self.assertTrue(self.unpack(path)[node.name]["info"])

    def test_a_denied_or_partial_job_fails_with_its_reason(self):
        cluster = self.start(Cluster(3))
        cluster.leader().call("ACL", "SETUSER", "app", "on", ">password", "+@all", "-kv.disk")
        wait_until("all nodes have the user", lambda: all(b"app" in node.call("ACL", "USERS") for node in cluster.nodes))
        path = Path(cluster.directory, "bundle.tar.gz")
        result = cluster.kvctl("--user", "app", "--pass", "password", "debug", "bundle", path)
        self.assertEqual(1, result.returncode)
        self.assertRegex(result.stderr, "(?s)'disk' is left out: NOPERM.*incomplete")
        self.assertTrue(self.unpack(path)[cluster.nodes[0].name]["info"])

        cluster.nodes[0].kill()
        result = cluster.kvctl("--user", "app", "--pass", "wrong", "debug", "bundle", path)
        self.assertEqual(1, result.returncode)
        self.assertIn("no node accepts kvctl: WRONGPASS", result.stderr)
        self.assertEqual(3, cluster.kvctl("debug", "unblock", "--yes").returncode)


if __name__ == "__main__":
    harness.main()
