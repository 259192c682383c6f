#!/usr/bin/env python3
"""FT.AGGREGATE, FT.HYBRID, FT.TAGVALS and late pages agree with a scan, on every path through a cluster."""

import json
import math
import random
import statistics
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor

import harness
from sharding import PATIENT, ShardedCluster

PATIENCE = 60.0
SCHEMA = ("ON JSON PREFIX 1 doc: SCHEMA $.tag AS tag TAG SEPARATOR , $.n AS n NUMERIC $.x AS x NUMERIC $.text AS text TEXT "
          "$.v AS v VECTOR FLAT 6 TYPE UINT8 DIM 4 DISTANCE_METRIC L2").split()
COUNT = 1500


def document(chance):
    return {"tag": ",".join(chance.sample("abcde", chance.randint(1, 2))), "n": chance.randrange(50),
            "x": chance.uniform(-1, 1) * 10 ** chance.randrange(12), "price": chance.randrange(200), "sold": chance.random() < 0.5,
            "text": " ".join(chance.choices(["red", "fox", "owl", "elk"], k=chance.randint(1, 60))),
            "v": [chance.randrange(20) for _ in range(4)]}


def decoded(reply):
    return [decoded(item) for item in reply] if isinstance(reply, list) else reply.decode() if isinstance(reply, bytes) else reply


def pairs(items):
    return dict(zip(items[::2], items[1::2], strict=True))


