"""root.py - a throwaway root file system, to install packages in as an administrator does.

Usually it is this machine as it is, with an overlay that takes all changes; with --long a new Debian, in which nothing
is installed but what every Debian has.
"""

import ctypes
import glob
import os
import shutil
import stat
import subprocess
import sys
import unittest

sys.path.insert(
    0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster")
)

import cgroup
import harness

CLONE_NEWNS = 0x00020000
# Nobody is there to answer; and pages of manuals need no index here.
APT = 'APT::Get::Assume-Yes "true"; APT::Install-Recommends "false"; Acquire::Languages "none";\n'


def _release():
    with open("/etc/os-release", encoding="utf-8") as file:
        fields = dict(line.strip().partition("=")[::2] for line in file if "=" in line)
    return fields["VERSION_CODENAME"].strip('"')


class Root:
    """Its mounts are seen by this process and its children alone, and end with them."""

    def __init__(self, folder, is_new=False):
        if not harness.is_root():
            raise unittest.SkipTest("needs root to make a root file system")
        if ctypes.CDLL(None).unshare(CLONE_NEWNS) != 0 or not harness.run_quiet(
            "mount", "--make-rprivate", "/"
        ):
            raise unittest.SkipTest("mounts of one's own are not allowed here")
        self.folder = folder
        self.path = os.path.join(folder, "root")
        os.makedirs(self.path)
        if is_new:
            self._install_debian()
        else:
            self._overlay(folder)
        harness.run_quiet("mount", "-t", "proc", "proc", self.path + "/proc")
        # Devices of its own: what deletes this folder must not meet those of the machine.
        for name, minor in (("null", 3), ("zero", 5), ("urandom", 9)):
            node = f"{self.path}/dev/{name}"
            if not os.path.exists(node):
                os.mknod(node, 0o666 | stat.S_IFCHR, os.makedev(1, minor))
                os.chmod(node, 0o666)
        if not self.exists("/dev/fd"):
            os.symlink("/proc/self/fd", self.path + "/dev/fd")
        self.write("/etc/apt/apt.conf.d/99-test", APT)
        if is_new:
            self.run("apt-get update")

    def _overlay(self, folder):
        parts = [os.path.join(folder, name) for name in ("changes", "work")]
        for part in parts:
            os.makedirs(part)
        options = "lowerdir=/,upperdir={},workdir={}".format(*parts)
        if not harness.run_quiet(
            "mount", "-t", "overlay", "-o", options, "overlay", self.path
        ):
            raise unittest.SkipTest("this kernel mounts no overlay here")
        harness.run_quiet("rm", "-f", self.path + "/var/lib/man-db/auto-update")

    def _install_debian(self):
        sources = [
            path
            for pattern in (
                "sources.list",
                "sources.list.d/*.sources",
                "sources.list.d/*.list",
            )
            for path in glob.glob("/etc/apt/" + pattern)
            if os.path.getsize(path)
        ]
        pins = "mkdir -p $1/etc/apt/preferences.d && cp -r /etc/apt/preferences.d/. $1/etc/apt/preferences.d/"
        command = [
            "mmdebstrap",
            "--variant=apt",
            f"--setup-hook={pins}",
            _release(),
            self.path,
        ]
        done = subprocess.run(
            [*command, *sources],
            capture_output=True,
            text=True,
            check=False,
            timeout=900,
        )
        if done.returncode != 0:
            raise AssertionError(done.stderr[-3000:])

    def close(self):
        harness.run_quiet("umount", "--recursive", self.path)
        harness.run_quiet("umount", self.path + "/proc")
        if not os.path.ismount(self.path) and not os.path.ismount(self.path + "/proc"):
            shutil.rmtree(self.folder, ignore_errors=True)

    def write(self, path, text):
        with open(self.path + path, "w", encoding="utf-8") as file:
            file.write(text)

    def read(self, path):
        with open(self.path + path, encoding="utf-8") as file:
            return file.read()

    def exists(self, path):
        return os.path.lexists(self.path + path)

    def run(self, command):
        """Runs a line of a shell in /tmp; gives what it prints."""
        environment = {
            **harness.clean_environment(),
            "DEBIAN_FRONTEND": "noninteractive",
            "HOME": "/tmp",
        }
        done = subprocess.run(
            ["chroot", self.path, "sh", "-c", "cd /tmp && " + command],
            capture_output=True,
            text=True,
            check=False,
            timeout=300,
            env=environment,
        )
        if done.returncode != 0:
            raise AssertionError(
                f"{command}: {done.stdout[-3000:]}{done.stderr[-3000:]}"
            )
        return done.stdout


