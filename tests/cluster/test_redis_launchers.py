#!/usr/bin/env python3
"""What the launchers of Redis do to redis-server mode: hardened directives, seccomp, and the variables of its images."""

import os
import shutil
import ssl
import subprocess
import unittest

import harness
from certs import Certs
from harness import Client, Lost, ReplyError, Unsent, free_port
from redis_mode import NOBODY, Case

# SystemCallFilter=~@resources @privileged of Debian's redis-server.service, as far as every architecture has the calls.
DENIED = ("ioprio_set mbind migrate_pages move_pages sched_setaffinity sched_setattr sched_setparam sched_setscheduler "
          "set_mempolicy setpriority setrlimit fchown fchownat adjtimex clock_adjtime bpf capset chroot fanotify_init "
          "quotactl setfsuid setgroups setresuid setreuid setuid").split()
FILTER = """
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#define DENY(call) BPF_JUMP(BPF_JMP | BPF_JEQ, SYS_##call, 0, 1), BPF_STMT(BPF_RET, SECCOMP_RET_KILL_PROCESS),
__attribute__((constructor)) static void install(void)
{
    struct sock_filter rules[] = {BPF_STMT(BPF_LD | BPF_W | BPF_ABS, 0), CALLS BPF_STMT(BPF_RET, SECCOMP_RET_ALLOW)};
    struct sock_fprog filter = {sizeof rules / sizeof rules[0], rules};
    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) || prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter)) abort();
}
""".replace("CALLS", " ".join(f"DENY({call})" for call in DENIED))


def rename(*names):
    return [word for old, new in zip(names[::2], names[1::2]) for word in ("--rename-command", old, new)]


