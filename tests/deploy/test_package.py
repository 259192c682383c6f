#!/usr/bin/env python3
"""deploy/package: its packages are installed, used, upgraded and removed as docs/operating/install.md says."""

import glob
import os
import pathlib
import re
import shlex
import shutil
import string
import subprocess
import sys
import tarfile
import unittest

sys.path.insert(
    0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster")
)

import archived
import harness
import pages
from harness import Client, wait_until
from root import Root, Systemd

OLDER = "0.1.9"
UNIT = "/etc/systemd/system/multi-user.target.wants/kvnode.service"
BACKUP_UNIT = UNIT.replace("kvnode", "flashkv-backup")
DATA = "/var/lib/flashkv"


def run(*command, seconds=500, **more):
    done = subprocess.run(
        command, capture_output=True, text=True, check=False, timeout=seconds, **more
    )
    if done.returncode != 0:
        raise AssertionError(f"{command}: {done.stdout[-3000:]}{done.stderr[-3000:]}")
    return done.stdout


class Packages(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        if not shutil.which("dh"):
            raise unittest.SkipTest("debhelper is not installed, or this is no Debian")
        cls.folder = harness.work_directory()
        cls.packages = os.path.join(cls.folder, "packages")
        command = next(
            line
            for line in pages.commands("Debian packages")
            if "deploy/package" in line
        )
        words = shlex.split(
            command.replace(" packages", " " + shlex.quote(cls.packages))
        )
        # The optimizer takes most of the time, and changes nothing of what is tested here.
        options = {} if harness.LONG else {"DEB_BUILD_OPTIONS": "noopt"}
        cls.output = run(
            *words, seconds=2400, cwd=harness.TOP, env=harness.clean_environment(options)
        )

    @classmethod
    def tearDownClass(cls):
        shutil.rmtree(cls.folder, ignore_errors=True)

    def package(self, name):
        (path,) = glob.glob(os.path.join(self.packages, name + "_*.deb"))
        return path

    def root(self, *names, is_new=False):
        """A root with these packages in the folder `packages`."""
        root = Root(harness.work_directory(), is_new)
        self.addCleanup(root.close)
        os.makedirs(root.path + "/tmp/packages")
        for name in names:
            shutil.copy(self.package(name), root.path + "/tmp/packages/")
        return root

    def test_every_file_that_is_made_is_named(self):
        made = sorted(
            os.path.join(self.packages, name) for name in os.listdir(self.packages)
        )
        self.assertEqual(made, sorted(self.output.split()))
        names = {
            os.path.basename(path).split("_")[0]
            for path in made
            if path.endswith(".deb")
        }
        self.assertEqual(
            {"flashkv", "flashkv-client", "libkvclient1", "libkvclient-dev"}, names
        )

    def test_the_symbols_match_the_program(self):
        (symbols,) = glob.glob(self.packages + "/flashkv-dbgsym_*.ddeb")
        run("dpkg-deb", "-x", self.package("flashkv"), self.folder + "/unpacked")
        build_id = run("readelf", "-n", self.folder + "/unpacked/usr/bin/kvnode").split("Build ID:")[1].split()[0]
        self.assertIn(f"{build_id[:2]}/{build_id[2:]}.debug", run("dpkg-deb", "-c", symbols))

    def test_the_programs_come_from_the_compiler_on_the_path_and_do_not_refer_to_it(self):
        folder = self.folder + "/compiled"
        version = run("cc", "-dumpversion").strip()
        for name in ("flashkv", "flashkv-client", "libkvclient1"):
            (symbols,) = glob.glob(f"{self.packages}/{name}-dbgsym_*.ddeb")
            for package in (self.package(name), symbols):
                run("dpkg-deb", "-x", package, folder)
        for pattern in ("bin/kvnode", "bin/kvctl", "bin/kvbench", "lib/*/libkvclient.so.1"):
            (program,) = glob.glob(f"{folder}/usr/{pattern}")
            self.assertNotRegex(run("readelf", "--dynamic", program), "RPATH|RUNPATH")
            build_id = run("readelf", "-n", program).split("Build ID:")[1].split()[0]
            self.assertIn(f" {version}", run("readelf", "-p", ".comment", f"{folder}/usr/lib/debug/.build-id/{build_id[:2]}/{build_id[2:]}.debug"))

    def test_lintian_finds_no_error(self):
        if not shutil.which("lintian"):
            self.skipTest("lintian is not installed")
        run(
            "lintian",
            "--allow-root",
            "--fail-on",
            "error,warning",
            *glob.glob(self.packages + "/*.deb"),
        )

    def test_libstemmer_is_built_in_and_credited(self):
        package = self.package("flashkv")
        self.assertNotIn("stemmer", run("dpkg-deb", "--field", package, "Depends"))
        self.assertIn("snowball (= 2.2.0", run("dpkg-deb", "--field", package, "Built-Using"))
        self.assertIn("/copyright.libstemmer", run("dpkg-deb", "--contents", package))
        self.assertNotIn("sb_stemmer", run("nm", f"{harness.BIN}/kvctl"), "flashkv-client does not credit it")

    def test_libraft_is_built_in_and_credited(self):
        package = self.package("flashkv")
        self.assertNotIn("raft", run("dpkg-deb", "--field", package, "Depends"))
        self.assertIn("raft (= 0.22.1", run("dpkg-deb", "--field", package, "Built-Using"))
        self.assertIn("/copyright.libraft", run("dpkg-deb", "--contents", package))
        self.assertEqual([], re.findall(r" (?:raft|lua)_\w+", run("nm", f"{harness.BIN}/kvctl")), "flashkv-client credits neither")

    def test_the_link_named_redis_server_is_outside_the_path(self):
        root = self.root("flashkv")
        root.run("apt-get install ./packages/*.deb")
        link = "/usr/libexec/flashkv/redis-server"
        self.assertEqual([link], root.run("dpkg -L flashkv | grep '/redis-server$'").split())
        self.assertIn("Redis server v=", root.run(f"{link} --version"))

    def test_the_archive_makes_itself_without_git(self):
        (archive,) = glob.glob(self.packages + "/flashkv-*.tar.gz")
        with tarfile.open(archive) as file:
            file.extractall(self.folder)
        again = os.path.join(self.folder, "again")
        source = os.path.join(self.folder, os.path.basename(archive)[: -len(".tar.gz")])
        script = os.path.join(source, "deploy", "package")
        # What a run has left among the sources is none of them.
        run(script, "--source", "--out", "packages", cwd=source)
        run(script, "--source", "--out", "again", cwd=self.folder)
        run("cmp", archive, os.path.join(again, os.path.basename(archive)))

    # ---- the life of a node ----------------------------------------------------------------------------

    def make_older(self, root):
        """The package flashkv as an earlier release would have it, in place of the new one."""
        folder = os.path.join(root.folder, "older")
        run("dpkg-deb", "--raw-extract", self.package("flashkv"), folder)
        os.remove(folder + "/DEBIAN/prerm")  # Releases up to 0.3 have none.
        run(
            "sed", "-i", f"s/^Version: .*/Version: {OLDER}/", folder + "/DEBIAN/control"
        )
        name = os.path.basename(self.package("flashkv"))
        run("dpkg-deb", "--build", "-z1", folder, f"{root.path}/tmp/packages/{name}")

    def start_unit(self, root, name):
        """What systemd does with the unit, as far as a test can. Returns the process and its log."""
        (path,) = re.findall(
            rf"^.*/{name}\.service$", root.run("dpkg -L flashkv"), re.MULTILINE
        )
        unit = dict(re.findall(r"^(\w+)=(.*)$", root.read(path), re.MULTILINE))
        state = "/var/lib/" + unit["StateDirectory"]
        root.run(
            f"install -d -m {unit['StateDirectoryMode']} -o {unit['User']} -g {unit['Group']} {state}"
        )
        user = f"--userspec={unit['User']}:{unit['Group']}"
        log = os.path.join(self.folder, f"{name}.log")
        settings = root.read(unit["EnvironmentFile"]) if "EnvironmentFile" in unit else ""
        variables = dict(re.findall(r"^(\w+)=(.*)$", settings, re.MULTILINE))
        words = shlex.split(string.Template(unit["ExecStart"]).substitute(variables))
        return harness.spawn(["chroot", user, root.path, *words], log, harness.clean_environment(variables)), log

    def start_archiver(self, root, address):
        path = "/etc/flashkv/backup.env"
        self.assertEqual("600 root\n", root.run(f"stat -c '%a %U' {path}"))
        self.assertFalse(root.exists(BACKUP_UNIT))
        root.write(path, root.read(path) + f"KVCTL_NODES={address}\nKVCTL_CACERT=/srv/ca.crt\n")
        root.run(pages.commands("The backup service")[-1].replace(" --now", ""))
        self.assertTrue(root.exists(BACKUP_UNIT))
        process, log = self.start_unit(root, "flashkv-backup")
        wait_until(f"{log} reports a current archive", lambda: archived.CURRENT in pathlib.Path(log).read_text("utf-8"), 60)
        return process

    def start(self, root, port):
        process, log = self.start_unit(root, "kvnode")

        def answers():
            if process.poll() is not None:
                with open(log, encoding="utf-8") as file:
                    self.fail(file.read())
            with Client(port) as client:
                return client.call("GET", "none") is None

        wait_until("the node serves", answers)
        return process

    def stop(self, process):
        process.terminate()
        self.assertEqual(harness.EXIT_CLEAN, process.wait(20))

    def test_a_node_is_installed_upgraded_removed_and_purged(self):
        is_new = harness.LONG and shutil.which("mmdebstrap") is not None
        root = self.root("flashkv-client", is_new=is_new)
        self.make_older(root)
        shown = pages.commands("Debian packages")
        install = next(line for line in shown if line.startswith("apt-get install"))
        enable = next(line for line in shown if line.startswith("systemctl"))
        root.run(install)
        self.assertFalse(root.exists(UNIT), "nothing starts before it is configured")
        port = harness.free_port()
        conf = root.read("/etc/flashkv/kvnode.conf") + (
            f"name = mine\nclient = 127.0.0.1:{port}\n"
            f"peer = 127.0.0.1:{harness.free_port()}\nhttp = 127.0.0.1:{harness.free_port()}\n"
        )
        root.run("flashkv-certs --out /srv mine")
        root.run("chgrp flashkv /srv/mine.key && chmod 640 /srv/mine.key")
        secure = f"127.0.0.1:{harness.free_port()}"
        conf += f"tls-client = {secure}\ntls-cert-file = /srv/mine.crt\ntls-key-file = /srv/mine.key\n"
        root.write("/etc/flashkv/kvnode.conf", conf)
        root.run(enable.replace(" --now", ""))  # Nothing is there that could start it.
        self.assertTrue(root.exists(UNIT))

        node = self.start(root, port)
        archiver = self.start_archiver(root, secure)
        root.run(f"kvctl --nodes {secure} --cacert /srv/ca.crt set greeting hello")
        self.stop(archiver)
        self.stop(node)
        shutil.copy(self.package("flashkv"), root.path + "/tmp/packages/")
        root.run(install)
        self.assertNotIn(OLDER, root.run("dpkg-query -W flashkv"))
        self.assertEqual(conf, root.read("/etc/flashkv/kvnode.conf"))
        node = self.start(root, port)
        self.assertEqual(
            "hello\n",
            root.run(f"kvctl --nodes 127.0.0.1:{port} get greeting --raw; echo"),
        )
        self.stop(node)

        root.run("apt-get remove flashkv")
        self.assertFalse(root.exists("/usr/bin/kvnode"))
        self.assertTrue(root.exists(DATA + "/IDENTITY") or os.listdir(root.path + DATA))
        self.assertEqual(conf, root.read("/etc/flashkv/kvnode.conf"))
        root.run("apt-get purge flashkv")
        for path in (DATA, "/etc/flashkv", UNIT, BACKUP_UNIT):
            self.assertFalse(root.exists(path), path)
        self.assertEqual(b"hello", archived.read_key(root.path + "/var/lib/flashkv-backup", "greeting"))

    def test_under_systemd_an_upgrade_restarts_what_runs_and_a_removal_stops_it(self):
        root = self.root("flashkv-client")
        self.make_older(root)
        root.run("apt-get install ./packages/*.deb")
        shutil.copy(self.package("flashkv"), root.path + "/tmp/new.deb")
        root.run("cd /etc/flashkv && openssl rand -hex 32 >master.key && chgrp flashkv master.key && chmod 640 master.key"
                 " && echo encryption-key-file = $PWD/master.key >>kvnode.conf && echo OPTIONS=--plaintext >>backup.env")
        systemd = self.enterContext(Systemd(root))
        node, archiver = "kvnode", "flashkv-backup"

        def times(name):
            return [int(systemd.show(unit, f"{name}TimestampMonotonic")) for unit in (archiver, node)]

        def states():
            return [systemd.show(unit, "ActiveState") for unit in (archiver, node)]

        def write(value):
            wait_until("the node serves", lambda: systemd.run(f"kvctl set greeting {value} || true"), 60)

        systemd.run(f"systemctl enable --now {node}")
        write("hello")
        self.assertTrue(root.exists(DATA + "/keyring"))
        systemd.run(f"systemctl enable --now {archiver}")
        wait_until("the archive is current", lambda: archived.CURRENT in systemd.log(), 60)
        before = times("ActiveEnter")
        systemd.run("dpkg -i /tmp/new.deb")
        self.assertEqual(["active", "active"], states())
        self.assertGreater(times("ActiveExit")[0], max(before))
        self.assertLessEqual(times("InactiveEnter")[0], times("ActiveExit")[1], "the archiver stops first")
        self.assertGreater(times("ActiveEnter")[1], times("ActiveExit")[1])
        self.assertGreater(times("ActiveEnter")[0], times("ActiveEnter")[1], "the archiver starts last")

        systemd.run(f"systemctl stop {archiver} && dpkg -i /tmp/new.deb")
        self.assertEqual(["inactive", "active"], states())
        systemd.run(f"systemctl stop {node} && dpkg -i /tmp/new.deb")
        self.assertEqual(["inactive", "inactive"], states())

        systemd.run(f"systemctl start {node}")
        write("again")
        count = systemd.log().count(archived.CURRENT)
        systemd.run(f"systemctl start {archiver}")
        wait_until("the archive is current", lambda: systemd.log().count(archived.CURRENT) > count, 60)
        write("last")
        systemd.run("dpkg --remove flashkv")
        self.assertEqual(["inactive", "inactive"], states())
        self.assertEqual(b"last", archived.read_key(root.path + "/var/lib/flashkv-backup", "greeting"))

    # ---- the other packages ----------------------------------------------------------------------------

    def test_programs_are_compiled_with_the_library_of_the_packages(self):
        root = self.root("libkvclient1", "libkvclient-dev", "flashkv-client")
        root.run("apt-get install ./packages/*.deb")
        root.run("cp /usr/share/doc/libkvclient-dev/examples/counter.c .")
        (command,) = pages.commands("With pkg-config")
        root.run(command)
        self.assertIn("libkvclient.so.1 => /", root.run("ldd counter"))
        # Debian's own compiler and linker are older than those that built the library.
        root.run("PATH=/usr/bin cc -std=gnu99 -static counter.c $(pkg-config --static --cflags --libs kvclient) -o whole")
        # A program of version 0.1.
        root.run("cc counter.c -l:libkvclient.so.0 -o counter")
        self.assertIn("libkvclient.so.0 => /", root.run("ldd counter"))
        project = "cmake_minimum_required(VERSION 3.16)\nproject(mine C)\nadd_executable(program counter.c)\n"
        root.write("/tmp/CMakeLists.txt", project + pages.cmake("With find_package"))
        root.run("cmake -B build && cmake --build build")
        self.check_completion(root)

    def check_completion(self, root):
        """Both shells ask kvctl; what they would show is printed here."""
        root.write(
            "/tmp/complete.bash",
            "source /usr/share/bash-completion/bash_completion\n"
            "source /usr/share/bash-completion/completions/kvctl\n"
            "COMP_WORDS=(kvctl member re) COMP_CWORD=2 COMP_LINE='kvctl member re' COMP_POINT=15\n"
            '_kvctl kvctl re member; echo "${COMPREPLY[@]}"\n',
        )
        self.assertEqual("remove replace\n", root.run("bash complete.bash"))
        root.write(
            "/tmp/complete.zsh",
            "compadd() { print -- ${(P)2} }\n"
            "words=(kvctl member re) CURRENT=3\n"
            "source /usr/share/zsh/vendor-completions/_kvctl\n",
        )
        self.assertEqual("remove replace\n", root.run("zsh -f complete.zsh"))


class DebiansRedisUnit(unittest.TestCase):
    """The programs under test replace Debian's redis-server, as docs/reference/redis-server.md says."""

    def test_it_serves_saves_and_restarts_with_the_data_of_redis(self):
        root = Root(harness.work_directory())
        self.addCleanup(root.close)
        if not root.exists("/lib/systemd/system/redis-server.service"):
            root.run("apt-get install redis-server")
        # The unit may load only Debian's libraries, but ld.so.conf may prefer those of another compiler.
        root.run("ldconfig -X -f /dev/null")
        for program in ("kvnode", "kvctl"):
            shutil.copy(os.path.join(harness.BIN, program), root.path + "/usr/bin/")
        root.run("cd /etc/redis && echo 'user app on >secret' >users.acl && chown redis: users.acl"
                 " && echo aclfile $PWD/users.acl >>redis.conf && rm -rf /var/lib/redis/*")
        systemd = self.enterContext(Systemd(root))

        def ask(command):
            return systemd.run(f"redis-cli {command}").strip()

        systemd.run("systemctl start redis-server && redis-cli set starts 1")
        systemd.run(pages.commands("Debian's service", "../reference/redis-server")[0])
        self.assertIn("flashkv", ask("info server"))
        self.assertEqual("2", ask("incr starts"))
        self.assertIn("Seccomp:\t2", systemd.run(f"cat /proc/{systemd.show('redis-server', 'MainPID')}/status"))
        self.assertIn("WRONGPASS", ask("auth app wrong"))
        self.assertEqual(["OK", "OK"], [ask("acl setuser other"), ask("acl save")])
        self.assertIn("user other", root.read("/etc/redis/users.acl"))

        ask("set marker written-by-bgsave")
        self.assertEqual("Background saving started", ask("bgsave"))
        wait_until("the save has ended", lambda: "rdb_bgsave_in_progress:0" in ask("info persistence"), 60, 0.2)
        self.assertIn("rdb_last_bgsave_status:ok", ask("info persistence"))
        systemd.run("grep -q written-by-bgsave /var/lib/redis/dump.rdb")
        self.assertEqual("0", systemd.show("redis-server", "NRestarts"))
        systemd.run("systemctl restart redis-server")
        self.assertEqual("3", ask("incr starts"))
        systemd.run("systemctl stop redis-server")
        self.assertEqual("success", systemd.show("redis-server", "Result"))


if __name__ == "__main__":
    harness.main()