# Runs as the first process of new namespaces. The settings of the kernel are read-only.
BOOT = """
set -e
cd "$0"
mount -t proc proc proc
mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs tmpfs run
mount -t tmpfs -o mode=755 tmpfs dev
for name in null zero full random urandom tty; do cp -a /dev/$name dev/; done
mkdir dev/pts dev/shm
mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
ln -s pts/ptmx dev/ptmx
pivot_root . mnt
umount --lazy /mnt
exec env -i container=other /lib/systemd/systemd --unit=multi-user.target
"""


class Systemd:
    """A context manager that boots a Root in private namespaces, without any of the machine's services."""

    def __init__(self, root):
        self.root = root
        self.process = self.group = self.pid = None

    def __enter__(self):
        if not self.root.exists("/lib/systemd/systemd"):
            raise unittest.SkipTest("systemd cannot run here: it is not installed")
        self.root.run(
            "rm -rf /etc/systemd/system/* /lib/systemd/system/*.wants /lib/systemd/system-generators /usr/sbin/policy-rc.d"
            " && mkdir -p /mnt /etc/systemd/system/service.d"
        )
        self.root.write("/etc/systemd/system/service.d/log.conf", "[Service]\nStandardOutput=append:/var/log/units\n")
        try:
            self.group = cgroup.Tree(f"flashkv-systemd-{os.getpid()}", [""])
            self.boot()
        except (AssertionError, OSError) as error:
            self.__exit__()
            raise unittest.SkipTest(f"systemd cannot run here: {' '.join(str(error).split())[-300:]}") from None
        return self

    def boot(self):
        namespaces = ("--mount", "--pid", "--net", "--uts", "--ipc", "--cgroup", "--fork", "--kill-child")
        log = os.path.join(self.root.folder, "boot.log")
        self.process = harness.spawn([*self.group.prefix, "unshare", *namespaces, "sh", "-c", BOOT, self.root.path], log)

        def is_running():
            with open(log, encoding="utf-8") as file:
                assert self.process.poll() is None, file.read()
            with open(f"/proc/{self.process.pid}/task/{self.process.pid}/children", encoding="ascii") as file:
                self.pid = file.read().strip()
            # Until then, the process may still have the root directory of the machine.
            is_booted = self.pid and os.path.samefile(f"/proc/{self.pid}/exe", self.root.path + "/lib/systemd/systemd")
            return is_booted and self.run("systemctl is-active multi-user.target || true") == "active\n"

        harness.wait_until("systemd has booted", is_running, 60, 0.2)

    def __exit__(self, *_):
        if self.process:
            self.process.kill()
            self.process.wait()
        if self.group:
            self.group.close()

    def run(self, command):
        """Runs a line of a shell in the booted system; gives what it prints."""
        enter = ["nsenter", f"--target={self.pid}", "--mount", "--pid", "--net", "--root", "--wd"]
        done = subprocess.run([*enter, "sh", "-c", command], capture_output=True, text=True, check=False, timeout=300,
                              env=harness.clean_environment())
        assert done.returncode == 0, f"{command}: {done.stdout[-3000:]}{done.stderr[-3000:]}{self.log()[-3000:]}"
        return done.stdout

    def show(self, unit, name):
        return self.run(f"systemctl show --value --property {name} {unit}").strip()

    def log(self):
        """The output of all units."""
        return self.root.read("/var/log/units") if self.root.exists("/var/log/units") else ""
