"""Cold reads and log writes on a device with the limits of a cloud volume."""

import os
import random
import re
import statistics
import sys
import time
import unittest
from concurrent.futures import ThreadPoolExecutor

import harness

sys.path.append(os.path.join(harness.TOP, "tests", "bench"))
from slow_volume import MIB, Limits, cluster_on_volumes  # noqa: E402

COUNT = 4000


def figure(node, name):
    return int(re.search(rf"\n{name}:(\d+)", node.call("INFO", "everything").decode())[1])


def loop_reads(node):
    """The bytes that the main thread has requested from any device."""
    with open(f"/proc/{node.process.pid}/task/{node.process.pid}/io", encoding="ascii") as file:
        return int(re.search(r"\nread_bytes: (\d+)", file.read())[1])


class SlowVolume(unittest.TestCase):
    OPTIONS = {}

    def test_a_large_cold_read_delays_no_other_client(self):
        value, filler = os.urandom(200), os.urandom(30_000)
        with cluster_on_volumes(1, 256 * MIB, 600 * MIB, scrub_rate=0, **self.OPTIONS) as cluster, ThreadPoolExecutor() as pool:
            node = cluster.nodes[0]
            with node.client(60) as client:
                for first in range(0, COUNT + 2000, 50):
                    client.call("MSET", *(word for key in range(first, first + 50) for word in (key, value, f"{{{key}}}", filler)))
                keys = random.sample(range(COUNT), COUNT)
                node.volume.drop_page_cache()
                node.volume.limit(Limits(4000, 500))
                before = loop_reads(node)
                large = pool.submit(node.call, "MGET", *keys[40:], timeout=60)
                harness.wait_until("reads are queued", lambda: figure(node, "disk_reads_queued") > 100)

                times = []
                for key in keys[:40]:
                    begin = time.monotonic()
                    self.assertEqual([value, "OK"], [client.call("GET", key), client.call("SET", "other", key)])
                    times.append(time.monotonic() - begin)
                self.assertFalse(large.done())
                # Behind 32 reads, each of the two would take 64 ms.
                self.assertLess(statistics.median(times), 0.08)
                self.assertEqual([value] * (COUNT - 40), large.result())
            self.assertLess(loop_reads(node) - before, MIB)
            with open(f"/proc/{node.process.pid}/status", encoding="ascii") as file:
                self.assertRegex(file.read(), r"VmLck:\s+\d{4,} kB", "the code can be evicted")
            self.assertNotIn("disk_reads", node.log())

    def test_an_fsync_of_64_kb_takes_one_device_write(self):
        value = os.urandom(64_000)
        with cluster_on_volumes(1, 512 * MIB, 500 * MIB, scrub_rate=0, **self.OPTIONS) as cluster:
            node = cluster.nodes[0]
            node.volume.limit(Limits(2000))
            with node.client(30) as client:
                for round_ in range(2):
                    before = node.volume.counts().writes
                    for number in range(600):
                        client.call("SET", f"{{tag}}{round_}:{number}", value)
            # The zeros add a quarter of a write. Without them, there are three.
            self.assertLess((node.volume.counts().writes - before) / 600, 1.8)

            node.kill()
            node.volume.limit(Limits())
            node.volume.drop_page_cache()
            with node.start().wait_serving().client(30) as client:
                self.assertTrue(all(client.call("GET", f"{{tag}}1:{number}") == value for number in range(600)))


class WithShardsAndEncryption(SlowVolume):
    OPTIONS = {"shards": 3, "encryption_key_file": harness.TEST_KEY_FILE}


if __name__ == "__main__":
    harness.main()
