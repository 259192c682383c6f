#!/usr/bin/env python3
"""kvctl, kvbench, libkvclient and the examples against real servers that want TLS and users."""

import contextlib
import json
import os
import pathlib
import pty
import select
import shutil
import signal
import subprocess
import sys
import termios
import unittest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))

import harness  # noqa: E402
from harness import Cluster, sanitizer_flags, wait_until  # noqa: E402
from test_library import ARGUMENTS, LIBRARIES, library_folder  # noqa: E402

PASSWORD = "sesame-of-the-admin"

# Counts exactly once until the key app:stop exists, and says how often.
COUNTER = r"""#include <stdio.h>
#include "client/kv.h"
int main(int argc, char **argv)
{
    struct kv_options options = KV_OPTIONS_INIT;
    struct kv *kv = NULL;
    struct kv_value value;
    int count = 0;
    if (kv_options_from_args(&options, &argc, argv) != KV_OK) return 2;
    options.nodes = argv[1];
    options.timeout_ms = 60000;
    options.once = 1;
    enum kv_err err = kv_connect(&options, &kv);
    for (; err == KV_OK && (err = kv_get(kv, kv_text("app:stop"), &value)) == KV_ERR_NOT_FOUND; count++) {
        err = kv_incr(kv, kv_text("app:count"), 1, NULL);
    }
    printf("%d %s\n", count, err == KV_OK ? "" : kv_message(kv));
    kv_close(kv);
    return err != KV_OK;
}
"""

# Forks while another thread is inside OpenSSL most of the time.
FORKS = r"""#include <pthread.h>
#include <sys/wait.h>
#include <unistd.h>
#include "client/kv.h"
static struct kv_options options = KV_OPTIONS_INIT;
static void *busy(void *unused)
{
    for (char why[8]; kv_options_check(&options, why, sizeof why) == KV_OK;) continue;
    return unused;
}
int main(int argc, char **argv)
{
    pthread_t thread;
    int status = (int)kv_options_from_args(&options, &argc, argv);
    options.nodes = argv[1];
    options.timeout_ms = 20000;
    pthread_create(&thread, NULL, busy, NULL);
    for (int i = 0; i < 25 && status == 0; i++) {
        struct kv *kv = NULL;
        if (fork() == 0) {
            alarm(30);
            _exit((int)kv_connect(&options, &kv));
        }
        wait(&status);
    }
    _exit(status != 0);
}
"""


def program(name):
    return os.path.join(harness.BIN, name)


def run(*command, stdin="", **variables):
    return subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=120, check=False,
                          env=harness.clean_environment(variables))


class Secured(unittest.TestCase):
    """Certificates, and the ways to the servers at `nodes`."""

    @classmethod
    def setUpClass(cls):
        cls.folder = pathlib.Path(harness.work_directory())
        cls.addClassCleanup(shutil.rmtree, cls.folder)
        cls.trust = ("--cacert", f"{cls.folder}/ca.crt")
        cls.admin = (*cls.trust, "--pass-file", f"{cls.folder}/password")
        (cls.folder / "password").write_bytes(f"\ufeff{PASSWORD}\r\n".encode())

    @classmethod
    def certs(cls, *words):
        done = run(os.path.join(harness.TOP, "deploy", "certs"), "--out", cls.folder, *words)
        assert done.returncode == 0, done.stderr

    @classmethod
    def kvctl(cls, *words, **more):
        return run(program("kvctl"), "--nodes", cls.nodes, "--timeout", "30s", *words, **more)

    def done(self, result):
        self.assertEqual(0, result.returncode, f"{result.args}: {result.stdout[:500]}{result.stderr}")
        return result.stdout

    def refused(self, words, result, code=1):
        self.assertEqual(code, result.returncode, result.stderr)
        self.assertIn(words, result.stderr)
        self.assertNotIn("sesame", result.stderr)

    def as_admin(self, *words, **more):
        return self.done(self.kvctl(*self.admin, *words, **more))

    def login(self, name, password):
        return (*self.trust, "--user", name, "--pass", password)

    def settle(self):
        """Until all servers know the users."""

    def user(self, *words, **more):
        output = self.as_admin("user", *words, **more)
        self.settle()
        return output.strip()

    def build(self, name, source, *libraries):
        """With the archive, and without a word of OpenSSL."""
        self.done(run("cc", "-I", harness.TOP, "-x", "c", "-", "-x", "none", "-o", self.folder / name,
                      os.path.join(library_folder(), "libkvclient.a"), "-pthread", *libraries, *sanitizer_flags(),
                      stdin=source))
        return self.folder / name

    def start(self, name, *command):
        """The process, and the file of its output."""
        path = self.folder / f"{name}.out"
        process = harness.spawn(command, path, harness.clean_environment())
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process, path

    @contextlib.contextmanager
    def terminal(self, *words):
        """kvctl on a terminal. Gives the process, the terminal, and answer(), which gives what came before a prompt."""
        ours, theirs = pty.openpty()
        process = subprocess.Popen([program("kvctl"), "--nodes", self.nodes, *words], stdin=theirs, stdout=theirs,
                                   stderr=theirs, env=harness.clean_environment({"TERM": "xterm", "HOME": str(self.folder)}))

        def answer(prompt, typed):
            seen = b""
            while not seen.endswith(prompt.encode()):
                self.assertTrue(select.select([ours], [], [], 60)[0], f"{prompt} did not come: {seen}")
                seen += os.read(ours, 1)
            os.write(ours, typed.encode())
            return seen.decode()

        try:
            yield process, theirs, answer
        finally:
            process.kill()
            process.wait()
            os.close(ours)
            os.close(theirs)


