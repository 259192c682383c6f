#!/usr/bin/env python3
"""The procedures in the manuals of earlier releases work with today's programs, with and without shards.

The commands come from each release's commit and run in a shell; only their example hosts and paths are replaced.
Scripts that read the text output, as that release printed it, are written out here.

For a new release, add a class for its new procedures, and two classes at the end for its commit."""

import os
import pathlib
import re
import shlex
import subprocess
import unittest

import harness
from archiving import Archiver
from harness import Cluster, wait_until
from sharding import ShardedCluster

ORDERS = [f"order:{number}" for number in range(10, 30)]
TIME = r"\d{4}-\d\d-\d\dT[\d:.]+Z"
UNDO = "operating/undoing-a-mistake.md"


class Manual(unittest.TestCase):
    """A cluster whose database 0 has ORDERS, and the manual at `commit`."""
    commit = ""
    shards = 1

    @classmethod
    def setUpClass(cls):
        if subprocess.run(["git", "-C", harness.TOP, "cat-file", "-e", cls.commit], capture_output=True, check=False).returncode:
            raise unittest.SkipTest(f"the release before: the history of these sources lacks its commit {cls.commit}")

    def setUp(self):
        self.cluster = self.enterContext(ShardedCluster(1, self.shards, [0] if self.shards > 1 else [], park=60000))
        self.client = self.enterContext(self.cluster.nodes[0].client(60))
        self.client.pipeline([("SET", key, "good") for key in ORDERS])
        self.address = f"127.0.0.1:{self.cluster.nodes[0].client_port}"
        self.folder = pathlib.Path(self.cluster.directory)
        self.variables = {"KVCTL_NODES": self.address, "PATH": f"{harness.BIN}:{os.environ['PATH']}"}
        self.examples = {"db1:6379": self.address, "s3://backups/prod": f"file://{self.folder}/archive", "/backups/monday": "monday"}

    def command(self, page, start):
        """Returns the first command on the page that begins with `start`."""
        text = subprocess.check_output(["git", "-C", harness.TOP, "show", f"{self.commit}:docs/{page}"], text=True)
        found = re.search(rf"^ *(?:\$ )?({re.escape(start)}.*)", re.sub(r"\\\n +", "", text), re.MULTILINE)
        self.assertTrue(found, f"{page} has no command {start}")
        line = found[1].split("  ")[0]  # A comment may follow.

        # No example may reach another machine, or a path outside the test's directory.
        examples = re.compile("|".join(map(re.escape, self.examples)))
        self.assertNotRegex(examples.sub("", line), r"://|:\d{4}| /")
        return examples.sub(lambda example: self.examples[example[0]], line)

    def shell(self, line, codes=(0,)):
        script = f'kvctl() {{ command kvctl --timeout 60s "$@"; }}; {line}'
        done = subprocess.run(["bash", "-o", "pipefail", "-c", script], cwd=self.folder, env=harness.clean_environment(self.variables),
                              stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120 * harness.SLOW, check=False)
        self.assertIn(done.returncode, codes, f"{line}\n{done.stdout}{done.stderr}")
        return done.stdout.strip()

    def follow(self, page, *starts):
        """Runs these commands of the page, and returns the output of the last."""
        return [self.shell(self.command(page, start)) for start in starts][-1]

    def start(self, line):
        words = [os.path.join(harness.BIN, "kvctl"), "--nodes", self.address, *shlex.split(line)[1:]]
        process = Archiver(words, self.folder / f"background{len(list(self.folder.iterdir()))}.log")
        self.addCleanup(process.kill)
        return process

    def spare_node(self):
        """Returns a node that is not started, to which the examples then restore."""
        node = self.enterContext(Cluster(1, start=False, segment_size="1mb", park=60000)).nodes[0]
        peer = f"127.0.0.1:{node.peer_port}"
        self.examples |= {"/var/lib/flashkv": node.data, "--data restored": f"--data {node.data}", "10.0.1.1:7379": peer,
                          ",node2=10.0.1.2:7379,node3=10.0.1.3:7379": "", "standby1:6379": f"127.0.0.1:{node.client_port}"}
        return node

    def flush(self):
        """Doctor's exit code is ignored, because a busy machine causes findings."""
        self.client.call("FLUSHALL")
        wait_until("all shards report it", lambda: self.shell("kvctl -o json doctor", (0, 1)).count("revision_before") == self.shards, 60)

    def assert_intact(self, node=None):
        node = node or self.cluster.nodes[0]
        node.wait_serving(60)
        self.assertEqual([b"good"] * len(ORDERS), node.call("MGET", *ORDERS, timeout=60))


