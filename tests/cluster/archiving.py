"""archiving.py - runs kvctl backup stream, and compares restored states with the cluster's."""

import contextlib
import json
import os
import pathlib
import shutil
import signal
import subprocess

import harness
from harness import clean_environment, spawn, wait_until

PATIENCE = 90  # seconds
# Key pairs for tests only: a recipient, and its identity without the prefix.
KEYS = (("age1g85s6f2zuwqz5qsguzgm3neytx2dqw2td9zx76tquvl4j2vcs5usqmk8cj",
         "10JM66N7P0YUSZ2NKKT048UP8230GWG6E2J6J7FFQFNF9R3KP92US2F65L8"),
        ("age1s3q4sdu674wpw70c0lhp5j9sqj8x5lctprny5yart8zus5qjh3sswsax8j",
         "1PDA07UFML4LR37KSX704HK3LZ8A86N5CTWEYN0EZEYR60JC5NV7S5VFNGC"))


def command(cluster, *arguments):
    nodes = ["--nodes", ",".join(f"{node.host}:{node.client_port}" for node in cluster.nodes)] if cluster else []
    return [os.path.join(harness.BIN, "kvctl"), *nodes, *map(str, arguments)]


def kvctl(*arguments, cluster=None, code=0):
    """Returns the JSON result, or the error message if `code` is not 0. With code None, returns either."""
    done = subprocess.run(command(cluster, "-o", "json", *arguments), capture_output=True, text=True,
                          timeout=PATIENCE * harness.SLOW, env=clean_environment(), check=False)
    assert code in (None, done.returncode), done
    return json.loads(done.stderr.splitlines()[-1])["error"]["message"] if done.returncode else json.loads(done.stdout)


def state_of(node):
    """Returns an index that covers all acknowledged writes, and the node's state hash there."""
    def ask():
        reply = node.call("KV.BACKUP", "LOG", node.call("KV.INDEX") + 1)
        fields = dict(zip(reply[::2], reply[1::2]))
        return b"state_hash" in fields and (fields[b"last"], fields[b"state_hash"].decode())
    return wait_until("the node reports a state hash", ask, PATIENCE)


def wipe(node):
    """Starts a single node again without its data. Its cluster id stays the same."""
    node.kill()
    shutil.rmtree(node.data)
    node.start().wait_serving(PATIENCE)


def revision(index):
    return index << 16 | 0xffff


class Archiver:
    """One process of kvctl backup stream."""

    def __init__(self, arguments, log_path):
        self.log_path = log_path
        self.process = spawn(arguments, log_path, clean_environment())

    def log(self):
        return self.log_path.read_text()

    def wait_for(self, text="the archive is current"):
        wait_until(f"the archiver logs '{text}'", lambda: self.process.poll() is not None or text in self.log(), PATIENCE)
        assert text in self.log(), self.log()
        return self

    def stop(self, code=0):
        self.process.terminate()
        assert self.process.wait(PATIENCE * harness.SLOW) == code, self.log()

    @contextlib.contextmanager
    def paused(self):
        self.process.send_signal(signal.SIGSTOP)
        os.waitpid(self.process.pid, os.WUNTRACED)
        yield
        self.process.send_signal(signal.SIGCONT)

    def kill(self):
        self.process.kill()
        self.process.wait()


class Archive:
    """An archive in a new directory. Use as a context manager."""

    def __init__(self):
        self.directory = pathlib.Path(harness.work_directory("-archive"))
        self.path = self.directory / "archive"
        self.url = f"file://{self.path}"
        self.identity = self.directory / "identity"
        self.archivers = []
        self.use_keys(*KEYS)

    def __enter__(self):
        return self

    def __exit__(self, kind, *_):
        for archiver in self.archivers:
            archiver.kill()
            assert not any(text in archiver.log() for text in (*harness.TROUBLE, "bug:")), archiver.log()
            if kind is not None:
                print(f"--- {archiver.log_path}\n{archiver.log()}")
        if kind is None:
            shutil.rmtree(self.directory)

    def use_keys(self, *keys):
        self.identity.write_text("".join(f"AGE-SECRET-KEY-{secret}\n" for _, secret in keys))

    def stream(self, cluster, *options):
        log_path = self.directory / f"archiver{len(self.archivers)}.log"
        self.archivers.append(Archiver(command(cluster, "backup", "stream", self.url, *options), log_path))
        return self.archivers[-1]

    def objects(self, kind=""):
        return sorted(pathlib.Path(folder, name) for folder, _, names in os.walk(self.path) for name in names
                      if folder.endswith(kind) and not name.startswith("."))

    def list(self):
        (listing,) = kvctl("backup", "list", self.url)["clusters"]
        return listing

    def log_index(self):
        return max((span["last_index"] for span in self.list()["ranges"]), default=0)

    def wait_shipped(self, node):
        state = state_of(node)
        wait_until("the log is archived", lambda: self.log_index() >= state[0], PATIENCE, 0.2)
        return state

    def verify(self, code=0):
        return kvctl("backup", "verify", self.url, "--identity", self.identity, code=code)

    def restore(self, *options, code=0):
        shutil.rmtree(self.directory / "restored", ignore_errors=True)
        return kvctl("backup", "restore", self.url, "--identity", self.identity, "--data", self.directory / "restored",
                     "--name", "new", *options, code=code)

    def check(self, state, *options):
        """The archive restores a result of state_of()."""
        restored = self.restore("--rev", revision(state[0]), *options)
        assert (restored["index"], restored["state_hash"]) == tuple(state), (restored, state)
        return restored
