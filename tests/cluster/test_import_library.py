#!/usr/bin/env python3
"""kvctl import copies function libraries, and exits with 1 if it cannot.
With --long all of it is done with Redis 8.8, too."""

import json
import sys

import harness
from harness import wait_until
from importing import EVENTS, REFUSED, ImportTest, content, run


def library(name, *functions, padding=0):
    lines = [f"redis.register_function('{function}', function() return '{name}' end)" for function in functions]
    return "\n".join([f"#!lua name={name}", *lines, "--" + "x" * padding])


def load(client, *codes):
    run(client, (("FUNCTION", "LOAD", "REPLACE", code) for code in codes))


def libraries(client):
    return {fields[1].decode(): fields[-1] for fields in client.call("FUNCTION", "LIST", "WITHCODE")}


class Libraries(ImportTest):
    def setUp(self):
        super().setUp()
        self.ours.call("FUNCTION", "FLUSH")
        self.theirs.call("SET", "k", 1)

    def sources(self):
        return (self.url, "--no-follow"), (self.saved(),)

    def test_libraries_replace_those_of_their_name_and_others_stay(self):
        load(self.theirs, library("a", "f", "g"), library("compressed", "h", padding=9000))
        for source in self.sources():
            self.ours.call("FUNCTION", "FLUSH")
            load(self.ours, library("a", "h"), library("compressed", "old"), library("own", "mine"))
            counts = json.loads(self.copy(*source, "-o", "json").stdout)
            self.assertEqual((2, 0), (counts["libraries"], counts["libraries_skipped"]))
            self.assertEqual([b"a", b"own"], run(self.ours, [("FCALL", "g", 0), ("FCALL", "mine", 0)]))
            self.ours.call("FUNCTION", "DELETE", "own")
            self.assertEqual(libraries(self.theirs), libraries(self.ours))
            self.assert_same()

    def test_changes_during_the_import_arrive(self):
        load(self.theirs, library("a", "f"), library("b", "g"), library("gone", "h"))
        self.theirs.call("CONFIG", "SET", EVENTS, "EA")
        process = self.start(self.url, "--follow", "--notified")
        wait_until("it follows", self.has_walked)
        self.assertEqual(libraries(self.theirs), libraries(self.ours))
        self.theirs.call("FUNCTION", "FLUSH")
        load(self.theirs, library("a", "g"), library("b", "f"), library("new", "h"))
        process.terminate()
        self.end(process)
        self.assertEqual(libraries(self.theirs), libraries(self.ours))
        self.assert_same()

    def test_a_resumed_import_deletes_only_what_it_loaded(self):
        load(self.ours, library("own", "mine"))
        load(self.theirs, library("a", "f"), library("own", "f2", padding=2 ** 20))
        self.copy(self.url + "/0", "-n", "3", "--no-follow", "--keep", code=REFUSED)
        self.assertEqual({"a", "own"}, set(libraries(self.ours)))
        self.theirs.call("FUNCTION", "FLUSH")
        self.copy(self.url + "/0", "-n", "3", "--no-follow")
        self.assertEqual(({"own"}, {(3, b"k")}), (set(libraries(self.ours)), set(content(self.ours))))

    def test_a_library_that_cannot_be_loaded_is_named_once(self):
        load(self.ours, library("own", "taken"))
        load(self.theirs, library("good", "f"), library("huge", "g", padding=2 ** 20), library("rival", "taken"))
        for source in self.sources():
            done = self.copy(*source, code=REFUSED)
            self.assertRegex(done.stderr, 'library "huge": .*1 MiB')
            self.assertRegex(done.stderr, 'library "rival": .*taken')
            self.assertEqual(2, done.stderr.count("not imported"))
            self.assertIn("function libraries: 1 copied, 2 skipped", done.stdout)
            self.ours.call("FUNCTION", "DELETE", "good")
            self.assert_same()

    def test_a_user_of_the_cluster_needs_permission_only_if_there_are_libraries(self):
        self.ours.call("ACL", "SETUSER", "mover", "on", ">secret", "~*", "+@all", "-function")
        user = "--user", "mover", "--pass", "secret"
        for source in self.sources():
            self.copy(*source, *user)
        load(self.theirs, library("a", "f"))
        for source in self.sources():
            self.ours.call("FLUSHALL")
            self.assertRegex(self.copy(*source, *user, code=REFUSED).stderr, 'library "a": .*NOPERM')
            self.assert_same()

    def test_a_user_of_the_source_needs_permission_only_if_there_are_libraries(self):
        self.theirs.call("ACL", "SETUSER", "mover", "on", ">secret", "~*", "&*", "+@all", "-function")
        url = self.url.replace("//", "//mover:secret@")
        self.copy(url, "--no-follow")
        load(self.theirs, library("a", "f"))
        self.assertRegex(self.copy(url, "--no-follow", code=REFUSED).stderr, r"1 function libraries: .*\+function\|list")
        self.assert_same()

    def test_a_source_without_the_command(self):
        redis, client = self.another_redis("--rename-command", "FUNCTION", "HIDDEN")
        url = f"redis://127.0.0.1:{redis.port}"
        self.copy(url, "--no-follow")
        client.call("HIDDEN", "LOAD", library("a", "f"))
        self.assertIn("1 skipped", self.copy(url, "--no-follow", code=REFUSED).stdout)


if "--long" in sys.argv:
    class Libraries88(Libraries):
        release = "8.8"


if __name__ == "__main__":
    harness.main()
