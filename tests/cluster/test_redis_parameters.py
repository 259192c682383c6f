#!/usr/bin/env python3
"""CONFIG GET and SET for all parameters of Redis 7.4, in redis-server mode and in a cluster."""

import json
import re
import subprocess
import sys

import harness
from harness import Client, Cluster
from redis_mode import Case
from redis_parameters import get, recorded, set_one

# Where Redis' default would not be true.
DIFFERENT = {
    "appendfsync": "always", "cluster-require-full-coverage": "no", "crash-memcheck-enabled": "no",
    "io-threads-do-reads": "yes", "jemalloc-bg-thread": "no", "sanitize-dump-payload": "yes", "set-proc-title": "no",
    "stop-writes-on-bgsave-error": "no", "tcp-backlog": "1024", "tcp-keepalive": "60", "tls-auth-clients": "no",
    "tls-prefer-server-ciphers": "yes", "tls-protocols": "TLSv1.2 TLSv1.3", "tls-session-caching": "no"}
DIFFERENT_IN_CLUSTER = {"appenddirname": "", "appendfilename": "", "appendonly": "yes",
                        "dbfilename": "", "latency-monitor-threshold": "100", "save": ""}
OF_THE_MACHINE = {"client-output-buffer-limit", "client-query-buffer-limit", "io-threads", "maxclients", "proto-max-bulk-len",
                  "unixsocketperm"}
PROTECTIONS = (("client-query-buffer-limit", "1mb"), ("maxmemory-clients", "1mb"),
               ("min-replicas-to-write", 1), ("min-slaves-to-write", 2), ("tls-ciphers", "HIGH"), ("tls-ciphersuites", "a"),
               ("tls-ca-cert-dir", "/a"), ("tls-key-file-pass", "a"), ("tls-port", 1), ("bind", "127.0.0.2"),
               ("hide-user-data-from-log", "yes"), ("proto-max-bulk-len", "1mb"), ("replicaof", "a 1"),
               ("socket-mark-id", 1), ("syslog-enabled", "yes"), ("aclfile", "a"), ("dir", "/"), ("rename-command", "a b"))


