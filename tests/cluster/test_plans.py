"""The checks and the confirmation of plans, with real processes and a client that keeps writing."""

import binascii
import contextlib
import itertools
import json
import os
import pty
import subprocess
import threading
import unittest

import harness
from harness import Lost, ReplyError, Unsent, wait_until
from sharding import ShardedCluster
from test_shard_control import folder
from test_upgrade import build_release

RELEASE_0_4 = os.path.join(harness.TOP, "build/release-0.4/bin")


class Writer(threading.Thread):
    """Adds members to sets in several hash slots. All that were acknowledged must exist at the end."""

    def __init__(self, node):
        super().__init__()
        self.node, self.acknowledged, self.stopped = node, set(), threading.Event()

    def run(self):
        number = 0
        while not self.stopped.wait(0.05):
            number += 1
            with contextlib.suppress(ReplyError, Lost, Unsent, OSError):
                self.node.call("SADD", f"written:{number % 8}", number)
                self.acknowledged.add(number)

    def __enter__(self):
        self.start()
        wait_until("a write succeeds", lambda: self.acknowledged, 60)
        return self

    def __exit__(self, kind, *_):
        self.stopped.set()
        self.join()
        if kind is None:
            stored = wait_until("the sets are readable", lambda: self.node.call("SUNION", *(f"written:{i}" for i in range(8))), 60)
            assert self.acknowledged <= set(map(int, stored)), "acknowledged writes are missing"


def in_zones(zones):
    return {f"node{number}": {"zone": zone} for number, zone in enumerate(zones, 1)}


def fill(node, count, database=0):
    with node.client(60) as client:
        client.pipeline([("SELECT", database), *(("SET", f"key:{number}", os.urandom(1000)) for number in range(count))])


def key_count(node, database=0):
    with node.client(60) as client:
        client.call("SELECT", database)
        return len(client.call("KEYS", "key:*"))


def tag_in(first, last):
    return next(f"t{number}" for number in itertools.count() if first <= binascii.crc_hqx(b"t%d" % number, 0) % 16384 <= last)


class Case(unittest.TestCase):
    def kvctl(self, cluster, line, code=0):
        done = cluster.kvctl(*line.split(), nodes=cluster.alive(), stdin="", timeout=180)
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def problems(self, cluster, line, code=0):
        done = cluster.kvctl("-o", "json", *line.split(), nodes=cluster.alive(), stdin="", timeout=180)
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        if code != 0:
            self.assertEqual("unconfirmed", json.loads(done.stderr)["error"]["code"])
        return {(problem["severity"], problem["code"]) for problem in json.loads(done.stdout)["problems"]}

    def run_program(self, directory, cluster, line, stdin=subprocess.DEVNULL):
        return subprocess.run([os.path.join(directory, "kvctl"), "--nodes", f"127.0.0.1:{cluster.alive()[0].client_port}", *line.split()],
                              stdin=stdin, capture_output=True, text=True, timeout=180 * harness.SLOW,
                              env=harness.clean_environment(), check=False)

    def answer(self, cluster, line, answer):
        """Runs kvctl on a terminal."""
        master, slave = pty.openpty()
        self.addCleanup(os.close, master)
        self.addCleanup(os.close, slave)
        os.write(master, answer)
        return self.run_program(harness.BIN, cluster, line, slave)

    def await_status(self, cluster, text):
        wait_until(f"the autopilot says {text!r}", lambda: text in cluster.listing()["autopilot"]["status"], 90, 0.2)


