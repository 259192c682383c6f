"""redis_mode.py - runs kvnode through a link named redis-server."""

import os
import pathlib
import shutil
import socket
import subprocess
import tempfile
import unittest

import harness
from harness import Client, free_port, wait_until

READY = "Ready to accept connections"
NOBODY = 65534


class UnixClient(Client):
    def __init__(self, path, timeout=20.0):
        self.timeout = timeout
        self.buffer = bytearray()
        self.socket = socket.socket(socket.AF_UNIX)
        self.socket.settimeout(timeout)
        self.socket.connect(str(path))


class Server:
    def __init__(self, process, port, log):
        self.process, self.port, self.log = process, port, log

    def wait(self):
        wait_until("the server is ready", lambda: READY in self.log.read_text() or self.process.poll() is not None, 30)
        assert self.process.poll() is None, self.log.read_text()
        return self

    def call(self, *words):
        with Client(self.port, 20) as client:
            return client.call(*words)

    def kill(self):
        self.process.kill()
        self.process.wait()

    def wait_exit(self):
        assert self.process.wait(30) == 0, self.log.read_text()

    def stop(self):
        self.process.terminate()
        self.wait_exit()

    def shutdown(self, *flags):
        with Client(self.port, 20) as client:
            client.send("SHUTDOWN", *flags)
            assert client.socket.recv(200) == b""


class Case(unittest.TestCase):
    """Servers run in self.dir. Its path is short enough for a Unix socket, and other users can reach it."""

    def setUp(self):
        self.top = pathlib.Path(tempfile.mkdtemp(prefix="flashkv-"))
        self.addCleanup(shutil.rmtree, self.top)
        self.top.chmod(0o755)
        self.dir = self.top / "a dir"
        self.dir.mkdir()
        self.program = self.top / "redis-server"
        self.program.symlink_to(os.path.join(harness.BIN, "kvnode"))
        self.prefix = []
        self.count = 0

    def drop_privileges(self):
        if not harness.is_root():
            return
        self.program.unlink()
        shutil.copy(os.path.join(harness.BIN, "kvnode"), self.program)
        os.chown(self.dir, NOBODY, NOBODY)
        self.prefix = ["setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups", "--pdeathsig=keep"]

    def spawn(self, *flags, port=None, file=None, bind=("--bind", "127.0.0.1"), **environment):
        port = free_port() if port is None else port
        self.count += 1
        log = self.top / f"{self.count}.log"
        command = [*self.prefix, self.program, *([file] if file else []), "--port", port, *bind, *flags]
        server = Server(harness.spawn(list(map(str, command)), log, harness.clean_environment(environment), cwd=self.dir),
                        port, log)
        self.addCleanup(lambda: self.assertEqual([sign for sign in harness.TROUBLE if sign in log.read_text()], []))
        self.addCleanup(server.kill)
        return server

    def start(self, *flags, **more):
        return self.spawn(*flags, **more).wait()

    def assert_rejected(self, reason, *flags, **more):
        server = self.spawn(*flags, **more)
        self.assertEqual(server.process.wait(30), 1, server.log.read_text())
        self.assertRegex(server.log.read_text(), reason)

    def run_program(self, *arguments, stdin=""):
        return subprocess.run([*self.prefix, self.program, *map(str, arguments)], input=stdin, capture_output=True,
                              text=True, cwd=self.dir, env=harness.clean_environment(), timeout=60, check=False)

    def daemonize(self, *arguments, stdin=""):
        """Returns the server and the process ID."""
        port = free_port()
        done = self.run_program(*arguments, "--port", port, "--pidfile", self.dir / "pid", "-", stdin=stdin)
        self.assertEqual((done.returncode, done.stderr), (0, ""))
        self.addCleanup(lambda: (self.dir / "pid").exists() and os.kill(pid, 9))
        pid = int((self.dir / "pid").read_text())
        return Server(None, port, None), pid
