#!/usr/bin/env python3
"""Idempotent producers and released entries through failovers, migrations, backups, undo and a rolling upgrade."""

import concurrent.futures
import itertools
import os
import threading
import time

import harness
from harness import SMALL, Cluster, Lost, ReplyError, Unsent, wait_until
from importing import run
from sharding import PATIENT, ShardedCluster
from test_backup import NewCluster
from test_upgrade import TODAY, build_release, cluster_of, finalize, make_leader, replace
from undoing import UndoTest

RELEASE_0_4 = os.path.join(harness.TOP, "build/release-0.4/bin")
FUTURE = 99999999999999


def fill(client, key, count=5):
    """The entries 4 and 2 are released, 3 is the oldest delivery, and there are two deduplication records."""
    run(client, [*(("XADD", key, at + 1, "f", at) for at in range(count)), ("XGROUP", "CREATE", key, "g", 0),
                 ("XREADGROUP", "GROUP", "g", "c", "STREAMS", key, ">"), ("XNACK", key, "g", "FAIL", "IDS", 2, 4, 2),
                 ("XCLAIM", key, "g", "c", 0, 3, "IDLE", 9_000_000), ("XSETID", key, FUTURE), ("XCFGSET", key, "IDMP-MAXSIZE", 7),
                 ("XADD", key, "IDMP", "p" * 80, "i", "*", "f", "v"), ("XADD", key, "IDMPAUTO", "q", "*", "field", "v", "g", "w")])


def info(client, key):
    reply = client.call("XINFO", "STREAM", key)
    return dict(zip(reply[::2], reply[1::2], strict=True))


def claim(client, key, *options):
    return [entry[0] for entry in client.call("XREADGROUP", "GROUP", "g", "d", *options, "STREAMS", key, ">")[0][1]]


def verify(test, client, key):
    """Changes the deliveries, so it can be called only once."""
    test.assertEqual([b"%d-1" % FUTURE, b"%d-2" % FUTURE], client.pipeline([
        ("XADD", key, "IDMP", "p" * 80, "i", "*", "f", "again"), ("XADD", key, "IDMPAUTO", "q", "*", "g", "w", "field", "v")]))
    test.assertEqual(7, info(client, key)[b"idmp-maxsize"])
    test.assertEqual([b"4-0", b"2-0", b"3-0", b"1-0"], claim(client, key, "COUNT", 4, "CLAIM", 0))


