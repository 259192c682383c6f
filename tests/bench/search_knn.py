"""The rows of tests/bench/search that compare KNN with other systems, by the CPU time of all nodes."""

import argparse
import os
from collections.abc import Callable, Iterable, Iterator
from typing import Any, NamedTuple

from harness import Client, Cluster
from search_rows import DIMENSIONS, NEIGHBORS, Command, Row, await_idle, execute, paired, per_cpu_second, postgresql, use_libraries
from systems import Failed

UNIT = "queries per CPU second"
RECALL = 0.95
QUERIES = 200
# Of the graphs.
DEGREE, BUILD_WIDTH = 16, 64
SEARCH_WIDTHS = 10, 16, 24, 32, 48, 64, 96, 128, 192, 256, 512


class Searcher(NamedTuple):
    search: Callable[[Any], Iterable[int]]
    pids: tuple[int, ...]
    queries: Any

    def rate(self) -> float:
        return per_cpu_second(len(self.queries), lambda: [self.search(query) for query in self.queries], *self.pids)

    def recall(self, truth: list[set[int]]) -> float:
        hits = sum(len(best.intersection(self.search(query))) for query, best in zip(self.queries, truth, strict=True))
        return hits / NEIGHBORS / len(truth)


def pids_of(cluster: Cluster) -> tuple[int, ...]:
    return tuple(node.process.pid for node in cluster.nodes)


def command(query: Any) -> Command:
    return ("FT.SEARCH", "vectors", f"*=>[KNN {NEIGHBORS} @v $q AS distance]", "PARAMS", 2, "q", query.tobytes(),
            "SORTBY", "distance", "RETURN", 1, "distance", "DIALECT", 2)


def search(client: Client, query: Any) -> list[int]:
    return [int(key) for key in client.call(*command(query))[1::2]]


def knn_row(options: argparse.Namespace, cluster: Cluster, metric: str, vectors: Any, queries: Any) -> Row:
    import faiss
    faiss.omp_set_num_threads(1)
    flat = faiss.IndexFlat(DIMENSIONS, faiss.METRIC_L2 if metric == "L2" else faiss.METRIC_INNER_PRODUCT)
    flat.add(vectors)
    commands = [command(query) for query in queries]
    with cluster.leader().client(600) as client:
        client.call("FT.CREATE", "vectors", "SCHEMA", "v", "VECTOR", "FLAT", 6, "TYPE", "FLOAT32", "DIM", DIMENSIONS,
                    "DISTANCE_METRIC", metric)
        replies = execute(client, commands)
        for node in cluster.followers():
            with node.client(600) as follower:
                if execute(follower, commands) != replies:
                    raise Failed(f"{metric}: {node.name} and the leader return different results")
        for query, reply in zip(queries, replies, strict=True):
            # Rounding may swap neighbors at nearly equal distances, so compare the distances of the returned keys.
            scores, numbers = flat.search(query[None], 2 * NEIGHBORS)
            distances = {int(n): float(s if metric == "L2" else 1 - s) for n, s in zip(numbers[0], scores[0], strict=True)}
            found = {int(key): float(fields[1]) for key, fields in zip(reply[1::2], reply[2::2], strict=True)}
            if len(found) != NEIGHBORS or any(
                    max(abs(distance - best), abs(distance - distances.get(key, 9))) > 1e-5
                    for (key, distance), best in zip(found.items(), distances.values(), strict=False)):
                raise Failed(f"{metric}: FlashKV returns {found}, but Faiss {distances}")
        await_idle(*pids_of(cluster))
        pairs = paired(options, Searcher(lambda query: search(client, query), pids_of(cluster), queries).rate,
                       Searcher(lambda query: flat.search(query[None], NEIGHBORS)[1][0], (os.getpid(),), queries).rate)
        client.call("FT.DROPINDEX", "vectors")
    return Row(f"`KNN` {metric}, {len(vectors):,} vectors", UNIT, "Faiss `IndexFlat`", pairs, at_least=2.5)


def knn(options: argparse.Namespace, cluster: Cluster) -> Iterator[Row]:
    use_libraries()
    import numpy
    count, query_count = (2000, 3) if options.quick else (100_000, 20)
    # Faiss has no cosine metric, but on unit vectors it equals the inner product.
    vectors = numpy.random.default_rng(1).standard_normal((count + query_count, DIMENSIONS), dtype=numpy.float32)
    vectors /= numpy.linalg.norm(vectors, axis=1, keepdims=True)
    with cluster.leader().client(600) as client:
        execute(client, (("HSET", number, "v", vectors[number].tobytes()) for number in range(count)))
    for metric in ("COSINE", "L2", "IP"):
        yield knn_row(options, cluster, metric, vectors[:count], vectors[count:])


