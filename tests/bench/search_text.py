"""The rows of tests/bench/search that measure text search on one node.

The text is that of GCIDE, the GNU Collaborative International Dictionary of English (GPL 2 or later), which derives from
Webster's dictionary of 1913 and from WordNet. It is read from Debian's package dict-gcide.
"""

import argparse
import contextlib
import ctypes
import functools
import gzip
import multiprocessing
import os
import pathlib
import random
import re
import statistics
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from typing import Any, NamedTuple, Protocol

import harness
from harness import Client, Cluster, Node, wait_until
from search_rows import Row, await_idle, cpu_seconds, execute, expect_documents, paired, use_library
from systems import Failed, rotated
from test_upgrade import build_release, cluster_of

DICTIONARY = "/usr/share/dictd/gcide.dict.dz"
PASSAGES, PASSAGE_WORDS = 3, 110
TOP = 10
PATIENCE = 3600  # Seconds for a build or a query.
MIB = 1024 * 1024
# The default of both FlashKV and RediSearch.
STOP_WORDS = """a is the an and are as at be but by for if in into it no not of on or such that their then there these they this
to was will with""".split()
QUESTION = "which small plants grow under water near rocky shores during winter".split()


class Query(NamedTuple):
    name: str
    kind: str  # "union" of stemmed words, "phrase", or "patterns" that must all match.
    words: list[str]
    scorer: str = "BM25STD"

    def text(self) -> str:
        inner = {"union": " | ".join(self.words), "phrase": f'"{" ".join(self.words)}"', "patterns": " ".join(self.words)}
        return f"@text:({inner[self.kind]})"


class Build(NamedTuple):
    cpu_ms: float
    growth_mib: float  # Of the process's resident anonymous memory.
    reported_mib: float  # 0 if the engine does not report it.


class Engine(Protocol):
    name: str

    def build(self) -> Build:
        """Indexes the stored documents in a new process, which has no freed memory to reuse."""

    def search(self, query: Query, seconds: float) -> tuple[int, float]:
        """Returns the number of matches, and the microseconds of CPU time per search."""


@functools.cache
def dictionary() -> list[str]:
    """The words, without pronunciations, etymologies and source marks. Only punctuation that all engines treat alike is kept."""
    if not os.path.exists(DICTIONARY):
        raise Failed(f"{DICTIONARY} is missing: install the package dict-gcide, or omit the text rows from --rows")
    with gzip.open(DICTIONARY, "rt", encoding="latin-1") as file:
        return re.findall(r"[A-Za-z]+[,.;:]?", re.sub(r"\\[^\\\n]*\\|\[[^][]*\]", " ", file.read()))


def documents(count: int) -> Iterator[str]:
    """The dictionary fills only 13,000 documents, so each document joins passages from random places."""
    words, chooser = dictionary(), random.Random(1)
    for _ in range(count):
        starts = [chooser.randrange(len(words) - PASSAGE_WORDS) for _ in range(PASSAGES)]
        yield " ".join(" ".join(words[start:start + PASSAGE_WORDS]) for start in starts)


def queries() -> list[Query]:
    """No pattern expands to more than 200 words, which is where RediSearch stops."""
    first = dict.fromkeys(re.findall("[a-z]{4,}", " ".join(documents(2)).lower()))
    return [Query("One word", "union", ["form"]),
            Query("A phrase", "phrase", ["called", "also"]),
            Query(f"A question as a union of {len(QUESTION)} words", "union", QUESTION),
            Query("The same with `TFIDF`", "union", QUESTION, "TFIDF"),
            Query("Two prefixes", "patterns", ["form*", "part*"]),
            Query("An infix", "patterns", ["*ermomete*"]),
            Query("A union of 100 words", "union", [word for word in first if word not in STOP_WORDS][:100])]


def repeat(search: Callable[[], int], pid: int, seconds: float) -> tuple[int, float]:
    """Searches at least once, and until the time is over."""
    end, begin, counts = time.monotonic() + seconds, cpu_seconds(pid), [search()]
    while time.monotonic() < end:
        counts.append(search())
    if len(set(counts)) != 1:
        raise Failed(f"the same query has {sorted(set(counts))} matches")
    return counts[0], 1e6 * (cpu_seconds(pid) - begin) / len(counts)


def resident_mib(pid: int) -> float:
    _, resident, of_files = pathlib.Path(f"/proc/{pid}/statm").read_text(encoding="ascii").split()[:3]
    return (int(resident) - int(of_files)) * os.sysconf("SC_PAGESIZE") / MIB


def load(port: int, count: int) -> None:
    with Client(port, PATIENCE) as client:
        execute(client, (("HSET", f"doc:{number}", "text", text) for number, text in enumerate(documents(count))))


def index_info(client: Client) -> dict[bytes, Any]:
    reply = client.call("FT.INFO", "texts")
    return {name if isinstance(name, bytes) else name.encode(): value for name, value in zip(reply[::2], reply[1::2], strict=True)}


