#!/usr/bin/env python3
"""libkvclient as a program sees it: what is exported, what it needs, what is installed, the examples against a cluster."""

import glob
import json
import os
import re
import select
import shutil
import socket
import subprocess
import sys
import threading
import time
import unittest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))

import clockio  # noqa: E402
import harness  # noqa: E402
from harness import Cluster, sanitizer_flags  # noqa: E402

# Every symbol that programs may use. One that goes away, or means something else, needs another soname.
EXPORTED = """
kv_address kv_async_address kv_async_batch kv_async_cancel kv_async_close kv_async_command kv_async_create kv_async_del
kv_async_get kv_async_incr kv_async_scan_close kv_async_scan_next kv_async_scan_open kv_async_set kv_async_ttl kv_async_txn kv_close
kv_command kv_connect kv_del kv_err_name kv_feed_close kv_feed_open kv_feed_pause kv_feed_resume kv_get kv_incr kv_leader
kv_leader_transfer kv_lock kv_lock_left kv_lock_renew kv_members kv_message kv_next_timeout kv_options_init_sized kv_pipeline_add kv_pipeline_count kv_pipeline_create
kv_pipeline_destroy kv_pipeline_execute kv_pipeline_result kv_pool_create kv_pool_destroy kv_pool_give kv_pool_take
kv_result_at kv_scan_close kv_scan_next kv_scan_open kv_set kv_set_timeout kv_status kv_stay kv_ttl kv_txn kv_unlock kv_version
kv_version_number kv_watch_close kv_watch_next kv_watch_open kv_watch_wake kv_options_check kv_options_from_args
kv_status_warning kv_key_type_name kv_scan_collection kv_scan_revision kv_history_collection
kv_scan_token kv_async_scan_token kv_event_flushes
""".split()
OF_BOTH_CLIENTS = """
read read_at pexpire hset hget hgetall hdel hincrby hlen lpush rpush lpop rpop blpop brpop lmove blmove lrange ltrim lrem llen
sadd srem sismember smembers scard zadd zrem zscore zincrby zrank zrange zrevrange zrangebyscore zpopmin bzpopmin zcard
""".split()
EXPORTED += [prefix + name for prefix in ("kv_", "kv_async_") for name in OF_BOTH_CLIENTS]

# What each example is called with behind the nodes, and what it links beside the library.
ARGUMENTS = {"counter": ("visits",), "mirror": ("config/", "0"), "threads": ("hits",), "transfer": ("alice", "bob"),
             "watch": ("config/", "3", "1")}
LIBRARIES = {"loop": ("-luv",), "watch": ("-luv",), "threads": ("-pthread",)}
# Which command of the server an example needs.
NEEDS = {"watch": "KV.WATCH"}


def run(*command, **more):
    return subprocess.run(command, capture_output=True, text=True, check=False, timeout=120, **more)


def library_folder():
    return os.path.join(os.path.dirname(harness.BIN), "lib")


