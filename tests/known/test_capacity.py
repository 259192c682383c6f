#!/usr/bin/env python3
"""Known issues of memory and disk space: needless OOM and NOSPACE errors, and misleading figures."""

import random

from known import PATIENCE, Case, ask, expected_failure, harness, info

import faultio
from harness import wait_until


class LargeHint(Case):
    def test_a_large_read_succeeds_while_an_older_file_is_compacted(self):
        (node,) = self.cluster(memory_limit="2gb", segment_size=None, retention="1mb").nodes
        client = self.connect(node)
        for first in range(0, 38_000, 200):
            client.pipeline([*(("SET", f"{first + n:01000}", 1) for n in range(200)), ("SET", "big", random.randbytes(30_000))])
        for _ in range(20):
            client.call("SET", "big", random.randbytes(2_000_000))
        node.terminate()
        node.start({"memory_limit": "128mb", "compaction_rate": 0}).wait_serving(PATIENCE)

        def read():
            try:
                with node.client(PATIENCE) as reader:
                    reader.call("MGET", *["big"] * 9)
            except (harness.Lost, harness.ReplyError):
                return "out of memory"
            return "OK"
        self.assertEqual(read(), "OK")

        client = self.connect(node)
        client.call("CONFIG", "SET", "compaction-rate", "4mb")
        client.call("KV.COMPACT")
        wait_until("the file is being copied", lambda: int(info(client, "persistence")["compaction_bytes_written"]) > 2 << 20, PATIENCE)
        with expected_failure("out of memory"):
            self.assertEqual(read(), "OK")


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


if __name__ == "__main__":
    harness.main()