class RenameCommand(Case):
    def check_names(self, client):
        """FLUSHALL is disabled, DEL is called REMOVE, and GET and STRLEN have swapped their names."""
        client.call("SET", "k", "abc")
        attempts = ([["FLUSHALL"]], [["del", "k"]], [["MULTI"], ["FLUSHALL"], ["EXEC"]], [["MULTI"], ["DEL", "k"], ["EXEC"]],
                    [["EVAL", "return redis.call('FlushAll')", 0]], [["EVAL", "return redis.call('del', KEYS[1])", 1, "k"]],
                    [["KV.ONCE", "me", 1, "DEL", "k"]], [["KV.TXN", "THEN", 1, 2, "DEL", "k"]],
                    [["KV.ONCE", "me", 1, "KV.TXN", "THEN", 1, 2, "DEL", "k"]])
        for attempt in attempts:
            # A long run of commands for one shard moves the connection to its thread.
            replies = client.pipeline([["EXISTS", "k"]] * 150 + attempt + [["STRLEN", "k"], ["GET", "k"]])
            self.assertIsInstance(replies[-3], ReplyError, attempt)
            self.assertRegex(str(replies[-3]), "(?i)unknown|EXECABORT", attempt)
            self.assertEqual(replies[-2:], [b"abc", 3], attempt)
        for number, attempt in enumerate(attempts[1:]):
            renamed = [[str(word).replace("DEL", "REMOVE").replace("del", "remove") for word in words] for words in attempt]
            if renamed[0][0] == "KV.ONCE":
                renamed[0][2] = number
            if "flushall" not in str(attempt).lower():
                self.assertEqual(client.pipeline([["SET", "k", "abc"]] * 150 + renamed + [["EXISTS", "k"]])[-1], 0, renamed)

    def start_renamed(self):
        return self.start(*rename("FLUSHALL", "", "del", "REMOVE", "GET", "tmp", "STRLEN", "GET", "tmp", "STRLEN", "DEBUG", ""))

    def test_clients_transactions_and_scripts_use_the_new_names(self):
        server = self.start_renamed()
        with open(f"/proc/{server.process.pid}/cmdline", "rb") as file:
            self.assertNotIn(b"REMOVE", file.read())
        with Client(server.port, 20) as client:
            self.check_names(client)
            self.assertRaisesRegex(ReplyError, "^ERR unknown command 'FLUSHALL'", client.call, "FLUSHALL")
            client.send_raw(b"CLIENT REPLY SKIP\r\nremove k\r\nremove k\r\nPING\r\n")
            self.assertEqual([client.read(), client.read()], [0, "PONG"])
            client.call("ACL", "SETUSER", "default", "-del")
            self.assertRaisesRegex(ReplyError, "NOPERM", client.call, "REMOVE", "k")

    def test_with_shards(self):
        server = self.start_renamed()
        for words in (("shard", "add"), ("database", "move", "0", "1")):
            subprocess.run([os.path.join(harness.BIN, "kvctl"), "--nodes", f"127.0.0.1:{server.port}", *words], check=True,
                           timeout=60, capture_output=True)
        with Client(server.port, 20) as client:
            self.check_names(client)

    def test_command_lists_no_disabled_command_and_no_new_name(self):
        server = self.start_renamed()
        names = [row[0] for row in server.call("COMMAND")]
        self.assertEqual((server.call("COMMAND", "COUNT"), server.call("COMMAND", "DOCS")[::2]), (len(names), names))
        for listed in names, server.call("COMMAND", "LIST"):
            self.assertEqual({b"flushall", b"del", b"remove"} & set(listed), {b"del"})
        self.assertEqual([row and row[0] for row in server.call("COMMAND", "INFO", "flushall", "del", "remove")], [None, None, b"del"])
        self.assertEqual(server.call("COMMAND", "GETKEYS", "remove", "a"), [b"a"])

    def test_saving_and_loading_need_no_command(self):
        first = self.start()
        kept = (b"auth", b"get", b"set", b"save")
        flags = rename(*(word for row in first.call("COMMAND") if row[0] not in kept for word in (row[0].decode(), "")))
        first.call("SET", "k", "loaded")
        first.call("SAVE")
        first.stop()
        shutil.rmtree(self.dir / "flashkv-data")
        with Client(self.start(*flags, "--requirepass", "a").port, 20) as client:
            self.assertEqual(client.pipeline([("AUTH", "a"), ("GET", "k"), ("SET", "k", "saved"), ("SAVE",)]),
                             ["OK", b"loaded", "OK", "OK"])
        self.assertIn(b"saved", (self.dir / "dump.rdb").read_bytes())

    def test_mistakes_prevent_startup(self):
        self.assert_rejected("No such command in rename-command: flushal$", *rename("FLUSHAL", ""))
        self.assert_rejected("already exists", *rename("FLUSHALL", "get"))


class Directives(Case):
    def test_more_databases_fail_only_when_they_are_used(self):
        server = self.start("--databases", 1025)
        self.assertIn("databases (above 16)", server.log.read_text())
        self.assertEqual((server.call("SELECT", 15), server.call("CONFIG", "GET", "databases")[1]), ("OK", b"16"))
        self.assertRaisesRegex(ReplyError, "out of range", server.call, "SELECT", 16)

    def test_tls_protocols(self):
        certs = Certs("node1")
        files = [word for name, path in certs.for_clients("node1").items() for word in ("--" + name, path)]
        versions = {"TLSv1.2": ssl.TLSVersion.TLSv1_2, "TLSv1.3": ssl.TLSVersion.TLSv1_3}
        for allowed, other in (("TLSv1.2", "TLSv1.3"), ("TLSv1.3", "TLSv1.2")):
            port = free_port()
            server = self.start("--tls-port", port, *files, "--tls-protocols", allowed)

            def ping(version, port=port):
                context = certs.context(certs / "node1")
                context.minimum_version = context.maximum_version = versions[version]
                with Client(port, tls=context) as client:
                    return client.call("PING")
            self.assertEqual(ping(allowed), "PONG")
            self.assertRaises((Lost, Unsent, ssl.SSLError), ping, other)
            self.assertRaisesRegex(ReplyError, "immutable", server.call, "CONFIG", "SET", "tls-protocols", other)

    def test_replicaof_no_one(self):
        server = self.start()
        self.assertEqual([server.call("REPLICAOF", "no", "ONE"), server.call("SLAVEOF", "NO", "one")], ["OK", "OK"])
        self.assertRaisesRegex(ReplyError, "only REPLICAOF NO ONE", server.call, "REPLICAOF", "127.0.0.1", server.port)