class Library(unittest.TestCase):
    def check(self, *command, **more):
        done = run(*command, **more)
        self.assertEqual(0, done.returncode, f"{command}: {done.stdout}{done.stderr}")
        return done.stdout

    def test_only_the_public_names_are_exported(self):
        shared = os.path.join(library_folder(), "libkvclient.so")
        lines = self.check("nm", "-D", "--defined-only", "--without-symbol-versions", shared).splitlines()
        names = [line.split()[2] for line in lines if line.split()[1] in "TDBRW"]
        self.assertEqual(sorted(EXPORTED), sorted(names))
        archive = os.path.join(library_folder(), "libkvclient.a")
        lines = self.check("nm", "-g", "--defined-only", archive).splitlines()
        names = [line.split()[2] for line in lines if len(line.split()) == 3]
        # The objects of the archive meet at two names more (client/kv_async_static.c, client/kv_ssl.h).
        self.assertEqual(sorted([*EXPORTED, "kv_async_create_linked", "kv_ssl_linked"]),
                         sorted(name for name in names if not name.startswith("__odr_asan")))

    def test_soname_and_what_it_needs(self):
        text = self.check("readelf", "-d", os.path.join(library_folder(), "libkvclient.so"))
        self.assertEqual(["libkvclient.so.1"], re.findall(r"SONAME.*\[(.*)\]", text))
        # Programs of version 0.1 ask for this one.
        before = self.check("readelf", "-d", os.path.join(library_folder(), "libkvclient.so.0"))
        self.assertEqual(["libkvclient.so.0"], re.findall(r"SONAME.*\[(.*)\]", before))
        # A program that only waits for its results needs no libuv. Only the node needs Lua.
        self.assertNotRegex(" ".join(re.findall(r"NEEDED.*\[(.*)\]", text)), "libuv|liblua")
        text = self.check("readelf", "-d", os.path.join(harness.BIN, "kvctl"))
        self.assertNotRegex(" ".join(re.findall(r"NEEDED.*\[(.*)\]", text)), "libuv|liblua")

    def test_programs_and_library_are_hardened(self):
        build = os.path.dirname(harness.BIN)
        if os.path.basename(build) != "release":
            return
        paths = [os.path.join(harness.BIN, name) for name in ("kvnode", "kvctl", "kvbench")]
        for path in (*paths, os.path.join(library_folder(), "libkvclient.so")):
            text = self.check("readelf", "-hdlW", "--dyn-syms", path)
            for sign in (r"Type: +DYN", "GNU_RELRO", "BIND_NOW", r"GNU_STACK.* RW ", "__stack_chk_fail", "printf_chk"):
                self.assertTrue(re.search(sign, text), f"{path}: {sign}")
        # What leaves no such sign.
        with open(os.path.join(build, "compile_commands.json"), encoding="utf-8") as file:
            for source in json.load(file):
                self.assertRegex(source["command"], "-D_FORTIFY_SOURCE=3 .*-fstack-clash-protection")

    def test_every_public_name_is_in_the_reference(self):
        man = os.path.join(os.path.dirname(harness.BIN), "reference", "kv.3")
        page = os.path.join(os.path.dirname(harness.BIN), "reference", "kv.html")
        for path in (man, page):
            with open(path, encoding="utf-8") as file:
                text = file.read()
            for name in EXPORTED + ["struct kv_options", "enum kv_err", "kv_done", "struct kv_feed_news"]:
                self.assertIn(name, text, path)
        if shutil.which("mandoc"):
            self.assertEqual("", run("mandoc", "-Tlint", "-Werror", man).stdout)
        elif shutil.which("groff"):
            self.assertEqual("", run("groff", "-man", "-ww", "-z", "-Kutf8", man).stderr)

    def test_headers_stand_alone(self):
        for compiler, language, standard in (("cc", "c", "c11"), ("cc", "c", "c99"), ("c++", "c++", "c++11")):
            if not shutil.which(compiler):
                continue
            done = run(compiler, "-x", language, f"-std={standard}", "-Wall", "-Wextra", "-Wpedantic", "-Werror", "-I",
                       harness.TOP, "-fsyntax-only", "-", input='#include "client/kv.h"\nint main(void) { return 0; }\n')
            self.assertEqual(0, done.returncode, f"{language}: {done.stderr}")

    def test_an_installed_library_is_enough(self):
        build = os.path.dirname(harness.BIN)
        prefix = os.path.join(harness.work_directory(), "prefix")
        self.check("cmake", "--install", build, "--prefix", prefix)
        found = [os.path.relpath(os.path.join(folder, name), prefix)
                 for folder, _, names in os.walk(prefix) for name in names]
        for name in ("include/client/kv.h", "include/client/kv_async.h", "include/client/kv_cluster.h",
                     "include/client/kv_collection.h", "include/client/kv_async_collection.h",
                     "include/client/kv_lock.h", "include/client/kv_pool.h", "include/client/kv_secure.h", "share/man/man3/kv.3"):
            self.assertIn(name, found)
        self.assertTrue(any(name.endswith("/kv.html") for name in found), found)
        folder = next(os.path.join(prefix, os.path.dirname(name)) for name in found if name.endswith("kvclient.pc"))
        if not shutil.which("pkg-config"):
            return
        environment = {**harness.clean_environment(), "PKG_CONFIG_PATH": folder}
        flags = self.check("pkg-config", "--cflags", "--libs", "kvclient", env=environment).split()
        program = os.path.join(prefix, "counter")
        self.check("cc", os.path.join(harness.TOP, "client/examples/counter.c"), *flags, *sanitizer_flags(), "-o", program)
        environment["LD_LIBRARY_PATH"] = os.path.dirname(folder)
        self.assertEqual(2, run(program, env=environment).returncode)  # It starts, and wants arguments.


