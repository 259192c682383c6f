#!/usr/bin/env python3
"""Known issues in which a request waits for something that should not concern it."""

from known import Case, expected_failure, happens, harness, has_input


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


if __name__ == "__main__":
    harness.main()
