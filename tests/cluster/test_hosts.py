#!/usr/bin/env python3
"""jepsen/run against machines that ssh reaches. Each is a private network with an sshd of its own, made here.

KV_SSHD names another sshd than the one that is installed."""

import os
import shutil
import subprocess
import unittest

import harness
import network

SSHD = os.environ.get("KV_SSHD") or shutil.which("sshd", path="/usr/sbin:/usr/bin")
PORT = 2222

# The server wants a user and a folder of its own, and no locked account: it gets them where only it sees them.
START = """
mount -t tmpfs tmpfs /run && mkdir -m 755 /run/sshd
{ grep -v ^sshd: /etc/passwd; echo sshd:x:65534:65534::/run/sshd:/usr/sbin/nologin; } >"$1/passwd.$2"
echo 'root:*:19000:0:99999:7:::' >"$1/shadow.$2"
mount --bind "$1/passwd.$2" /etc/passwd && mount --bind "$1/shadow.$2" /etc/shadow
exec "$3" -D -e -f "$1/sshd.conf" -o "ListenAddress=$2:$4"
"""


class Host:
    """What network.Network places."""

    host = None  # its address
    prefix = ()


class Hosts(unittest.TestCase):
    def setUp(self):
        if SSHD is None or shutil.which("go") is None:
            self.skipTest("needs sshd and Go")
        self.folder = harness.work_directory()
        for key in ("host", "user"):
            subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", f"{self.folder}/{key}"], check=True)
        with open(f"{self.folder}/sshd.conf", "w", encoding="ascii") as file:
            file.write(f"HostKey {self.folder}/host\nAuthorizedKeysFile {self.folder}/user.pub\nStrictModes no\n"
                       "UsePAM no\nPidFile none\nMaxStartups 100\nMaxSessions 100\n")
        with open(f"{self.folder}/ssh.conf", "w", encoding="ascii") as file:
            file.write(f"Host *\n  Port {PORT}\n  User root\n  IdentityFile {self.folder}/user\n  BatchMode yes\n"
                       "  StrictHostKeyChecking no\n  UserKnownHostsFile /dev/null\n  LogLevel ERROR\n")

    def start_host(self, net):
        host = Host()
        net.place(host)
        harness.spawn([*host.prefix, "unshare", "--mount", "sh", "-c", START, "sh", self.folder, host.host, SSHD, str(PORT)],
                      f"{self.folder}/sshd.log")
        return host.host

    def test_a_cluster_elsewhere_is_attacked(self):
        with network.Network() as net:
            hosts = [self.start_host(net) for _ in range(3)]
            ssh = ["ssh", "-F", f"{self.folder}/ssh.conf"]
            for host in hosts:
                harness.wait_until(f"{host} is reached", lambda host=host: harness.run_quiet(*ssh, host, "true"))
            done = subprocess.run(
                [f"{harness.TOP}/jepsen/run", "--programs", harness.BIN, "--nodes", ",".join(hosts), "--ssh", " ".join(ssh),
                 "--seconds", "25", "--seed", "5", "--workload", "register,bank", "--nemesis", "kill,partition,pause,member"],
                capture_output=True, text=True, timeout=200, check=False)
            self.assertEqual(0, done.returncode, done.stdout + done.stderr)
            self.assertIn("SKIPPED faults that cannot be made here: member\n", done.stdout)
            self.assertRegex(done.stdout.splitlines()[-1], "^no anomaly: 3 nodes, ")


if __name__ == "__main__":
    if shutil.which("go") and not network.is_entered():  # The private network reaches no module proxy.
        subprocess.run(["go", "mod", "download"], cwd=f"{harness.TOP}/jepsen", timeout=600, check=True)
    network.enter()
    harness.main()
