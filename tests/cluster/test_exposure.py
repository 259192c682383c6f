#!/usr/bin/env python3
"""Safe by default: what a node does whose listeners other machines reach. It has a network of its own."""

import os
import unittest

import harness
import network
import test_upgrade
from certs import Certs, figure
from harness import EXIT_CLEAN, EXIT_CONFIG, SMALL, Client, Cluster
from names import Names
from test_login import ROOT, as_user, wait_for


class Exposure(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(Cluster(1, start=False, network=self.enterContext(network.Network()), **SMALL))
        self.node = self.cluster.nodes[0]
        self.node.environment = {}
        self.node.options.pop("insecure", None)

    def expect_refusal(self, words, options=None):
        self.assertEqual(EXIT_CONFIG, self.node.start(options).wait_exit())
        self.assertRegex(self.node.log().splitlines()[-1], f"{words}.*--insecure$")

    def expect_warnings(self):
        self.assertRegex(self.node.log(), "warn +insecure: other machines reach client.*--insecure")
        self.assertIn("--insecure", self.cluster.kvctl("status").stdout)
        self.assertEqual(1, figure(self.node, "insecure"))
        self.assertIn(b"_insecure 1\n", self.node.http("/metrics")[1])

    def test_new_directory_needs_the_option_at_every_start(self):
        self.expect_refusal("client without TLS or a password")
        self.expect_refusal("client without TLS,", {"requirepass": ROOT})
        self.assertFalse(os.path.exists(self.node.data))
        self.node.start({"insecure": "yes"}).wait_serving()
        self.expect_warnings()
        self.node.kill()
        self.expect_refusal("peer without TLS")

    def test_name_is_judged_by_the_address_that_it_gets(self):
        names = Names(self.cluster.directory)
        names.set(own=[self.node.host])
        self.node.environment, self.node.host = names.environment, "own"
        self.expect_refusal("client without TLS or a password, .*peer without TLS, http without TLS")
        self.assertFalse(os.path.exists(self.node.data))

    def test_tls_with_a_password_or_with_certificates_needs_no_option(self):
        node, certs = self.node, Certs("--user", "app", f"node1={self.node.host}")
        certs.secure(node)
        self.expect_refusal("client without a password")
        node.start({"tls-auth-clients": "yes"}).wait_serving()
        self.assertEqual(0, figure(node, "insecure"))
        with Client(node.client_port, host=node.host, tls=certs.context(certs / "user-app")) as unknown:
            replies = unknown.pipeline([("PING",), ("AUTH", "default", "any")])
            self.assertEqual(["NOAUTH", "WRONGPASS"], [reply.code for reply in replies])
        node.call("ACL", "SETUSER", "app", "on", "+@read")
        node.call("CONFIG", "SET", "requirepass", ROOT)
        node.tls = certs.context(certs / "user-app")
        self.assertEqual(b"app", node.call("ACL", "WHOAMI"))
        self.assertEqual(EXIT_CLEAN, node.terminate())
        node.tls = certs.context()
        wait_for(node.start(), (ROOT,), "OK", "CONFIG", "SET", "requirepass", "")
        self.assertEqual("NOAUTH", as_user(node, (), "PING"))
        self.assertIn("the user default has no password", node.log())

    def test_directory_of_the_release_before_serves_with_a_warning(self):
        test_upgrade.setUpModule()
        self.node.bin = test_upgrade.BEFORE
        self.node.start().wait_serving().call("SET", "k", "v")
        self.node.bin = None
        for _ in range(2):
            self.node.kill()
            self.assertEqual(b"v", self.node.start().wait_serving().call("GET", "k"))
            self.expect_warnings()


if __name__ == "__main__":
    network.enter()
    harness.main()
