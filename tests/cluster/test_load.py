#!/usr/bin/env python3
"""More than a node can take: crowds, clients that never read, floods, the largest commands, names that hang.

Here is what holds on a machine of any speed. Latency and goodput are measured by tests/bench/load."""

import contextlib
import os
import unittest

import crowd
import data
import harness
from crowd import KIB, MIB, Bench, figure
from harness import SMALL, Cluster, ReplyError, wait_until
from history import Load

MAX_INFLIGHT, MAX_OUTPUT, LOG_MEMORY = 64 * MIB, 256 * MIB, 2 * 32 * MIB  # the defaults
BOMB = "*" + "a" * 1000 + "b*"


@contextlib.contextmanager
def steady_cluster(**options):
    """Nobody is elected and no link breaks meanwhile. The election timeout is so long that a busy machine causes
    neither; one node begins with a short one, so that the first leader is not waited for."""
    with Cluster(start=False, election_timeout=20_000, park=20_000, **options) as cluster:
        first, second, third = cluster.nodes
        second.start()
        third.start()
        first.start({"election-timeout": 300})

        def handed_over():
            if cluster.leader(60) is not first:
                return True
            first.call("KV.TRANSFER", second.name)
            return False
        wait_until("another node leads", handed_over, 60)
        first.kill()
        first.start()
        for node in cluster.nodes:
            node.wait_serving(60)
        before = crowd.ties(cluster)
        yield cluster
        assert before == crowd.ties(cluster), f"{before} became {crowd.ties(cluster)}"


def expect_memory(what, size, most):
    print(f"    {what}: {size / KIB:,.1f} KiB of at most {most / KIB:,.0f}")
    assert size <= most or harness.SLOW > 1, what  # A sanitizer keeps what was freed.


def expect_short_turns(node, what, work, most_ms=50):
    """By processor time. The halt of a virtual machine counts as that, too, but does not come three times in a row."""
    node.call("CONFIG", "SET", "latency-monitor-threshold", 1, timeout=60)
    for _ in range(3):
        node.call("LATENCY", "RESET", timeout=60)
        work()
        longest = max((row[3] for row in node.call("LATENCY", "LATEST", timeout=60) if row[0] == b"turn"), default=0)
        print(f"    {what}: the longest turn took {longest} ms")
        if longest <= most_ms or harness.SLOW > 1:
            return
    raise AssertionError(f"{what}: turns of more than {most_ms} ms")


def word(reply):
    return reply.code if isinstance(reply, ReplyError) else reply