class Aggregation(unittest.TestCase):
    """Database 0 is split over two shards. Database 1 is whole, and has got the same documents in another order."""

    @classmethod
    def setUpClass(cls):
        limit = "128mb" if harness.SLOW == 1 else "2gb"  # The memory of a sanitizer counts too.
        cls.cluster = cls.enterClassContext(ShardedCluster(2, shards=2, split=[0], memory_limit=limit, **PATIENT))
        chance = random.Random(1)
        cls.documents = {f"doc:{number:04}": document(chance) for number in range(COUNT)}
        cls.clients = [cls.enterClassContext(node.client(PATIENCE)) for node in cls.cluster.nodes]
        for database, client in enumerate(cls.clients):
            client.call("SELECT", database)
            client.call("FT.CREATE", "i", *SCHEMA)
            client.pipeline([("JSON.SET", key, "$", json.dumps(cls.documents[key])) for key in chance.sample(list(cls.documents), COUNT)])

    def ask(self, line):
        """The reply, which is the same in both databases, and in a transaction, which takes locks."""
        replies = [client.call(*line.split()) for client in self.clients]
        replies += [client.pipeline([("MULTI",), line.split(), ("EXEC",)])[2][0] for client in self.clients]
        for reply in replies:
            if line.startswith("FT.HYBRID"):
                self.assertGreater(float(reply.pop()), 0)
                self.assertEqual("execution_time", reply.pop())
            self.assertEqual(replies[0], reply, line)
        return decoded(replies[0])

    def test_groups(self):
        reducers = {"COUNT 0": len, "SUM 1 x": math.fsum, "AVG 1 x": statistics.fmean, "MIN 1 x": min, "MAX 1 x": max,
                    "COUNT_DISTINCT 1 x": len, "COUNT_DISTINCTISH 1 x": len, "FIRST_VALUE 1 x": lambda xs: xs[0],
                    "FIRST_VALUE 4 x BY x DESC": max, "QUANTILE 2 x 0.5": statistics.median_low}
        reduce = " ".join(f"REDUCE {text}" for text in [*reducers, "STDDEV 1 x", "TOLIST 1 x", "RANDOM_SAMPLE 2 x 5"])
        for low in 0, 30, 48:
            total, *rows = self.ask(f"FT.AGGREGATE i @n>={low} LOAD 3 $.sold AS sold FILTER @sold APPLY split(@tag) AS t "
                                    f"GROUPBY 1 @t {reduce} DIALECT 2")
            self.assertEqual((5, list("abcde")), (total, [row[1] for row in rows]))
            for tag, *numbers, deviation, distinct, sample in (row[1::2] for row in rows):
                xs = [d["x"] for d in self.documents.values() if d["n"] >= low and d["sold"] and tag in d["tag"]]
                self.assertEqual([function(xs) for function in reducers.values()], list(map(float, numbers)))
                self.assertEqual(float(f"{statistics.stdev(xs):.12g}"), float(deviation))
                self.assertEqual(sorted(xs), list(map(float, distinct)))
                self.assertEqual(min(5, len(xs)), len(set(sample) & set(distinct)))
        estimate = self.ask("FT.AGGREGATE i * GROUPBY 0 REDUCE COUNT_DISTINCTISH 1 x")[1][1]
        self.assertAlmostEqual(COUNT, int(estimate), delta=COUNT / 10)
        self.assertEqual(list("abcde"), self.ask("FT.TAGVALS i tag"))

    def test_pages(self):
        by_text = sorted(self.documents.items(), key=lambda item: item[1]["text"])
        by_cost = sorted((d for d in self.documents.values() if d["n"] > 4), key=lambda d: (-d["price"] * d["n"], d["tag"]))
        for offset, count in (0, 10), (10, 10), (700, 1), (300, 400), (COUNT - 3, 10), (COUNT, 10):
            total, *rows = self.ask(f"FT.SEARCH i * SORTBY text LIMIT {offset} {count}")
            self.assertEqual((COUNT, by_text[offset:offset + count]), (total, [(key, json.loads(row[1])) for key, row in pairs(rows).items()]))
            total, *rows = self.ask("FT.AGGREGATE i * LOAD 6 $.price AS p $ AS all FILTER @n>4 APPLY @p*@n AS cost "
                                    f"LIMIT {offset} {count} SORTBY 3 @cost DESC @tag")
            self.assertEqual((len(by_cost), by_cost[offset:offset + count]), (total, [json.loads(pairs(row)["all"]) for row in rows]))

    def test_hybrid(self):
        nearest = sorted((sum(x * x for x in d["v"]), key) for key, d in self.documents.items() if d["n"] < 25)
        for window, offset in (20, 0), (300, 0), (300, 200):
            texts = pairs(self.ask(f"FT.SEARCH i fox NOCONTENT WITHSCORES LIMIT 0 {window}")[1:])
            lists = [{key: float(score) for key, score in texts.items()}, {key: 1 / (1 + distance) for distance, key in nearest[:window]}]
            for method in "RRF", "LINEAR":
                scores = dict.fromkeys(sorted(lists[0] | lists[1]), 0.0)
                for weight, ranked in zip((0.3, 0.7), lists, strict=True):
                    for rank, (key, score) in enumerate(ranked.items(), 1):
                        scores[key] += 1 / (60 + rank) if method == "RRF" else weight * score
                reply = pairs(self.ask("FT.HYBRID i SEARCH fox YIELD_SCORE_AS a VSIM @v $q KNN 2 K 999 FILTER @n<25 YIELD_SCORE_AS b "
                                       f"COMBINE {method} 4 WINDOW {window} YIELD_SCORE_AS c LOAD 1 @x PARAMS 2 q \0\0\0\0 "
                                       + (f"LIMIT {offset} 10" if offset else "")))
                self.assertEqual(len(scores), reply["total_results"])
                for key, row in zip(sorted(scores, key=scores.__getitem__, reverse=True)[offset:offset + 10], reply["results"], strict=True):
                    expected = {name: float(f"{of[key]:.12g}") for name, of in zip("abc", [*lists, scores], strict=True) if key in of}
                    self.assertEqual(expected | {"x": self.documents[key]["x"]}, {name: float(x) for name, x in pairs(row).items()})

    def test_a_late_page_never_shows_half_a_transaction(self):
        reader, writer = self.clients[0], self.enterContext(self.cluster.nodes[1].client(PATIENCE))
        reader.call(*"FT.CREATE busy PREFIX 1 busy: SCHEMA n NUMERIC".split())
        reader.pipeline([("HSET", f"busy:{n}", "n", n, "round", 0) for n in range(400)])
        done = threading.Event()

        def write():
            while not done.is_set():
                writer.pipeline([("MULTI",), *[("HINCRBY", f"busy:{n}", "round", 1) for n in range(390, 400)], ("EXEC",)])

        with ThreadPoolExecutor() as pool:
            writing = pool.submit(write)
            try:
                pages = [reader.call(*"FT.SEARCH busy * SORTBY n LIMIT 390 10 RETURN 1 round".split())[2::2] for _ in range(30)]
            finally:
                done.set()
            writing.result()
        self.assertEqual([page[:1] * 10 for page in pages], pages)
        self.assertNotEqual(pages[0], pages[-1])

    def test_small_results_of_more_documents_than_fit_in_memory(self):
        client, long = self.clients[0], "x" * 250000
        for kind, root in ("JSON", "$."), ("HASH", ""):
            client.call(*f"FT.CREATE {kind} ON {kind} PREFIX 1 {kind} SCHEMA {root}n AS n NUMERIC {root}e AS e TAG NOINDEX".split())
            for n in range(600):
                client.call(*(("HSET", f"HASH{n}", "n", n, "e", f"{n:03}{long}") if kind == "HASH"
                              else ("JSON.SET", f"JSON{n}", "$", json.dumps({"n": n, "e": f"{n:03}{long}"}))))
            for line, expected in (("FT.SEARCH {} * SORTBY n LIMIT 599 1", f"{kind}599"), ("FT.SEARCH {} * SORTBY e DESC LIMIT 0 1", f"{kind}599"),
                                   ("FT.AGGREGATE {} * GROUPBY 0 REDUCE COUNT_DISTINCT 1 e AS c", ["c", "600"])):
                self.assertEqual(expected, decoded(client.call(*line.format(kind).split(), "TIMEOUT", 0)[1]))


if __name__ == "__main__":
    harness.main()
