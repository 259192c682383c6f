#!/usr/bin/env python3
"""Known issues in the replies of a single node. No test here depends on timing."""

import json

from known import Case, ask, expected_failure, harness

from importing import run


def script(client, *lines):
    return run(client, map(str.split, lines))


class RegularExpressions(Case):
    def matches(self, pattern, text):
        _, client = self.single()
        client.call("JSON.SET", "document", "$", json.dumps([{"text": text, "n": 1}]))
        return ask(client, "JSON.GET", "document", f"$[?(@.text =~ {json.dumps(pattern)})].n")

    def test_wildcards_do_not_exhaust_the_matcher(self):
        with expected_failure("TOOBIG"):
            self.assertEqual(self.matches(".*paid.*sent.*lost", "it was paid and sent, " * 500), b"[]")

    def test_unicode_is_treated_as_in_redis(self):
        with expected_failure("ERR"):
            self.assertEqual(self.matches(r"\u00fc", "ü"), b"[1]")
        with expected_failure(r"^b'\[1\]'"):
            self.assertEqual(self.matches("[[:alpha:]]", "ü"), b"[]")


class SearchResults(Case):
    def setUp(self):
        _, self.client = self.single()
        script(self.client, "FT.CREATE books ON JSON SCHEMA $.title AS title TEXT $.shelf AS shelf TAG")
        for key, title, shelf in ("a", "sea maps", None), ("b", "sea tales", "top"), ("c", "d\u2019Arc", "low"):
            self.client.call("JSON.SET", key, "$", json.dumps({"title": title, "shelf": shelf}))

    def keys(self, *words):
        return self.client.call("FT.SEARCH", "books", *words, "NOCONTENT")[1:]

    def test_a_value_finds_itself(self):
        with expected_failure(r"\[\] !="):
            self.assertEqual(self.keys("@title:$title", "PARAMS", 2, "title", "d\u2019Arc", "DIALECT", 2), [b"c"])

    def test_an_optional_tag_raises_the_score(self):
        with expected_failure(r"\[b'a', b'b'\] !="):
            self.assertEqual(self.keys("sea ~@shelf:{top}", "DIALECT", 2), [b"b", b"a"])

    def test_return_has_the_key_and_nulls(self):
        (reply,) = script(self.client, "FT.SEARCH books maps RETURN 2 __key shelf")
        with expected_failure(r"\[\] !="):
            self.assertEqual(reply[2], [b"__key", b"a", b"shelf", None])

    def test_the_default_dialect_can_be_carried_over(self):
        ask(self.client, "CONFIG", "SET", "search-default-dialect", 2)
        with expected_failure(r"\[b'b', b'c'\] !="):
            self.assertEqual(self.keys("-maps sea"), [b"b"])


class IndexNames(Case):
    def test_an_alias_cannot_take_the_name_of_an_index(self):
        _, client = self.single()
        script(client, "FT.CREATE books SCHEMA title TEXT", "FT.CREATE films SCHEMA title TEXT")
        with expected_failure("'OK' == 'OK'"):
            self.assertNotEqual(ask(client, "FT.ALIASADD", "books", "films"), "OK")


if __name__ == "__main__":
    harness.main()
