#!/usr/bin/env python3
"""The same random commands for a real redis-server and for a cluster: every reply must be the same, byte for byte, but
for what likeness.py allows. A failure prints the seed and what was asked before."""

import collections
import contextlib
import os
import random
import re
import shutil
import sys
import time
import unittest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))

import harness  # noqa: E402
import likeness  # noqa: E402
import permissions  # noqa: E402
import random_types  # noqa: E402
from harness import Cluster  # noqa: E402
from reference import Raw, Redis  # noqa: E402
from sharding import PATIENT, ShardedCluster  # noqa: E402

# Of each connection: pipelines, and the commands in one.
PIPELINES, DEPTH_MAX = 25, 16
SCAN_PAGES_MAX = 1000


@unittest.skipUnless(shutil.which("redis-server"), "redis-server is not installed")
class CommandTable(unittest.TestCase):
    """What COMMAND says of each command that Redis has, too: clients and proxies route by it."""

    # Flags of Redis that mean nothing here, and those that say something else here on purpose.
    FLAGS = {"noscript", "skip_monitor", "skip_slowlog", "sentinel", "no_mandatory_keys", "allow_busy", "no_multi",
             "may_replicate", "no_async_loading", "touches_arbitrary_keys", "loading", "stale", "denyoom"}
    # Scripts are flagged as writes; WAIT blocks; WATCH is answered by who leads.
    OTHERWISE = {"eval", "evalsha", "fcall", "wait", "watch"}
    # Redis 7.2 says other than 7.0, which Debian ships.
    NEWER = {"client|setname", "msetnx", "randomkey", "scan", "command|getkeys", "command|getkeysandflags", "zrank",
             "zrevrank"}

    def text(self, value):
        """Bytes as text, without what Redis notes of keys."""
        if isinstance(value, list):
            items = [self.text(item) for item in value]
            return items[2:] if items[:1] == ["notes"] else items
        return value.decode() if isinstance(value, bytes) else value

    def table(self, port):
        with harness.Client(port) as client:
            rows = self.text(client.call("COMMAND"))
        return {row[0]: row for row in rows + [part for row in rows for part in row[9]]}

    def compare(self, ours, theirs):
        name = ours[0]
        self.assertEqual(theirs[3:6], ours[3:6], "places of keys")
        if name != "sinterstore":  # Its flags changed in 7.4: see test_keys_of_every_command.
            self.assertEqual(theirs[8], ours[8], "specification of keys")
        if name not in self.NEWER:
            self.assertEqual(theirs[1], ours[1], "arity")
            self.assertEqual(theirs[7], ours[7], "tips")
        if name not in self.OTHERWISE:
            self.assertEqual(set(theirs[2]) - self.FLAGS, set(ours[2]) - self.FLAGS, "flags")
            self.assertEqual(set(theirs[6]), set(ours[6]), "categories")

    def test_commands_of_redis_8_are_as_there(self):
        with Redis("8.8") as redis, Cluster(1) as cluster:
            theirs, ours = self.table(redis.port), self.table(cluster.nodes[0].client_port)
            for name in permissions.OF_REDIS_8:
                with self.subTest(name):
                    self.compare(ours[name.lower()], theirs[name.lower()])

    def test_every_command_of_redis_7_4_is_listed_or_rejected_with_advice(self):
        with Redis("7.4") as redis, Cluster(1) as cluster:
            client = self.enterContext(harness.Client(cluster.nodes[0].cluster_client_port))
            theirs, ours = self.table(redis.port), self.table(cluster.nodes[0].client_port)
            for name in sorted(set(theirs) - set(ours)):
                words = name.split("|")
                words += ["1"] * (abs(theirs[name][1]) - len(words))
                with self.subTest(name):
                    self.assertRegex(str(client.pipeline([words])[0]), r"(not supported: |\().*\b(use|edit) ")

    def test_administration_replies_are_those_of_redis_7_4(self):
        lines = """SAVE, SAVE x, BGSAVE x, BGSAVE SCHEDULE x, BGSAVE SCHEDULE, LASTSAVE x, MODULE LIST x, MODULE x,
            MEMORY PURGE, MEMORY STATS x, LOLWUT VERSION x, FAILOVER, FAILOVER ABORT, FAILOVER ABORT x, FAILOVER TIMEOUT 0,
            FAILOVER TIMEOUT x, FAILOVER TO a, FAILOVER TO a x, FAILOVER FORCE FORCE, CLIENT KILL MAXAGE 0,
            CLIENT KILL MAXAGE x, CLIENT KILL MAXAGE 9999, SADD s a, SSCAN s 0 NOVALUES, HSET h f v, HSCAN h 0 NOVALUES,
            BITCOUNT no x 1, BITCOUNT s 0, BITCOUNT no -1 -2 x, BITPOS no 1 x""".split(",")
        with Redis("7.4") as redis, Cluster(1) as cluster:
            with contextlib.closing(Both(redis, cluster.nodes[0], 3, likeness.same)) as both:
                both.exchange([line.encode().split() for line in lines])
                servers = (both.theirs, both.ours)
                self.assertEqual(*(re.findall(rb" (\S+?)=", server.ask([b"CLIENT", b"INFO"]).value) for server in servers))
                for command in (b"LASTSAVE", b"LOLWUT", b"MEMORY DOCTOR", b"MEMORY MALLOC-STATS", b"MEMORY STATS"):
                    self.assertEqual(*(server.ask(command.split()).raw[:1] for server in servers), command)
                theirs, ours = ({(name.value, value.raw[:1]) for name, value in
                                 likeness.pairs(server.ask([b"MEMORY", b"STATS"]).parts)} for server in servers)
                self.assertLessEqual(ours, theirs)

    def test_keys_of_every_command(self):
        calls = [[f"key{at}" if word[0] == "<" else word for at, word in enumerate(call)]
                 for call in permissions.CALLS if permissions.is_of_redis_7(call)]
        calls += [line.split() for line in ("ZUNION 3 a b", "ZUNION 0 a", "LMPOP x a LEFT", "ZINTERSTORE a -1 b", "SORT a STORE")]
        asked = [("COMMAND", part, *call) for call in calls for part in ("GETKEYS", "GETKEYSANDFLAGS")]
        with Redis("7.4") as redis, Cluster(1) as cluster:
            with harness.Client(redis.port) as theirs, cluster.nodes[0].client() as ours:
                for question, *replies in zip(asked, theirs.pipeline(asked), ours.pipeline(asked)):
                    with self.subTest(question):
                        self.assertEqual(*map(str, replies))

    def test_is_that_of_redis(self):
        with Redis() as redis, Cluster(1) as cluster:
            theirs = self.table(redis.port)
            ours = self.table(cluster.nodes[0].client_port)
            both = sorted(set(theirs) & set(ours))
            for name in both:
                with self.subTest(name):
                    self.compare(ours[name], theirs[name])
            self.assertGreater(len(both), 240)

    def test_keys_of_a_command(self):
        questions = ("GETKEYS MSET a 1 b 2", "GETKEYS EVAL s 2 a b c", "GETKEYS EVAL s 9 a", "GETKEYS EVAL s x a",
                     "GETKEYS OBJECT HELP", "GETKEYS OBJECT NOSUCH a", "GETKEYS OBJECT ENCODING a",
                     "GETKEYS MEMORY USAGE a", "GETKEYS CLUSTER MEET a b", "GETKEYS NOSUCH a", "GETKEYS GET a b",
                     "GETKEYSANDFLAGS RENAME a b", "GETKEYSANDFLAGS COPY a b", "INFO dbsize",
                     "GETKEYSANDFLAGS GETEX a PERSIST", "LIST FILTERBY OTHER x", "LIST FILTERBY MODULE x",
                     "INFO config|get get|x", "NOSUCH", "COUNT x")
        with Redis() as redis, Cluster(1) as cluster:
            theirs, ours = Raw(redis.port, 2), Raw(cluster.nodes[0].client_port, 2)
            for question in questions:
                words = ["COMMAND", *question.split()]
                with self.subTest(question):
                    replies = []
                    for server in (theirs, ours):
                        server.send([[word.encode() for word in words]])
                        reply = self.text(server.read()[1])
                        replies.append(sorted(map(str, self.flat(reply))))
                    self.assertEqual(*replies)

    def flat(self, value):
        """Without the order of sets, and without flags that mean nothing here."""
        if not isinstance(value, list):
            return [] if isinstance(value, str) and value[1:].strip() in self.FLAGS else [value]
        return [item for part in value for item in self.flat(part)]