def build_on_server(port: int, pid: int, count: int) -> Build:
    with Client(port, PATIENCE) as client:
        await_idle(pid)
        memory, begin = resident_mib(pid), cpu_seconds(pid)
        client.call("FT.CREATE", "texts", "SCHEMA", "text", "TEXT")
        wait_until("the index is built", lambda: not int(index_info(client)[b"indexing"]), PATIENCE, pause=0.2)
        expect_documents(client, "texts", count)
        cpu_ms = 1000 * (cpu_seconds(pid) - begin)
        await_idle(pid)
        return Build(cpu_ms, resident_mib(pid) - memory, float(index_info(client)[b"total_index_memory_sz_mb"]))


def search_on_server(port: int, pid: int, query: Query, seconds: float) -> tuple[int, float]:
    def search() -> int:
        # After its default timeout, RediSearch would return a partial result.
        count, *rows = client.call("FT.SEARCH", "texts", query.text(), "SCORER", query.scorer, "WITHSCORES", "NOCONTENT",
                                   "LIMIT", 0, TOP, "TIMEOUT", 0, "DIALECT", 2)
        if len(rows) != 2 * min(count, TOP):
            raise Failed(f"{query.name}: {count} matches, but the rows are {rows}")
        return int(count)

    with Client(port, PATIENCE) as client:
        return repeat(search, pid, seconds)


class FlashKV:
    def __init__(self, name: str, node: Node, count: int) -> None:
        self.name, self.node, self.count = name, node, count
        self.drop_index()
        load(node.client_port, count)

    def drop_index(self) -> None:
        with self.node.client(PATIENCE) as client:
            for index in client.call("FT._LIST"):
                client.call("FT.DROPINDEX", index)
            wait_until("the checkpoint is removed", lambda: not any(pathlib.Path(self.node.data).glob("*/*.search")), 120)

    def build(self) -> Build:
        self.drop_index()
        self.node.terminate(120)
        self.node.start().wait_serving(600)
        return build_on_server(self.node.client_port, self.node.process.pid, self.count)

    def search(self, query: Query, seconds: float) -> tuple[int, float]:
        return search_on_server(self.node.client_port, self.node.process.pid, query, seconds)


