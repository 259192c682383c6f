#!/usr/bin/env python3
"""Redis' files in redis-server mode: saving the RDB file, and loading it or an append-only file at startup."""

import contextlib
import itertools
import os
import pathlib
import shutil
import signal
import socket
import subprocess
import time

import harness
from certs import Certs
from harness import Client, Lost, Mount, ReplyError, free_port, wait_until
from redis_files import STOP_AT_FSYNC, FilesCase, children_of, content, fill, helper_of, is_alive, persistence, put_keys
from redis_mode import NOBODY, Server, UnixClient

NO_SAVE = ("--save", "")
ONLY_AOF = (*NO_SAVE, "--appendonly", "yes")
WRITE_AT_ONCE = ("--appendfsync", "no")  # With everysec, a killed Redis loses what has waited for an fsync.
NO_RESERVE = """
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <sys/syscall.h>
#include <unistd.h>
int fallocate(int file, int mode, off_t offset, off_t size)
{
    if (mode != FALLOC_FL_KEEP_SIZE) return syscall(SYS_fallocate, file, mode, offset, size);
    errno = EOPNOTSUPP;
    return -1;
}
"""

# None is Debian's Redis. The gate downloads no others.
RELEASES = (None,) if harness.DETERMINISTIC else (None, "8.8", "valkey")