class Installed(unittest.TestCase):
    """What cmake --install puts where, for those who make packages."""

    def install(self, prefix, destination=""):
        done = run("cmake", "--install", os.path.dirname(harness.BIN), "--prefix", prefix,
                   env={**os.environ, "DESTDIR": destination})
        self.assertEqual(0, done.returncode, done.stderr)
        return destination + prefix

    def test_manual_pages_say_what_help_says(self):
        prefix = self.install(os.path.join(harness.work_directory(), "prefix"))
        for name, section, words in (("kvnode", 8, ("max-index-memory", "SIGHUP")), ("kvctl", 1, ("backup restore", "Exit codes")),
                                     ("kvbench", 1, ("pipeline N", "Exit codes"))):
            path = os.path.join(prefix, "share", "man", f"man{section}", f"{name}.{section}")
            with open(path, encoding="utf-8") as file:
                text = file.read().replace("\\-", "-")
            for word in words:
                self.assertIn(word, text)
            if shutil.which("groff"):
                self.assertEqual("", run("groff", "-man", "-ww", "-z", "-Kutf8", path).stderr)

    def test_the_unit_starts_what_was_installed_and_the_configuration_is_kept(self):
        prefix = self.install(os.path.join(harness.work_directory(), "prefix"))
        unit_path = os.path.join(prefix, "lib", "systemd", "system", "kvnode.service")
        with open(unit_path, encoding="utf-8") as file:
            unit = file.read()
        self.assertIn("usage: flashkv-certs", run(os.path.join(prefix, "bin", "flashkv-certs"), "--help").stdout)
        conf = os.path.join(prefix, "etc", "flashkv", "kvnode.conf")
        self.assertIn(f"ExecStart={prefix}/bin/kvnode --config {conf} --data /var/lib/flashkv\n", unit)
        self.assertTrue(unit.startswith(f"# A FlashKV node, as {conf} says.\n"), unit[:200])
        # Every line of the file is a comment with a default: as it is, the node starts with it.
        done = run(os.path.join(prefix, "bin", "kvnode"), "--config", conf, "--version")
        self.assertEqual(0, done.returncode, done.stderr)
        with open(os.path.join(prefix, "lib", "sysusers.d", "flashkv.conf"), encoding="utf-8") as file:
            self.assertIn("u flashkv", file.read())
        self.assertEqual(["alerts.yml", "dashboard.json", "prometheus.yml"],
                         sorted(os.listdir(os.path.join(prefix, "share", "flashkv", "monitoring"))))
        with open(conf, "a", encoding="utf-8") as file:
            file.write("name = mine\n")
        self.install(prefix)
        with open(conf, encoding="utf-8") as file:
            self.assertIn("name = mine\n", file.read())

    def test_a_package_is_configured_in_etc(self):
        root = self.install("/usr", os.path.join(harness.work_directory(), "root"))[:-len("/usr")]
        self.assertTrue(os.path.exists(os.path.join(root, "etc", "flashkv", "kvnode.conf")))
        with open(os.path.join(root, "usr", "lib", "systemd", "system", "kvnode.service"), encoding="utf-8") as file:
            self.assertIn("ExecStart=/usr/bin/kvnode --config /etc/flashkv/kvnode.conf ", file.read())