class EveryRelease(Manual):
    def test_backup_and_restore(self):
        node = self.spare_node()
        self.follow("operating/backup.md", "kvctl backup save /", "kvctl backup verify /", "kvctl backup restore /")
        self.assert_intact(node.start())

    def test_archive_and_standby(self):
        page, node = "operating/continuous-backup.md", self.spare_node().start()
        archiver = self.start(self.command(page, "kvctl backup stream")).wait_for()
        node.wait_serving(60)
        follower = self.start(self.command("operating/standby.md", "kvctl --nodes standby1")).wait_for("following changes")
        self.client.call("SET", "last", 1)
        archiver.stop()
        follower.stop()
        self.assert_intact(node)
        self.assertEqual(b"1", node.call("GET", "last", timeout=60))
        self.assertRegex(self.follow(page, "kvctl backup verify", "kvctl backup list"), TIME)

    def test_export_and_import(self):
        self.follow("using/exporting.md", "kvctl --nodes db1:6379 export dump.rdb", "kvctl --nodes db1:6379 export -")
        self.client.call("FLUSHALL")
        self.follow("using/migrating.md", "kvctl --nodes db1:6379 import dump.rdb")
        self.assert_intact()

    def test_budgets_locks_and_users(self):
        listed = self.follow("using/eviction.md", "kvctl database set 0", "kvctl database set 1", "kvctl database list")
        self.assertRegex(listed, r"\n *1 .* 512.* allkeys-lru")

        self.examples["./backup.sh"] = "kvctl type nightly"
        self.assertEqual("string", self.follow("using/locks.md", "kvctl lock"))

        password = self.follow("operating/security.md", "kvctl user add admin").split()[-1]
        self.follow("operating/security.md", "kvctl user add app", "kvctl user rules default off")
        self.shell("kvctl get order:17", (1,))
        self.assertEqual("good", self.shell(f"kvctl --user admin --pass {password} get order:17"))