class AnyServer:
    """What holds with FlashKV as with Redis."""

    def test_refusals_name_their_cause(self):
        for words, options in (("--pass-file", self.trust), ("WRONGPASS", self.login("default", "sesame-but-wrong")),
                               ("CAs of the system", ("--tls",)),
                               ("is not trusted", ("--cacert", f"{self.folder}/peer-ca.crt")),
                               ("not valid for kv.example", (*self.admin, "--sni", "kv.example"))):
            self.refused(words, self.kvctl(*options, "set", "k", "v"))
        for words, options in (("missing: No such file", ("--cacert", "missing")), ("is empty", ("--cacert", "")),
                               ("did you mean --pass?", ("--password=sesame",))):
            self.refused(words, self.kvctl(*options, "set", "k", "v"), 2)
        self.refused("whole shell", self.kvctl(*self.admin, "shell", stdin="set k v --user other\n"), 2)

    def test_the_environment_gives_the_defaults(self):
        ca = self.trust[1]
        self.done(self.kvctl("set", "k", "v", KVCTL_CACERT=f'"{ca}"', KVCTL_PASS=PASSWORD, KVCTL_SNI="localhost"))
        self.done(self.kvctl("set", "k", "v", KVCTL_TLS="yes", SSL_CERT_FILE=ca, KVCTL_PASS_FILE=self.admin[3]))
        self.as_admin("set", "k", "v", KVCTL_PASS="sesame-but-wrong", KVCTL_CACERT="missing")
        self.refused("yes or no", self.kvctl("set", "k", "v", KVCTL_TLS="maybe"), 2)

    def test_the_life_of_a_user(self):
        first = self.login("ann", "sesame: it's the first")
        self.user("add", "ann", "~ann:*", "+@all", "-@dangerous", stdin=first[-1] + "\r\n")
        self.refused("exists", self.kvctl(*self.admin, "user", "add", "ann", "--generate"))
        self.refused("empty", self.kvctl(*self.admin, "user", "add", "bob"), 2)
        self.refused("NOPERM", self.kvctl(*first, "set", "bob:k", "v"))
        self.refused("NOPERM", self.kvctl(*first, "user", "list"))
        second = self.login("ann", self.user("password", "ann", "--generate", "--keep"))
        for login in (first, second):
            self.done(self.kvctl(*login, "set", "ann:k", "v"))
        self.assertRegex(self.as_admin("user", "list"), r"\nann +on +2 +[^#\n]*~ann:\*")
        line = (*self.admin, "user", "remove", "an")
        self.assertEqual("ann\n", wait_until("an offer", lambda: self.kvctl("complete", "--", *line).stdout))
        third = self.login("ann", json.loads(self.user("password", "ann", "-o", "json", "--generate"))["password"])
        self.refused("WRONGPASS", self.kvctl(*first, "set", "ann:k", "v"))
        self.user("rules", "ann", "-set")
        self.refused("NOPERM", self.kvctl(*third, "set", "ann:k", "v"))
        self.user("rules", "ann", "off")
        (ann,) = (one for one in json.loads(self.as_admin("-o", "json", "user", "list"))["users"] if one["name"] == "ann")
        self.assertEqual((False, False, 1), (ann["enabled"], ann["nopass"], ann["passwords"]))
        self.user("remove", "ann")
        for words in (("remove", "ann"), ("rules", "ann", "on"), ("password", "ann", "--generate")):
            self.refused("no user ann", self.kvctl(*self.admin, "user", *words))

    def test_typed_passwords_are_neither_shown_nor_kept(self):
        with self.terminal(*self.trust, "--user", "default", "shell") as (process, _, answer):
            shown = answer("Your password: ", PASSWORD + "\n")
            for again in ("sesame-with-a-slip", "sesame-as-typed"):
                shown += answer("kv> ", "user add typed ~* +@all\n")
                shown += answer("New password: ", "sesame-as-typed\n") + answer("Repeat password: ", again + "\n")
            shown += answer("kv> ", "user rules typed '>sesame-in-a-rule'\n")
            for line in ("AUTH sesame", "get k --pass sesame", "user password typed sesame", "set kept v", "exit"):
                answer("kv> ", line + "\n")
            self.assertEqual(0, process.wait(60))
        self.assertIn("the passwords differ", shown)
        history = (self.folder / ".kvctl_history").read_text()
        self.assertIn("kept", history)
        self.assertNotIn("sesame", shown + history)
        self.settle()
        self.done(self.kvctl(*self.login("typed", "sesame-as-typed"), "set", "k", "v"))

    def test_ps_shows_no_password_and_an_interrupt_gives_the_echo_back(self):
        with self.terminal(*self.trust, "--pass", PASSWORD, "user", "add", "x", "<sesame") as (process, terminal, answer):
            answer("New password: ", "")
            line = pathlib.Path(f"/proc/{process.pid}/cmdline").read_bytes()
            self.assertEqual((True, False), (b"--pass" in line, b"sesame" in line))
            process.send_signal(signal.SIGINT)
            self.assertEqual(-signal.SIGINT, process.wait(60))
            self.assertTrue(termios.tcgetattr(terminal)[3] & termios.ECHO)

    def test_kvbench(self):
        def kvbench(*words):
            return run(program("kvbench"), "--address", self.nodes, "--connections", "2", "--pipeline", "8", "--keys", "8",
                       "--value-size", "700000", "--format", "json", *words)
        self.done(kvbench(*self.admin, "--operation", "fill"))
        self.assertEqual(32, json.loads(self.done(kvbench(*self.admin, "--operation", "get", "--requests", "32")))["successes"])
        self.refused("WRONGPASS", kvbench(*self.login("default", "sesame-but-wrong")), 2)
        self.refused("hostname mismatch", kvbench(*self.admin, "--sni", "kv.example"), 2)
        self.refused("the certificate of", kvbench("--tls"), 2)


