#!/usr/bin/env python3
"""Known issues of memory and disk space: needless OOM and NOSPACE errors, and misleading figures."""

import errno
import random
import shutil
import time
from pathlib import Path

from known import PATIENCE, Case, ask, expected_failure, harness

import faultio
from harness import wait_until


class FullDisk(Case):
    def test_the_keys_of_a_large_transaction_stay_readable(self):
        disk = self.enterContext(harness.Mount(str(self.directory() / "disk"), "tmpfs", 400 << 20))
        cluster = self.cluster(start=False, data_root=[disk.path], memory_limit="2gb", segment_size="1mb")
        (node,) = cluster.nodes
        faults = faultio.Faults(node)
        node.environment = faults.environment
        writer, reader = self.connect(cluster.start().nodes[0]), self.connect(node)

        # The staging area takes about 67 segments, and the keys as many again. Each segment is delayed by 100 ms.
        faults.arm(faultio.TAKE, faultio.DELAY, error=100)
        writer.send("EVAL", "for n = 1, 600 do redis.call('set', 'key' .. n, ARGV[1]) end", 0, random.randbytes(100_000))
        wait_until("the keys are being written", lambda: faults.seen >= 85, PATIENCE)
        node.pause()
        disk.balloon(0)
        node.resume()
        wait_until("the disk is full", lambda: "the disk is full" in node.log())
        with expected_failure("NOSPACE"):
            self.assertIsInstance(ask(reader, "EXISTS", *(f"key{n + 1}" for n in range(600))), int)

    def test_the_keys_of_a_write_across_shards_stay_readable(self):
        cluster = self.sharded(start=False, segment_size="1mb", split=[0])
        (node,) = cluster.nodes
        cluster.start()
        # Only shard 1 is on the small disk.
        self.assertEqual(0, node.terminate())
        folder, copy = Path(node.data, "shards", "1"), self.directory() / "copy"
        folder.rename(copy)
        disk = self.enterContext(harness.Mount(str(folder), "tmpfs", 40 << 20))
        self.addCleanup(node.kill)
        shutil.copytree(copy, disk.path, dirs_exist_ok=True)
        faults = faultio.Faults(node)
        node.environment = faults.environment | {"FAULTIO_PATH": str(Path(node.data, "shard-0000").resolve())}
        client, writer = self.connect(node.start().wait_serving()), self.connect(node)
        fillers = [f"{{a}}{n}".ljust(8000) for n in range(400)]
        for key in fillers:
            client.call("SET", key, 1)

        # The disk of shard 1 fills between its intent and the decision of shard 0.
        faults.arm(faultio.SYNC, faultio.HANG)
        writer.send("MSET", "{b}", 1, "{a}", random.randbytes(300_000))
        wait_until("the decision is being written", lambda: faults.hits > 0, PATIENCE)
        for key in fillers:
            disk.balloon(0)
            if ask(client, "DEL", key) != 1:
                break
        faults.disarm()
        with expected_failure("whose outcome must be written first"):
            self.assertIsInstance(ask(client, "STRLEN", "{a}"), int)

    def test_an_expired_key_stays_readable_behind_a_write_without_a_quorum(self):
        cluster = self.cluster(3, start=False, segment_size="1mb")
        faults = {node: faultio.Faults(node) for node in cluster.nodes}
        for node in cluster.nodes:
            node.environment = faults[node].environment
        client = self.connect(cluster.start().leader())
        full, down = cluster.followers()
        client.call("SET", "short", 1, "PX", 3000)

        faults[full].arm(faultio.TAKE, faultio.ERROR_EVER, error=errno.ENOSPC)
        down.pause()
        self.assertRegex(ask(client, "SET", "large", random.randbytes(4_000_000)), "^UNCERTAIN")
        time.sleep(3)
        with expected_failure("NOSPACE"):
            self.assertIsNone(ask(client, "GET", "short"))


if __name__ == "__main__":
    harness.main()