class Release03(EveryRelease):
    commit = "97b0f5a2"

    def repair(self):
        """Follows the steps around the search for REV."""
        node = self.spare_node()
        self.variables["SOURCE"] = "incident.backup"
        self.assertEqual("good", self.follow(UNDO, "kvctl backup save", "kvctl --db 9 import", "kvctl --db 9 get"))
        self.follow(UNDO, "kvctl import", "kvctl backup restore")
        self.assert_intact()
        self.assert_intact(node.start())

    def test_undoing_a_flush(self):
        self.flush()
        pattern = r"(?:\(shard (\d+)\) )?executed FLUSHALL \(revision before:\s+(\d+)\)"
        points = re.findall(pattern, self.shell(self.command(UNDO, "kvctl doctor"), (0, 1)))
        self.assertEqual(self.shards, len(points))
        self.assertCountEqual(points, re.findall(pattern, self.shell("kvctl -o json doctor", (0, 1))))
        self.variables["REV"] = ",".join(f"{shard}:{revision}" if shard else revision for shard, revision in points)
        self.repair()

    def test_undoing_a_write(self):
        def now():
            seconds, microseconds = map(int, self.client.call("TIME"))
            return seconds + microseconds / 1e6

        # A time separates two writes only if they are further apart than the shards' clocks.
        for value in ("good", "bad"):
            start = now()
            wait_until("the clock advances", lambda start=start: now() > start + 0.1)
            self.client.call("SET", "order:17", value)
        bad, good = (line.split("\t") for line in self.follow(UNDO, "kvctl history").splitlines()[:2])
        self.variables["REV"] = str(int(bad[0]) - 1)
        if self.shards > 1:
            self.examples['--rev "$REV"'] = f"--at {good[-1]}"
        self.repair()

    def test_columns(self):
        scripts = {"""kvctl status | awk '$2 == "leader" {print $1, $3}'""": f"node1 {self.address}",
                   """kvctl member list | awk '$1 == "node1" {print $3}'""": "voter",
                   "kvctl check | tail -1 | awk '{print $1, $2, $4}'": "node1 equal right",
                   "kvctl check --shard 0 | awk '/ at index / {print $1, $4}'": r"equal \d+",
                   "kvctl top | awk 'NR == 1 {print $2, $3, $8}'": "leader node1 term",
                   """kvctl top | awk '/^NAME/ {getline; print $1, $2}'""": "node1 leader",
                   "kvctl history order:17 | awk -F'\t' '{print $3, $5, $NF}'": rf"good ({TIME}) \1",
                   "kvctl -n 1 watch --from 0 --limit 1 | awk -F'\t' '{print $3, $6, $NF}'": rf"k ({TIME}) \1"}
        if self.shards > 1:
            scripts["kvctl top | awk '/^SHARD IN/ {getline; print $1, $7}'"] = "0 node1"
        self.shell("kvctl -n 1 set k v")
        wait_until("top has the role", lambda: '"role":"leader"' in self.shell("kvctl -o json top"), 60)
        for script, expected in scripts.items():
            with self.subTest(script):
                self.assertRegex(self.shell(script), f"^{expected}$")

    def test_a_wrapper_overrides_its_defaults(self):
        self.shell("kvctl set k v --ttl 1h --ttl 1d --ttl 1h --db 1 --db 0")
        self.assertAlmostEqual(3600, self.client.call("TTL", "k"), delta=600)
        self.assertEqual(ORDERS[10:12], self.shell("kvctl scan --keys --prefix k --prefix order:2 --limit 5 --limit 2").split())
        self.start(f"kvctl backup stream file://{self.folder}/archive --keep 7d --keep 30M").wait_for("keeping 30")

    def test_import_without_transactions(self):
        self.shell("kvctl export - | gzip > dump.rdb.gz")
        self.client.pipeline([("FLUSHALL",), "ACL SETUSER mover on >secret ~* +@read +@write +@connection".split()])
        self.variables |= {"KVCTL_USER": "mover", "KVCTL_PASS": "secret"}
        self.follow("using/migrating.md", "gzip -dc")
        self.assert_intact()

    def test_import_into_a_full_cache(self):
        self.shell("kvctl export dump.rdb; kvctl database set 1 --max-bytes 200kb --policy allkeys-lru")
        self.client.pipeline([("SELECT", 1), *(("SET", number, os.urandom(1000)) for number in range(300))])
        self.assertIn(f"keys: {len(ORDERS)} copied", self.shell("kvctl import dump.rdb --source-db 0 --db 1"))
        self.assertIn(b"good", self.client.call("MGET", *ORDERS))


class Release04(EveryRelease):
    commit = "9e2b4db6"

    def test_undoing_mistakes(self):
        self.client.call("DEL", *ORDERS)
        self.shell(self.command(UNDO, "kvctl undo key") + " --yes")
        self.assert_intact()

        self.flush()
        self.follow("tutorial.md", "kvctl undo flush")
        self.assert_intact()

    def test_printed_points(self):
        self.flush()
        self.assertIn(self.command(UNDO, "kvctl undo flush"), self.shell("kvctl doctor | grep undo:", (0, 1)))
        self.shell("kvctl backup save monday")
        for point in [self.shell(script, (0, 1)) for script in (
                "kvctl doctor | awk '/state before:/ {print $4}'", "kvctl history order:17 --count 1 | cut -f7 | sed s/before=//")]:
            self.client.call("DEL", *ORDERS)
            self.shell(f"kvctl import monday --rev {point}")
            self.assert_intact()

    def test_columns(self):
        self.assertEqual("node1", self.shell(self.command("tutorial.md", "leader=") + "; echo $leader"))
        self.assertRegex(self.shell("kvctl history order:17 | cut -f5-8"), rf"^{TIME}\tcommit=\S+\tbefore=\S+\tbefore_time={TIME}$")
        self.assertEqual(str(self.shards), self.shell("kvctl check | grep -c 'large collections: 0 checked, 0 corrupt'"))
        if self.shards > 1:
            wait_until("status counts the shards", lambda: re.search("node1 +leads 2/2", self.shell("kvctl status")), 60)


