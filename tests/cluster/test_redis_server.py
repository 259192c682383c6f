#!/usr/bin/env python3
"""redis-server mode, and what it shares with kvnode: the Unix socket and the default name."""

import os
import signal
import socket
import subprocess
import sys
import tempfile

import harness
from certs import Certs
from harness import Client, Cluster, Lost, ReplyError, Unsent, free_port, wait_until
from redis_mode import NOBODY, READY, Case, Server, UnixClient

NO_SAVE = ("--save", "")


class Configuration(Case):
    def test_version_help_and_errors(self):
        self.assertRegex(self.run_program("-v").stdout, r"^Redis server v=7\.4\.\d+ sha=")
        self.assertIn("Usage: redis-server", self.run_program("--help").stdout)
        self.assertIn("standard input: line 2: unknown directive 'prot'", self.run_program("-", stdin="\nprot 1").stderr)
        (self.dir / "loop.conf").write_text("include loop.conf")
        self.assert_rejected("include itself", file="loop.conf")
        self.assert_rejected("cannot open missing.conf", "--include", "missing.conf")
        self.assert_rejected("dir: cannot enter", "--dir", "missing")
        self.assert_rejected("dir: cannot enter", "--dir", "missing", "--dir", ".")
        self.assert_rejected("logfile: cannot open", "--logfile", "missing/log")
        self.assert_rejected("maxmemory-policy", "--maxmemory-policy", "lru")
        self.assert_rejected("user directives", "--user", "a", "+nonsense")
        self.assert_rejected("KVNODE_PEER", KVNODE_PEER="127.0.0.1:0")
        self.assertEqual(os.listdir(self.dir), ["loop.conf"])

    def test_daemon_with_file_includes_stdin_and_flags(self):
        (self.dir / "sub").mkdir()
        (self.dir / "sub/1.conf").write_text("databases 2\ntimeout 50")
        (self.dir / "sub/2.conf").write_text("databases 3", encoding="utf-16")
        (self.dir / "redis.conf").write_text("\ufeffbind 127.0.0.1\r\ndatabases 1\r\ndir sub\r\ninclude *.conf\r\ntimeout 60\r\n"
                                             "maxclients 10\r\ndaemonize yes\r\nlogfile log\r\nhz 5", encoding="utf-8")
        server, pid = self.daemonize("redis.conf", "--slowlog-max-len", 7, stdin="maxclients 20\nslowlog-max-len 6")
        expected = {"databases": 3, "timeout": 60, "maxclients": 20, "slowlog-max-len": 7, "port": server.port,
                    "dir": self.dir / "sub", "peer": "off", "http": "off"}
        for name, value in expected.items():
            self.assertEqual(server.call("CONFIG", "GET", name), [name.encode(), str(value).encode()])
        info = server.call("INFO", "server").decode().split()
        self.assertLessEqual({f"process_id:{pid}", f"tcp_port:{server.port}"}, set(info))
        self.assertRegex((self.dir / "sub/log").read_text(), f"(?s)ignored directives: hz\n.*{READY}")
        failed = self.run_program("redis.conf", "--port", 0, "--unixsocket", "log", "--pidfile", "../pid")
        self.assertEqual((failed.returncode, "not a socket" in failed.stderr), (1, True))
        self.assertEqual(int((self.dir / "pid").read_text()), pid)
        server.shutdown()
        self.assertFalse((self.dir / "pid").exists())

    def test_systemd_is_notified_and_nothing_forks(self):
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
            manager.bind(str(self.top / "notify"))
            manager.settimeout(20)
            server = self.start("--supervised", "auto", "--daemonize", "yes", NOTIFY_SOCKET=str(self.top / "notify"))
            self.assertIn(b"READY=1", manager.recv(200))
            server.stop()

    def test_the_configuration_wins_at_each_start(self):
        server = self.start("--maxmemory", "200k", "--maxmemory-policy", "allkeys-lru", "--notify-keyspace-events", "Ex")
        self.assertEqual(server.call("CONFIG", "GET", "maxmemory")[1], b"200000")
        self.assertEqual(server.call("CONFIG", "GET", "notify-keyspace-events")[1], b"xE")
        for i in range(30):
            server.call("SET", i, os.urandom(20000))
        wait_until("keys are evicted", lambda: server.call("DBSIZE") <= 10)
        server.call("CONFIG", "SET", "timeout", 99)
        server.stop()
        server = self.start(port=server.port)
        self.assertEqual([server.call("CONFIG", "GET", name)[1] for name in ("maxmemory", "timeout")], [b"0", b"0"])