class Crowds(unittest.TestCase):
    def test_f34_twelve_thousand_connections_of_which_a_thousand_ask(self):
        crowd.allow_connections(12_100)
        with steady_cluster(max_connections=12_100) as cluster:
            nodes = follower, leader = cluster.followers()[0], cluster.leader()
            value = os.urandom(30 * KIB)
            leader.call("SET", "page", value, timeout=60)
            before = {node: node.memory() for node in nodes}
            with crowd.connections(follower, 12_000) as clients:
                for node in nodes:
                    expect_memory(f"a connection, {node.name}", (node.memory() - before[node]) / 12_000, 20 * KIB)
                active = clients[::12]
                for done in range(0, 100_000 if harness.LONG else 2000, 1000):
                    self.assertEqual(set(range(done + 1, done + 1001)), set(crowd.ask_all(active, "INCR", "count")))
                # What a connection once needed it does not keep.
                used = {node: figure(node, "used_memory") for node in nodes}
                self.assertEqual({value}, set(crowd.ask_all(active, "SET", "page", value, "NX", "GET")))
                wait_until("idle connections give their buffers back", lambda: all(
                    figure(node, "used_memory") < used[node] + len(active) * 10 * KIB for node in nodes), 60)
                self.assertEqual({len(value)}, set(crowd.ask_all(active, "STRLEN", "page")))
            wait_until("all are forgotten", lambda: figure(follower, "connected_clients") == 1
                       and figure(leader, "proxied_clients") == 0, 60)

    def never_read(self, cluster, node, value, gets, is_enough):
        node.call("SET", "large", value, timeout=60)
        with crowd.never_reading(node, "large", gets), node.client(60) as other:
            def others_are_served():
                self.assertEqual(["OK"], other.pipeline([("SET", "small", 1)]))
                for one in cluster.nodes:
                    self.assertLess(figure(one, "used_memory"), 4 * MAX_OUTPUT)  # before the machine suffers
                return is_enough()
            wait_until("replies have piled up", others_are_served, 120)
            self.assertEqual(value, other.call("GET", "large"))
        wait_until("their replies are dropped", lambda: figure(node, "unread_bytes") == 0, 60)

    def test_f33_a_hundred_clients_ask_for_megabytes_and_never_read(self):
        with steady_cluster() as cluster:
            for node in [cluster.leader(), cluster.followers()[0]][:2 if harness.LONG else 1]:
                self.never_read(cluster, node, os.urandom(MIB), 500,
                                lambda node=node: figure(node, "unread_bytes") >= 100 * MIB)
                expect_memory(node.name, crowd.peak_memory(node), MAX_OUTPUT * 1.2)

    def test_f33_they_go_on_writing_and_are_given_bounded_room(self):
        with steady_cluster() as cluster:
            node = cluster.followers()[0]

            def is_enough():
                closed = figure(node, "max_output_closed") + figure(node, "output_limit_closed")
                return closed == 100 if harness.LONG else closed > 0 or figure(node, "unread_bytes") > 200 * MIB
            self.never_read(cluster, node, b"x" * MIB, 15_000, is_enough)
            for one in cluster.nodes:
                expect_memory(one.name, crowd.peak_memory(one), (MAX_OUTPUT + MAX_INFLIGHT + LOG_MEMORY) * 1.2)

    def flood(self, cluster, node, configured):
        """Open loops of a rate that no machine answers: first on a thousand keys, with --long on one, too."""
        length = {"seconds": 10} if harness.LONG else {"requests": 600_000}
        with Load(cluster.nodes, clients=3, timeout=120, pause=0.005) as load:
            for keys in (1000, 1) if harness.LONG else (1000,):
                Bench(node, rate=10_000_000, burst=16, drop=True, connections=200, pipeline=4096, keys=keys, timeout=300,
                      **length).result()
            load.wait_ok(50, 60)
            load.check(cluster.nodes, ok_min=50)
        self.assertEqual((0, 0), (load.count("fail"), load.count("info")))
        self.assertGreater(figure(node, "reads_paused"), 0, "that was no flood")
        for one in cluster.nodes:
            expect_memory(one.name, crowd.peak_memory(one), (configured + 2 * 8 * MIB) * 1.2)

    def test_f36_a_flood_takes_bounded_memory_and_fails_nobody(self):
        with steady_cluster(segment_size="8mb") as cluster:
            # max-inflight bounds the commands that are read, and again the entries that are made of them.
            self.flood(cluster, cluster.followers()[0], 2 * MAX_INFLIGHT)
        if harness.LONG:
            with steady_cluster(segment_size="8mb") as cluster:
                self.flood(cluster, cluster.leader(), MAX_INFLIGHT + MAX_OUTPUT)


