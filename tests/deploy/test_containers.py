#!/usr/bin/env python3
"""The container image and the compose file, in a real engine.

The image has the programs under test. With --long it is built by deploy/Dockerfile from the sources, in some minutes."""

import contextlib
import json
import os
import re
import shutil
import ssl
import sys
import time
import unittest
from pathlib import Path

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))
sys.path.append(os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "compat"))

import tools  # noqa: I001 - it finds the others

import archived
import checkout
import harness
import pages
from engine import COMPOSE, Engine
from harness import Client, ReplyError
from reference import Redis
from s3 import S3, serve

IMAGE = "flashkv-test"
DEV_IMAGE = "flashkv-test-dev"
GO = ("go", "go")
REDIS_USER = 999  # In the image of Redis, too.
BASE = "docker.io/mambaorg/micromamba:2-debian13-slim"
NODES = ("node1", "node2", "node3")
SIZE_MAX = 38e6  # Without --long, the image has Debian's libcurl, whose libraries take about a third.


def read(*path):
    with open(os.path.join(harness.TOP, *path), encoding="utf-8") as file:
        return file.read()


class Containers(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.compose_path = tools.program(*COMPOSE)
        cls.engine = cls.enterClassContext(Engine())
        cls.folder = harness.work_directory()
        if harness.LONG:
            cls.build_from_sources()
        else:
            cls.build_from_programs()
        cls.ports = {
            (name, port): harness.free_port() for name in NODES for port in (6379, 6380)
        }
        lines = ["services:", "  backup:", f"    image: {IMAGE}", "  shards:", f"    image: {IMAGE}"]
        for name in NODES:
            client, cluster = (cls.ports[name, port] for port in (6379, 6380))
            lines += [
                f"  {name}:",
                f"    image: {IMAGE}",
                f'    ports: !override ["127.0.0.1:{client}:6379", "127.0.0.1:{cluster}:6380"]',
                "    environment:",
                f"      KVNODE_ADVERTISE_CLIENT: 127.0.0.1:{client}",
                f"      KVNODE_ADVERTISE_CLUSTER_CLIENT: 127.0.0.1:{cluster}",
            ]
        cls.override = os.path.join(cls.folder, "override.yml")
        with open(cls.override, "w", encoding="utf-8") as file:
            file.write("\n".join(lines) + "\n")
        cls.addClassCleanup(cls.compose, "--profile", "backup", "down", "--volumes", "--timeout", "5")

    @classmethod
    def build_from_programs(cls):
        """The final stages of the Dockerfile, from the files that the build stages would have made."""
        dockerfile = read("deploy", "Dockerfile")
        tools.root_of_image(os.path.join(cls.folder, "image"))
        tools.root_of_image(os.path.join(cls.folder, "image-dev"), "--dev")
        for command in re.findall(r"install -d .*", dockerfile):
            cls.engine.run(*command.replace(" /", " ").split(), cwd=cls.folder)
        stages = [stage for stage in re.split(r"(?m)^(?=FROM )", dockerfile) if " AS build" not in stage]
        Path(cls.folder, "Dockerfile").write_text(re.sub(r"--from=\S+ ", "", "".join(stages)), encoding="utf-8")
        cls.build(cls.folder)

    @classmethod
    def build(cls, *options):
        for image in (["--tag", IMAGE], ["--tag", DEV_IMAGE, "--target", "dev"]):
            cls.engine.run("docker", "build", *image, *options, cwd=harness.TOP, seconds=1800)

    @classmethod
    def build_from_sources(cls):
        """No registry is asked if the base is not there: debootstrap makes one from the mirror of apt, and this
        machine adds its micromamba and CA certificates."""
        if (
            cls.engine.run("docker", "image", "inspect", BASE, check=False).returncode
            != 0
        ):
            if not (micromamba := shutil.which("micromamba")):
                raise unittest.SkipTest(f"{BASE} is not installed, and there is no micromamba to make it")
            base = os.path.join(cls.folder, "base")
            targets = cls.engine.run(
                "apt-get",
                "indextargets",
                "--format",
                "$(REPO_URI)",
                "Created-By: Packages",
            ).stdout
            cls.engine.run(
                "debootstrap",
                "--variant=minbase",
                "trixie",
                base,
                targets.split()[0],
                seconds=600,
            )
            shutil.copy(micromamba, f"{base}/usr/bin/")
            cls.engine.run("cp", "--parents", "/etc/ssl/certs/ca-certificates.crt", base)
            cls.engine.run(
                "sh", "-c", f"tar -C {base} -c . | docker import - {BASE}", seconds=300
            )
        cls.build("--network", "host", "--file", "deploy/Dockerfile", ".")

    @classmethod
    def compose(cls, *words, check=True, **variables):
        return cls.engine.run(
            cls.compose_path,
            "--project-name",
            IMAGE,
            "--file",
            "deploy/docker-compose.yml",
            "--file",
            cls.override,
            *words,
            check=check,
            cwd=harness.TOP,
            environment={"FLASHKV_NETWORK": "10.79.1", **variables},
        ).stdout

    def up(self):
        try:
            self.compose("up", "--detach", "--wait", "--no-build")
        except AssertionError:
            print(self.compose("logs", "--no-color", "--tail", "20"))
            raise

    def client(self, name, port=6379):
        return Client(self.ports[name, port], 20)

    # ---- the image ----

    def test_the_image_is_small_and_needs_nothing(self):
        about = json.loads(self.engine.run("docker", "image", "inspect", IMAGE).stdout)[
            0
        ]
        print(f"the image has {about['Size'] / 1e6:.1f} MB")
        self.assertLess(about["Size"], SIZE_MAX)
        self.assertEqual("7379:7379", about["Config"]["User"])
        version = self.engine.run(
            "docker",
            "run",
            "--rm",
            "--read-only",
            "--cap-drop=ALL",
            "--network=none",
            "--security-opt=no-new-privileges",
            IMAGE,
            "--version",
        ).stdout
        self.assertIn("kvnode", version)

    def test_the_build_context_has_the_sources_and_no_secrets(self):
        top = checkout.copy(os.path.join(self.folder, "checkout"))
        litter = checkout.litter(top)
        with open(os.path.join(self.folder, "context"), "w", encoding="ascii") as file:
            file.write('FROM scratch\nCOPY . /src\nCMD ["none"]\n')
        name = f"{IMAGE}-context"
        self.engine.run("docker", "build", "--file", file.name, "--tag", name, top)
        self.addCleanup(self.engine.run, "docker", "rmi", name)
        self.engine.run("docker", "create", "--name", name, name)
        self.addCleanup(self.engine.run, "docker", "rm", name)
        context = os.path.join(self.folder, "copied")
        self.engine.run("docker", "cp", f"{name}:/src", context)
        copied = checkout.files(context)
        self.assertEqual(set(), copied & litter)
        code = r"(client|node|raft|storage)/.*(?<!\.py)|LICENSE|deploy/(certs|collect.sh|deps|entrypoint|libcurl|ready|rootfs|toolchain)"
        self.assertEqual(set(), {path for path in checkout.files(top) - litter - copied if re.fullmatch(code, path)})
        self.engine.run("cmake", "--preset", "release", "-DKV_TESTS=OFF", cwd=context)
        self.engine.run("cmake", "--build", "--preset", "release", "--target", "page_files.c", cwd=context)

    def test_a_stop_is_heard_at_any_moment(self):
        for pause in (0, 0.05, 0.5):
            name = self.engine.run(
                "docker", "run", "--detach", "--network=none", IMAGE, "--insecure"
            ).stdout.strip()
            time.sleep(pause)
            begin = time.monotonic()
            self.engine.run("docker", "stop", "--time", "20", name)
            self.assertLess(time.monotonic() - begin, 15)
            state = json.loads(self.engine.run("docker", "inspect", name).stdout)[0][
                "State"
            ]
            self.assertEqual(
                0, state["ExitCode"], self.engine.run("docker", "logs", name).stderr
            )
            self.engine.run("docker", "rm", "--volumes", name)

    def test_it_is_not_open_unless_that_is_asked_for(self):
        done = self.engine.run(
            "docker", "run", "--rm", "--network=none", IMAGE, check=False, seconds=30
        )
        self.assertEqual(harness.EXIT_CONFIG, done.returncode)
        self.assertIn("--insecure", done.stderr)

    def test_tls_and_a_password_as_the_page_says(self):
        name = f"{IMAGE}-tls"
        self.addCleanup(self.engine.run, "docker", "volume", "rm", name)
        self.addCleanup(self.engine.run, "docker", "rm", "--force", name)
        *start, ask = (
            re.sub(r" flashkv( |$)", rf" --network=none {IMAGE}\1", command)
            .replace("mydb", name)
            .replace("-p 6379:6379", "")
            for command in pages.commands("One node with TLS")
        )
        self.engine.run("bash", "-ec", "\n".join(start), cwd=self.folder)
        health = ("docker", "inspect", "--format={{.State.Health.Status}}", name)
        harness.wait_until(
            "it is healthy", lambda: self.engine.run(*health).stdout == "healthy\n", 60, 0.3
        )
        self.assertIn("leader", self.engine.run("bash", "-c", ask, cwd=self.folder).stdout)

    def test_the_image_can_reach_s3(self):
        run = ("docker", "run", "--rm", "--read-only", "--cap-drop=ALL")
        bundle = "/etc/ssl/certs/ca-certificates.crt"
        self.assertIn("BEGIN CERTIFICATE", self.engine.run(*run, "--network=none", "--entrypoint=cat", IMAGE, bundle).stdout)
        certs = Path(self.folder, "s3-certs")
        self.engine.run(f"{harness.TOP}/deploy/certs", "--out", str(certs), "s3")
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(certs / "s3.crt", certs / "s3.key")
        with S3() as s3, serve(s3.proxy, tls) as https:
            for endpoint, mounts, expected in (
                (s3.endpoint, [], "the bucket does not exist"),
                (https, [], "AWS_CA_BUNDLE"),
                (https, [f"--volume={certs}/ca.crt:{bundle}:ro"], "the bucket does not exist"),
            ):
                environment = s3.environment(AWS_ENDPOINT_URL=endpoint)
                variables = [f"--env={name}={value}" for name, value in environment.items() if name.startswith("AWS_")]
                done = self.engine.run(*run, "--network=host", *mounts, *variables, "--env=no_proxy=*", "--entrypoint=kvctl",
                                       IMAGE, "backup", "list", "s3://missing/db", check=False)
                self.assertIn(expected, done.stderr)

    def test_a_recreated_container_opens_its_volume(self):
        name = f"{IMAGE}-recreated"
        self.addCleanup(self.engine.run, "docker", "volume", "rm", name)
        self.addCleanup(self.engine.run, "docker", "rm", "--force", name, check=False)
        for command, reply in ((["set", "k", "kept"], "OK"), (["get", "k"], "kept")):
            self.engine.run("docker", "run", "--detach", "--network=none", "--name", name, f"--volume={name}:/data", IMAGE, "--insecure")
            harness.wait_until("the node is ready", lambda: "ready:" in self.engine.run("docker", "logs", name).stderr, 60, 0.3)
            self.assertIn(reply, self.engine.run("docker", "exec", name, "kvctl", "--timeout", "30s", *command).stdout)
            self.engine.run("docker", "rm", "--force", name)

    def test_the_development_image_replaces_that_of_redis(self):
        project = Path(self.folder, DEV_IMAGE)
        project.mkdir()
        (project / "compose.yml").write_text(read("tests/deploy/redis-compose.yml").replace("image: redis", f"image: {DEV_IMAGE}"))
        (project / "redis.conf").write_text("bind 0.0.0.0\ndir /data\nappendonly yes\nrequirepass in-the-file\n")
        passwords = {"file": "in-the-file", "shell": "from-the-shell"}

        def compose(*words):
            return self.engine.run(self.compose_path, *words, cwd=project).stdout.strip()

        def up():
            try:
                compose("up", "--detach", "--wait")
            except AssertionError:
                print(compose("logs", "--no-color", "--tail", "10"))
                raise

        def call(service, *command, has_password=True):
            password = ["-a", passwords[service]] if has_password and service in passwords else []
            return compose("exec", "-T", "plain", "redis-cli", "-h", service, *password, *command)

        self.addCleanup(compose, "down", "--volumes")
        up()
        services = compose("config", "--services").split()
        for service in services:
            self.assertEqual("OK", call(service, "set", "k", service))
        for service in passwords:
            self.assertIn("NOAUTH", call(service, "get", "k", has_password=False))
        self.assertEqual("PONG", compose("exec", "-T", "file", "redis-cli", "ping"))
        self.assertIn(str(100 << 20), call("flags", "config", "get", "maxmemory"))
        with Client(int(compose("port", "plain", "6379").rpartition(":")[2]), 20) as client:
            self.assertEqual(b"plain", client.call("GET", "k"))
        for service, user in (("plain", 999), ("bind-mount", 999), ("non-root", 1234)):
            self.assertIn(f"Uid:\t{user}\t", compose("exec", "-T", service, "cat", "/proc/1/status"))

        compose("stop")
        self.assertEqual(["0"] * len(services), compose("ps", "--all", "--format", "{{.ExitCode}}").split())
        compose("down")
        up()
        self.assertEqual(services, [call(service, "get", "k") for service in services])

    # ---- the launchers of Redis ----

    def docker(self, *words):
        return self.engine.run("docker", *map(str, words)).stdout.strip()

    def network(self):
        """Its published ports are on loopback."""
        name = f"{DEV_IMAGE}-{harness.free_port()}"
        self.docker("network", "create", "--opt", "com.docker.network.bridge.host_binding_ipv4=127.0.0.1", name)
        self.addCleanup(self.docker, "network", "rm", name)
        return name

    def volume(self, owner=0):
        path = Path(harness.work_directory())
        os.chown(path, owner, owner)
        return path

    @contextlib.contextmanager
    def dev(self, volume, *options, command=()):
        """Runs the development image until a clean stop. Gives a client from outside, and the server's user."""
        port = harness.free_port()
        name = self.docker("run", "--detach", "--network", self.network(), "--publish", f"127.0.0.1:{port}:6379",
                           "--volume", f"{volume}:/data", *options, DEV_IMAGE, *command)

        def log():
            done = self.engine.run("docker", "logs", name)
            return done.stdout + done.stderr

        def is_ready():
            self.assertEqual("true", self.docker("inspect", "--format", "{{.State.Running}}", name), log())
            return "Ready to accept connections" in log()

        try:
            harness.wait_until("the server is ready", is_ready, 60, 0.2)
            processes = [line.split() for line in self.docker("top", name, "-o", "pid,uid,comm").splitlines()]
            with Client(port, 20) as client:
                yield client, next(int(user) for _, user, program in processes if program == "redis-server")
            self.docker("stop", name)
            self.assertEqual("0", self.docker("inspect", "--format", "{{.State.ExitCode}}", name), log())
        finally:
            self.docker("rm", "--force", "--volumes", name)

    def test_testcontainers_for_go(self):
        folder = Path(self.folder, "testcontainers")
        shutil.copytree(os.path.join(harness.TOP, "tests", "deploy", "testcontainers"), folder)
        self.engine.run(tools.program(*GO), "build", "-mod=readonly", "-o", "driver", ".", cwd=folder, seconds=900, environment={
            "GOFLAGS": "-modcacherw", "CGO_ENABLED": "0", "GOMODCACHE": os.path.join(harness.TOP, "build", "compat", "go-modules")})
        (folder / "redis.conf").write_text('maxmemory 64mb\nrename-command FLUSHALL ""\n')
        # On an engine without the default network, it creates this one, whose bridge would outlive the engine.
        if self.engine.process:
            self.addCleanup(self.engine.run, "docker", "network", "rm", "reaper_default", check=False)
        # Its reaper is an image from a registry.
        done = self.engine.run(str(folder / "driver"), DEV_IMAGE, self.network(), str(folder / "redis.conf"), seconds=300,
                               environment={"TESTCONTAINERS_RYUK_DISABLED": "true", "TESTCONTAINERS_HOST_OVERRIDE": "localhost"})
        self.assertEqual(["port 6379", "save 10 1", "loglevel verbose", f"maxmemory {64 << 20}", "tls-port 6379"],
                         done.stdout.splitlines())

    def test_a_volume_with_an_fs_group(self):
        """Before each start, the kubelet gives all files to that group, with write access."""
        volume = self.volume()
        for starts in (1, 2, 3):
            self.engine.run("sh", "-c", "chgrp -R 2000 . && chmod -R g+rw . && find . -type d -exec chmod g+xs {} +", cwd=volume)
            with self.dev(volume, "--user", "1001:1001", "--group-add", 2000, "--cap-drop", "ALL", "--read-only") as (client, user):
                self.assertEqual((starts, 1001, "OK"), (client.call("INCR", "starts"), user, client.call("SAVE")))

    def test_the_command_changes_to_a_shell_and_back(self):
        volume, shell = self.volume(), ("sh", "-c", "redis-server --appendonly yes")
        for starts, command in enumerate((shell[2].split(), shell, shell[2].split()), 1):
            with self.dev(volume, command=command) as (client, user):
                self.assertEqual((starts, REDIS_USER, "OK"), (client.call("INCR", "starts"), user, client.call("SAVE")))

    def test_passwords_in_the_environment(self):
        for variable, command in (("REDIS_ARGS=--requirepass secret", ("redis-stack-server",)), ("REDIS_PASSWORD=secret", ()),
                                  ("REDIS_PASSWORD=secret", ("sh", "-c", "redis-server"))):
            with self.subTest(variable), self.dev(self.volume(), "--env", variable, command=command) as (client, _):
                self.assertRaisesRegex(ReplyError, "NOAUTH", client.call, "SET", "a", 1)
                self.assertEqual(["OK"] * 3, client.pipeline([("AUTH", "secret"), ("SET", "a", 1), ("SAVE",)]))

    def test_a_mounted_project_keeps_its_owner(self):
        volume = self.volume(1234)
        (volume / "Makefile").write_text("")
        with self.dev(volume) as (client, user):
            self.assertEqual((1234, "OK"), (user, client.call("SAVE")))
        self.assertEqual((1234, 0), (volume.stat().st_uid, (volume / "Makefile").stat().st_uid))

    def test_the_switch_from_a_volume_of_redis_and_back(self):
        for flags in (("--save", "60", "1"), ("--appendonly", "yes")):
            with self.subTest(flags):
                volume = self.volume()
                with Redis("7.4", ("--dir", volume, *flags)) as redis, Client(redis.port, 20) as client:
                    client.pipeline([("SET", "starts", 10), ("HSET", "user", "name", "Ann"), ("SAVE",), ("INCR", "starts")])
                    redis.process.terminate()
                    redis.process.wait(30)
                self.engine.run("chown", "-R", f"{REDIS_USER}:{REDIS_USER}", str(volume))
                for starts in (12, 13):
                    with self.dev(volume, command=(*flags, "--rename-command", "CONFIG", "")) as (client, _):
                        self.assertEqual([starts, b"Ann", "OK"],
                                         client.pipeline([("INCR", "starts"), ("HGET", "user", "name"), ("SAVE",)]))
                with Redis("7.4", ("--dir", volume)) as redis, Client(redis.port, 20) as client:
                    self.assertEqual(b"13", client.call("GET", "starts"))

    # ---- compose ----

    def test_the_backup_profile(self):
        settings = dict.fromkeys(("FLASHKV_ARCHIVE", "FLASHKV_KEEP", "FLASHKV_RECIPIENT"), "")
        config = json.loads(self.compose("--profile", "backup", "config", "--format", "json", **settings))
        self.assertEqual("backup stream file:///data/archive --keep 7d".split(), config["services"]["backup"]["command"])
        identity, settings["FLASHKV_RECIPIENT"] = archived.make_key(self.folder)
        start, show = (line.split()[4:] for line in pages.commands("Backups with Compose"))
        self.up()
        self.addCleanup(self.compose, "rm", "--stop", "--force", "--volumes", "backup")
        self.compose(*(word.replace("--build", "--no-build") for word in start), **settings)
        harness.wait_until("the archive is current", lambda: archived.CURRENT in self.compose("logs", "backup"), 90, 0.3)
        self.compose("exec", "-T", *show[1:])
        for service in ("node1", "backup"):
            self.compose("exec", "-T", service, "mktemp")
        self.compose("exec", "-T", "backup", "kvctl", "set", "k", "archived")
        self.compose("stop", "backup")
        self.engine.run("docker", "cp", f"{IMAGE}-backup-1:/data/archive", self.folder)
        self.assertEqual(b"archived", archived.read_key(os.path.join(self.folder, "archive"), "k", identity))

    def test_the_shards_service(self):
        self.up()
        self.addCleanup(self.compose, "down", "--volumes")  # The other tests expect one shard.
        keys = [f"sharded:{number}" for number in range(30)]
        with self.client("node1") as client:
            harness.wait_until("the keys are written", lambda: all(client.call("SET", key, key) for key in keys))
        self.compose("run", "--rm", "-T", "shards")
        with self.client("node2") as client:
            shards = json.loads(client.call("KV.SHARD", "LIST"))["shards"]
            self.assertEqual(3, sum(any(row["database"] == 0 for row in shard["slots"]) for shard in shards))
            self.assertEqual(keys, harness.wait_until("the keys are read", lambda: [client.call("GET", key).decode() for key in keys]))

    def test_the_commands_of_the_page(self):
        for command in pages.commands("Containers"):
            rest = re.fullmatch(
                r"docker compose -f deploy/docker-compose\.yml (.*)", command
            ).group(1)
            if "monitoring" in rest:  # Its images are other people's.
                self.assertIn("grafana", self.compose(*rest.split()[:2], "config"))
            elif rest.startswith("exec"):
                told = self.compose("exec", "-T", *rest.split()[1:])
                self.assertEqual(
                    3, len(re.findall(r"^node\d .* ok *$", told, re.MULTILINE)), told
                )
            else:
                self.compose(*rest.replace("--build", "--no-build").split())

    def test_clients_find_the_leader_from_either_side(self):
        self.up()
        outside = {("127.0.0.1", self.ports[name, 6379]) for name in NODES}
        with self.client("node2") as client:
            host, port = client.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster")
            self.assertIn((host.decode(), int(port)), outside)
        with self.client("node3", 6380) as client:
            # A follower is healthy with the leader alone, and may meet the other one later.
            harness.wait_until("it names all nodes", lambda: len(client.call("CLUSTER", "SLOTS")[0][2:]) == len(NODES))
            slots = client.call("CLUSTER", "SLOTS")[0][2:]
            self.assertEqual(
                {("127.0.0.1", self.ports[name, 6380]) for name in NODES},
                {(slot[0].decode(), slot[1]) for slot in slots},
            )
        told = self.engine.run(
            "docker",
            "run",
            "--rm",
            f"--network={IMAGE}_default",
            "--entrypoint=kvctl",
            IMAGE,
            "--nodes",
            "node2:6379",
            "leader",
        ).stdout
        self.assertRegex(told, r"^(node\d) \1:6379\n$")
        # These ask every node.
        self.compose("exec", "-T", "node1", "kvctl", "disk")
        self.compose("exec", "-T", "node1", "kvctl", "backup", "save", "/data/backup")

    def test_data_survive(self):
        self.up()
        with self.client("node1") as client:
            self.assertEqual("OK", client.call("SET", "k", "kept"))
        steps = [
            ("kill", ["kill"], ["up", "--detach", "--wait", "--no-build"]),
            ("down", ["down"], ["up", "--detach", "--wait", "--no-build"]),
        ]
        for name, *commands in steps:
            with self.subTest(name):
                for command in commands:
                    self.compose(*command)
                with self.client("node3") as client:
                    self.assertEqual(b"kept", client.call("GET", "k"))

    def replace(self, lost, other, steps=None):
        """Types the documented commands with these nodes for node2 and node3."""
        names = {"node2": lost, "node3": other}
        for command in pages.commands("Replacing a lost volume")[:steps]:
            command = re.sub(r"node[23]", lambda match: names[match.group()], command)
            variables, compose, rest = command.partition("docker compose -f deploy/docker-compose.yml ")
            if compose:
                words = rest.replace("exec", "exec -T").replace("up ", "up --no-build ").split()
                self.compose(*words, **dict(pair.split("=") for pair in variables.split()))
            else:
                self.engine.run(*command.replace("flashkv_", f"{IMAGE}_").split())

    def voters(self, name):
        with self.client(name) as client:
            return {row[0].decode(): row[1] for row in client.call("KV.MEMBER", "LIST") if row[4] == b"voter"}

    def test_each_node_is_replaced_after_losing_its_volume(self):
        self.up()
        with self.client("node1") as client:
            self.assertEqual("OK", client.call("SET", "k", "outlives all volumes"))
        before = self.voters("node1")
        for lost, other in zip(NODES, NODES[1:] + NODES[:1]):
            if lost == "node2":  # It was started with an empty volume before anybody noticed.
                self.compose("rm", "--stop", "--force", lost)
                self.engine.run("docker", "volume", "rm", f"{IMAGE}_{lost}")
                self.compose("up", "--detach", "--no-build", lost)
            if lost == "node3":  # A first attempt is interrupted.
                self.replace(lost, other, steps=3)
            self.replace(lost, other)
            harness.wait_until(
                f"the new {lost} votes", lambda lost=lost, other=other: self.voters(other).get(lost) not in (None, before[lost]), 60
            )
        after = self.voters("node1")
        self.assertEqual(set(NODES), after.keys())
        # First the containers that have FLASHKV_JOIN restart; then `up` makes new ones without it.
        self.compose("restart")
        self.up()
        for name in NODES:
            with self.client(name) as client:
                self.assertEqual(b"outlives all volumes", client.call("GET", "k"))
            self.assertEqual(after, self.voters(name))

    def test_nodes_come_back_with_the_engine(self):
        if self.engine.process is None:
            self.skipTest("the engine is not this test's own")
        self.up()
        with self.client("node1") as client:
            self.assertEqual("OK", client.call("SET", "k", "after a reboot"))
        self.engine.stop()
        self.engine.start()

        def answer():
            try:
                with self.client("node2") as client:
                    return client.call("GET", "k")
            except (harness.Lost, harness.Unsent, harness.ReplyError):
                return None

        self.assertEqual(
            b"after a reboot", harness.wait_until("it answers again", answer, 60)
        )


if __name__ == "__main__":
    tools.fetch(*COMPOSE)
    tools.fetch(*GO)
    harness.main()