class Data(Case):
    def test_no_command_evicts_without_confirmation(self):
        build_release("release-0.4")
        with ShardedCluster(4, shards=3) as cluster, contextlib.ExitStack() as writing:
            writing.enter_context(Writer(cluster.nodes[0]))
            node = cluster.nodes[0]
            cluster.run("SPLIT", 0, "SHARDS", "1,2")
            node.call("CONFIG", "SET", "maxmemory", "400kb", "maxmemory-policy", "allkeys-lru", timeout=30)
            fill(node, 600)
            wait_until("the shards have reported their sizes", lambda: self.problems(cluster, "database merge 0 1 --dry-run"))
            for line in ("database merge 0 1", "shard remove 1", "database group 0 queue:"):
                self.assertIn(("harmful", "maxmemory"), self.problems(cluster, line + " --dry-run"))
                self.assertIn(("harmful", "maxmemory"), self.problems(cluster, line, code=1))
                self.assertRegex(self.kvctl(cluster, line, code=1), "exceed maxmemory.*--yes")
                old = self.run_program(RELEASE_0_4, cluster, line)
                self.assertRegex(f"{old.returncode} {old.stderr}", "^1 .*exceed maxmemory.*kvctl 0.5")
            self.assertRaisesRegex(ReplyError, "REFUSED unconfirmed shard 0", node.call, "KV.SHARD", "MERGE", 0, 0, timeout=30)
            declined = self.answer(cluster, "database merge 0 1", b"n\n")
            self.assertRegex(f"{declined.returncode} {declined.stderr}", r"^1 shard 1 will exceed maxmemory.*\[y/N\]")

            self.assertIn("more shards stay", self.kvctl(cluster, "shrink node4"))
            self.assertEqual(([0, 1, 2], 3, 600), (list(cluster.shards()), len(cluster.members()), key_count(node)))
            self.assertIn("will exceed the budget", self.kvctl(cluster, "database set 0 --max-bytes 100kb --policy noeviction"))
            self.assertNotIn("warning", self.kvctl(cluster, "database set 0 --max-bytes 0 --policy default"))
            writing.close()

            self.assertEqual(0, self.answer(cluster, "database merge 0 1", b"y\n").returncode)
            wait_until("keys are evicted", lambda: key_count(node) < 600, 60)

    def test_shrink_does_not_rely_on_equal_slots(self):
        """By its slots, half of a shard would fit in each of the others. But all its keys have one hash tag."""
        with ShardedCluster(7, shards=4) as cluster, Writer(cluster.nodes[0]):
            node = cluster.nodes[0]
            cluster.run("SPLIT", 0, "SHARDS", "1,2,3")
            node.call("CONFIG", "SET", "maxmemory", "340kb", "maxmemory-policy", "allkeys-lru", timeout=30)
            with node.client(60) as client:
                client.pipeline([("SET", f"key:{{{tag}}}{number}", os.urandom(1000)) for tag in "abc" for number in range(200)])
            self.assertEqual({("warning", "maxmemory")}, self.problems(cluster, "shard remove 1 --dry-run"))
            self.kvctl(cluster, "shrink node7")
            self.assertEqual(([0, 1, 2, 3], 600), (list(cluster.shards()), key_count(node)))

    def test_big_hash_tags_stop_a_move_that_was_not_confirmed(self):
        """Each tag fits in the new shard, but both do not."""
        with ShardedCluster(3, shards=3) as cluster, Writer(cluster.nodes[0]):
            node = cluster.nodes[0]
            cluster.run("SPLIT", 0, "SHARDS", "1,2")
            cluster.add_shard()
            node.call("CONFIG", "SET", "maxmemory", "400kb", "maxmemory-policy", "allkeys-lru", timeout=30)
            with node.client(60) as client:
                client.pipeline([("SET", f"key:{{{tag_in(7000, 8000)}}}{number}", os.urandom(1000)) for number in range(150)])
                client.pipeline([("HSET", f"key:{{{tag_in(15000, 16000)}}}", number, os.urandom(1000)) for number in range(300)])
            for policy in ("allkeys-lru", "noeviction"):
                node.call("CONFIG", "SET", "maxmemory-policy", policy, timeout=30)
                self.assertRegex(self.kvctl(cluster, "database split 0 --shards 1,2,3", code=1), "shard 3 would exceed maxmemory with slots.*--yes")
                self.assertEqual(151, key_count(node))
                self.assertTrue(all(row["bytes"] < 400 << 10 for row in cluster.shards().values()))
            node.call("CONFIG", "SET", "maxmemory", "1mb", timeout=30)
            self.kvctl(cluster, "database split 0 --shards 1,2,3")

    def test_yes_confirms_what_only_the_move_finds(self):
        with ShardedCluster(3, shards=3) as cluster:
            node = cluster.nodes[0]
            cluster.run("SPLIT", 0, "SHARDS", "1,2")
            cluster.add_shard()
            node.call("CONFIG", "SET", "maxmemory", "400kb", "maxmemory-policy", "allkeys-lru", timeout=30)
            with node.client(60) as client:
                client.pipeline([("SET", f"key:{{{tag}}}{number}", os.urandom(1000))
                                 for tag in (tag_in(7000, 8000), tag_in(15000, 16000)) for number in range(250)])
            self.assertEqual({("warning", "maxmemory")}, self.problems(cluster, "database split 0 --shards 1,2,3 --yes"))
            wait_until("keys are evicted", lambda: key_count(node) < 500, 60)

    def test_a_full_cache_grows_while_clients_refill_it(self):
        def refill():
            with node.client(60) as client:
                while not stopped.wait(0.01):
                    with contextlib.suppress(ReplyError):
                        client.pipeline([("SET", os.urandom(8).hex(), os.urandom(1000)) for _ in range(50)])

        with ShardedCluster(4, shards=1) as cluster:
            node, stopped = cluster.nodes[0], threading.Event()
            node.call("CONFIG", "SET", "maxmemory", "200kb", "maxmemory-policy", "allkeys-lru", timeout=30)
            fill(node, 400)
            writer = threading.Thread(target=refill)
            writer.start()
            try:
                self.kvctl(cluster, "grow")
                cluster.add_shard()
                self.kvctl(cluster, "rebalance")
            finally:
                stopped.set()
                writer.join()

    def test_a_source_of_release_0_4_moves_without_a_limit(self):
        build_release("release-0.4")
        cluster = ShardedCluster(3, shards=1)
        cluster.nodes[2].bin = RELEASE_0_4
        with cluster:
            self.kvctl(cluster, "leader transfer node1")
            cluster.run("MOVE", 0, cluster.add_shard(cluster.nodes[2]))
            cluster.nodes[0].call("CONFIG", "SET", "maxmemory", "400kb", timeout=30)
            fill(cluster.nodes[0], 50)
            self.kvctl(cluster, "database move 0 0")
            self.assertEqual(50, key_count(cluster.nodes[0]))

    def test_database_set_says_what_it_evicts(self):
        with harness.Cluster(1) as cluster:
            node = cluster.nodes[0]
            fill(node, 200)
            over_budget = {("warning", "budget")}
            self.assertEqual({("harmful", "budget")}, self.problems(cluster, "database set 0 --max-bytes 100kb --policy allkeys-lru --dry-run"))
            self.assertEqual(over_budget, self.problems(cluster, "database set 0 --max-bytes 100kb"))
            self.assertEqual(set(), self.problems(cluster, "database set 0 --policy noeviction"))
            self.assertIn("will exceed the budget", self.kvctl(cluster, "database set 0 --policy allkeys-lru --dry-run"))
            self.kvctl(cluster, "database set 0 --max-bytes 0")
            node.call("CONFIG", "SET", "maxmemory", "100kb", timeout=30)
            self.assertEqual(200, key_count(node))
            self.assertEqual({("harmful", "maxmemory")}, self.problems(cluster, "database set 0 --policy allkeys-lru", 1))
            self.kvctl(cluster, "database set 0 --policy allkeys-lru --yes")
            wait_until("keys are evicted", lambda: key_count(node) < 200, 60)

    def test_a_flush_can_be_undone_after_a_shrink(self):
        with ShardedCluster(4, shards=1) as cluster, Writer(cluster.nodes[0]):
            node = cluster.nodes[0]
            # All data of the shard has to reach the other nodes, and so does the flushed data.
            cluster.run("MOVE", 1, cluster.add_shard(cluster.nodes[3]))
            fill(node, 50, database=1)
            with node.client(30) as client:
                client.pipeline([("SELECT", 1), ("FLUSHDB",)])
            self.assertEqual({("harmful", "flush_grace")}, self.problems(cluster, "shard remove 1", code=1))
            self.assertRegex(self.kvctl(cluster, "shard remove 1", code=1), r"flush of database 1,.* \d+ min.*kvctl compact --shard 1.*--yes")
            self.assertIn("more shards stay", self.kvctl(cluster, "shrink node4"))
            self.assertEqual({("harmful", "flush_grace")}, self.problems(cluster, "shard remove 1 --dry-run"))
            self.kvctl(cluster, "undo flush --db 1 --yes")
            self.assertEqual(50, key_count(node, 1))
            self.kvctl(cluster, "shard remove 1 --yes")
            self.assertEqual(([0], 50), (list(cluster.shards()), key_count(node, 1)))

    def test_grow_keeps_a_queue_together(self):
        with ShardedCluster(4, shards=1) as cluster, Writer(cluster.nodes[0]), cluster.nodes[0].client(60) as client:
            client.call("SELECT", 2)
            for number in range(300):
                client.pipeline([("MULTI",), ("INCR", "bull:mail:id"), ("HSET", f"bull:mail:{number}", "n", 1),
                                 ("LPUSH", "bull:mail:wait", number), ("EXEC",)])
            self.kvctl(cluster, "grow --group all", code=2)
            self.assertIn("`--group auto` adds", self.kvctl(cluster, "grow 2 --group none --dry-run"))
            self.assertIn("no samples", self.kvctl(cluster, "grow 5 --group auto", code=1))
            self.assertEqual([0], list(cluster.shards()))

            advice = json.loads(cluster.kvctl("-o", "json", "grow", "2", "5", timeout=180).stdout)["advice"]
            self.assertEqual([(2, 1), (5, 0)], [(row["db"], len(row["commands"])) for row in advice])
            self.assertEqual([2, 5], cluster.listing()["split"])
            crossing = cluster.cross_shard_writes()
            self.assertEqual(302, client.call("DEL", *client.call("KEYS", "bull:*")))
            self.assertEqual(crossing, cluster.cross_shard_writes())


