#!/usr/bin/env python3
"""Nodes that come up, whatever else is not there yet; and clusters that say what is wrong."""

import json
import os
import select
import signal
import socket
import unittest

import harness
from harness import EXIT_CLEAN, EXIT_CONFIG, Client, Cluster, Node, wait_until
from names import Names


def has_ipv6():
    try:
        with socket.create_server(("::1", 0), family=socket.AF_INET6):
            return True
    except OSError:
        return False


def wait_log(node, *words, seconds=20):
    """The first line of the node's log with all these words."""
    def find():
        return next((line for line in node.log().splitlines() if all(word in line for word in words)), None)
    return wait_until(f"{node.name} says {words}", find, seconds)


class Alone(unittest.TestCase):
    def setUp(self):
        self.directory = harness.work_directory()
        self.names = Names(self.directory)
        self.node = Node("node1", self.directory, {}, environment=self.names.environment)

    def tearDown(self):
        self.node.kill()

    def wait_waiting(self):
        """It waits for a name that nobody knows."""
        if os.path.exists(self.node.log_path):
            os.unlink(self.node.log_path)
        self.names.set(own=[])
        self.node.start({"peer": f"own:{self.node.peer_port}"})
        return wait_log(self.node, " warn ", "cannot resolve 'own'", "waits until that changes")

    def test_own_name_that_becomes_known_later_is_waited_for(self):
        self.wait_waiting()
        self.names.set(own=["127.0.0.1"])
        self.node.wait_serving()
        wait_log(self.node, "all listeners are open after")

    def test_address_that_comes_later_is_waited_for(self):
        self.names.set(own=["203.0.113.7"])  # of no machine
        self.node.start({"http": f"own:{self.node.http_port}"})
        wait_log(self.node, "'own' is not an address of this machine (203.0.113.7)")
        self.names.set(own=["127.0.0.1"])
        self.node.wait_serving()

    def test_a_pipe_is_read_whole_or_rejected(self):
        pipe = os.path.join(self.directory, "pipe")
        os.mkfifo(pipe)
        self.node.start({"aclfile": pipe})
        self.assertEqual(EXIT_CONFIG, self.node.wait_exit(20))
        wait_log(self.node, "aclfile", "the pipe is empty")

        with open(pipe, "r+b", buffering=0) as writer:
            writer.write(b"log-level = info\n")
            self.node.start({"config": pipe})
            wait_until("the node has read the first line", lambda: not select.select([writer], [], [], 0)[0])
            writer.write(b"max-connections = 77\n")
        self.node.wait_serving()
        self.assertEqual(b"77", self.node.call("CONFIG", "GET", "max-connections")[1])

    def test_users_from_a_pipe_apply(self):
        pipe = os.path.join(self.directory, "pipe")
        os.mkfifo(pipe)
        with open(pipe, "r+b", buffering=0) as writer:
            writer.write(b"user app on nopass ~* +@all\n")
            self.node.start({"aclfile": pipe})
            wait_until("the node has read the line", lambda: not select.select([writer], [], [], 0)[0])
        self.node.wait_serving()
        self.assertIn(b"app", self.node.call("ACL", "USERS"))

        self.node.process.send_signal(signal.SIGHUP)
        wait_log(self.node, "options read again, but the users are unchanged")
        self.assertIn(b"app", self.node.call("ACL", "USERS"))

    def test_a_signal_ends_the_wait(self):
        for number in (signal.SIGTERM, signal.SIGINT):
            with self.subTest(number=number):
                self.wait_waiting()
                self.node.process.send_signal(number)
                self.assertEqual(EXIT_CLEAN, self.node.wait_exit(5))

    def test_hangup_during_the_start_is_served_after_it(self):
        self.wait_waiting()
        self.node.process.send_signal(signal.SIGHUP)
        self.names.set(own=["127.0.0.1"])
        self.node.wait_serving()
        wait_log(self.node, "options read again")

    def test_first_process_of_a_container_can_be_stopped_during_its_start(self):
        if not harness.is_root() or not harness.run_quiet("unshare", "--pid", "--fork", "true"):
            self.skipTest("needs root to make a namespace")
        self.node.prefix = ["unshare", "--pid", "--fork", "--kill-child"]
        self.wait_waiting()
        with open(f"/proc/{self.node.process.pid}/task/{self.node.process.pid}/children", encoding="ascii") as file:
            os.kill(int(file.read()), signal.SIGTERM)
        self.assertEqual(EXIT_CLEAN, self.node.wait_exit(5))

    def test_every_address_of_a_name_is_listened_on(self):
        second = "::1" if has_ipv6() else "127.0.0.2"
        self.names.set(own=["127.0.0.1", second, "127.0.0.1"])
        node = self.node
        ports = {"client": node.client_port, "cluster-client": node.cluster_client_port, "peer": node.peer_port,
                 "http": node.http_port}
        node.start({name: f"own:{port}" for name, port in ports.items()}).wait_serving()
        for port in ports.values():
            for address in ("127.0.0.1", second):
                socket.create_connection((address, port), timeout=5).close()
        with Client(node.client_port, host=second) as client:
            self.assertEqual("PONG", client.call("PING"))

    def test_several_addresses_share_one_free_port(self):
        self.names.set(own=["127.0.0.1", "127.0.0.2"])
        self.node.start({"client": "own:0"})
        wait_log(self.node, " warn ", "client: 'own' resolves to a loopback address")
        port = int(wait_log(self.node, "ready: ").split("clients on own:")[1].split(",")[0])
        for address in ("127.0.0.1", "127.0.0.2"):
            with Client(port, host=address) as client:
                self.assertEqual("PONG", client.call("PING"))

    def test_address_that_the_machine_lacks_is_left_out(self):
        self.names.set(own=["203.0.113.7", "127.0.0.1"])
        self.node.start({"client": f"own:{self.node.client_port}"}).wait_serving()
        wait_log(self.node, " warn ", "203.0.113.7, which this machine does not have")

    def test_port_taken_on_one_of_several_addresses_stops_the_start(self):
        self.names.set(own=["127.0.0.1", "127.0.0.2"])
        with socket.create_server(("127.0.0.2", self.node.client_port)):
            self.node.start({"client": f"own:{self.node.client_port}"})
            self.assertEqual(EXIT_CONFIG, self.node.wait_exit())
        self.assertIn(f"client: 127.0.0.2:{self.node.client_port} is in use by another program", self.node.log())


