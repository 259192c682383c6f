"""What the scenarios of all environments share."""

import math

DIMENSIONS = 128
_positions = {}


def embed(text, dimensions=DIMENSIONS):
    """A stand-in for an embedding model: a unit vector with one dimension for each distinct word.

    The cosine similarity of two texts with a and b distinct words, of which they share s, is s / sqrt(a * b).
    """
    words = set(text.lower().split())
    vector = [0.0] * dimensions
    for word in words:
        vector[_positions.setdefault(word, len(_positions))] = 1 / math.sqrt(len(words))
    return vector


def equal(actual, expected):
    assert actual == expected, f"got {actual!r}, expected {expected!r}"


def close(actual, expected):
    assert abs(float(actual) - expected) < 1e-4, f"got {actual!r}, expected {expected!r}"
