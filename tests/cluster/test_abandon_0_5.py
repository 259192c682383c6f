#!/usr/bin/env python3
"""Running writes finish and waiting ones are shed while release 0.5 leads one of their shards."""

import os
import select
import socket
import unittest

import harness
import test_upgrade_0_3
from harness import wait_until
from sharding import PATIENT, ShardedCluster
from test_abandon import LIBRARY, leave_running_write
from test_upgrade import build_release

RELEASE_0_5 = os.path.join(harness.TOP, "build/release-0.5/bin")


class Mixed(unittest.TestCase):
    """Shard 0 has the key c, and shard 1 has p."""

    lead = test_upgrade_0_3.Sharded.lead

    @classmethod
    def setUpClass(cls):
        build_release("release-0.5")
        cls.cluster = cls.enterClassContext(ShardedCluster(3, shards=2, split=[0], start=False, **PATIENT))
        cls.new, _, cls.old = cls.cluster.nodes
        cls.old.bin = RELEASE_0_5
        cls.cluster.start()
        cls.new.call("FUNCTION", "LOAD", LIBRARY, timeout=60)

    def test_running_write_finishes(self):
        new, old = self.new, self.old
        for node, leaders, resets in ((new, (new, old), False), (new, (old, new), False), (new, (old, new), True),
                                      (old, (new, old), False)):
            with self.subTest(node=node.name, coordinator=leaders[0].name, resets=resets):
                self.lead(*leaders)
                leave_running_write(lambda node=node: node.client(60), resets)

    def test_waiting_writes_are_shed(self):
        holder = self.enterContext(self.new.client(60))
        for leaders in (self.new, self.old), (self.old, self.new):
            self.lead(*leaders)
            holder.send("FCALL", "hold", 1, "c")
            with self.cluster.route(0) as leader:
                wait_until("the function runs", lambda: leader.call("FUNCTION", "STATS")[1])

            clients = [self.enterContext(self.new.client(60)) for _ in range(20)]
            sockets = [client.socket for client in clients]
            for number, client in enumerate(clients):
                client.send("MSET", f"{{p}}{number}", 1, "c", 1)
            self.assertEqual([], select.select(sockets, [], [], 1)[0])
            for each in sockets:
                each.shutdown(socket.SHUT_WR)

            # A participant of 0.5 reports no waits, so up to 7 transactions may remain.
            wait_until("most are shed", lambda s=sockets: len(select.select(s, [], [], 0)[0]) >= 13)
            self.new.call("FUNCTION", "KILL", timeout=60)
            holder.read()
            replies = [getattr(client.read(), "code", "OK") for client in clients]
            self.assertGreaterEqual(replies.count("ABANDONED"), 13)
            for number, reply in enumerate(replies):
                self.assertEqual(reply == "OK", holder.call("DEL", f"{{p}}{number}"))


if __name__ == "__main__":
    harness.main()