class Lists(unittest.TestCase):
    """Option `cluster` beside a directory that is there already."""

    def refused(self, node, *words):
        node.start()
        self.assertEqual(EXIT_CONFIG, node.wait_exit(), node.log_tail())
        line = node.log().splitlines()[-1]
        for word in words:
            self.assertIn(word, line)

    def test_node_that_was_started_alone_does_not_go_on_alone_beside_its_cluster(self):
        with Cluster(start=False) as cluster:
            node = cluster.nodes[0]
            members = node.options.pop("cluster")
            node.start().wait_serving()
            node.call("SET", "a", "1")
            self.assertEqual(EXIT_CLEAN, node.terminate())
            node.options["cluster"] = members
            self.refused(node, "lists node1, node2, node3", "created by node1 alone", "backup")
            del node.options["cluster"]
            self.assertEqual(b"1", node.start().wait_serving().call("GET", "a"))

    def test_list_of_another_cluster_is_refused_and_a_missing_one_is_not(self):
        with Cluster() as cluster:
            node = cluster.nodes[0]
            self.assertEqual(EXIT_CLEAN, node.terminate())
            members = node.options["cluster"]
            node.options["cluster"] = members.replace("node3=", "node4=")
            self.refused(node, "lists node1, node2, node4", "began with node1, node2, node3")
            del node.options["cluster"]
            node.start().wait_serving()

    def test_members_may_move(self):
        """To other ports, which only the new lists name; then one of them without a word to the others."""
        with Cluster() as cluster:
            cluster.nodes[0].call("SET", "a", "1")
            for node in cluster.nodes:
                self.assertEqual(EXIT_CLEAN, node.terminate())
                node.peer_port = harness.free_port()
            members = ",".join(f"{node.name}=127.0.0.1:{node.peer_port}" for node in cluster.nodes)
            for node in cluster.nodes:
                node.options["cluster"] = members
                node.start()
            for node in cluster.nodes:
                self.assertEqual(b"1", node.wait_serving().call("GET", "a"))
            moved = cluster.nodes[2]
            self.assertEqual(EXIT_CLEAN, moved.terminate())
            known, moved.peer_port = moved.peer_port, harness.free_port()
            moved.start().wait_serving()
            for node in cluster.nodes[:2]:
                wait_log(node, " warn ", f"node3 is at 127.0.0.1:{moved.peer_port}, not at 127.0.0.1:{known}")
            wait_log(moved, " warn ", f"know this one at 127.0.0.1:{known}", f"is at 127.0.0.1:{moved.peer_port}")


