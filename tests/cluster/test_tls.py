"""TLS on the ports of clients and HTTP, and the files that it needs."""

import contextlib
import json
import os
import shutil
import signal
import socket
import ssl
import struct
import subprocess
import time
import unittest

import harness
from certs import AUTHORITY, NODES, Certs, figure, wait_log
from harness import Client, Lost, ReplyError, Unsent, wait_until

SO_TIMESTAMP = 29


def get(port, path, tls=None, headers="Host: localhost\r\n", source=None):
    """The whole response."""
    with Client(port, 5 * harness.SLOW, source=source, tls=tls) as client:
        client.send_raw(f"GET {path} HTTP/1.1\r\n{headers}\r\n".encode())
        with client.socket.makefile("rb") as file:
            return file.read().decode()


def client_hello(context):
    wire = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        context.wrap_bio(ssl.MemoryBIO(), wire, server_hostname="localhost").do_handshake()
    return wire.read()


def arrival(client):
    """When the kernel got its next byte."""
    stamp = socket.socket.recvmsg(client.socket, 1, 64)[1][0][2]
    return struct.unpack("ll", stamp)


def serial(node):
    with node.client() as client:
        return client.socket.getpeercert()["serialNumber"]


def warnings(node):
    return b"\n".join(node.status()["warnings"]).decode()


