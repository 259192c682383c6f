"""Mutual TLS between nodes: who is let in, the move from plain, and new certificates under load."""

import concurrent.futures
import contextlib
import shutil
import signal
import socket
import ssl
import threading
import unittest

import harness
from certs import AUTHORITY, NODES, Certs, figure, wait_log
from harness import Client, Lost, Unsent, wait_until


def reload(nodes):
    for node in nodes:
        def count(node=node):
            return node.log().count("certificates for nodes read again")
        before = count()
        node.process.send_signal(signal.SIGHUP)
        wait_until("the files are read", lambda before=before, count=count: count() > before, pause=0.01)


def wait_whole(cluster):
    wait_until("all reach each other",
               lambda: all(row[5] == 1 for node in cluster.alive() for row in node.call("KV.MEMBERS")))


@contextlib.contextmanager
def load(nodes):
    """Writes through one connection to each. Any error or break fails the test."""
    stop = threading.Event()

    def write(client, key):
        with client:
            count, is_last = 0, False
            while not is_last:
                count, is_last = count + 1, stop.is_set()
                assert client.call("INCR", key) == count
    with concurrent.futures.ThreadPoolExecutor() as pool:
        writers = [pool.submit(write, node.client(15), node.name) for node in nodes]
        try:
            yield
        finally:
            stop.set()
        for writer in writers:
            writer.result()


class Peers(unittest.TestCase):
    def test_only_its_own_certificate_speaks_for_a_member(self):
        """The test plays node2, with a greeting that the real one made."""
        certs = Certs(*NODES)
        name = "URI:flashkv:member:flashkv:node2"
        bad = [(certs / "node3-peer", "another member, node3"),
               (certs / "node2", "CA is not trusted"),
               (certs.issue("old", "peer-ca", name, (-2, -1)), "certificate has expired"),
               (certs.issue("gone", "peer-ca", name), "certificate revoked"),
               (certs.issue("token", "peer-ca", "URI:flashkv:member:other:node2"), "names no member")]
        certs.run("--revoke", "gone")

        def answer(listener, own):
            """What a node that dials us says after the handshake."""
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(f"{own}.crt", f"{own}.key")
            listener.settimeout(20)
            connection = listener.accept()[0]
            connection.settimeout(20)
            with contextlib.suppress(ssl.SSLError, ConnectionError):
                with context.wrap_socket(connection, server_side=True) as secure:
                    return secure.recv(65536)
            return b""

        with certs.cluster(start=False) as cluster:
            one, two, _ = cluster.nodes
            with socket.create_server((one.host, one.peer_port)) as listener:
                two.start()
                hello = answer(listener, certs / "node1-peer")
                two.kill()
            with socket.create_server((two.host, two.peer_port)) as listener:
                one.start()
                for own, why in bad:
                    self.assertEqual(answer(listener, own), b"")
                    wait_log(one, why)

            def greet(context):
                """The type of the frame that answers."""
                with contextlib.suppress(ssl.SSLError, Lost, Unsent), Client(one.peer_port, 20, tls=context) as client:
                    client.send_raw(hello)
                    return {2: "welcome", 3: "refuse"}[client.socket.recv(65536)[6]]
                return None
            old = certs.context(certs / "node2-peer", "peer-ca")
            old.maximum_version = ssl.TLSVersion.TLSv1_2
            callers = [(certs.context(own, "peer-ca"), why) for own, why in [*bad, (None, "not return a certificate")]]
            for context, why in [*callers, (old, "unsupported protocol"), (None, "allow-plain-peers")]:
                before = len(one.log())
                self.assertNotEqual(greet(context), "welcome", why)
                wait_until(why, lambda why=why, before=before: why in one.log()[before:], pause=0.01)
            self.assertEqual(greet(certs.context(certs / "node2-peer", "peer-ca")), "welcome")

    def test_a_plain_cluster_moves_to_tls(self):
        certs = Certs(*NODES)
        with harness.Cluster(drain=0) as cluster:
            one, two, three = cluster.nodes

            def move(node):
                self.assertEqual(node.terminate(), 0)
                certs.secure(node)
                node.start({"allow-plain-peers": "yes"}).wait_serving()
                wait_whole(cluster)
            one.call("SET", "k", "before")
            move(one)
            move(two)
            for node in (one, two):
                node.call("CONFIG", "SET", "allow-plain-peers", "no")
            wait_log(one, "it does not use TLS: set peer-cert-file there")
            wait_log(three, "it requires TLS")
            self.assertEqual(figure(one, "cluster_connections"), 1)
            three.kill()
            certs.secure(three)
            self.assertEqual(three.start().wait_serving().call("GET", "k"), b"before")

    def test_authorities_change_under_load_and_a_member_is_revoked(self):
        certs, fresh = Certs(*NODES), Certs(*NODES)
        with certs.cluster(tls_auth_clients="yes") as cluster:
            wait_whole(cluster)
            one, two, three = cluster.nodes
            shared = ("ca.crt", "peer-ca.crt", "ca.crl", "peer-ca.crl")
            with load(cluster.nodes):
                for name in shared:
                    (certs / name).write_text((certs / name).read_text() + (fresh / name).read_text())
                reload(cluster.nodes)
                for names in ([path.name for path in fresh.directory.glob("node*")], shared):
                    for name in names:
                        shutil.copy(fresh / name, certs / name)
                    reload(cluster.nodes)
            one.tls.load_verify_locations(fresh / "ca.crt")
            self.assertRaisesRegex(Lost, "UNKNOWN_CA", one.call, "PING")
            for node in cluster.nodes:
                self.assertNotRegex(node.log(), r"connection to \w+ lost")
                certs.secure(node)
            three.kill()
            three.start().wait_serving()
            wait_whole(cluster)

            fresh.run("--revoke", "node3-peer")
            shutil.copy(fresh / "peer-ca.crl", certs / "peer-ca.crl")
            reload([one, two])
            wait_log(one, f"{three.peer_port}): its certificate is refused: certificate revoked")
            wait_log(three, "it refuses TLS with this node: certificate revoked")
            self.assertEqual(figure(one, "cluster_connections"), 1)

    def test_a_member_below_a_revoked_ca_is_disconnected(self):
        certs = Certs(*NODES)
        certs.issue("middle", "peer-ca", "DNS:ca", more=AUTHORITY)
        certs.issue("issuing", "middle", "DNS:ca", more=AUTHORITY)
        certs.issue("node3-peer", "issuing", "URI:flashkv:member:flashkv:node3")
        cluster = certs.cluster()
        for node in cluster.nodes:
            node.options["peer-ca-cert-file"] = certs.bundle("all.crt", "peer-ca", "middle", "issuing")
        with cluster:
            wait_whole(cluster)
            one, two, three = cluster.nodes
            certs.revoke("peer-ca", "middle")
            reload([one, two])
            wait_log(one, f"{three.peer_port}): its certificate is refused: certificate revoked")
            self.assertEqual(figure(one, "cluster_connections"), 1)

    def test_a_member_is_replaced(self):
        certs = Certs(*NODES)
        with harness.Cluster(node_options={name: certs.for_peers(name) for name in NODES}) as cluster:
            old = cluster.followers()[0]
            old.call("SET", "k", "before")
            old.kill()
            new = cluster.joiner(old.name, old.data + "-new")
            new.options.update(certs.for_peers(new.name))
            wait_until("it is taken", lambda: cluster.member("REPLACE", new.name, f"{new.host}:{new.peer_port}"))
            self.assertEqual(new.start().wait_serving().call("GET", "k"), b"before")
            wait_whole(cluster)


if __name__ == "__main__":
    harness.main()
