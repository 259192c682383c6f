#!/usr/bin/env python3
"""The Helm chart, installed into a real control plane. The commands of its pods run as processes: see kubernetes.py."""

import base64
import json
import os
import pathlib
import re
import ssl
import subprocess
import sys
import unittest

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))

import tools  # noqa: I001 - it finds the others

import harness
import kubernetes
import network
import pages
from harness import Client, Lost, ReplyError, Unsent

HELM = ("helm", "kubernetes-helm")
CHART = os.path.join(harness.TOP, "deploy", "helm")
# So that a member is lost by its volume, and not by the time that its log takes.
SETTINGS = ("--set", "options.retention=16mb", "--set", "options.segment-size=1mb")
INSECURE = ("--set", "insecure=true")


def helm(*arguments, **more):
    return subprocess.run(
        [tools.program(*HELM), *arguments],
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
        **more,
    )


class Templates(unittest.TestCase):
    def render(self, *arguments, **more):
        return helm(
            "template", "db", CHART, "--kube-version", "1.34.0", *INSECURE, *arguments, **more
        )

    def test_values_of_a_file_arrive(self):
        values = {**EVERYTHING, "options": {"retention": 1073741824}}
        text = self.render("--values", "-", input=json.dumps(values)).stdout
        self.assertIn('value: "1073741824"', text)
        self.assertEqual(2, text.count("tolerations:"), "of the nodes and of the job")
        names = re.findall(r"name: (\S+), mountPath: \"/etc/", text)
        self.assertEqual(2, len(names))
        for name in names:
            self.assertRegex(name, "^secret-[a-z0-9]+$")

    def test_insecure_with_the_values_of_an_older_chart(self):
        text = self.render("--set", "tls=null,users=null").stdout
        self.assertRegex(text, 'KVNODE_INSECURE\n +value: "yes"')
        self.assertEqual(3, text.count("scheme: HTTP }"))
        self.assertNotIn("/secrets/", text)

    def test_lint(self):
        done = helm("lint", "--strict", CHART, *INSECURE)
        self.assertEqual(0, done.returncode, done.stdout + done.stderr)

    def test_what_cannot_work_is_refused(self):
        for arguments, words in (
            (["--set", "replicas=5"], "replicas and firstMembers"),
            (["--set", "insecure=false"], "--set insecure=true"),
            (["--set", "insecure=false,tls.secret=a,users.secret=b"], "tls.peerSecret"),
            (["--set", "users.secret=a,users.admin=root"], "users.file"),
            (["--set", "tls.secret=a,options.tls-key-file=b"], "itself sets 'tls-key-file'"),
            (["--set", "replica=3"], "replica"),
            (["--set", "options.name=x"], "the chart itself sets 'name'"),
            (["--set", "options.Retention=1"], "Retention"),
        ):
            done = self.render(*arguments)
            self.assertNotEqual(0, done.returncode, arguments)
            self.assertIn(words, done.stderr)


# Each setting that adds something to the objects.
EVERYTHING = {
    "imagePullSecrets": [{"name": "registry"}],
    "tls": {"secret": "tls", "peerSecret": "peers"},
    "users": {"secret": "users", "file": "users.acl", "admin": "root"},
    "storage": {"className": "fast"},
    "options": {"retention": "1gb", "park": 1000, "keep-damaged": True},
    "secretOptions": {"cluster-token": {"name": "secret", "key": "token"}},
    "secretFiles": {"db.example": "/etc/certificates", "scripts": "/etc/users"},
    "service": {"type": "LoadBalancer", "annotations": {"a": "b"}},
    "networkPolicy": {
        "clients": [{"namespaceSelector": {"matchLabels": {"team": "web"}}}]
    },
    "antiAffinity": "preferred",
    "nodeSelector": {"disk": "fast"},
    "tolerations": [{"key": "data", "operator": "Exists"}],
    "topologySpreadConstraints": [
        {
            "maxSkew": 1,
            "topologyKey": "zone",
            "whenUnsatisfiable": "ScheduleAnyway",
            "labelSelector": {"matchLabels": {"app.kubernetes.io/name": "flashkv"}},
        }
    ],
}
PLACES = {
    "ConfigMap": "/api/v1",
    "Service": "/api/v1",
    "StatefulSet": "/apis/apps/v1",
    "Job": "/apis/batch/v1",
    "PodDisruptionBudget": "/apis/policy/v1",
    "NetworkPolicy": "/apis/networking.k8s.io/v1",
}