class Saving(FilesCase):
    def test_redis_loads_what_save_has_written(self):
        server = self.start("--dbfilename", "other.rdb")
        fill(server)
        self.assertGreater(int(persistence(server)["rdb_changes_since_last_save"]), 5)
        with Client(server.port, 60) as client:
            self.assertEqual(client.pipeline([("SET", "last", 1), ("SAVE",)]), ["OK", "OK"])
        fields = persistence(server)
        self.assertEqual([fields[f"rdb_{name}"] for name in ("changes_since_last_save", "saves", "last_bgsave_status")],
                         ["0", "1", "ok"])
        self.assertEqual(int(fields["rdb_last_save_time"]), server.call("LASTSAVE"))
        self.assertEqual(self.saved("other.rdb"), content(server))
        self.assertEqual(sorted(os.listdir(self.dir)), ["flashkv-data", "other.rdb"])
        umask = os.umask(0)
        os.umask(umask)
        self.assertEqual((self.dir / "other.rdb").stat().st_mode & 0o777, 0o666 & ~umask)
        for name in ("dir", "dbfilename"):
            self.assertRaises(ReplyError, server.call, "CONFIG", "SET", name, "flashkv-data")

    def test_bgsave_changes_lastsave_only_when_the_file_is_complete(self):
        server = self.start()
        for value in (b"first", b"second"):
            server.call("SET", "key", value)
            before = server.call("LASTSAVE")
            with Client(server.port, 60) as client:
                replies = client.pipeline([("BGSAVE", "SCHEDULE"), ("INFO", "persistence"), ("BGSAVE",), ("SAVE",)])
            self.assertEqual(replies[0], "Background saving started")
            self.assertIn(b"rdb_bgsave_in_progress:1", replies[1])
            self.assertEqual([str(error) for error in replies[2:]], ["ERR Background save already in progress"] * 2)
            wait_until("LASTSAVE changes", lambda before=before: server.call("LASTSAVE") != before, 60, 0.01)
            self.assertIn(value, self.dump.read_bytes())
            self.assertEqual(persistence(server)["rdb_bgsave_in_progress"], "0")

    def test_the_file_is_a_snapshot_while_clients_write(self):
        server = self.start()
        with Client(server.port, 60) as writer, Client(server.port, 60) as saver:
            writer.pipeline([("SET", f"filler{i}", "x" * 100) for i in range(5000)])
            writer.call("MSET", "a", 1, "z", 1)
            saver.send("SAVE")
            for number in range(2, 100_000):
                writer.call("MSET", "a", number, "z", number)
                if persistence(server)["rdb_saves"] == "1":
                    break
            self.assertEqual(saver.read(), "OK")
        saved = self.saved()
        self.assertEqual(saved[0, b"a"], saved[0, b"z"])

    def test_save_points_and_a_clean_stop_refresh_the_file(self):
        server = self.start("--save", 1, 2)
        self.assertEqual(server.call("CONFIG", "GET", "save")[1], b"1 2")
        server.call("MSET", "a", "at a save point", "b", 1)
        wait_until("the save point", self.dump.exists, 60)
        server.call("SET", "a", "at the stop")
        server.stop()
        self.assertIn(b"at the stop", self.dump.read_bytes())

        written = self.dump.stat().st_mtime_ns
        self.start().stop()
        server = self.start()
        server.call("SET", "a", "not saved")
        server.shutdown("NOSAVE")
        self.assertEqual(self.dump.stat().st_mtime_ns, written)
        self.start(*ONLY_AOF).shutdown()
        self.assertIn(b"not saved", self.dump.read_bytes())

    def test_the_last_file_has_every_acknowledged_write(self):
        server = self.start()
        with Client(server.port, 60) as client, self.assertRaises(Lost):
            count = client.call("INCR", "count")
            server.process.terminate()
            for _ in range(1_000_000):
                count = client.call("INCR", "count")
        server.wait_exit()
        self.assertEqual(self.saved()[0, b"count"][0], b"%d" % count)

    def test_bgsave_includes_its_transaction(self):
        server = self.start(*NO_SAVE)
        for count, (size, mode) in enumerate(itertools.product((900_000, 1), ("ON", "OFF")), 1):
            writes = [("SET", n, os.urandom(size)) for n in range(40)]
            with Client(server.port, 60) as client:
                for command in ("CLIENT", "REPLY", mode), ("MULTI",), *writes, ("BGSAVE",), ("SET", "last", f"MARK{count}"), ("EXEC",):
                    client.send(*command)
                wait_until("the save ends", lambda count=count: persistence(server)["rdb_saves"] == str(count), 60)
            self.assertTrue(b"\x04last\x05MARK%d" % count in self.dump.read_bytes(), (size, mode))

    def test_flushall_reaches_a_save_point(self):
        server = self.start("--save", "3600 1000")
        server.call("SET", "flushed", 1)
        server.call("SAVE")
        server.call("FLUSHALL")
        wait_until("the file is empty", lambda: b"flushed" not in self.dump.read_bytes())

    def test_a_stop_cancels_an_outdated_save(self):
        server = self.start()
        server.call("SET", "first", 1)
        helper_of(server, lambda: server.call("BGSAVE"))  # It never ends.
        server.call("SET", "second", 1)
        server.stop()
        self.assertEqual({key for _, key in self.saved()}, {b"first", b"second"})
        self.assertRegex(server.log.read_text(), "saving dump.rdb before the stop")
        self.assertNotIn("cannot save", server.log.read_text())

    def test_a_save_that_waits_for_its_client_does_not_delay_a_stop(self):
        for commands in ([("CLIENT", "REPLY", "SKIP"), ("BGSAVE",), ("BLPOP", "list", 0)],
                         [("MULTI",), ("BGSAVE",), ("EVAL", "while true do end", 0), ("EXEC",)]):
            server = self.start()
            self.enterContext(Client(server.port, 60)).send_raw(b"".join(map(Client.encode, commands)))
            wait_until("the save is requested", lambda server=server: b"cmdstat_bgsave" in server.call("INFO", "commandstats") or
                       persistence(server)["rdb_bgsave_in_progress"] == "1")
            server.stop()

    def test_clients_cannot_delay_a_stop(self):
        server = self.start()
        server.call("SET", "a", "saved")
        savers = [self.enterContext(Client(server.port, 60)) for _ in range(2)]
        blocked, endless, other = (self.enterContext(Client(server.port, 60)) for _ in range(3))
        blocked.send("BLPOP", "list", 0)
        endless.send("EVAL", "while true do end", 0)
        for saver in savers:
            saver.send_raw(Client.encode(("SAVE",)) * 5000)
        savers[0].read()
        server.process.terminate()
        acknowledged = 0
        with contextlib.suppress(Lost, harness.Unsent):
            for _ in range(1_000_000):
                acknowledged = other.pipeline([("CLIENT", "UNPAUSE"), ("INCR", "count")])[1]
        server.wait_exit()
        self.assertGreaterEqual(int(self.saved().get((0, b"count"), [0])[0]), acknowledged)

    def test_a_stop_saves_only_where_redis_would(self):
        for flags in (NO_SAVE, ("--shutdown-on-sigterm", "nosave")):
            server = self.start(*flags)
            server.call("SET", "a", 1)
            server.stop()
            self.assertFalse(self.dump.exists())
        server = self.start()
        server.call("CONFIG", "SET", "save", "")
        self.place(key="restored")
        server.stop()
        server = self.start(*NO_SAVE, "--shutdown-on-sigterm", "save")
        server.call("SET", "a", 2)
        server.stop()
        self.assertEqual(set(self.saved()), {(0, b"key"), (0, b"a")})

    def test_config_set_turns_saving_on(self):
        server = self.start(*NO_SAVE)
        server.call("CONFIG", "SET", "save", "1 2")
        server.call("MSET", "a", 1, "b", 1)
        wait_until("the save point", self.dump.exists, 60)
        server.call("SET", "a", "at the stop")
        server.stop()
        self.assertIn(b"at the stop", self.dump.read_bytes())

    def test_an_encrypted_node_writes_plaintext_only_on_request(self):
        self.place(key="from Redis")
        server = self.start(*self.key(), "--save", 1, 1)
        server.call("SET", "key", "a secret")
        wait_until("the outdated file is gone", lambda: not self.dump.exists(), 60)
        server.stop()
        self.assertEqual([path for path in self.dir.rglob("*") if path.is_file() and b"a secret" in path.read_bytes()], [])
        server = self.start(*self.key())
        server.call("SAVE")
        self.assertIn(b"a secret", self.dump.read_bytes())
        server.call("SET", "key", "later")
        server.stop()
        self.assertEqual(sorted(os.listdir(self.dir)), ["dump.rdb.stale", "flashkv-data"])

    def test_the_helper_needs_no_listener_password_or_permission(self):
        certs, port = Certs("node1"), free_port()
        files = [word for name, path in certs.for_clients("node1").items() for word in ("--" + name, path)]
        user = ("--user", "default", "on", ">secret", "~*", "+set", "+save", "+client")
        locked = (*user, "--maxclients", 1, "--rename-command", "KV.BACKUP", "", "--rename-command", "HELLO", "")
        for name, flags, connect in (
                ("over TLS", ("--tls-port", port, *files), lambda: Client(port, 60, tls=certs.context(certs / "node1"))),
                ("over a socket", ("--unixsocket", "s"), lambda: UnixClient(self.dir / "s", 60))):
            self.place(key="restored")
            server = self.start(*flags, *locked, port=0, KVCTL_PASS="wrong", KVCTL_TLS="yes", TMPDIR="/missing")
            with connect() as client:
                client.call("AUTH", "secret")
                client.call("SET", "other", name)
                self.assertEqual(client.call("SAVE"), "OK")
            self.assertEqual({value for value, _ in self.saved().values()}, {b"restored", name.encode()})
            server.stop()

    def test_a_failed_save_is_reported_and_keeps_the_old_file(self):
        server = self.start()
        server.call("SET", "a", "old")
        server.call("SAVE")
        old, saved_at = self.dump.read_bytes(), server.call("LASTSAVE")
        server.call("SET", "a", "new")
        with Client(server.port, 60) as client:
            os.kill(helper_of(server, lambda: client.send("SAVE")), signal.SIGKILL)
            self.assertRegex(str(client.read()), "signal 9")
        self.assertEqual((persistence(server)["rdb_last_bgsave_status"], server.call("LASTSAVE")), ("err", saved_at))
        self.assertEqual((self.dump.read_bytes(), sorted(os.listdir(self.dir))), (old, ["dump.rdb", "flashkv-data"]))
        server.call("SAVE")
        self.assertEqual(persistence(server)["rdb_last_bgsave_status"], "ok")

    def test_the_helper_dies_with_the_server(self):
        server = self.start()
        server.call("SET", "a", 1)
        helper = helper_of(server, lambda: server.call("BGSAVE"))
        server.kill()
        wait_until("the helper is gone", lambda: not is_alive(helper))
        (self.dir / f"temp-flashkv-{server.process.pid}-1.tmp").write_text("a part")
        self.assertEqual(self.start().call("GET", "a"), b"1")
        self.assertEqual([*self.dir.glob("temp-*"), *self.dir.rglob("helper")], [])

    def test_a_full_disk_loses_nothing(self):
        with Mount(str(self.top / "small"), "tmpfs", "96m") as mount:
            self.dir, self.dump = pathlib.Path(mount.path), pathlib.Path(mount.path, "dump.rdb")
            server = self.start()
            server.call("SET", "a", os.urandom(2 << 20))
            server.call("SAVE")
            old = self.dump.read_bytes()
            server.call("SET", "b", 1)
            mount.balloon(3 << 20)
            self.assertRaisesRegex(ReplyError, "free disk space", server.call, "SAVE")
            mount.balloon(0)
            self.assertRaises(ReplyError, server.call, "SAVE")
            self.assertEqual(self.dump.read_bytes(), old)
            server.kill()

            self.place(key="restored")
            self.assert_rejected("cannot load dump.rdb, and no data was changed")
            mount.burst()
            self.dump.unlink()
            server = self.start()
            self.assertEqual(server.call("DBSIZE"), 2)
            server.kill()

    def test_info_shows_the_progress_of_a_save(self):
        server = self.start(*NO_SAVE, **self.preload("stop_at_fsync", STOP_AT_FSYNC))
        put_keys(server, 20_000, "value")
        server.call("BGSAVE")
        wait_until("the keys are counted", lambda: persistence(server)["current_save_keys_processed"] == "19456", 60)
        self.assertEqual([persistence(server)[f"current_{name}"] for name in ("save_keys_total", "fork_perc")], ["20000", "97.28"])
        os.kill(*children_of(server.process.pid), signal.SIGKILL)
        wait_until("the save has ended", lambda: persistence(server)["rdb_bgsave_in_progress"] == "0")
        self.assertEqual(persistence(server)["current_save_keys_processed"], "0")


