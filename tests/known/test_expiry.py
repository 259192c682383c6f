#!/usr/bin/env python3
"""Known issues of expiry: keys that end too early or too late, and expiry on a full disk."""

import random
import time

from known import PATIENCE, Case, ask, expected_failure, harness, has_input, info

import faultio
from clockio import Clock
from harness import wait_until
from importing import run

HOUR = 3600
MINUTES_MS = 600_000


class Outage(Case):
    """An outage takes no real time: the clocks advance while the nodes are down."""

    def start(self, cluster):
        self.clocks = {node: Clock(node) for node in cluster.nodes}
        for node, clock in self.clocks.items():
            node.environment = clock.environment
        return self.connect(cluster.start().nodes[0])

    def restart(self, *seconds_ahead):
        """Kills all nodes, and starts one for each argument."""
        for node in self.clocks:
            node.kill()
        nodes = list(self.clocks)[:len(seconds_ahead)]
        for node, seconds in zip(nodes, seconds_ahead, strict=True):
            self.clocks[node].set_ahead(seconds)
            node.start()
        nodes[0].wait_serving(PATIENCE)
        return self.connect(nodes[0])

    def disk(self):
        return self.enterContext(harness.Mount(str(self.directory() / "disk"), "tmpfs", 100 << 20))

    def fill(self, disk, client):
        """Also uses up the space that the shard of the tag {p} reserves for deletes."""
        keys = [b"{p}z" + random.randbytes(500) for _ in range(10_000)]
        run(client, (("SET", key, 1) for key in keys))
        rejections = 0
        for first in range(0, len(keys), 50):
            disk.balloon(0)
            ask(client, "SET", f"{{p}}z{first}", random.randbytes(100_000))
            # One rejection is not enough: a compaction may still find some space.
            rejections = rejections + 1 if "NOSPACE" in str(ask(client, "DEL", *keys[first:first + 50])) else 0
            if rejections == 15:
                return
            time.sleep(0.2 if rejections else 0)
        self.fail("the shard still accepts deletes")


class UndoAndClocks(Outage):
    def start_three(self):
        cluster = self.cluster(3, start=False, election_timeout=1000)
        self.start(cluster).call("SET", "old", 1, "PX", MINUTES_MS)
        return cluster

    def undo(self, cluster, *words):
        done = cluster.kvctl("undo", *words, "--yes", nodes=cluster.alive(), timeout=PATIENCE)
        self.assertEqual(done.returncode, 0, done.stderr)

    def correct_clock(self, cluster, client):
        self.clocks[cluster.nodes[1]].set_ahead(HOUR)
        wait_until("the wall clock is right", lambda: int(client.call("TIME")[0]) > time.time() + HOUR / 2, PATIENCE)

    def test_a_restored_ttl_survives_a_correction_of_the_clock(self):
        cluster = self.start_three()
        client = self.restart(HOUR, 0)
        client.call("SET", "session", 1, "PX", MINUTES_MS)
        client.call("FLUSHALL")
        self.undo(cluster, "flush")
        self.assertEqual(client.call("EXISTS", "session"), 1)
        self.correct_clock(cluster, client)
        with expected_failure("0 != 1"):
            self.assertEqual(client.call("EXISTS", "session"), 1)

    def test_undo_since_finds_a_write_from_before_a_correction_of_the_clock(self):
        cluster = self.start_three()
        client = self.restart(HOUR, 0)
        since = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + HOUR - 60))
        client.call("SET", "mistake", 1)
        self.correct_clock(cluster, client)
        self.undo(cluster, "since", since)
        with expected_failure("1 != 0"):
            self.assertEqual(client.call("EXISTS", "mistake"), 0)


