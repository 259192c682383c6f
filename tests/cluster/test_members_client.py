#!/usr/bin/env python3
"""Members come and go, as who runs the cluster and who uses it see it: kvctl, and clients that never notice."""

import json
import os
import shutil
import subprocess
import unittest

import harness
from harness import SMALL, Cluster
from test_client_library import build

DONE, REFUSED, USAGE, NO_ANSWER, UNKNOWN = range(5)


class MembersClient(unittest.TestCase):
    def ctl(self, cluster, *arguments, code=DONE, **more):
        done = cluster.kvctl("member", *arguments, nodes=cluster.alive(), timeout=60, **more)
        self.assertEqual(code, done.returncode, f"{arguments}: {done.stdout}{done.stderr}")
        return done

    def error(self, cluster, *arguments, code=REFUSED):
        return json.loads(self.ctl(cluster, "-o", "json", *arguments, code=code).stderr)["error"]["code"]

    def address(self, node):
        return f"{node.host}:{node.peer_port}"

    def roles(self, cluster):
        status = json.loads(cluster.kvctl("-o", "json", "status", nodes=cluster.alive()).stdout)
        return {node["name"]: node["role"] for node in status["nodes"]}

    def test_clients_never_notice_that_all_nodes_are_replaced(self):
        program = build("tests/cluster/async_load.c")
        # A busy machine may take its time to let clients go.
        with Cluster(drain=4000, **SMALL) as cluster:
            first = list(cluster.nodes)
            # One client that waits and one with a loop, which were told of the first nodes alone.
            addresses = ",".join(f"{node.host}:{node.client_port}" for node in first)
            load = subprocess.Popen([program, addresses, str(20 * harness.SLOW), "counter"], stdout=subprocess.PIPE,
                                    text=True, env=harness.clean_environment())
            with subprocess.Popen([os.path.join(harness.BIN, "kvctl"), "--nodes", addresses, "shell"],
                                  stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                                  env=harness.clean_environment()) as client:
                count = 0

                def use():
                    nonlocal count
                    for _ in range(20):
                        count += 1
                        client.stdin.write("incr k\n")
                        client.stdin.flush()
                        self.assertEqual(f"{count}\n", client.stdout.readline())

                for number, old in enumerate(first, 4):
                    use()
                    new = cluster.joiner(f"node{number}").start()
                    self.ctl(cluster, "add", new.name, self.address(new), "--wait")
                    use()
                    self.ctl(cluster, "remove", old.name)
                    self.assertEqual(0, old.wait_exit(), old.log_tail())
                    use()
                client.stdin.close()
                self.assertEqual("", client.stdout.read())
            result = json.loads(load.communicate(timeout=60 * harness.SLOW)[0])
            for kind in ("unknown", "refused", "timeout", "failed", "backwards"):
                self.assertEqual(0, result[kind], result)
            self.assertEqual(result["ok"], result["final"], result)
            self.assertEqual({"node4", "node5", "node6"}, set(self.roles(cluster)))

    def test_a_learner_and_a_lost_disk(self):
        with Cluster(**SMALL) as cluster:
            learner = cluster.joiner("node4")
            added = ("add", "node4", self.address(learner), "--learner")
            self.assertIn("nothing was changed", self.ctl(cluster, *added, "--dry-run").stdout)
            self.ctl(cluster, "add", "Node4", self.address(learner))  # a slip, which the next line corrects
            self.assertIn("--name node4", self.ctl(cluster, *added).stdout)
            listed = json.loads(self.ctl(cluster, "-o", "json", "list").stdout)
            self.assertEqual(["node1", "node2", "node3"], sorted(member["name"] for member in listed["members"]))
            self.assertEqual(["node4"], [member["name"] for member in listed["expected"]])
            self.assertEqual("pending", self.error(cluster, *added, "--wait", "--timeout", "300", code=UNKNOWN))
            learner.start()
            self.ctl(cluster, *added, "--wait")
            harness.wait_until("it says so itself", lambda: self.roles(cluster)["node4"] == "learner", 2)
            self.ctl(cluster, "promote", "node4")
            harness.wait_until("it says so itself", lambda: self.roles(cluster)["node4"] == "follower", 2)

            lost = cluster.followers()[0]
            self.assertEqual("alive", self.error(cluster, "replace", lost.name))
            self.assertEqual("name_used", self.error(cluster, "add", lost.name, "127.0.0.1:1"))
            self.assertEqual("not_found", self.error(cluster, "remove", "nobody"))
            lost.kill()
            shutil.rmtree(lost.data)
            lost.options["join"] = ",".join(f"{node.host}:{node.client_port}" for node in cluster.alive())
            harness.wait_until("it is missed", lambda: self.roles(cluster)[lost.name] == "down")
            self.ctl(cluster, "replace", lost.name)
            lost.start()
            harness.wait_until("another one votes instead", lambda: self.roles(cluster).get(lost.name) == "follower")


if __name__ == "__main__":
    harness.main()