class Loading(FilesCase):
    def test_a_volume_of_redis_starts(self):
        for release in RELEASES:
            self.dump.unlink(missing_ok=True)
            with self.subTest(release), self.redis(release) as redis:
                fill(redis)
                redis.call("SAVE")
                server = self.start()
                self.assertEqual(content(server), content(redis))
                self.assertEqual(server.call("FCALL", "answer", 0), 42)
                server.call("SET", "later", 1)
                server.kill()
                server = self.start()
                self.assertEqual(server.call("GET", "later"), b"1")
                server.kill()

    def test_its_own_dumps_are_restored_with_their_indexes(self):
        server = self.start()
        server.call("FT.CREATE", "index", "SCHEMA", "title", "TEXT")
        server.call("FT.ALIASADD", "alias", "index")
        server.call("HSET", "doc", "title", "hello")
        server.call("SAVE")
        backup = self.dump.read_bytes()
        self.assertIn((0, b"doc"), self.saved())
        # After the kill, the backup is the very file that the server wrote last.
        for stop in (Server.kill, Server.stop):
            server.call("FLUSHALL")
            server.call("SET", "damaged", 1)
            stop(server)
            self.dump.write_bytes(backup)
            server = self.start()
            self.assertEqual((server.call("KEYS", "*"), server.call("FT.SEARCH", "alias", "hello")[0]), ([b"doc"], 1))
        server.stop()
        for replaced in self.dir.glob("flashkv-data/replaced/*-data"):
            self.assertEqual(self.start("--data", replaced, "--ignore-redis-files", "yes").call("KEYS", "*"), [b"damaged"])
        self.assertEqual(len(list(self.dir.glob("flashkv-data/replaced/*-data"))), 2)

    def test_types_of_modules_and_field_ttls_are_restored(self):
        reads = (("JSON.GET", "json"), ("BF.EXISTS", "filter", "a"), ("HPEXPIRETIME", "hash", "FIELDS", 1, "a"),
                 ("GETBIT", "bits", 1 << 28))
        server = self.start("--dbfilename", "other.rdb")
        for write in (("JSON.SET", "json", "$", '{"a":[1,2]}'), ("BF.ADD", "filter", "a"), ("HSET", "hash", "a", 1),
                      ("HEXPIREAT", "hash", int(time.time()) + 9999, "FIELDS", 1, "a"), ("SETBIT", "bits", 1 << 28, 1), ("SAVE",)):
            server.call(*write)
        shutil.copy(self.dir / "other.rdb", self.dump)
        restored = self.start()
        self.assertEqual([restored.call(*read) for read in reads], [server.call(*read) for read in reads])

    def test_a_copied_volume_keeps_the_writes_after_its_last_save(self):
        server = self.start()
        server.call("SAVE")
        for count, command in enumerate((["cp", "-r"], ["cp", "-a"], ["cp", "-r"]), 1):
            self.assertEqual(server.call("INCR", "starts"), count)
            server.kill()
            self.copy_volume(command)
            server = self.start()

    def test_a_bad_dump_changes_nothing(self):
        server = self.start()
        server.call("SET", "key", "kept")
        server.stop()
        self.place(key="x" * 10)
        good = self.dump.read_bytes()
        unsupported = b"REDIS0009\xfe\x00\x00\x01a\x01a\xfe\x20\x00\x01k\x01v\xff" + bytes(8)
        for bad, reason in ((good[:-12], "truncated"), (good.replace(b"xxx", b"xyx"), "checksum"), (b"text", "no RDB file header"),
                            (b"", "empty"),
                            (unsupported, "database")):
            self.dump.write_bytes(bad)
            self.assert_rejected(f"cannot load dump.rdb, and no data was changed: .*{reason}")
            self.assertEqual(self.dump.read_bytes(), bad)
        for flags in (("--ignore-redis-files", "yes"), ()):
            server = self.start(*flags)
            self.assertEqual(server.call("GET", "key"), b"kept")
            server.kill()
        self.start().call("SAVE")
        self.assertEqual([path.read_bytes() for path in self.dir.glob("flashkv-data/replaced/*")], [unsupported])

    def test_a_kill_at_any_rename_loses_nothing(self):
        server = self.start()
        server.call("SET", "key", "old")
        server.stop()
        self.place(key="restored")
        shutil.copytree(self.dir, self.top / "before")
        for step in range(1, 40):
            shutil.rmtree(self.dir)
            shutil.copytree(self.top / "before", self.dir)
            self.dump.touch()
            server = self.spawn(**self.kill_at(step))
            is_written = False
            try:
                server.wait().call("SET", "later", 1)
                is_written = True
                server.call("SAVE")
                break
            except (AssertionError, Lost):
                self.assertEqual(server.process.wait(30), -signal.SIGKILL)
            server = self.start()
            self.assertEqual(server.call("MGET", "key", "later"), [b"restored", b"1" if is_written else None], step)
            self.assertTrue(list(self.dir.glob("flashkv-data/replaced/*-data/identity")), step)
            server.kill()
        self.assertIn(step, range(8, 39))

    def test_a_load_that_is_interrupted_changes_nothing(self):
        server = self.start()
        server.call("SET", "old", 1)
        server.stop()
        self.place(**{f"key{number}": number for number in range(20_000)})
        for victim in ("helper", "loader", "server"):
            server = self.spawn()
            loader = wait_until("the loader runs", lambda server=server: children_of(server.process.pid), pause=0.001)[0]
            helper = wait_until("the helper runs", lambda loader=loader: children_of(loader), pause=0.001)[0]
            os.kill({"helper": helper, "loader": loader, "server": server.process.pid}[victim], signal.SIGKILL)
            self.assertNotEqual(server.process.wait(30), 0)
            wait_until("all have ended", lambda pids=(loader, helper): not any(map(is_alive, pids)))
        self.dump.unlink()
        self.assertEqual(self.start().call("KEYS", "*"), [b"old"])
        self.assertEqual(len(list(self.dir.rglob("identity"))), 1)

    def test_without_persistence_a_dump_is_loaded_and_changes_nothing(self):
        server = self.start()
        server.call("SET", "key", "kept")
        server.stop()
        self.place(key="restored")
        server = self.start(*NO_SAVE)
        self.assertEqual(server.call("GET", "key"), b"restored")
        server.stop()
        self.assertEqual(list(self.dir.glob("flashkv-data/replaced/*")), [])
        self.dump.unlink()
        self.assertEqual(self.start().call("GET", "key"), b"kept")

    def test_a_dump_in_a_read_only_directory_is_loaded(self):
        self.place(key="read")
        (self.top / "tmp").mkdir()
        (self.top / "tmp").chmod(0o777)
        self.drop_privileges()
        self.dir.chmod(0o555)
        self.addCleanup(self.dir.chmod, 0o755)
        self.assertEqual(self.start(*NO_SAVE, TMPDIR=str(self.top / "tmp")).call("GET", "key"), b"read")

    def test_the_wrong_key_does_not_let_a_dump_replace_the_data(self):
        self.start(*self.key()).stop()
        self.place(key="restored")
        server = self.spawn()
        self.assertNotEqual(server.process.wait(30), 0)
        self.assertEqual(list(self.dir.glob("flashkv-data/replaced/*")), [])
        self.assertEqual(self.start(*self.key()).call("GET", "key"), b"restored")

    def test_a_named_data_directory_is_replaced_too(self):
        for value in ("first", "second"):
            self.place(key=value)
            server = self.start("--data", self.top / "named")
            self.assertEqual(server.call("GET", "key"), value.encode())
            server.stop()


