"""redis_files.py - what the tests of RDB files share: real Redis as their writer and reader."""

import contextlib
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import time

import harness
import redis_mode
from harness import Client, wait_until

sys.path.append(os.path.join(harness.TOP, "tests/compat"))

from reference import Redis  # noqa: E402

LIBRARY = "#!lua name=library\nredis.register_function('answer', function() return 42 end)"
READERS = {b"string": ("GET",), b"list": ("LRANGE", 0, -1), b"set": ("SORT_RO", "ALPHA"), b"hash": ("HGETALL",),
           b"zset": ("ZRANGE", 0, -1, "WITHSCORES"), b"stream": ("XRANGE", "-", "+")}
# Kills the first process before its Nth rename(), or after it. The node itself uses renameat().
KILL_AT = """
#define _GNU_SOURCE
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
static int left, first;
__attribute__((constructor)) static void begin(void)
{
    if (getenv("KILL_AT") != NULL) left = atoi(getenv("KILL_AT"));
    unsetenv("KILL_AT");
    first = getpid();
}
int rename(const char *from, const char *to)
{
    if (getpid() == first && --left == 0) raise(SIGKILL);
    const int result = renameat(AT_FDCWD, from, AT_FDCWD, to);
    if (getpid() == first && --left == 0) raise(SIGKILL);
    return result;
}
"""
# Stops the helper before it fsyncs the RDB file, which is its standard output.
STOP_AT_FSYNC = """
#include <signal.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>
int fsync(int file)
{
    struct stat own, output;
    if (fstat(file, &own) == 0 && fstat(1, &output) == 0 && own.st_ino == output.st_ino && own.st_dev == output.st_dev)
        raise(SIGSTOP);
    return syscall(SYS_fsync, file);
}
"""


class RealRedis(Redis):
    def call(self, *words):
        with Client(self.port, 60) as client:
            return client.call(*words)

    def answers(self):
        with contextlib.suppress(harness.ReplyError, harness.Unsent, harness.Lost):
            return self.call("DBSIZE") is not None
        return False

    def rewrite(self):
        self.call("BGREWRITEAOF")
        wait_until("the rewrite ends", lambda: b"aof_rewrite_in_progress:0" in self.call("INFO", "persistence"))

    def kill(self):
        self.process.kill()
        self.process.wait()


def fill(server):
    with Client(server.port, 60) as client:
        replies = client.pipeline([
            ("FLUSHALL",), ("SET", "string", os.urandom(100_000)), ("SET", "expiring", 1, "EXAT", int(time.time()) + 10_000),
            ("RPUSH", "list", *range(1000)), ("SADD", "set", "a", "b"), ("HSET", "hash", "field", "value"),
            ("ZADD", "zset", "1.5", "a"), ("XADD", "stream", "*", "a", 1), ("XGROUP", "CREATE", "stream", "group", 0),
            ("XREADGROUP", "GROUP", "group", "reader", "STREAMS", "stream", ">"), ("FUNCTION", "LOAD", "REPLACE", LIBRARY),
            ("SELECT", 3), ("SET", "elsewhere", 3)])
    assert not any(isinstance(reply, harness.ReplyError) for reply in replies), replies


def put_keys(server, count, value):
    step = max(1, 200_000 // (len(value) + 100))
    with Client(server.port, 60) as client:
        for start in range(0, count, step):
            client.call("MSET", *(word for n in range(start, min(count, start + step)) for word in (f"{n:040}", value)))


def content_through(client):
    """The value and the expiry time of each database and key."""
    found = {}
    for database in (0, 3):
        client.call("SELECT", database)
        keys = client.call("KEYS", "*")
        readers = [READERS[kind.encode()] for kind in client.pipeline([("TYPE", key) for key in keys])]
        values = client.pipeline([(name, key, *more) for key, (name, *more) in zip(keys, readers)])
        times = client.pipeline([("PEXPIRETIME", key) for key in keys])
        found |= {(database, key): pair for key, pair in zip(keys, zip(values, times))}
    return found


def content(server):
    with Client(server.port, 60) as client:
        return content_through(client)


@contextlib.contextmanager
def loaded(path):
    """Redis, started on a copy of the RDB file."""
    folder = harness.work_directory("rdb")
    shutil.copy(path, os.path.join(folder, "dump.rdb"))
    with RealRedis(options=("--dir", folder)) as redis:
        yield redis


def persistence(server):
    return dict(line.split(":", 1) for line in server.call("INFO", "persistence").decode().splitlines() if ":" in line)


def is_alive(pid):
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        return pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[0] != "Z"
    return False


def children_of(pid):
    return [int(word) for word in pathlib.Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


def helpers_of(server):
    return children_of(server.process.pid)


def helper_of(server, request):
    """Calls @request, and stops the helper process that it causes. The node is frozen meanwhile, so that it cannot finish."""
    request()
    for _ in range(1_000_000):
        server.process.send_signal(signal.SIGSTOP)
        try:
            for pid in helpers_of(server):
                name = pathlib.Path(f"/proc/{pid}/comm")
                wait_until("the helper runs", lambda name=name: "helper" in name.read_text(), pause=0.001)
                os.kill(pid, signal.SIGSTOP)
                return pid
        finally:
            server.process.send_signal(signal.SIGCONT)
        time.sleep(0.001)
    raise AssertionError("there is no helper")


class FilesCase(redis_mode.Case):
    def setUp(self):
        super().setUp()
        self.dump = self.dir / "dump.rdb"

    def redis(self, release, *options):
        return RealRedis(release, ("--dir", self.dir, *options))

    def place(self, **keys):
        """Puts a file that Redis has written in the place of the RDB file."""
        with RealRedis() as redis:
            redis.call("MSET", *(word for pair in keys.items() for word in pair))
            redis.call("SAVE")
            shutil.copy(f"{redis.directory}/dump.rdb", self.dump)

    def saved(self, name="dump.rdb"):
        with loaded(self.dir / name) as redis:
            return content(redis)

    def key(self):
        path = self.top / "key"
        if not path.exists():
            path.write_text(os.urandom(32).hex())
            path.chmod(0o600)
        return ("--encryption-key-file", path)

    def copy_volume(self, command):
        self.dir.rename(self.top / "original")
        subprocess.run([*command, self.top / "original", self.dir], check=True)
        shutil.rmtree(self.top / "original")

    def preload(self, name, source):
        """The environment of a server that has the functions of this C source."""
        library = self.top / f"{name}.so"
        if not library.exists():
            subprocess.run(["cc", "-shared", "-fPIC", "-x", "c", "-o", library, "-"], input=source, text=True, check=True)
        return {"LD_PRELOAD": str(library), "ASAN_OPTIONS": "verify_asan_link_order=0"}

    def kill_at(self, step):
        """The environment of a server that is killed at that step."""
        return {**self.preload("kill_at", KILL_AT), "KILL_AT": str(step)}