class Seccomp(Case):
    def test_the_server_survives_the_filter_of_debians_unit(self):
        library = self.top / "filter.so"
        subprocess.run(["cc", "-shared", "-fPIC", "-xc", "-o", library, "-"], input=FILTER, text=True, check=True, timeout=60)
        (self.dir / "users").write_text("user app on >secret")
        server = self.start("--aclfile", "users", "--io-threads", 2, LD_PRELOAD=str(library), ASAN_OPTIONS="verify_asan_link_order=0")
        # A wrong password starts the threads that hash.
        self.assertRaisesRegex(ReplyError, "WRONGPASS", server.call, "AUTH", "app", "wrong")
        for command in (("SET", "a", os.urandom(1 << 20)), ("ACL", "SAVE"), ("SAVE",)):
            self.assertEqual(server.call(*command), "OK")
        server.stop()


class Entrypoint(Case):
    def setUp(self):
        super().setUp()
        self.drop_privileges()
        self.entrypoint = ["bash", shutil.copy(f"{harness.TOP}/deploy/entrypoint", self.top)]
        self.prefix += self.entrypoint

    def test_passwords_in_the_environment_apply(self):
        (self.top / "secret").write_text("in a file\n")
        (self.top / "acl").write_text("user default on >in-acl +@all")
        (self.top / "redis.conf").write_text("hz 5")
        for password, flags, variables in (
                ("secret", (), {"REDIS_ARGS": '--requirepass secret --save ""'}),
                ("*", (), {"VALKEY_EXTRA_FLAGS": "--requirepass *", "file": self.top / "redis.conf"}),
                (" it's ", (), {"REDIS_PASSWORD": " it's "}), ('"a"', (), {"VALKEY_PASSWORD": '"a"'}),
                ("a\"b'", (), {"REDIS_PASSWORD": "a\"b'"}),
                ("in a file", (), {"REDIS_PASSWORD_FILE": str(self.top / "secret")}),
                ("in-acl", (), {"REDIS_ACLFILE": str(self.top / "acl")}),
                ("flag", ("--requirepass", "flag"), {"REDIS_PASSWORD": "a", "REDIS_ARGS": "--requirepass b"})):
            with self.subTest(password):
                server = self.start(*flags, **variables)
                self.assertRaisesRegex(ReplyError, "NOAUTH", server.call, "PING")
                self.assertEqual(server.call("AUTH", password), "OK")
                server.stop()
        self.assert_rejected("missing", REDIS_PASSWORD_FILE="missing")
        self.assert_rejected("these quotes", REDIS_PASSWORD="\"a'\"")

    def test_commands_are_disabled(self):
        server = self.start(REDIS_DISABLE_COMMANDS="FLUSHDB,FLUSHALL")
        for command in ("FLUSHDB", "FLUSHALL"):
            self.assertRaisesRegex(ReplyError, "unknown command", server.call, command)

    @unittest.skipUnless(harness.is_root(), "needs root")
    def test_a_directory_with_other_files_keeps_its_owners(self):
        if not harness.run_quiet("id", "redis"):
            self.skipTest("there is no user redis")
        self.prefix = self.entrypoint
        (self.dir / "notes").write_text("")
        self.start().stop()
        self.assertEqual([(self.dir / name).stat().st_uid for name in (".", "notes", "flashkv-data")], [NOBODY, 0, NOBODY])


if __name__ == "__main__":
    harness.main()