class Voters(Case):
    def test_giving_up_a_zone_needs_confirmation(self):
        build_release("release-0.4")
        with ShardedCluster(6, shards=2, node_options=in_zones("abcabc")) as cluster, Writer(cluster.nodes[0]):
            cluster.run("MOVE", 0, 1)
            self.assertIn(("harmful", "zone_tolerance"), self.problems(cluster, "shrink node3 node5 node6", code=1))
            old = self.run_program(RELEASE_0_4, cluster, "shrink node3 node5 node6")
            self.assertRegex(f"{old.returncode} {old.stderr}", "^1 .*fewer zone failures")
            self.assertEqual((6, [0, 1]), (len(cluster.members()), list(cluster.shards())))
            self.assertNotIn("zone failures", self.kvctl(cluster, "shrink node4 node5 node6 --dry-run"))

            self.kvctl(cluster, "member remove node6")
            self.assertIn(("harmful", "zone_tolerance"), self.problems(cluster, "member remove node3", code=1))
            self.assertIn("can be removed only with confirmation", self.kvctl(cluster, "member remove node3 --dry-run"))
            self.assertRaisesRegex(ReplyError, "REFUSED unconfirmed", cluster.nodes[0].call, "KV.MEMBER", "REMOVE", "node3", timeout=30)
            # No four of the five would tolerate the failure of a zone.
            self.assertIn("warning: shard 0 will tolerate fewer zone failures", self.kvctl(cluster, "member remove node5"))
            self.kvctl(cluster, "shrink node3 --yes")
            self.assertEqual(["node1", "node2", "node4"], sorted(cluster.members()))

    def test_the_promotion_of_a_new_member_is_judged(self):
        def start(name, zone, directory=None):
            node = cluster.joiner(name, directory and os.path.join(cluster.directory, directory))
            node.options["zone"] = zone
            node.start()
            return f"{name} {node.host}:{node.peer_port} --wait"

        lost = "as a voter makes shard 0 tolerate fewer zone failures"
        with ShardedCluster(3, shards=1, node_options=in_zones("abc")) as cluster, Writer(cluster.nodes[0]):
            self.assertIn(f"warning: node4 {lost}", self.kvctl(cluster, "member add " + start("node4", "a")))
            self.assertEqual(set(), self.problems(cluster, "member add " + start("node5", "b")))

            self.assertRegex(self.kvctl(cluster, "member add " + start("node6", "a"), code=1), f"{lost}.*member promote node6 --yes")
            self.assertEqual("learner", cluster.members()["node6"])
            self.assertEqual({("harmful", "zone_tolerance")}, self.problems(cluster, "member promote node6", code=1))
            self.assertIn("node6 votes", self.kvctl(cluster, "member promote node6 --yes"))
            self.kvctl(cluster, "member remove node6")
            self.assertEqual({("warning", "zone_tolerance")}, self.problems(cluster, "member add --yes " + start("node7", "b")))
            self.kvctl(cluster, "member remove node7")

            cluster.node("node3").kill()
            wait_until("it is missed", lambda: cluster.kvctl("member", "replace", "node3", "--dry-run", nodes=cluster.nodes[:2]).returncode == 0, 60)
            self.assertIn(f"warning: node3 {lost}", self.kvctl(cluster, "member replace " + start("node3", "a", "successor")))

    def test_zones_count_without_shards(self):
        with ShardedCluster(5, shards=1, node_options=in_zones("aabbc")) as cluster, Writer(cluster.nodes[0]):
            wait_until("the zones are known", lambda: all(row["zone"] for row in cluster.listing(cluster.leader())["nodes"]), 60)
            for line in ("member remove node5", "shrink node4 node5"):
                self.assertIn(("harmful", "zone_tolerance"), self.problems(cluster, line, code=1))
            self.kvctl(cluster, "shrink node2 node4")
            self.assertEqual(["node1", "node3", "node5"], sorted(cluster.members()))

    def test_only_an_unseen_loss_of_tolerance_stops_a_removal(self):
        with harness.Cluster(5) as cluster, Writer(cluster.nodes[0]):
            cluster.nodes[4].kill()
            wait_until("it is missed", lambda: "confirmation" in cluster.kvctl("member", "remove", "node4", "--dry-run").stderr, 60)
            self.assertRegex(self.kvctl(cluster, "member remove node4", code=1), "fewer node failures.*is down.*--yes")
            self.assertEqual({("harmful", "node_tolerance")}, self.problems(cluster, "member remove node4 --yes"))
            self.assertEqual(set(), self.problems(cluster, "member remove node5"))
            self.assertEqual({("warning", "node_tolerance")}, self.problems(cluster, "member remove node3"))
            self.kvctl(cluster, "member remove node2")

    def test_new_kvctl_resizes_a_cluster_of_release_0_4(self):
        build_release("release-0.4")
        cluster = ShardedCluster(4, shards=1)
        for node in cluster.nodes:
            node.bin = RELEASE_0_4
        with cluster, Writer(cluster.nodes[0]):
            for line in ("grow --yes", "shrink node4 --yes", "database set 0 --max-bytes 1gb", "member remove node3 --yes"):
                self.kvctl(cluster, line)
            self.assertEqual((2, [0]), (len(cluster.members()), list(cluster.shards())))

    def test_a_learner_gets_no_vote_and_gives_up_those_from_release_0_4(self):
        def shards_on_learner():
            return [number for number, row in cluster.shards().items()
                    if number != 0 and "learner" in row["replicas"] + row["joining"] + row["leaving"]]

        build_release("release-0.4")
        cluster = ShardedCluster(3, shards=3, split=[0], autopilot="on")
        for node in cluster.nodes:
            node.bin = RELEASE_0_4
        with cluster, Writer(cluster.nodes[0]):
            learner = cluster.joiner("learner")
            learner.bin = RELEASE_0_4
            learner.start()
            self.kvctl(cluster, f"member add learner {learner.host}:{learner.peer_port} --learner --wait")
            cluster.add_shard(learner, *cluster.nodes[:2])
            for node in cluster.nodes:
                node.terminate()
                node.bin = harness.BIN
                node.start().wait_serving()
            wait_until("its replicas have moved", lambda: not shards_on_learner(), 120, 0.2)
            self.assertIn("because learner is a learner", self.kvctl(cluster, "autopilot status"))

            self.assertIn("--learner", self.kvctl(cluster, "shard add --replicas node1,node2,learner --yes", code=1))
            self.assertIn("besides its learners", self.kvctl(cluster, "grow", code=1))
            self.kvctl(cluster, "shard add")
            self.kvctl(cluster, "rebalance")
            self.await_status(cluster, "nothing to do")
            self.kvctl(cluster, "member remove node3")
            self.assertEqual([], shards_on_learner())

            self.kvctl(cluster, "member promote learner")
            self.kvctl(cluster, "rebalance")
            self.assertEqual([1, 2, 3, 4], shards_on_learner())

    def test_a_zone_regains_its_votes_and_a_standby_can_be_replaced(self):
        def standby_zone_b():
            cluster.node("node3").kill()
            cluster.wait_members(90, **{**voters, "node3": "learner"})
            cluster.wait_replicas(1, "node1", "node2", "node4")

        def is_spread():
            row = cluster.shards()[1]
            return len(row["replicas"]) == 3 and {"node3", "node4"} <= set(row["replicas"]) and not row["leaving"]

        voters = {f"node{number}": "voter" for number in range(1, 5)}
        with ShardedCluster(4, autopilot="on", dead_after=3000, node_options=in_zones("aabc")) as cluster, Writer(cluster.nodes[0]):
            cluster.run("MOVE", 0, 1)
            standby_zone_b()
            cluster.node("node3").start()
            cluster.wait_members(90, **voters)
            wait_until("zone b has a replica again", is_spread, 120, 0.2)

            standby_zone_b()
            successor = cluster.joiner("node3", os.path.join(cluster.directory, "successor"))
            successor.options["zone"] = "b"
            successor.start()
            self.assertIn("node3 votes", self.kvctl(cluster, f"member replace node3 {successor.host}:{successor.peer_port} --wait"))
            self.assertEqual(voters, cluster.members())