class RediSearch:
    name = "RediSearch"

    def __init__(self, options: argparse.Namespace, directory: str, count: int) -> None:
        self.port, self.count, self.log = harness.free_port(), count, os.path.join(directory, "redis.log")
        self.command = [options.redis_server, "--bind", "127.0.0.1", "--port", str(self.port), "--dir", directory, "--save", "",
                        "--loadmodule", os.path.abspath(options.module)]
        self.process: Any = None

    def close(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()

    def is_serving(self) -> bool:
        if self.process.poll() is not None:
            raise Failed(f"{self.command[0]} exited; check --module and --redis-server:\n{pathlib.Path(self.log).read_text()}")
        with Client(self.port) as client:
            return bool(client.call("PING"))

    def build(self) -> Build:
        self.close()
        self.process = harness.spawn(self.command, self.log)
        wait_until("Redis serves", self.is_serving, 60)
        load(self.port, self.count)
        return build_on_server(self.port, self.process.pid, self.count)

    def search(self, query: Query, seconds: float) -> tuple[int, float]:
        return search_on_server(self.port, self.process.pid, query, seconds)


class Tantivy:
    """The library runs in a child process, with its index in memory. It needs two fields to find both words and stems."""

    name = "tantivy"
    index: Any = None  # In the child.

    def __init__(self, count: int) -> None:
        use_library("search-bench")
        self.count = count
        self.child: ProcessPoolExecutor | None = None

    def close(self) -> None:
        if self.child:
            self.child.shutdown()

    def build(self) -> Build:
        self.close()
        self.child = ProcessPoolExecutor(1, multiprocessing.get_context("spawn"))
        return self.child.submit(Tantivy.build_in_child, self.count).result()

    def search(self, query: Query, seconds: float) -> tuple[int, float]:
        assert self.child
        return self.child.submit(Tantivy.search_in_child, query, seconds).result()

    @staticmethod
    def analyzer(is_stemmed: bool) -> Any:
        from tantivy import Filter, TextAnalyzerBuilder, Tokenizer
        builder = TextAnalyzerBuilder(Tokenizer.simple()).filter(Filter.lowercase()).filter(Filter.custom_stopword(STOP_WORDS))
        return (builder.filter(Filter.stemmer("english")) if is_stemmed else builder).build()

    @staticmethod
    def build_in_child(count: int) -> Build:
        import tantivy
        texts, pid, trim = list(documents(count)), os.getpid(), ctypes.CDLL(None).malloc_trim
        schema = tantivy.SchemaBuilder().add_text_field("words", tokenizer_name="words")
        schema = schema.add_text_field("stems", tokenizer_name="stems", index_option="freq")
        trim(0)
        memory, begin = resident_mib(pid), cpu_seconds(pid)
        Tantivy.index = index = tantivy.Index(schema.build())
        index.register_tokenizer("words", Tantivy.analyzer(False))
        index.register_tokenizer("stems", Tantivy.analyzer(True))
        writer = index.writer(num_threads=1)
        for text in texts:
            writer.add_document(tantivy.Document(words=text, stems=text))
        writer.commit()
        writer.wait_merging_threads()
        index.reload()
        cpu_ms = 1000 * (cpu_seconds(pid) - begin)
        trim(0)  # The writer's buffers are no part of the index.
        return Build(cpu_ms, resident_mib(pid) - memory, 0)

    @staticmethod
    def search_in_child(query: Query, seconds: float) -> tuple[int, float]:
        import tantivy
        schema, searcher, stemmer, make = Tantivy.index.schema, Tantivy.index.searcher(), Tantivy.analyzer(True), tantivy.Query

        def search() -> int:
            if query.kind == "phrase":
                parsed = make.phrase_query(schema, "words", query.words)
            elif query.kind == "patterns":
                parsed = make.boolean_query([(tantivy.Occur.Must, make.regex_query(schema, "words", word.replace("*", ".*")))
                                             for word in query.words])
            else:
                parsed = make.boolean_query([(tantivy.Occur.Should, make.term_query(schema, "stems", stem, "freq"))
                                             for stem in stemmer.analyze(" ".join(query.words))])
            return int(searcher.search(parsed, TOP, count=True).count)

        return repeat(search, os.getpid(), seconds)


def sizes(options: argparse.Namespace) -> list[int]:
    """In ascending order, since each set of documents then contains the one before."""
    return sorted(options.documents or ([1000] if options.quick else [20_000, 200_000]))


def builds(options: argparse.Namespace, ours: Engine, peer: Engine) -> list[tuple[Build, Build]]:
    rounds = [{engine: engine.build() for engine in rotated([ours, peer], number)} for number in range(options.rounds)]
    return [(results[ours], results[peer]) for results in rounds]


def query_row(options: argparse.Namespace, ours: Engine, peer: Engine, query: Query, count: int) -> Row:
    seconds, matches = 0.02 if options.quick else 0.5, {}

    def cost(engine: Engine) -> float:
        matches[engine], microseconds = engine.search(query, seconds)
        return microseconds

    pairs = paired(options, lambda: cost(ours), lambda: cost(peer))
    # tantivy has its own stemmer, and also stems words of fewer than four letters.
    tolerance = 0.01 if isinstance(peer, Tantivy) and query.kind == "union" else 0
    if not matches[ours] or abs(matches[ours] - matches[peer]) > tolerance * matches[peer]:
        raise Failed(f"{query.text()} has {matches[ours]} matches, and {matches[peer]} in {peer.name}")
    return Row(f"{query.name}, {matches[ours]:,} of {count:,} documents", "µs of CPU", peer.name, pairs,
               at_most=3 if options.module else None)


def text(options: argparse.Namespace, cluster: Cluster) -> Iterator[Row]:
    for count in sizes(options):
        ours = FlashKV("FlashKV", cluster.leader(), count)
        peer: RediSearch | Tantivy = RediSearch(options, cluster.directory, count) if options.module else Tantivy(count)
        with contextlib.closing(peer):
            built = builds(options, ours, peer)
            yield Row(f"Indexing {count:,} texts", "ms of CPU", peer.name, [(a.cpu_ms, b.cpu_ms) for a, b in built])
            yield Row(f"Growth of the process, {count:,} texts", "MiB", peer.name,
                      [(a.growth_mib, b.growth_mib) for a, b in built], at_most=1.2 if options.module else None)
            if options.module:
                yield Row(f"Index memory in `FT.INFO`, {count:,} texts", "MiB", peer.name,
                          [(a.reported_mib, b.reported_mib) for a, b in built], at_most=1.2)
            rows = []
            for query in queries():
                rows.append(query_row(options, ours, peer, query, count))
                yield rows[-1]
        means = [(statistics.geometric_mean(a for a, _ in pairs), statistics.geometric_mean(b for _, b in pairs))
                 for pairs in zip(*(row.pairs for row in rows), strict=True)]
        yield Row(f"Geometric mean of the queries, {count:,} documents", "µs of CPU", peer.name, means,
                  at_most=1 if options.module else None)


def indexing(options: argparse.Namespace, cluster: Cluster) -> Iterator[Row]:
    release = "release-0.5" if options.quick else "release-0.5-optimized"
    if not options.baseline_bin:
        build_release(release)
    programs = os.path.abspath(options.baseline_bin or os.path.join(harness.TOP, "build", release, "bin"))
    with cluster_of(programs, election_timeout=3000, park=60000) as released:
        released.start()
        for count in sizes(options):
            old = FlashKV(options.baseline_bin or "release 0.5", released.leader(), count)
            built = builds(options, FlashKV("FlashKV", cluster.leader(), count), old)
            yield Row(f"Indexing {count:,} texts", "ms of CPU", old.name, [(a.cpu_ms, b.cpu_ms) for a, b in built], at_most=1)
            yield Row(f"Growth of the process, {count:,} texts", "MiB", old.name, [(a.growth_mib, b.growth_mib) for a, b in built])