class Access(Case):
    def test_users_and_the_permission_to_shut_down(self):
        server = self.start("--requirepass", "'a secret'", "--user", "app", "on", ">secret", "~*", "+@all", "-@admin",
                            "--unixsocket", "s", "--audit", "log")
        with open(f"/proc/{server.process.pid}/cmdline", "rb") as file:
            self.assertNotIn(b"secret", file.read())
        server.process.send_signal(signal.SIGHUP)
        wait_until("the users are reloaded", lambda: "SIGHUP" in server.log.read_text())
        with UnixClient(self.dir / "s") as client:
            self.assertRaisesRegex(ReplyError, "NOAUTH", client.call, "SHUTDOWN")
            client.call("AUTH", "app", "secret")
            self.assertRaisesRegex(ReplyError, "NOPERM", client.call, "SHUTDOWN")
            client.call("AUTH", "'a secret'")
            self.assertEqual(client.call("CONFIG", "SET", "requirepass", "b"), "OK")
            self.assertRaises(Lost, client.call, "SHUTDOWN", "now", "FORCE")
        server.wait_exit()
        self.assertRegex(server.log.read_text(), '(?i)shutdown.*"ok"')
        self.assertFalse((self.dir / "s").exists())

    def test_tls_on_several_addresses(self):
        certs, port = Certs("node1"), free_port()
        files = [word for name, path in certs.for_clients("node1").items() for word in ("--" + name, path)]
        self.start("--tls-port", port, *files, "--bind", "127.0.0.2", "127.0.0.1", port=0)
        with self.assertRaises((Lost, Unsent)), Client(port, tls=certs.context()) as client:
            client.call("PING")
        self.assertRaises(Unsent, Client, port, host="127.0.0.3")
        with Client(port, tls=certs.context(certs / "node1")) as client:
            client.call("CONFIG", "SET", "handshake-timeout", 200)
        with Client(port, 4, host="127.0.0.2") as silent:
            self.assertEqual(silent.socket.recv(1), b"")

    def test_protected_mode(self):
        self.prefix = ["unshare", "-rn", "sh", "-c", 'ip link set lo up && ip address add 192.0.2.1 dev lo && exec "$@"', "-"]
        if subprocess.run([*self.prefix, "true"], capture_output=True, check=False).returncode != 0:
            self.skipTest("needs network namespaces")

        def ping(server, host):
            script = f"import socket; s = socket.create_connection({(host, server.port)}); s.send(b'PING\\n'); print(s.recv(99))"
            return subprocess.check_output(["nsenter", "-t", str(server.process.pid), "-U", "-n", "--preserve-credentials",
                                            sys.executable, "-c", script], text=True, timeout=30)

        server = self.start(bind=())
        self.assertIn("PONG", ping(server, "127.0.0.1"))
        self.assertIn("DENIED", ping(server, "192.0.2.1"))
        self.assertIn("PONG", ping(self.start(bind=(), KVNODE_INSECURE="yes"), "192.0.2.1"))
        self.assertIn("DENIED", ping(self.start("--protected-mode", "yes", bind=(), KVNODE_INSECURE="yes"), "192.0.2.1"))
        self.assertIn("PONG", ping(self.start("--protected-mode", "no", "--bind", "-192.0.2.2", "192.0.2.1"), "192.0.2.1"))
        self.assert_rejected("not an address of this machine", "--bind", "127.0.0.1", "192.0.2.2")
        self.assert_rejected("http without TLS", "--http", ":8379")


class Launchers(Case):
    def test_the_log_has_the_line_that_testcontainers_awaits(self):
        self.assertIn(f"* {READY}", self.start("--loglevel", "warning").log.read_text())

    def test_others_may_have_access_to_the_volume(self):
        (self.top / "key").write_text(os.urandom(32).hex())
        (self.top / "key").chmod(0o640)
        for flags in (("--encryption-key-file", self.top / "key"), ("--data", "named", "--dbfilename", "other.rdb")):
            for count, mode in enumerate(("g+rwX,g+s", "a+rwX", "g+rwX"), 1):
                server = self.start(*flags)
                self.assertEqual(server.call("INCR", "starts"), count)
                server.stop()
                subprocess.run(["chmod", "-R", mode, self.dir], check=True)

    def test_root_becomes_the_owner_of_the_data(self):
        if not harness.is_root():
            self.skipTest("needs root")
        self.drop_privileges()
        for count, prefix in enumerate((self.prefix, [], self.prefix), 1):
            self.prefix = prefix
            server = self.start()
            self.assertEqual(server.call("INCR", "starts"), count)
            server.stop()
            self.assertEqual({path.stat().st_uid for path in self.dir.rglob("*")}, {NOBODY})


