"""The rows of tests/bench/search with a large index on one node."""

import argparse
import os
import pathlib
from collections.abc import Iterator

import articles
import harness
from harness import Cluster, Node
from search_rows import Row, cpu_seconds, expect_documents, paired, per_cpu_second
from systems import Failed
from test_upgrade import build_release, cluster_of


def groupby(options: argparse.Namespace, cluster: Cluster) -> Iterator[Row]:
    count = 2000 if options.quick else 1_000_000

    def aggregate(node: Node) -> None:
        rows = node.call(*articles.GROUPBY, "TIMEOUT", 0, timeout=600)[1:]
        if sorted((int(row[1]), int(row[3])) for row in rows) != [(n, count // 100) for n in range(100)]:
            raise Failed(f"GROUPBY returns {rows}")

    def rate(node: Node) -> float:
        return per_cpu_second(count, lambda: aggregate(node), node.process.pid)

    release = "release-0.4" if options.quick else "release-0.4-optimized"
    build_release(release)
    with cluster_of(os.path.join(harness.TOP, "build", release, "bin"), park=60000) as released:
        new, old = cluster.leader(), released.start().leader()
        for node in new, old:
            with node.client(600) as client:
                client.call(*articles.CREATE)
                articles.load(client, count)
                expect_documents(client, "articles", count)
        pairs = paired(options, lambda: rate(new), lambda: rate(old))
    yield Row(f"`GROUPBY`, {count:,} documents", "documents per CPU second", "release 0.4", pairs, at_least=5)


def restart(options: argparse.Namespace, cluster: Cluster) -> Iterator[Row]:
    count = 4000 if options.quick else 100_000
    node = cluster.leader()

    def cpu_ms_at_first_search() -> float:
        if node.call("FT.SEARCH", "articles", "@tag:{t1}", "LIMIT", 0, 0, timeout=600) != [10]:
            raise Failed("a tag does not have 10 documents")
        return 1000 * cpu_seconds(node.process.pid)

    def checkpoints() -> list[pathlib.Path]:
        return list(pathlib.Path(node.data).glob("*/*.search"))

    with node.client(600) as client:
        articles.load(client, count)
    pairs = []
    for _ in range(options.rounds):
        begin = 1000 * cpu_seconds(node.process.pid)
        node.call(*articles.CREATE)
        build = cpu_ms_at_first_search() - begin
        with node.client():
            harness.wait_until("a checkpoint is begun", checkpoints)
        node.terminate()
        node.start().wait_serving(600)
        pairs.append((cpu_ms_at_first_search(), build))
        node.call("FT.DROPINDEX", "articles")
        # The next build must not find the memory of this index mapped already.
        node.terminate()
        with node.start().wait_serving(600).client():
            harness.wait_until("the checkpoint is removed", lambda: not checkpoints())
    yield Row(f"Start until the first search, {count:,} documents", "ms of CPU", "building the index", pairs, at_most=0.5)