class Parameters(Case):
    def check_table(self, client, different):
        values, table = get(client), recorded()
        self.assertEqual(set(table) - set(values), set())
        self.assertEqual({name: values[name] for name, row in table.items()
                          if row.default not in (None, values[name]) and name not in OF_THE_MACHINE}, different)
        size, unit = int(values["max-value"][:-2]), values["max-value"][-2:]
        self.assertEqual(int(values["proto-max-bulk-len"]), size << {"kb": 10, "mb": 20}[unit])
        for name, value in PROTECTIONS:
            self.assertRegex(set_one(client, name, value), "^ERR", name)
        self.assertEqual(client.call("CONFIG", "SET", *(word for name in table for word in (name, values[name]))), "OK")
        self.assertEqual(get(client), values)
        replies = {name: set_one(client, name, row.default) for name, row in table.items()
                   if row.is_live and row.default is not None and name != "maxclients"}
        self.assertEqual({name: reply for name, reply in replies.items() if reply != "OK"}, {})

    def test_the_whole_table_in_redis_server_mode(self):
        with Client(self.start().port, 20) as client:
            self.check_table(client, DIFFERENT)

    def test_the_whole_table_in_a_cluster(self):
        with Cluster(3, segment_size="4mb", max_value="2mb") as cluster:
            cluster.wait_connected()
            one, other = (self.enterContext(node.client()) for node in cluster.followers())
            self.check_table(one, DIFFERENT | DIFFERENT_IN_CLUSTER)
            changes = {"lua-time-limit": "7", "tcp-keepalive": "45", "loglevel": "verbose"}
            one.call("CONFIG", "SET", *sum(changes.items(), ()), "masterauth", "secret", "save", "60 1")
            self.assertLessEqual({**changes, "busy-reply-threshold": "7", "masterauth": "(hidden)", "save": ""}.items(),
                                 get(other).items())
            for name, value in (("tls-cluster", "yes"), ("protected-mode", "no"), ("acl-pubsub-default", "allchannels")):
                self.assertRegex(set_one(one, name, value), "^ERR CONFIG SET failed")

    def test_the_file_and_the_command_give_the_same_values(self):
        given = {"hz": "20", "repl-backlog-size": "2mb", "lazyfree-lazy-expire": "YES", "slave-priority": "3", "save": "900 1",
                 "client-output-buffer-limit": "replica 1kb 2k 3", "loglevel": "verbose", "timeout": "100000",
                 "slowlog-max-len": "20000", "commandlog-execution-slower-than": "5", "availability-zone": "a b",
                 "maxmemory-policy": "allkeys-lrm", "appendfsync": "no", "protected-mode": "no", "tcp-keepalive": "0",
                 "shutdown-on-sigint": "nosave", "acl-pubsub-default": "allchannels", "masterauth": "secret"}
        expected = {"repl-backlog-size": "2097152", "lazyfree-lazy-expire": "yes", "replica-priority": "3",
                    "slowlog-max-len": "10000", "slowlog-log-slower-than": "5", "appendfsync": "always", "masterauth": "(hidden)"}
        (self.dir / "redis.conf").write_text("".join(f"{name} {json.dumps(value)}\n" for name, value in given.items()))
        from_file, by_command = self.start(file="redis.conf"), self.start("--dbfilename", "other.rdb")
        by_command.call("CONFIG", "SET", *sum(given.items(), ()))
        self.assertIn("hz (no effect)", by_command.log.read_text())
        del given["commandlog-execution-slower-than"], given["client-output-buffer-limit"]
        for server in from_file, by_command:
            with Client(server.port, 20) as client:
                values = get(client)
            self.assertEqual({name: values.get(name) for name in given | expected}, given | expected)
            self.assertRegex(values["client-output-buffer-limit"], r"^normal \d+ 0 0 slave 1024 2000 3 pubsub \d+ 0 0$")

    def test_asking_for_persistence_keeps_temporary_data(self):
        for starts, change in enumerate((("appendonly", "yes"), ("save", "1 1")), 1):
            server = self.start("--save", "")
            server.call("CONFIG", "SET", "appendonly", "no", "save", "")
            self.assertEqual(server.call("CONFIG", "GET", "appendonly")[1], b"no")
            server.call("CONFIG", "SET", *change)
            self.assertEqual((server.call("CONFIG", "GET", "appendonly")[1], server.call("INCR", "starts")),
                             (b"yes" if change[0] == "appendonly" else b"no", starts))
            if change[0] == "save":
                harness.wait_until("the save point has written the file", (self.dir / "dump.rdb").exists)
            server.kill()
        self.assertEqual(self.start().call("GET", "starts"), b"2")

    def test_persistence_is_not_promised_in_a_read_only_directory(self):
        self.drop_privileges()
        (self.dir / "locked").mkdir(0o555)
        with Client(self.start("--dir", "locked", "--save", "", TMPDIR=str(self.dir)).port, 20) as client:
            self.assertRegex(set_one(client, "appendonly", "yes"), "not writable")
            self.assertEqual(get(client, "appendonly"), {"appendonly": "no"})

    def test_protected_mode_changes_at_once(self):
        self.prefix = ["unshare", "-rn", "sh", "-c", 'ip link set lo up && ip address add 192.0.2.1 dev lo && exec "$@"', "-"]
        if not harness.run_quiet(*self.prefix, "true"):
            self.skipTest("needs network namespaces")
        server = self.start("--protected-mode", "no", bind=())

        def ask(host, line):
            script = f"import socket; s = socket.create_connection({(host, server.port)}); s.send({line}); print(s.recv(99))"
            return subprocess.check_output(["nsenter", "-t", str(server.process.pid), "-U", "-n", "--preserve-credentials",
                                            sys.executable, "-c", script], text=True, timeout=30)
        for value, reply in ((b"yes", "DENIED"), (b"no", "PONG")):
            self.assertIn("+OK", ask("127.0.0.1", b"CONFIG SET protected-mode %s\n" % value))
            self.assertIn(reply, ask("192.0.2.1", b"PING\n"))

    def test_tcp_keepalive_applies_to_new_connections(self):
        server = self.start("--tcp-keepalive", 0)

        def timer():
            with Client(server.port, 20) as client:
                client.call("PING")
                ports = f"sport = {server.port} and dport = {client.socket.getsockname()[1]}"
                return re.findall(r"keepalive,(\d+)min", subprocess.check_output(["ss", "-tno", ports], text=True, timeout=20))
        self.assertEqual(timer(), [])
        server.call("CONFIG", "SET", "tcp-keepalive", 1830)
        harness.wait_until("the timer is that of keepalive", lambda: timer() == ["30"])


if __name__ == "__main__":
    harness.main()