class Shutdown(Case):
    def test_errors_and_pipelines(self):
        server = self.start()
        self.assertRaisesRegex(ReplyError, "No shutdown in progress", server.call, "SHUTDOWN", "ABORT")
        for flags in ("SAVE NOSAVE", "ABORT NOW", "LATER"):
            self.assertRaisesRegex(ReplyError, "syntax", server.call, "SHUTDOWN", *flags.split())
        self.assertRaisesRegex(ReplyError, "not allowed", server.call, "EVAL", "redis.call('shutdown')", 0)
        with Client(server.port, 20) as client:
            self.assertIsInstance(client.pipeline([("MULTI",), ("SHUTDOWN",), ("EXEC",)])[1], ReplyError)
            client.send_raw(b"SET a 1\r\nSHUTDOWN NOSAVE\r\nSET a 2\r\n")
            self.assertEqual(client.read(), "OK")
            self.assertRaises(Lost, client.read)
        server.wait_exit()
        self.assertEqual(self.start(port=server.port).call("GET", "a"), b"1")

    def test_busy_clients_do_not_prevent_it(self):
        server = self.start(*NO_SAVE, "--io-threads", 2)
        with Client(server.port) as blocked, Client(server.port) as looping:
            blocked.send("BLPOP", "list", 0)
            looping.send("EVAL", "redis.log(redis.LOG_WARNING, 'looping') while true do end", 0)
            wait_until("the script runs", lambda: "looping" in server.log.read_text())
            server.shutdown("NOSAVE")
        self.assertEqual(os.listdir(self.dir), [])
        server.wait_exit()