class Commands(unittest.TestCase):
    def test_f35_the_largest_is_taken_and_a_byte_more_is_refused_before_the_log(self):
        key, value = b"k" * 64 * KIB, os.urandom(8 * MIB)
        with steady_cluster(max_value="8mb") as cluster:
            leader = cluster.leader()
            for node in (leader, cluster.followers()[0]):
                with node.client(60) as client:
                    written = figure(leader, "values_bytes_raw")
                    replies = client.pipeline([("SET", key + b"k", 1), ("SET", "k", value + b"v"), ("EXISTS", "k")])
                    self.assertEqual(["TOOBIG", "TOOBIG", 0], [word(reply) for reply in replies])
                    self.assertEqual(written, figure(leader, "values_bytes_raw"))

                    def largest(client=client):
                        self.assertTrue(["OK", value] == client.pipeline([("SET", key, value), ("GET", key)]))
                        steps = [("SET", "n", 0)] + [("INCR", "n")] * 9999
                        self.assertEqual(["OK", *range(1, 10_000)], client.pipeline(steps))
                        self.assertEqual(["OK", *range(1, 10_000)], client.pipeline([["MULTI"], *steps, ["EXEC"]])[-1])
                    expect_short_turns(leader, f"through {node.name}", largest, most_ms=250)

    def test_f37_a_length_that_is_only_announced_takes_no_memory(self):
        with Cluster(1, handshake_timeout=120_000) as cluster, crowd.connections(cluster.nodes[0], 200) as clients:
            node = cluster.nodes[0]
            used = figure(node, "used_memory")
            for client in clients:
                client.send_raw(b"PING\r\n*131072\r\n$4\r\nMSET\r\n$8388608\r\nk")
            self.assertEqual({"PONG"}, {client.read() for client in clients})
            grown = figure(node, "used_memory") - used
            expect_memory("a connection", grown / len(clients), 64 * KIB)

    def test_f39_no_command_holds_the_loop(self):
        cases = {  # commands, and whether the last one is refused
            "KEYS": ([("KEYS", "*none*"), ("KEYS", BOMB)], False),
            "SCAN": ([("SCAN", 0, "MATCH", BOMB, "COUNT", 1_000_000)] * 100, False),
            "SCAN in a transaction": ([["MULTI"], *[("SCAN", 0, "MATCH", BOMB, "COUNT", 1)] * 1000, ["EXEC"]], False),
            "CONFIG GET": ([("CONFIG", "GET", *[BOMB] * 16)] * 60, False),
            "CONFIG GET of too much": ([("CONFIG", "GET", *[BOMB] * 1000)], True),
            "COMMAND LIST": ([("COMMAND", "LIST", "FILTERBY", "PATTERN", BOMB)] * 200, False),
            "COMMAND DOCS of too many": ([("COMMAND", "DOCS", *["set"] * 1025)], True),
            "COMMAND INFO of too many": ([("COMMAND", "INFO", *["set"] * 1025)], True),
            "WATCH": ([("WATCH", *range(50_000))], False),
            "WATCH of one more": ([("WATCH", *range(50_000)), ("WATCH", "more")], True),
            "WATCH of a million": ([("WATCH", *range(1_000_000))], True),
            "SUBSCRIBE": ([("SUBSCRIBE", number) for number in range(50_000)], False),
        }
        with Cluster(1) as cluster:
            node = cluster.nodes[0]

            def ask(name):
                commands, is_refused = cases[name]
                with node.client(120) as client:
                    errors = [reply.code for reply in client.pipeline(commands) if isinstance(reply, ReplyError)]
                self.assertEqual(["TOOBIG"] if is_refused else [], errors)
            data.fill(node, "a" * 10_000, 100, 1)
            for name in cases:
                with self.subTest(name):
                    expect_short_turns(node, name, lambda name=name: ask(name))
            keys = 10_000_000 if harness.LONG else 200_000
            Bench(node, operation="fill", keys=keys, value_size=1, pipeline=256, timeout=1200).result()
            expect_short_turns(node, f"KEYS of {keys:,}", lambda: ask("KEYS"))


class Starved(unittest.TestCase):
    def test_f17_sixty_four_files_and_two_hundred_clients(self):
        """All but one are kept for data and peers."""
        with Cluster(1, start=False, **SMALL) as cluster:
            node = cluster.nodes[0]
            node.prefix = ["prlimit", "--nofile=64:64"]
            node.start().wait_serving()
            with contextlib.ExitStack() as stack:
                def let_in():
                    client = stack.enter_context(node.client(60))
                    return client.call("PING") and client
                first = wait_until("one is let in", let_in)
                for number in range(200):
                    self.assertEqual("ERR max number of clients reached",
                                     str(stack.enter_context(node.client(60)).read()))
                    if number % 10 == 0:
                        self.assertEqual("OK", first.call("SET", number, os.urandom(60 * KIB)))
            self.assertEqual(20, wait_until("the next one is let in", lambda: node.call("DBSIZE")))

    def test_f18_names_that_hang_keep_nobody_from_writing_or_dialling(self):
        with Cluster(5, start=False, **SMALL) as cluster:
            names = crowd.start_with_names(cluster)
            *gone, needed, _ = cluster.followers()
            with Load([node for node in cluster.nodes if node not in gone], clients=3, value_size=8000) as load:
                for node in gone:
                    crowd.hang(cluster, names, node)
                load.wait_ok(100, 60)
                # No majority without this one, whose name is looked up while the two others still hang.
                needed.kill()
                needed.start().wait_serving(60)
                load.wait_ok(100, 60)
                load.check(cluster.alive(), ok_min=100)
            self.assertEqual(harness.EXIT_CLEAN, needed.terminate(60))


if __name__ == "__main__":
    harness.main()