@unittest.skipUnless(shutil.which("redis-server"), "redis-server is not installed")
class Monitoring(unittest.TestCase):
    maxDiff = None

    """What agents ask every server that calls itself Redis: the same shapes, and the same counts."""

    READS = ("GET a", "GET no", "MGET a no b", "EXISTS a no", "TOUCH a no", "TTL a", "PTTL no", "TYPE a", "TYPE no", "STRLEN a",
             "GETRANGE a 0 1", "OBJECT ENCODING a", "EXPIRETIME no", "SET a 1", "SET a 2 GET", "SET no 1 XX", "SETNX a 1",
             "GETSET b 3", "GETEX a", "GETEX no", "GETDEL b", "GETDEL b", "INCR a", "APPEND a x", "SETRANGE a 0 y", "COPY a c",
             "COPY no c", "RENAME c d", "EXPIRE a 100", "PERSIST a", "DEL d", "WATCH a no", "UNWATCH", "MULTI", "GET a", "GET no",
             "INCR a", "SET s 1", "EXEC", "DBSIZE", "SCAN 0")
    ERRORS = ("NOSUCH", "GET", "GET a b", "INCR text", "CONFIG NOSUCH", "CONFIG GET", "MULTI", "SET a", "EXEC", "EXEC", "AUTH x y",
              "SET a 1 EX 0", "HELLO 9", "CLIENT KILL x", "SLOWLOG GET -7", "LATENCY GRAPH no", "SLOWLOG LEN x", "LATENCY HISTORY")

    def shape(self, value):
        """Numbers as what they are, not how much."""
        if isinstance(value, list):
            return [self.shape(part) for part in value]
        return value[:1] if value[:1] == b":" else value

    def ask(self, server, line):
        return server.ask([word.encode() for word in line.split()])

    def info(self, server, section):
        lines = self.ask(server, f"INFO {section}")[1].decode().removeprefix("txt:").split("\r\n")
        return dict(line.split(":", 1) for line in lines if ":" in line)

    def hits(self, server):
        stats = self.info(server, "stats")
        return stats["keyspace_hits"], stats["keyspace_misses"]

    def after_each(self, lines, servers):
        """Asks both, one line after the other, and stops after each where INFO is answered."""
        is_open = False
        for line in lines:
            for server in servers:
                self.ask(server, line)
            is_open = line == "MULTI" or (is_open and line != "EXEC")
            if not is_open:
                yield line

    def both(self, protocol=2):
        redis, cluster = self.enterContext(Redis()), self.enterContext(Cluster(1, latency_monitor_threshold=0))  # As in Redis.
        servers = Raw(redis.port, protocol), Raw(cluster.nodes[0].client_port, protocol)
        for server in servers:
            self.addCleanup(server.close)
            for line in ("MSET a 1 b 2 text x", "CONFIG SET slowlog-log-slower-than 0", "CONFIG RESETSTAT", "SLOWLOG RESET"):
                self.ask(server, line)
        return servers

    def test_replies_have_the_shapes_of_redis(self):
        for protocol in (2, 3):
            servers = self.both(protocol)
            for line in ("SET k " + "v" * 200, "SLOWLOG LEN", "SLOWLOG GET 2", "MSET " + "k v " * 40, "SLOWLOG GET 1", "SLOWLOG GET 0",
                         "LATENCY LATEST", "LATENCY HISTORY command", "LATENCY RESET", "LATENCY RESET command no",
                         "LATENCY HISTOGRAM no", "CONFIG GET slowlog-max-len", "CONFIG GET SLOWLOG-log-*",
                         "CONFIG GET latency-tracking", "SLOWLOG RESET", "CONFIG RESETSTAT"):
                with self.subTest(line, protocol=protocol):
                    theirs, ours = (self.shape(self.ask(server, line)[1]) for server in servers)
                    if line.startswith("SLOWLOG GET"):
                        self.assertEqual([entry[:4] + [len(entry)] for entry in theirs], [entry[:4] + [len(entry)] for entry in ours])
                    else:
                        self.assertEqual(theirs, ours)
            histograms = []
            for server in servers:
                self.ask(server, "SET k v")
                name, (calls, count, title, steps) = self.ask(server, "LATENCY HISTOGRAM set")[1]
                histograms.append((name, calls, count, title, len(steps), steps[-1]))
            self.assertEqual(*histograms)

    def test_counts_are_those_of_redis(self):
        servers = self.both()
        for line in self.after_each(self.READS, servers):
            self.assertEqual(*map(self.hits, servers), line)
        calls = []
        for server in servers:
            rows = self.info(server, "commandstats")
            self.assertIn("cmdstat_set", rows)
            calls.append({name: [part for part in row.split(",") if not part.startswith("usec")] for name, row in rows.items()
                          if name.split("_")[1].split("|")[0] not in ("info", "hello")})
        self.assertEqual(*calls)

    def test_reads_of_collections_hit_and_miss_as_in_redis(self):
        servers = self.both()
        lines = """RPUSH l 1 2, HSET h1 f 1, SADD s 1, ZADD z 0 1, SET w1 1, LRANGE l 0 1, LLEN no, HGET h1 no, HGETALL no,
            SUNION s no, ZUNION 3 z s no, ZSCAN z 0, GEOPOS z 1, LCS a no, SORT_RO l, SORT_RO no, SORT_RO l BY w* GET h*->f,
            SORT_RO l GET h*, BITCOUNT a, GETBIT no 0, PFCOUNT no no, DUMP l, DUMP a, DUMP no, OBJECT ENCODING l,
            LPOP l""".split(",")
        for line in self.after_each(lines, servers):
            with self.subTest(line):
                self.assertEqual(*map(self.hits, servers))
            for server in servers:
                self.ask(server, "CONFIG RESETSTAT")

    def test_errors_are_counted_as_in_redis(self):
        servers = self.both()
        for line in self.after_each(self.ERRORS, servers):
            self.assertEqual(*(self.info(server, "errorstats") for server in servers), line)
            self.assertEqual(*(self.info(server, "stats")["total_error_replies"] for server in servers), line)
        calls = [{name: row.split(",")[3:] for name, row in self.info(server, "commandstats").items()} for server in servers]
        self.assertEqual(*calls)


