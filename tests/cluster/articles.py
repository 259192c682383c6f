"""Hashes with a tag, a number, 40 words and a vector of 384 floats, for large search indexes."""

import functools
import random
import struct

from harness import Client, ReplyError

VARIANTS = 20_000  # Texts and vectors repeat, which keeps the client cheap.
CREATE = ("FT.CREATE articles PREFIX 1 doc: SCHEMA tag TAG n NUMERIC text TEXT "
          "v VECTOR HNSW 6 TYPE FLOAT32 DIM 384 DISTANCE_METRIC COSINE").split()
GROUPBY = "FT.AGGREGATE articles * GROUPBY 1 @n REDUCE COUNT 0 AS count".split()


@functools.cache
def variant(number: int) -> tuple[bytes, bytes]:
    """A text with Zipf's distribution over 50,000 words, and a vector."""
    chooser = random.Random(number)
    return (b" ".join(b"w%d" % (10 * 5000 ** chooser.random()) for _ in range(40)),
            struct.pack("384f", *(chooser.random() - 0.5 for _ in range(384))))


def hset(number: int) -> tuple[str | bytes | int, ...]:
    """Each tag has 10 documents."""
    text, vector = variant(number % VARIANTS)
    return "HSET", f"doc:{number}", "tag", f"t{number // 10}", "n", number % 100, "text", text, "v", vector


def load(client: Client, count: int) -> None:
    for first in range(0, count, 2000):
        for reply in client.pipeline([hset(number) for number in range(first, min(first + 2000, count))]):
            if isinstance(reply, ReplyError):
                raise reply