class AppendOnly(FilesCase):
    def test_the_file_of_redis_is_replayed(self):
        for release, preamble in zip(RELEASES, ("yes", "no", "yes")):
            flags = ("--appendonly", "yes", *WRITE_AT_ONCE, "--aof-use-rdb-preamble", preamble)
            with self.subTest(release), self.redis(release, *flags) as redis:
                fill(redis)
                redis.call("SET", "in the base", 1, "PX", 1500)
                redis.call("SAVE")
                redis.rewrite()
                redis.call("PERSIST", "in the base")
                redis.call("XADD", "stream", "*", "b", 2)
                redis.call("XREADGROUP", "GROUP", "group", "reader", "STREAMS", "stream", ">")
                redis.call("SET", "extended", 1, "PX", 1500)
                redis.call("PEXPIRE", "extended", 10 ** 8)
                redis.call("SET", "expired", 1, "PX", 1500)
                redis.call("INCR", "expired")
                redis.call("EVAL", "redis.call('incr', 'one') redis.call('incr', 'two')", 0)
                wait_until("the key has expired", lambda: redis.call("PTTL", "expired") < 300)
                expected = {key: value for key, value in content(redis).items() if key != (0, b"expired")}
                redis.kill()
                time.sleep(0.3)  # Redis must not see the key expire.

                server = self.start(*ONLY_AOF)
                self.assertEqual(content(server), expected)
                self.assertAlmostEqual(int(server.call("TIME")[0]), time.time(), delta=5)
                idle = [entry[2] for entry in server.call("XPENDING", "stream", "group", "-", "+", 9)]
                self.assertEqual([0 < ms < 120_000 for ms in idle], [True, True], idle)
                self.assertEqual(os.listdir(self.dir / "appendonlydir"), ["appendonly.aof.manifest"])
                server.call("SET", "later", 1)
                server.stop()
                self.assertEqual(set(self.saved()), {*expected, (0, b"later")})
                self.assertEqual((server := self.start(*ONLY_AOF)).call("GET", "later"), b"1")
                server.stop()

    def test_redis_and_flashkv_take_turns(self):
        count = 0
        for release in RELEASES:
            for stop in (Server.stop, Server.kill, Server.stop):
                server = self.start(*ONLY_AOF)
                self.assertEqual(server.call("INCR", "starts"), count := count + 1)
                self.assertEqual([path.name for path in self.dir.rglob("appendonly.aof*") if "replaced" not in path.parts],
                                 ["appendonly.aof.manifest"])
                stop(server)
            self.copy_volume(["cp", "-r"])
            with self.redis(release, "--appendonly", "yes") as redis:
                self.assertEqual(redis.call("INCR", "starts"), count := count + 1)

    def test_a_stop_hands_over_while_keys_expire_or_with_shards(self):
        for has_shards in False, True:
            server = self.start(*ONLY_AOF)
            if has_shards:
                subprocess.run([os.path.join(harness.BIN, "kvctl"), "--nodes", f"127.0.0.1:{server.port}", "shard", "add"],
                               check=True, capture_output=True, timeout=60)
            with Client(server.port, 60) as client:
                client.pipeline([("SET", n, 1, "PX", 1 + 5 * n) for n in range(3000)] + [("SET", "last", b"stop %d" % has_shards)])
            server.stop()
            self.assertEqual(server.log.read_text().count("DB saved on disk"), 1)
            self.assertEqual((self.dir / "appendonly.aof").read_bytes(), self.dump.read_bytes())
            self.assertEqual(list(self.dir.glob("appendonlydir/*")), [])
            self.assertIn(b"stop %d" % has_shards, self.dump.read_bytes())

    def test_a_single_file_is_restored_beside_the_placeholder(self):
        server = self.start(*ONLY_AOF)
        server.call("SET", "a", "restored")
        server.stop()
        backup = (self.dir / "appendonly.aof").read_bytes()
        server = self.start(*ONLY_AOF)
        server.call("SET", "a", "later")
        server.kill()
        (self.dir / "appendonly.aof").write_bytes(backup)
        (self.dir / "flashkv-data").rename(self.top / "moved")
        self.dump.unlink()
        self.assertEqual(self.start(*ONLY_AOF).call("GET", "a"), b"restored")

    def test_renamed_commands_are_replayed(self):
        flags = (*ONLY_AOF, "--rename-command", "FLUSHDB", "erase", "--rename-command", "KEYS", "")
        with self.redis(None, *flags, *WRITE_AT_ONCE) as redis:
            for command in ("SET", "erased", 1), ("ERASE",), ("SET", "kept", 1):
                redis.call(*command)
            redis.kill()
        self.assertEqual(self.start(*flags).call("SCAN", 0)[1], [b"kept"])

    def test_a_run_without_appendonly_keeps_the_file_current(self):
        for name, flags in ("a", ONLY_AOF), ("b", ()):
            server = self.start(*flags)
            self.assertEqual(persistence(server)["aof_enabled"], "1" if flags else "0")
            server.call("SET", name, 1)
            server.stop()
        with self.redis(None, *ONLY_AOF) as redis:
            self.assertEqual(redis.call("DBSIZE"), 2)

    def test_a_stop_fails_if_an_outdated_file_cannot_be_moved(self):
        with self.redis(None, *ONLY_AOF, *WRITE_AT_ONCE) as redis:
            redis.call("SET", "old", 1)
            redis.kill()
        self.drop_privileges()
        (self.dir / "appendonlydir").chmod(0o555)
        self.addCleanup((self.dir / "appendonlydir").chmod, 0o755)
        server = self.start(*ONLY_AOF)
        server.call("SET", "new", 1)
        server.process.terminate()
        self.assertEqual(server.process.wait(30), 3)
        self.assertEqual(self.start(*ONLY_AOF).call("DBSIZE"), 2)

    def test_only_an_incomplete_end_is_tolerated(self):
        self.place(key="in the preamble")
        whole = self.dump.read_bytes() + b"#TS:1\r\n" + Client.encode(["SET", "a", 1])
        self.dump.unlink()
        aof = self.dir / "appendonly.aof"
        for end, reason in ((b"garbage\r\n" + Client.encode(["PING"]), "corrupt after byte"),
                            (Client.encode(["TS.ADD", "a", 1, 1]), "TS.ADD has failed")):
            aof.write_bytes(whole + end)
            self.assert_rejected(reason, *ONLY_AOF)
        for end in (b"*3\r\n$3\r\nSE", Client.encode(["MULTI"]) + Client.encode(["SET", "b", 1])):
            aof.write_bytes(whole + end)
            server = self.start(*ONLY_AOF)
            self.assertEqual(sorted(server.call("KEYS", "*")), [b"a", b"key"])
            server.stop()

    def test_appendonly_selects_the_file_as_in_redis(self):
        (self.dir / "appendonly.aof").write_bytes(Client.encode(["SET", "key", "from the AOF"]))
        self.place(key="from the dump")
        server = self.start()
        self.assertEqual(server.call("GET", "key"), b"from the dump")
        server.stop()
        self.assert_rejected("may lack writes", *ONLY_AOF)
        (data,) = self.dir.glob("flashkv-data/*/data")
        data.rename(self.top / "moved")
        server = self.start(*ONLY_AOF)
        self.assertEqual(server.call("GET", "key"), b"from the AOF")
        server.stop()
        self.place(key="restored")
        for flags, value in ((ONLY_AOF, b"from the AOF"), ((), b"restored")):
            server = self.start(*flags)
            self.assertEqual(server.call("GET", "key"), value)
            server.stop()