def pipeline(rng, make):
    """Some commands, perhaps as a transaction."""
    commands = [make(rng) for _ in range(rng.randrange(1, DEPTH_MAX))]
    if rng.random() > 0.15:
        return commands
    # Walks may not stand beside writes in a transaction.
    walks = (b"SCAN", b"KEYS", b"DBSIZE", b"RANDOMKEY", b"WAIT", b"SWAPDB", b"OBJECT", b"MEMORY")
    end = rng.choice([[[b"EXEC"]]] * 6 + [[[b"DISCARD"]], [[b"EXEC", b"x"], [b"DISCARD"]]])
    return [[b"MULTI"], *(command for command in commands if command[0] not in walks), *end]


class Both:
    """A connection to Redis and one to a node, which are asked the same."""

    def __init__(self, redis, node, protocol, same):
        self.theirs, self.ours = Raw(redis.port, protocol), Raw(node.client_port, protocol)
        self.title = f"RESP{protocol}, {node.name}"
        self.same = same
        self.history = collections.deque(maxlen=30)
        self.answered = collections.Counter()  # without an error, by name

    def close(self):
        self.theirs.close()
        self.ours.close()

    def check(self, command, theirs, ours):
        self.answered[command[0]] += not theirs.raw.startswith((b"-", b"+QUEUED"))
        if not self.same(command, theirs, ours):
            at = max(0, len(os.path.commonprefix([theirs.raw, ours.raw])) - 100)
            before = "\n".join(f"  {one!r:.200}" for one in self.history)
            raise AssertionError(f"{command!r:.300} ({self.title}), from byte {at}\nredis-server: {theirs.raw[at:]!r:.400}\n"
                                 f"here: {ours.raw[at:]!r:.400}\nafter:\n{before}")

    def exchange(self, commands):
        self.theirs.send(map(likeness.for_redis, commands))
        self.ours.send(commands)
        queued, checked = [], []
        for command in commands:
            self.history.append(command)
            theirs, ours = self.theirs.read(), self.ours.read()
            if theirs.raw == b"+QUEUED\r\n":
                queued.append(command)
            if command[0] == b"EXEC" and theirs.parts and ours.parts:
                replies = list(zip(queued, theirs.parts, ours.parts, strict=True))
            else:
                replies = [(command, theirs, ours)]
            for reply in replies:
                self.check(*reply)
            checked += replies
        # The rest of the pipeline may have changed the key, so an unfinished scan starts again.
        for command, _, ours in checked:
            if likeness.is_scan(command) and ours.parts and ours.value[0] != b"0":
                self.scan(command[0], command[1], *command[3:])

    def scan(self, name, key, *options):
        """Cursors differ, but what a whole scan finds does not."""
        command = [name, key, b"0", *options]
        theirs, ours = self.theirs.ask(likeness.for_redis(command)), self.ours.ask(command)
        self.check(command, theirs, ours)
        if likeness.is_error(ours):
            return
        cursor, items = ours.value
        for page in range(SCAN_PAGES_MAX):
            if cursor == b"0":
                break
            # The first pages keep the count of the command. Then it grows, to save round trips.
            count = [b"COUNT", b"%d" % (10 * page + len(items))] if page >= 3 else []
            cursor, more = self.ours.ask([name, key, cursor, *options, *count]).value
            items += more
        assert cursor == b"0", f"{command} does not end"
        difference = likeness.scanned(command, theirs.value[1]) ^ likeness.scanned(command, items)
        assert not difference, f"{command} ({self.title}): only one complete iteration has {difference!r:.400}"

    def pop(self, key, count):
        """Redis is told to remove what chance took here."""
        expected = min(count, likeness.number(self.theirs.ask([b"SCARD", key])))
        taken = self.ours.ask([b"SPOP", key, b"%d" % count]).value
        assert len(taken) == likeness.number(self.theirs.ask([b"SREM", key, *taken])) == expected, f"SPOP {key} {count}"

    def swap_dumps(self, key):
        """Each restores what the other has dumped."""
        dumps = [server.ask([b"DUMP", key]).value for server in (self.ours, self.theirs)]
        for server, dump in zip((self.theirs, self.ours), dumps):
            reply = server.ask([b"RESTORE", key, b"0", dump, b"REPLACE"]).raw
            assert reply == b"+OK\r\n", f"RESTORE {key} {dump!r:.300}: {reply}"

    def compare_key(self, rng, key):
        kind = self.theirs.ask([b"TYPE", key]).raw[1:-2]
        whole = random_types.whole(kind, key)
        self.exchange([[b"TYPE", key], [b"PTTL", key], whole])
        if rng.random() < 0.3:
            if kind in (b"hash", b"set", b"zset"):
                self.scan(kind[:1].upper() + b"SCAN", key)
            self.swap_dumps(key)
            if kind == b"set":
                self.pop(key, rng.choice([1, 3, 100, 4500]))
            self.exchange([whole])

    def compare_states(self, rng):
        for database in random_types.DATABASES:
            self.exchange([[b"SELECT", database], [b"DBSIZE"], [b"KEYS", b"*"]])
            for key in sorted(self.theirs.ask([b"KEYS", b"*"]).value):
                self.compare_key(rng, key)