def embeddings(options: argparse.Namespace) -> tuple[Any, Any]:
    """Returns unit vectors and queries. The synthetic ones form overlapping clusters, with a spectrum that decays like
    that of sentence embeddings."""
    use_libraries()
    import numpy
    if options.embeddings:
        rows = numpy.fromfile(options.embeddings, numpy.float32).reshape(-1, DIMENSIONS)
    else:
        count, generator = QUERIES + (3000 if options.quick else 100_000), numpy.random.default_rng(1)
        rotation = numpy.linalg.qr(generator.standard_normal((DIMENSIONS, DIMENSIONS)))[0]
        points = 0.7 * generator.choice(generator.standard_normal((1000, DIMENSIONS)), count)
        points += generator.standard_normal(points.shape)
        rows = (points * (numpy.arange(DIMENSIONS) + 12) ** -0.75 @ rotation).astype(numpy.float32)
    rows /= numpy.linalg.norm(rows, axis=1, keepdims=True)
    return rows[QUERIES:], rows[:QUERIES]


def approximate_row(options: argparse.Namespace, cluster: Cluster, vectors: Any, graph: Searcher,
                    set_width: Callable[[int], object], name: str) -> Row:
    """The graph searches with the least width that reaches the recall, and FlashKV with its defaults."""
    truth = [set((-row).argpartition(NEIGHBORS)[:NEIGHBORS].tolist()) for row in graph.queries @ vectors.T]
    for width in SEARCH_WIDTHS:
        set_width(width)
        if graph.recall(truth) >= RECALL:
            break
    with cluster.leader().client(600) as client:
        client.call("CONFIG", "SET", "hnsw", "approximate")
        client.call("FT.CREATE", "vectors", "SCHEMA", "v", "VECTOR", "HNSW", 6, "TYPE", "FLOAT32", "DIM", DIMENSIONS,
                    "DISTANCE_METRIC", "COSINE")
        execute(client, (("HSET", number, "v", vector.tobytes()) for number, vector in enumerate(vectors)))
        await_idle(*pids_of(cluster))
        ours = Searcher(lambda query: search(client, query), pids_of(cluster), graph.queries)
        recall = ours.recall(truth)
        if recall < RECALL:
            raise Failed(f"the recall is only {recall:.3f}")
        return Row(f"`KNN` at recall {recall:.3f}, {len(vectors):,} vectors", UNIT,
                   f"{name} at recall {graph.recall(truth):.3f}", paired(options, ours.rate, graph.rate))


def hnsw(options: argparse.Namespace, cluster: Cluster) -> Iterator[Row]:
    vectors, queries = embeddings(options)
    import faiss
    index = faiss.IndexHNSWFlat(DIMENSIONS, DEGREE, faiss.METRIC_INNER_PRODUCT)
    index.hnsw.efConstruction = BUILD_WIDTH
    index.add(vectors)
    graph = Searcher(lambda query: index.search(query[None], NEIGHBORS)[1][0].tolist(), (os.getpid(),), queries)
    yield approximate_row(options, cluster, vectors, graph, lambda width: setattr(index.hnsw, "efSearch", width),
                          "Faiss HNSW")._replace(at_least=0.5)


def pgvector(options: argparse.Namespace, cluster: Cluster) -> Iterator[Row]:
    vectors, queries = embeddings(options)
    import psycopg
    # The table and its graph fit in the buffers, and queries are prepared and binary.
    with postgresql(os.path.join(cluster.directory, "postgresql.log"), "shared_buffers=1GB", "maintenance_work_mem=1GB") as url, \
            psycopg.connect(url, autocommit=True) as database:
        database.execute(f"CREATE EXTENSION vector; CREATE TABLE items (id int, v vector({DIMENSIONS}))")
        database.cursor().executemany("INSERT INTO items VALUES (%s, %b::vector)", enumerate(row.tolist() for row in vectors))
        database.execute(f"CREATE INDEX ON items USING hnsw (v vector_ip_ops) WITH (m = {DEGREE}, ef_construction = {BUILD_WIDTH})")
        select = f"SELECT id FROM items ORDER BY v <#> %b::vector LIMIT {NEIGHBORS}"
        graph = Searcher(lambda query: [row[0] for row in database.execute(select, [query.tolist()], prepare=True)],
                         (database.info.backend_pid,), queries)
        yield approximate_row(options, cluster, vectors, graph, lambda width: database.execute(f"SET hnsw.ef_search = {width}"),
                              "pgvector HNSW")._replace(at_least=2)