class Release(unittest.TestCase):
    """Each test begins with three members."""

    @classmethod
    def setUpClass(cls):
        tools.program(*HELM)
        for one in kubernetes.PROGRAMS:
            tools.program(*one)
        net = cls.enterClassContext(network.Network())
        cls.control = cls.enterClassContext(kubernetes.ControlPlane())
        cls.control.call(
            "POST",
            "/api/v1/namespaces",
            {
                "metadata": {
                    "name": "prod",
                    "labels": {"pod-security.kubernetes.io/enforce": "restricted"},
                }
            },
        )
        cls.machine = kubernetes.Machine(cls.control, net, "prod")
        *preparing, install, _ = pages.commands("Kubernetes")
        cls.make_secrets(preparing)
        _, *install = install.split()
        cls.change(*(CHART if w == "deploy/helm" else w for w in install), *SETTINGS)

    @classmethod
    def make_secrets(cls, commands):
        """Types the commands of the page, and does what kubectl would."""
        folder = pathlib.Path(cls.machine.folder)
        (folder / "deploy").symlink_to(os.path.dirname(CHART))
        script = "\n".join(['kubectl() { echo "$@"; }', *commands])
        said = subprocess.check_output(["bash", "-ec", script], cwd=folder, text=True)
        for name, rest in re.findall(r"create secret generic (\S+) (.*)", said):
            data = {
                key or os.path.basename(path): base64.b64encode((folder / path).read_bytes()).decode()
                for key, path in re.findall(r"--from-file=(?:(\S+)=)?(\S+)", rest)
            }
            secret = {"metadata": {"name": name}, "data": data}
            cls.control.call("POST", f"{cls.machine.path}/secrets", secret)
        cls.password = (folder / "password").read_text().strip()
        cls.trust = ssl.create_default_context(cafile=folder / "certs" / "ca.crt")

    def setUp(self):
        self.scale(3)

    def pods(self):
        return {pod.name: pod for pod in self.machine.pods.values()}

    def call(self, name, *command):
        """The answer of a pod's node; None: there is none now."""
        try:
            with Client(6379, 10, self.pods()[name].host) as client:
                client.socket = self.trust.wrap_socket(client.socket, server_hostname="db")
                client.call("AUTH", self.password)
                return client.call(*command)
        except (KeyError, OSError, ReplyError, Lost, Unsent):
            return None

    def roles(self):
        for name in self.pods():
            rows = self.call(name, "KV.MEMBER", "LIST")
            if rows:
                return {row[0].decode(): row[4].decode() for row in rows}
        return {}

    def wait_members(self, count):
        wanted = {f"db-{number}": "voter" for number in range(count)}
        self.machine.until(
            f"{count} members vote",
            lambda: (
                self.roles() == wanted
                and {name for name, pod in self.pods().items() if pod.is_ready}
                == wanted.keys()
            ),
        )

    @classmethod
    def change(cls, *arguments):
        """Runs helm, and meanwhile the pods that it waits for."""
        where = ["--kubeconfig", cls.control.config, "--namespace", "prod"]
        log = os.path.join(cls.machine.folder, "helm.log")
        process = harness.spawn(
            [tools.program(*HELM), *arguments, *where],
            log,
            harness.clean_environment({"HOME": cls.machine.folder}),
        )
        cls.machine.until("helm is done", lambda: process.poll() is not None, 120)
        with open(log, encoding="utf-8") as file:
            assert process.returncode == 0, file.read()[-2000:]

    def scale(self, count):
        self.change(
            "upgrade", "db", CHART, "--reuse-values", "--set", f"replicas={count}"
        )
        self.wait_members(count)

    def test_every_setting_makes_objects_that_are_taken(self):
        done = helm(
            "template",
            "other",
            CHART,
            "--kube-version",
            "1.34.0",
            "--namespace",
            "prod",
            "--values",
            "-",
            input=json.dumps(EVERYTHING),
        )
        self.assertEqual(0, done.returncode, done.stderr)
        kinds = set()
        for text in re.split(r"^---\n", done.stdout, flags=re.MULTILINE):
            kind = re.search(r"^kind: (\w+)$", text, re.MULTILINE)
            if kind:
                name = re.sub("y$", "ie", kind.group(1).lower()) + "s"
                # Strict: a field that Kubernetes does not know is refused.
                self.control.call(
                    "POST",
                    f"{PLACES[kind.group(1)]}/namespaces/prod/{name}?dryRun=All&fieldValidation=Strict",
                    text,
                    "application/yaml",
                )
                kinds.add(kind.group(1))
        self.assertEqual(PLACES.keys(), kinds)

    def test_more_members_fewer_and_more_again(self):
        before = {name: pod.process.pid for name, pod in self.pods().items()}
        self.assertEqual("OK", self.call("db-0", "SET", "k", "v"))
        self.scale(5)
        self.assertEqual(b"v", self.call("db-4", "GET", "k"))
        self.scale(3)
        # With the volume that its predecessor left.
        self.scale(4)
        self.assertEqual(b"v", self.call("db-3", "GET", "k"))
        self.change("rollback", "db")
        self.wait_members(3)
        after = {
            name: pod.process.pid for name, pod in self.pods().items() if name in before
        }
        self.assertEqual(
            before, after, "another number of members restarted the first ones"
        )

    def roll(self, settings):
        before = set(self.machine.pods)
        self.change("upgrade", "db", CHART, "--reuse-values", "--set", settings)
        self.machine.until("all pods are new", lambda: not before & self.machine.pods.keys(), 180)
        self.wait_ready()

    def wait_ready(self):
        self.machine.until("three serve", lambda: sum(pod.is_ready for pod in self.pods().values()) == 3)

    def test_securing_an_open_release(self):
        if not harness.LONG:
            self.skipTest("only with --long")
        self.change("uninstall", "db")
        claims = f"{self.machine.path}/persistentvolumeclaims"
        self.control.call("DELETE", f"{self.machine.path}/pods")  # No collector of garbage runs.
        self.control.call("DELETE", claims)
        self.machine.until("it is gone", lambda: not self.pods() and not self.control.call("GET", claims)["items"])
        self.change("install", "db", CHART, *INSECURE, *SETTINGS)
        self.wait_ready()
        with Client(6379, 10, self.pods()["db-0"].host) as client:
            client.call("SET", "k", "open")
        page = pathlib.Path(harness.TOP, "docs", "securing.md").read_text(encoding="utf-8")
        for settings in re.findall(r"^\| \d \| `(.*)` \|$", page, re.MULTILINE):
            self.roll(settings)
        self.assertEqual(b"open", self.call("db-1", "GET", "k"))
        # Then users from a file. Only the new one may let a member in.
        users = f"user default on >{self.password} ~* +@all -kv.join\nuser root on >password-of-root ~* &* +@all\n"
        secret = {"metadata": {"name": "file"}, "stringData": {"password": "password-of-root\r\n", "acl": users}}
        self.control.call("POST", f"{self.machine.path}/secrets", secret)
        self.roll("users.secret=file,users.file=acl,users.admin=root")
        self.scale(4)

    def test_a_lost_volume(self):
        self.assertEqual("OK", self.call("db-0", "SET", "k", "lost"))
        lost = self.pods()["db-1"]
        for path in (
            f"{self.machine.path}/persistentvolumeclaims/data-db-1",
            lost.path,
        ):
            self.control.call("DELETE", path)
        self.machine.until(
            "the pod is another one",
            lambda: self.pods().get("db-1") not in (None, lost),
        )
        self.wait_members(3)
        self.assertEqual(b"lost", self.call("db-1", "GET", "k"))

    def test_a_crash_and_a_start_of_all(self):
        self.assertEqual("OK", self.call("db-2", "SET", "k", "kept"))
        for pod in self.pods().values():
            pod.process.kill()
        self.machine.until(
            "all were started again",
            lambda: all(pod.restarts for pod in self.pods().values()),
        )
        self.wait_members(3)
        self.assertEqual(b"kept", self.call("db-0", "GET", "k"))


if __name__ == "__main__":
    if not os.environ.get("FLASHKV_TEST_NETWORK"):  # from there nothing can be fetched
        for wanted in (HELM, *kubernetes.PROGRAMS):
            tools.fetch(*wanted)
    network.enter()
    harness.main()