@unittest.skipUnless(shutil.which("redis-server"), "redis-server is not installed")
class LikeRedis(unittest.TestCase):
    def compare(self, redis, rounds, families, same=likeness.same, is_split=False, **options):
        """The same seed every time, so that a green commit is green for everybody; the long run takes a new one."""
        seed = int(os.environ.get("SEED", time.time() if harness.LONG else 1))
        answered = collections.Counter()
        cluster = ShardedCluster(3, 3, map(int, random_types.DATABASES), **PATIENT, **options) if is_split else Cluster(**options)
        with redis, cluster:
            nodes = [cluster.leader(), *cluster.followers()]
            for number in range(rounds * (20 if harness.LONG else 1)):
                for family in families:
                    rng = random.Random(f"{seed} {number} {family.name}")
                    both = Both(redis, nodes[number % 3], rng.choice([2, 3]), same)
                    with contextlib.closing(both), self.subTest(family.name, SEED=seed, round=number):
                        both.exchange([[b"FLUSHALL"], [b"SELECT", rng.choice(random_types.DATABASES)]])
                        both.exchange(family.begin(rng, number))
                        for _ in range(PIPELINES):
                            both.exchange(pipeline(rng, family.make))
                        both.compare_states(rng)
                    answered += both.answered
            if is_split:
                self.assertGreater(cluster.cross_shard_writes(), 2 * rounds * len(families), "more than the flushes")
            for counter in (b"blocks_written", b"blocks_read") if "block_entries" in options else ():
                self.assertRegex(b"".join(node.call("INFO", "everything") for node in nodes), counter + b":[1-9]")
        print(f"{answered.total()} replies to {len(answered)} commands were no errors")
        self.assertEqual(set(), {name for family in families for name in family.names} - set(answered), "never succeeded")

    def test_strings_and_keys(self):
        self.compare(Redis(), 60, [random_types.Strings()])

    def test_all_types_beside_redis_7_4(self):
        self.compare(Redis("7.4"), 10, random_types.OF_7_4)

    def test_newer_commands_beside_redis_8(self):
        self.compare(Redis("8.8"), 10, random_types.OF_8)

    def test_claims_and_idempotent_producers(self):
        self.compare(Redis("8.8"), 10, random_types.OF_8_8)

    def test_options_of_redis_8_across_shards_and_in_chunks(self):
        families = [*random_types.OF_8_8, *(one for one in random_types.OF_8 if one.name == "options")]
        self.compare(Redis("8.8"), 4, families, is_split=True, string_chunk_size=3)

    def test_a_stream_keeps_its_order_of_claims_in_another_shard(self):
        """Group G has a released entry, H has none, and I has no index. The keys a and b are in different shards."""
        lines = ["FLUSHALL", *(f"XADD a {n} f v" for n in range(1, 9))]
        for group in "GHI":
            lines += [f"XGROUP CREATE a {group} 0", f"XREADGROUP GROUP {group} C STREAMS a >"]
        lines += ["XNACK a G FAIL IDS 1 8", "XREADGROUP GROUP H C CLAIM 900000 STREAMS a >"]
        for group in "GH":
            lines += [f"XCLAIM a {group} D 0 6 7 4 IDLE 9000000", f"XCLAIM a {group} D 0 3 1 5 2"]
        ways = (["RENAME a b"], "b"), (["COPY a b"], "b"), (["MOVE a 1", "SELECT 1"], "a"), (["SWAPDB 0 1", "SELECT 1"], "a")
        with Redis("8.8") as redis, ShardedCluster(1, 3, [0], **PATIENT) as cluster:
            cluster.run("MOVE", 1, 1)
            for commands, key in ways:
                claims = [f"XREADGROUP GROUP {group} E CLAIM 0 STREAMS {key} >" for group in "GHI"]
                with self.subTest(commands[0]), contextlib.closing(Both(redis, cluster.nodes[0], 3, likeness.same)) as both:
                    both.exchange([line.encode().split() for line in lines + commands + claims])

    def test_options_of_valkey(self):
        lines = """HSETEX h XX FIELDS 1 a 1, EXISTS h, HSETEX h NX FIELDS 1 a 2, HSETEX h nx FIELDS 1 b 3, HSETEX h NX XX FIELDS 1 a 4,
            HSETEX h XX XX FNX EX 900 FIELDS 1 c 5, HSETEX h XX FNX FIELDS 1 c 6, HSETEX new NX FXX FIELDS 1 a 7, HGETALL h,
            ZADD z 1 a 2 b, HSETEX z NX FIELDS 1 a 8, ZSCAN z 0 NOSCORES, ZSCAN z 0 noscores MATCH b, ZSCAN no 0 NOSCORES"""
        with Redis("valkey") as redis, Cluster(1) as cluster:
            with contextlib.closing(Both(redis, cluster.nodes[0], 3, likeness.same)) as both:
                both.exchange([line.encode().split() for line in lines.split(",")])

    def test_split_databases(self):
        """The most frequent keys, a, b and c, are in three different shards."""
        self.compare(Redis("7.4"), 4, [random_types.Strings(), *random_types.OF_7_4], is_split=True)

    def test_split_databases_beside_redis_8(self):
        if not harness.LONG:
            self.skipTest("runs with --long")
        self.compare(Redis("8.8"), 2, random_types.OF_8, is_split=True)

    def test_packed_collections(self):
        families = [one for one in random_types.OF_8 if one.fill in ("HSET", "SADD", "ZADD")]
        self.compare(Redis("8.8"), 10, families, block_entries=8, block_after=0)

    def test_lists_and_streams_in_blocks(self):
        for release, families in (("7.4", random_types.OF_7_4), ("8.8", random_types.OF_8)):
            families = [one for one in families if one.fill == "RPUSH" or isinstance(one, random_types.Streams)]
            for count in (3, 8, 256) if harness.LONG else (3,):
                with self.subTest(release, block_entries=count):
                    self.compare(Redis(release), 10, families, block_entries=count, block_after=0)

    def test_chunked_strings(self):
        families = [random_types.Strings(), *(one for one in random_types.OF_7_4 if one.name in ("bits", "hyperloglogs"))]
        for size, is_split in ((1, False), (7, False), (3, True)):
            with self.subTest(string_chunk_size=size):
                self.compare(Redis("7.4"), 8, families, is_split=is_split, string_chunk_size=size)

    def test_long_names_and_range_tombstones(self):
        families = [one for one in random_types.OF_7_4 if one.fill in ("HSET", "SADD", "ZADD", "GEOADD")]
        self.compare(Redis("7.4"), 7, families, name_on_disk_above=8, range_tombstone_above=0)

    def test_all_types_beside_the_redis_of_this_machine(self):
        """It may be as old as 7.0, or newer than 7.4."""
        self.compare(Redis(), 4, random_types.OF_7_0, likeness.same_in_any_release)


if __name__ == "__main__":
    harness.main()
