#!/usr/bin/env python3
"""Real processes: scripts and functions through every node, while they run for ever and while the leader is killed."""

import concurrent.futures
import os
import threading
import time
import unittest

import harness
from harness import Cluster, ReplyError

PATIENCE = 60  # seconds
# It keeps `a`, the length of `log` and `b` equal. With ARGV[2] it is long, and pauses between its writes.
STEP = """
local n = redis.call('incr', 'a')
redis.call('rpush', 'log', ARGV[1])
for _ = 1, ARGV[2] do end
redis.call('set', 'b', n)
return n
"""
LOOK = "return {redis.call('get', 'a') or '0', redis.call('get', 'b') or '0', redis.call('llen', 'log') .. ''}"
LIBRARY = "#!lua name=counter\nredis.register_function('bump', function(keys) return redis.call('incr', keys[1]) end)"


def long_commands(node):
    return int(node.call("INFO").split(b"long_commands:")[1].split()[0])


class Scripts(unittest.TestCase):
    def test_what_was_loaded_is_there_through_any_node_after_failover_restart_and_restore(self):
        with Cluster(park=30000) as cluster:
            first, second = cluster.followers()
            sha = first.call("SCRIPT", "LOAD", "return redis.call('incr', KEYS[1])")
            self.assertEqual(b"counter", second.call("FUNCTION", "LOAD", LIBRARY))
            cluster.leader().kill()
            for count, node in enumerate((first, second)):
                self.assertEqual(2 * count + 1, node.call("EVALSHA", sha, 1, "n", timeout=PATIENCE))
                self.assertEqual(2 * count + 2, node.call("FCALL", "bump", 1, "n"))
            first.kill()
            second.kill()
            for node in cluster.nodes:
                node.start()
            cluster.wait_converged()
            self.assertEqual([5, 6, 7], [node.call("EVALSHA", sha, 1, "n") for node in cluster.nodes])

            backup = os.path.join(cluster.directory, "backup")
            self.assertEqual(0, cluster.kvctl("backup", "save", backup).returncode)
            with Cluster(count=1, start=False) as restored:
                node = restored.nodes[0]
                done = restored.kvctl("backup", "restore", backup, "--data", node.data, "--name", node.name,
                                      "--cluster", f"{node.name}=127.0.0.1:{node.peer_port}")
                self.assertEqual(0, done.returncode, done.stderr)
                restored.start()
                self.assertEqual([8, 9], [node.call("EVALSHA", sha, 1, "n"), node.call("FCALL", "bump", 1, "n")])

    def test_a_script_without_end_costs_neither_leadership_nor_the_answers_of_others(self):
        endless = ("while true do end",
                   "while true do pcall(function() while true do end end) end",
                   "return ('a'):rep(40):find(('a*'):rep(40) .. 'b')",
                   "local a = ('x'):rep(2e6) while true do local _ = a < a end")
        with concurrent.futures.ThreadPoolExecutor(8) as pool, Cluster(script_time_limit=600000) as cluster:
            leader, (first, second) = cluster.leader(), cluster.followers()
            term = leader.status()["term"]
            calls = [pool.submit(first.call, "EVAL", "redis.call('set', KEYS[1], 1) " + text, 1, f"k{at}",
                                 timeout=PATIENCE) for at, text in enumerate(endless)]
            harness.wait_until("the scripts", lambda: long_commands(leader) == len(endless), PATIENCE)
            count, until = 0, time.monotonic() + 3  # three election timeouts
            while time.monotonic() < until:
                count += 1
                self.assertEqual(count, second.call("EVAL", "return redis.call('incr', 'n')", 0))
                self.assertEqual(0, first.call("EXISTS", "k0", "k1", "k2", "k3"))
            self.assertEqual(term, leader.status()["term"])
            self.assertEqual("OK", second.call("SCRIPT", "KILL"))
            for call in calls:
                self.assertRegex(str(call.exception()), "killed by user")

            leader.call("CONFIG", "SET", "script-time-limit", 200)
            with self.assertRaisesRegex(ReplyError, r"TOOBIG .* 200 ms \(script-time-limit\)"):
                second.call("EVAL", "redis.call('set', 'k0', 1) while true do end", 0)
            self.assertIn(f"a script was ended by script-time-limit: eval redis.call('set', 'k0', 1) while true do end, "
                          f"from a client of {second.name}", leader.log())
            self.assertEqual([b"n"], first.call("KEYS", "*"))

    def test_scripts_without_end_in_transactions_take_turns_with_everybody_else(self):
        def endless(node):
            with node.client(PATIENCE) as client:
                return client.pipeline([("MULTI",), ("EVAL", "while true do end", 0), ("EXEC",)])[-1]

        with concurrent.futures.ThreadPoolExecutor(6) as pool, Cluster(script_time_limit=600000) as cluster:
            leader, follower = cluster.leader(), cluster.followers()[0]
            term = leader.status()["term"]
            calls = [pool.submit(endless, follower) for _ in range(6)]
            harness.wait_until("the scripts", lambda: long_commands(leader) == len(calls), PATIENCE)
            count, until = 0, time.monotonic() + 1  # an election timeout
            while count <= 20 or time.monotonic() < until:
                count = follower.call("INCR", "n", timeout=PATIENCE)
            self.assertFalse(any(call.done() for call in calls))
            leader.call("CONFIG", "SET", "script-time-limit", 200)
            self.assertEqual(["EXECABORT"] * 6, [call.result().code for call in calls])
            self.assertEqual(term, leader.status()["term"])

    def test_a_script_that_loses_its_leader_runs_once_at_the_next_one(self):
        script = "redis.call('incr', 'runs') while redis.call('info', 'server'):find(ARGV[1], 1, true) do end return 7"
        with concurrent.futures.ThreadPoolExecutor(1) as pool, Cluster(park=30000, script_time_limit=600000) as cluster:
            leader, follower = cluster.leader(), cluster.followers()[0]
            run_id = leader.call("INFO", "server").split(b"run_id:")[1].split()[0]
            call = pool.submit(follower.call, "EVAL", script, 0, run_id, timeout=PATIENCE)
            harness.wait_until("the script", lambda: long_commands(leader) == 1, PATIENCE)
            self.assertEqual(0, cluster.kvctl("leader", "transfer", follower.name).returncode)
            self.assertEqual(7, call.result())
            self.assertEqual(b"1", follower.call("GET", "runs"))

    def step(self, node, name, sha, outcomes, enough):
        with node.client(PATIENCE) as client:
            while not enough.is_set():
                mark = f"{name}-{len(outcomes)}".encode()
                try:
                    client.call("EVALSHA", sha, 0, mark, 2000000 if name.endswith("long") else 0)
                    outcomes.append((mark, "done"))
                except ReplyError as error:
                    self.assertIn(error.code, ("UNCERTAIN", "CLUSTERDOWN"))
                    outcomes.append((mark, error.code))
                self.assertEqual(1, len(set(client.call("EVAL_RO", LOOK, 0))))

    def test_each_script_happens_wholly_and_once_or_not_at_all_when_the_leader_is_killed(self):
        enough = threading.Event()
        outcomes = {name: [] for name in ("a", "b", "c-long", "d-long")}

        def wait_for_each():
            goals = {name: len(own) + 5 for name, own in outcomes.items()}
            harness.wait_until("more scripts", lambda: any(worker.done() for worker in workers) or all(
                len(outcomes[name]) >= goal for name, goal in goals.items()), PATIENCE)

        with concurrent.futures.ThreadPoolExecutor(4) as pool, Cluster(park=30000) as cluster:
            leader, followers = cluster.leader(), cluster.followers()
            sha = leader.call("SCRIPT", "LOAD", STEP)
            workers = [pool.submit(self.step, followers[at % 2], name, sha, own, enough)
                       for at, (name, own) in enumerate(outcomes.items())]
            try:
                wait_for_each()
                leader.kill()
                wait_for_each()
            finally:
                enough.set()
            for worker in workers:
                worker.result()
            logged = followers[0].call("LRANGE", "log", 0, -1)
            self.assertEqual(len(logged), len(set(logged)))
            for mark, outcome in sum(outcomes.values(), []):
                if outcome != "UNCERTAIN":
                    self.assertEqual(outcome == "done", mark in logged, mark)
            leader.start()
            cluster.wait_converged()

    def test_the_debugger_of_redis_cli_runs_nothing(self):
        with Cluster() as cluster:
            for node in cluster.nodes:
                with node.client(PATIENCE) as client:
                    replies = client.pipeline([("SET", "k", 1), ("SCRIPT", "DEBUG", "yes"),
                                               ("EVAL", "return redis.call('del', 'k')", 0),
                                               ("SCRIPT", "DEBUG", "no"), ("EVAL", "return redis.call('get', 'k')", 0)])
                self.assertIn("there is no debugger", str(replies[2]))
                self.assertEqual(["OK", b"1"], replies[3:])

    def test_what_a_script_publishes_reaches_the_listeners_of_all_nodes_after_its_writes(self):
        with Cluster() as cluster:
            listeners = [node.client(PATIENCE) for node in cluster.nodes]
            for listener in listeners:
                listener.call("SUBSCRIBE", "news")
            cluster.followers()[0].call("EVAL", "redis.call('publish', 'news', 'k') redis.call('set', 'k', 1)", 0)
            for node, listener in zip(cluster.nodes, listeners):
                with listener:
                    self.assertEqual([b"message", b"news", b"k"], listener.read())
                    self.assertEqual(b"1", node.call("GET", "k"))


if __name__ == "__main__":
    harness.main()