class LaggingClock(Outage):
    def test_one_clock_that_is_behind_the_log_does_not_delay_expiry(self):
        client = self.start(self.cluster(3, start=False, election_timeout=1000))
        client.call("SET", "offer", 1, "EXAT", int(time.time()) + HOUR // 2)
        client = self.restart(HOUR, -HOUR)
        # A script runs on the leader. A follower uses its own clock until the next heartbeat.
        is_late = int(client.call("EVAL", "return redis.call('TIME')", 1, "offer")[0]) < time.time() + HOUR / 2
        with expected_failure(r"\(True, 1\) != \(False, 0\)"):
            self.assertEqual((is_late, client.call("EXISTS", "offer")), (False, 0))


class LockWithoutTtl(Outage):
    def test_a_lock_that_gets_a_ttl_again_is_extended(self):
        client = self.start(self.cluster(start=False))
        for words in ["MULTI"], ["KV.LOCK", "job", 100, "me"], ["PERSIST", "job"], ["EXEC"]:
            client.call(*words)
        time.sleep(0.2)
        self.assertEqual(client.call("PEXPIRE", "job", MINUTES_MS), 1)
        client = self.restart(HOUR)
        with expected_failure("0 != 1"):
            self.assertEqual(client.call("EXISTS", "job"), 1)


class MistakenLocks(Outage):
    def use_up_pins(self, client):
        for first in range(0, 2200, 100):
            run(client, (("KV.LOCK", first + n, MINUTES_MS, "me") for n in range(100)))

    def test_a_string_beside_many_locks_expires(self):
        client = self.start(self.cluster(start=False))
        client.call("SET", "token", 1, "PX", MINUTES_MS)
        self.use_up_pins(client)
        client = self.restart(HOUR)
        with expected_failure("1 != 0"):
            self.assertEqual(client.call("EXISTS", "token"), 0)

    def test_a_string_expires_after_many_locks_were_released(self):
        client = self.start(self.cluster(start=False))
        self.use_up_pins(client)
        self.assertEqual(client.call("DEL", *range(2200)), 2200)
        client.call("SET", "token", 1, "PX", MINUTES_MS // 2)
        client = self.restart(HOUR)
        with expected_failure("1 != 0"):
            self.assertEqual(client.call("EXISTS", "token"), 0)

    def test_one_of_many_locks_that_pexpire_has_lengthened_is_extended(self):
        client = self.start(self.cluster(start=False))
        self.use_up_pins(client)
        for key in "plain", "lengthened":
            client.call("KV.LOCK", key, MINUTES_MS, "me")
        client.call("PEXPIRE", "lengthened", 2 * MINUTES_MS)
        client = self.restart(HOUR)
        self.assertEqual(client.call("EXISTS", "plain"), 1)
        with expected_failure("0 != 1"):
            self.assertEqual(client.call("EXISTS", "lengthened"), 1)


class UncountedDowntime(Outage):
    def expire_on_a_full_disk(self):
        disk = self.disk()
        cluster = self.cluster(start=False, data_root=[disk.path], segment_size="1mb")
        client = self.start(cluster)
        client.call("SET", "token", 1, "PX", MINUTES_MS)
        client.call("KV.LOCK", "job", MINUTES_MS, "me")
        self.fill(disk, client)
        return self.restart(HOUR).call("EXISTS", "token"), cluster.nodes[0].log()

    def test_downtime_counts_on_a_full_disk(self):
        for _ in range(3):  # A restart sometimes finds enough space.
            count, log = self.expire_on_a_full_disk()
            if count != 0:
                break
        with expected_failure("(?s)1 != 0.*too full to extend"):
            self.assertEqual(count, 0, log)

    def test_downtime_counts_beside_an_unresolved_transaction(self):
        cluster = self.sharded(3, shards=1, start=False, election_timeout=1000, park=30000)
        self.start(cluster)
        participant, _, coordinator = cluster.nodes
        faults = faultio.Faults(coordinator)
        coordinator.kill()
        coordinator.environment = faults.environment
        coordinator.start().wait_serving(PATIENCE)
        cluster.add_shard(coordinator)
        cluster.add_shard(participant)
        cluster.run("SPLIT", 0)
        client, observer = self.connect(participant), self.enterContext(cluster.route(2, participant))
        client.call("SET", "{p}token", 1, "PX", MINUTES_MS)

        faults.delay(PATIENCE * 1000)
        for words in ["MULTI"], ["SET", "c", 1], ["KV.LOCK", "{p}job", MINUTES_MS, "me"], ["EXEC"]:
            client.send(*words)
        wait_until("the transaction is prepared", lambda: info(observer, "everything")["cross_shard_prepares"] != "0", PATIENCE)
        observer.call("SET", "{p}later", 1)  # The intent is durable by now.
        client = self.restart(HOUR, HOUR)
        with expected_failure("(?s)1 != 0.*an unfinished transaction"):
            self.assertEqual(client.call("EXISTS", "{p}token"), 0, participant.log())


class ExpiredInRange(Outage):
    def expire_keys(self, disk, client):
        """Returns a range whose keys have all expired."""
        # One of these expires soon after the disk is full, however long that takes.
        run(client, (("SET", f"{{p}}a{n:03}", 1, "EX", n) for n in range(1, 600)))
        set_at = time.monotonic()
        self.fill(disk, client)
        time.sleep(3)
        # Reading a single expired key would log the time.
        return "{p}a", f"{{p}}a{int(time.monotonic() - set_at):03}"

    def test_a_range_with_its_revision_omits_expired_keys_on_a_full_disk(self):
        disk = self.disk()
        _, client = self.single(data_root=[disk.path], segment_size="1mb")
        bounds = self.expire_keys(disk, client)
        self.assertEqual(client.call("KV.RANGE", *bounds, "KEYS"), [])
        revision, keys = client.call("KV.RANGE", *bounds, "KEYS", "REVISION")
        self.assertEqual(client.call("KV.RANGE", *bounds, "KEYS", "AT", revision), keys)
        with expected_failure(r"\[b'\{p\}a"):
            self.assertEqual(keys, [])

    def test_a_range_of_a_split_database_omits_expired_keys_on_a_full_disk(self):
        disk = self.disk()
        client = self.connect(self.sharded(split=[0], data_root=[disk.path], segment_size="1mb").nodes[0])
        bounds = self.expire_keys(disk, client)
        with expected_failure(r"\[b'\{p\}a"):
            self.assertEqual(client.call("KV.RANGE", *bounds, "KEYS"), [])

    def test_a_local_range_with_its_revision_omits_expired_keys_without_a_leader(self):
        cluster = self.cluster(3, reads="local", park=30000)
        client = self.connect(cluster.nodes[0])
        client.call("SET", "token", 1, "EX", 5)
        wait_until("the key is applied", lambda: client.call("EXISTS", "token"), PATIENCE)
        for node in cluster.nodes[1:]:
            node.kill()
        wait_until("the key has expired", lambda: not client.call("EXISTS", "token"), PATIENCE)
        with expected_failure("token"):
            self.assertEqual(client.call("KV.RANGE", "a", "z", "KEYS", "REVISION")[1], [])


class ExpiredReads(Outage):
    def test_reads_of_expired_keys_continue_on_a_full_disk(self):
        disk = self.disk()
        _, client = self.single(data_root=[disk.path], segment_size="1mb")
        keys = [random.randbytes(500) for _ in range(5000)]
        lifetime = 20
        run(client, (("SET", key, 1, "EX", lifetime) for key in keys))
        deadline = time.monotonic() + lifetime
        self.fill(disk, client)
        self.assertLess(time.monotonic(), deadline, "the disk took too long to fill")
        time.sleep(deadline + 0.1 - time.monotonic())

        def exists(key):
            disk.balloon(0)
            client.send("EXISTS", key)
            return client.read() if has_input(client, 10) else "no reply"

        with expected_failure("no reply"):
            self.assertIsNone(next(filter(None, map(exists, keys)), None))


if __name__ == "__main__":
    harness.main()
