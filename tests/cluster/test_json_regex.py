#!/usr/bin/env python3
"""Regular expressions in JSON paths mean what they mean in RedisJSON, and take linear time."""

import json
import unittest

import harness
from harness import Cluster, ReplyError

SUBJECTS = ["a", "Z", "_", "7", " ", "!", "\u00fc", "\u00dc", "\u03c3", "\u4e2d", "\u3002", "\u0663", "\u00bd", "\u093e", "\U0001f600"]
# Each pattern with the SUBJECTS that it matches in RedisJSON 2.8.3.
RECORDED = {
    r"\u00fc": "\u00fc",
    r"(?i)\u{fc}": "\u00fc\u00dc",
    r"\U0001F600": "\U0001f600",
    r"[\u4e00-\u9fa5]": "\u4e2d",
    r"\p{Letter}": "aZ\u00fc\u00dc\u03c3\u4e2d",
    r"\PL": "_7 !\u3002\u0663\u00bd\u093e\U0001f600",
    r"\p{Lowercase_Letter}": "a\u00fc\u03c3",
    r"(?i)\p{Lu}": "aZ\u00fc\u00dc\u03c3",
    r"\p{gc=Nd}": "7\u0663",
    r"\p{Han}": "\u4e2d",
    r"\p{scx=Han}": "\u4e2d\u3002",
    r"\p{IsGreek}": "\u03c3",
    r"\p{Alphabetic}": "aZ\u00fc\u00dc\u03c3\u4e2d\u093e",
    r"[[:alpha:]]": "aZ",
    r"[[:^alpha:]]": "_7 !\u00fc\u00dc\u03c3\u4e2d\u3002\u0663\u00bd\u093e\U0001f600",
    r"[^[:^alpha:]Z]": "a",
    r"(?i)[[:upper:]]": "aZ",
    r"[[:digit:][:punct:]]": "_7!",
    r"(?u)\w": "aZ_7\u00fc\u00dc\u03c3\u4e2d\u0663\u093e",
    r"\W": " !\u3002\u00bd\U0001f600",
    r"[^\W\d]": "aZ_\u00fc\u00dc\u03c3\u4e2d\u093e",
    r"\d": "7\u0663",
    r"\s": " ",
    r"\b": "aZ_7\u00fc\u00dc\u03c3\u4e2d\u0663\u093e",
    r"(?-u:\w)": "aZ_7",
    r"(?-u:\b)": "aZ_7",
}


def path(pattern):
    return f"$[?(@ =~ {json.dumps(pattern)})]"


class RegularExpressions(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster(3))

    def matches(self, pattern, texts):
        self.cluster.leader().call("JSON.SET", "document", "$", json.dumps(texts), timeout=30)
        return json.loads(self.cluster.followers()[0].call("JSON.GET", "document", path(pattern), timeout=30))

    def test_unicode_is_treated_as_in_redis(self):
        for pattern, expected in RECORDED.items():
            with self.subTest(pattern):
                self.assertEqual(expected, "".join(self.matches(pattern, SUBJECTS)))

    def test_wildcards_do_not_exhaust_the_matcher(self):
        text = "it was paid and sent, " * 50_000
        for pattern in ".*paid.*sent.*lost", r"(.|\n)*lost", r"(\w+,? ?)+lost$":
            self.assertEqual([len(text) + 4], [len(found) for found in self.matches(pattern, [text, text + "lost"])])

    def test_every_node_indexes_the_selected_values(self):
        leader = self.cluster.leader()
        leader.call("JSON.SET", "words:1", "$", json.dumps(["tea", "\u8336"]))
        leader.call("FT.CREATE", "words", "ON", "JSON", "PREFIX", 1, "words:", "SCHEMA", path(r"[\u4e00-\u9fa5]"), "AS", "han", "TAG")
        for node in self.cluster.nodes:
            self.assertEqual(["\u8336".encode()], node.call("FT.TAGVALS", "words", "han", timeout=30))

    def test_a_write_that_exceeds_the_limit_changes_nothing(self):
        leader = self.cluster.leader()
        leader.call("JSON.SET", "slow", "$", json.dumps(["b", "a" * 100_000]))
        self.assertRaisesRegex(ReplyError, "TOOBIG", leader.call, "JSON.DEL", "slow", path("b|a{5000}!"), timeout=30)
        self.assertEqual(2, leader.call("JSON.ARRLEN", "slow"))


if __name__ == "__main__":
    harness.main()
