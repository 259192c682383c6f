#!/usr/bin/env python3
"""Known issues in which a request waits for something that should not concern it."""

from known import Case, expected_failure, happens, harness, has_input

from importing import run


class Waits(Case):
    def submit(self, node, *words):
        """Sends a command on a new connection, and returns that once the node has read the command."""
        client = self.connect(node)
        client.send(*words)
        node.call("PING")
        return client


class RestartedScript(Waits):
    def test_other_keys_stay_writable(self):
        cluster, client = self.single(script_time_limit=60_000)
        (node,) = cluster.nodes
        # The pauses double, so that at any speed the script soon reads a key that has changed since its TIME.
        script = "redis.call('time') for key = 1, 40 do for _ = 1, 2 ^ key do end redis.call('get', key) end"
        self.assertFalse(has_input(self.submit(node, "EVAL", script, 0), 0.5))
        client.call("SET", "unrelated", 0)
        for key in range(40):
            self.submit(node, "SET", key, 1)

        def is_blocked():
            client.send("SET", "unrelated", 1)
            return not (has_input(client, 3) and client.read())
        with expected_failure("a write waits"):
            self.assertFalse(happens(is_blocked, 30), "a write waits")


class SlowSearches(Waits):
    TEXT = " ".join(f"word{n}" for n in range(500))
    COSTLY = "|".join(f"*none{n}*" for n in range(100))

    def setUp(self):
        cluster, self.client = self.single(search_timeout=60_000)
        (self.node,) = cluster.nodes
        self.client.call(*"FT.CREATE docs PREFIX 1 doc: SCHEMA text TEXT v VECTOR FLAT 6 DIM 1 TYPE FLOAT32 DISTANCE_METRIC L2".split())
        run(self.client, map(self.document, range(8000)))
        self.assertEqual(self.client.call("FT.SEARCH", "docs", "*", "LIMIT", 0, 0), [8000])

    def document(self, number):
        return "HSET", f"doc:{number}", "text", self.TEXT, "v", bytes(4)

    def test_a_filtered_knn_delays_no_unrelated_write(self):
        self.submit(self.node, "FT.SEARCH", "docs", f"({self.COSTLY})=>[KNN 1 @v $v]", "PARAMS", 2, "v", bytes(4), "DIALECT", 2)
        loader = self.connect(self.node)
        for first in range(8000, 9000, 20):
            loader.send_raw(b"".join(loader.encode(self.document(first + n)) for n in range(20)))
            if not all(has_input(loader, 0.5) and loader.read() for _ in range(20)):
                break
        self.client.send("SET", "unrelated", 1)
        with expected_failure("no reply"):
            self.assertTrue(has_input(self.client, 1), "no reply")

    def test_many_searches_end_in_time_and_leave_room_for_other_reads(self):
        self.client.call("RPUSH", "list", *range(50_000))
        searches = [self.submit(self.node, "FT.SEARCH", "docs", self.COSTLY, "TIMEOUT", 1000, "DIALECT", 2) for _ in range(36)]
        self.client.send("LRANGE", "list", 0, -1)
        with expected_failure("no reply"):
            self.assertTrue(has_input(self.client, 3), "no reply")
        with expected_failure("no timeout"):
            self.assertTrue(has_input(searches[-1], 0), "no timeout")


if __name__ == "__main__":
    harness.main()