class Release05(Release04):
    commit = "4ae1a8b5"

    def test_undoing_a_commit(self):
        self.client.call("DEL", *ORDERS)
        self.examples["917504"] = re.search(r"commit=(\S+)", self.shell("kvctl history order:17"))[1]
        self.shell(self.command(UNDO, "kvctl undo commit") + " --yes")
        self.assert_intact()

    def test_getting_the_old_and_the_new_jobs_of_a_queue(self):
        self.client.call("RPUSH", "jobs", "old")
        self.flush()
        self.client.call("RPUSH", "jobs", "new")
        self.shell(self.command(UNDO, "kvctl undo flush --overwrite") + " --yes")
        self.client.call(*self.command(UNDO, "redis-cli LMOVE").split()[1:])
        self.assertEqual([b"old", b"new"], self.client.call("LRANGE", "jobs", 0, -1))
        self.assert_intact()

    def test_encrypting_and_rotating_the_key(self):
        def wait_for_the_first_key():
            wanted = self.shell("head -1 master.key | tr -d '\\n' | sha256sum | cut -c1-16")
            wait_until("the key is in use", lambda: f"encryption_key_id:{wanted}" in node.call("INFO", "persistence").decode(), 60)

        page, node = "operating/encryption.md", self.spare_node()
        self.examples["/etc/flashkv/"] = ""
        self.follow(page, "(umask 077")
        node.options["encryption-key-file"] = self.variables["KVCTL_ENCRYPTION_KEY_FILE"] = str(self.folder / "master.key")
        self.follow("operating/backup.md", "kvctl backup save /", "kvctl backup restore /")
        node.start()
        wait_for_the_first_key()

        self.follow(page, "cp -p master.key", "(openssl rand", "sync master.new")
        wait_for_the_first_key()
        self.shell("sed -i 2d master.key")
        node.kill()
        self.assert_intact(node.start())


class Whole03(Release03):
    def test_sharding(self):
        self.follow("operating/sharding.md", "kvctl shard add", "kvctl shard add", "kvctl database split 0 --shards 1,2 --dry-run")
        self.shell(self.command("operating/sharding.md", "kvctl database split").removesuffix(" --dry-run"))
        self.assertEqual({1, 2}, {shard for shard, row in self.cluster.shards().items() for span in row["slots"] if span["database"] == 0})
        self.follow("operating/sharding.md", "kvctl rebalance")
        self.assert_intact()


class Sharded03(Release03):
    shards = 2


class Whole04(Release04):
    pass


class Sharded04(Release04):
    shards = 2

    def test_placement_rules(self):
        page = "using/split-databases.md"
        self.follow(page, "kvctl database group 0 'bull", "kvctl database group 0 --as", "kvctl database ungroup")
        self.assertCountEqual(["bull:*:", "unacked"], re.findall('"pattern":"(.*?)"', self.shell("kvctl -o json database list")))
        self.assert_intact()


class Whole05(Release05):
    def test_importing_a_dump_in_redis_server_mode(self):
        page, node = "using/development.md", self.spare_node()
        self.shell("kvctl export dump.rdb")
        program = self.folder / "redis-server"
        program.symlink_to(os.path.join(harness.BIN, "kvnode"))

        # In the foreground, so that the test can always stop it.
        flags = self.command(page, "redis-server --ignore").removesuffix(" --daemonize yes").split()[1:]
        server = harness.spawn([program, *flags, "--dir", self.folder, "--bind", node.host, "--port", str(node.client_port)],
                               self.folder / "redis.log", harness.clean_environment())
        self.addCleanup(server.wait)
        self.addCleanup(server.kill)
        wait_until("the server is ready", lambda: node.call("DBSIZE") == 0, 60)
        self.variables["KVCTL_NODES"] = f"{node.host}:{node.client_port}"
        self.follow(page, "kvctl import dump.rdb")
        self.assertEqual([b"good"] * len(ORDERS), node.call("MGET", *ORDERS, timeout=60))


class Sharded05(Release05, Sharded04):
    pass


del EveryRelease, Release03, Release04, Release05  # Only their subclasses run.

if __name__ == "__main__":
    harness.main()