class WithRedis(AnyServer, Secured):
    @classmethod
    def setUpClass(cls):
        if not shutil.which("redis-server"):
            raise unittest.SkipTest("redis-server is not installed")
        super().setUpClass()
        cls.certs("redis")
        port = harness.free_port()
        cls.nodes = f"127.0.0.1:{port}"
        server = harness.spawn(["redis-server", "--bind", "127.0.0.1", "--port", "0", "--tls-port", str(port), "--save", "",
                                "--tls-cert-file", "redis.crt", "--tls-key-file", "redis.key", "--tls-auth-clients", "no",
                                "--requirepass", PASSWORD], cls.folder / "log", cwd=cls.folder)
        cls.addClassCleanup(server.wait)
        cls.addClassCleanup(server.kill)
        wait_until("Redis serves", lambda: cls.kvctl(*cls.admin, "set", "k", "v").returncode == 0)

    def test_a_child_can_use_tls_whatever_other_threads_did(self):
        if not sanitizer_flags():  # The sanitizers' own locks do not cross a fork.
            self.done(run(self.build("forks", FORKS), *self.admin, self.nodes))


class WithCluster(AnyServer, Secured):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.certs("--user", "carl", "node1", "node2")
        cls.certs("--days", "5", "node3")
        cls.cluster = cls.enterClassContext(Cluster(start=False, requirepass=PASSWORD, tls_auth_clients="optional",
                                                    tls_ca_cert_file=cls.trust[1]))
        cls.nodes = ",".join(f"127.0.0.1:{node.client_port}" for node in cls.cluster.nodes)
        for node in cls.cluster.nodes:
            node.options |= {"tls-cert-file": f"{cls.folder}/{node.name}.crt", "tls-key-file": f"{cls.folder}/{node.name}.key"}
            node.start()
        wait_until("the cluster serves", lambda: cls.kvctl(*cls.admin, "set", "k", "v").returncode == 0)
        cls.settle()

    @classmethod
    def settle(cls):
        def status():
            told = json.loads(cls.kvctl(*cls.admin, "-o", "json", "status").stdout or "{}")
            return told.get("leader") and all(one["role"] != "down" and not one["lag"] for one in told["nodes"]) and told
        return wait_until("all nodes have caught up", status)

    def watch(self, login, prefix):
        process, path = self.start("watch-" + prefix, program("kvctl"), "--nodes", self.nodes, *login, "watch", prefix)
        wait_until("the feed has begun", lambda: "watching" in path.read_text())
        return process, path

    def test_a_plain_client_hears_of_tls(self):
        self.refused("--tls", self.kvctl("set", "k", "v"))

    def test_a_port_without_tls_is_named(self):
        with Cluster(1) as plain:
            self.refused("does not speak TLS", plain.kvctl(*self.trust, "set", "k", "v"))

    def test_a_lock_ends_when_its_right_is_taken(self):
        login = self.login("lou", self.user("add", "lou", "--generate", "~lou:*", "+@read", "+@write"))
        process, path = self.start("lock", program("kvctl"), "--nodes", self.nodes, *login, "lock", "lou:door", "--ttl", "4s",
                                   "--", "sh", "-c", "echo held; exec sleep 100")
        wait_until("the lock is held", lambda: "held" in path.read_text())
        self.user("rules", "lou", "resetkeys")
        self.assertEqual(1, process.wait(60))
        self.assertIn("was terminated: NOPERM", path.read_text())

    def test_status_shows_warnings(self):
        warnings = {one["name"]: one["warnings"] for one in self.settle()["nodes"]}
        self.assertEqual([], warnings["node1"])
        self.assertIn("node3.crt", warnings["node3"][0])
        self.assertRegex(self.as_admin("status"), r"\nwarning: node3: .*node3\.crt")

    def test_commands_with_connections_of_their_own(self):
        value = os.urandom(3 << 20).hex()
        self.as_admin("set", "large", "--file", "-", stdin=value)
        self.assertTrue(value == self.as_admin("get", "large", "--raw"))
        for words in (("backup", "save", self.folder / "backup"), ("disk",), ("check",), ("member", "list"),
                      ("lock", "door", "--", "true")):
            self.done(self.kvctl(*self.trust, "--pass-file", "/dev/stdin", *words, stdin=PASSWORD + "\n"))

    def test_a_certificate_logs_in(self):
        self.user("add", "carl", "--cert-only", "~carl:*", "+@write")
        carl = (*self.trust, "--cert", f"{self.folder}/user-carl.crt", "--key", f"{self.folder}/user-carl.key")
        self.done(self.kvctl(*carl, "set", "carl:k", "v"))
        self.refused("NOPERM", self.kvctl(*carl, "set", "k", "v"))
        self.refused("WRONGPASS", self.kvctl(*self.trust, "--user", "carl", "set", "carl:k", "v"))
        self.user("rules", "carl", "off")
        self.refused("unknown or disabled", self.kvctl(*carl, "set", "carl:k", "v"))

    def test_examples(self):
        for path in sorted(pathlib.Path(harness.TOP, "client", "examples").glob("*.c")):
            built = self.build(path.stem, path.read_text(), *LIBRARIES.get(path.stem, ()))
            self.done(run(built, *self.admin, self.nodes, *ARGUMENTS.get(path.stem, ())))
            self.refused("missing: No such file", run(built, "--cacert=missing", self.nodes, *ARGUMENTS.get(path.stem, ())))

    def test_a_feed_ends_when_its_right_is_taken(self):
        login = self.login("eve", self.user("add", "eve", "--generate", "~eve:*", "+@read"))
        process, path = self.watch(login, "eve:")
        self.user("rules", "eve", "resetkeys")
        self.as_admin("set", "eve:k", "hidden")
        self.assertEqual(1, process.wait(60))
        self.assertIn("NOPERM", path.read_text())
        self.assertNotIn("hidden", path.read_text())

    def test_writes_and_a_feed_go_on_while_each_node_is_killed(self):
        login = self.login("app", self.user("add", "app", "--generate", "~app:*", "+@read", "+@write"))
        _, feed = self.watch(login, "app:count")
        # It knows one node, and has to hear of the others with these few rights.
        counter, output = self.start("counter", self.build("once", COUNTER), *login, self.nodes.split(",")[0])

        def told():
            return [int(line.split("\t")[3]) for line in feed.read_text().split("\n")[:-1] if "app:count" in line]

        def goes_on():
            count = int(self.kvctl(*login, "get", "app:count").stdout or 0)
            wait_until("counting goes on", lambda: len(told()) > count + 5 or counter.poll() is not None, 60)

        goes_on()
        for node in self.cluster.nodes:
            node.kill()
            try:
                goes_on()
            finally:
                node.start()
        self.as_admin("set", "app:stop", "1")
        self.assertEqual(0, counter.wait(60), output.read_text())
        count = int(output.read_text())
        self.assertEqual(count, int(self.as_admin("get", "app:count")))
        wait_until("the feed has told all", lambda: len(told()) >= count)
        self.assertEqual(list(range(1, count + 1)), told())
        self.assertGreater(feed.read_text().count("watching"), 1)
        self.settle()


if __name__ == "__main__":
    harness.main()