class Examples(unittest.TestCase):
    """Built as a user would, against the library in the build tree, and run."""

    def test_examples(self):
        examples = os.path.join(harness.TOP, "client", "examples")
        folder = harness.work_directory()
        flags = ["-I", harness.TOP, "-L", library_folder(), "-lkvclient", f"-Wl,-rpath,{library_folder()}",
                 *sanitizer_flags()]
        names = sorted(name[:-2] for name in os.listdir(examples) if name.endswith(".c"))
        with Cluster() as cluster:
            nodes = ",".join(f"127.0.0.1:{node.client_port}" for node in cluster.nodes)
            with cluster.nodes[0].client() as client:
                known = {name: client.call("COMMAND", "INFO", command)[0] for name, command in NEEDS.items()}
            for name in names:
                program = os.path.join(folder, name)
                built = run("cc", "-std=c11", "-D_GNU_SOURCE", "-Wall", "-Wextra", "-Werror",
                            os.path.join(examples, name + ".c"), "-o", program, *flags, *LIBRARIES.get(name, ()))
                self.assertEqual(0, built.returncode, built.stderr)
                if name in known and not known[name]:
                    print(f"SKIPPED {name}: this server has no {NEEDS[name]}")
                    continue
                done = run(program, nodes, *ARGUMENTS.get(name, ()), env=harness.clean_environment())
                self.assertEqual(0, done.returncode, f"{name}: {done.stdout}{done.stderr}")


STATIC = """#include <uv.h>
#include "client/kv.h"
static struct kv_async *async;
static void got(void *context, const struct kv_result *result)
{
    *(int *)context = result->err;
    kv_async_close(async, NULL, NULL);
}
int main(int argc, char **argv)
{
    struct kv_options options = KV_OPTIONS_INIT;
    int err = -1;
    struct kv_callback then = {.done = got, .context = &err};
    options.nodes = argv[argc - 1];
    if (kv_async_create(&options, uv_default_loop(), &async) != KV_OK) return 1;
    if (kv_async_set(async, kv_text("static"), kv_text("1"), NULL, 0, &then) != KV_OK) return 2;
    uv_run(uv_default_loop(), UV_RUN_DEFAULT);
    return err != KV_OK ? 3 : 0;
}
"""


class WithCluster(unittest.TestCase):
    """What needs a real server behind the library."""

    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster().__enter__()
        cls.nodes = ",".join(f"127.0.0.1:{node.client_port}" for node in cls.cluster.nodes)

    @classmethod
    def tearDownClass(cls):
        cls.cluster.__exit__(None, None, None)

    def build(self, name, source, *flags):
        program = os.path.join(harness.work_directory(), name)
        done = run("cc", "-std=c11", "-D_GNU_SOURCE", "-Wall", "-Wextra", "-Werror", "-I", harness.TOP, "-x", "c", "-",
                   "-x", "none", "-o", program, *flags, *sanitizer_flags(), input=source)
        return program, done

    def test_a_static_libuv_is_taken_into_a_static_program(self):
        folders = ("/usr/lib", *glob.glob("/usr/lib/*-linux-*"))
        archives = [path for folder in folders for name in ("libuv_a.a", "libuv.a")
                    if os.path.exists(path := os.path.join(folder, name))]
        library = os.path.join(library_folder(), "libkvclient.a")
        _, done = self.build("unlinked", STATIC, library, "-pthread")
        self.assertIn("uv_", done.stderr)  # What is missing shows when it is linked, not when it runs.
        self.assertNotEqual(0, done.returncode)
        if not archives:
            print("SKIPPED: there is no static libuv")
            return
        program, done = self.build("static", STATIC, library, archives[0], "-pthread", "-ldl")
        self.assertEqual(0, done.returncode, done.stderr)
        self.assertEqual(0, run(program, self.nodes, env=harness.clean_environment()).returncode)

    def test_a_mirror_misses_nothing_while_others_write(self):
        with open(os.path.join(harness.TOP, "client", "examples", "mirror.c"), encoding="utf-8") as file:
            program, done = self.build("mirror", file.read(), "-L", library_folder(), "-lkvclient",
                                       f"-Wl,-rpath,{library_folder()}")
        self.assertEqual(0, done.returncode, done.stderr)
        is_over = threading.Event()

        def write():
            with self.cluster.nodes[0].client() as client:
                number = 0
                while not is_over.is_set() and number < 100000:
                    number += 1
                    client.call(*(("SET", f"mirror/{number % 50}", number) if number % 7 else
                                  ("DEL", f"mirror/{number % 50}")))

        writer = threading.Thread(target=write)
        writer.start()
        try:
            done = run(program, self.nodes, "mirror/", "300", env=harness.clean_environment())
        finally:
            is_over.set()
            writer.join()
        self.assertEqual(0, done.returncode, done.stderr)
        revision, *lines = done.stdout.splitlines()
        with self.cluster.nodes[1].client() as client:
            rows = client.call("KV.RANGE", "mirror/", "mirror0", "AT", revision)
        self.assertEqual([f"{row[0].decode()} {row[1].decode()}" for row in rows], lines)
        self.assertGreater(len(lines), 10)