class Retries(UndoTest):
    def produce(self, nodes, name, added, enough):
        """Sends each message until two attempts, through different nodes, have succeeded."""
        nodes, failures = itertools.cycle(nodes), 0
        for number in itertools.takewhile(lambda _: not enough.is_set(), range(100_000)):
            option = ("IDMP", name, number) if number % 2 else ("IDMPAUTO", name)
            ids = []
            while len(ids) < 2:
                try:
                    ids.append(next(nodes).call("XADD", "s", *option, "*", name, number))
                except (ReplyError, Lost, Unsent, OSError):
                    failures += 1
                    self.assertLess(failures, 5000)
                    time.sleep(0.01)
            self.assertEqual(*ids)
            added.append([ids[0], [name, b"%d" % number]])
        return failures

    def test_each_message_is_added_once_while_leaders_are_killed(self):
        added, enough = [], threading.Event()
        with Cluster() as cluster, concurrent.futures.ThreadPoolExecutor(8) as pool:
            producers = [pool.submit(self.produce, cluster.nodes, b"p%d" % at, added, enough) for at in range(8)]
            try:
                for _ in range(3):
                    wait_until("more entries", lambda goal=len(added) + 100: len(added) >= goal, 60)
                    self.restart_leader(cluster)
            finally:
                enough.set()
            self.assertGreater(sum(producer.result() for producer in producers), 0)
            self.assertEqual(sorted(added), sorted(cluster.leader().call("XRANGE", "s", "-", "+")))

    def test_the_state_survives_copies_repair_undo_a_restart_and_a_backup(self):
        with Cluster(1, **SMALL) as cluster:
            node, path = cluster.nodes[0], os.path.join(cluster.directory, "backup")
            with node.client(60) as client:
                fill(client, "s", 3000)
                run(client, [("RESTORE", "restored", 0, client.call("DUMP", "s")), ("COPY", "s", "t"), ("RENAME", "t", "renamed"),
                             ("COPY", "s", "moved", "DB", 1), ("SELECT", 1), ("MOVE", "moved", 0), ("SELECT", 0),
                             ("COPY", "s", "repaired"), ("KV.REPAIR", "repaired")])
                self.assertEqual([2, 2], [len(client.call("XPENDING", "repaired", "g", "IDLE", FUTURE, "-", "+", 9)),
                                          info(client, "repaired")[b"iids-tracked"]])
                for name, *words in ("DEL",), ("XCFGSET", "IDMP-MAXSIZE", 9), ("XNACK", "g", "FATAL", "IDS", 1, 1):
                    fill(client, name)
                    client.call(name, name, *words)
                    self.undo(cluster, "key", name)
                    verify(self, client, name)
            self.assertEqual(self.kvctl(cluster, "get", "s"), self.kvctl(cluster, "get", "restored"))
            self.kvctl(cluster, "compact")
            self.restart_leader(cluster)
            for words in ("check",), ("backup", "save", path), ("backup", "verify", path):
                self.kvctl(cluster, *words)
            with node.client(60) as client:
                for key in "s", "restored", "renamed", "moved":
                    verify(self, client, key)
            with NewCluster(path, self, count=1, **SMALL) as new:
                new.start()
                with new.nodes[0].client(60) as client:
                    verify(self, client, "s")

    def test_the_state_moves_between_shards(self):
        with ShardedCluster(3, 3, **PATIENT) as cluster, cluster.nodes[0].client(60) as client, cluster.nodes[1].client(20) as reader:
            for key in "abc":
                fill(client, key)
            cluster.run("SPLIT", 0, "SHARDS", "0,1,2")
            client.call("COPY", "a", "{b}copy")
            for key in "a", "b", "c", "{b}copy":
                verify(self, client, key)
                claim(client, key)
            for keys in ("a", ">"), ("b", "a", ">", ">"):
                reader.send("XREADGROUP", "GROUP", "g", len(keys), "BLOCK", 0, "CLAIM", 10 ** 9, "STREAMS", *keys)
                wait_until("it blocks", lambda name=b"%d" % len(keys): name in
                           [row[1] for row in client.call("XINFO", "CONSUMERS", "a", "g")])
                run(client, [("MULTI",), ("XNACK", "a", "g", "FAIL", "IDS", 1, 5), ("XNACK", "c", "g", "FAIL", "IDS", 1, 5), ("EXEC",)])
                self.assertEqual(b"5-0", reader.read()[0][1][0][0])
            self.kvctl(cluster, "check")

    def test_new_state_waits_for_the_last_upgrade(self):
        build_release("release-0.4")
        with cluster_of(TODAY, TODAY, RELEASE_0_4, **PATIENT) as cluster:
            leader, _, last = cluster.start().nodes
            make_leader(cluster, leader)
            with leader.client(60) as client:
                run(client, [("XADD", "s", 1, "f", "v"), ("XADD", "s", 2, "f", "v"), ("XGROUP", "CREATE", "s", "g", 0)])
                self.assertEqual([b"1-0", b"2-0"], claim(client, "s", "CLAIM", 0))
                client.call("XCLAIM", "s", "g", "c", 0, 2, "IDLE", 9_000_000)
                self.assertEqual([b"2-0", b"1-0"], claim(last, "s", "CLAIM", 0))
                for line in "XNACK s g FAIL IDS 1 1", "XADD s IDMP p i * f v", "XCFGSET s IDMP-MAXSIZE 1", "XIDMPRECORD s p i 1":
                    self.assertRaisesRegex(ReplyError, "all members run release 0.5", client.call, *line.split())
                self.assertEqual([2, 2], [last.call("XLEN", "s"), last.call("XPENDING", "s", "g")[0]])
                replace(last, TODAY)
                finalize(cluster)
                wait_until("XNACK works", lambda: client.call("XNACK", "s", "g", "FAIL", "IDS", 1, 2) == 1)
                self.assertEqual([b"2-0", b"1-0"], claim(client, "s", "CLAIM", 0))


if __name__ == "__main__":
    harness.main()
