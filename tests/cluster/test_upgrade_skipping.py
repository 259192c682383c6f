#!/usr/bin/env python3
"""A cluster that skips release 0.5 can return to 0.4 until the upgrade is finalized."""

import harness
import test_rollback
from harness import ReplyError
from test_upgrade import TODAY, build_release, replace

CREATE = "FT.CREATE notes SCHEMA text TEXT".split()
NEW_COMMAND = "XADD stream IDMP producer id * field value".split()


def setUpModule():
    build_release("release-0.4")


class From04(test_rollback.Case):
    release = "0.4"

    def use_old_commands(self, node):
        with node.client(60) as client:
            self.assertRaisesRegex(ReplyError, "already exists", client.call, *CREATE)
            for offset in 100_000, 200_000:
                client.call("SETBIT", "seen", offset, 1)
            client.call("SADD", "set", *range(300))
            client.call("SUNIONSTORE", "copy", "set")
        self.old_kvctl("backup", "save", f"{self.cluster.directory}/backup")

    def expect_rollback(self, node):
        self.replace_all(self.old)
        self.assertEqual((2, 300), (node.call("BITCOUNT", "seen", timeout=60), len(node.call("SMEMBERS", "copy", timeout=60))))

    def test_old_commands_keep_their_formats_on_a_single_node(self):
        node, = self.start_old(1)
        node.call(*CREATE)
        replace(node, TODAY)
        self.use_old_commands(node)
        self.expect_rollback(node)

        replace(node, TODAY)
        self.assertNotIn("but not to 0.4", node.log())
        node.call(*NEW_COMMAND)
        harness.wait_until("the node warns", lambda: "but not to 0.4" in node.log())

    def test_a_shard_of_upgraded_nodes_follows_the_version_of_the_cluster(self):
        *upgraded, last = self.start_old(4)
        self.cluster.run("MOVE", 0, self.cluster.add_shard(*upgraded))
        last.call(*CREATE, timeout=60)
        for node in upgraded:
            replace(node, TODAY)
        self.use_old_commands(last)
        self.assertRaisesRegex(ReplyError, "kvctl upgrade finalize", upgraded[0].call, *NEW_COMMAND, timeout=60)
        self.assertNotRegex(upgraded[0].log(), "rollback to release 0.[^4]")
        self.expect_rollback(last)

    def test_a_member_that_died_before_the_upgrade_can_be_removed_without_finalizing(self):
        node, _, dead = self.start_old()
        self.cluster.wait_connected()
        node.call("SET", "key", 1)
        dead.kill()
        self.cluster.nodes.remove(dead)
        self.restart_all(TODAY)
        self.assertRaisesRegex(ReplyError, "^TRYAGAIN", node.call, *CREATE)
        self.kvctl("member", "remove", dead.name, "--yes")
        self.expect_version(7)
        self.assertEqual("OK", node.call(*CREATE))

    def test_a_new_shard_waits_for_finalizing_after_a_restart_of_all_nodes(self):
        node = self.start_old()[0]
        self.cluster.wait_connected()
        node.call(*CREATE)
        self.restart_all(TODAY)
        self.expect_version(7)
        self.cluster.run("MOVE", 0, self.cluster.add_shard())
        self.use_old_commands(node)
        node.call("FT.CREATE", "second", "SCHEMA", "text", "TEXT")
        self.assertRaisesRegex(ReplyError, "kvctl upgrade finalize", node.call, *NEW_COMMAND)
        self.expect_rollback(node)

        self.replace_all(TODAY)
        self.finalize()
        self.assertEqual(node.call(*NEW_COMMAND), node.call(*NEW_COMMAND))
        self.expect_no_way_back(node)


if __name__ == "__main__":
    harness.main()
