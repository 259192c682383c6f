#!/usr/bin/env python3
"""Members come and go under load: nothing that was acknowledged is lost."""

import os
import shutil
import subprocess
import unittest

import harness
from harness import SMALL, Cluster
from history import Load


class Members(unittest.TestCase):
    def replace_machine(self, cluster, old, name):
        """A new node comes, then the old one goes."""
        new = cluster.joiner(name).start()
        cluster.member("ADD", name, f"{new.host}:{new.peer_port}")
        roles = cluster.members()
        cluster.wait_members(**{**roles, name: "voter"})
        new.wait_serving()
        cluster.member("REMOVE", old.name)
        self.assertEqual(0, old.wait_exit(30), old.log_tail())
        self.assertIn("REMOVED", os.listdir(old.data))
        return new

    def test_all_machines_are_replaced_under_load(self):
        with Cluster(**SMALL) as cluster:
            serving = list(cluster.nodes)
            first = list(cluster.nodes)
            with Load(serving) as load:
                for number in (4, 5, 6):
                    load.wait_ok(100)
                    leader = cluster.leader()
                    old = leader if leader in first else first[0]
                    first.remove(old)
                    serving[serving.index(old)] = self.replace_machine(cluster, old, f"node{number}")
                load.wait_ok(200)
                cluster.wait_members(node4="voter", node5="voter", node6="voter")
                load.check(serving, ok_min=800)

    def expect_maps(self, cluster):
        """What Redis Cluster and Sentinel clients are told, by every node, follows within a second."""
        count = len(cluster.members())

        def follow():
            for node in cluster.alive():
                with harness.Client(node.cluster_client_port) as client:
                    if client.call("CLUSTER", "NODES").count(b"\n") != count:
                        return False
                if len(node.call("SENTINEL", "SENTINELS", "mymaster")) != count - 1:
                    return False
            return True
        harness.wait_until(f"the maps have {count} nodes", follow, 1)

    def test_one_becomes_three_and_one_again(self):
        with Cluster(1, **SMALL) as cluster:
            first = cluster.nodes[0]
            first.call("SET", "k", "v")
            for number in (2, 3):
                new = cluster.joiner(f"node{number}").start()
                cluster.member("ADD", new.name, f"{new.host}:{new.peer_port}")
                cluster.wait_members(**{f"node{n}": "voter" for n in range(1, number + 1)})
                self.assertEqual(b"v", new.wait_serving().call("GET", "k"))
                self.expect_maps(cluster)
            for number in (3, 1):
                gone = cluster.nodes[number - 1]
                cluster.member("REMOVE", gone.name)
                self.assertEqual(0, gone.wait_exit(), gone.log_tail())
                self.expect_maps(cluster)
            self.assertEqual(b"v", cluster.nodes[1].wait_serving().call("GET", "k"))
            # Who was removed does not come back as who it was.
            self.assertEqual(0, first.start().wait_exit())
            self.assertIn("node1 was removed from its cluster", first.log())

    def test_a_lost_disk(self):
        with Cluster(**SMALL) as cluster:
            lost = cluster.followers()[0]
            cluster.leader().call("SET", "k", "v")
            lost.kill()
            shutil.rmtree(lost.data)
            # As the service manager starts it again: the others refuse it, and say what to do.
            lost.start()
            harness.wait_until("the others refuse it", lambda: "kvctl member replace" in lost.log())
            lost.kill()
            shutil.rmtree(lost.data)
            cluster.member("REPLACE", lost.name)
            lost.options["join"] = ",".join(f"{node.host}:{node.client_port}" for node in cluster.alive())
            lost.start()
            cluster.wait_members(**{node.name: "voter" for node in cluster.nodes})
            self.assertEqual(b"v", lost.wait_serving().call("GET", "k"))

    def test_another_address_outlives_everybody(self):
        with Cluster(**SMALL) as cluster:
            moved, other = cluster.followers()
            cluster.leader().call("SET", "k", "v")
            moved.terminate()
            moved.peer_port = harness.free_port()
            moved.start().wait_serving()
            # Unlike KV.MEMBER, kvctl waits until the change is committed.
            done = cluster.kvctl("member", "address", moved.name, f"{moved.host}:{moved.peer_port}")
            self.assertEqual(0, done.returncode, done.stderr)
            cluster.wait_converged()
            harness.wait_until("all know it", lambda: all(
                f":{moved.peer_port}".encode() in node.call("KV.MEMBERS")[cluster.nodes.index(moved)][2]
                for node in cluster.nodes))
            # Nobody is left who could tell another one by word of mouth.
            for node in cluster.nodes:
                node.kill()
            moved.start()
            other.start()
            self.assertEqual(b"v", other.wait_serving().call("GET", "k"))

    def test_the_last_node_goes_on_alone_and_gets_others(self):
        with Cluster(**SMALL) as cluster:
            last = cluster.followers()[0]
            cluster.leader().call("SET", "k", "v")
            cluster.wait_converged()
            for node in cluster.nodes:
                node.kill()
            done = subprocess.run([os.path.join(harness.BIN, "kvnode"), "recover", "--force", "--data", last.data],
                                  input=f"writes that {last.name} does not have are lost\n", text=True, timeout=20,
                                  capture_output=True, check=False, env=harness.clean_environment())
            self.assertEqual(0, done.returncode, done.stderr)
            last.start().wait_serving()
            for name in ("new1", "new2"):
                new = cluster.joiner(name).start()
                cluster.member("ADD", name, f"{new.host}:{new.peer_port}")
                cluster.wait_members(**{**cluster.members(), name: "voter"})
            self.assertEqual(b"v", new.wait_serving().call("GET", "k"))


if __name__ == "__main__":
    harness.main()
