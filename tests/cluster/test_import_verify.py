#!/usr/bin/env python3
"""kvctl import of a server exits with 0 only if the cluster has what the source has, whatever the source notified.
With --long all of it is done with Redis 8.8, too."""

import contextlib
import itertools
import json
import os
import select
import socket
import sys
import threading

import harness
from harness import Cluster, wait_until
from importing import EVENTS, LATER, REFUSED, ImportTest, content, run, woven


class Proxy:
    """Stands before a Redis, and calls `action` before it forwards a request that contains `command`.
    `edit` changes what passes in either direction."""

    def __init__(self, port, command=b"", action=lambda: None, edit=lambda data: data):
        self.target, self.command, self.action, self.edit = port, command, action, edit
        self.listener = socket.create_server(("127.0.0.1", harness.free_port()))
        self.url = f"redis://127.0.0.1:{self.listener.getsockname()[1]}"
        self.thread, self.is_open = threading.Thread(target=self.serve), True

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.is_open = False
        self.thread.join()

    def serve(self):
        peers = {}
        with contextlib.ExitStack() as stack:
            stack.enter_context(self.listener)
            while self.is_open:
                for ready in select.select([self.listener, *peers], [], [], 0.05)[0]:
                    if ready is self.listener:
                        near = stack.enter_context(ready.accept()[0])
                        far = stack.enter_context(socket.create_connection(("127.0.0.1", self.target)))
                        for end in (near, far):
                            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                        peers |= {near: far, far: near}
                    elif ready in peers and not self.forward(ready, peers[ready]):
                        for end in (ready, peers[ready]):
                            del peers[end]
                            end.close()

    def forward(self, source, target):
        try:
            data = source.recv(1 << 16)
            if b"\n" + self.command + b"\r" in data:
                self.action()
            target.sendall(self.edit(data))
        except ConnectionError:
            return False
        return bool(data)


