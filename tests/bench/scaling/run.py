"""run.py - what a part works with: its size, its servers, and kvbench to load them."""

import contextlib
import json
import os
import resource
import shutil
import subprocess
import sys
import tempfile

from systems import Failed

from .hardware import stolen_since, stolen_ticks
from .report import size_text
from .servers import TIED, Cluster, Redis, info

KEY_SIZE = 16  # of kvbench's keys
LOAD = {"value_size": 256, "connections": 1, "pipeline": 1}
ATTEMPTS = 4
LOAD_SECONDS_MAX = 3600
WATCH_S = 0.1


def say(text):
    print(text, file=sys.stderr, flush=True)


def cpu_and_commands(port):
    node = info(port)
    return node["used_cpu_sys"] + node["used_cpu_user"] - node.get("busy_poll_seconds", 0), node["total_commands_processed"]


class Run(contextlib.ExitStack):
    """Leaving it ends all processes and removes all data."""

    def __init__(self, options, name, troubles):
        super().__init__()
        self.options, self.name, self.troubles = options, name, troubles
        self.is_quick, self.rounds = options.quick, range(options.rounds)
        self.directory = self.enter_context(tempfile.TemporaryDirectory(prefix=f"scale-{name}-", dir=options.data))
        self.load_count = 0

    # ---- sizes ----

    def scaled(self, count, least):
        return max(least, round(count * self.options.size))

    def seconds(self, seconds):
        return 0 if self.is_quick else max(0.3, seconds * self.options.size)

    @staticmethod
    def in_turn(number, systems):
        """Every other round reverses the order, so that none always follows the same one."""
        return systems[::-1] if number % 2 else systems

    def need_disk(self, full_size):
        kind = subprocess.run(["stat", "--file-system", "--format=%T", self.directory], capture_output=True, text=True,
                              check=False).stdout.strip()
        if kind in ("tmpfs", "ramfs") and not self.is_quick:
            raise Failed(f"{self.options.data} is in memory ({kind}), which the data would fill, and has no disk to "
                         "measure: give --data")
        size, free = self.scaled(full_size, 2**27), shutil.disk_usage(self.directory).free
        if free < size:
            raise Failed(f"it needs {size_text(size)} of disk, and {self.options.data} has {size_text(free)} free: "
                         "make room, or give --data or a smaller --size")

    def need_files(self, connections):
        # A node keeps an eighth of its limit for data files.
        count, most = connections * 8 // 7 + 300, resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        if most < count:
            raise Failed(f"it needs {count} open files in a process, and 'ulimit -Hn' is {most}: raise that, or give a "
                         "smaller --size")
        resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))

    # ---- servers ----

    def cluster(self, count, *more):
        """Smaller runs have smaller files, so that they seal and compact, too."""
        sizes = ["--segment-size", f"{4 * self.scaled(8192, 64)}kb", "--retention", f"{self.scaled(2**18, 256)}kb"]
        cluster = Cluster(self.options, tempfile.mkdtemp(dir=self.directory),
                          [*(sizes if self.options.size < 1 else ()), *more, *self.options.kvnode_option])
        self.callback(cluster.stop)
        cluster.launch(count)
        return cluster

    def redis(self):
        if missing := Redis.missing(self.options):
            raise Failed(missing)
        redis = Redis(self.options, self.directory)
        self.callback(redis.stop)
        redis.start()
        return redis

    # ---- loads: their keywords are the options of kvbench ----

    def arguments(self, seconds=None, whole_seconds=None, **load):
        """`seconds` are those of the full size, `whole_seconds` are taken as they are. Tiny loads end by a count, which
        no busy machine leaves at 0."""
        load = {**LOAD, "seed": self.load_count, "timeout": LOAD_SECONDS_MAX, "format": "json", **load}
        if whole_seconds:
            load["seconds"] = whole_seconds
        elif seconds and self.is_quick:
            load["requests"] = 4 if "rate" in load else load["connections"] * load["pipeline"]
        elif seconds:
            load = {"warmup": min(0.3, self.seconds(seconds) / 3), "seconds": self.seconds(seconds), **load}
        return [word for name, value in load.items() for word in (f"--{name.replace('_', '-')}", str(value))]

    def begin(self, system, **load):
        self.load_count += 1
        port = system.leader()
        output, errors = (self.enter_context(tempfile.TemporaryFile(dir=self.directory)) for _ in range(2))
        process = subprocess.Popen([*TIED, os.path.join(self.options.bin, "kvbench"), "--address", f"127.0.0.1:{port}",
                                    *self.arguments(**load)], stdin=subprocess.DEVNULL, stdout=output, stderr=errors)
        self.callback(process.wait)
        self.callback(process.kill)
        process.system, process.port, process.files = system, port, (output, errors)
        process.ticks = stolen_ticks()
        return process

    def end(self, process):
        """The result of kvbench, and in `trouble` what went wrong, if anything."""
        process.wait()
        process.system.check_alive()
        output, errors = (os.pread(file.fileno(), 2**26, 0).decode(errors="replace") for file in process.files)
        for file in process.files:
            file.close()
        try:
            result = json.loads(output)
        except ValueError:
            raise Failed(errors.strip() or f"kvbench ended with code {process.returncode} and no result") from None
        result["stolen"] = stolen_since(process.ticks)
        result["trouble"] = (result["first_error"] or "an error" if result["errors"] else
                             "a key without a value" if result["misses"] else
                             "the time limit" if result["timed_out"] else
                             "no reply" if not result["successes"] else None)
        if result["trouble"]:
            self.troubles.append(result["trouble"])
        return result

    def load(self, system, watch=None, **load):
        """A load with a failed request is done again, and the report says so. `watch` is called while it runs."""
        for attempt in range(ATTEMPTS):
            port = system.leader()
            cpu_before, commands_before = cpu_and_commands(port)
            process = self.begin(system, **load)
            while watch and process.returncode is None:
                watch()
                with contextlib.suppress(subprocess.TimeoutExpired):
                    process.wait(WATCH_S)
            result = self.end(process)
            if not result["trouble"]:
                break
        else:
            raise Failed(f"{load['operation']} on {system.name} failed {ATTEMPTS} times: {result['trouble']}")
        cpu, commands = cpu_and_commands(port)
        if not self.is_quick:
            say(f"  {system.name} {load['operation']} {result['connections']} x {result['pipeline']}, "
                f"{result['keys']:,} keys of {size_text(result['value_size'])}: {result['rate']:,.0f}/s, "
                f"p50 {result['p50_ms']:.2f} ms, p99 {result['p99_ms']:.2f} ms")
        return {**result, "repeats": attempt, "server_cpu_us": 1e6 * (cpu - cpu_before) / (commands - commands_before)}

    def fill(self, system, value_size=256, **keys):
        """Some 4 MiB are under way at a time."""
        self.load(system, operation="fill", value_size=value_size, **keys, connections=4,
                  pipeline=max(1, min(512, 2**20 // value_size)))