class Data(Case):
    def test_servers_share_a_directory_and_find_their_data(self):
        servers = [self.spawn() for _ in range(3)]
        for server in servers:
            server.wait().call("SET", "port", server.port)
        self.assert_rejected("already in use", *NO_SAVE, port=servers[0].port)
        servers[0].stop()
        servers[1].kill()
        servers[2].shutdown()
        for server in [self.spawn(port=old.port) for old in reversed(servers)]:
            self.assertEqual(int(server.wait().call("GET", "port")), server.port)

    def test_the_port_does_not_select_the_data(self):
        (self.top / "key").write_text(os.urandom(32).hex())
        (self.top / "key").chmod(0o600)
        key, usual = ("--encryption-key-file", self.top / "key"), free_port()
        for count, (port, stop) in enumerate(((usual, Server.stop), (None, Server.kill), (usual, Server.kill),
                                              (None, Server.shutdown), (usual, Server.stop)), 1):
            server = self.start(*key, "--appendonly", "yes", port=port)
            self.assertEqual(server.call("INCR", "starts"), count)
            stop(server)
            self.assert_rejected("encryption-key-file")
            self.assertEqual(len(list(self.dir.rglob("identity"))), 1)
        self.assertEqual(self.start("--dbfilename", "other.rdb").call("DBSIZE"), 0)

    def test_a_second_server_starts_from_the_rdb_file_and_replaces_nothing(self):
        first = self.start()
        first.call("SET", "a", 1)
        first.call("SAVE")
        first.call("SET", "a", 2)
        second = self.start()
        self.assertEqual(second.call("INCRBY", "a", 10), 11)
        first.kill()
        second.stop()
        self.assertEqual(self.start().call("GET", "a"), b"2")

    def test_sockets_in_temporary_directories_leave_no_copies(self):
        def increment(folder, *flags, stop=Server.stop):
            server = self.start("--unixsocket", f"{folder}/s", *flags, port=0)
            with UnixClient(f"{folder}/s") as client:
                value = client.call("INCR", "a")
            stop(server)
            return value

        self.assertEqual(increment(self.top), 1)
        for value, flags, stop in ((2, (), Server.stop), (3, NO_SAVE, Server.stop), (3, (), Server.kill), (4, (), Server.stop)):
            with tempfile.TemporaryDirectory(dir=self.top) as folder:
                self.assertEqual(increment(folder, *flags, stop=stop), value)
            self.assert_rejected("cannot listen", "--unixsocket", "missing/s", port=0)
            self.assertEqual(len(list(self.dir.rglob("identity"))), 1)
        self.assertEqual(increment(self.top), 5)

    def test_a_wrong_key_changes_nothing(self):
        def contents():
            return {path: path.is_file() and hash(path.read_bytes()) for path in self.dir.rglob("*")}

        for name in ("right", "wrong"):
            (self.top / name).write_text(os.urandom(32).hex())
            (self.top / name).chmod(0o600)
        server = self.start("--encryption-key-file", self.top / "right")
        server.stop()
        with tempfile.TemporaryDirectory(dir=self.top) as folder:
            self.start("--encryption-key-file", self.top / "right", "--unixsocket", f"{folder}/s", port=0).stop()
        before = contents()
        for port in (server.port, None, 0):
            for flags in ((), NO_SAVE):
                self.assert_rejected("key", "--encryption-key-file", self.top / "wrong", "--unixsocket", "s", *flags, port=port)
                self.assertEqual(contents(), before)

    def test_without_persistence_nothing_remains(self):
        killed = self.start(*NO_SAVE)
        killed.call("SET", "a", 1)
        killed.kill()
        killed = self.start(*NO_SAVE, port=killed.port)
        self.assertEqual(killed.call("INCR", "a"), 1)
        killed.kill()
        self.start(*NO_SAVE).stop()
        self.assertEqual(os.listdir(self.dir), [])

    def test_without_persistence_only_a_save_changes_kept_data(self):
        server = self.start(*NO_SAVE)
        server.call("SET", "a", 1)
        server.shutdown("SAVE")
        for save, value in (("PING", 2), ("SAVE", 2), ("BGSAVE", 3), ("BGREWRITEAOF", 4), ("FLUSHALL", 5)):
            server = self.start(*NO_SAVE, port=server.port)
            self.assertEqual(server.call("INCR", "a"), value)
            server.call(save)
            server.kill()
        self.assertEqual(self.start(port=server.port).call("GET", "a"), b"4")

    def test_read_only_directory(self):
        self.drop_privileges()
        (self.dir / "locked").mkdir(0o555)
        self.assert_rejected("writable directory", "--dir", "locked")
        server = self.start("--dir", "locked", *NO_SAVE, TMPDIR=str(self.dir))
        self.assertRaisesRegex(ReplyError, "not writable", server.call, "SAVE")
        self.assertRaisesRegex(ReplyError, "Errors trying to SHUTDOWN", server.call, "SHUTDOWN", "SAVE")
        server.shutdown("SAVE", "FORCE")
        self.assertEqual(os.listdir(self.dir), ["locked"])

    def test_a_named_data_directory_is_neither_deleted_nor_overlooked(self):
        server = self.start("--data", "data", *NO_SAVE)
        server.call("SET", "a", 1)
        server.stop()
        self.assert_rejected("--data ./data")
        self.assertEqual(self.start("--data", "data").call("GET", "a"), b"1")

    def test_it_is_never_a_member_of_a_cluster(self):
        self.assertRaisesRegex(ReplyError, "no peer port", self.start().call, "KV.MEMBER", "ADD", "b", f"127.0.0.1:{free_port()}")
        with Cluster(2, **harness.SMALL) as cluster:
            node = cluster.nodes[0]
            node.kill()
            self.assert_rejected("member of a cluster", "--data", node.data)
            node.start().wait_serving()


class Kvnode(Case):
    def test_unix_socket_beside_tls_and_the_stored_name(self):
        path = self.dir / "s"
        with Certs("node1").cluster(1, unixsocket=path, unixsocketperm="660") as cluster:
            node = cluster.nodes[0]
            self.assertEqual(path.stat().st_mode & 0o777, 0o660)
            self.assert_rejected("already in use", "--unixsocket", path)
            node.kill()
            node.start({"name": None}).wait_serving()
            with UnixClient(path) as client:
                self.assertEqual(client.call("CONFIG", "GET", "name")[1], b"node1")
                client.call("CONFIG", "SET", "allow-plain-peers", "yes")
                self.assertIn(f"addr={path}:0 ".encode(), client.call("CLIENT", "INFO"))
                self.assertRaisesRegex(ReplyError, "SIGTERM", client.call, "SHUTDOWN")
            node.terminate()
            self.assertFalse(path.exists())

    def test_unix_socket_with_io_threads_and_shards(self):
        with Cluster(1, unixsocket=self.dir / "s", io_threads=2) as cluster, UnixClient(self.dir / "s") as client:
            cluster.kvctl("shard", "add").check_returncode()
            cluster.kvctl("database", "move", "0", "1").check_returncode()
            self.assertEqual([client.call("INCR", "a") for _ in range(200)], list(range(1, 201)))
            value = os.urandom(1 << 20)
            self.assertEqual(client.pipeline([("SET", "b", value), ("GET", "b"), ("GET", "b")]), ["OK", value, value])


if __name__ == "__main__":
    harness.main()