class Verifying(ImportTest):
    redis_options = ("--enable-debug-command", "yes", "--repl-diskless-load", "swapdb")

    def before_each(self, command, action):
        return self.enterContext(Proxy(self.redis.port, command, action)).url

    def before_the_verification(self, action):
        """A URL for a source with one database and one page of keys: the second SCAN is that of the verification."""
        calls = itertools.count(1)
        return self.before_each(b"SCAN", lambda: next(calls) == 2 and action())

    def counts(self, *arguments):
        return json.loads(self.copy(*arguments, "-o", "json").stdout)

    def replicate(self, client, primary):
        client.call("REPLICAOF", "127.0.0.1", primary.port)
        wait_until("it is in sync", lambda: b"master_link_status:up" in client.call("INFO", "replication"))

    def another_primary(self):
        redis, client = self.another_redis("--repl-diskless-sync-delay", 0)
        client.call("MSET", "changed", "new", "added", "new")
        return redis

    # ---- differences ----

    def test_an_exact_copy_is_verified_in_one_pass(self):
        self.fill()
        self.fill(9)
        done = self.copy(self.url, "--no-follow", "-o", "json")
        counts, total = json.loads(done.stdout), len(content(self.theirs))
        self.assertEqual((total, total, 0, 1), (counts["copied"], counts["verified"], counts["unchanged"], done.stderr.count("verifying")))

    def test_each_kind_of_difference_is_repaired(self):
        self.fill()
        changes = [("SET", "string0", "x"), ("DEL", "string1"), ("SET", "new", 1), ("PERSIST", "mortal"),
                   ("PEXPIREAT", "zset:many", LATER + 1), ("LMOVE", "list:many", "list:many", "LEFT", "RIGHT"),
                   ("SREM", "set:many", "e5"), ("HSET", "hash:many", "e5", "x"), ("ZADD", "zset:packed", "0.2", "a"),
                   ("XACK", "stream:many", "g", "1099511627777-0"), ("XGROUP", "CREATECONSUMER", "stream:wide", "idle", "c"),
                   ("XGROUP", "SETID", "stream:packed", "idle", 0), ("XSETID", "stream:empty", "5-5", "ENTRIESADDED", 9),
                   ("EVAL", "redis.call('DEL', KEYS[1]) redis.call('ZADD', KEYS[1], 0, 5, 0, -2^15)", 1, "intset15")]
        counts = self.counts(self.before_the_verification(lambda: run(self.theirs, changes)), "--no-follow")
        self.assert_same()
        self.assertEqual((counts["verified"] + len(changes) - 1, 1), (counts["copied"], counts["deleted"]))

    def test_a_key_that_was_changed_in_the_cluster_is_repaired_on_request(self):
        self.theirs.call("MSET", "a", 1, "b", 2)
        url = self.before_the_verification(lambda: run(self.ours, [("DEL", "a"), ("PEXPIREAT", "b", LATER)]))
        self.assertEqual(4, self.counts(url, "--no-follow", "--overwrite")["copied"])
        self.assert_same()

    def test_keys_too_large_for_a_dump_are_compared_in_pages(self):
        self.cluster = self.enterContext(Cluster(1, output_limit="1mb"))
        self.ours = self.enterContext(self.cluster.nodes[0].client(30))
        words = [f"{n}".encode() for n in range(1100)] + [os.urandom(60_000) for _ in range(80)]
        for key in ("equal", "changed"):
            run(self.theirs, [("SET", "t" + key, b"".join(words)), ("RPUSH", "l" + key, *words), ("SADD", "s" + key, *words),
                              ("ZADD", "z" + key, *woven(itertools.cycle(("0.1", "-inf", 3)), words)),
                              ("HSET", "h" + key, *woven(range(2000), words)), ("PEXPIREAT", "h" + key, LATER),
                              *(("XADD", "x" + key, n, "f", word) for n, word in enumerate(words, 1)),
                              ("XGROUP", "CREATE", "x" + key, "g", 0), ("XGROUP", "CREATE", "x" + key, "idle", 7),
                              *(("XREADGROUP", "GROUP", "g", n, "COUNT", n, "STREAMS", "x" + key, ">") for n in (1, 100)),
                              ("XDEL", "x" + key, 5)])
        changes = [("SETRANGE", "tchanged", 2 ** 22, "other"), ("LSET", "lchanged", 1000, "x"), ("SREM", "schanged", 7),
                   ("ZADD", "zchanged", 4, 2), ("HSET", "hchanged", 1, "x"), ("XCLAIM", "xchanged", "g", 1, 0, 90, "JUSTID")]
        if self.release == "8.8":
            run(self.theirs, (("HPEXPIREAT", key, LATER, "FIELDS", 1, 5) for key in ("hequal", "hchanged")))
            changes[4] = ("HPERSIST", "hchanged", "FIELDS", 1, 5)
        counts = self.counts(self.before_the_verification(lambda: run(self.theirs, changes)), "--no-follow")
        self.assertEqual((12 + len(changes), 12), (counts["copied"], counts["verified"]))

    def test_what_expires_meanwhile_is_no_difference(self):
        def expire_some():
            self.theirs.call("PEXPIRE", "a", 1)
            wait_until("it has expired", lambda: not self.theirs.call("EXISTS", "a"))
        run(self.theirs, [("SET", "a", 1, "PX", 9000), ("SET", "b", 1)])
        self.theirs.call("COPY", "b", "b", "DB", 1)  # The source's count of changes is of no use then.
        done = self.copy(self.before_the_verification(expire_some) + "/0", "--no-follow")
        self.assertEqual((1, [b"b"]), (done.stderr.count("verifying"), self.ours.call("KEYS", "*")))

    def test_the_expiry_of_the_last_field_of_a_hash_is_no_write(self):
        if self.release != "8.8":
            self.skipTest("fields do not expire")
        run(self.theirs, [("SET", "k", 1), ("HSETEX", "h", "PX", 1000, "FIELDS", 1, "f", "v")])
        url = self.before_the_verification(lambda: wait_until("it has expired", lambda: self.theirs.call("DBSIZE") == 1))
        done = self.copy(url, "--idle", "10")
        self.assertEqual(1, done.stderr.count("verifying"), done.stderr)
        self.assert_same()

    def test_expiries_are_verified_without_pexpiretime(self):
        run(self.theirs, [("ACL", "SETUSER", "default", "-pexpiretime"), *(("SET", n, 1, "PXAT", LATER) for n in range(50))])
        self.copy(self.before_the_verification(lambda: self.theirs.call("PEXPIREAT", 7, LATER + 10 ** 6)), "--no-follow")
        self.assertAlmostEqual(LATER + 10 ** 6, self.ours.call("PEXPIRETIME", 7), delta=10 ** 5)

    def test_a_user_who_cannot_read_the_copy_gets_no_success(self):
        self.theirs.call("SET", "k", 1)
        self.ours.call("ACL", "SETUSER", "blind", "on", ">secret", "%W~*", "~kvctl-import:*", "+@all")
        self.assertIn("to verify it", self.copy(self.url, "--no-follow", "--user", "blind", "--pass", "secret", code=REFUSED).stderr)

    # ---- writes without a notification ----

    def test_a_source_that_notifies_of_some_writes_only(self):
        run(self.theirs, [("CONFIG", "SET", EVENTS, "Eg"), ("MSET", "changed", "old", "deleted", "old")])
        process = self.start(self.url, "--follow", "--notified")
        wait_until("it follows", self.has_walked)
        run(self.theirs, [("DEL", "deleted"), ("SET", "changed", "new"), ("SELECT", 4), ("RPUSH", "added", 1)])
        process.terminate()
        self.end(process)
        self.assert_same()

    def test_keys_that_redis_creates_silently_are_copied_or_named(self):
        process = self.follow()
        self.theirs.call("BITFIELD", "bits", "OVERFLOW", "FAIL", "SET", "u1", 64, 5)
        expected = content(self.theirs)
        if self.release == "8.8":
            self.theirs.call("VADD", "vectors", "VALUES", 1, 1, "e")
        process.terminate()
        if self.release == "8.8":
            self.end(process, REFUSED)
            self.assertIn('not imported: "vectors"', self.log.read_text())
        else:
            self.end(process)
        self.assert_same(expected)

    def test_a_reload_is_noticed_while_following_and_a_pause_of_notifications_at_the_end(self):
        self.theirs.call("SET", "saved", 1)
        self.saved()
        self.theirs.call("RENAME", "saved", "unsaved")
        process = self.follow()
        self.theirs.call("DEBUG", "RELOAD", "NOSAVE")
        wait_until("it compares", lambda: self.has_walked(2))
        self.assertEqual([1, 0], [self.ours.call("EXISTS", key) for key in ("saved", "unsaved")])
        run(self.theirs, [("MULTI",), ("CONFIG", "SET", EVENTS, ""), ("SET", "quiet", 1), ("CONFIG", "SET", EVENTS, "EA"), ("EXEC",)])
        process.terminate()
        self.end(process)
        self.assert_same()

    # ---- writers that do not stop ----

    def test_a_source_that_is_written_to_after_the_signal_is_no_success(self):
        process = self.start(self.before_each(b"INFO", lambda: self.theirs.call("INCR", "n")), "--follow")
        wait_until("it follows", self.has_walked)
        process.terminate()
        self.end(process, REFUSED)
        self.assertIn("still being written to", self.log.read_text())

    def test_a_write_during_each_pass_is_no_success(self):
        self.theirs.call("SET", "n", 0)
        url = self.before_each(b"SCAN", lambda: self.theirs.call("SET", "n", 0))  # No pass finds a difference.
        for arguments in (("--idle", "10"), ("--no-follow",)):
            self.assertIn("still being written to", self.copy(url, *arguments, code=REFUSED).stderr)

    def test_writes_to_other_databases_do_not_matter(self):
        run(self.theirs, [("SET", "k", 1), ("SELECT", 1), ("SET", "n", 1)])
        self.copy(self.before_each(b"INFO", lambda: self.theirs.call("INCR", "n")) + "/0", "--idle", "10")
        self.assertEqual({(0, b"k")}, set(content(self.ours)))

    def test_writes_to_another_database_that_is_mostly_empty_do_not_matter(self):
        run(self.theirs, [("SET", "k", 1), ("SELECT", 1)])
        url = self.before_each(b"INFO", lambda: run(self.theirs, [("RPUSH", "jobs", 1), ("LPOP", "jobs")]))
        process = self.start(url + "/0", "--follow")
        wait_until("it follows", self.has_walked)
        process.terminate()
        self.end(process)
        self.assertEqual({(0, b"k")}, set(content(self.ours)))

    def test_a_database_that_has_become_empty_does_not_matter_without_notifications(self):
        run(self.theirs, [("SET", "k", 1), ("SELECT", 1), ("RPUSH", "jobs", 1)])
        url = self.before_each(b"SCAN", lambda: run(self.theirs, [("RPUSH", "jobs", 1), ("DEL", "jobs")]))
        self.copy(url + "/0", "--no-follow")

    def test_keys_that_keep_differing_are_named(self):
        self.theirs.call("MSET", "contested", 0, "other", 0)
        done = self.copy(self.before_each(b"SCAN", lambda: self.ours.call("INCR", "contested")), "--no-follow", "--overwrite",
                         code=REFUSED)
        self.assertRegex(done.stderr, '(?s)differs from the source: "contested".*1 keys differ .* resumes')
        self.assertNotIn('"other"', done.stderr)

    # ---- hosted servers ----

    def test_the_heartbeat_of_elasticache_is_no_write(self):
        self.theirs.call("SET", "k", 1)
        url = self.before_each(b"INFO", lambda: self.theirs.call("INCR", "ElastiCacheMasterReplicationTimestamp"))
        self.copy(url, "--no-follow")
        self.assertEqual({(0, b"k")}, set(content(self.ours)))

    def test_a_controller_that_keeps_setting_options_does_not_matter(self):
        self.theirs.call("SET", "k", 1)
        process = self.start(self.before_each(b"SCAN", lambda: self.theirs.call("CONFIG", "SET", "maxmemory", 0)), "--follow")
        wait_until("it follows", self.has_walked)
        process.terminate()
        self.end(process)
        self.assert_same()

    def test_evictions_are_reported(self):
        def evict():
            run(self.theirs, [("CONFIG", "SET", "maxmemory-policy", "volatile-lru", "maxmemory", 1), ("CONFIG", "SET", "maxmemory", 0)])
        run(self.theirs, [("SET", "k", 1), ("SET", "cached", 1, "PXAT", LATER)])
        self.assertIn("evicts keys", self.copy(self.before_the_verification(evict), "--no-follow").stderr)
        self.assertEqual({(0, b"k")}, set(content(self.ours)))

    def test_all_databases_are_found_if_info_lists_none(self):
        run(self.theirs, [("SET", "a", 1), ("SELECT", 5), ("SET", "b", 1), ("SELECT", 15), ("SET", "c", 1)])
        for edit in (lambda data: data.replace(b"\nkeyspace\r", b"\nnonesuch\r"),
                     lambda data: data.replace(b"INFO\r\n$8\r\nkeyspace", b"NONE\r\n$8\r\nkeyspace")):
            self.ours.call("FLUSHALL")
            self.copy(self.enterContext(Proxy(self.redis.port, edit=edit)).url, "--no-follow")
            self.assert_same()

    # ---- replication ----

    def test_a_demoted_source_stops_the_import_which_is_resumed_as_it_says(self):
        self.theirs.call("MSET", "changed", "old", "deleted", "old")
        process = self.follow()
        self.replicate(self.theirs, self.another_primary())
        self.end(process, REFUSED)
        self.assertRegex(self.log.read_text(), "has become a replica.*--no-follow")
        self.copy(self.url, "--no-follow")
        self.assert_same()

    def test_a_source_that_was_a_replica_between_two_checks_is_compared(self):
        def resynchronize():
            while primaries:
                self.replicate(self.theirs, primaries.pop())
                self.theirs.call("REPLICAOF", "NO", "ONE")
        primaries = []
        self.theirs.call("MSET", "changed", "old", "deleted", "old")
        process = self.start(self.before_each(b"INFO", resynchronize), "--follow")
        wait_until("it follows", self.has_walked)
        primaries.append(self.another_primary())
        wait_until("it compares", lambda: self.has_walked(2))
        self.assertEqual([b"new", None, b"new"], self.ours.call("MGET", "changed", "deleted", "added"))
        process.terminate()
        self.end(process)

    def test_a_replica_that_never_synchronized_is_refused(self):
        self.theirs.call("REPLICAOF", "127.0.0.1", harness.free_port())
        self.assertIn("has not synchronized", self.copy(self.url, "--no-follow", code=REFUSED).stderr)

    def test_a_restarted_source_stops_the_import_before_it_deletes(self):
        self.theirs.call("SET", "k", 1)
        process = self.follow()
        self.redis.stop()
        self.redis.start()
        self.end(process, REFUSED)
        self.assertIn("has restarted", self.log.read_text())
        self.assertEqual(b"1", self.ours.call("GET", "k"))

    # ---- Redis Cluster ----

    def test_a_slot_that_moves_stops_the_import_and_loses_no_key(self):
        bus = harness.free_port()
        (first, a), (second, b) = (self.another_redis("--cluster-enabled", "yes", "--cluster-port", port)
                                   for port in (harness.free_port(), bus))
        run(a, [("CLUSTER", "ADDSLOTSRANGE", 0, 9999), ("CLUSTER", "SET-CONFIG-EPOCH", 1)])
        run(b, [("CLUSTER", "ADDSLOTSRANGE", 10000, 16383), ("CLUSTER", "SET-CONFIG-EPOCH", 2)])
        a.call("CLUSTER", "MEET", "127.0.0.1", second.port, bus)
        wait_until("the cluster is up", lambda: all(b"cluster_state:ok" in node.call("CLUSTER", "INFO") for node in (a, b)))
        run(a, [("SET", "b", "moves"), ("SET", "c", "stays", "PXAT", LATER)])
        b.call("SET", "a", "other", "PXAT", LATER)
        slot, urls = a.call("CLUSTER", "KEYSLOT", "b"), [f"redis://127.0.0.1:{node.port}" for node in (first, second)]
        process = self.start(urls[0], "--follow")
        wait_until("it follows", self.has_walked)
        b.call("CLUSTER", "SETSLOT", slot, "IMPORTING", a.call("CLUSTER", "MYID"))
        run(a, [("CLUSTER", "SETSLOT", slot, "MIGRATING", b.call("CLUSTER", "MYID")), ("MIGRATE", "127.0.0.1", second.port, "b", 0, 30_000)])
        self.end(process, REFUSED)
        self.assertRegex(self.log.read_text(), "(?s)slots 0-9999.*are moving")
        self.assertIn("are moving", self.copy(urls[1], code=REFUSED).stderr)
        for node in (b, a):
            node.call("CLUSTER", "SETSLOT", slot, "NODE", b.call("CLUSTER", "MYID"))
        self.copy(urls[1], "--no-follow")
        self.assertIn("slots of 1 imported keys have moved", self.copy(urls[0], "--idle", "10").stderr)
        self.assertEqual({(0, b"a"): ("string", LATER, b"other"), (0, b"b"): ("string", -1, b"moves"),
                          (0, b"c"): ("string", LATER, b"stays")}, content(self.ours))


if "--long" in sys.argv:
    class Verifying88(Verifying):
        release = "8.8"


if __name__ == "__main__":
    harness.main()
