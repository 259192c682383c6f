#!/usr/bin/env python3
"""An open cluster gets TLS and users by the steps of docs/operating/security.md, and no operation of its clients fails."""

import os
import pathlib
import re
import subprocess
import threading
import unittest

import harness
from certs import NODES, Certs
from harness import Client, Cluster, Lost, ReplyError, wait_until

PAGE = pathlib.Path(harness.TOP, "docs", "operating", "security.md").read_text(encoding="utf-8")


def step(number):
    """The lines that the page shows in this step."""
    return re.findall(r"^    (\S.*)$", PAGE.split(f"\n### {number}. ")[1].split("\n#")[0], re.MULTILINE)


class Application(threading.Thread):
    """Counts up in turns through one kvctl that stays connected, and through one that is started for each time."""

    def __init__(self, cluster, key, *access):
        super().__init__(daemon=True)
        nodes = ",".join(f"{node.host}:{node.client_port}" for node in cluster.nodes)
        self.kvctl = [os.path.join(harness.BIN, "kvctl"), "--nodes", nodes, "--timeout", "20000", *access]
        self.key, self.count, self.failures = key, 0, []
        self.over = threading.Event()

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.end()

    def note(self, answer):
        self.count += 1
        if answer.strip() != str(self.count):
            self.failures.append(f"operation {self.count}: {answer}")

    def run(self):
        how = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True, "env": harness.clean_environment()}
        with subprocess.Popen([*self.kvctl, "shell"], stdin=subprocess.PIPE, **how) as shell:
            while not self.failures and not self.over.wait(0.005):
                if self.count % 10 == 0:
                    self.note(subprocess.run([*self.kvctl, "incr", self.key], check=False, **how).stdout)
                else:
                    print("incr", self.key, file=shell.stdin, flush=True)
                    self.note(shell.stdout.readline())

    def goes_on(self):
        target = self.count + 11
        wait_until("the application goes on", lambda: self.failures or self.count >= target, 30)
        assert not self.failures, self.failures

    def end(self):
        self.over.set()
        self.join(30)
        assert not self.failures, self.failures


def admin(node, *command):
    with node.client() as client:
        client.call("AUTH", "admin", "ADMIN-PASSWORD")
        return client.call(*command)


class Securing(unittest.TestCase):
    def test_no_operation_fails(self):
        certs = Certs(*NODES)
        access = ("--cacert", certs / "ca.crt", "--user", "app", "--pass", "APP-PASSWORD")
        with Cluster() as cluster, Application(cluster, "app:old") as old:
            old.goes_on()
            for node in [cluster.leader(), *cluster.followers()]:
                self.assertEqual(0, node.terminate())
                for line in step(2):
                    option, value = line.replace("node1", node.name).split(" = ")
                    node.options[option] = value.replace("/etc/flashkv", str(certs.directory))
                node.tls = certs.context()
                node.start().wait_serving()
                old.goes_on()
            for line in step(3):
                self.assertEqual("OK", cluster.followers()[0].call(*line.split()))
            cluster.wait_converged()
            old.goes_on()
            with Application(cluster, "app:new", *access) as new:
                new.goes_on()
                self.assertTrue(self.has_default(cluster))
                old.end()
                wait_until("nobody is left as default", lambda: not self.has_default(cluster))
                for node in cluster.nodes:
                    for line in step(5):
                        self.assertEqual("OK", admin(node, *line.split()))
                    new.goes_on()
            self.check_closed(cluster, certs)  # It kills a node, which no step of the manual does.
            for node in cluster.nodes:
                self.assertEqual([b"%d" % old.count, b"%d" % new.count], admin(node, "MGET", old.key, new.key))

    @staticmethod
    def has_default(cluster):
        return any(b"user=default" in admin(node, "CLIENT", "LIST") for node in cluster.nodes)

    def check_closed(self, cluster, certs):
        for node in cluster.nodes:
            with self.assertRaisesRegex(ReplyError, "^NOAUTH"):
                node.call("GET", "app:new")
            with Client(node.client_port) as plain, self.assertRaises((Lost, ReplyError)):
                plain.call("AUTH", "app", "APP-PASSWORD")
        # A member without its certificate stays outside. With it, it needs nothing of the time of the change.
        node = cluster.nodes[0]
        self.assertEqual(0, node.terminate())
        del node.options["allow-plain-peers"], node.options["allow-plain-clients"]
        others = {other: len(other.log()) for other in cluster.alive()}
        node.start(dict.fromkeys(certs.for_peers(node.name)))
        wait_until("it is refused", lambda: any("allow-plain-peers" in one.log()[at:] for one, at in others.items()))
        node.kill()
        node.start()
        wait_until("it serves", lambda: admin(node, "GET", "app:new"))


if __name__ == "__main__":
    harness.main()