ONCE = """#include <stdio.h>
#include "client/kv.h"
int main(int argc, char **argv)
{
    struct kv_options options = KV_OPTIONS_INIT;
    struct kv *kv = NULL;
    options.nodes = argv[argc - 1];
    options.timeout_ms = 20000;
    options.once = 1;
    enum kv_err err = kv_connect(&options, &kv);
    if (err == KV_OK) err = kv_incr(kv, kv_text("once"), 1, NULL);
    printf("%s %s\\n", kv_err_name(err), err != KV_OK ? kv_message(kv) : "");
    kv_close(kv);
    return 0;
}
"""


class Gap:
    """Stands before a node. Lets the first INCR through but not its answer, and then nobody for some seconds."""

    def __init__(self, seconds):
        self.seconds, self.until, self.is_over = seconds, 0, False
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = "127.0.0.1:%d" % self.listener.getsockname()[1]
        self.thread = threading.Thread(target=self.serve)

    def serve(self):
        while not self.is_over:
            client, _ = self.listener.accept()
            with client:
                if time.monotonic() >= self.until and not self.is_over:
                    self.relay(client)

    def relay(self, client):
        """One connection at a time: the program has no other."""
        with socket.create_connection(self.node) as node:
            while True:
                ready, _, _ = select.select([client, node], [], [])
                for end in ready:
                    data = end.recv(65536)
                    (node if end is client else client).sendall(data)
                    if not data:
                        return
                    if end is client and b"INCR" in data and not self.until:
                        node.recv(65536)  # It happened; nobody will hear of it.
                        self.until = time.monotonic() + self.seconds
                        return

    def stop(self):
        self.is_over = True
        socket.create_connection(self.listener.getsockname()).close()
        self.thread.join()
        self.listener.close()


class Once(unittest.TestCase):
    """options.once where the cluster's memory ends."""

    def setUp(self):
        self.program = os.path.join(harness.work_directory(), "once")
        done = run("cc", "-std=c11", "-D_GNU_SOURCE", "-I", harness.TOP, "-x", "c", "-", "-x", "none", "-o", self.program,
                   "-L", library_folder(), "-lkvclient", f"-Wl,-rpath,{library_folder()}", *sanitizer_flags(), input=ONCE)
        self.assertEqual(0, done.returncode, done.stderr)

    def test_a_repetition_beyond_the_retention_is_unknown_and_not_counted(self):
        gap = Gap(2)
        with Cluster(1, once_retention=1000, advertise_client=gap.address) as cluster:
            gap.node = ("127.0.0.1", cluster.nodes[0].client_port)
            gap.thread.start()
            try:
                done = run(self.program, gap.address, env=harness.clean_environment())
            finally:
                gap.stop()
            self.assertEqual("unknown STALE", done.stdout[:13], done.stdout)
            with cluster.nodes[0].client() as client:
                self.assertEqual(b"1", client.call("GET", "once"))

    def test_a_client_whose_clock_is_wrong_writes_all_the_same(self):
        with Cluster(1) as cluster:
            nodes = f"127.0.0.1:{cluster.nodes[0].client_port}"
            for days in (-10000, -1, 1):
                clock = clockio.Clock(cluster.nodes[0])
                clock.set_ahead(days * 86400)
                done = run(self.program, nodes, env={**harness.clean_environment(), **clock.environment})
                self.assertEqual("ok \n", done.stdout)
                self.assertGreater(clock.asked, 0)


if __name__ == "__main__":
    harness.main()