class Connections(unittest.TestCase):
    def test_bad_certificates_are_refused_on_each_port(self):
        certs = Certs("node1", "--user", "good", "--user", "gone")
        certs.run("--revoke", "user-gone")
        name = "URI:flashkv:user:good"
        bad = [(certs / "user-gone", "REVOKED"), (certs / "node1-peer", "UNKNOWN_CA"),
               (Certs("--user", "good") / "user-good", "UNKNOWN_CA"),
               (certs.issue("old", "ca", name, (-2, -1)), "EXPIRED"),
               (certs.issue("early", "ca", name, (1, 2)), "BAD_CERTIFICATE"),
               (certs.issue("server", "ca", name, more="extendedKeyUsage=serverAuth"), "UNSUPPORTED_CERTIFICATE")]
        with certs.cluster(1, tls_auth_clients="yes") as cluster:
            node = cluster.nodes[0]
            node.call("ACL", "SETUSER", "good", "on", "allkeys", "+get", "+info")
            for version in (ssl.TLSVersion.TLSv1_3, ssl.TLSVersion.TLSv1_2):
                for own, alert in [*bad, (None, "CERTIFICATE_REQUIRED|HANDSHAKE_FAILURE")]:
                    context = certs.context(own)
                    context.maximum_version = version
                    for port in [node.client_port, node.cluster_client_port] + [node.http_port] * bool(own):
                        with self.assertRaisesRegex((Lost, Unsent), alert), Client(port, tls=context) as client:
                            client.call("SET", "k", "bad")
                node.tls = certs.context(certs / "user-good")
                node.tls.maximum_version = version
                self.assertIsNone(node.call("GET", "k"))
            self.assertEqual(figure(node, "tls_refused"), 2 * (3 * len(bad) + 2))
            self.assertRegex(node.log(), r"http: connection from 127.0.0.1:\d+ refused: .* certificate has expired")
            self.assertEqual(node.log().count("client: connection from"), 20)
            self.assertIn("200 OK", get(node.http_port, "/readyz", certs.context()))
            node.tls.set_ciphers("ECDHE-ECDSA-AES128-SHA256")
            self.assertRaisesRegex(Unsent, "HANDSHAKE_FAILURE", node.client)
            self.assertEqual(node.terminate(), 0)

    def test_plain_clients_are_told_or_allowed(self):
        with Certs("node1").cluster(1) as cluster, cluster.nodes[0].client() as secure:
            node = cluster.nodes[0]
            for port in (node.client_port, node.cluster_client_port):
                with Client(port) as plain:
                    self.assertRaisesRegex(ReplyError, "requires TLS", plain.call, "PING")
            self.assertRegex(get(node.http_port, "/"), "(?s)400 Bad Request.*https://")
            secure.call("CONFIG", "SET", "allow-plain-clients", "yes")
            self.assertIn("allow-plain-clients is on", get(node.http_port, "/status"))
            with Client(node.client_port) as plain, Client(node.client_port) as silent:
                self.assertEqual(plain.call("CONFIG", "SET", "allow-plain-clients", "no"), "OK")
                self.assertRaisesRegex(Lost, "closed by the server", plain.read)
                self.assertRaises((ReplyError, Lost), silent.call, "PING")
            self.assertEqual(secure.call("PING"), "PONG")

    def test_silence_ends_a_handshake_but_no_plain_connection(self):
        with Certs("node1").cluster(1, allow_plain_clients="yes") as cluster:
            node = cluster.nodes[0]
            begin = time.monotonic()
            with Client(node.client_port) as idle, Client(node.client_port, 20) as slow:
                slow.send_raw(client_hello(node.tls)[:20])
                self.assertRaisesRegex(Lost, "closed by the server", slow.read)
                self.assertGreater(time.monotonic() - begin, 4.5)
                self.assertEqual(idle.call("PING"), "PONG")

    def test_one_address_cannot_take_all_handshakes(self):
        cluster = Certs("node1").cluster(1)
        node = cluster.nodes[0]
        node.prefix = ["prlimit", "--nofile=1024"]  # which leaves room for 64 handshakes of clients
        with cluster, contextlib.ExitStack() as stack:
            hello = client_hello(node.tls)
            stack.enter_context(Client(node.client_port)).send_raw(bytes.fromhex("160301000401020000"))
            wait_log(node, "ClientHello is longer than its record")
            doors = [(node.http_port, 100)] + [(node.client_port, 120)] * harness.LONG
            for port, count in doors:
                before = figure(node, "tls_refused")
                first = stack.enter_context(Client(port))
                for _ in range(count):
                    stack.enter_context(Client(port, source="127.0.0.2")).send_raw(hello)
                wait_until("callers make room", lambda before=before: figure(node, "tls_refused") >= before + 50)
                node.tls.wrap_socket(first.socket, server_hostname="localhost").close()
                self.assertEqual(node.http("/healthz")[0], 200)
            self.assertRegex(node.log(), r"127.0.0.2:\d+ refused: too many TLS handshakes")

    def test_one_address_cannot_keep_probes_out(self):
        with harness.Cluster(1) as cluster, contextlib.ExitStack() as stack:
            for _ in range(80):
                stack.enter_context(Client(cluster.nodes[0].http_port, source="127.0.0.2"))
            self.assertEqual(cluster.nodes[0].http("/healthz")[0], 200)

    def test_a_burst_of_handshakes_lets_others_be_served(self):
        with Certs("node1").cluster(1) as cluster, contextlib.ExitStack() as stack:
            node = cluster.nodes[0]
            hello = client_hello(node.tls)
            callers = [stack.enter_context(Client(node.client_port, 20)) for _ in range(100)]
            for caller in callers:
                caller.socket.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMP, 1)
            client = stack.enter_context(node.client())
            client.socket.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMP, 1)
            client.call("PING")
            node.pause()
            for caller in callers:
                caller.send_raw(hello)
            client.send("PING")
            node.resume()
            answered = arrival(client)
            self.assertLess(sum(arrival(caller) < answered for caller in callers), 75)

    def test_idle_connections_hold_no_buffers(self):
        if harness.SLOW > 1:
            self.skipTest("a sanitizer keeps what is freed")
        with Certs("node1").cluster(1) as cluster, contextlib.ExitStack() as stack:
            node = cluster.nodes[0]
            for has_spoken in (False, True):
                before = node.memory()
                for _ in range(100):
                    client = stack.enter_context(node.client())
                    if has_spoken:
                        client.call("PING")
                self.assertLess((node.memory() - before) / 100, 24 * 1024)

    def test_large_values_reach_a_slow_reader_that_has_sent_its_end(self):
        value = os.urandom(5 << 20)
        with Certs(*NODES).cluster() as cluster, cluster.followers()[0].client(20) as client:
            client.call("SET", "big", value)
            client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
            client.socket.suppress_ragged_eofs = False
            client.send_raw(client.encode(["GET", "big"]) * 4)
            socket.socket.shutdown(client.socket, socket.SHUT_WR)
            for _ in range(4):
                time.sleep(0.05)
                self.assertTrue(client.read() == value)
            self.assertRaisesRegex(Lost, "closed by the server", client.read)

    def test_separate_ports_lead_to_ports_of_their_kind(self):
        certs = Certs(*NODES)
        tls = certs.context()
        cluster = certs.cluster(2)
        kinds = ("tls-client", "tls-cluster-client", "tls-http")
        ports = {node: [harness.free_port() for _ in kinds] for node in cluster.nodes}
        for node in cluster.nodes:
            node.tls = None
            node.options.update({kind: f"127.0.0.1:{port}" for kind, port in zip(kinds, ports[node])})
        ordinary = {node: [node.client_port, node.cluster_client_port, node.http_port] for node in cluster.nodes}
        with cluster, contextlib.ExitStack() as stack:
            leader, follower = cluster.leader(), cluster.followers()[0]
            listeners = []
            for context, of in ((tls, ports), (None, ordinary)):
                client, smart = (stack.enter_context(Client(port, 10, tls=context)) for port in of[follower][:2])
                self.assertRaisesRegex(ReplyError, f"MOVED .*:{of[leader][1]}$", smart.call, "GET", "k")
                self.assertEqual(smart.call("CLUSTER", "SLOTS")[0][2][1], of[leader][1])
                shard = smart.call("CLUSTER", "SHARDS")[0][3][0]
                self.assertEqual(shard[shard.index(b"tls-port" if context else b"port") + 1], of[leader][1])
                self.assertEqual(int(client.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster")[1]), of[leader][0])
                self.assertEqual(client.call("KV.LEADER")[1].decode(), f"127.0.0.1:{of[leader][0]}")
                self.assertIn(b"127.0.0.1:%d" % of[follower][0], client.call("KV.STATUS"))
                self.assertIn("200 OK", get(of[follower][2], "/status", context))
                client.call("SUBSCRIBE", "+switch-master")
                listeners.append((client, f"mymaster 127.0.0.1 {of[leader][0]} 127.0.0.1 {of[follower][0]}"))
            leader.call("KV.TRANSFER", follower.name)
            for client, told in listeners:
                self.assertEqual(client.read()[2].decode(), told)

    def test_pages_need_the_password_or_a_certificate(self):
        certs = Certs("node1")
        with certs.cluster(1, tls_auth_clients="optional", http_password="open sesame") as cluster:
            node, anybody = cluster.nodes[0], certs.context()
            for path in ("/", "/page.js", "/status", "/metrics"):
                refusal = get(node.http_port, path, anybody)
                self.assertRegex(refusal, "(?s)401 Unauthorized.*WWW-Authenticate: Basic")
                self.assertNotIn("node1", refusal)
                page = get(node.http_port, path, anybody, "Authorization: Bearer open sesame\r\n")
                self.assertRegex(page, "(?s)200 OK.*Content-Security-Policy: default-src 'none'")
                self.assertEqual(node.http(path)[0], 200)
            self.assertIn("431", get(node.http_port, "/", anybody, f"Long: {'x' * 40000}\r\n"))

    def test_guesses_at_the_http_password_are_throttled_by_address(self):
        with harness.Cluster(1, http_password="open sesame") as cluster:
            def status(source, password):
                headers = f"Authorization: Bearer {password}\r\n"
                return get(cluster.nodes[0].http_port, "/metrics", None, headers, source).split()[1]
            self.assertEqual({"200"}, {status("127.0.0.2", "open sesame") for _ in range(10)})
            for source in ("127.0.0.3", "127.0.0.2"):  # A right password has given the second no free guesses.
                begin = time.monotonic()
                answers = [status(source, f"guess {number}") for number in range(40)]
                self.assertLessEqual({"401"}, set(answers))
                self.assertLessEqual(answers.count("401"), 6 + 5 * (time.monotonic() - begin))
                self.assertEqual(40, answers.count("401") + answers.count("429"))
                if source == "127.0.0.3":
                    self.assertEqual("200", status("127.0.0.2", "open sesame"))
            wait_until("the throttle ends", lambda: status("127.0.0.3", "open sesame") == "200")

    def test_certificate_opens_nothing_once_its_user_is_off_or_deleted(self):
        certs = Certs(*NODES, "--user", "app")
        own = certs.context(certs / "user-app")
        with certs.cluster(tls_auth_clients="yes", election_timeout=2000, io_threads=2) as cluster:
            node = cluster.followers()[0]
            for change in (("SETUSER", "app", "off"), ("DELUSER", "app")):
                wait_until("the user is on", lambda: node.call("ACL", "SETUSER", "app", "on"))
                self.assertIn("200 OK", get(node.http_port, "/metrics", own))
                with Client(node.client_port, 15, tls=own) as client:
                    # More than a connection may send before its log-in, which the follower delays.
                    replies = client.pipeline([("PING", "x" * 100_000)] + [("ACL", "WHOAMI")] * 1000)
                    self.assertEqual([b"x" * 100_000] + [b"app"] * 1000, replies)
                node.call("ACL", *change)
                for path in ("/metrics", "/overview"):
                    self.assertIn("403 Forbidden", get(node.http_port, path, own))
                self.assertIn("200 OK", get(node.http_port, "/healthz", own))
                with Client(node.client_port, 15, tls=own) as client:
                    self.assertRaisesRegex(ReplyError, "NOAUTH", client.call, "PING")

    def test_p521_is_taken_for_a_client_key_but_not_for_the_key_exchange(self):
        certs = Certs("node1")
        with certs.cluster(1, tls_auth_clients="yes") as cluster:
            node = cluster.nodes[0]
            node.tls = certs.context(certs.issue("large", "ca", "DNS:client", curve="P-521"))
            for version in (ssl.TLSVersion.TLSv1_3, ssl.TLSVersion.TLSv1_2):
                node.tls.maximum_version = version
                self.assertEqual(("PONG", 200), (node.call("PING"), node.http("/status")[0]))
            node.tls.maximum_version = ssl.TLSVersion.TLSv1_3
            node.tls.set_ecdh_curve("secp521r1")
            self.assertRaisesRegex(Unsent, "HANDSHAKE_FAILURE", node.client)


class Files(unittest.TestCase):
    def test_revoking_a_ca_revokes_the_trusted_ones_below_it(self):
        certs = Certs("node1")
        for stem, issuer in (("middle", "ca"), ("lower", "middle"), ("issuing", "lower"), ("sibling", "ca")):
            certs.issue(stem, issuer, "DNS:ca", more=AUTHORITY)
        below, beside = (certs.context(certs.issue(f"of-{issuer}", issuer, "DNS:client")) for issuer in ("issuing", "sibling"))
        cluster = certs.cluster(1, tls_auth_clients="yes")
        node = cluster.nodes[0]
        node.options["tls-ca-cert-file"] = certs.bundle("all.crt", "issuing", "lower", "ca", "sibling", "middle")
        with cluster, Client(node.client_port, 15, tls=below) as gone, Client(node.client_port, 15, tls=beside) as kept:
            self.assertEqual(["PONG"] * 2, [gone.call("PING"), kept.call("PING")])
            certs.revoke("ca", "middle")
            node.process.send_signal(signal.SIGHUP)
            self.assertRaisesRegex(Lost, "closed by the server|EOF", gone.read)
            self.assertEqual("PONG", kept.call("PING"))
            for port in (node.client_port, node.http_port):
                with self.assertRaisesRegex((Lost, Unsent), "REVOKED"), Client(port, tls=below) as client:
                    client.call("PING")
            # A new certificate for the same name and key gives those below a valid path again.
            (certs / "extensions").write_text(AUTHORITY)
            certs.openssl("req -new -key middle.key -subj /CN=middle -out request")
            certs.openssl("x509 -req -in request -extfile extensions -CA ca.crt -CAkey ca.key -set_serial 7 -out again.crt")
            certs.bundle("all.crt", "issuing", "lower", "ca", "middle", "again")
            node.tls = below
            wait_until("it is trusted again", lambda: node.call("PING") == "PONG")

    def test_only_a_ca_in_use_is_reported_as_expired(self):
        certs = Certs("node1")
        certs.issue("node1", "ca", "IP:127.0.0.1", (-1, 5))
        for stem, days in (("retired", (-9, -1)), ("ending", (-9, 0.5))):
            certs.issue(stem, "peer-ca", "DNS:ca", days, AUTHORITY)
        cluster = certs.cluster(1, tls_auth_clients="yes")
        node = cluster.nodes[0]
        node.options["tls-ca-cert-file"] = certs.bundle("all.crt", "retired", "ending", "ca")

        def days_left():
            return round((figure(node, "tls_certificate_end_ms") / 1000 - time.time()) / 86400, 1)

        def connect(stem, issuer, days=(-1, 100)):
            with Client(node.client_port, tls=certs.context(certs.issue(stem, issuer, "DNS:client", days))) as client:
                return client.call("PING")
        with cluster:
            self.assertRaisesRegex((Lost, Unsent), "EXPIRED", connect, "old", "retired", (-3, -2))
            self.assertEqual(5, days_left())
            self.assertRegex(warnings(node), "^tls-cert-file [^;]* within 5 days[^;]*$")
            self.assertEqual("PONG", connect("current", "ending"))
            wait_until("the CA counts", lambda: days_left() == 0.5)
            self.assertRaisesRegex((Lost, Unsent), "EXPIRED", connect, "stranded", "retired")
            wait_until("the expired CA counts", lambda: days_left() == -1)
            self.assertRegex(warnings(node), "tls-ca-cert-file .* has expired.*; tls-cert-file .* within 5 days")

    def test_a_start_names_what_is_wrong(self):
        certs = Certs("node1", "node2")
        pem = (certs / "node1.crt").read_text()
        certs.openssl("pkey -in node1.key -aes128 -passout pass:secret -out locked")
        certs.openssl("x509 -in node1.crt -outform der -out der")
        for name, text in (("empty", ""), ("half", pem + pem[:200]), ("line", pem.replace("\n", "\\n"))):
            (certs / name).write_text(text)
        files = [("tls-key-file", "locked", "encrypted"), ("tls-key-file", "node2.key", "not the key of"),
                 ("tls-key-file", "node1.crt", "no private key"), ("tls-cert-file", "node1.key", "no certificate"),
                 ("tls-cert-file", "der", "DER"), ("tls-cert-file", "missing", "No such file"),
                 ("tls-cert-file", "line", "line breaks"), ("tls-ca-cert-file", "half", "truncated"),
                 ("tls-ca-cert-file", ".", "not a regular file"), ("peer-crl-file", "empty", "empty"),
                 ("peer-crl-file", "ca.crl", "trusted CA")]
        cases = [({option: certs / name}, f"{option} /.*: .*{why}") for option, name, why in files] + [
            ({"tls-key-file": None}, "needs tls-key-file"), ({"peer-ca-cert-file": None}, "needs peer-ca-cert-file"),
            ({"cluster-token": "other"}, "URI:flashkv:member:other:node1"),
            (certs.for_peers("node2"), "URI:flashkv:member:flashkv:node1"),
            ({"peer-ca-cert-file": certs / "ca.crt", "peer-crl-file": None}, "must be signed by")]
        with certs.cluster(1, start=False) as cluster:
            node = cluster.nodes[0]
            for options, why in cases:
                done = subprocess.run(node.command(options), capture_output=True, text=True, timeout=20, check=False)
                self.assertRegex(done.stderr, f"^kvnode: .*{why}.*\n$")
                self.assertEqual(done.returncode, harness.EXIT_CONFIG)
            self.assertFalse(os.path.exists(node.data))

    def test_chains_and_files_as_editors_save_them(self):
        certs = Certs("node1")
        certs.issue("middle", "ca", "DNS:middle", more="basicConstraints=critical,CA:TRUE\nkeyUsage=keyCertSign")
        certs.issue("leaf", "middle", "IP:127.0.0.1")
        cluster = certs.cluster(1, tls_auth_clients="yes")

        def saved(encoding, end, *names):
            return b"".join((certs / name).read_text().replace("\n", end).encode(encoding) for name in names)
        (certs / "node1.crt").write_bytes(saved("utf-8-sig", "\r\n", "leaf.key", "leaf.crt", "middle.crt"))
        (certs / "node1.key").write_bytes(saved("utf-16", "\r\n", "leaf.key"))
        (certs / "ca.crt").write_bytes(saved("utf-8", " \n  ", "peer-ca.crt", "ca.crt").rstrip())
        with cluster:
            self.assertIn(serial(cluster.nodes[0]), certs.openssl("x509 -in leaf.crt -noout -serial"))

    def test_a_swapped_link_is_noticed_and_bad_files_are_not_taken(self):
        certs = Certs("node1", "--days", "10")
        cluster = certs.cluster(1)
        node = cluster.nodes[0]

        def mount(version, certificate, key):
            """As Kubernetes does it."""
            (certs / version).mkdir()
            shutil.copy(certs / certificate, certs / version / "cert")
            shutil.copy(certs / key, certs / version / "key")
            (certs / "..next").symlink_to(version)
            (certs / "..next").rename(certs / "..data")
        mount("first", "node1.crt", "node1.key")
        for part in ("cert", "key"):
            (certs / part).symlink_to(f"..data/{part}")
            node.options[f"tls-{part}-file"] = certs / part
        with cluster, node.client() as client:
            first = serial(node)
            self.assertRegex(warnings(node), "tls-cert-file .* within 10 days.*\npeer-cert-file .* within 10 days")
            self.assertEqual(json.loads(node.http("/status")[1])["warnings"], warnings(node).split("\n"))
            self.assertIn(b"\nflashkv_tls_certificate_ending 1", node.http("/metrics")[1])
            self.assertAlmostEqual(figure(node, "tls_certificate_end_ms") / 1000, time.time() + 864000, delta=7200)
            certs.issue("old", "ca", "IP:127.0.0.1", (-2, -1))
            (certs / "half").write_text((certs / "node1.crt").read_text()[:300])
            for certificate, why in (("half", "truncated"), ("node1.crt", "not the key"), ("old.crt", "has expired")):
                mount(why[:3], certificate, "old.key")
                node.process.send_signal(signal.SIGHUP)
                wait_log(node, why)
                self.assertIn(why, warnings(node))
                self.assertEqual((serial(node), figure(node, "tls_files_refused")), (first, 1))
            certs.run("node1")
            mount("good", "node1.crt", "node1.key")
            wait_until("the new files are taken", lambda: warnings(node) == "")
            self.assertNotEqual(serial(node), first)
            said = [line for line in node.log().splitlines() if " finding " not in line]
            self.assertEqual(sum("within 10 days" in line for line in said), 2)
            self.assertEqual(client.call("PING"), "PONG")

    def test_revoking_closes_that_connection_only(self):
        certs = Certs("node1", "--user", "a", "--user", "b")
        with certs.cluster(1, tls_auth_clients="optional") as cluster:
            node = cluster.nodes[0]
            node.call("ACL", "SETUSER", "a", "on")
            with node.client() as kept, Client(node.client_port, 15, tls=certs.context(certs / "user-a")) as gone:
                gone.call("PING")
                certs.run("--revoke", "user-a.crt", "--revoke", "user-b.crt", "--user", "a")
                node.process.send_signal(signal.SIGHUP)
                self.assertRaisesRegex(Lost, "closed by the server|EOF", gone.read)
                self.assertEqual(kept.call("PING"), "PONG")
            node.tls = certs.context(certs / "user-a")
            self.assertEqual(node.call("PING"), "PONG")

    def test_deploy_certs_keeps_what_it_made(self):
        certs = Certs("--token=blue", "a=kv.example, 10.0.0.1")
        authority = (certs / "ca.crt").read_text()
        certs.run("a")
        self.assertRegex(certs.openssl("x509 -in a.crt -noout -text"), "DNS:kv.example.*IP Address:10.0.0.1")
        self.assertIn("URI:flashkv:member:blue:a", certs.openssl("x509 -in a-peer.crt -noout -text"))
        for words, why in (("ca", "could overwrite"), ("../a", "not a valid name"), ("a=h:1", "without a port"),
                           ("a --days 0", "--days must be"), ("--revoke b", "no file"), ("--revoke ca", "a CA certificate")):
            done = certs.attempt(*words.split())
            self.assertEqual(done.returncode, 1)
            self.assertIn(why, done.stderr)
        self.assertEqual((certs / "ca.crt").read_text(), authority)
        self.assertEqual({key.stat().st_mode & 0o777 for key in certs.directory.glob("*.key")}, {0o600})


if __name__ == "__main__":
    harness.main()
