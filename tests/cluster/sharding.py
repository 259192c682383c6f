"""sharding.py - real kvnode processes with several shards.

    with ShardedCluster(3, shards=2, split=[0]) as cluster:   # shards 0 and 1; other options as for harness.Cluster
        cluster.run("MOVE", 5, 1)
"""

import functools
import json
import re
from collections.abc import Iterable
from typing import Any

import harness
from harness import Client, Node, ReplyError, wait_until

Json = dict[str, Any]
# For tests that do not retry: a loaded machine must not cause an election.
PATIENT = {"election_timeout": 3000, "park": 60000}


class ShardedCluster(harness.Cluster):
    """`shards` includes shard 0. The databases in `split` are split over all shards. The autopilot is off by
    default, because most tests place the leaders and replicas themselves."""

    def __init__(self, count: int = 3, shards: int = 2, split: Iterable[int] = (), **options: Any) -> None:
        super().__init__(count, **{"segment_size": "1mb", "autopilot": "off", **options})
        self.initial: tuple[int, Iterable[int]] | None = (shards, split)

    def start(self) -> "ShardedCluster":
        super().start()
        if self.initial:
            (shards, split), self.initial = self.initial, None
            wait_until("all nodes are up", lambda: all(
                row["up"] for node in self.nodes for row in self.listing(node)["nodes"]))
            for _ in range(1, shards):
                self.add_shard()
            for database in split:
                self.run("SPLIT", database)
        return self

    def node(self, name: str) -> Node:
        """The newest node with this name."""
        return next(node for node in reversed(self.nodes) if node.name == name)

    def listing(self, node: Node | None = None) -> Json:
        """KV.SHARD LIST, by default of the first running node."""
        return json.loads((node or self.alive()[0]).call("KV.SHARD", "LIST", timeout=30))

    def shards(self, node: Node | None = None) -> dict[int, Json]:
        return {shard["id"]: shard for shard in self.listing(node)["shards"]}

    def submit(self, *words: str | int) -> Json:
        """Sends KV.SHARD until the cluster accepts it, and returns the reply without waiting for the operation."""
        def attempt() -> Json:
            try:
                return json.loads(self.alive()[0].call("KV.SHARD", *words, timeout=30))
            except ReplyError as error:
                if error.code in (*harness.REFUSED, "UNCERTAIN") or str(error).startswith("REFUSED unreachable"):
                    raise
                raise AssertionError(f"KV.SHARD {words}: {error}") from error
        return wait_until(f"KV.SHARD {words} is accepted", attempt, 90)

    def wait(self, submitted: Json, seconds: float = 90, state: str = "done") -> Json:
        """Waits until the operation has ended in `state`, and returns its final status."""
        last: Json = {}

        def has_ended() -> bool:
            last.update(self.listing()["operation"] or {"id": 0})
            return last["id"] >= submitted["operation"] and last["state"] != "running"
        if submitted["operation"] != 0:
            try:
                wait_until("the operation ends", has_ended, seconds, 0.1)
            except AssertionError as error:
                raise AssertionError(f"{error}: {last}") from None
            assert last["state"] == state, last
        return last

    def run(self, *words: str | int, seconds: float = 90) -> Json:
        submitted = self.submit(*words)
        self.wait(submitted, seconds)
        return submitted

    def add_shard(self, *replicas: Node) -> int:
        names = ("REPLICAS", ",".join(node.name for node in replicas)) if replicas else ()
        return self.run("ADD", *names)["shard"]

    def shard_leader(self, shard: int) -> Node:
        def find() -> Node | None:
            name = self.shards()[shard]["leader"]
            return self.node(name) if name and self.node(name).alive() else None
        return wait_until(f"shard {shard} has a leader", find, 30)

    def lead(self, *nodes: Node) -> None:
        """Makes these nodes the leaders of the shards 0, 1, and so on, and waits until all running nodes know it."""
        def is_settled(shard: int, name: str) -> bool:
            if self.shards()[shard]["leader"] != name:
                with self.alive()[0].client(90) as client:
                    client.call("KV.ROUTE", shard)
                    client.call("KV.TRANSFER", name)
            return all(self.shards(node)[shard]["leader"] == name for node in self.alive())
        for shard, node in enumerate(nodes):
            wait_until(f"{node.name} leads shard {shard}", functools.partial(is_settled, shard, node.name), 90)

    def wait_replicas(self, shard: int, *names: str) -> None:
        """Waits until exactly these nodes have a replica, and all of them vote."""
        def is_settled() -> bool:
            row = self.shards()[shard]
            return sorted(row["replicas"]) == sorted(names) and not row["joining"] and not row["leaving"]
        wait_until(f"shard {shard} is on {names}", is_settled, 90, 0.1)

    def cross_shard_writes(self) -> int:
        """The writes across shards that the running nodes have coordinated."""
        return sum(int(count) for node in self.alive()
                   for count in re.findall(rb"cross_shard_writes:(\d+)", node.call("INFO", "everything", timeout=30)))

    def route(self, shard: int, node: Node | None = None) -> Client:
        """A connection to one replica of the shard, by default the leader."""
        client = (node or self.shard_leader(shard)).client()
        client.call("KV.ROUTE", shard)
        return client