class Invariants(FilesCase):
    """Those of host_redis_files.h."""

    def fill_aof(self, *options, **keys):
        with self.redis(None, "--appendonly", "yes", *options) as redis:
            redis.call("MSET", *(word for pair in keys.items() for word in pair))

    def files(self):
        return {path: path.read_bytes() for path in self.dir.rglob("*") if path.is_file() and "flashkv-data" not in path.parts}

    def keys(self, *flags, stop=Server.stop):
        server = self.start(*flags)
        keys = b" ".join(sorted(server.call("KEYS", "*"))).decode()
        stop(server)
        return keys

    def write(self, key, *flags, stop=Server.stop):
        server = self.start(*flags)
        server.call("SET", key, 1)
        stop(server)

    def assert_redis_fails(self):
        done = subprocess.run(["redis-server", "--port", "0", "--unixsocket", self.top / "s", "--appendonly", "yes"],
                              cwd=self.dir, capture_output=True, text=True, timeout=20, check=False)
        self.assertEqual(done.returncode, 1)
        self.assertIn("start-and-stop-FlashKV", done.stdout)

    def test_a_failed_start_changes_nothing(self):
        for key in ("first", "second"):
            self.fill_aof(**{key: 1})
            before = self.files()
            with socket.create_server(("127.0.0.1", 0)) as busy:
                self.assert_rejected("in use", *ONLY_AOF, port=busy.getsockname()[1])
            self.assert_rejected("missing/s", *ONLY_AOF, "--unixsocket", "missing/s")
            self.assertEqual((self.files(), list(self.dir.glob("flashkv-data/replaced/*-data"))), (before, []))
            self.assertIn(key, self.keys(*ONLY_AOF))

    def test_the_file_of_a_running_redis_stays(self):
        with self.redis(None, "--appendonly", "yes") as redis:
            redis.call("SET", "a", 1)
            self.assert_rejected("another process is writing", *ONLY_AOF)
            self.write("other", *ONLY_AOF, "--ignore-redis-files", "yes")
            redis.call("SET", "b", 1)
        with self.redis(None, "--appendonly", "yes") as redis:
            self.assertEqual(redis.call("DBSIZE"), 2)

    def test_an_old_file_does_not_replace_later_writes(self):
        self.fill_aof(old=1)
        self.write("new")
        self.assert_rejected("may lack writes.*--ignore-redis-files yes.*move flashkv-data", *ONLY_AOF)
        self.assertEqual(self.keys(*ONLY_AOF, "--ignore-redis-files", "yes"), "new")
        self.assertEqual(self.keys(*ONLY_AOF), "new")

    def test_a_rewrite_sets_the_old_file_aside(self):
        for number, command in enumerate((("CONFIG", "SET", "appendonly", "yes"), ("BGREWRITEAOF",))):
            self.dir = self.top / str(number)
            self.dir.mkdir()
            self.fill_aof(old=1)
            server = self.start()
            self.assertEqual(server.call("CONFIG", "GET", "appendonly")[1], b"no")
            server.call(*command)
            wait_until("it is gone", lambda: not list(self.dir.glob("appendonlydir/*.incr.aof")))
            server.call("SET", "new", 1)
            server.stop()
            self.assertEqual(self.keys(*ONLY_AOF), "new")

    def test_other_servers_keep_their_files(self):
        options = {name: ("--dbfilename", f"{name}.rdb", "--appendfilename", name) for name in ("a", "a.1", "b")}
        for name, flags in options.items():
            self.fill_aof(*flags, **{name: 1})
        for name, flags in options.items():
            self.assertEqual(self.keys(*ONLY_AOF, *flags), name)

    def test_the_data_follows_a_change_of_dbfilename(self):
        other = (*ONLY_AOF, "--dbfilename", "other.rdb")
        self.write("a", *ONLY_AOF, stop=Server.kill)
        self.assert_rejected("in the data of dbfilename dump.rdb", *other)
        self.write("b", *ONLY_AOF)
        self.write("c", *other, stop=Server.kill)
        self.assert_rejected("in the data of dbfilename other.rdb", *ONLY_AOF)
        self.write("d", *other)
        self.assertEqual(self.keys(*ONLY_AOF), "a b c d")

    def test_the_file_for_other_data_is_no_restore(self):
        other = (*ONLY_AOF, "--dbfilename", "other.rdb")
        first = self.start(*ONLY_AOF)
        first.call("SET", "a", 1)
        self.write("b", *other)
        first.stop()
        for _ in range(2):
            self.assertEqual((self.keys(*other), self.keys(*ONLY_AOF)), ("b", "a"))

    def test_the_last_backup_is_restored_with_its_times(self):
        backup = self.dir / "backup"
        for script in ("cp -p backup dump.rdb", "rm dump.rdb && cp -p backup dump.rdb", "mv backup dump.rdb"):
            server = self.start()
            server.call("SET", "good", 1)
            server.call("SAVE")
            shutil.copy2(self.dump, backup)
            server.call("SET", "junk", 1)
            server.kill()
            subprocess.run(script, shell=True, cwd=self.dir, check=True)
            self.assertEqual(self.keys(), "good", script)

    def test_without_preallocation_a_copy_in_place_counts_after_nosave(self):
        environment = self.preload("no_fallocate", NO_RESERVE)
        for stops, script, keys in ((False, "cp -p backup dump.rdb", "good junk"), (True, "chmod 400 dump.rdb", "good junk"),
                                    (True, "cp -p backup dump.rdb", "good")):
            server = self.start(**environment)
            server.call("FLUSHALL")
            server.call("SET", "good", 1)
            server.call("SAVE")
            self.assertLess(self.dump.stat().st_blocks, 64)
            subprocess.run("rm -f backup && cp -p dump.rdb backup", shell=True, cwd=self.dir, check=True)
            server.call("SET", "junk", 1)
            if stops:
                server.shutdown("NOSAVE")
                server.wait_exit()
            server.kill()
            subprocess.run(script, shell=True, cwd=self.dir, check=True)
            self.assertEqual(self.keys(), keys, (stops, script))

    def test_a_change_of_attributes_is_no_restore(self):
        for count, script in enumerate(("true", "chown -R $(id -u) .", "chmod 400 dump.rdb", "ln dump.rdb link",
                                        "chown $(id -u) dump.rdb", "ln dump.rdb other && rm other"), 1):
            server = self.start()
            server.call("SAVE")
            server.call("INCR", "count")
            if count == 6:
                server.shutdown("NOSAVE")
                server.wait_exit()
            server.kill()
            subprocess.run(script, shell=True, cwd=self.dir, check=True)
            server = self.start()
            self.assertEqual(int(server.call("GET", "count")), count, script)
            self.assertRegex(server.log.read_text(), "dump.rdb is not loaded.*touch it")
            server.kill()

    def test_a_backup_job_before_a_crash_is_no_restore(self):
        for count, script in enumerate(("touch dump.rdb", "gzip dump.rdb && gunzip dump.rdb.gz"), 1):
            server = self.start()
            server.call("SAVE")
            subprocess.run(f"{script} && sleep 0.05", shell=True, cwd=self.dir, check=True)
            server.call("INCR", "count")
            server.kill()
            server = self.start()
            self.assertEqual(int(server.call("GET", "count")), count, script)
            self.assertRegex(server.log.read_text(), "dump.rdb is not loaded.*touch it")
            server.kill()

    def test_redis_does_not_start_empty_after_a_crash(self):
        self.write("a", *ONLY_AOF)
        self.write("b", *ONLY_AOF, stop=Server.kill)
        self.assert_redis_fails()
        shutil.copytree(self.dir / "appendonlydir", self.top / "restored/appendonlydir")
        self.assert_rejected("placeholder", *ONLY_AOF, "--dir", self.top / "restored")
        shutil.rmtree(self.dir / "appendonlydir")
        self.fill_aof(c=1)
        self.assert_rejected("may lack writes", *ONLY_AOF)
        self.assertEqual(self.keys(*ONLY_AOF, "--ignore-redis-files", "yes"), "a b")

    def test_a_stop_that_cannot_save_fails(self):
        server = self.start(*ONLY_AOF)
        server.call("SET", "a", 1)
        os.kill(helper_of(server, server.process.terminate), signal.SIGKILL)
        self.assertEqual(server.process.wait(30), harness.EXIT_DISK)
        self.assert_redis_fails()
        self.assertEqual(self.keys(*ONLY_AOF), "a")

    def test_the_last_save_survives_a_signal_to_all_processes_of_the_service(self):
        server = self.start(*ONLY_AOF)
        server.call("SET", "a", 1)
        helper = helper_of(server, server.process.terminate)
        for number in signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGCONT:
            os.kill(helper, number)
        self.assertEqual(server.process.wait(30), 0)
        shutil.rmtree(self.dir / "flashkv-data")
        self.assertEqual(self.keys(), "a")

    def test_root_does_not_lock_the_owner_out(self):
        if not harness.is_root():
            self.skipTest("needs root")
        self.drop_privileges()
        as_owner, self.prefix = self.prefix, []
        self.write("a")
        self.assertEqual({path.stat().st_uid for path in self.dir.rglob("*")}, {NOBODY})
        shutil.rmtree(self.dir / "flashkv-data")
        self.write("b", *self.key())  # Only root can read the key.
        self.prefix = as_owner
        self.assert_rejected("belongs to user 0.*chown -R")


if __name__ == "__main__":
    harness.main()