class Outage(unittest.TestCase):
    def test_cluster_that_cannot_form_says_who_is_missing_and_why(self):
        with Cluster(start=False) as cluster:
            node, refusing, unknown = cluster.nodes
            names = Names(cluster.directory)
            names.set(typo=[])
            node.environment = names.environment
            node.options["cluster"] = node.options["cluster"].replace(
                f"node3=127.0.0.1:{unknown.peer_port}", f"node3=typo:{unknown.peer_port}")
            node.start()
            line = wait_log(node, " warn ", "no leader, nothing is served: 1 of 3 nodes reachable, 2 needed")
            self.assertIn(f"node2 is missing for 5 s: 127.0.0.1:{refusing.peer_port}: connection refused", line)
            self.assertIn(f"node3 is missing for 5 s: typo:{unknown.peer_port}: temporary failure", line)
            status, reason = node.http("/readyz")
            self.assertEqual((503, b"no leader is known: 1 of 3 nodes reachable, 2 needed\n"), (status, reason))
            facts = json.loads(node.http("/status")[1])
            self.assertEqual((3, 1, 2), (facts["members"], facts["in_reach"], facts["needed"]))
            self.assertEqual(["node2", "node3"], [missing["name"] for missing in facts["missing"]])
            self.assertIn("connection refused", facts["missing"][0]["why"])
            self.assertIn("node2 is missing", facts["health"])
            # Of another cluster, since its list is another one.
            refusing.start()
            wait_log(node, " warn ", "node2 is missing", "it belongs to another cluster")
            self.assertLess(node.log().count("no leader"), 6)

    def test_lost_majority_is_told_and_its_return_too(self):
        with Cluster() as cluster:
            leader = cluster.leader()
            others = cluster.followers()
            for node in others:
                node.kill()
            line = wait_log(leader, " warn ", "no leader, nothing is served: 1 of 3 nodes reachable, 2 needed")
            for node in others:
                self.assertIn(f"{node.name} is missing for", line)
            health = [row for row in cluster.kvctl("status").stdout.splitlines() if row.startswith(leader.name)]
            self.assertIn("1 of 3 nodes reachable", health[0])
            others[0].start().wait_serving()
            wait_log(leader, " warn ", "there is a leader again after")
            wait_log(leader, " warn ", "2 of 3 nodes reachable, 2 needed", f"{others[1].name} is missing for")
            others[1].start().wait_serving()
            wait_log(leader, " warn ", "all nodes are reachable again after")


class Addresses(unittest.TestCase):
    def test_members_are_dialled_at_each_address_of_their_name(self):
        with Cluster(start=False) as cluster:
            names = Names(cluster.directory)
            names.set(other=["127.0.0.2", "127.0.0.1"])  # Nobody listens on the first one.
            members = ",".join(f"{node.name}=other:{node.peer_port}" for node in cluster.nodes)
            for node in cluster.nodes:
                node.environment = names.environment
                node.options["cluster"] = members
            cluster.start()

    def test_a_member_is_reached_while_its_dns_record_is_stale(self):
        with Cluster(start=False) as cluster:
            names = Names(cluster.directory)
            names.set(**{node.name: ["127.0.0.1"] for node in cluster.nodes})
            members = ",".join(f"{node.name}={node.name}:{node.peer_port}" for node in cluster.nodes)
            for node in cluster.nodes:
                node.environment = names.environment
                node.options["cluster"] = members
            cluster.start()
            restarted = cluster.nodes[2]
            for cached in (["127.0.0.2"], []):  # The previous address, or a cached failure.
                names.set(node3=cached)
                self.assertEqual(EXIT_CLEAN, restarted.terminate())
                restarted.start().wait_serving(60)

            # Without a quorum of the others, only the record tells the member from a copy.
            cluster.nodes[0].kill()
            restarted.kill()
            restarted.start()
            wait_log(cluster.nodes[1], "too few other voters", "wait for DNS")
            names.set(node2=["127.0.0.1"], node3=["127.0.0.1"])
            restarted.wait_serving(60)


if __name__ == "__main__":
    harness.main()