class Disks(Case):
    def start(self, **options):
        """Shard 1 has database 0, on the nodes 1 to 3. Those from 2 to 3 have small disks, which are returned."""
        mounts = [self.enterContext(harness.Mount(harness.work_directory("-mount"), "tmpfs", 96 << 20)) for _ in range(2)]
        cluster = ShardedCluster(5, shards=1, **options)
        for node, mount in zip(cluster.nodes[1:3], mounts, strict=True):
            node.data = os.path.join(mount.path, "data")
        self.enterContext(cluster)
        cluster.run("MOVE", 0, cluster.add_shard(*cluster.nodes[:3]))
        fill(cluster.nodes[0], 3000)
        return cluster, mounts

    def test_the_autopilot_moves_replicas_before_their_disks_fill(self):
        cluster, mounts = self.start(autopilot="on")
        with Writer(cluster.nodes[0]):
            for mount in mounts:
                mount.balloon(6 << 20)
            cluster.wait_replicas(1, "node1", "node4", "node5")
            self.assertRegex(self.kvctl(cluster, "autopilot status"), "because the disk of node2 is nearly full")

            wait_until("the old replicas are deleted", lambda: not any(os.path.exists(folder(node, 1)) for node in cluster.nodes[1:3]), 60)
            for mount in mounts:
                mount.balloon(8 << 20)
            wait_until("the free space is known", lambda: all(row["disk_free"] < 9 << 20 for row in cluster.listing(cluster.leader())["nodes"]
                                                              if row["name"] in ("node2", "node3")), 60)
            self.assertRegex(self.kvctl(cluster, "member remove node4", code=1), r"node[23] lacks \d+ MiB of disk space")
        self.assertEqual(3000, key_count(cluster.nodes[0]))

    def test_a_plan_that_full_disks_would_stall_is_refused(self):
        def is_rejected():
            try:
                cluster.nodes[0].call("SET", "filler", os.urandom(200_000))
            except ReplyError as error:
                return error.code == "NOSPACE"
            return False

        cluster, mounts = self.start(autopilot="on")
        self.kvctl(cluster, "autopilot pause")
        with Writer(cluster.nodes[0]):
            for mount in mounts:
                mount.balloon(0)
            wait_until("writes are rejected", is_rejected, 90)
            self.kvctl(cluster, "autopilot resume")
            self.await_status(cluster, "wait for disk space: shard 1")
            self.kvctl(cluster, "autopilot pause")
            for line in ("shrink node2 node3 --yes", "member remove node2 --yes"):
                self.assertRegex(self.kvctl(cluster, line, code=1), "disk")
            self.assertFalse(any(row["draining"] for row in cluster.listing()["nodes"]))

            mounts[0].burst()
            wait_until("a rebalance can move the other replica", lambda: "shard 1 from node3" in cluster.kvctl("rebalance", "--dry-run").stdout, 90)
            self.kvctl(cluster, "rebalance")
            self.assertNotIn("node3", cluster.shards()[1]["replicas"])


if __name__ == "__main__":
    harness.main()
